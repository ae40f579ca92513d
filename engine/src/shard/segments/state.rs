//! What the segments of a core wait for, and which files there are.

use crate::base::PartitionKey;
use crate::io::Disk;
use crate::io::DiskError;
use crate::io::FileName;
use crate::partition::segment_file::{FileKey, Handle};
use crate::shard::health::counters::ShardStats;
use crate::shard::segments::deleted_files::DeletedFiles;
use crate::shard::segments::new_names::NewNames;
use crate::shard::segments::open_files::Handles;
use rustc_hash::FxHashSet;
use std::collections::VecDeque;

/// What the segments of a core wait for, and which files there are.
pub(crate) struct SegmentsState<D: Disk> {
    pub(super) dirty: VecDeque<u32>,
    pub(super) ripe: VecDeque<u32>,
    /// Partitions that a checkpoint waits for, which holds every frame up to `force_below`.
    pub(super) forced: VecDeque<u32>,
    pub(super) force_below: u64,
    /// Segment and index files that are open.
    pub(super) handles: Handles<D::File>,
    /// Those that are being flushed.
    pub(super) flushing_files: FxHashSet<FileKey>,
    pub(super) new_names: NewNames,
    /// Segment files whose blocks were written before, for reuse, and their bytes.
    pub(super) free_segments: Vec<(FileName, u64)>,
    /// All their bytes.
    pub(super) free_bytes: u64,
    pub(super) next_free: u64,
    /// Segment files of which an operation has no answer.
    pub(crate) unanswered: FxHashSet<FileName>,
    /// There was such an operation since the start.
    pub(super) any_unanswered: bool,
    /// The partition that last appended so much at a time that it would gain by a used file.
    pub(crate) taker: Option<PartitionKey>,
    /// Deleted files whose space is not given back yet.
    pub(super) deleted_files: DeletedFiles,
    /// The last failure of a segment.
    pub(super) error: Option<DiskError>,
    /// A partition may be offline because a file of it failed: else nobody looks for one.
    pub(super) any_offline: bool,
    /// A failed flush has dropped something of a partition: else a checkpoint, which asks behind each write, looks for none.
    pub(crate) any_dropped: bool,
    /// Slots of deleted partitions that a lane, retention or compaction still holds, once for each.
    pub(super) abandoned: Vec<u32>,
}

impl<D: Disk> SegmentsState<D> {
    pub(crate) fn new(files_max: usize) -> Self {
        SegmentsState {
            dirty: VecDeque::new(),
            ripe: VecDeque::new(),
            forced: VecDeque::new(),
            force_below: 0,
            handles: Handles::new(files_max),
            flushing_files: FxHashSet::default(),
            new_names: NewNames::default(),
            free_segments: Vec::new(),
            free_bytes: 0,
            next_free: 0,
            unanswered: FxHashSet::default(),
            any_unanswered: false,
            taker: None,
            deleted_files: DeletedFiles::default(),
            error: None,
            any_offline: false,
            any_dropped: false,
            abandoned: Vec::new(),
        }
    }

    /// A start begins: no file is open, and at most `files_max` will be, those in use aside.
    pub(crate) fn begin(&mut self, files_max: usize) {
        self.handles = Handles::new(files_max);
    }

    /// A segment's file, if it is open; it counts as used now.
    pub(crate) fn file(&mut self, key: FileKey) -> Option<Handle<D>> {
        self.handles.get(key)
    }

    /// Takes a file that was just opened. If another had opened it meanwhile, that one stays.
    pub(crate) fn opened(&mut self, key: FileKey, file: D::File) -> Handle<D> {
        self.handles.insert(key, file)
    }

    /// A write went to the file: it stays open until a flush covers it.
    pub(crate) fn wrote(&mut self, key: FileKey, file: &Handle<D>) {
        self.handles.wrote(key, file);
    }

    /// Closes every file that nobody uses.
    pub(crate) fn close_idle(&mut self) {
        self.handles.close_idle();
    }

    /// Forgets the files of a partition whose writes are flushed: others may have taken their names.
    pub(crate) fn forget_flushed(&mut self, partition: PartitionKey) {
        self.handles.forget_flushed(partition);
    }

    /// Forgets all files of a partition: its log was cut, and others get these names.
    pub(crate) fn forget_all(&mut self, partition: PartitionKey) {
        self.handles.forget(partition);
    }

    /// A file of the core's directory that an earlier life left; whether it is a deleted one, whose bytes are given
    /// back now.
    pub(crate) fn find_deleted(&mut self, name: &FileName, bytes: u64) -> bool {
        self.deleted_files.find(name, bytes)
    }

    /// Counts what there is.
    pub(crate) fn count(&self, stats: &mut ShardStats) {
        stats.files_open = self.handles.count() as u64;
        stats.files_opened = self.handles.opened;
        stats.files_closed = self.handles.closed;
        stats.deleted_bytes = self.deleted_files.bytes();
        stats.reusable_bytes = self.reusable().1;
    }

    /// Files that are kept for new segments, and their bytes.
    pub(super) fn reusable(&self) -> (usize, u64) {
        let offers = &self.deleted_files.offers;
        let offered: u64 = offers.iter().map(|offer| offer.bytes).sum();
        (self.free_segments.len() + offers.len(), self.free_bytes + offered)
    }

    /// A file was created or renamed, wherever.
    pub(crate) fn note_name(&mut self) {
        self.new_names.anywhere = true;
    }

    /// The last failure of a segment.
    pub(crate) fn error(&self) -> Option<DiskError> {
        self.error.clone()
    }

    /// Partitions with something that is in no segment yet.
    pub(crate) fn waiting(&self) -> usize {
        self.dirty.len()
    }

    /// These partitions are written next, up to the frame `included` at least. Never lowered: whoever waits for a later frame
    /// would wait for ever.
    pub(crate) fn force(&mut self, included: u64, slots: impl IntoIterator<Item = u32>) {
        self.force_below = self.force_below.max(included);
        self.forced.extend(slots);
    }

    /// A file of so many bytes that segments may use again, and its number.
    pub(crate) fn add_free(&mut self, name: FileName, bytes: u64, number: u64) {
        self.next_free = self.next_free.max(number);
        self.free_bytes += bytes;
        self.free_segments.push((name, bytes));
    }

    /// Takes one of them.
    pub(crate) fn take_free(&mut self) -> Option<(FileName, u64)> {
        let free = self.free_segments.pop()?;
        self.free_bytes -= free.1;
        Some(free)
    }

    /// A partition is deleted, which so many still hold.
    pub(crate) fn abandon(&mut self, key: PartitionKey, slot: u32, holders: usize) {
        self.dirty.retain(|waiting| *waiting != slot);
        self.handles.forget(key);
        let dir = FileName::partition_dir(key);
        self.unanswered.retain(|name| name.parent().as_ref() != Some(&dir));
        self.abandoned.extend(std::iter::repeat_n(slot, holders));
    }

    /// Whether anybody still holds a deleted partition.
    pub(crate) fn is_held(&self, slot: u32) -> bool {
        self.abandoned.contains(&slot)
    }
}
