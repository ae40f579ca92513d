//! An LRU cache of open segment and index files.
//!
//! | handle | stays open |
//! |---|---|
//! | used by an operation or a pending read-ahead | until that completes |
//! | with unflushed writes | until a flush succeeds |
//! | idle | until evicted, least recently used first |
//!
//! An evicted file is reopened on demand. If that fails, the operation that needed the file fails.
//!
//! Beyond its guaranteed descriptors, the cache borrows those that connections do not use, and returns them as the
//! number of connections rises.

use std::rc::Rc;

use base::{BudgetAccount, Offset, PartitionKey};
use rustc_hash::FxHashMap;

use crate::log::names::SegmentFile;
use crate::partition::segment_file::FileKey;

/// A flush is due, even without a checkpoint, when 1/N of the cache's capacity is taken by files with unflushed
/// writes.
const UNFLUSHED_DIVISOR: usize = 2;

/// Each eviction closes 1/N of the cache's capacity at once, because finding the oldest handles takes a full scan.
const EVICTION_DIVISOR: usize = 8;

/// A core borrows no descriptors beyond this many open files, because each uses about 2 KiB of kernel memory.
const BORROWING_FILES_MAX: usize = 4_096;

struct CachedFile<F> {
    base: Offset,
    kind: SegmentFile,
    file: Rc<F>,
    /// The logical time of the last use, unique among all handles.
    last_used: u64,
    /// The file has unflushed writes.
    unflushed: bool,
}

impl<F> CachedFile<F> {
    fn is_idle(&self) -> bool {
        !self.unflushed && Rc::strong_count(&self.file) == 1
    }
}

/// The open segment files of one core.
pub(crate) struct FileCache<F> {
    open: FxHashMap<PartitionKey, Vec<CachedFile<F>>>,
    /// Counts the open files.
    descriptors: BudgetAccount,
    unflushed: usize,
    uses: u64,
    /// The numbers of files opened and evicted since startup.
    pub(super) opened: u64,
    pub(super) closed: u64,
}

impl<F> FileCache<F> {
    /// Creates a cache within the limit of `descriptors`. Files that are in use may exceed the limit.
    pub(crate) fn new(descriptors: BudgetAccount) -> Self {
        let open = FxHashMap::default();
        FileCache { open, descriptors, unflushed: 0, uses: 0, opened: 0, closed: 0 }
    }

    /// The number of open files.
    pub(crate) fn count(&self) -> usize {
        self.descriptors.used()
    }

    fn capacity(&self) -> usize {
        self.descriptors.backpressure_limit().min(BORROWING_FILES_MAX).max(self.descriptors.minimum()).max(1)
    }

    /// Closes idle files whose descriptors are needed for connections.
    pub(crate) fn shrink_to_capacity(&mut self) {
        if self.count() > self.capacity() {
            self.evict_if_full();
        }
    }

    /// Whether enough files have unflushed writes that a flush is due.
    pub(crate) fn needs_flush(&self) -> bool {
        self.unflushed >= (self.capacity() / UNFLUSHED_DIVISOR).max(1)
    }

    /// Returns the file if it is open, and marks it as recently used.
    pub(crate) fn get(&mut self, key: FileKey) -> Option<Rc<F>> {
        self.uses += 1;
        let uses = self.uses;
        let open = self.find(key)?;
        open.last_used = uses;
        Some(Rc::clone(&open.file))
    }

    /// Caches a newly opened file. If another task opened it first, returns the existing handle instead.
    pub(crate) fn insert(&mut self, key: FileKey, file: F) -> Rc<F> {
        self.opened += 1;
        if let Some(existing) = self.get(key) {
            return existing;
        }
        self.evict_if_full();
        let file = Rc::new(file);
        self.add(key, Rc::clone(&file));
        file
    }

    /// Records a write to the file, which keeps it open until it is flushed.
    pub(crate) fn mark_unflushed(&mut self, key: FileKey, file: &Rc<F>) {
        if self.get(key).is_none() {
            // The handle was removed from the cache during the write, so add it again.
            self.add(key, Rc::clone(file));
        }
        let open = self.find(key).expect("the handle was just added");
        let was_flushed = !std::mem::replace(&mut open.unflushed, true);
        self.unflushed += usize::from(was_flushed);
    }

