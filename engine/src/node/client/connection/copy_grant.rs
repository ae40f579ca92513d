//! The memory that one response holds for its copied records.

use super::memory_share::{Contention, MemoryGrant};

/// The size of a response that any connection may have once its earlier responses are sent. It fits into the smallest
/// socket send buffer, so it rarely stays in the broker.
pub(super) const UNCHARGED_BYTES: usize = 16 * 1024;

/// The memory for one response's copied records.
#[derive(Debug)]
pub struct CopyGrant {
    pub(crate) memory: MemoryGrant,
    /// Whether the memory was granted on the expectation that the response is sent quickly.
    pub(super) is_short_term: bool,
}

impl CopyGrant {
    pub(super) fn contention(&self) -> Option<Contention> {
        self.memory.contention().filter(|_| self.is_short_term)
    }
}
