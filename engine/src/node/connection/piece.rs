//! Record bytes in a Fetch response.

use std::rc::Rc;

use crate::io::{Chunk, Loan, Runtime, Slice};

/// A contiguous run of record bytes, usually sent directly from log memory without copying.
pub enum Piece<R: Runtime> {
    /// A slice of this core's log memory.
    Own(Slice<Chunk<R>>),
    /// A slice lent by another core.
    Lent {
        /// The loan that keeps the slice alive.
        loan: Rc<R::Loan>,
        /// The index of the slice within the loan.
        index: usize,
    },
    /// A heap copy made for this response.
    Copied(Rc<Vec<u8>>),
}

impl<R: Runtime> Piece<R> {
    /// Returns the record bytes.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        match self {
            Piece::Own(slice) => slice,
            Piece::Lent { loan, index } => loan.bytes(*index),
            Piece::Copied(bytes) => bytes,
        }
    }
}

impl<R: Runtime> AsRef<[u8]> for Piece<R> {
    fn as_ref(&self) -> &[u8] {
        self.bytes()
    }
}

impl<R: Runtime> Clone for Piece<R> {
    fn clone(&self) -> Self {
        match self {
            Piece::Own(slice) => Piece::Own(slice.clone()),
            Piece::Lent { loan, index } => Piece::Lent { loan: loan.clone(), index: *index },
            Piece::Copied(bytes) => Piece::Copied(bytes.clone()),
        }
    }
}
