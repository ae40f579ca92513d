//! A byte range of a shared buffer.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use super::{AsPiece, Piece};

/// A reference-counted byte range of an I/O buffer. Fetch responses and the in-memory end of each log hold their
/// record data in this form.
pub struct Slice<C> {
    chunk: C,
    start: u32,
    len: u32,
}

impl<C: Clone> Clone for Slice<C> {
    fn clone(&self) -> Self {
        Slice { chunk: self.chunk.clone(), start: self.start, len: self.len }
    }
}

impl<C: Deref<Target = [u8]>> Slice<C> {
    /// Creates a slice of the bytes `start..start + len` of `chunk`.
    ///
    /// # Panics
    /// If the range is out of bounds.
    #[must_use]
    pub fn new(chunk: C, start: usize, len: usize) -> Slice<C> {
        assert!(start + len <= chunk.len(), "slice {start}+{len} of a chunk of {}", chunk.len());
        Slice { chunk, start: start as u32, len: len as u32 }
    }

    /// Returns the underlying chunk.
    #[must_use]
    pub fn chunk(&self) -> &C {
        &self.chunk
    }

    /// Returns the bytes `start..start + len` of this slice.
    ///
    /// # Panics
    /// If the range is out of bounds.
    #[must_use]
    pub fn slice(&self, start: usize, len: usize) -> Slice<C>
    where
        C: Clone,
    {
        assert!(start + len <= self.len as usize, "slice {start}+{len} of {}", self.len);
        Slice { chunk: self.chunk.clone(), start: self.start + start as u32, len: len as u32 }
    }
}

impl<C: Deref<Target = [u8]>> Deref for Slice<C> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.chunk[self.start as usize..(self.start + self.len) as usize]
    }
}

impl<C: AsPiece> Slice<C> {
    /// Identifies the memory that the slice keeps in use: its slab, or else its pool buffer.
    #[must_use]
    pub fn allocation(&self) -> usize {
        let chunk = self.chunk.piece();
        chunk.slab().map_or(chunk.as_ptr().addr(), |slab| Arc::as_ptr(slab).addr())
    }
}

impl<C: AsPiece> AsPiece for Slice<C> {
    fn piece(&self) -> Piece<'_> {
        self.chunk.piece().slice(self.start as usize..(self.start + self.len) as usize)
    }
}

impl<C: Deref<Target = [u8]>> fmt::Debug for Slice<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Slice({}+{})", self.start, self.len)
    }
}
