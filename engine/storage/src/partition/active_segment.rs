//! The life of a partition's active segment: it is opened, preallocated, flushed, sealed and rolled.
//!
//! The caller holds the write lock or is recovery, except for the two flush methods, which a checkpoint calls.

use std::rc::Rc;

use base::io::{BLOCK, Disk};
use base::{Bug, Now, Offset, planted};

use super::hosted::Partition;
use super::segment_file::SegmentHandle;
use super::segment_writer::ActiveSegment;
use crate::log::segments::BatchLocation;

impl<D: Disk> Partition<D> {
    /// Remembers the open log file. The first call also records its length, and how much of it was recycled.
    pub(crate) fn on_segment_opened(&mut self, file: &SegmentHandle<D>, bytes: u64, recycled_bytes: u64) {
        let segment = &mut self.segment;
        segment.file = Rc::downgrade(file);
        if !segment.opened {
            segment.opened = true;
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

    /// Withdraws the request of [`Self::segment_growth`], so that the next write asks again.
    pub(crate) fn cancel_preallocation(&mut self) {
        self.segment.allocated = self.segment.reserved;
    }

    /// Notes how much of the segment the flush that is about to start covers.
    pub(crate) fn begin_flush(&mut self) {
        self.segment.flushing = self.segment.aligned;
    }

    /// Records the success of that flush. It proves nothing while an earlier failure still requires a rewrite.
    pub(crate) fn complete_flush(&mut self) {
        if !self.health.needs_rewrite() {
            self.segment.flushed = self.segment.flushed.max(self.segment.flushing);
        }
    }

    /// Adds the index entries that a sealed segment ends with.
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

    /// Forgets what is known about the files of the empty active segment, because a copied segment replaces them.
    pub(crate) fn forget_segment_files(&mut self, base: Offset) {
        self.segment = ActiveSegment::new(base);
    }

    /// Directs later appends to a new segment. [`Self::roll_written`] follows once the current one is sealed.
    pub(crate) fn roll_head(&mut self, now: Now) {
        self.head.roll(now);
    }

    /// Starts the segment of the next unwritten batch, and returns its base offset.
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
        // Roll the segment list and the writer together, since a checkpoint may run before the next write.
        self.written.roll(now);
        let index = &self.segment.index;
        if !planted(Bug::ForgetAborted) {
            self.aborted.close(index.base(), index.aborted.whole());
        }
        self.segment = ActiveSegment::new(self.written.active().base);
    }
}
