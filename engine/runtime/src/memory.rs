//! Memory for transfers: one region per executor, from which buffers come, and the heap where that has none.

use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::cell::{Cell, RefCell};
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::ptr::NonNull;
use std::rc::Rc;

use base::io::BLOCK;
use buddy_alloc::buddy_alloc::{BuddyAlloc, BuddyAllocParam};
use glommio::io::{DmaBuffer, ReadResult};

use crate::glommio_region::GlommioRegion;
use crate::large_pages;

/// The kernel takes no larger piece of a region at once.
const PIECE: usize = 1 << 30;

/// The size of a region from which so many bytes can be taken: the allocator keeps its bit maps, at most six bits a block, inside.
pub(crate) fn region_bytes(bytes: usize) -> usize {
    (bytes + bytes / BLOCK + 64 * 1024).next_multiple_of(BLOCK)
}

/// A region, and which of its blocks are free.
pub(crate) struct Region {
    start: NonNull<u8>,
    bytes: usize,
    blocks: RefCell<BuddyAlloc>,
    /// Whether the ring knows it.
    pub(crate) registered: Cell<bool>,
}

impl Region {
    /// One from which `bytes` can be taken in whole buffers, filled with large pages as far as there are any.
    pub(crate) fn new(bytes: usize) -> std::io::Result<Rc<Region>> {
        let bytes = region_bytes(bytes);
        // SAFETY: a fresh private mapping without an address of its own.
        let start = unsafe {
            libc::mmap(
                std::ptr::null_mut(),
                bytes,
                libc::PROT_READ | libc::PROT_WRITE,
                libc::MAP_PRIVATE | libc::MAP_ANONYMOUS,
                -1,
                0,
            )
        };
        if start == libc::MAP_FAILED {
            return Err(std::io::Error::last_os_error());
        }
        let start = NonNull::new(start.cast::<u8>()).expect("a mapping is not at 0");
        large_pages::fill(start, bytes);
        // SAFETY: the region is ours and lives as long as the allocator, which `Region` holds together.
        let blocks = unsafe { BuddyAlloc::new(BuddyAllocParam::new(start.as_ptr(), bytes, BLOCK)) };
        Ok(Rc::new(Region { start, bytes, blocks: RefCell::new(blocks), registered: Cell::new(false) }))
    }

    /// The region in pieces that the kernel takes.
    pub(crate) fn pieces(&self) -> Vec<libc::iovec> {
        let pieces = (0..self.bytes).step_by(PIECE);
        pieces
            .map(|at| libc::iovec {
                // SAFETY: `at` lies inside the region.
                iov_base: unsafe { self.start.add(at) }.as_ptr().cast(),
                iov_len: PIECE.min(self.bytes - at),
            })
            .collect()
    }

    /// A buffer of `bytes`, a power of two of at least a block, if the region has one.
    pub(crate) fn take(self: &Rc<Self>, bytes: usize) -> Option<Memory> {
        let at = NonNull::new(self.blocks.borrow_mut().malloc(bytes))?;
        Some(Memory { at, bytes, home: BufferOrigin::Region(self.clone()) })
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        // SAFETY: mapped with this length; every buffer held the region, and the kernel holds the pages that it still uses.
        unsafe { libc::munmap(self.start.as_ptr().cast(), self.bytes) };
    }
}

impl fmt::Debug for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Region of {} bytes", self.bytes)
    }
}

/// One buffer. Its contents are what was there before.
pub(crate) struct Memory {
    at: NonNull<u8>,
    bytes: usize,
    home: BufferOrigin,
}

/// Whose a buffer is.
enum BufferOrigin {
    Region(Rc<Region>),
    Heap,
    /// glommio writes from nothing but its own buffers …
    Glommio(Rc<DmaBuffer>),
    /// … and reads into nothing else. Such a one is sealed at once.
    Read {
        _bytes: Box<ReadResult>,
    },
}

impl Memory {
    /// A buffer of `bytes` from the heap.
    pub(crate) fn from_heap(bytes: usize) -> Memory {
        let layout = Memory::layout(bytes);
        // SAFETY: a buffer has at least a block.
        let at = unsafe { alloc_zeroed(layout) };
        let at = NonNull::new(at).unwrap_or_else(|| handle_alloc_error(layout));
        Memory { at, bytes, home: BufferOrigin::Heap }
    }

    /// A buffer of `bytes` from glommio's region, if that has one.
    pub(crate) fn from_glommio(region: GlommioRegion, bytes: usize) -> Option<Memory> {
        let mut buffer = glommio::allocate_dma_buffer(bytes);
        let at = NonNull::new(buffer.as_mut_ptr()).filter(|at| region.holds(at.as_ptr()))?;
        Some(Memory { at, bytes, home: BufferOrigin::Glommio(Rc::new(buffer)) })
    }

    /// What glommio has read. Nobody may write to it.
    pub(crate) fn from_read(read: ReadResult) -> Memory {
        Memory {
            at: NonNull::from(&*read).cast(),
            bytes: read.len(),
            home: BufferOrigin::Read { _bytes: Box::new(read) },
        }
    }

    /// No more than `len` bytes will be written from it: glommio writes whole buffers.
    pub(crate) fn seal(&mut self, len: usize) {
        if let BufferOrigin::Glommio(buffer) = &mut self.home {
            Rc::get_mut(buffer).expect("it is sealed before it is shared").trim_to_size(len);
        }
    }

    /// The buffer as glommio knows it, if it is one of its own.
    pub(crate) fn of_glommio(&self) -> Option<Rc<DmaBuffer>> {
        let BufferOrigin::Glommio(buffer) = &self.home else { return None };
        Some(buffer.clone())
    }

    fn layout(bytes: usize) -> Layout {
        Layout::from_size_align(bytes, BLOCK).expect("a buffer is small")
    }

    /// The piece of its region that the ring knows and this buffer lies in.
    pub(crate) fn registered_as(&self) -> Option<u16> {
        let BufferOrigin::Region(region) = &self.home else { return None };
        let at = self.at.addr().get() - region.start.addr().get();
        let piece = at / PIECE;
        (region.registered.get() && piece == (at + self.bytes - 1) / PIECE).then_some(piece as u16)
    }
}

impl Deref for Memory {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        // SAFETY: the buffer has so many bytes, all of them written once at least, by the kernel's zeroes.
        unsafe { std::slice::from_raw_parts(self.at.as_ptr(), self.bytes) }
    }
}

impl DerefMut for Memory {
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: as above, and nobody else has the buffer.
        unsafe { std::slice::from_raw_parts_mut(self.at.as_ptr(), self.bytes) }
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        match &self.home {
            BufferOrigin::Region(region) => region.blocks.borrow_mut().free(self.at.as_ptr()),
            // SAFETY: allocated with this layout.
            BufferOrigin::Heap => unsafe { dealloc(self.at.as_ptr(), Memory::layout(self.bytes)) },
            BufferOrigin::Glommio(_) | BufferOrigin::Read { .. } => {}
        }
    }
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes)
    }
}
