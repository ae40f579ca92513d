//! Reads partitions of one core for a fetch.
//!
//! | source of the batches | the response holds |
//! |---|---|
//! | memory | slices of the log's buffers within the lease budget, otherwise copies |
//! | the record cache, or the disk through it | slices of the cache's memory within its limit for responses |
//! | other disk reads | the read buffers of a single partition, up to [`STEP_BYTES`], otherwise copies |
//! | the bucket | whole blocks that are in memory, and copies of parts of blocks |
//!
//! Disk reads wait for buffers that all readers on the core share. Fetches that held some buffers while waiting for
//! more could deadlock, so a read of several partitions copies those records and releases each buffer. The core that
//! serves the fetch reserves memory for those copies before the first read.

use std::cell::{Cell, RefCell};
use std::ops::Deref;

use base::Offset;
use base::io::{Chunk, Disk, IO_BYTES_MAX, Runtime, Slice};
use bytes::Bytes;
use futures_util::future::join_all;
use smallvec::SmallVec;
use storage::log::index::AbortedTxn;
use storage::shard::{FetchError, Isolation, MemoryRead};

use super::state::FetchPlanner;
use super::types::{PartitionReadRequest, PartitionReadResult};
use crate::node::client::connection::leases::LeaseGuard;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::connection::transfer_rate::ConsumerSpeed;
use crate::node::tiering::remote_reads::read::RemoteSpan;

/// The number of partitions that one fetch reads from disk concurrently on one core.
const CONCURRENT_READS_MAX: usize = 16;

/// The number of bytes that a fetch reads from a partition on disk before it copies them out of the read buffers. A
/// larger batch is still read whole.
pub(crate) const STEP_BYTES: usize = 1024 * 1024;

/// If the slices of a partition's records average fewer bytes than this, they are copied. That is cheaper than
/// sending many tiny slices.
pub(super) const SLICE_BYTES_MIN: usize = 2 * 1024;

/// Options for reading the partitions of one core for a fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchReadOptions {
    /// Whether the first partition returns at least one batch regardless of its size limit. This applies only if the
    /// batch is in memory or `is_only_read` is set.
    pub(crate) at_least_one: bool,
    /// Whether this is the fetch's only read before it sends or copies the records. If so, the fetch can keep the
    /// disk read buffers without risking a deadlock.
    pub(crate) is_only_read: bool,
    /// A slow consumer's records are copied, because even a short slice keeps a whole buffer from producers and other
    /// consumers.
    pub(crate) speed: ConsumerSpeed,
}

impl<R: Runtime> FetchPlanner<R> {
    /// Reads partitions of this core, each up to its own limit. Log buffers that the result pins are
    /// charged to `lease`.
    pub(super) async fn collect_partitions(
        &self,
        requests: &[PartitionReadRequest],
        options: FetchReadOptions,
        lease: &mut LeaseGuard,
    ) -> Vec<Result<PartitionReadResult<R>, FetchError>> {
        let mut allowed = if options.speed == ConsumerSpeed::Slow { 0 } else { self.leases.allowance() };
        let mut results = Vec::with_capacity(requests.len());
        for (index, request) in requests.iter().enumerate() {
            results.push(
                self.collect_from_memory(request, options.at_least_one && index == 0, &mut allowed, lease)
                    .await,
            );
        }
        let cold: Vec<usize> = (0..requests.len()).filter(|&index| results[index].is_none()).collect();
        let lease = RefCell::new(lease);
        if let ([index], true) = (&cold[..], options.is_only_read) {
            results[*index] = Some(self.collect_from_disk(&requests[*index], options, &lease).await);
        } else {
            let options = FetchReadOptions { at_least_one: false, is_only_read: false, ..options };
            let (next, results) = (Cell::new(0), RefCell::new(&mut results));
            let worker = async || {
                while let Some(&index) = cold.get(next.replace(next.get() + 1)) {
                    let read = self.collect_from_disk(&requests[index], options, &lease).await;
                    results.borrow_mut()[index] = Some(read);
                }
            };
            join_all((0..CONCURRENT_READS_MAX.min(cold.len())).map(|_| worker())).await;
        }
        let mut results: Vec<_> =
            results.into_iter().map(|read| read.expect("every partition was read")).collect();
        for (index, (request, result)) in requests.iter().zip(&mut results).enumerate() {
            // This includes a read that local retention has overtaken.
            if let Err(error) = result
                && let Some(span) =
                    self.remote_reads.span_after(error, (request.key, request.from), request.isolation)
            {
                let at_least_one = options.at_least_one && index == 0;
                *result = Box::pin(self.collect_from_bucket(request, span, at_least_one)).await;
            }
        }
        results
    }

