//! Reads and locks records on the core that leads their partitions.

use base::io::{Chunk, Runtime, Slice};
use base::{Offset, PartitionKey};
use bytes::Bytes;
use coordinator::share::{AcquireRequest, AcquiredRange, LockOwner};
use metadata::config::ShareGroupConfig;
use storage::shard::{FetchError, FetchedBatches, Isolation};
use wire::ErrorCode;

use super::batches;
use super::partition::LoadedPartition;
use super::state::{ShareLeader, isolation};
use crate::node::client::errors;
use crate::node::client::fetch::planner::selective::{BatchSource, SelectedRecords};
use crate::node::client::fetch::planner::types::PartitionReadRequest;
use crate::node::coordination::share_fetch_sessions::ShareSession;
use crate::node::tiering::remote_reads::read::consumer_id;

/// The maximum number of consecutive reads of one partition that find only aborted or compacted records, after which
/// the fetch moves on to the next partition. Each read covers twice as many offsets as the previous one.
const READS_MAX: u32 = 8;

/// The remaining limits on the records that a share fetch may acquire.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AcquireBudget {
    pub(crate) records: usize,
    pub(crate) bytes: usize,
    /// Whether the `records` limit is strict, so that a fetch may acquire only part of a batch (KIP-1206).
    pub(crate) record_limit: bool,
    /// The preferred number of records in an acquired range, or 0 for any.
    pub(crate) batch_size: usize,
    /// The response has no records yet, so its first batch may exceed `bytes`.
    pub(crate) is_first: bool,
    /// Whether the consumer is slow, so that its response must not pin log buffers.
    pub(crate) is_slow: bool,
    /// The memory reserved for the response, which even its first batch must not exceed.
    pub(crate) reserved: usize,
    /// The size of a first batch that was not acquired because it exceeds `reserved`.
    pub(crate) refused_batch: Option<usize>,
}

impl AcquireBudget {
    pub(super) fn is_spent(&self) -> bool {
        self.records == 0 || self.refused_batch.is_some() || self.bytes == 0 && !self.is_first
    }
}

/// The records that a fetch has acquired in one partition.
#[derive(Debug)]
pub(crate) struct Acquired {
    pub(crate) ranges: Vec<AcquiredRange>,
    /// The total size of the batches that contain the acquired records.
    pub(crate) bytes: usize,
    /// The number of buffer slices that hold the batches.
    pub(crate) pieces: usize,
}

/// The result of a share fetch for each partition that has records or an error, in the order in which their batches
/// were selected.
pub(crate) type PartitionResults = Vec<(PartitionKey, Result<Acquired, ErrorCode>)>;

/// The result of a read from either tier.
enum ReadBatches<C> {
    Local(FetchedBatches<C>),
    Remote(FetchedBatches<Bytes>),
}

/// Newly locked records and their batches, which are all from one tier.
struct LockedBatches<C> {
    ranges: Vec<AcquiredRange>,
    slices: Vec<Slice<C>>,
    remote_slices: Vec<Slice<Bytes>>,
    is_from_disk: bool,
    /// Whether a single record was locked for its last delivery attempt. No other record may be sent in the same
    /// response.
    is_last_attempt: bool,
}

fn record_count<'a>(ranges: impl Iterator<Item = &'a AcquiredRange>) -> u64 {
    ranges.map(|range| range.offsets.end.0.abs_diff(range.offsets.start.0)).sum()
}

impl<R: Runtime> ShareLeader<R> {
    /// Acquires records from the partitions in order, until the budget is spent.
    pub(super) async fn acquire(
        &self,
        session: &ShareSession,
        keys: &[PartitionKey],
        budget: &mut AcquireBudget,
        selected: &mut SelectedRecords<R>,
    ) -> PartitionResults {
        let mut results = Vec::new();
        for &key in keys {
            let Some(partition) =
                self.find(&session.group, key).filter(|partition| partition.serves(session.id))
            else {
                continue;
            };
            let locked = self.read_and_lock(&partition, session, budget).await;
            self.publish_changes(&partition);
            match locked {
                Ok(None) => {}
                Ok(Some(locked)) => {
                    let is_last = keys.last() == Some(&key);
                    results.push((key, Ok(self.add_to_response(locked, is_last, budget, selected).await)));
                }
                Err(error) => results.push((key, Err(errors::from_fetch_error(&error)))),
            }
            if budget.is_spent() {
                break;
            }
        }
        results
    }

