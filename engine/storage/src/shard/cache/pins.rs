//! Limits the cache memory that unsent responses hold.
//!
//! Memory that a response refers to cannot be reused or returned to the system. Without a limit, stalled consumers
//! could leave none for new records.

use std::cell::Cell;
use std::rc::Rc;

use base::io::{Disk, IO_BYTES_MAX, Slice};

use super::state::RecordCache;

/// Responses may hold 1/N of the cache.
const PINNED_SHARE: usize = 8;

/// A response's charge for the cache memory that it holds, released on drop.
#[derive(Debug)]
pub struct CachePin {
    pinned: Rc<Cell<usize>>,
    bytes: usize,
}

impl Drop for CachePin {
    fn drop(&mut self) {
        self.pinned.update(|pinned| pinned.checked_sub(self.bytes).expect("the pin was charged"));
    }
}

impl<D: Disk> RecordCache<D> {
    /// Allows a response to hold `slices` until the result is dropped. No read waits for their memory meanwhile.
    /// Returns `None` if a slice is not in cache memory, or if responses hold too much of it.
    #[must_use]
    pub fn pin(&self, slices: &[Slice<D::Chunk>]) -> Option<CachePin> {
        // Each slice can keep a whole frame of cache memory in use.
        let bytes = slices.len() * IO_BYTES_MAX;
        let fits = self.pinned.get() + bytes <= self.env.disk.cache_limit() / PINNED_SHARE;
        (fits && slices.iter().all(|slice| D::is_cache_memory(slice.chunk()))).then(|| {
            self.pinned.update(|pinned| pinned + bytes);
            CachePin { pinned: Rc::clone(&self.pinned), bytes }
        })
    }
}
