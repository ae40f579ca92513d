//! The in-memory state of a core's segment writer.

use crate::base::PartitionKey;
use crate::io::Disk;
use crate::io::DiskError;
use crate::io::FileName;
use crate::partition::segment_file::{FileKey, SegmentHandle};
use crate::shard::health::counters::ShardStats;
use crate::shard::segments::deleted_files::DeletedFiles;
use crate::shard::segments::open_files::FileCache;
use crate::shard::segments::unsynced_dirs::UnsyncedDirs;
use rustc_hash::FxHashSet;
use std::collections::VecDeque;

/// The write queues and file bookkeeping for a core's segments.
pub(crate) struct SegmentsState<D: Disk> {
    pub(super) dirty: VecDeque<u32>,
    pub(super) write_due: VecDeque<u32>,
    /// Partitions that a checkpoint is waiting for. They must be written up to and including frame `force_below`.
    pub(super) forced: VecDeque<u32>,
    pub(super) force_below: u64,
    /// Segment and index files that are open.
    pub(super) handles: FileCache<D::File>,
    /// The files that are currently being flushed.
    pub(super) flushing_files: FxHashSet<FileKey>,
    pub(super) unsynced_dirs: UnsyncedDirs,
    /// The names and sizes of the segment files kept for reuse.
    pub(super) free_segments: Vec<(FileName, u64)>,
    /// The total size of `free_segments`.
    pub(super) free_bytes: u64,
    pub(super) next_free: u64,
    /// Segment files with a timed-out operation that may still complete.
    pub(crate) timed_out_files: FxHashSet<FileName>,
    /// An operation on a segment file has timed out since startup.
    pub(super) any_timed_out: bool,
    /// The most recent partition whose appends were large enough to benefit from a reused file.
    pub(crate) reuse_beneficiary: Option<PartitionKey>,
    /// Deleted files whose space has not been reclaimed yet.
    pub(super) deleted_files: DeletedFiles,
    /// The most recent segment I/O error.
    pub(super) error: Option<DiskError>,
    /// Some partition may be offline after a file error. While false, the scan for such partitions is skipped.
    pub(super) any_offline: bool,
    /// A failed flush has lost segment data of some partition. While false, a waiting checkpoint skips the scan that it
    /// would otherwise repeat after every write.
    pub(crate) any_dropped: bool,
    /// The slots of removed partitions still locked by a segment worker, retention or compaction, once per lock.
    pub(super) locked_removed_slots: Vec<u32>,
}

impl<D: Disk> SegmentsState<D> {
    pub(crate) fn new(files_max: usize) -> Self {
        SegmentsState {
            dirty: VecDeque::new(),
            write_due: VecDeque::new(),
            forced: VecDeque::new(),
            force_below: 0,
            handles: FileCache::new(files_max),
            flushing_files: FxHashSet::default(),
            unsynced_dirs: UnsyncedDirs::default(),
            free_segments: Vec::new(),
            free_bytes: 0,
            next_free: 0,
            timed_out_files: FxHashSet::default(),
            any_timed_out: false,
            reuse_beneficiary: None,
            deleted_files: DeletedFiles::default(),
            error: None,
            any_offline: false,
            any_dropped: false,
            locked_removed_slots: Vec::new(),
        }
    }

    /// Replaces the file cache with an empty one for `files_max` files.
    pub(crate) fn reset_file_cache(&mut self, files_max: usize) {
        self.handles = FileCache::new(files_max);
    }

    /// Returns the file if it is open, and marks it as recently used.
    pub(crate) fn file(&mut self, key: FileKey) -> Option<SegmentHandle<D>> {
        self.handles.get(key)
    }

    /// Caches a newly opened file. If another task opened it first, returns the existing handle instead.
    pub(crate) fn cache_file(&mut self, key: FileKey, file: D::File) -> SegmentHandle<D> {
        self.handles.insert(key, file)
    }

