//! The [`RecordCache`] type: its memory, eviction and invalidation.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use base::io::{CacheUse, Disk, IO_BYTES_MAX};
use base::{Instant, Offset, PartitionKey, Signal};
use rustc_hash::{FxHashMap, FxHashSet};

use super::entries::{Entries, Queue};
use super::key::{CacheOwner, EntryKey, PageId};
use crate::shard::context::env::ShardEnv;

/// Pages may take 1/N of the cache from written entries.
const PAGES_SHARE: usize = 8;

/// Pages may hold 1/N of the buffer pool.
pub(crate) const POOL_PAGES_SHARE: usize = 4;

/// The approximate heap memory of one entry, which counts against the limit. It is 7 % of the smallest entry.
const ENTRY_HEAP_BYTES: usize = 288;

/// The most entries that one allocation evicts. Freeing a slab takes up to 512.
const EVICTIONS_PER_BUFFER_MAX: usize = 1024;

/// A full cache evicts 1/N of its memory ahead of need, because a slab that was spliced takes a moment to become usable.
const RESERVE_SHARE: usize = 32;

/// This much lasts for 60 ms at 1 GB/s, in case the thread that renews slabs has to wait for a CPU.
const RESERVE_BYTES_MAX: usize = 64 << 20;

/// The most entries that one tick evicts after the limit has fallen, so that commits are not delayed for long. This
/// frees between 32 MiB and 2 GiB.
const EVICTIONS_PER_TICK_MAX: usize = 8192;

/// A page that its reader has not passed after this long, or at most twice as long, is no longer kept in preference to
/// others. Otherwise the pages of departed consumers would leave no capacity for read-ahead.
const AWAIT_TIME: Duration = Duration::from_secs(30);

/// The number of pins on each slab, for each [`CacheUse`]. A slice keeps its whole slab in use.
#[derive(Default, Debug)]
pub(super) struct PinnedSlabs(pub(super) [RefCell<FxHashMap<usize, usize>>; 2]);

impl PinnedSlabs {
    pub(super) fn count(&self, purpose: CacheUse) -> usize {
        self.0[purpose as usize].borrow().len()
    }
}

/// Keeps recently written and recently read bytes of a shard's files in memory.
pub struct RecordCache<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    /// Notified when a page's load ends.
    pub(super) loaded: Signal,
    pub(super) pinned: Rc<PinnedSlabs>,
    /// The bytes that the segment writer has offered since the last tick.
    pub(super) written: Cell<usize>,
    pub(super) state: RefCell<CacheState<D::Chunk>>,
}

/// The mutable state of the [`RecordCache`].
pub(super) struct CacheState<C> {
    pub(super) entries: Entries<C>,
    /// Pages with a read in flight. Other readers wait for that read instead of issuing their own.
    pub(super) loading: FxHashSet<PageId>,
    /// The pool memory that reads in flight leave for pages.
    pool_bytes_available: usize,
    /// The time of the last check for abandoned pages, and the entries' serial number at that time.
    await_check: (Instant, u64),
}

impl<D: Disk> RecordCache<D> {
    pub(in crate::shard) fn new(env: &Rc<ShardEnv<D>>) -> Rc<Self> {
        let state = CacheState {
            entries: Entries::new(),
            loading: FxHashSet::default(),
            pool_bytes_available: usize::MAX,
            await_check: (Instant(0), 0),
        };
        let (env, state) = (Rc::clone(env), RefCell::new(state));
        Rc::new(RecordCache {
            env,
            loaded: Signal::new(),
            pinned: Rc::default(),
            written: Cell::new(0),
            state,
        })
    }

    /// Follows changes of the memory limit, and prepares memory for the `unwritten` bytes that await the segment
    /// writer.
    pub(in crate::shard) fn tick(&self, now: Instant, unwritten: usize) {
        let mut state = self.state.borrow_mut();
        self.evict_until(&mut state, EVICTIONS_PER_TICK_MAX, CacheUse::Written, |state| {
            self.has_space(state, 0)
        });
        self.env.disk.resize_cache(unwritten);

        // A share below one slab is useless, so a shard that writes claims two, however little it writes.
        let written = self.written.take();
        let needs_min = if written > 0 { 2 * self.env.disk.cache_slab_bytes() } else { 0 };
        self.env.disk.report_cache_demand((self.used(&state) + unwritten).max(needs_min), written);

        let (checked_at, serial) = state.await_check;
        if now.since(checked_at) >= AWAIT_TIME {
            state.entries.stop_awaiting(serial);
            state.await_check = (now, state.entries.serial());
        }
    }

