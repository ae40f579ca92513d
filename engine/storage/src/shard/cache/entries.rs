//! The index of the cache's entries, and their eviction order. No operation scans entries that it does not change.

use std::collections::BTreeMap;
use std::ops::{Deref, RangeBounds};

use rustc_hash::FxHashMap;

use super::key::{CacheOwner, EntryKey, EntryKind, PAGE_BYTES};

/// An eviction queue. See the [module](super) for their roles.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Queue {
    Written,
    Pages,
    PoolPages,
}

/// An entry's place in its queue. The lowest rank is evicted first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Rank {
    /// Whether the entry is a page that a sequential reader has not passed yet.
    is_awaited: bool,
    /// Increases with each insertion.
    serial: u64,
}

pub(super) struct Entry<C> {
    pub(super) chunk: C,
    pub(super) queue: Queue,
    rank: Rank,
}

struct OwnerEntries<C> {
    version: u64,
    entries: BTreeMap<EntryKey, Entry<C>>,
}

/// All entries of a cache. Each is in its owner's map and in one queue.
pub(super) struct Entries<C> {
    owners: FxHashMap<CacheOwner, OwnerEntries<C>>,
    queues: [BTreeMap<Rank, (CacheOwner, EntryKey)>; 3],
    awaited: usize,
    /// The last number that was used as a serial or a version. Versions are never reused, so that a removed owner
    /// needs no tombstone.
    serial: u64,
}

impl<C: Deref<Target = [u8]>> Entries<C> {
    pub(super) fn new() -> Self {
        Entries { owners: FxHashMap::default(), queues: Default::default(), awaited: 0, serial: 0 }
    }

    pub(super) fn count(&self) -> usize {
        self.queues.iter().map(BTreeMap::len).sum()
    }

    pub(super) fn count_in(&self, queue: Queue) -> usize {
        self.queues[queue as usize].len()
    }

    /// Returns the number of pages that sequential readers are still expected to use.
    pub(super) fn awaited(&self) -> usize {
        self.awaited
    }

    /// Whether cache memory holds a page that no reader awaits.
    pub(super) fn has_consumed_page(&self) -> bool {
        self.queues[Queue::Pages as usize].first_key_value().is_some_and(|(rank, _)| !rank.is_awaited)
    }

    pub(super) fn serial(&self) -> u64 {
        self.serial
    }

    fn owner_mut(&mut self, owner: CacheOwner) -> &mut OwnerEntries<C> {
        self.serial += 1;
        let version = self.serial;
        self.owners.entry(owner).or_insert_with(|| OwnerEntries { version, entries: BTreeMap::new() })
    }

    pub(super) fn version(&mut self, owner: CacheOwner) -> u64 {
        self.owner_mut(owner).version
    }

    pub(super) fn is_current(&self, owner: CacheOwner, version: u64) -> bool {
        self.owners.get(&owner).is_some_and(|owner| owner.version == version)
    }

    /// Returns the entry of `key`'s file and kind that contains `key`'s position, and the position's index in it.
    pub(super) fn containing(&self, owner: CacheOwner, key: EntryKey) -> Option<(&Entry<C>, usize)> {
        let entries = &self.owners.get(&owner)?.entries;
        let (found, entry) = entries.range(EntryKey { position: 0, ..key }..=key).next_back()?;
        let index = (key.position - found.position) as usize;
        (index < entry.chunk.len()).then_some((entry, index))
    }

    /// Inserts an entry, which replaces any entry with the same key.
    pub(super) fn insert(
        &mut self,
        owner: CacheOwner,
        key: EntryKey,
        chunk: C,
        queue: Queue,
        is_awaited: bool,
    ) {
        // Fetches skip the CRCs of written entries, so bytes from the disk must never count as written.
        assert_eq!(
            queue == Queue::Written,
            key.kind != EntryKind::Page,
            "{key:?} does not belong in {queue:?}"
        );
        let is_whole_page = key.position.is_multiple_of(PAGE_BYTES) && chunk.len() as u64 == PAGE_BYTES;
        assert!(key.kind != EntryKind::Page || is_whole_page, "{key:?} is not a whole page");
        self.remove(owner, key);
        let rank = Rank { is_awaited, serial: self.serial + 1 };
        self.owner_mut(owner).entries.insert(key, Entry { chunk, queue, rank });
        let previous = self.queues[queue as usize].insert(rank, (owner, key));
        assert!(previous.is_none(), "two cache entries have {rank:?}");
        self.awaited += usize::from(is_awaited);
    }

    fn remove(&mut self, owner: CacheOwner, key: EntryKey) -> Option<C> {
        let entries = &mut self.owners.get_mut(&owner)?.entries;
        let entry = entries.remove(&key)?;
        if entries.is_empty() {
            // An emptied map keeps its last node, which adds up over many idle partitions.
            *entries = BTreeMap::new();
        }
        let queued = self.queues[entry.queue as usize].remove(&entry.rank);
        assert_eq!(queued, Some((owner, key)), "a cache entry is missing from its queue");
        self.awaited -= usize::from(entry.rank.is_awaited);
        assert!(self.awaited <= self.count() - self.count_in(Queue::Written), "only pages are awaited");
        Some(entry.chunk)
    }

    /// Removes the first entry of `queue` and returns its size, or `None` if the queue is empty.
    pub(super) fn evict(&mut self, queue: Queue) -> Option<usize> {
        let (owner, key) = *self.queues[queue as usize].first_key_value()?.1;
        Some(self.remove(owner, key).expect("a queued cache entry is in the index").len())
    }

    /// Removes the owner's entries in `keys`, and changes its version.
    pub(super) fn invalidate(&mut self, owner: CacheOwner, keys: impl RangeBounds<EntryKey>) {
        let Some(found) = self.owners.get_mut(&owner) else { return };
        self.serial += 1;
        found.version = self.serial;
        let keys: Vec<EntryKey> = found.entries.range(keys).map(|(key, _)| *key).collect();
        for key in keys {
            self.remove(owner, key);
        }
        if self.owners[&owner].entries.is_empty() {
            self.owners.remove(&owner);
        }
    }

    pub(super) fn owners(&self) -> impl Iterator<Item = CacheOwner> {
        self.owners.keys().copied()
    }

    /// Moves a page ahead of the awaited pages in its eviction queue.
    pub(super) fn mark_consumed(&mut self, owner: CacheOwner, key: EntryKey) {
        let entry = self.owners.get_mut(&owner).and_then(|owner| owner.entries.get_mut(&key));
        let Some(entry) = entry.filter(|entry| entry.rank.is_awaited) else { return };
        let queue = &mut self.queues[entry.queue as usize];
        assert_eq!(queue.remove(&entry.rank), Some((owner, key)), "a cache entry is missing from its queue");
        entry.rank.is_awaited = false;
        queue.insert(entry.rank, (owner, key));
        self.awaited -= 1;
    }

    /// Marks the pages as consumed that were inserted when [`Entries::serial`] was below `serial`.
    pub(super) fn stop_awaiting(&mut self, serial: u64) {
        let ranks = Rank { is_awaited: true, serial: 0 }..=Rank { is_awaited: true, serial };
        for queue in [Queue::Pages, Queue::PoolPages] {
            while let Some((_, &(owner, key))) = self.queues[queue as usize].range(ranks.clone()).next() {
                self.mark_consumed(owner, key);
            }
        }
    }
}
