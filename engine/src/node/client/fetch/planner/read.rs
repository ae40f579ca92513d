//! Runs a fetch's reads on the core that hosts the partitions. If that is another core, it lends its buffers to the
//! fetch instead of copying the records.

use std::rc::Rc;

use base::CoreId;
use base::io::Runtime;
use storage::log::index::AbortedTxn;
use storage::shard::{FetchError, LogBounds, MemoryRead};

use super::collect::FetchReadOptions;
use super::selective::LentRecords;
use super::state::FetchPlanner;
use super::types::{LocalMemoryRead, PartitionReadRequest, PartitionReadResult};
use crate::node::client::connection::leases::LeaseGuard;
use crate::node::client::connection::piece::RecordBytes;

/// A partition that was read on another core.
struct RemotePartition {
    bounds: LogBounds,
    /// The number of consecutive lent pieces that belong to the partition.
    pieces: usize,
    aborted: Vec<AbortedTxn>,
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
            self.collect_partitions(&requests, options, &mut lease).await
        } else {
            self.read_remote_partitions(at, requests, options).await
        };
        CoreReadResults { reads, lease }
    }

    async fn read_remote_partitions(
        self: &Rc<Self>,
        at: CoreId,
        requests: Vec<PartitionReadRequest>,
        options: FetchReadOptions,
    ) -> Vec<Result<PartitionReadResult<R>, FetchError>> {
        let (lent, reads) = self
            .context
            .call(self, at, move |planner| async move { planner.read_and_lend(&requests, options).await })
            .await;
        let mut borrowed = self.empty_selection();
        self.borrow_records(lent, &mut borrowed);

        let mut rest = borrowed.pieces.into_iter();
        let mut to_result = |RemotePartition { bounds, pieces, aborted }| PartitionReadResult {
            bounds,
            pieces: rest.by_ref().take(pieces).collect(),
            aborted,
        };
        reads.into_iter().map(|read| read.map(&mut to_result)).collect()
    }

    async fn read_and_lend(
        &self,
        requests: &[PartitionReadRequest],
        options: FetchReadOptions,
    ) -> (LentRecords<R>, Vec<Result<RemotePartition, FetchError>>) {
        let mut selected = self.empty_selection();
        let collected = self.collect_partitions(requests, options, &mut selected.lease).await;

        let mut to_remote = |PartitionReadResult { bounds, pieces, aborted }| {
            let remote = RemotePartition { bounds, pieces: pieces.len(), aborted };
            selected.pieces.extend(pieces);
            remote
        };
        let reads = collected.into_iter().map(|read| read.map(&mut to_remote)).collect();
        (self.lend_records(selected), reads)
    }
}
