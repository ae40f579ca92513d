//! I/O buffer memory. Each executor allocates buffers from its own region, and falls back to the heap.

use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::cell::{Cell, RefCell};
use std::fmt;
use std::ops::{Deref, DerefMut, Range};
use std::ptr::NonNull;
use std::rc::Rc;
use std::sync::Arc;

use base::io::{BLOCK, PackedSlab, SlabPages};
use buddy_alloc::buddy_alloc::{BuddyAlloc, BuddyAllocParam};
use glommio::io::{DmaBuffer, ReadResult};

use crate::cache_memory::UsedSlab;
use crate::glommio_region::GlommioRegion;
use crate::huge_pages;

/// The largest buffer that io_uring can register. Larger regions are registered in pieces of this size.
const PIECE: usize = 1 << 30;

/// Returns the region size needed for `bytes` of buffers. The allocator stores its bitmaps, at most six bits per
/// block, inside the region.
pub(crate) fn region_bytes(bytes: usize) -> usize {
    (bytes + bytes / BLOCK + 64 * 1024).next_multiple_of(BLOCK)
}

/// A memory mapping for I/O buffers, with its buddy allocator.
pub(crate) struct Region {
    start: NonNull<u8>,
    bytes: usize,
    blocks: RefCell<BuddyAlloc>,
    /// Whether the region is registered with io_uring.
    pub(crate) registered: Cell<bool>,
}

impl Region {
    /// Maps a region with capacity for `bytes` of buffers, backed by huge pages where available.
    pub(crate) fn new(bytes: usize) -> std::io::Result<Rc<Region>> {
        let bytes = region_bytes(bytes);
        // SAFETY: this creates a new private mapping at an address that the kernel chooses, so no existing memory is
        // affected.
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
        let start = NonNull::new(start.cast::<u8>()).expect("mmap never returns a null address");
        huge_pages::fill(start, bytes);
        // SAFETY: the mapping is exclusively owned, and `Region` keeps it alive for as long as the allocator.
        let blocks = unsafe { BuddyAlloc::new(BuddyAllocParam::new(start.as_ptr(), bytes, BLOCK)) };
        Ok(Rc::new(Region { start, bytes, blocks: RefCell::new(blocks), registered: Cell::new(false) }))
    }

    /// Splits the region into pieces that io_uring can register.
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

    /// Allocates a buffer of `bytes`, which must be a power of two and at least one block. Returns `None` if no such
    /// block is free.
    pub(crate) fn take(self: &Rc<Self>, bytes: usize) -> Option<Memory> {
        let at = NonNull::new(self.blocks.borrow_mut().malloc(bytes))?;
        Some(Memory { at, bytes, home: BufferOrigin::Region(self.clone()) })
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        // SAFETY: the region was mapped with this length. Every buffer holds a reference to the region, so none is
        // left, and the kernel keeps its own references to pages that it still uses.
        unsafe { libc::munmap(self.start.as_ptr().cast(), self.bytes) };
    }
}

impl fmt::Debug for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Region of {} bytes", self.bytes)
    }
}

/// The memory of one I/O buffer. It is not cleared between uses.
pub(crate) struct Memory {
    at: NonNull<u8>,
    bytes: usize,
    home: BufferOrigin,
}

/// Where a buffer was allocated, which determines how it is freed.
enum BufferOrigin {
    Region(Rc<Region>),
    Heap,
    /// A part of a slab of cache memory.
    Cache(Rc<PackedSlab<UsedSlab>>),
    /// A buffer allocated by glommio. glommio's writes accept only such buffers.
    Glommio(Rc<DmaBuffer>),
    /// The result of a glommio read, which always uses glommio's own buffer. The buffer is made immutable as soon as
    /// the read completes.
    Read {
        _bytes: Box<ReadResult>,
    },
}

impl Memory {
    /// Allocates a buffer of `bytes` on the heap.
    pub(crate) fn from_heap(bytes: usize) -> Memory {
        let layout = Memory::layout(bytes);
        // SAFETY: the layout is not zero-sized, because a buffer is at least one block long.
        let at = unsafe { alloc_zeroed(layout) };
        let at = NonNull::new(at).unwrap_or_else(|| handle_alloc_error(layout));
        Memory { at, bytes, home: BufferOrigin::Heap }
    }

    /// Wraps the bytes at `place` in a slab of cache memory, which no other buffer may use.
    pub(crate) fn from_cache(packed: Rc<PackedSlab<UsedSlab>>, place: Range<usize>) -> Memory {
        // SAFETY: `SlabPacker` returns only places inside the slab.
        let at = unsafe { packed.slab.filled().start().add(place.start) };
        Memory { at, bytes: place.len(), home: BufferOrigin::Cache(packed) }
    }

    /// Returns the slab of cache memory that holds this buffer, if any.
    #[inline]
    pub(crate) fn slab(&self) -> Option<&Arc<SlabPages>> {
        let BufferOrigin::Cache(packed) = &self.home else { return None };
        Some(packed.slab.filled().pages())
    }

    /// Allocates a buffer of `bytes` from glommio's region. Returns `None` if the region has no space.
    pub(crate) fn from_glommio(region: GlommioRegion, bytes: usize) -> Option<Memory> {
        let mut buffer = glommio::allocate_dma_buffer(bytes);
        let at = NonNull::new(buffer.as_mut_ptr()).filter(|at| region.holds(at.as_ptr()))?;
        Some(Memory { at, bytes, home: BufferOrigin::Glommio(Rc::new(buffer)) })
    }

    /// Wraps the result of a glommio read. The memory must not be modified.
    pub(crate) fn from_read(read: ReadResult) -> Memory {
        Memory {
            at: NonNull::from(&*read).cast(),
            bytes: read.len(),
            home: BufferOrigin::Read { _bytes: Box::new(read) },
        }
    }

    /// Trims a glommio buffer to `len` bytes, because glommio always writes whole buffers.
    pub(crate) fn seal(&mut self, len: usize) {
        if let BufferOrigin::Glommio(buffer) = &mut self.home {
            Rc::get_mut(buffer).expect("a buffer is sealed before it is shared").trim_to_size(len);
        }
    }

    /// Returns the underlying glommio buffer, if glommio allocated this memory.
    pub(crate) fn of_glommio(&self) -> Option<Rc<DmaBuffer>> {
        let BufferOrigin::Glommio(buffer) = &self.home else { return None };
        Some(buffer.clone())
    }

    fn layout(bytes: usize) -> Layout {
        Layout::from_size_align(bytes, BLOCK).expect("a buffer is small")
    }

    /// Returns the index of the registered io_uring buffer that contains this memory, if there is one.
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
        // SAFETY: the buffer is `self.bytes` long, and every byte is initialized, at least by the kernel's zero fill.
        unsafe { std::slice::from_raw_parts(self.at.as_ptr(), self.bytes) }
    }
}

impl DerefMut for Memory {
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: the buffer is valid as in `deref`, and `&mut self` gives exclusive access to it.
        unsafe { std::slice::from_raw_parts_mut(self.at.as_ptr(), self.bytes) }
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        match &self.home {
            BufferOrigin::Region(region) => region.blocks.borrow_mut().free(self.at.as_ptr()),
            // SAFETY: allocated with this layout.
            BufferOrigin::Heap => unsafe { dealloc(self.at.as_ptr(), Memory::layout(self.bytes)) },
            BufferOrigin::Cache(_) | BufferOrigin::Glommio(_) | BufferOrigin::Read { .. } => {}
        }
    }
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes)
    }
}
