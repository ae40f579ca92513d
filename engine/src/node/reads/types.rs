//! The request and result of a partition read, and the buffers lent to other cores.

use std::cell::RefCell;
use std::ops::Range;

use slab::Slab;

use crate::base::{Offset, PartitionKey};
use crate::io::{Chunk, Runtime, Slice};
use crate::log::index::AbortedTxn;
use crate::node::connection::leases::LeaseGuard;
use crate::node::connection::piece::RecordBytes;
use crate::shard::{Isolation, LogBounds};

/// A request to read one partition for a fetch.
#[derive(Clone, Copy, Debug)]
pub struct PartitionReadRequest {
    /// The partition.
    pub key: PartitionKey,
    /// The fetch offset.
    pub from: Offset,
    /// The maximum number of bytes to return.
    pub bytes_max: usize,
    /// The consumer's isolation level.
    pub isolation: Isolation,
}

/// The result of reading a local partition from memory.
pub struct LocalMemoryRead {
    /// The partition's offset bounds at the time of the read.
    pub bounds: LogBounds,
    /// The indexes of the records in the caller's list of pieces.
    pub pieces: Range<usize>,
    /// The size of the records in bytes.
    pub bytes: usize,
    /// The aborted transactions that overlap the records, for `read_committed` consumers.
    pub aborted: Vec<AbortedTxn>,
}

/// The result of reading one partition on any core.
pub struct PartitionReadResult<R: Runtime> {
    /// The partition's offset bounds at the time of the read.
    pub bounds: LogBounds,
    /// The record bytes.
    pub pieces: Vec<RecordBytes<R>>,
    /// The aborted transactions that overlap the records, for `read_committed` consumers.
    pub aborted: Vec<AbortedTxn>,
}

/// Slices lent to another core, and the lease that accounts for them on this core.
pub(super) type OpenLoan<R> = (Vec<Slice<Chunk<R>>>, LeaseGuard);

/// Keeps the slices lent to other cores alive until those cores release them.
pub struct Loans<R: Runtime> {
    pub(super) open: RefCell<Slab<OpenLoan<R>>>,
}

impl<R: Runtime> Default for Loans<R> {
    fn default() -> Self {
        Loans { open: Default::default() }
    }
}

impl<R: Runtime> Loans<R> {
    pub(crate) fn release(&self, loan: usize) {
        self.open.borrow_mut().remove(loan);
    }

    /// Whether nothing is lent.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.open.borrow().is_empty()
    }
}
