//! The deleted segment files that are kept intact for a while, so that a new segment can reuse them.

use std::collections::VecDeque;

use base::io::FileName;
use base::{Instant, Offset};

/// A deleted segment file that a new segment can reuse.
#[derive(Debug)]
pub(super) struct ReuseCandidate {
    pub(super) name: FileName,
    pub(super) bytes: u64,
    pub(super) origin: CandidateOrigin,
    /// When the file is deleted, unless it was reused.
    pub(super) expires_at: Instant,
    /// When the part of a reused file that the new segment has not overwritten is erased.
    pub(super) erasure_deadline: Instant,
}

/// How a candidate's segment was deleted, which determines the segments that may reuse its file.
#[derive(Clone, Copy, Debug)]
pub(super) enum CandidateOrigin {
    /// By retention or DeleteRecords. The segment was closed, and any partition may reuse the file.
    Retention,
    /// By compaction or with its topic.
    Removal {
        /// The base offset of the deleted segment.
        base: Offset,
        /// The sequence number of the last journal frame that may still write an extent directly to this file.
        last_frame: u64,
    },
}

/// A core's candidates, ordered by expiry time.
#[derive(Debug, Default)]
pub(super) struct ReuseCandidates {
    files: VecDeque<ReuseCandidate>,
    bytes: u64,
}

impl ReuseCandidates {
    /// The number and total size of the files.
    pub(super) fn totals(&self) -> (usize, u64) {
        (self.files.len(), self.bytes)
    }

    pub(super) fn add(&mut self, candidate: ReuseCandidate) {
        self.bytes += candidate.bytes;
        let at = self.files.partition_point(|other| other.expires_at <= candidate.expires_at);
        self.files.insert(at, candidate);
    }

    /// Takes the candidate that expires first among those that `is_suitable` accepts.
    pub(super) fn take_first(
        &mut self,
        is_suitable: impl Fn(&ReuseCandidate) -> bool,
    ) -> Option<ReuseCandidate> {
        self.take(self.files.iter().position(is_suitable)?)
    }

    /// Takes a candidate that has expired by `now`.
    pub(super) fn take_expired(&mut self, now: Instant) -> Option<ReuseCandidate> {
        if self.files.front()?.expires_at <= now { self.take(0) } else { None }
    }

    fn take(&mut self, at: usize) -> Option<ReuseCandidate> {
        self.files.remove(at).inspect(|file| self.bytes -= file.bytes)
    }
}