    /// Reads a partition within `span`, up to its size limit or the first block that is not in memory.
    async fn collect_from_bucket(
        &self,
        request: &PartitionReadRequest,
        span: RemoteSpan,
        at_least_one: bool,
    ) -> Result<PartitionReadResult<R>, FetchError> {
        let (mut next, mut remaining) = (request.from, request.bytes_max);
        let (mut copies, mut aborted) = (Vec::new(), Vec::new());
        let block_fits = |slice: &Slice<Bytes>| slice.chunk().len() <= request.bytes_max;
        while next < span.end {
            let is_first = copies.is_empty();
            let limits = (remaining, at_least_one && is_first);
            let at = (request.key, next);
            let fetched =
                match self.remote_reads.try_read(request.consumer, at, span, request.isolation, limits) {
                    // End the response between two blocks, so that the next fetch can take whole ones.
                    Ok(Some(fetched))
                        if !is_first && fetched.full && fetched.slices.iter().all(block_fits) =>
                    {
                        break;
                    }
                    Ok(Some(fetched)) if fetched.next > next => fetched,
                    Err(error) if is_first => return Err(self.consumer_error(request, error)),
                    // Return the records read so far. The next fetch starts at a failing offset and gets the error.
                    _ => break,
                };
            next = fetched.next;
            // An abort marker that was not uploaded may have been lost with the local log. If the response continued,
            // the consumer would then also discard that producer's later, committed records.
            let awaits_marker = fetched.aborted.iter().any(|txn| txn.last >= next);
            aborted.extend(fetched.aborted);
            remaining = remaining.saturating_sub(fetched.bytes);
            match &fetched.slices[..] {
                [] => {}
                // A whole block keeps no more memory allocated than a copy would, and is charged like one.
                [slice] if slice.len() == slice.chunk().len() => copies.push(slice.chunk().clone()),
                slices => copies.push(self.copy_slices(slices).await),
            }
            if fetched.full || awaits_marker {
                break;
            }
        }
        let records = copies.into_iter().map(RecordBytes::Copied).collect();
        Ok(PartitionReadResult { bounds: span.bounds, pieces: records, aborted })
    }

    /// Converts a read error into a retriable one if another replica may have the records. The original error would
    /// make consumers stop or reset their offset.
    pub(in crate::node) fn consumer_error(
        &self,
        request: &PartitionReadRequest,
        error: FetchError,
    ) -> FetchError {
        match error {
            FetchError::Quarantined(range) if self.repair.expects_repair(request.key, &range) => {
                FetchError::Repairing(range)
            }
            FetchError::OutOfRange(bounds)
                if request.from >= bounds.log_start && self.replicas.may_lack_log_end(request.key) =>
            {
                FetchError::Moved
            }
            error => error,
        }
    }

    /// Reads a partition from memory. Returns `None` if the records must be read from disk.
    async fn collect_from_memory(
        &self,
        request: &PartitionReadRequest,
        at_least_one: bool,
        allowed: &mut usize,
        lease: &mut LeaseGuard,
    ) -> Option<Result<PartitionReadResult<R>, FetchError>> {
        let mut slices = SmallVec::<[_; 4]>::new();
        let (limits, push) = ((request.bytes_max, at_least_one), |slice| slices.push(slice));
        let (bounds, bytes, aborted) = match self.shard.reader().read_from_memory(
            request.isolation,
            request.key,
            request.from,
            limits,
            push,
        ) {
            Err(error) => return Some(Err(self.consumer_error(request, error))),
            Ok((MemoryRead::NotInMemory(_), _)) => return None,
            Ok((MemoryRead::Served { bounds, bytes, .. }, aborted)) => (bounds, bytes, aborted),
        };
        // A batch that exceeds the partition's size limit is copied later, once memory is reserved for it.
        let keep = bytes > request.bytes_max
            || (bytes <= *allowed && bytes >= slices.len() * SLICE_BYTES_MIN)
            || slices.len() <= 1 && bytes <= *allowed;
        let records = if keep {
            *allowed = allowed.saturating_sub(bytes);
            lease.grow(bytes);
            slices.into_iter().map(RecordBytes::Local).collect()
        } else {
            vec![RecordBytes::Copied(self.copy_slices(&slices).await)]
        };
        Some(Ok(PartitionReadResult { bounds, pieces: records, aborted }))
    }

