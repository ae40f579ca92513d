//! The I/O memory of one executor, handed out by credit.
//!
//! Nothing is allocated without a credit for its rounded size: what is out never exceeds the pool, wherever it lies. A
//! buffer that misses the region (its free blocks may be scattered) comes from the heap and is counted, because it costs
//! page faults and an unregistered transfer.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use base::io::{Credit, Credits, IO_BYTES_MAX};

use crate::glommio_region::GlommioRegion;
use crate::memory::{Memory, Region};
use crate::ring::{Ring, RingKind};

/// Smallest pool: a few of the largest buffers.
pub(crate) const POOL_BYTES_MIN: usize = 8 * IO_BYTES_MAX;

thread_local! {
    static POOL: RefCell<Option<Rc<Pool>>> = const { RefCell::new(None) };
}

/// Counters of one executor's pool.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PoolStats {
    /// Its size in bytes.
    pub size: usize,
    /// Bytes without an owner.
    pub free: usize,
    /// Bytes that reads hold.
    pub readers: usize,
    /// Buffers that came from the heap because the region had no block of their size.
    pub misses: u64,
}

#[derive(Debug)]
enum Source {
    Own(Rc<Region>),
    Glommio(GlommioRegion),
}

#[derive(Debug)]
pub(crate) struct Pool {
    source: Source,
    misses: Cell<u64>,
    pub(crate) credits: Rc<Credits>,
}

impl Pool {
    /// Makes this thread's pool. Whether the ring knows its memory.
    pub(crate) fn make(size: usize, ring: &Ring) -> std::io::Result<bool> {
        assert!(size.is_multiple_of(IO_BYTES_MAX) && size >= POOL_BYTES_MIN, "pool of {size} bytes");
        let (source, registered) = if ring.kind() == RingKind::Glommio {
            let region = GlommioRegion::here();
            (Source::Glommio(region), region.registered)
        } else {
            let region = Region::new(size)?;
            let registered = ring.register(&region.pieces());
            region.registered.set(registered);
            (Source::Own(region), registered)
        };
        POOL.set(Some(Rc::new(Pool { source, misses: Cell::new(0), credits: Credits::new(size) })));
        Ok(registered)
    }

    /// Forgets this thread's pool, when its executor has ended.
    pub(crate) fn abandon() {
        POOL.set(None);
    }

    /// This thread's pool.
    ///
    /// # Panics
    /// On a thread that `runtime` did not start.
    pub(crate) fn here() -> Rc<Pool> {
        POOL.with_borrow(|p| p.clone()).expect("RingDisk belongs on an executor of crate::executor")
    }

    pub(crate) fn stats(&self) -> PoolStats {
        let (credits, misses) = (&self.credits, self.misses.get());
        PoolStats { size: credits.size(), free: credits.free(), readers: credits.readers(), misses }
    }

    /// Memory of the region for a credit, if it has a block of that size.
    pub(crate) fn take(&self, credit: &Credit) -> Option<Memory> {
        match &self.source {
            Source::Own(region) => region.take(credit.bytes()),
            Source::Glommio(region) => Memory::from_glommio(*region, credit.bytes()),
        }
    }

    /// Memory for a credit, wherever there is some.
    pub(crate) fn allocate(&self, credit: &Credit) -> Memory {
        self.take(credit).unwrap_or_else(|| {
            self.misses.set(self.misses.get() + 1);
            Memory::from_heap(credit.bytes())
        })
    }
}
