//! The count of the space that a shard's active segment files hold beyond their records.

use base::Instant;

/// The unused space of one shard.
#[derive(Default)]
pub(super) struct UnusedSpace {
    /// The last count plus everything allocated since. This is an upper bound, because writes fill the space.
    pub(super) bytes: u64,
    /// The number of files that `bytes` covers.
    pub(super) files: u64,
    pub(super) counted_at: Option<Instant>,
    /// Whether the unused space may exceed its limit, and no attempt to release it has ended since.
    pub(super) is_release_pending: bool,
}

impl UnusedSpace {
    /// Applies the limit that results from a free-space check. Before the first count, the files that a crash left may
    /// hold any amount.
    pub(super) fn apply_limit(&mut self, limit: u64) {
        self.is_release_pending |= self.counted_at.is_none() || self.bytes > limit;
    }
}