    /// Reads a partition whose first records are in a segment, up to its size limit or the end of the readable log.
    /// Records in the cache stay there if the consumer is not slow. Other buffers are kept, and charged to `lease`, for
    /// a first batch that exceeds the size limit, or within the budget for the fetch's only read. The rest is copied.
    async fn collect_from_disk(
        &self,
        request: &PartitionReadRequest,
        options: FetchReadOptions,
        lease: &RefCell<&mut LeaseGuard>,
    ) -> Result<PartitionReadResult<R>, FetchError> {
        let (mut next, mut remaining, mut step) = (request.from, request.bytes_max, STEP_BYTES);
        let mut records = Vec::new();
        let mut bounds = None;
        let mut aborted = Vec::new();
        loop {
            step = step.min(remaining);
            let is_first = records.is_empty();
            let needs_batch = options.at_least_one && is_first;
            let read = match request.isolation {
                Isolation::ReadUncommitted => self.shard.read(request.key, next, step, needs_batch).await,
                Isolation::ReadCommitted => {
                    self.shard.read_committed(request.key, next, step, needs_batch).await
                }
            };
            let fetched = match read {
                Ok(fetched) => fetched,
                // Return the records read so far. The next fetch starts at the failing offset and gets the error.
                Err(_) if !is_first => break,
                Err(error) => return Err(self.consumer_error(request, error)),
            };
            // The log may grow between reads. Use the latest bounds, so that they cover all returned records.
            bounds = Some(fetched.bounds);
            let covers = step >= remaining;
            if fetched.bytes == 0 && fetched.full && !covers {
                step *= 2;
                continue;
            }
            let from = std::mem::replace(&mut next, fetched.next);
            if has_lost_abort_marker(&aborted, &fetched.aborted, from) {
                break;
            }

            // Skip aborted transactions that began before this read, because the previous read has already listed
            // them.
            aborted.extend(fetched.aborted.into_iter().filter(|more| is_first || more.first >= from));
            remaining = remaining.saturating_sub(fetched.bytes);
            // A read also stops at the end of a segment, so a short read is not necessarily the last.
            let last = (fetched.full && covers)
                || fetched.bytes == 0
                || next >= fetched.bounds.end_for(request.isolation);

            let is_slow = options.speed == ConsumerSpeed::Slow;
            let may_pin = !is_slow && fetched.bytes >= fetched.slices.len() * SLICE_BYTES_MIN;
            let is_reading = options.speed == ConsumerSpeed::Fast;
            let pin = |slice| may_pin.then(|| self.shard.cache().pin(slice, is_reading)).flatten();
            let pins: SmallVec<[_; 8]> = fetched.slices.iter().map(pin).collect();
            let unpinned = || fetched.slices.iter().zip(&pins).filter(|(_, pin)| pin.is_none());
            let unpinned_bytes = unpinned().count() * IO_BYTES_MAX;

            // Check the budget only now, because concurrent reads would all have seen the same allowance. It does not
            // cover cache memory, of which a slice keeps a whole slab in use.
            let is_pool_memory = unpinned().all(|(slice, _)| !R::Disk::is_cache_memory(slice.chunk()));
            let may_keep = options.is_only_read && !is_slow && last && is_pool_memory;
            let keeps_all = is_first
                && (may_keep && unpinned_bytes <= self.leases.allowance_from_disk()
                    || fetched.bytes > request.bytes_max);
            lease.borrow_mut().grow(if keeps_all { unpinned_bytes } else { 0 });

            self.keep_or_copy(&fetched.slices, |index| keeps_all || pins[index].is_some(), &mut records)
                .await;
            lease.borrow_mut().cache_pins.extend(pins.into_iter().flatten());
            if last || keeps_all {
                break;
            }
        }

        Ok(PartitionReadResult {
            bounds: bounds.expect("at least one read succeeded"),
            pieces: records,
            aborted,
        })
    }

    /// Appends `slices` to `records`, with one copy for each run of slices that are not kept.
    async fn keep_or_copy(
        &self,
        slices: &[Slice<Chunk<R>>],
        is_kept: impl Fn(usize) -> bool,
        records: &mut Vec<RecordBytes<R>>,
    ) {
        let mut start = 0;
        for end in (0..slices.len()).filter(|&index| is_kept(index)).chain([slices.len()]) {
            if start < end {
                records.push(RecordBytes::Copied(self.copy_slices(&slices[start..end]).await));
            }
            records.extend(slices.get(end).cloned().map(RecordBytes::Local));
            start = end + 1;
        }
    }

    pub(super) async fn copy_slices<C: Deref<Target = [u8]>>(&self, slices: &[Slice<C>]) -> Bytes {
        let mut bytes = Vec::with_capacity(slices.iter().map(|slice| slice.len()).sum());
        for slice in slices {
            let work = self.context.begin_work();
            bytes.extend_from_slice(slice);
            self.context.end_work(work).await;
        }
        self.context.counters.record_bytes_copied.add(bytes.len() as u64);
        bytes.into()
    }
}

/// Whether compaction removed the marker of a transaction that a response lists, before the read at `from` reached it.
///
/// The response must then end at `from`. A consumer discards a producer's records until it sees the abort marker, so it
/// would skip that producer's later, committed transactions.
fn has_lost_abort_marker(listed: &[AbortedTxn], read: &[AbortedTxn], from: Offset) -> bool {
    let spanning = |all: &[AbortedTxn]| all.iter().filter(|txn| txn.first < from && from <= txn.last).count();
    spanning(read) < spanning(listed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_ends_before_a_read_that_lacks_an_awaited_abort_marker() {
        let aborted = |producer, first, last| AbortedTxn {
            producer,
            first: Offset(first),
            last: Offset(last),
            last_stable: Offset::ZERO,
        };
        let [ended, at_start, later, new] =
            [aborted(1, 2, 9), aborted(2, 4, 10), aborted(3, 9, 30), aborted(1, 10, 12)];
        let is_lost =
            |read: &[AbortedTxn]| has_lost_abort_marker(&[ended, at_start, later], read, Offset(10));

        assert!(!is_lost(&[at_start, later]));
        assert!(!is_lost(&[at_start, new, later]));
        assert!(is_lost(&[new, later]));
        assert!(is_lost(&[at_start]));
    }
}