    /// Returns the unflushed files in arbitrary order and marks them as flushed. The caller must flush them, and call
    /// [`FileCache::mark_unflushed`] for each if that fails.
    pub(crate) fn take_unflushed(&mut self) -> Vec<(FileKey, Rc<F>)> {
        let partitions: Vec<PartitionKey> = self.open.keys().copied().collect();
        self.take_unflushed_of(&partitions)
    }

    /// Like [`FileCache::take_unflushed`], for the files of these partitions.
    pub(crate) fn take_unflushed_of(&mut self, partitions: &[PartitionKey]) -> Vec<(FileKey, Rc<F>)> {
        let mut taken = Vec::new();
        for &partition in partitions {
            for open in self.open.get_mut(&partition).into_iter().flatten().filter(|open| open.unflushed) {
                open.unflushed = false;
                let key = FileKey { partition, base: open.base, kind: open.kind };
                taken.push((key, Rc::clone(&open.file)));
            }
        }

        self.unflushed -= taken.len();
        taken
    }

    /// Drops a partition's handles that have no unflushed writes, because the files may have been replaced.
    pub(crate) fn forget_flushed(&mut self, partition: PartitionKey) {
        self.retain_for_partition(partition, |open| open.unflushed);
    }

    /// Drops all of a partition's handles.
    pub(crate) fn forget(&mut self, partition: PartitionKey) {
        self.retain_for_partition(partition, |_| false);
    }

    /// Closes every idle file to free descriptors.
    pub(crate) fn close_idle(&mut self) {
        self.close(self.count());
    }

    /// Evicts idle files if the cache is full.
    pub(crate) fn evict_if_full(&mut self) {
        let capacity = self.capacity();
        if self.count() >= capacity {
            let least = self.count() + 1 - capacity;
            self.close(least.max(capacity / EVICTION_DIVISOR));
        }
    }

    /// Closes up to `wanted` idle files, least recently used first.
    fn close(&mut self, wanted: usize) {
        let all = self.open.values().flatten();
        let mut used: Vec<u64> = all.filter(|open| open.is_idle()).map(|open| open.last_used).collect();
        let wanted = wanted.min(used.len());
        if wanted == 0 {
            return;
        }
        let (_, last, _) = used.select_nth_unstable(wanted - 1);
        let last = *last;
        self.open.retain(|_, files| {
            files.retain(|open| !open.is_idle() || open.last_used > last);
            !files.is_empty()
        });
        self.descriptors.remove(wanted);
        self.closed += wanted as u64;
    }

    fn find(&mut self, key: FileKey) -> Option<&mut CachedFile<F>> {
        let mut files = self.open.get_mut(&key.partition)?.iter_mut();
        files.find(|open| open.base == key.base && open.kind == key.kind)
    }

    fn add(&mut self, key: FileKey, file: Rc<F>) {
        self.uses += 1;
        let open =
            CachedFile { base: key.base, kind: key.kind, file, last_used: self.uses, unflushed: false };
        self.open.entry(key.partition).or_default().push(open);
        self.descriptors.add(1);
    }