    async fn add_to_response(
        &self,
        locked: LockedBatches<Chunk<R>>,
        is_last: bool,
        budget: &mut AcquireBudget,
        selected: &mut SelectedRecords<R>,
    ) -> Acquired {
        let LockedBatches { ranges, slices, remote_slices, is_from_disk, is_last_attempt } = locked;
        let sizes =
            slices.iter().map(|slice| slice.len()).chain(remote_slices.iter().map(|slice| slice.len()));
        let (records, bytes) = (record_count(ranges.iter()), sizes.sum());
        let redelivered = record_count(ranges.iter().filter(|range| range.delivery_count > 1));
        self.context.counters.share_records_acquired.add(records);
        self.context.counters.share_records_redelivered.add(redelivered);
        budget.records = if is_last_attempt { 0 } else { budget.records.saturating_sub(records as usize) };
        budget.bytes = budget.bytes.saturating_sub(bytes);
        budget.is_first = false;
        if !remote_slices.is_empty() {
            self.planner.select_remote(&remote_slices, selected).await;
            return Acquired { ranges, bytes, pieces: 1 };
        }
        let source = if budget.is_slow {
            BatchSource::Transient
        } else if !is_from_disk {
            BatchSource::Memory
        } else if is_last || budget.is_spent() || budget.records <= records as usize {
            // End the fetch here. Reading further partitions would require copying these records out of the buffer
            // pool, which is not worthwhile for a remaining record budget that is no larger than this read.
            budget.records = 0;
            BatchSource::FinalDiskRead
        } else {
            BatchSource::Transient
        };
        let before = selected.pieces.len();
        self.planner.select(slices, source, selected).await;
        Acquired { ranges, bytes, pieces: selected.pieces.len() - before }
    }

    /// Reads the partition until it finds records that can be delivered, and locks them for the session.
    async fn read_and_lock(
        &self,
        partition: &LoadedPartition,
        session: &ShareSession,
        budget: &mut AcquireBudget,
    ) -> Result<Option<LockedBatches<Chunk<R>>>, FetchError> {
        let _reading = partition.reading.lock().await;
        let config = &partition.config();
        for attempt in 0..READS_MAX {
            let Some(from) = self.next_offset(partition, config) else { break };
            // A record on its last delivery attempt must be alone in its response, so skip it if the response already
            // has records. Sessions rotate their partitions, so this partition comes first in a later fetch.
            if !budget.is_first && partition.records.borrow().is_last_attempt(from, config) {
                break;
            }
            let offsets = budget.records.min(config.locks_max) << attempt;
            let in_memory =
                self.shard.reader().bytes_in_memory(partition.key, from, from.plus(offsets as i64));
            let bytes_max = in_memory.unwrap_or(offsets * partition.bytes_per_offset.get()).min(budget.bytes);
            let request = PartitionReadRequest {
                consumer: consumer_id(&partition.group),
                key: partition.key,
                from,
                bytes_max,
                isolation: isolation(config),
            };
            let fetched = match self.read(request, budget.is_first).await {
                Err(FetchError::OutOfRange(bounds)) if from < bounds.log_start => continue,
                // The offset is beyond the log end, so the log was truncated. Only followers truncate, so this broker
                // has lost the leadership.
                Err(FetchError::OutOfRange(_)) => return Err(FetchError::Moved),
                read => read?,
            };
            // The records are being loaded from the bucket.
            let Some(fetched) = fetched else { break };
            let (next, bytes) = match &fetched {
                ReadBatches::Local(fetched) => (fetched.next, fetched.bytes),
                ReadBatches::Remote(fetched) => (fetched.next, fetched.bytes),
            };
            let is_leader = self.is_current(partition) && !self.replicas.may_be_stale_leader(partition.key);
            if !is_leader || session.is_closed() || !partition.serves(session.id) {
                break;
            }
            if next <= from {
                // The read made no progress. If the response has no records yet, return an error, because the fetch
                // would otherwise repeat this read until its deadline.
                return if budget.is_first { Err(FetchError::HighWatermarkUnknown) } else { Ok(None) };
            }
            if bytes > budget.reserved {
                budget.refused_batch = Some(bytes);
                break;
            }
            let work = self.context.begin_work();
            let request = AcquireRequest {
                owner: LockOwner(session.id),
                read_from: from,
                records_max: budget.records,
                record_limit: budget.record_limit,
                is_first: budget.is_first,
                now: self.context.monotonic(),
            };
            let locked = match fetched {
                ReadBatches::Local(fetched) => {
                    lock_records(partition, &request, budget.batch_size, fetched, config)?
                }
                ReadBatches::Remote(fetched) => {
                    let LockedBatches { ranges, slices, is_from_disk, is_last_attempt, .. } =
                        lock_records(partition, &request, budget.batch_size, fetched, config)?;
                    LockedBatches {
                        ranges,
                        slices: Vec::new(),
                        remote_slices: slices,
                        is_from_disk,
                        is_last_attempt,
                    }
                }
            };
            self.context.end_work(work).await;
            if !locked.ranges.is_empty() {
                return Ok(Some(LockedBatches { is_from_disk: in_memory.is_none(), ..locked }));
            }
        }
        Ok(None)
    }

