//! The memory of one shard's record cache.
//!
//! The shard's thread never takes a page fault for this memory, which would delay commits. It uses only frames that
//! the [`Supplier`] has made resident, and orders more ahead of need.

use std::cell::{Cell, OnceCell, RefCell};
use std::ptr::NonNull;
use std::rc::Rc;
use std::sync::Arc;

use base::io::{FramePacker, IO_BYTES_MAX};

use crate::cache_budget::{CacheBudget, CacheShare};
use crate::cache_supplier::{FRAMES_PER_ORDER, Supplier};
use crate::memory::Memory;

/// The most free frames that are kept for writes and reads that have not been announced. 64 MiB last for 60 ms at
/// 1 GB/s, in case the supplier has to wait for a CPU. A smaller cache keeps at most its own size.
const SPARE_FRAMES_MAX: usize = (64 << 20) / IO_BYTES_MAX;

/// [`IO_BYTES_MAX`] bytes of cache memory that are in use.
#[derive(Debug)]
pub(crate) struct Frame {
    start: NonNull<u8>,
    /// Also keeps the memory mapped.
    stock: Rc<Stock>,
}

impl Frame {
    pub(crate) fn start(&self) -> NonNull<u8> {
        self.start
    }
}

impl Drop for Frame {
    fn drop(&mut self) {
        self.stock.used.update(|used| used - 1);
        self.stock.free.borrow_mut().push(self.start.as_ptr().expose_provenance());
    }
}

/// The resident frames.
#[derive(Debug)]
struct Stock {
    /// The addresses of the free frames.
    free: RefCell<Vec<usize>>,
    used: Cell<usize>,
    supplier: Supplier,
}

/// Allocates cache buffers within the shard's share of a [`CacheBudget`].
#[derive(Debug)]
pub(crate) struct CacheMemory {
    budget: Arc<CacheBudget>,
    /// Assigned at the first report, because a disk that is opened only for startup needs no share.
    share: OnceCell<Arc<CacheShare>>,
    stock: Rc<Stock>,
    packer: RefCell<FramePacker<Frame>>,
    /// The bytes requested recently. Each tick forgets a quarter, so a steady load gives about four ticks' worth.
    recent_bytes: Cell<usize>,
}

impl CacheMemory {
    pub(crate) fn new(budget: Arc<CacheBudget>) -> CacheMemory {
        let supplier = Supplier::new(Arc::clone(&budget));
        let stock = Rc::new(Stock { free: RefCell::default(), used: Cell::new(0), supplier });
        CacheMemory {
            budget,
            share: OnceCell::new(),
            stock,
            packer: RefCell::default(),
            recent_bytes: Cell::new(0),
        }
    }

    pub(crate) fn limit(&self) -> usize {
        self.share.get().map_or_else(|| self.budget.equal_share(), |share| share.limit())
    }

    /// See [`base::io::Disk::report_cache_demand`].
    pub(crate) fn report_demand(&self, needs: usize, written: usize) {
        self.share.get_or_init(|| self.budget.join()).report(needs, written);
    }

    pub(crate) fn used(&self) -> usize {
        self.stock.used.get() * IO_BYTES_MAX
    }

    pub(crate) fn resident(&self) -> usize {
        self.used() + self.stock.free.borrow().len() * IO_BYTES_MAX
    }

    /// See [`base::io::Disk::take_cache_buffer`].
    pub(crate) fn take(&self, len: usize) -> Option<Memory> {
        self.recent_bytes.update(|bytes| bytes + len);
        let (frame, place) = self.packer.borrow_mut().take(len, || self.take_frame())?;
        Some(Memory::from_cache(frame, place))
    }

    fn take_frame(&self) -> Option<Frame> {
        self.restock(self.spare_frames());
        if self.used() + IO_BYTES_MAX > self.limit() {
            return None;
        }
        let start = NonNull::new(std::ptr::with_exposed_provenance_mut(self.stock.free.borrow_mut().pop()?))?;
        self.stock.used.update(|used| used + 1);
        Some(Frame { start, stock: Rc::clone(&self.stock) })
    }

    /// See [`base::io::Disk::resize_cache`].
    pub(crate) fn resize(&self, expected: usize) {
        let expected = expected.div_ceil(IO_BYTES_MAX);
        let wanted = self.spare_frames() + expected;
        self.recent_bytes.update(|bytes| bytes / 4 * 3);
        self.stock.supplier.resume();
        self.restock(wanted);

        // Paced orders can outlast the demand, or the limit that allowed them.
        let mut free = self.stock.free.borrow_mut();
        let allowed = (self.limit() / IO_BYTES_MAX).saturating_sub(self.stock.used.get());
        if free.len() >= wanted || free.len() + self.stock.supplier.ordered() > allowed {
            self.stock.supplier.cancel();
        }

        // Return a surplus gradually, because retention frees memory that new records soon need again.
        let has_surplus = free.len() >= self.spare_frames_max() + expected + 2 * FRAMES_PER_ORDER;
        let kept = allowed.min(free.len() - if has_surplus { FRAMES_PER_ORDER } else { 0 });
        if kept < free.len() {
            self.stock.supplier.release(free.split_off(kept));
        }
    }

    /// Returns the number of free frames that the recent demand calls for.
    fn spare_frames(&self) -> usize {
        self.recent_bytes.get().div_ceil(IO_BYTES_MAX).min(self.spare_frames_max().max(1))
    }

    fn spare_frames_max(&self) -> usize {
        self.stock.used.get().min(SPARE_FRAMES_MAX)
    }

    /// Accepts the delivered frames, and orders more until `wanted` are free or the limit is reached.
    fn restock(&self, wanted: usize) {
        let (mut free, supplier) = (self.stock.free.borrow_mut(), &self.stock.supplier);
        supplier.accept(&mut free);
        let allowed = (self.limit() / IO_BYTES_MAX).saturating_sub(self.stock.used.get());
        loop {
            let coming = free.len() + supplier.ordered();
            if coming >= wanted.min(allowed) || !supplier.order(FRAMES_PER_ORDER.min(allowed - coming)) {
                return;
            }
        }
    }
}