    /// Whether the cache may have memory of its own.
    pub(super) fn has_memory(&self) -> bool {
        self.env.disk.cache_limit() >= self.env.disk.cache_slab_bytes()
    }

    /// Returns how many bytes of pages the cache can hold now.
    pub(in crate::shard) fn page_capacity(&self) -> usize {
        let state = self.state.borrow();
        let unused = self.size().saturating_sub(self.used(&state) + self.reserve());
        let held = state.entries.count_in(Queue::Pages) * IO_BYTES_MAX;
        (held + unused).max(self.pages_share()).max(self.pool_pages_share())
    }

    /// Returns how many more pages may be read ahead. They must fit into memory that writes cannot take, or they
    /// would be evicted before their use.
    pub(in crate::shard) fn read_ahead_capacity(&self) -> usize {
        let (bytes, state) = (self.pages_share().max(self.pool_pages_share()), self.state.borrow());
        (bytes / IO_BYTES_MAX).saturating_sub(state.entries.awaited() + state.loading.len())
    }

    /// Returns the memory that the cache has and may keep.
    pub(super) fn size(&self) -> usize {
        self.env.disk.cache_resident().min(self.env.disk.cache_limit())
    }

    /// Returns the cache memory that pages may take from written entries. That is none if the buffer pool offers more.
    fn pages_share(&self) -> usize {
        let slab = self.env.disk.cache_slab_bytes();
        let share = self.size() / PAGES_SHARE / slab * slab;
        if share >= self.pool_pages_share() { share } else { 0 }
    }

    fn pool_pages_share(&self) -> usize {
        (self.env.disk.pool_size() / POOL_PAGES_SHARE).max(IO_BYTES_MAX)
    }

    /// Returns the memory that is evicted ahead of need, rounded to whole slabs.
    fn reserve(&self) -> usize {
        let slab = self.env.disk.cache_slab_bytes();
        ((self.size() / RESERVE_SHARE).min(RESERVE_BYTES_MAX) + slab / 2) / slab * slab
    }

    /// Takes a buffer of up to `len` bytes of cache memory, evicting entries if necessary.
    pub(super) fn take_buffer(&self, len: usize) -> Option<D::Buf> {
        self.take_buffer_evicting(CacheUse::Written, len, |_| true)
    }

    /// Takes cache memory for a page. Beyond their share, pages replace only pages that no reader awaits.
    pub(in crate::shard) fn take_page_buffer(&self) -> Option<D::Buf> {
        self.take_buffer_evicting(CacheUse::Pages, IO_BYTES_MAX, |state| {
            !self.are_pages_over_share(CacheUse::Pages) || state.entries.has_consumed_page()
        })
    }

    fn take_buffer_evicting(
        &self,
        purpose: CacheUse,
        len: usize,
        may_evict: impl Fn(&CacheState<D::Chunk>) -> bool,
    ) -> Option<D::Buf> {
        let disk = &self.env.disk;
        if !disk.needs_cache_slab(purpose) {
            return disk.take_cache_buffer(purpose, len);
        }

        let state = &mut *self.state.borrow_mut();
        let slab = disk.cache_slab_bytes();
        let reserve = self.reserve();
        let evict_until = |state: &mut _, is_done: &dyn Fn(&CacheState<D::Chunk>) -> bool| {
            self.evict_until(state, EVICTIONS_PER_BUFFER_MAX, purpose, |state| {
                is_done(state) || !may_evict(state)
            });
        };

        // Pages can be read into the buffer pool instead, so only written blocks may use up the reserve.
        evict_until(state, &|state| self.has_space(state, slab + reserve));
        let kept = if purpose == CacheUse::Pages { reserve } else { 0 };
        if !self.has_space(state, slab + kept) {
            return None;
        }

        // Asking also makes the cache grow. While it grows too slowly, it behaves like a full cache of its size.
        disk.take_cache_buffer(purpose, len).or_else(|| {
            let used = disk.cache_used();
            evict_until(state, &|_| {
                disk.cache_used() < used || disk.cache_resident().saturating_sub(used) >= reserve.max(slab)
            });
            disk.take_cache_buffer(purpose, len)
        })
    }

