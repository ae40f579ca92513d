//! Lends record bytes to another core without copying them.
//!
//! A chunk's reference count is not atomic, so a slice cannot be sent to another core. The owning core sends the
//! address of the bytes instead:
//!
//! 1. The owner creates [`LentSlice`]s and keeps the original slices alive.
//! 2. The borrower immediately wraps them in a [`Loan`].
//! 3. When the loan is dropped, its `release` callback notifies the owner, which drops the slices.

use std::ptr::NonNull;
use std::sync::Arc;

use base::io::{AsPiece, Piece, SlabPages, Slice};

use crate::Chunk;

/// The address and length of a lent slice. The bytes can be read only through a [`Loan`].
#[derive(Debug)]
pub struct LentSlice {
    at: *const u8,
    len: usize,
    /// Points into the chunk's slab, which the chunk keeps alive.
    slab: Option<NonNull<Arc<SlabPages>>>,
}

// SAFETY: the pointers are dereferenced only by a `Loan`, whose contract requires the owner to keep the chunk alive. A
// sealed chunk is immutable, so reads from another thread cannot race with a write, and `SlabPages` is `Sync`.
unsafe impl Send for LentSlice {}

impl LentSlice {
    /// Lends the bytes of a slice. The owner must keep the slice alive until the loan is released.
    #[must_use]
    pub fn new(slice: &Slice<Chunk>) -> LentSlice {
        LentSlice { at: slice.as_ptr(), len: slice.len(), slab: slice.piece().slab().map(NonNull::from) }
    }

    /// Returns the length in bytes.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "no caller needs `is_empty`")]
    pub fn len(&self) -> usize {
        self.len
    }
}

/// Slices borrowed from another core. Dropping the loan releases them.
pub struct Loan {
    slices: Vec<LentSlice>,
    release: Option<Box<dyn FnOnce()>>,
}

impl Loan {
    /// Creates a loan of `slices`. `release` runs once, when the loan is dropped.
    #[must_use]
    pub fn new(slices: Vec<LentSlice>, release: impl FnOnce() + 'static) -> Loan {
        Loan { slices, release: Some(Box::new(release)) }
    }

    /// Returns the bytes of slice `index`.
    ///
    /// # Panics
    /// If there is no such slice.
    #[must_use]
    pub fn piece(&self, index: usize) -> Piece<'_> {
        let lent = &self.slices[index];
        // SAFETY: the owner keeps the chunk alive and immutable until `release` runs, which happens when `self` is
        // dropped. The returned borrow cannot outlive `self`.
        unsafe {
            Piece::new(std::slice::from_raw_parts(lent.at, lent.len), lent.slab.map(|slab| slab.as_ref()))
        }
    }
}

impl base::io::Loan<Chunk> for Loan {
    type Lent = LentSlice;

    fn lend(slice: &Slice<Chunk>) -> LentSlice {
        LentSlice::new(slice)
    }

    fn new(slices: Vec<LentSlice>, release: impl FnOnce() + 'static) -> Loan {
        Loan::new(slices, release)
    }

    fn piece(&self, index: usize) -> Piece<'_> {
        Loan::piece(self, index)
    }
}

impl std::fmt::Debug for Loan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Loan of {} slices", self.slices.len())
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if let Some(release) = self.release.take() {
            release();
        }
    }
}
