//! Keeps replicas consistent although each removes tombstones and transaction markers on its own.
//!
//! A replica that holds a record and never receives its tombstone or marker serves deleted or aborted data. Two rules
//! prevent that:
//!
//! 1. A leader removes only tombstones and markers that all its followers have, whether or not they are in the ISR.
//! 2. Rule 1 does not cover removals made while the leader was a follower, or a follower that lost data. So if a
//!    follower finds an offset gap where the leader may have removed tombstones or markers, the follower discards its
//!    log and replicates it again. Rule 1 ensures that this replication can finish. The leader first verifies its own
//!    log, because the follower may hold the only intact copy of some records.
//!
//! Nothing here is persisted. After a restart every field has its most cautious value.

use base::{LeaderEpoch, Offset};

/// One replica's record of which tombstones and transaction markers were removed or may be removed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TombstoneGuard {
    /// The log has every tombstone and marker from this offset on.
    complete_from: Offset,
    /// A leader epoch and the lowest log end offset of all followers. Valid only while this broker leads in that epoch.
    replicated: (LeaderEpoch, Offset),
    /// The leader epoch whose leader supplied this whole log, if a single leader did.
    source: Option<LeaderEpoch>,
}

impl TombstoneGuard {
    /// Creates the guard for a log that ends at `log_end` and whose history is unknown.
    pub(crate) fn new(log_end: Offset) -> TombstoneGuard {
        TombstoneGuard { complete_from: log_end, replicated: (LeaderEpoch(-1), Offset::ZERO), source: None }
    }

    /// Returns the guard for the same log after its end offset has changed, through a truncation or a segment copied
    /// from the leader.
    pub(crate) fn moved(self, old_end: Offset, new_end: Offset) -> TombstoneGuard {
        // Forget the source after a truncation. The log must fetch those offsets again, and the leader may have
        // removed their tombstones by now.
        TombstoneGuard { source: self.source.filter(|_| new_end >= old_end), ..TombstoneGuard::new(new_end) }
    }

    /// Whether the log has every tombstone and marker from `offset` on.
    #[inline]
    pub(crate) fn is_complete_from(&self, offset: Offset) -> bool {
        offset >= self.complete_from
    }

    /// The leader of `epoch` may remove tombstones and markers below this offset.
    pub(crate) fn replicated_end(&self, epoch: LeaderEpoch) -> Offset {
        if self.replicated.0 == epoch { self.replicated.1 } else { Offset::ZERO }
    }

    /// The epoch of the leader that started to fill the log when it was empty.
    pub(crate) fn source_epoch(&self) -> Option<LeaderEpoch> {
        self.source
    }

    /// Records that tombstones or markers below `end` may be missing.
    pub(crate) fn note_removed(&mut self, end: Offset) {
        self.complete_from = self.complete_from.max(end);
    }

    /// Records that all followers of the leader of `epoch` have the log below `end`.
    pub(crate) fn note_replicated(&mut self, epoch: LeaderEpoch, end: Offset) {
        self.replicated = (epoch, end);
    }

    /// Records that the log is empty, so that all its future records come from the leader of `epoch`.
    pub(crate) fn note_empty(&mut self, epoch: LeaderEpoch) {
        self.source = Some(epoch);
    }

    /// Reverts [`Self::note_empty`].
    pub(crate) fn forget_source(&mut self) {
        self.source = None;
    }
}
