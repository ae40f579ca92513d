//! The queue of deleted files whose disk space has not been reclaimed yet.

use std::collections::{BTreeSet, VecDeque};

use base::io::FileName;
use base::{CoreId, Instant, Offset};

/// The minimum number of bytes reclaimed per step. Files up to this size are removed immediately.
/// Steps of 16 MiB raise the producers' p99 latency by half.
pub(super) const RECLAIM_STEP_BYTES: u64 = 2 * 1024 * 1024;

/// Each step reclaims at least 1/N of all bytes that await reclamation, so that reclamation keeps up with any
/// deletion rate.
const RECLAIM_BACKLOG_DIVISOR: u64 = 2048;

/// The name prefix of deleted files in the core's directory. A number follows it.
const PREFIX: &str = "dead-";

/// A deleted segment file that is kept intact for a while, so that a new segment can reuse it.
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

/// A core's deleted files, in the order in which their space is reclaimed.
#[derive(Debug, Default)]
pub(crate) struct DeletedFiles {
    pub(super) files: VecDeque<(FileName, u64)>,
    pub(super) bytes: u64,
    /// Files available for reuse, ordered by expiry time.
    pub(super) reuse_candidates: VecDeque<ReuseCandidate>,
    /// The targets of timed-out renames, which may appear in the core's directory at any time.
    pub(super) late_rename_targets: BTreeSet<FileName>,
    number: u64,
    /// The broker has had no recent writes, so reclamation need not be throttled.
    pub(super) quiet: bool,
}

impl DeletedFiles {
    /// The number of bytes still to be reclaimed.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Queues a file found at startup if its name marks it as deleted. Returns whether it was queued.
    pub(crate) fn enqueue_if_deleted(&mut self, name: &FileName, bytes: u64) -> bool {
        let Some(number) = name.base().strip_prefix(PREFIX).and_then(|n| n.parse().ok()) else {
            return false;
        };
        self.number = self.number.max(number);
        self.push(name.clone(), bytes);
        true
    }

    pub(super) fn next_name(&mut self, core: CoreId) -> FileName {
        self.number += 1;
        FileName::core_dir(core).join(format_args!("{PREFIX}{:08}", self.number))
    }

    pub(super) fn push(&mut self, name: FileName, bytes: u64) {
        self.bytes += bytes;
        self.files.push_back((name, bytes));
    }

    pub(super) fn add_reuse_candidate(&mut self, candidate: ReuseCandidate) {
        self.reuse_candidates.insert(
            self.reuse_candidates.partition_point(|other| other.expires_at <= candidate.expires_at),
            candidate,
        );
    }

    /// Takes a deleted file to reuse for the segment at `base`, and returns its name and size. `durable` is the
    /// sequence number of the last acknowledged journal frame.
    ///
    /// A file is skipped while a frame after `durable` may still write extents to it. A file whose old segment had
    /// the same base offset is skipped too. A recreated topic with the same workload has the same offsets at the same
    /// positions, so after a lost write the old batches could be mistaken for new ones.
    pub(super) fn take_reuse_candidate(&mut self, base: Offset, durable: u64) -> Option<(FileName, u64)> {
        let at = self
            .reuse_candidates
            .iter()
            .position(|candidate| candidate.base != base && candidate.last_frame <= durable)?;
        self.reuse_candidates.remove(at).map(|candidate| (candidate.name, candidate.bytes))
    }

    /// Dequeues the next file to shrink. Returns its name, its current size and its size after this step.
    pub(super) fn next(&mut self) -> Option<(FileName, u64, u64)> {
        let step = RECLAIM_STEP_BYTES.max(self.bytes / RECLAIM_BACKLOG_DIVISOR);
        let (name, bytes) = self.files.pop_front()?;
        Some((name, bytes, bytes.saturating_sub(step)))
    }
}