    /// Returns whether pages exceed their share, once the next slab is in use for `purpose`. Pinned slabs have a limit of
    /// their own, so that stalled consumers do not take the share from other readers.
    fn are_pages_over_share(&self, purpose: CacheUse) -> bool {
        let disk = &self.env.disk;
        let pinned = self.pinned.count(CacheUse::Pages) * disk.cache_slab_bytes();
        let used = disk.cache_used_for(CacheUse::Pages).saturating_sub(pinned);
        match purpose {
            CacheUse::Written => used > self.pages_share(),
            CacheUse::Pages => used >= self.pages_share(),
        }
    }

    fn has_space(&self, state: &CacheState<D::Chunk>, bytes: usize) -> bool {
        self.used(state) + bytes <= self.env.disk.cache_limit()
    }

    fn used(&self, state: &CacheState<D::Chunk>) -> usize {
        let entries = state.entries.count() - state.entries.count_in(Queue::PoolPages);
        self.env.disk.cache_used() + entries * ENTRY_HEAP_BYTES
    }

    /// Evicts up to `count` entries, to make space for `purpose`.
    fn evict_until(
        &self,
        state: &mut CacheState<D::Chunk>,
        count: usize,
        purpose: CacheUse,
        is_done: impl Fn(&CacheState<D::Chunk>) -> bool,
    ) {
        for _ in 0..count {
            if is_done(state) {
                return;
            }

            let order = match self.are_pages_over_share(purpose) {
                true => [Queue::Pages, Queue::Written],
                false => [Queue::Written, Queue::Pages],
            };
            if !order.into_iter().any(|queue| self.evict(state, queue)) {
                return;
            }
        }
    }

    fn evict(&self, state: &mut CacheState<D::Chunk>, queue: Queue) -> bool {
        let evicted = state.entries.evict(queue);
        self.env.stats().cache_bytes_evicted += evicted.unwrap_or(0) as u64;
        evicted.is_some()
    }

    /// Evicts one page from the buffer pool. Returns false if there is none.
    pub(in crate::shard) fn evict_pool_page(&self) -> bool {
        self.evict(&mut self.state.borrow_mut(), Queue::PoolPages)
    }

    /// Limits the pages in the buffer pool to the `bytes` that reads have not reserved. Reads wait for the same memory,
    /// and a buffer that only the cache holds is freed only by eviction.
    pub(in crate::shard) fn limit_pool_pages(&self, bytes: usize) {
        let mut state = self.state.borrow_mut();
        state.pool_bytes_available = bytes;
        self.shrink_pool_pages(&mut state);
    }

    pub(super) fn shrink_pool_pages(&self, state: &mut CacheState<D::Chunk>) {
        let pages_max = self.pool_pages_share().min(state.pool_bytes_available) / IO_BYTES_MAX;
        while state.entries.count_in(Queue::PoolPages) > pages_max {
            self.evict(state, Queue::PoolPages);
        }
    }

    /// Drops all entries of a partition.
    pub(in crate::shard) fn invalidate_partition(&self, key: PartitionKey) {
        self.state.borrow_mut().entries.invalidate(CacheOwner::Partition(key), ..);
    }

    /// Drops the entries of the partition's segments that begin in `bases`.
    pub(in crate::shard) fn invalidate_segments(&self, key: PartitionKey, bases: Range<Offset>) {
        let keys = EntryKey::first_of(bases.start)..EntryKey::first_of(bases.end.max(bases.start));
        self.state.borrow_mut().entries.invalidate(CacheOwner::Partition(key), keys);
    }

    /// Drops the pages of a journal file.
    pub(in crate::shard) fn invalidate_journal(&self, incarnation: u64) {
        self.state.borrow_mut().entries.invalidate(CacheOwner::Journal(incarnation), ..);
    }

    /// Drops every entry from which a read of the partition may have taken corrupt bytes.
    pub(in crate::shard) fn invalidate_corrupt(&self, key: PartitionKey) {
        self.invalidate_partition(key);
        let incarnation = |owner| if let CacheOwner::Journal(number) = owner { Some(number) } else { None };
        let journals: Vec<u64> = self.state.borrow().entries.owners().filter_map(incarnation).collect();
        journals.into_iter().for_each(|incarnation| self.invalidate_journal(incarnation));
    }
}
