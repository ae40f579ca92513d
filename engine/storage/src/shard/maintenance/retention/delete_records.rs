//! DeleteRecords: advances the log start offset at a client's request.
//!
//! The new offset is journaled like an append, and the response waits until it is durable. The log start offset never
//! decreases. It may be beyond the data in the segment files, because deleted records may still be waiting for the
//! segment writer.

use base::io::Disk;
use base::{Bug, Offset, PartitionKey, planted};

use super::state::Retention;
use crate::partition::log_offsets::LogOffsets;
use crate::shard::write::journal::ticket::Ticket;

/// A request to advance one partition's log start offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeleteRecords {
    /// The partition to delete records from.
    pub key: PartitionKey,
    /// Records below this offset are deleted. `None` means the high watermark.
    pub before: Option<Offset>,
}

/// Why DeleteRecords failed for a partition. The log is unchanged, unless the error is `Offline`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DeleteRecordsError {
    /// The shard does not host the partition.
    #[error("the partition is not on this core")]
    UnknownPartition,
    /// The partition moved to another core. Clients refresh their metadata and retry (NOT_LEADER_OR_FOLLOWER).
    #[error("the partition has moved to another core")]
    Moved,
    /// The offset is negative or above the high watermark.
    #[error("offset {asked} is not between 0 and the high watermark {high_watermark}")]
    OutOfRange {
        /// The requested offset.
        asked: Offset,
        /// The partition's high watermark.
        high_watermark: Offset,
    },
    /// The journal failed, or the shard is shutting down or read-only.
    #[error("the core is offline")]
    Offline,
}

/// How far a deletion may go without a power loss taking the producer state of the deleted batches.
#[derive(Clone, Copy)]
struct DeletionLimit {
    /// The end of the log when the flush began. Appends continue during it.
    flushed_end: Offset,
    /// Set if the flush failed. The request then deletes only up to this offset, and fails.
    checkpointed_end: Option<Offset>,
}

impl<D: Disk> Retention<D> {
    /// Advances the log start offsets of several partitions in as few group commits as possible. Each result is the
    /// durable log start offset, which may already have been higher than requested. The next
    /// [`Retention::apply_retention`] deletes the segments below it.
    pub async fn delete_records(
        &self,
        requests: &[DeleteRecords],
    ) -> Vec<Result<Offset, DeleteRecordsError>> {
        let mut pending = Vec::with_capacity(requests.len());
        let limits = self.flush_producers(requests).await;
        for (request, &limit) in requests.iter().zip(&limits) {
            pending.push(self.begin_delete(request, LogOffsets::high_watermark, limit).await);
        }
        let last = pending
            .iter()
            .filter_map(|b| b.as_ref().ok())
            .filter_map(|(_, ticket)| *ticket)
            .reduce(Ticket::max);
        let durable = match last {
            Some(ticket) => self.journal.until_durable(ticket).await.is_ok(),
            None => true,
        };
        let table = self.table.borrow();
        pending
            .into_iter()
            .zip(requests.iter().zip(limits))
            .map(|(pending, (request, limit))| {
                let (start, ticket) = pending?;
                if ticket.is_some() && !durable || limit.checkpointed_end.is_some() {
                    return Err(DeleteRecordsError::Offline);
                }
                // A concurrent operation may have advanced the offset further.
                Ok(table.by_key(request.key).map_or(start, |p| p.offsets().log_start().max(start)))
            })
            .collect()
    }

    /// Deletes the records below `before` again, after an earlier leader acknowledged that deletion. `before` may be
    /// above the local high watermark.
    pub async fn delete_confirmed(
        &self,
        key: PartitionKey,
        before: Offset,
    ) -> Result<(), DeleteRecordsError> {
        let request = DeleteRecords { key, before: Some(before) };
        let limit = self.flush_producers(std::slice::from_ref(&request)).await[0];
        if let (_, Some(ticket)) = self.begin_delete(&request, LogOffsets::durable, limit).await? {
            self.journal.until_durable(ticket).await.map_err(|_| DeleteRecordsError::Offline)?;
        }
        if limit.checkpointed_end.is_some() { Err(DeleteRecordsError::Offline) } else { Ok(()) }
    }

    /// Makes the producer state of the batches to be deleted durable, with at most one flush.
    async fn flush_producers(&self, requests: &[DeleteRecords]) -> Vec<DeletionLimit> {
        let mut limits = Vec::with_capacity(requests.len());
        for request in requests {
            let table = self.table.borrow();
            let partition = table.by_key(request.key);
            let flushed_end = partition.map_or(Offset(i64::MAX), |p| p.offsets().durable());
            let checkpointed_end = partition
                .filter(|p| self.journal.deletion_needs_flush(p, request.before.unwrap_or(flushed_end)))
                .map(|p| p.schedule().checkpointed().durable_end());
            limits.push(DeletionLimit { flushed_end, checkpointed_end });
        }
        if limits.iter().any(|limit| limit.checkpointed_end.is_some())
            && self.journal.flush_for_deletion(|| self.space.is_low_on_space()).await
        {
            limits.iter_mut().for_each(|limit| limit.checkpointed_end = None);
        }
        limits
    }

    /// Adds a new log start offset to the open journal frame, waiting under backpressure. Returns the log start
    /// offset and the ticket to wait for, or no ticket if the offset does not change.
    async fn begin_delete(
        &self,
        request: &DeleteRecords,
        committed_end: fn(&LogOffsets) -> Offset,
        limit: DeletionLimit,
    ) -> Result<(Offset, Option<Ticket>), DeleteRecordsError> {
        loop {
            let read_only = self.env.settings().read_only;
            if self.health.is_offline() || self.health.is_draining() || read_only {
                return Err(DeleteRecordsError::Offline);
            }
            let pushed = {
                let mut table = self.table.borrow_mut();
                let slot = table.slot(request.key).ok_or_else(|| match table.has_moved(request.key) {
                    true => DeleteRecordsError::Moved,
                    false => DeleteRecordsError::UnknownPartition,
                })?;
                let partition = table.partition(slot).ok_or(DeleteRecordsError::UnknownPartition)?;
                let high_watermark = committed_end(partition.offsets()).min(limit.flushed_end);
                let asked = request.before.unwrap_or(high_watermark);
                if asked < Offset::ZERO || asked > high_watermark {
                    return Err(DeleteRecordsError::OutOfRange { asked, high_watermark });
                }
                let asked = limit.checkpointed_end.map_or(asked, |end| end.min(asked));
                if asked <= partition.offsets().log_start() {
                    return Ok((partition.offsets().log_start(), None));
                }
                if planted(Bug::LogStartInMemory) {
                    partition.raise_log_start(asked);
                    return Ok((asked, None));
                }
                let now = self.clock.now().wall;
                self.journal
                    .push_log_start(&table, slot, asked, now, &self.env.disk)
                    .map(|pushed| (asked, pushed))
            };
            match pushed {
                Some((asked, Ok(ticket))) => {
                    self.env.signals.commit_wakeup.notify();
                    return Ok((asked, Some(ticket)));
                }
                Some((_, Err(()))) => self.buffer.wait_for_capacity().await,
                None => return Err(DeleteRecordsError::UnknownPartition),
            }
        }
    }
}
