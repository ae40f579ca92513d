//! Tracks a batch that is too large for the buffer pool.

use crate::base::Instant;

/// The most recent batch that was allocated outside the buffer pool.
#[derive(Clone, Copy)]
pub(super) struct LargeBatch {
    pub(super) slot: u32,
    pub(super) sequence: u64,
    pub(super) since: Instant,
}
