//! The in-memory checkpoint state of a core.

use super::slot::CheckpointSlot;
use crate::journal::HighWatermarkEntry;

/// Tracks the current checkpoint and holds the buffers for building the next.
pub(crate) struct CheckpointState {
    /// The generation of the latest durable checkpoint.
    pub(super) generation: u64,
    pub(super) buffer: Vec<u8>,
    /// The high watermarks captured for the checkpoint being built.
    pub(crate) high_watermarks: Vec<HighWatermarkEntry>,
    /// The two checkpoint files, which are written alternately.
    pub(super) slots: [CheckpointSlot; 2],
}

impl CheckpointState {
    pub(crate) fn new(generation: u64) -> Self {
        CheckpointState {
            generation,
            buffer: Vec::new(),
            high_watermarks: Vec::new(),
            slots: [CheckpointSlot::default(); 2],
        }
    }

    /// The generation of the latest durable checkpoint, or 0 if there is none.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }
}
