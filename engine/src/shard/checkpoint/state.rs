//! The in-memory checkpoint state of a core.

use super::slot::Slot;
use crate::journal::ShownTo;

/// Tracks the current checkpoint and holds the buffers for building the next.
pub(crate) struct CheckpointState {
    /// The generation of the latest durable checkpoint.
    pub(super) generation: u64,
    pub(super) buffer: Vec<u8>,
    /// The high watermarks captured for the checkpoint being built.
    pub(crate) shown: Vec<ShownTo>,
    /// The two checkpoint files, which are written alternately.
    pub(super) slots: [Slot; 2],
}

impl CheckpointState {
    pub(crate) fn new(generation: u64) -> Self {
        CheckpointState { generation, buffer: Vec::new(), shown: Vec::new(), slots: [Slot::default(); 2] }
    }

    /// The generation of the latest durable checkpoint, or 0 if there is none.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }
}
