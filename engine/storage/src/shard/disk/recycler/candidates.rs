//! The deleted segment files that are kept intact for a while, so that a new segment can reuse them.

use std::collections::VecDeque;

use base::io::FileName;
use base::{Instant, Offset};

/// A deleted segment file that a new segment can reuse.
#[derive(Debug)]
pub(super) struct ReuseCandidate {
    pub(super) name: FileName,
    pub(super) bytes: u64,
    /// The base offset of the deleted segment.
    pub(super) base: Offset,
    /// The sequence number of the last journal frame that may still write an extent directly to this file.
    pub(super) last_frame: u64,
    pub(super) expires_at: Instant,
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

    /// Takes a deleted file to reuse for the segment at `base`, and returns its name and size. `durable` is the
    /// sequence number of the last acknowledged journal frame.
    ///
    /// A file is skipped while a frame after `durable` may still write extents to it. A file whose old segment had
    /// the same base offset is skipped too. A recreated topic with the same workload has the same offsets at the same
    /// positions, so after a lost write the old batches could be mistaken for new ones.
    pub(super) fn take_for(&mut self, base: Offset, durable: u64) -> Option<(FileName, u64)> {
        let at = self.files.iter().position(|file| file.base != base && file.last_frame <= durable)?;
        self.take(at)
    }

    /// Takes a file that has expired by `now`, and returns its name and size.
    pub(super) fn take_expired(&mut self, now: Instant) -> Option<(FileName, u64)> {
        if self.files.front()?.expires_at <= now { self.take(0) } else { None }
    }

    fn take(&mut self, at: usize) -> Option<(FileName, u64)> {
        let file = self.files.remove(at)?;
        self.bytes -= file.bytes;
        Some((file.name, file.bytes))
    }
}
