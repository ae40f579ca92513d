//! An executor's I/O buffer pool.
//!
//! Before a buffer is allocated, its rounded size is reserved as a *credit*, so the total never exceeds the pool's
//! size. If fragmentation leaves no suitable block in the pool's memory region, the buffer comes from the heap. Such
//! misses are counted, because a heap buffer costs page faults and is not registered with io_uring.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use base::io::{Credit, Credits, IO_BYTES_MAX};

use crate::glommio_region::GlommioRegion;
use crate::memory::{Memory, Region};
use crate::ring::{Ring, RingKind};

/// The minimum pool size, which fits a few maximum-size buffers.
const POOL_BYTES_MIN: usize = 8 * IO_BYTES_MAX;

/// Returns the smallest valid pool size that holds `bytes`.
pub(crate) fn rounded_pool_bytes(bytes: usize) -> usize {
    bytes.max(POOL_BYTES_MIN).next_multiple_of(IO_BYTES_MAX)
}

thread_local! {
    static POOL: RefCell<Option<Rc<Pool>>> = const { RefCell::new(None) };
}

/// Statistics of one executor's buffer pool.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PoolStats {
    /// The pool's size in bytes.
    pub size: usize,
    /// Unreserved bytes.
    pub free: usize,
    /// Bytes held by reads.
    pub readers: usize,
    /// The number of buffers that came from the heap because the pool's memory region had no free block of their
    /// size.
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
    /// Creates this thread's pool. Returns whether its memory is registered with io_uring.
    pub(crate) fn make(size: usize, ring: &Ring, may_register: bool) -> std::io::Result<bool> {
        assert!(size.is_multiple_of(IO_BYTES_MAX) && size >= POOL_BYTES_MIN, "pool of {size} bytes");
        let (source, registered) = if ring.kind() == RingKind::Glommio {
            let region = GlommioRegion::here();
            (Source::Glommio(region), region.registered)
        } else {
            let region = Region::new(size)?;
            let registered = may_register && ring.register(&region.pieces());
            region.registered.set(registered);
            (Source::Own(region), registered)
        };
        POOL.set(Some(Rc::new(Pool { source, misses: Cell::new(0), credits: Credits::new(size) })));
        Ok(registered)
    }

    /// Drops this thread's pool after its executor has stopped.
    pub(crate) fn abandon() {
        POOL.set(None);
    }

    /// Returns this thread's pool.
    ///
    /// # Panics
    /// On a thread that `runtime` did not start.
    pub(crate) fn here() -> Rc<Pool> {
        POOL.with_borrow(|p| p.clone()).expect("RingDisk must be used on a thread started by crate::executor")
    }

    pub(crate) fn stats(&self) -> PoolStats {
        let (credits, misses) = (&self.credits, self.misses.get());
        PoolStats { size: credits.size(), free: credits.free(), readers: credits.readers(), misses }
    }

    /// Allocates the bytes that `credit` has reserved from the pool's memory region. Returns `None` if no block of
    /// that size is free.
    pub(crate) fn take(&self, credit: &Credit) -> Option<Memory> {
        match &self.source {
            Source::Own(region) => region.take(credit.bytes()),
            Source::Glommio(region) => Memory::from_glommio(*region, credit.bytes()),
        }
    }

    /// Allocates the bytes that `credit` has reserved from the pool's memory region, or else from the heap.
    pub(crate) fn allocate(&self, credit: &Credit) -> Memory {
        self.take(credit).unwrap_or_else(|| {
            self.misses.set(self.misses.get() + 1);
            Memory::from_heap(credit.bytes())
        })
    }
}
