//! The [`FileRecycler`] type, its state and its invariants.

use std::cell::RefCell;
use std::rc::Rc;

use base::io::{Disk, DiskError, DiskFault, DiskOp, FileName};
use base::{Instant, PartitionKey};
use rustc_hash::FxHashSet;

use super::candidates::ReuseCandidates;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::counters::ShardStats;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::remover::state::FileRemover;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::write::journal::state::Journal;

/// Keeps the files of deleted segments for reuse, and passes the others to the remover.
pub(crate) struct FileRecycler<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(in crate::shard) remover: Rc<FileRemover<D>>,
    pub(super) journal: Rc<Journal<D>>,
    pub(super) state: RefCell<RecyclerState>,
}

/// The mutable state of the [`FileRecycler`].
#[derive(Default)]
pub(super) struct RecyclerState {
    /// Segment files with a timed-out operation that may still complete.
    pub(super) timed_out_files: FxHashSet<FileName>,
    /// An operation on a segment file has timed out since startup.
    pub(super) any_timed_out: bool,
    /// The partition that most recently had appends large enough to benefit from a reused segment file.
    pub(super) reuse_beneficiary: Option<PartitionKey>,
    pub(super) candidates: ReuseCandidates,
    /// The earliest deadline among the deletions that the eraser has not seen yet.
    erasure_deadline: Option<Instant>,
}

impl<D: Disk> FileRecycler<D> {
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        table: &Rc<PartitionTable<D>>,
        space: &Rc<SpaceMonitor<D>>,
        remover: &Rc<FileRemover<D>>,
        journal: &Rc<Journal<D>>,
    ) -> Rc<Self> {
        Rc::new(FileRecycler {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            table: Rc::clone(table),
            space: Rc::clone(space),
            remover: Rc::clone(remover),
            journal: Rc::clone(journal),
            state: RefCell::default(),
        })
    }

    /// Records the file of a timed-out operation, so that the file is never reused for other data. The operation may
    /// still complete at any time.
    pub(in crate::shard) fn record_if_timed_out(&self, error: &DiskError) {
        let mut state = self.state.borrow_mut();
        if error.fault == DiskFault::Timeout && error.op != DiskOp::Flush {
            state.timed_out_files.insert(error.file.clone());
            state.any_timed_out = true;
        }
    }

    /// When records that are deleted now must be erased.
    pub(super) fn next_erasure_deadline(&self) -> Instant {
        self.clock.now().mono.after(self.env.settings().erasure_delay)
    }

    /// Records that segments were deleted or a partition has left the shard. The journal and the checkpoints may still
    /// hold those records.
    pub(in crate::shard) fn note_deletion(&self) {
        self.request_erasure(self.next_erasure_deadline());
    }

    /// Asks the eraser to remove all deleted records from the journal and the checkpoints at `deadline`.
    pub(in crate::shard) fn request_erasure(&self, deadline: Instant) {
        let earliest = &mut self.state.borrow_mut().erasure_deadline;
        *earliest = Some(earliest.map_or(deadline, |earliest| earliest.min(deadline)));
    }

    /// Returns the earliest deadline that was requested since the last call.
    pub(in crate::shard) fn take_erasure_request(&self) -> Option<Instant> {
        self.state.borrow_mut().erasure_deadline.take()
    }

    /// Records a partition whose appends are large enough to benefit from a reused file.
    pub(in crate::shard) fn note_reuse_demand(&self, key: PartitionKey) {
        self.state.borrow_mut().reuse_beneficiary = Some(key);
    }

    /// Whether a timed-out operation may still change a file in `dir`.
    pub(in crate::shard) fn has_timeouts_in(&self, dir: &FileName) -> bool {
        self.state.borrow().timed_out_files.iter().any(|file| file.parent().as_ref() == Some(dir))
    }

    pub(in crate::shard) fn forget_timeouts_in(&self, dir: &FileName) {
        self.state.borrow_mut().timed_out_files.retain(|file| file.parent().as_ref() != Some(dir));
    }

    pub(in crate::shard) fn forget_timeout(&self, file: &FileName) {
        self.state.borrow_mut().timed_out_files.remove(file);
    }

    pub(in crate::shard) fn fill_recycler_stats(&self, stats: &mut ShardStats) {
        stats.reusable_bytes = self.state.borrow().candidates.totals().1;
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        let state = self.state.borrow();
        assert!(state.any_timed_out || state.timed_out_files.is_empty(), "a timeout was not flagged");
    }
}
