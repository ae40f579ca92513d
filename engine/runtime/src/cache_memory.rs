//! The memory of one shard's record cache.
//!
//! The shard's thread never takes a page fault for this memory, which would delay commits. It uses only slabs that the
//! [`Supplier`] has made resident, and orders more ahead of need.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use base::io::{CacheUse, SLAB_BYTES, SlabPacker};

use crate::cache_budget::{CacheBudget, CacheShare};
use crate::cache_slab::{FilledSlab, FreshSlab, SplicedSlab, UnusedSlab};
use crate::cache_supplier::Supplier;
use crate::memory::Memory;
use crate::ring::IoCounter;

/// The most fresh slabs that are kept for writes and reads that have not been announced. 64 MiB last for 60 ms at
/// 1 GB/s, in case the supplier has to wait for a CPU. A smaller cache keeps at most its own size.
const SPARE_SLABS_MAX: usize = (64 << 20) / SLAB_BYTES;

/// While the system has no huge pages, a busy cache asks for one after this many slabs, which adds little to their cost.
const HUGE_PAGE_RETRY_SLABS: usize = 256;

/// A slab that has buffers. Dropping it returns it to the stock.
#[derive(Debug)]
pub(crate) struct UsedSlab {
    slab: Option<FilledSlab>,
    stock: Rc<RefCell<Stock>>,
}

impl UsedSlab {
    pub(crate) fn filled(&self) -> &FilledSlab {
        self.slab.as_ref().expect("the slab is taken only on drop")
    }
}

impl Drop for UsedSlab {
    fn drop(&mut self) {
        let mut stock = self.stock.borrow_mut();
        match self.slab.take().map(FilledSlab::retire) {
            Some(UnusedSlab::Fresh(slab)) => stock.fresh.push(slab),
            Some(UnusedSlab::Spliced(slab)) => stock.spliced.push(slab),
            None => {}
        }
    }
}

/// The resident slabs without buffers.
#[derive(Default, Debug)]
struct Stock {
    fresh: Vec<FreshSlab>,
    /// These are renewed only on demand, so that a surplus is released without being zeroed first.
    spliced: Vec<SplicedSlab>,
}

impl Stock {
    fn len(&self) -> usize {
        self.fresh.len() + self.spliced.len()
    }

    fn take_for_release(&mut self) -> Option<UnusedSlab> {
        self.spliced.pop().map(UnusedSlab::Spliced).or_else(|| self.fresh.pop().map(UnusedSlab::Fresh))
    }
}

/// Allocates cache buffers within the shard's share of a [`CacheBudget`].
#[derive(Debug)]
pub(crate) struct CacheMemory {
    budget: Arc<CacheBudget>,
    /// Assigned at the first report, because a disk that is opened only for startup needs no share.
    share: OnceCell<Arc<CacheShare>>,
    supplier: Supplier,
    stock: Rc<RefCell<Stock>>,
    /// One for each [`CacheUse`].
    packers: [RefCell<SlabPacker<UsedSlab>>; 2],
    /// The bytes requested recently. Each tick forgets a quarter, so a steady load gives about four ticks' worth.
    recent_bytes: Cell<usize>,
    /// The number of slabs with small pages that were used since one was last sent for renewal.
    small_slabs_used: Cell<usize>,
}

impl CacheMemory {
    pub(crate) fn new(budget: Arc<CacheBudget>) -> CacheMemory {
        CacheMemory {
            supplier: Supplier::new(Arc::clone(&budget)),
            budget,
            share: OnceCell::new(),
            stock: Rc::default(),
            packers: Default::default(),
            recent_bytes: Cell::new(0),
            small_slabs_used: Cell::new(0),
        }
    }

    pub(crate) fn limit(&self) -> usize {
        self.share.get().map_or_else(|| self.budget.equal_share(), |share| share.limit())
    }

    /// See [`base::io::Disk::report_cache_demand`].
    pub(crate) fn report_demand(&self, needs: usize, written: usize) {
        self.share.get_or_init(|| self.budget.join()).report(needs, written);
    }

    pub(crate) fn used_for(&self, purpose: CacheUse) -> usize {
        self.packers[purpose as usize].borrow().slabs() * SLAB_BYTES
    }

    pub(crate) fn needs_slab(&self, purpose: CacheUse) -> bool {
        self.packers[purpose as usize].borrow().needs_slab()
    }

