//! Divides the frames of cache memory into buffers, for both the real disk and the simulated disk.
//!
//! A *frame* is [`IO_BYTES_MAX`] bytes of cache memory, and is free again when all its buffers are dropped. Small
//! buffers are packed into one frame in the order of allocation. The cache evicts in the same order, so memory does not
//! fragment, however many partitions are written.

use std::ops::Range;
use std::rc::{Rc, Weak};

use super::{BLOCK, IO_BYTES_MAX};

/// Packs buffers into frames of type `F`.
#[derive(Debug)]
pub struct FramePacker<F> {
    /// The frame that is being filled. The reference is weak, so that the packer keeps no memory in use.
    open: Weak<F>,
    filled: usize,
}

impl<F> Default for FramePacker<F> {
    fn default() -> Self {
        FramePacker { open: Weak::new(), filled: 0 }
    }
}

impl<F> FramePacker<F> {
    /// Allocates up to `len` bytes as described for [`super::Disk::take_cache_buffer`]. Returns the frame and the
    /// buffer's place in it, or `None` if a frame is needed and `new_frame` has none.
    ///
    /// # Panics
    /// If `len` is 0, above [`IO_BYTES_MAX`] or not a multiple of [`BLOCK`].
    pub fn take(
        &mut self,
        len: usize,
        new_frame: impl FnOnce() -> Option<F>,
    ) -> Option<(Rc<F>, Range<usize>)> {
        assert!(len > 0 && len <= IO_BYTES_MAX && len.is_multiple_of(BLOCK), "cache buffer of {len} bytes");
        if len == IO_BYTES_MAX {
            return Some((Rc::new(new_frame()?), 0..len));
        }
        let frame = match self.open.upgrade().filter(|_| self.filled < IO_BYTES_MAX) {
            Some(frame) => frame,
            None => {
                let frame = Rc::new(new_frame()?);
                (self.open, self.filled) = (Rc::downgrade(&frame), 0);
                frame
            }
        };
        let start = self.filled;
        self.filled = IO_BYTES_MAX.min(start + len);
        Some((frame, start..self.filled))
    }
}
