//! The [`FileRecycler`] type, its state and its invariants.

use std::cell::RefCell;
use std::rc::Rc;

use base::PartitionKey;
use base::io::{Disk, DiskError, DiskFault, DiskOp, FileName};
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
pub(super) struct RecyclerState {
    /// The names and sizes of the segment files kept for reuse.
    pub(super) free_segments: Vec<(FileName, u64)>,
    /// The total size of `free_segments`.
    pub(super) free_bytes: u64,
    pub(super) next_free: u64,
    /// Segment files with a timed-out operation that may still complete.
    pub(super) timed_out_files: FxHashSet<FileName>,
    /// An operation on a segment file has timed out since startup.
    pub(super) any_timed_out: bool,
    /// The partition that most recently had appends large enough to benefit from a reused segment file.
    pub(super) reuse_beneficiary: Option<PartitionKey>,
    pub(super) candidates: ReuseCandidates,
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
            state: RefCell::new(RecyclerState::new()),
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

    /// Adds the file `free-<number>` to the pool of reusable segment files.
    pub(in crate::shard) fn add_free(&self, name: FileName, bytes: u64, number: u64) {
        let mut state = self.state.borrow_mut();
        state.next_free = state.next_free.max(number);
        state.free_bytes += bytes;
        state.free_segments.push((name, bytes));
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
        stats.reusable_bytes = self.state.borrow().reusable().1;
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        let state = self.state.borrow();
        assert!(state.any_timed_out || state.timed_out_files.is_empty(), "a timeout was not flagged");
        assert!(
            state.free_bytes == 0 || !state.free_segments.is_empty(),
            "reusable bytes must belong to a file"
        );
    }
}

impl RecyclerState {
    fn new() -> Self {
        RecyclerState {
            free_segments: Vec::new(),
            free_bytes: 0,
            next_free: 0,
            timed_out_files: FxHashSet::default(),
            any_timed_out: false,
            reuse_beneficiary: None,
            candidates: ReuseCandidates::default(),
        }
    }

    /// The number and total size of the files kept for reuse.
    pub(super) fn reusable(&self) -> (usize, u64) {
        let (files, bytes) = self.candidates.totals();
        (self.free_segments.len() + files, self.free_bytes + bytes)
    }

    /// Takes a file from the pool of reusable segment files, and returns its name and size.
    pub(super) fn take_free(&mut self) -> Option<(FileName, u64)> {
        let free = self.free_segments.pop()?;
        self.free_bytes -= free.1;
        Some(free)
    }
}