    /// Records a write to the file, which keeps it open until it is flushed.
    pub(crate) fn mark_unflushed(&mut self, key: FileKey, file: &SegmentHandle<D>) {
        self.handles.mark_unflushed(key, file);
    }

    /// Closes every idle file.
    pub(crate) fn close_idle(&mut self) {
        self.handles.close_idle();
    }

    /// Drops a partition's handles that have no unflushed writes, because the files may have been replaced.
    pub(crate) fn forget_flushed(&mut self, partition: PartitionKey) {
        self.handles.forget_flushed(partition);
    }

    /// Drops all of a partition's handles. After truncation, new files may take the same names.
    pub(crate) fn forget_all(&mut self, partition: PartitionKey) {
        self.handles.forget(partition);
    }

    /// Queues a file found at startup if its name marks it as deleted. Returns whether it was queued.
    pub(crate) fn enqueue_if_deleted(&mut self, name: &FileName, bytes: u64) -> bool {
        self.deleted_files.enqueue_if_deleted(name, bytes)
    }

    /// Fills in the file-related fields of `stats`.
    pub(crate) fn fill_stats(&self, stats: &mut ShardStats) {
        stats.files_open = self.handles.count() as u64;
        stats.files_opened = self.handles.opened;
        stats.files_closed = self.handles.closed;
        stats.deleted_bytes = self.deleted_files.bytes();
        stats.reusable_bytes = self.reusable().1;
    }

    /// The number and total size of the files kept for reuse.
    pub(super) fn reusable(&self) -> (usize, u64) {
        let candidates = &self.deleted_files.reuse_candidates;
        let candidate_bytes: u64 = candidates.iter().map(|candidate| candidate.bytes).sum();
        (self.free_segments.len() + candidates.len(), self.free_bytes + candidate_bytes)
    }

    /// Makes the next flush sync the whole file system, after a file was created or renamed in an untracked directory.
    pub(crate) fn require_full_sync(&mut self) {
        self.unsynced_dirs.needs_full_sync = true;
    }

    /// The most recent segment I/O error.
    pub(crate) fn error(&self) -> Option<DiskError> {
        self.error.clone()
    }

    /// The number of partitions in the dirty queue.
    pub(crate) fn dirty_count(&self) -> usize {
        self.dirty.len()
    }

    /// Schedules these partitions to be written first, at least up to frame `included`. The target is never lowered,
    /// because a task waiting for a later frame would then wait forever.
    pub(crate) fn force(&mut self, included: u64, slots: impl IntoIterator<Item = u32>) {
        self.force_below = self.force_below.max(included);
        self.forced.extend(slots);
    }

    /// Adds the file `free-<number>` to the pool of reusable segment files.
    pub(crate) fn add_free(&mut self, name: FileName, bytes: u64, number: u64) {
        self.next_free = self.next_free.max(number);
        self.free_bytes += bytes;
        self.free_segments.push((name, bytes));
    }

    /// Takes a file from the pool of reusable segment files, and returns its name and size.
    pub(crate) fn take_free(&mut self) -> Option<(FileName, u64)> {
        let free = self.free_segments.pop()?;
        self.free_bytes -= free.1;
        Some(free)
    }

    /// Drops the bookkeeping of a removed partition on which `holders` locks are still held.
    pub(crate) fn remove_partition(&mut self, key: PartitionKey, slot: u32, holders: usize) {
        self.dirty.retain(|waiting| *waiting != slot);
        self.handles.forget(key);
        let dir = FileName::partition_dir(key);
        self.timed_out_files.retain(|name| name.parent().as_ref() != Some(&dir));
        self.locked_removed_slots.extend(std::iter::repeat_n(slot, holders));
    }

    /// Whether a task still holds a lock on the removed partition in `slot`.
    pub(crate) fn is_still_locked(&self, slot: u32) -> bool {
        self.locked_removed_slots.contains(&slot)
    }
}
