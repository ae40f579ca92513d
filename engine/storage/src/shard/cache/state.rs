//! The [`RecordCache`] type: its memory, eviction and invalidation.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use base::io::{Disk, IO_BYTES_MAX};
use base::{Instant, Offset, PartitionKey, Signal};
use rustc_hash::FxHashSet;

use super::bypass::WriteBypass;
use super::entries::{Entries, Queue};
use super::key::{CacheOwner, EntryKey, PageId};
use crate::shard::context::env::ShardEnv;

/// Pages may take 1/N of the cache from written entries.
const PAGES_SHARE: usize = 8;

/// Pages may hold 1/N of the buffer pool.
pub(crate) const POOL_PAGES_SHARE: usize = 4;

/// The approximate heap memory of one entry, which counts against the limit. It is 7 % of the smallest entry.
const ENTRY_HEAP_BYTES: usize = 288;

/// The most entries that one allocation evicts. Freeing a frame takes up to 64.
const EVICTIONS_PER_BUFFER_MAX: usize = 256;

/// The most entries that one tick evicts after the limit has fallen, so that commits are not delayed for long. This
/// frees between 32 MiB and 2 GiB.
const EVICTIONS_PER_TICK_MAX: usize = 8192;

/// A page that its reader has not passed after this long, or at most twice as long, is no longer kept in preference to
/// others. Otherwise the pages of departed consumers would leave no capacity for read-ahead.
const AWAIT_TIME: Duration = Duration::from_secs(30);

/// Keeps recently written and recently read bytes of a shard's files in memory.
pub struct RecordCache<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    /// Notified when a page's load ends.
    pub(super) loaded: Signal,
    /// The cache memory that unsent responses may hold, in bytes.
    pub(super) pinned: Rc<Cell<usize>>,
    /// The bytes that the segment writer has offered since the last tick.
    pub(super) written: Cell<usize>,
    /// Whether the last request for memory failed only because the cache has not grown to its limit yet.
    awaits_growth: Cell<bool>,
    pub(super) state: RefCell<CacheState<D::Chunk>>,
}

/// The mutable state of the [`RecordCache`].
pub(super) struct CacheState<C> {
    pub(super) entries: Entries<C>,
    pub(super) bypass: WriteBypass,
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
            bypass: WriteBypass::default(),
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
            awaits_growth: Cell::new(false),
            state,
        })
    }

    /// Follows changes of the memory limit, and prepares memory for the `unwritten` bytes that await the segment
    /// writer.
    pub(in crate::shard) fn tick(&self, now: Instant, unwritten: usize) {
        let mut state = self.state.borrow_mut();
        self.evict_for(&mut state, 0, EVICTIONS_PER_TICK_MAX);
        let written = self.written.take();
        let bytes_read = {
            let stats = self.env.stats();
            stats.bytes_read_cold + stats.cache_bytes_hit
        };
        state.bypass.update(now, self.env.settings().cache_bypass_rate, written, bytes_read);
        let (written, unwritten) = if state.bypass.is_active() { (0, 0) } else { (written, unwritten) };
        self.env.disk.resize_cache(unwritten);
        self.env.disk.report_cache_demand(self.used(&state) + unwritten, written);
        let (checked_at, serial) = state.await_check;
        if now.since(checked_at) >= AWAIT_TIME {
            state.entries.stop_awaiting(serial);
            state.await_check = (now, state.entries.serial());
        }
    }

    /// Whether the cache may have memory of its own.
    pub(in crate::shard) fn has_memory(&self) -> bool {
        self.env.disk.cache_limit() >= IO_BYTES_MAX
    }

    /// Returns how many bytes of pages the cache can hold, however much is written.
    pub(in crate::shard) fn page_capacity(&self) -> usize {
        self.pages_share().max(self.pool_pages_share())
    }

    /// Returns how many bytes of pages may be read ahead. Pages that find no cache memory must fit into the buffer
    /// pool, or they would be evicted before their use.
    pub(in crate::shard) fn read_ahead_capacity(&self) -> usize {
        if self.awaits_growth.get() { self.pool_pages_share() } else { self.page_capacity() }
    }

    /// Returns the cache memory that pages may take from written entries. That is none if the buffer pool offers more.
    fn pages_share(&self) -> usize {
        let share = self.env.disk.cache_limit() / PAGES_SHARE;
        if share >= self.pool_pages_share() { share } else { 0 }
    }

    fn pool_pages_share(&self) -> usize {
        (self.env.disk.pool_size() / POOL_PAGES_SHARE).max(IO_BYTES_MAX)
    }

    /// Takes a buffer of up to `len` bytes of cache memory, evicting entries if necessary.
    fn take_buffer(&self, len: usize) -> Option<D::Buf> {
        let mut state = self.state.borrow_mut();
        self.evict_for(&mut state, IO_BYTES_MAX, EVICTIONS_PER_BUFFER_MAX);

        let buffer = self.env.disk.take_cache_buffer(len);
        self.awaits_growth.set(buffer.is_none() && self.has_space(&state, IO_BYTES_MAX));
        buffer
    }

    /// Takes cache memory for up to `len` written bytes.
    pub(super) fn take_write_buffer(&self, len: usize) -> Option<D::Buf> {
        self.take_buffer(len).or_else(|| self.reuse_oldest_written(len))
    }

    /// Lets new records replace the oldest while writes outpace the cache's growth. That is worth the copy only if a
    /// reader lags.
    fn reuse_oldest_written(&self, len: usize) -> Option<D::Buf> {
        let mut state = self.state.borrow_mut();
        if !self.awaits_growth.get() || !state.bypass.has_lagging_reader() {
            return None;
        }

        (0..EVICTIONS_PER_BUFFER_MAX)
            .take_while(|_| self.evict(&mut state, Queue::Written))
            .find_map(|_| self.env.disk.take_cache_buffer(len))
    }

    /// Takes cache memory for a page.
    pub(super) fn take_page_buffer(&self) -> Option<D::Buf> {
        let is_allowed = self.pages_share() > 0 || self.has_space(&self.state.borrow(), IO_BYTES_MAX);
        is_allowed.then(|| self.take_buffer(IO_BYTES_MAX)).flatten()
    }

    fn has_space(&self, state: &CacheState<D::Chunk>, bytes: usize) -> bool {
        self.used(state) + bytes <= self.env.disk.cache_limit()
    }

    fn used(&self, state: &CacheState<D::Chunk>) -> usize {
        let entries = state.entries.count() - state.entries.count_in(Queue::PoolPages);
        self.env.disk.cache_used() + entries * ENTRY_HEAP_BYTES
    }

    /// Evicts up to `count` entries, until the limit leaves space for `bytes` more.
    fn evict_for(&self, state: &mut CacheState<D::Chunk>, bytes: usize, count: usize) {
        for _ in 0..count {
            if self.has_space(state, bytes) {
                return;
            }
            let pages = state.entries.count_in(Queue::Pages) + state.loading.len();
            let order = match pages * IO_BYTES_MAX > self.pages_share() {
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
