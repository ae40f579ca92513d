//! Record bytes in a Fetch response.

use std::rc::Rc;

use base::io::{AsPiece, Chunk, Loan, Piece, Runtime, Slice};
use bytes::Bytes;

/// A contiguous run of record bytes, usually sent directly from log memory without copying.
pub enum RecordBytes<R: Runtime> {
    /// A slice of this core's log memory.
    Local(Slice<Chunk<R>>),
    /// A slice lent by another core.
    Lent {
        /// The loan that keeps the slice alive.
        loan: Rc<R::Loan>,
        /// The index of the slice within the loan.
        index: usize,
    },
    /// A heap copy made for this response, or a whole block that was downloaded from the bucket.
    Copied(Bytes),
}

impl<R: Runtime> RecordBytes<R> {
    /// Returns the record bytes.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        self.piece().bytes()
    }
}

impl<R: Runtime> AsPiece for RecordBytes<R> {
    fn piece(&self) -> Piece<'_> {
        match self {
            RecordBytes::Local(slice) => slice.piece(),
            RecordBytes::Lent { loan, index } => loan.piece(*index),
            RecordBytes::Copied(bytes) => bytes[..].into(),
        }
    }
}

impl<R: Runtime> Clone for RecordBytes<R> {
    fn clone(&self) -> Self {
        match self {
            RecordBytes::Local(slice) => RecordBytes::Local(slice.clone()),
            RecordBytes::Lent { loan, index } => RecordBytes::Lent { loan: loan.clone(), index: *index },
            RecordBytes::Copied(bytes) => RecordBytes::Copied(bytes.clone()),
        }
    }
}
