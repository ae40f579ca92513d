//! The changes that retention, compaction and backfill (copying deferred data from the journal to segments) make to a
//! partition.

use std::ops::Range;

use base::io::Disk;
use base::{Bug, Offset, WallMs, planted};

use super::cursors::ReadCursors;
use super::deferred::JournalAddress;
use super::hosted::Partition;
use super::locks::MaintenanceLock;
use super::revision::SwapState;
use crate::log::Segment;

impl<D: Disk> Partition<D> {
    /// Tries to lock the closed segments. Fails if they are already locked, or if compaction was interrupted while
    /// replacing segments, which only recovery can resolve.
    pub(crate) fn try_lock_closed_segments(&self) -> Option<MaintenanceLock> {
        if self.files.swap() == SwapState::Idle { self.locks.try_lock_maintenance() } else { None }
    }

    /// Advances the log start offset, which must not pass the durable offset. A lower value is ignored.
    pub(crate) fn raise_log_start(&mut self, to: Offset) {
        self.offsets.raise_log_start(to);
    }

    /// Forgets the producers that have been idle for `idle_ms`.
    pub(crate) fn expire_producers(&mut self, now: WallMs, idle_ms: u64) {
        self.producers.expire(now, idle_ms);
    }

    /// Evicts some producers, and returns their number.
    pub(crate) fn evict_producers(&mut self) -> usize {
        self.producers.evict()
    }

    /// Returns the number of producers that were dropped for lack of capacity since the last call.
    pub(crate) fn take_dropped_producers(&mut self) -> u64 {
        self.producers.take_dropped()
    }

    /// Removes the segments that lie entirely below `log_start` from the segment list. Returns the removed segments
    /// and the base offset of the first remaining segment.
    pub(crate) fn drop_segments_below(&mut self, log_start: Offset) -> (Vec<Segment>, Offset) {
        // A segment is deleted if the next one starts at or below the log start offset.
        let first = self.written.find(log_start).map_or(log_start, |s| s.base);
        let dropped = self.written.drop_before(first);
        self.head.drop_before(first);
        self.epochs.truncate_from_start(log_start);
        self.corrupt_ranges.drop_before(first);
        self.aborted.forget(Offset::ZERO, first);
        (dropped, first)
    }

    /// Records that the checkpoint with this `generation` number includes the partition's current segments.
    pub(crate) fn on_checkpoint_captured(&mut self, generation: u64) {
        self.schedule.on_checkpoint_captured(generation, self.written.active().base, self.written.end());
    }

    /// Replaces the closed segments that begin in `bases` with the compacted `segment`, whose files are in place.
    pub(crate) fn replace_segments(&mut self, bases: Range<Offset>, segment: &Segment) {
        let end = bases.end;
        // Records removed by compaction must not be served from memory either.
        self.tail.evict_below(end);
        // Reset the read cursors, because they hold positions in the replaced files.
        self.cursors = ReadCursors::default();
        self.aborted.forget(bases.start, end);
        for segments in [&mut self.written, &mut self.head] {
            assert!(segments.replace(segment, end), "{}: segments changed during compaction", self.key);
        }
        self.forget_compacted_aborts();
    }

    /// Records that the records below `to` have been through compaction. A lower value is ignored.
    pub(crate) fn advance_cleaned(&mut self, to: Offset) {
        self.cleaned = self.cleaned.max(to);
    }

    /// Forgets the in-memory aborted transactions whose segment was compacted and no longer has a transaction index.
    /// Compaction has removed their records and will remove their markers. A consumer that is sent an aborted
    /// transaction but never reads its marker would skip the producer's committed records too.
    pub(super) fn forget_compacted_aborts(&mut self) {
        if planted(Bug::RememberCompactedAborts) {
            return;
        }
        let active = self.segment.index.base();
        self.producers.forget_aborts(|marker| {
            let closed = self.written.find(marker).filter(|segment| segment.base < active);
            closed.is_some_and(|segment| self.aborted.of(segment.base).is_none())
        });
    }

    /// Records that the oldest deferred range has been copied from the journal to its segment up to position `end`.
    /// The rest of the range begins at journal location `next`.
    pub(crate) fn on_backfilled(&mut self, end: u64, next: JournalAddress) {
        self.deferred.advance(end, next);
    }

    /// Forgets the deferred ranges of deleted segments, and returns their size in bytes.
    pub(crate) fn drop_expired_deferred_ranges(&mut self) -> u64 {
        self.deferred.remove_expired(&self.written)
    }
}
