//! The request and result of a partition read, and the buffers lent to other cores.

use std::ops::Range;

use base::io::{Chunk, Runtime, Slice};
use base::{Offset, PartitionKey};
use storage::log::index::AbortedTxn;
use storage::shard::{Isolation, LogBounds};
use tiering::ConsumerId;

use crate::node::client::connection::leases::LeaseGuard;
use crate::node::client::connection::piece::RecordBytes;

/// A request to read one partition for a fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionReadRequest {
    pub(crate) consumer: ConsumerId,
    pub(crate) key: PartitionKey,
    /// The fetch offset.
    pub(crate) from: Offset,
    /// The maximum number of bytes to return.
    pub(crate) bytes_max: usize,
    /// The consumer's isolation level.
    pub(crate) isolation: Isolation,
}

/// The result of reading a local partition from memory.
pub(crate) struct LocalMemoryRead {
    /// The partition's offset bounds at the time of the read.
    pub(crate) bounds: LogBounds,
    /// The range of indexes that these records occupy in the caller's list of record bytes.
    pub(crate) pieces: Range<usize>,
    /// The size of the records in bytes.
    pub(crate) bytes: usize,
    /// The aborted transactions that overlap the records, for `read_committed` consumers.
    pub(crate) aborted: Vec<AbortedTxn>,
}

/// The result of reading one partition on any core.
pub(crate) struct PartitionReadResult<R: Runtime> {
    /// The partition's offset bounds at the time of the read.
    pub(crate) bounds: LogBounds,
    pub(crate) pieces: Vec<RecordBytes<R>>,
    /// The aborted transactions that overlap the records, for `read_committed` consumers.
    pub(crate) aborted: Vec<AbortedTxn>,
}

/// Slices lent to another core, and the lease that accounts for them on this core.
pub(super) type OpenLoan<R> = (Vec<Slice<Chunk<R>>>, LeaseGuard);
