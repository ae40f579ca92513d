//! Runs a fetch's reads on the core that hosts the partitions. If that is another core, it lends its buffers to the
//! fetch instead of copying the records.

use std::rc::Rc;

use base::CoreId;
use base::io::{Chunk, Loan, Runtime, Slice};
use bytes::Bytes;
use storage::log::index::AbortedTxn;
use storage::shard::{FetchError, LogBounds, MemoryRead};

use super::collect::{CollectedPartition, CollectedRecords, FetchReadOptions};
use super::state::FetchPlanner;
use super::types::{LocalMemoryRead, PartitionReadRequest, PartitionReadResult};
use crate::node::connection::leases::LeaseGuard;
use crate::node::connection::piece::RecordBytes;
use crate::node::mailbox::message::CoreMessage;

/// A handle to record bytes in a buffer that another core owns.
pub(super) type LentSlice<R> = <<R as Runtime>::Loan as Loan<Chunk<R>>>::Lent;

/// The result of a read on another core.
struct RemoteRead<R: Runtime> {
    loan: Option<usize>,
    slices: Vec<LentSlice<R>>,
    reads: Vec<Result<RemotePartition, FetchError>>,
}

/// The bounds, records and overlapping aborted transactions of a partition that was read on another core.
type RemotePartition = (LogBounds, RemoteRecords, Vec<AbortedTxn>);

/// The records of a partition that was read on another core.
enum RemoteRecords {
    /// The number of consecutive lent slices that belong to the partition.
    Lent(usize),
    Copied(Vec<Bytes>),
}

/// The results of a fetch's reads on one core.
pub(crate) struct CoreReadResults<R: Runtime> {
    /// One result for each requested partition, in request order.
    pub(crate) reads: Vec<Result<PartitionReadResult<R>, FetchError>>,
    /// The memory budget charge for the calling core's log buffers that the results keep allocated.
    pub(crate) lease: LeaseGuard,
}

impl<R: Runtime> FetchPlanner<R> {
    /// Reads a partition of this core from memory into `pieces`. Returns `None` if the records must be read from disk.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub(super) fn read_hot(
        &self,
        request: PartitionReadRequest,
        at_least_one: bool,
        pieces: &mut Vec<RecordBytes<R>>,
    ) -> Result<Option<LocalMemoryRead>, FetchError> {
        let start = pieces.len();
        let push = |slice| pieces.push(RecordBytes::Local(slice));
        let limits = (request.bytes_max, at_least_one);
        match self.shard.reader().read_from_memory(
            request.isolation,
            request.key,
            request.from,
            limits,
            push,
        )? {
            (MemoryRead::Served { bounds, bytes, .. }, aborted) => {
                Ok(Some(LocalMemoryRead { bounds, pieces: start..pieces.len(), bytes, aborted }))
            }
            (MemoryRead::NotInMemory(_), _) => Ok(None),
        }
    }

    /// Reads partitions on core `at`, each up to its own limit. Records that are not copied stay in the log's
    /// buffers. This core's buffers are charged to the returned lease. Another core's buffers stay borrowed until the
    /// returned record bytes are dropped.
    pub(super) async fn read_on_core(
        self: &Rc<Self>,
        at: CoreId,
        requests: Vec<PartitionReadRequest>,
        options: FetchReadOptions,
    ) -> CoreReadResults<R> {
        let mut lease = self.leases.charge(0);
        let reads = if at == self.context.id {
            self.read_local_partitions(&requests, options, &mut lease).await
        } else {
            self.read_remote_partitions(at, requests, options).await
        };
        CoreReadResults { reads, lease }
    }

    async fn read_local_partitions(
        &self,
        requests: &[PartitionReadRequest],
        options: FetchReadOptions,
        lease: &mut LeaseGuard,
    ) -> Vec<Result<PartitionReadResult<R>, FetchError>> {
        let pieces = |records| match records {
            CollectedRecords::Pinned(slices) => slices.into_iter().map(RecordBytes::Local).collect(),
            CollectedRecords::Copied(copies) => copied_pieces(copies),
        };
        let collected = self.collect_partitions(requests, options, lease).await.into_iter();
        let to_result = |CollectedPartition { bounds, records, aborted }| PartitionReadResult {
            bounds,
            pieces: pieces(records),
            aborted,
        };
        collected.map(|read| read.map(to_result)).collect()
    }

    async fn read_remote_partitions(
        self: &Rc<Self>,
        at: CoreId,
        requests: Vec<PartitionReadRequest>,
        options: FetchReadOptions,
    ) -> Vec<Result<PartitionReadResult<R>, FetchError>> {
        let borrowed = self
            .context
            .call(self, at, move |planner| async move { planner.read_and_lend(&requests, options).await })
            .await;
        let loan = borrowed.loan.map(|id| {
            let planner = self.clone();
            Rc::new(<R::Loan as Loan<_>>::new(borrowed.slices, move || {
                planner.context.mailbox.send(at, CoreMessage::Release(id))
            }))
        });
        let mut next = 0;
        let mut pieces = |records| match records {
            RemoteRecords::Copied(copies) => copied_pieces(copies),
            RemoteRecords::Lent(slices) => {
                let range = next..next + slices;
                next += slices;
                let piece =
                    |index| RecordBytes::Lent { loan: loan.clone().expect("lent slices have a loan"), index };
                range.map(piece).collect()
            }
        };
        let reads = borrowed.reads.into_iter();
        let mut to_result =
            |(bounds, records, aborted)| PartitionReadResult { bounds, pieces: pieces(records), aborted };
        reads.map(|read| read.map(&mut to_result)).collect()
    }

    async fn read_and_lend(
        &self,
        requests: &[PartitionReadRequest],
        options: FetchReadOptions,
    ) -> RemoteRead<R> {
        let mut lease = self.leases.charge(0);
        let mut pinned: Vec<Slice<Chunk<R>>> = Vec::new();
        let mut to_remote = |CollectedPartition { bounds, records, aborted }| match records {
            CollectedRecords::Pinned(slices) => {
                let count = slices.len();
                pinned.extend(slices);
                (bounds, RemoteRecords::Lent(count), aborted)
            }
            CollectedRecords::Copied(copies) => (bounds, RemoteRecords::Copied(copies), aborted),
        };
        let collected = self.collect_partitions(requests, options, &mut lease).await.into_iter();
        let reads = collected.map(|read| read.map(&mut to_remote)).collect();
        let slices: Vec<LentSlice<R>> = pinned.iter().map(<R::Loan as Loan<_>>::lend).collect();
        let loan = (!pinned.is_empty()).then(|| {
            self.context.counters.loans.add(1);
            self.loans.borrow_mut().insert((pinned, lease))
        });
        RemoteRead { loan, slices, reads }
    }
}

fn copied_pieces<R: Runtime>(copies: Vec<Bytes>) -> Vec<RecordBytes<R>> {
    let non_empty = copies.into_iter().filter(|bytes| !bytes.is_empty());
    non_empty.map(RecordBytes::Copied).collect()
}