    /// Reads from the tier that holds the offset. Returns `None` while records are being loaded from the bucket.
    async fn read(
        &self,
        request: PartitionReadRequest,
        at_least_one: bool,
    ) -> Result<Option<ReadBatches<Chunk<R>>>, FetchError> {
        let PartitionReadRequest { consumer, key, from, bytes_max, isolation } = request;
        // Box the read futures. They are large, and would otherwise be copied with the state of every request.
        let read = match isolation {
            Isolation::ReadUncommitted => Box::pin(self.shard.read(key, from, bytes_max, at_least_one)).await,
            Isolation::ReadCommitted => {
                Box::pin(self.shard.read_committed(key, from, bytes_max, at_least_one)).await
            }
        };
        let error = match read {
            Ok(fetched) => return Ok(Some(ReadBatches::Local(fetched))),
            Err(error) => error,
        };
        let read = match self.remote_reads.span_after(&error, (key, from), isolation) {
            Some(span) => {
                self.remote_reads.try_read(consumer, (key, from), span, isolation, (bytes_max, at_least_one))
            }
            None => Err(error),
        };
        Ok(read.map_err(|error| self.planner.consumer_error(&request, error))?.map(ReadBatches::Remote))
    }
}

fn lock_records<C: Clone + std::ops::Deref<Target = [u8]>>(
    partition: &LoadedPartition,
    request: &AcquireRequest,
    batch_size: usize,
    fetched: FetchedBatches<C>,
    config: &ShareGroupConfig,
) -> Result<LockedBatches<C>, FetchError> {
    let batches = batches::scan(&fetched.slices, fetched.aborted)?;
    let mut records = partition.records.borrow_mut();
    match batches.first().map(|first| first.batch.offsets.start) {
        Some(Offset(first)) => {
            partition.bytes_per_offset.set(fetched.bytes.div_ceil((fetched.next.0 - first) as usize))
        }
        // Compaction has removed these offsets.
        None => records.skip(request.read_from..fetched.next.min(fetched.bounds.end_for(isolation(config)))),
    }
    let ranges = records.acquire(request, batches.iter().map(|read| read.batch.clone()), config);
    let slices = batches::acquired_slices(&fetched.slices, &batches, &ranges);
    Ok(LockedBatches {
        is_last_attempt: ranges.iter().any(|range| range.delivery_count >= config.delivery_limit),
        ranges: batches::split_ranges(ranges, &batches, batch_size),
        slices,
        remote_slices: Vec::new(),
        is_from_disk: false,
    })
}