    pub(crate) fn resident(&self) -> usize {
        (self.used_slabs() + self.stock.borrow().len() + self.supplier.renewing()) * SLAB_BYTES
    }

    /// See [`base::io::Disk::take_cache_buffer`].
    pub(crate) fn take(&self, purpose: CacheUse, len: usize) -> Option<Memory> {
        self.recent_bytes.update(|bytes| bytes + len);
        let fresh = if self.needs_slab(purpose) { Some(self.take_slab(purpose)?) } else { None };

        let taken = self.packers[purpose as usize].borrow_mut().take(len, SLAB_BYTES, || fresh);
        let (slab, place) = taken?;
        if place.start == 0 {
            self.restock(self.spare_slabs());
        }
        Some(Memory::from_cache(slab, place))
    }

    fn take_slab(&self, purpose: CacheUse) -> Option<UsedSlab> {
        self.restock(self.spare_slabs());
        if self.allowed_slabs() == 0 {
            return None;
        }

        let slab = self.stock.borrow_mut().fresh.pop()?;
        if !slab.is_huge_page() {
            self.retry_huge_page();
        }
        Some(UsedSlab {
            slab: Some(slab.fill(purpose, self.budget.splices())),
            stock: Rc::clone(&self.stock),
        })
    }

    /// Renews a spare slab with small pages. Such slabs are never spliced, so they would otherwise stay as they are, and
    /// each moment of fragmentation would add more.
    fn retry_huge_page(&self) {
        self.small_slabs_used.update(|slabs| slabs + 1);
        if !self.supplier.gets_huge_pages() && self.small_slabs_used.get() < HUGE_PAGE_RETRY_SLABS {
            return;
        }

        let fresh = &mut self.stock.borrow_mut().fresh;
        if let Some(index) = fresh.iter().position(|slab| !slab.is_huge_page()) {
            self.supplier.renew(UnusedSlab::Fresh(fresh.swap_remove(index)));
            self.small_slabs_used.set(0);
        }
    }

    /// See [`base::io::Disk::resize_cache`].
    pub(crate) fn resize(&self, expected: usize) {
        let expected = expected.div_ceil(SLAB_BYTES);
        let wanted = self.spare_slabs() + expected;
        self.recent_bytes.update(|bytes| bytes / 4 * 3);
        self.supplier.resume();
        self.restock(wanted);

        // Paced orders can outlast the demand, or the limit that allowed them.
        let mut stock = self.stock.borrow_mut();
        let allowed = self.allowed_slabs().saturating_sub(self.supplier.renewing());
        if stock.len() >= wanted || stock.len() + self.supplier.ordered() > allowed {
            self.supplier.cancel();
        }

        // Return a surplus gradually, because retention frees memory that new records soon need again.
        let has_surplus = stock.len() >= self.spare_slabs_max() + expected + 2;
        let kept = allowed.min(stock.len() - usize::from(has_surplus));
        while stock.len() > kept
            && let Some(slab) = stock.take_for_release()
        {
            self.supplier.release(slab);
        }
    }

    fn used_slabs(&self) -> usize {
        self.packers.iter().map(|packer| packer.borrow().slabs()).sum()
    }

    /// Returns the number of slabs that the limit allows besides those in use.
    fn allowed_slabs(&self) -> usize {
        (self.limit() / SLAB_BYTES).saturating_sub(self.used_slabs())
    }

    /// Returns the number of fresh slabs that the recent demand calls for.
    fn spare_slabs(&self) -> usize {
        self.recent_bytes.get().div_ceil(SLAB_BYTES).min(self.spare_slabs_max().max(1))
    }

    fn spare_slabs_max(&self) -> usize {
        self.used_slabs().min(SPARE_SLABS_MAX)
    }

    /// Accepts the delivered slabs, and asks for more until `wanted` are fresh or the limit is reached.
    fn restock(&self, wanted: usize) {
        let stock = &mut *self.stock.borrow_mut();
        let supplier = &self.supplier;
        supplier.accept(&mut stock.fresh);
        let wanted = wanted.min(self.allowed_slabs());

        // Renewals do not wait for the orders, which are paced.
        while stock.fresh.len() + supplier.renewing() < wanted
            && let Some(slab) = stock.spliced.pop()
        {
            IoCounter::SlabRenewals.add(1);
            supplier.renew(UnusedSlab::Spliced(slab));
        }
        while stock.len() + supplier.renewing() + supplier.ordered() < wanted && supplier.order() {}
    }
}
