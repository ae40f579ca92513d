//! Limits the cache memory that unsent responses hold.
//!
//! Memory that a response refers to cannot be reused or returned to the system. Without a limit, stalled consumers
//! could leave none for new records.

use std::rc::Rc;

use base::io::{AsPiece, CacheUse, Disk, Slice};

use super::state::{PinnedSlabs, RecordCache};

/// Responses may hold 1/N of the cache's limit, and half of the memory that it has so far.
const PINNED_SHARE: usize = 4;

/// A response's charge for one slice of cache memory, released on drop.
#[derive(Debug)]
pub struct CachePin {
    pinned: Rc<PinnedSlabs>,
    purpose: CacheUse,
    slab: usize,
}

impl Drop for CachePin {
    fn drop(&mut self) {
        let mut pinned = self.pinned.0[self.purpose as usize].borrow_mut();
        match pinned.get_mut(&self.slab).expect("the pin was charged") {
            1 => drop(pinned.remove(&self.slab)),
            pins => *pins -= 1,
        }
    }
}

impl<D: Disk> RecordCache<D> {
    /// Allows a response to hold `slice` until the result is dropped. No read waits for its memory meanwhile.
    /// Returns `None` if the slice is not in cache memory, or if responses hold too much of it.
    ///
    /// Half of the limit is reserved for consumers that are known to be reading, so that any number of consumers that
    /// never read cannot make the others copy.
    #[must_use]
    pub fn pin(&self, slice: &Slice<D::Chunk>, is_reading: bool) -> Option<CachePin> {
        let purpose = slice.piece().slab()?.purpose();
        let slab = slice.allocation();
        let slabs = self.pinned.count(CacheUse::Written) + self.pinned.count(CacheUse::Pages);
        let mut pinned = self.pinned.0[purpose as usize].borrow_mut();

        let bytes_max = (self.env.disk.cache_limit() / PINNED_SHARE).min(self.size() / 2);
        let slabs_max = bytes_max / self.env.disk.cache_slab_bytes();
        let slabs_max = if is_reading { slabs_max } else { slabs_max.div_ceil(2) };
        if slabs + usize::from(!pinned.contains_key(&slab)) > slabs_max {
            return None;
        }

        *pinned.entry(slab).or_default() += 1;
        Some(CachePin { pinned: Rc::clone(&self.pinned), purpose, slab })
    }
}
