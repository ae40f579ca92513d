//! Record bytes in a Fetch response.

use std::rc::Rc;

use base::io::{Chunk, Loan, Runtime, Slice};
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
        match self {
            RecordBytes::Local(slice) => slice,
            RecordBytes::Lent { loan, index } => loan.bytes(*index),
            RecordBytes::Copied(bytes) => bytes,
        }
    }
}

impl<R: Runtime> AsRef<[u8]> for RecordBytes<R> {
    fn as_ref(&self) -> &[u8] {
        self.bytes()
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
