//! The state of a checkpoint file.

/// The state of one of a core's two checkpoint files.
#[derive(Clone, Copy, Default)]
pub(crate) struct CheckpointSlot {
    /// The file's directory entry is durable.
    pub(super) dir_synced: bool,
    /// A write to the file timed out and may still complete.
    pub(super) write_timed_out: bool,
}