    fn retain_for_partition(&mut self, partition: PartitionKey, keep: impl Fn(&CachedFile<F>) -> bool) {
        let Some(files) = self.open.get_mut(&partition) else { return };
        let before = files.len();
        files.retain(|open| {
            let kept = keep(open);
            self.unflushed -= usize::from(!kept && open.unflushed);
            kept
        });
        self.descriptors.remove(before - files.len());
        if files.is_empty() {
            self.open.remove(&partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use base::{SharedBudget, TopicId};

    use super::*;

    fn key(index: i32) -> FileKey {
        let partition = PartitionKey { topic: TopicId(uuid::Uuid::from_u128(7)), index };
        FileKey { partition, base: Offset::ZERO, kind: SegmentFile::Log }
    }

    fn handles(max: usize) -> FileCache<i32> {
        FileCache::new(BudgetAccount::fixed(max))
    }

    #[test]
    fn files_borrow_unused_descriptors_and_return_them_to_connections() {
        let budget = SharedBudget::new(400);
        let mut handles = FileCache::new(budget.account(16));
        (0..316).for_each(|i| drop(handles.insert(key(i), i)));
        assert_eq!((handles.closed, budget.free()), (0, 100));
        let connections = budget.account(0);
        for _ in 0..4 {
            assert!(connections.try_add(100));
            handles.shrink_to_capacity();
        }
        assert!((14..=16).contains(&handles.count()), "{}", handles.count());
    }

    #[test]
    fn least_recently_used_file_is_evicted() {
        let mut handles = handles(3);
        (0..3).for_each(|i| drop(handles.insert(key(i), i)));
        handles.get(key(0));
        handles.insert(key(3), 3);
        assert_eq!(handles.get(key(1)), None);
        assert!([0, 2, 3].into_iter().all(|i| handles.get(key(i)).is_some()));
        assert_eq!((handles.count(), handles.opened, handles.closed), (3, 4, 1));
    }

    #[test]
    fn files_in_use_stay_open_and_may_exceed_the_limit() {
        let mut handles = handles(2);
        let held: Vec<_> = (0..3).map(|i| handles.insert(key(i), i)).collect();
        assert_eq!(handles.count(), 3);
        drop(held);
        handles.insert(key(3), 3);
        assert_eq!(handles.count(), 2);
    }

    #[test]
    fn file_with_unflushed_writes_stays_open_until_flushed() {
        let mut handles = handles(2);
        let file = handles.insert(key(0), 0);
        handles.mark_unflushed(key(0), &file);
        drop(file);
        assert!(handles.needs_flush());
        (1..5).for_each(|i| drop(handles.insert(key(i), i)));
        assert!(handles.get(key(0)).is_some());
        let flushing = handles.take_unflushed();
        assert_eq!(flushing.len(), 1);
        (5..8).for_each(|i| drop(handles.insert(key(i), i)));
        assert!(handles.get(key(0)).is_some(), "a file must stay open during its flush");
        // Simulate a failed flush.
        flushing.iter().for_each(|(key, file)| handles.mark_unflushed(*key, file));
        drop(flushing);
        (8..12).for_each(|i| drop(handles.insert(key(i), i)));
        assert!(handles.get(key(0)).is_some());
        assert_eq!(handles.take_unflushed_of(&[key(0).partition]).len(), 1);
        assert!(!handles.needs_flush());
        (12..15).for_each(|i| drop(handles.insert(key(i), i)));
        assert_eq!(handles.get(key(0)), None);
    }

    #[test]
    fn unflushed_handles_are_dropped_only_with_their_partition() {
        let mut handles = handles(8);
        let file = handles.insert(key(0), 0);
        handles.mark_unflushed(key(0), &file);
        handles.insert(FileKey { kind: SegmentFile::Index, ..key(0) }, 1);
        handles.forget_flushed(key(0).partition);
        assert_eq!((handles.count(), handles.take_unflushed().len()), (1, 1));
        handles.mark_unflushed(key(0), &file);
        handles.forget(key(0).partition);
        assert_eq!((handles.count(), handles.take_unflushed().len()), (0, 0));
        // A write that was already in flight completes.
        handles.mark_unflushed(key(0), &file);
        assert_eq!((handles.count(), handles.take_unflushed().len()), (1, 1));
    }

    #[test]
    fn large_cache_evicts_in_batches() {
        let mut handles = handles(80);
        (0..81).for_each(|i| drop(handles.insert(key(i), i)));
        assert_eq!((handles.count(), handles.closed), (71, 10));
        handles.close_idle();
        assert_eq!(handles.count(), 0);
    }

    #[test]
    fn concurrent_opens_share_the_first_handle() {
        let mut handles = handles(4);
        handles.insert(key(0), 1);
        assert_eq!(*handles.insert(key(0), 2), 1);
        assert_eq!(handles.count(), 1);
    }
}
