//! Tracks the frames that the relaxed lane has written to the page cache but not flushed.

use base::io::DiskError;
use base::{Bug, Instant, planted};

/// The frames that the journal's relaxed lane has written but not flushed yet.
#[derive(Default)]
pub(super) struct UnflushedFrames {
    /// The sequence number of the last written frame.
    written: u64,
    /// The bytes written since the last flush began.
    bytes: u64,
    /// When the first write since the start of the last flush was made.
    since: Option<Instant>,
    /// The numbers of the journal files written since the last flush began.
    files: Vec<u32>,
    /// The sequence number up to which frames are flushed as soon as they are written.
    requested: u64,
    /// The sequence number up to which an I/O error may have dropped frames. A later flush cannot make those frames
    /// durable; only a checkpoint can.
    suspect: u64,
    /// A background flush failed, so the lane must move to another file.
    error: Option<DiskError>,
}

impl UnflushedFrames {
    /// When the oldest byte that no flush covers was written.
    pub(super) fn since(&self) -> Option<Instant> {
        self.since
    }

    /// The last frame that is both written and requested to be flushed.
    pub(super) fn due(&self) -> u64 {
        self.requested.min(self.written)
    }

    /// The last frame that an I/O error may have dropped.
    pub(super) fn suspect(&self) -> u64 {
        self.suspect
    }

    /// The error of a flush that no failover has handled yet.
    pub(super) fn error(&self) -> Option<&DiskError> {
        self.error.as_ref()
    }

    /// Requests a flush of the frames up to `sequence`. Returns false if that was already requested.
    pub(super) fn request(&mut self, sequence: u64) -> bool {
        let is_new = sequence > self.requested;
        self.requested = self.requested.max(sequence);
        is_new
    }

    /// Records that a frame of `bytes` was written to `file`. Returns whether its flush is already requested.
    pub(super) fn add(
        &mut self,
        sequence: u64,
        file: u32,
        bytes: u64,
        now: impl FnOnce() -> Instant,
    ) -> bool {
        assert!(sequence > self.written, "relaxed frame {sequence} was written out of order");
        self.written = sequence;
        self.bytes += bytes;
        self.since.get_or_insert_with(now);
        if planted(Bug::FlushNewestRelaxedFile) {
            self.files.clear();
        }
        if !self.files.contains(&file) {
            self.files.push(file);
        }
        self.requested >= sequence
    }

    /// Starts a flush. Calls `on_file` for each file to flush, and returns the last frame and the number of bytes that
    /// the flush covers.
    pub(super) fn begin_flush(&mut self, on_file: impl FnMut(u32)) -> (u64, u64) {
        assert!(self.error.is_none(), "a flush after a failed flush proves nothing");
        self.files.drain(..).for_each(on_file);
        self.since = None;
        (self.written, std::mem::take(&mut self.bytes))
    }

    pub(super) fn fail_flush(&mut self, error: DiskError) {
        self.error = Some(error);
    }

    /// Marks the frames up to `acknowledged` as possibly lost, at the start of a failover. Only the next checkpoint
    /// makes their records durable.
    pub(super) fn mark_suspect(&mut self, acknowledged: u64) {
        self.suspect = acknowledged;
        self.files.clear();
        self.error = None;
    }
}

#[cfg(test)]
mod tests {
    use base::io::{DiskOp, FileName};

    use super::*;

    fn flush(unflushed: &mut UnflushedFrames) -> (Vec<u32>, (u64, u64)) {
        let mut files = Vec::new();
        let covered = unflushed.begin_flush(|file| files.push(file));
        (files, covered)
    }

    #[test]
    fn flush_covers_every_file_written_since_the_last_flush() {
        let mut unflushed = UnflushedFrames::default();
        for (sequence, file) in [(1, 7), (2, 7), (3, 8)] {
            unflushed.add(sequence, file, 100, || Instant(sequence));
        }
        assert_eq!(unflushed.since(), Some(Instant(1)));
        assert_eq!(flush(&mut unflushed), (vec![7, 8], (3, 300)));
        assert_eq!((unflushed.since(), flush(&mut unflushed)), (None, (vec![], (3, 0))));
    }

    #[test]
    fn requested_flush_is_due_once_the_frame_is_written() {
        let mut unflushed = UnflushedFrames::default();
        assert!(unflushed.request(1) && !unflushed.request(1));
        assert_eq!(unflushed.due(), 0);
        assert!(unflushed.add(1, 7, 100, || Instant(0)));
        assert!(!unflushed.add(2, 7, 100, || Instant(0)));
        assert_eq!(unflushed.due(), 1);
    }

    #[test]
    fn failed_file_is_not_flushed_again_after_a_failover() {
        let mut unflushed = UnflushedFrames::default();
        unflushed.add(1, 7, 100, || Instant(0));
        unflushed.fail_flush(DiskError::found(DiskOp::Flush, FileName::new("journal")));
        unflushed.mark_suspect(1);
        assert_eq!((unflushed.suspect(), unflushed.error()), (1, None));
        assert!(flush(&mut unflushed).0.is_empty());
    }
}
