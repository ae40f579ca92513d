//! Divides the slabs of cache memory into buffers, for both the real disk and the simulated disk.
//!
//! A *slab* is the cache's unit of reuse. It is filled once from start to end, and is free again when all its buffers
//! are dropped. The cache evicts in the same order, so memory does not fragment, however many partitions are written.

use std::ops::Range;
use std::rc::{Rc, Weak};

use super::{BLOCK, IO_BYTES_MAX};

/// The size of a real slab, which is one huge page.
pub const SLAB_BYTES: usize = 2 * 1024 * 1024;

/// What a buffer of cache memory holds. Each use has its own slabs, because their buffers are evicted separately.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CacheUse {
    /// Blocks from the segment writer.
    Written,
    /// Pages of [`IO_BYTES_MAX`] bytes that were read from the disk.
    Pages,
}

/// Packs the buffers of one [`CacheUse`] into slabs of type `S`.
#[derive(Debug)]
pub struct SlabPacker<S> {
    /// The slab that is being filled. The reference is weak, so that the packer keeps no memory in use.
    open: Weak<PackedSlab<S>>,
    unfilled: Range<usize>,
    /// Each slab in use holds a clone.
    counter: Rc<()>,
}

/// A slab that has buffers.
#[derive(Debug)]
pub struct PackedSlab<S> {
    /// The memory.
    pub slab: S,
    _counter: Rc<()>,
}

impl<S> Default for SlabPacker<S> {
    fn default() -> Self {
        SlabPacker { open: Weak::new(), unfilled: 0..0, counter: Rc::new(()) }
    }
}

impl<S> SlabPacker<S> {
    /// Returns the number of slabs that have buffers.
    #[must_use]
    pub fn slabs(&self) -> usize {
        Rc::strong_count(&self.counter) - 1
    }

    /// Returns whether the next buffer needs a new slab.
    #[must_use]
    pub fn needs_slab(&self) -> bool {
        self.unfilled.is_empty() || self.open.strong_count() == 0
    }

    /// Allocates up to `len` bytes as described for [`super::Disk::take_cache_buffer`]. Returns the slab and the
    /// buffer's place in it, or `None` if a slab of `slab_bytes` is needed and `new_slab` has none.
    ///
    /// # Panics
    /// If `len` is 0, above [`IO_BYTES_MAX`] or not a multiple of [`BLOCK`].
    pub fn take(
        &mut self,
        len: usize,
        slab_bytes: usize,
        new_slab: impl FnOnce() -> Option<S>,
    ) -> Option<(Rc<PackedSlab<S>>, Range<usize>)> {
        assert!(len > 0 && len <= IO_BYTES_MAX && len.is_multiple_of(BLOCK), "cache buffer of {len} bytes");

        let slab = match self.open.upgrade().filter(|_| !self.unfilled.is_empty()) {
            Some(slab) => slab,
            None => {
                let slab = Rc::new(PackedSlab { slab: new_slab()?, _counter: Rc::clone(&self.counter) });
                self.open = Rc::downgrade(&slab);
                self.unfilled = 0..slab_bytes;
                slab
            }
        };

        let place = self.unfilled.start..self.unfilled.end.min(self.unfilled.start + len);
        self.unfilled.start = place.end;
        Some((slab, place))
    }
}
