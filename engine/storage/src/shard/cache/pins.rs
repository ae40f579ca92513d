//! Limits the cache memory that unsent responses hold.
//!
//! Memory that a response refers to cannot be reused or returned to the system. Without a limit, stalled consumers
//! could leave none for new records.

use std::rc::Rc;

use base::io::{Disk, IO_BYTES_MAX, Slice};

use super::state::{PinnedFrames, RecordCache};

/// Responses may hold 1/N of the cache's limit, and half of the memory that it has so far.
const PINNED_SHARE: usize = 8;

/// A response's charge for one slice of cache memory, released on drop.
#[derive(Debug)]
pub struct CachePin {
    pinned: Rc<PinnedFrames>,
    frame: usize,
}

impl Drop for CachePin {
    fn drop(&mut self) {
        let mut pinned = self.pinned.borrow_mut();
        match pinned.get_mut(&self.frame).expect("the pin was charged") {
            1 => drop(pinned.remove(&self.frame)),
            pins => *pins -= 1,
        }
    }
}

impl<D: Disk> RecordCache<D> {
    /// Allows a response to hold `slice` until the result is dropped. No read waits for its memory meanwhile.
    /// Returns `None` if the slice is not in cache memory, or if responses hold too much of it.
    #[must_use]
    pub fn pin(&self, slice: &Slice<D::Chunk>) -> Option<CachePin> {
        let (frame, mut pinned) = (D::cache_frame(slice.chunk())?, self.pinned.borrow_mut());
        let frames = pinned.len() + usize::from(!pinned.contains_key(&frame));
        if frames * IO_BYTES_MAX > (self.env.disk.cache_limit() / PINNED_SHARE).min(self.size() / 2) {
            return None;
        }

        *pinned.entry(frame).or_default() += 1;
        Some(CachePin { pinned: Rc::clone(&self.pinned), frame })
    }
}
