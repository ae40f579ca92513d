//! The [`SegmentFiles`] type, its state and its invariants.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use base::io::Disk;
use base::{BudgetAccount, PartitionKey, SharedBudget, Signal};
use rustc_hash::FxHashSet;

use super::cache::FileCache;
use super::unsynced_dirs::UnsyncedDirs;
use crate::partition::segment_file::{FileKey, SegmentHandle};
use crate::shard::context::counters::ShardStats;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::write::buffer::state::WriteBuffer;

/// Opens, caches and flushes segment and index files within the core's descriptor limit.
pub struct SegmentFiles<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) health: Rc<Health<D>>,
    /// A flush of segment files is in progress.
    pub(super) flushing: Cell<bool>,
    /// The number of readers that have segment files open.
    pub(super) readers: Cell<usize>,
    /// Notified when a segment reader finishes.
    pub(super) reader_finished: Signal,
    pub(super) state: RefCell<FilesState<D>>,
}

/// The mutable state of the [`SegmentFiles`].
pub(super) struct FilesState<D: Disk> {
    /// Segment and index files that are open.
    pub(super) handles: FileCache<D::File>,
    /// The files that are currently being flushed.
    pub(super) flushing_files: FxHashSet<FileKey>,
    pub(super) unsynced_dirs: UnsyncedDirs,
    pub(super) failed_flushes: u64,
    /// Whether the data of a failed flush was rewritten after the latest flush began.
    pub(super) has_new_rewrite: bool,
}

impl<D: Disk> SegmentFiles<D> {
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        table: &Rc<PartitionTable<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        health: &Rc<Health<D>>,
    ) -> Rc<Self> {
        Rc::new(SegmentFiles {
            env: Rc::clone(env),
            table: Rc::clone(table),
            buffer: Rc::clone(buffer),
            health: Rc::clone(health),
            flushing: Cell::new(false),
            readers: Cell::new(0),
            reader_finished: Signal::new(),
            state: RefCell::new(FilesState::new(env.disk.files_max())),
        })
    }

    /// Replaces the file cache with an empty one that may borrow from `descriptors`.
    pub(in crate::shard) fn reset_file_cache(&self, descriptors: &SharedBudget) {
        self.state.borrow_mut().handles = FileCache::new(descriptors.account(self.env.disk.files_max()));
    }

    /// Closes idle files whose descriptors are needed for connections.
    pub(in crate::shard) fn return_descriptors(&self) {
        self.state.borrow_mut().handles.shrink_to_capacity();
    }

    /// Returns the file if it is open, and marks it as recently used.
    pub(in crate::shard) fn file(&self, key: FileKey) -> Option<SegmentHandle<D>> {
        self.state.borrow_mut().handles.get(key)
    }

    /// Caches a newly opened file. If another task opened it first, returns the existing handle instead.
    pub(in crate::shard) fn cache_file(&self, key: FileKey, file: D::File) -> SegmentHandle<D> {
        self.state.borrow_mut().handles.insert(key, file)
    }

    /// Records a write to the file, which keeps it open until it is flushed.
    pub(in crate::shard) fn mark_unflushed(&self, key: FileKey, file: &SegmentHandle<D>) {
        self.state.borrow_mut().handles.mark_unflushed(key, file);
    }

    /// Drops a partition's handles that have no unflushed writes, because the files may have been replaced.
    pub(in crate::shard) fn forget_flushed(&self, partition: PartitionKey) {
        self.state.borrow_mut().handles.forget_flushed(partition);
    }

    /// Drops all of a partition's handles. After truncation, new files may take the same names.
    pub(in crate::shard) fn forget_all(&self, partition: PartitionKey) {
        self.state.borrow_mut().handles.forget(partition);
    }

    /// Fills in the file-related fields of `stats`.
    pub(in crate::shard) fn fill_stats(&self, stats: &mut ShardStats) {
        let state = self.state.borrow();
        stats.files_open = state.handles.count() as u64;
        stats.files_opened = state.handles.opened;
        stats.files_closed = state.handles.closed;
    }

    /// Makes the next flush sync the whole file system, after a file was created or renamed in an untracked directory.
    pub(in crate::shard) fn require_full_sync(&self) {
        self.state.borrow_mut().unsynced_dirs.needs_full_sync = true;
    }

    /// Records that the partition's directory has a new entry, which the next flush must make durable.
    pub(in crate::shard) fn mark_dir_unsynced(&self, key: PartitionKey) {
        self.state.borrow_mut().unsynced_dirs.partitions.insert(key);
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        let state = self.state.borrow();
        assert!(
            self.flushing.get() || state.flushing_files.is_empty(),
            "files are flushed without the flush lock"
        );
    }
}

impl<D: Disk> FilesState<D> {
    fn new(files_max: usize) -> Self {
        FilesState {
            handles: FileCache::new(BudgetAccount::fixed(files_max)),
            flushing_files: FxHashSet::default(),
            unsynced_dirs: UnsyncedDirs::default(),
            failed_flushes: 0,
            has_new_rewrite: false,
        }
    }
}
