//! Bytes that are ready to send, together with the slab of cache memory that holds them.

use std::borrow::Borrow;
use std::ops::{Deref, Range};
use std::rc::Rc;
use std::sync::Arc;

use smallvec::SmallVec;

use super::SlabPages;

/// A payload spread over several buffers, which stay valid for the lifetime of this value.
pub trait Pieces {
    /// Returns the buffers in order. Every call must return the same ones.
    fn pieces(&self) -> SmallVec<[Piece<'_>; 32]>;
}

/// Contiguous bytes of a payload.
#[derive(Clone, Copy, Debug)]
pub struct Piece<'a> {
    bytes: &'a [u8],
    slab: Option<&'a Arc<SlabPages>>,
}

/// Bytes that will never be overwritten, because their slab is marked. Only these may be spliced.
#[derive(Clone, Copy, Debug)]
pub struct FrozenBytes<'a>(&'a [u8]);

/// Immutable bytes that know whether they are in cache memory.
pub trait AsPiece {
    /// Returns all the bytes.
    fn piece(&self) -> Piece<'_>;
}

impl<'a> Piece<'a> {
    /// Creates a piece of `bytes`, which must lie in `slab` if there is one.
    #[inline]
    #[must_use]
    pub fn new(bytes: &'a [u8], slab: Option<&'a Arc<SlabPages>>) -> Piece<'a> {
        Piece { bytes, slab }
    }

    /// Returns the bytes.
    #[inline]
    #[must_use]
    pub fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the slab that holds the bytes, if they are in cache memory.
    #[inline]
    #[must_use]
    pub fn slab(self) -> Option<&'a Arc<SlabPages>> {
        self.slab
    }

    /// Returns a part of the piece.
    #[inline]
    #[must_use]
    pub fn slice(self, range: Range<usize>) -> Piece<'a> {
        Piece { bytes: &self.bytes[range], ..self }
    }
}

impl<'a> FrozenBytes<'a> {
    /// Marks the slab of `piece`. Returns `None` if it has none that may be spliced.
    #[must_use]
    pub fn freeze(piece: Piece<'a>) -> Option<FrozenBytes<'a>> {
        piece.slab?.mark().then_some(FrozenBytes(piece.bytes))
    }

    /// Returns the bytes.
    #[must_use]
    pub fn bytes(self) -> &'a [u8] {
        self.0
    }
}

impl<'a> From<&'a [u8]> for Piece<'a> {
    #[inline]
    fn from(bytes: &'a [u8]) -> Piece<'a> {
        Piece { bytes, slab: None }
    }
}

impl Deref for Piece<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.bytes
    }
}

impl Borrow<[u8]> for Piece<'_> {
    fn borrow(&self) -> &[u8] {
        self.bytes
    }
}

impl AsPiece for Vec<u8> {
    fn piece(&self) -> Piece<'_> {
        self[..].into()
    }
}

impl AsPiece for Rc<[u8]> {
    fn piece(&self) -> Piece<'_> {
        self[..].into()
    }
}
