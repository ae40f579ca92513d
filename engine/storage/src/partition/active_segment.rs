//! The state changes of a partition's active segment as it is opened, preallocated, flushed, sealed and rolled.
//!
//! Callers must hold the partition's write lock or be part of recovery. The exceptions are the two flush methods,
//! which a checkpoint calls.

use std::rc::Rc;
use std::time::Duration;

use base::io::{BLOCK, Disk};
use base::{Bug, Instant, Now, Offset, planted};

use super::hosted::Partition;
use super::segment_file::SegmentHandle;
use super::segment_writer::ActiveSegment;
use crate::log::segments::BatchLocation;

/// Less unused space than this does not count, because a roll needs a few blocks for the next segment's files.
const UNUSED_BYTES_MIN: u64 = 64 * 1024;

impl<D: Disk> Partition<D> {
    /// Returns the space that the active segment's file holds beyond its records, and that a roll would release.
    pub(crate) fn unused_bytes(&self) -> u64 {
        let unused = self.segment.allocated.saturating_sub(self.segment.size());
        if unused < UNUSED_BYTES_MIN { 0 } else { unused }
    }

    /// Whether the active segment's file may have been preallocated before this shard took over the partition.
    pub(crate) fn is_file_size_unknown(&self) -> bool {
        let segment = &self.segment;
        !segment.opened && !segment.sealed && segment.allocated < segment.size()
    }

    /// Records the length of the active segment's file, unless the file has been opened since it was measured.
    pub(crate) fn on_file_measured(&mut self, bytes: u64) {
        if !self.segment.opened {
            self.segment.allocated = bytes.max(self.segment.size());
        }
    }

    /// Stores the handle of the active segment's open log file. The first call also records the file's length, and
    /// how many of its bytes are left over from a deleted segment whose file was reused.
    pub(crate) fn on_segment_opened(
        &mut self,
        file: &SegmentHandle<D>,
        bytes: u64,
        recycled_bytes: u64,
        now: Instant,
    ) {
        let segment = &mut self.segment;
        segment.file = Rc::downgrade(file);
        if !segment.opened {
            segment.opened = true;
            segment.began_at.get_or_insert(now);
            segment.allocated = bytes;
            segment.reserved = bytes;
            segment.recycled_bytes = recycled_bytes / BLOCK as u64 * BLOCK as u64;
        }
    }

    /// Records that the segment's directory entries are durable.
    pub(crate) fn on_directory_synced(&mut self) {
        self.segment.directory_synced = true;
    }

    /// Records that the file has grown to the size that [`Self::segment_growth`] returned.
    pub(crate) fn on_preallocated(&mut self, bytes: u64) {
        self.segment.reserved = bytes;
    }

    /// Undoes the preallocation that [`Self::segment_growth`] planned, so that the next write tries to preallocate
    /// again.
    pub(crate) fn cancel_preallocation(&mut self) {
        self.segment.allocated = self.segment.reserved;
    }

    /// Records the segment's written size just before a flush starts, which is the size that the flush will make
    /// durable.
    pub(crate) fn begin_flush(&mut self) {
        self.segment.flushing = self.segment.aligned;
    }

    /// Records that the flush started with `begin_flush` has succeeded. The success is ignored if an earlier flush
    /// failed and its data has not been rewritten yet.
    pub(crate) fn complete_flush(&mut self) {
        if !self.health.needs_rewrite() {
            self.segment.flushed = self.segment.flushed.max(self.segment.flushing);
        }
    }

    /// Records that the data of a failed flush has been rewritten. Returns false if there have been more than
    /// `flush_failures` by now.
    pub(crate) fn complete_rewrite(&mut self, flush_failures: u64) -> bool {
        // A flush that is in flight began before the rewrite ended, so it does not cover that data.
        self.segment.flushing = self.segment.flushed;
        self.health.complete_rewrite(flush_failures)
    }

    /// Adds the final time index entry, before the active segment is sealed.
    pub(crate) fn finish_indexes(&mut self) {
        self.segment.index.finish();
    }

    /// Records that the log file was truncated to its exact `size`, which released its preallocated blocks.
    pub(crate) fn on_segment_trimmed(&mut self, size: u64) {
        (self.segment.allocated, self.segment.reserved, self.segment.recycled_bytes) = (size, 0, 0);
    }

    /// Records that the holder of the write lock has flushed the whole log file.
    pub(crate) fn on_segment_flushed(&mut self) {
        self.segment.flushed = self.segment.aligned;
    }

    /// Records that the segment's files have their exact length and include the partial last block.
    pub(crate) fn on_segment_sealed(&mut self) {
        self.segment.sealed = true;
    }

    /// Resets the state of the empty active segment's files, because a segment copied from the leader replaces them.
    pub(crate) fn forget_segment_files(&mut self, base: Offset) {
        self.segment = ActiveSegment::new(base);
    }

    /// The number of segments that appends have started and the segment writer has not reached.
    #[inline]
    pub(crate) fn pending_rolls(&self) -> usize {
        let is_written = self.log_end() == self.written.end();
        if is_written { 0 } else { self.head.len().saturating_sub(self.written.len()) }
    }

    /// Directs later appends to a new segment. Call [`Self::roll_written`] afterwards, once the current segment's
    /// files are complete.
    pub(crate) fn roll_head(&mut self, now: Now) {
        self.head.roll(now);
    }

    /// Rolls the active segment, because the next unwritten batch belongs to a new one. Returns the new segment's
    /// base offset.
    pub(crate) fn roll_to_next_batch(&mut self, now: Now) -> Offset {
        let next = self.tail.unwritten().next().expect("a batch follows every roll").segment;
        self.roll_written(now);
        assert!(
            self.written.end_place() == BatchLocation { segment: next, position: 0 },
            "{}: the next batch belongs to segment {next}, which is not the new active segment",
            self.key
        );
        next
    }

    /// Starts a new active segment. The current one must be completely written.
    pub(crate) fn roll_written(&mut self, now: Now) {
        // Roll the segment list and the active segment's write state together, since a checkpoint may run before the
        // next write.
        self.written.roll(now);
        let index = &self.segment.index;
        if !planted(Bug::ForgetAborted) {
            self.aborted.close(index.base(), index.aborted.whole());
        }

        // A segment that is rolled to erase its residue would have taken longer to fill than any file can be kept.
        let previous_fill_time = match self.segment.began_at {
            _ if self.has_overdue_residue(now.mono) => Duration::MAX,
            Some(began_at) => now.mono.since(began_at),
            None => Duration::ZERO,
        };
        let base = self.written.active().base;
        self.segment =
            ActiveSegment { began_at: Some(now.mono), previous_fill_time, ..ActiveSegment::new(base) };
    }
}
