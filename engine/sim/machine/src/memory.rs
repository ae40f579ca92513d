//! The mutable and immutable I/O buffers of a simulated core. Each holds a reservation (credit) in the buffer pool.

use std::cell::{Cell, Ref, RefCell};
use std::fmt;
use std::ops::{Deref, DerefMut, Range};
use std::rc::Rc;
use std::sync::Arc;

use base::io::{
    AsPiece, BLOCK, CacheUse, Credit, Credits, IO_BYTES_MAX, PackedSlab, Piece, SlabPacker, SlabPages, Slice,
};

use crate::faults::Faults;
use crate::inode::Memory;

/// A mutable buffer with a single owner.
pub struct Buf {
    bytes: Vec<u8>,
    pub(crate) charge: Charge,
}

/// The memory that a buffer counts against.
pub(crate) struct Charge {
    _credit: Credit,
    slab: Option<Rc<PackedSlab<Slab>>>,
}

impl From<Credit> for Charge {
    fn from(credit: Credit) -> Charge {
        Charge { _credit: credit, slab: None }
    }
}

/// A slab of cache memory that is in use.
pub(crate) struct Slab {
    pages: Arc<SlabPages>,
    /// The cache's count of slabs that await renewal, if this slab behaves as if it had been spliced.
    renewing: Option<Rc<Cell<usize>>>,
}

impl Drop for Slab {
    fn drop(&mut self) {
        self.renewing.iter().for_each(|renewing| renewing.update(|slabs| slabs + 1));
    }
}

/// The cache memory of a simulated core.
#[derive(Default)]
pub(crate) struct CacheMemory {
    /// One for each [`CacheUse`].
    packers: [RefCell<SlabPacker<Slab>>; 2],
    renewing: Rc<Cell<usize>>,
}

impl CacheMemory {
    pub(crate) fn packer(&self, purpose: CacheUse) -> Ref<'_, SlabPacker<Slab>> {
        self.packers[purpose as usize].borrow()
    }

    /// Makes the slabs that await renewal usable.
    pub(crate) fn renew(&self) {
        self.renewing.set(0);
    }

    pub(crate) fn take(
        &self,
        purpose: CacheUse,
        len: usize,
        faults: &Faults,
        pool: &Rc<Credits>,
    ) -> Option<Buf> {
        let used: usize = self.packers.iter().map(|packer| packer.borrow().slabs()).sum();
        let is_ready = (used + self.renewing.get()) * faults.slab_bytes() < faults.cache_resident();
        let new_slab = || {
            let renewing = faults.cache_is_spliced.then(|| Rc::clone(&self.renewing));
            is_ready.then(|| Slab { pages: SlabPages::new(purpose, None), renewing })
        };

        let (slab, place) =
            self.packers[purpose as usize].borrow_mut().take(len, faults.slab_bytes(), new_slab)?;
        let mut buf = Buf::new(pool.take_outside_pool(place.len()), 0x5A);
        buf.charge.slab = Some(slab);
        Some(buf)
    }
}

impl Buf {
    /// Creates a buffer filled with `noise`, to mimic the stale contents of recycled memory.
    pub(crate) fn new(credit: Credit, noise: u8) -> Buf {
        // Avoid `vec![noise; n]`, which an unoptimized build fills byte by byte.
        Buf { bytes: [noise].repeat(credit.bytes()), charge: credit.into() }
    }
}

impl Deref for Buf {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}

impl DerefMut for Buf {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.bytes
    }
}

pub(crate) fn check_transfer(at: u64, len: usize) {
    assert!(at.is_multiple_of(BLOCK as u64) && len.is_multiple_of(BLOCK), "transfer of {len} bytes at {at}");
    assert!(len > 0 && len <= IO_BYTES_MAX, "transfer of {len} bytes");
}

/// An immutable shared buffer: either a sealed `Buf` or data read from a file.
#[derive(Clone)]
pub struct Chunk {
    bytes: Memory,
    range: Range<usize>,
    charge: Rc<Charge>,
}

impl Deref for Chunk {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[self.range.clone()]
    }
}

impl AsPiece for Chunk {
    fn piece(&self) -> Piece<'_> {
        Piece::new(self, self.charge.slab.as_ref().map(|packed| &packed.slab.pages))
    }
}

impl fmt::Debug for Chunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Chunk({} bytes)", self.range.len())
    }
}

impl Chunk {
    /// Creates a chunk from data that was read from a file.
    pub(crate) fn read(charge: impl Into<Charge>, (bytes, range): (Memory, Range<usize>)) -> Chunk {
        Chunk { bytes, range, charge: Rc::new(charge.into()) }
    }

    pub(crate) fn seal(buf: Buf, len: usize) -> Chunk {
        let Buf { mut bytes, charge } = buf;
        assert!(len <= bytes.len(), "{len} bytes of a buffer of {}", bytes.len());
        bytes.truncate(len);
        Chunk { bytes: Rc::new(bytes), range: 0..len, charge: Rc::new(charge) }
    }

    /// Returns a copy with one bit flipped in the middle.
    pub(crate) fn rotten(self) -> Chunk {
        let mut bytes = self.to_vec();
        bytes.iter_mut().skip(self.len() / 2).take(1).for_each(|byte| *byte ^= 1);
        Chunk { range: 0..bytes.len(), bytes: Rc::new(bytes), ..self }
    }

    /// Returns the chunk's buffer, or a copy if the chunk covers only a part of it.
    pub(crate) fn memory(&self) -> Memory {
        if self.range == (0..self.bytes.len()) { self.bytes.clone() } else { Rc::new(self.to_vec()) }
    }
}

/// Concatenates the slices that a read returned.
#[must_use]
pub fn joined(slices: &[Slice<Chunk>]) -> Vec<u8> {
    slices.iter().map(|slice| &slice[..]).collect::<Vec<_>>().concat()
}
