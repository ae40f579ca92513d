//! Writable buffers from the I/O buffer pool, and their immutable form, which is shared by in-memory batches, disk
//! writes and fetches.

use std::cell::RefCell;
use std::ops::{Deref, DerefMut};
use std::thread::LocalKey;

use base::io::{AsPiece, Credit, Piece};

use crate::memory::Memory;
use crate::pooled_rc::{BoxPool, Boxed, PooledRc};

impl Boxed for SealedBuf {
    fn spare() -> &'static LocalKey<BoxPool<SealedBuf>> {
        thread_local! { static SPARE: BoxPool<SealedBuf> = const { RefCell::new(Vec::new()) } }
        &SPARE
    }
}

/// A writable buffer with a single owner. Its capacity is a whole number of blocks, and a power of two in the pool.
#[derive(Debug)]
pub struct Buf {
    // Field order matters: the memory must be freed before the credit, which is its reservation in the pool, is
    // returned.
    pub(crate) memory: Memory,
    pub(crate) _credit: Credit,
}

impl Deref for Buf {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory
    }
}

impl DerefMut for Buf {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.memory
    }
}

/// An immutable, shared pool buffer that was filled in memory or read from a file. It is a single pointer, because
/// every batch in memory has room for two.
#[derive(Clone, Debug)]
pub struct Chunk(PooledRc<SealedBuf>);

#[derive(Debug)]
struct SealedBuf {
    buf: Buf,
    len: usize,
}

impl Chunk {
    pub(crate) fn sealed(mut buf: Buf, len: usize) -> Chunk {
        assert!(len <= buf.len(), "{len} bytes of a buffer of {}", buf.len());
        buf.memory.seal(len);
        Chunk(PooledRc::new(SealedBuf { buf, len }))
    }

    pub(crate) fn memory(&self) -> &Memory {
        &self.0.buf.memory
    }
}

impl Deref for Chunk {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.0.buf.memory[..self.0.len]
    }
}

impl AsPiece for Chunk {
    #[inline]
    fn piece(&self) -> Piece<'_> {
        Piece::new(self, self.memory().slab())
    }
}
