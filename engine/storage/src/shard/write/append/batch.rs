//! The entry points of the append path, which find the partition and remember rejected batches.

use std::time::Duration;

use base::io::Disk;
use base::record::BatchHeader;
use base::{Now, PartitionKey};

use super::frame::{AppendOrigin, TxnCheck, is_large};
use super::outcome::{AppendError, Appended};
use super::state::{AppendState, Appender};
use crate::log::producers::ProducerError;
use crate::shard::context::table::state::Partitions;
use crate::shard::disk::space::admission::AppendPurpose;

/// How long a batch allocated outside the pool stays cached for readers.
const LARGE_BATCH_CACHE_TIME: Duration = Duration::from_secs(1);

impl<D: Disk> Appender<D> {
    /// Appends exactly one producer batch that has passed `record::validate`. The bytes are copied once, into the
    /// journal frame or its extent buffers. The batch is not visible before [`Appended::ticket`] is durable.
    ///
    /// # Errors
    /// See [`AppendError`]. [`AppendError::Backpressure`] leaves the partition unchanged.
    pub fn append(&self, now: Now, key: PartitionKey, batch: &[u8]) -> Result<Appended, AppendError> {
        self.append_for(AppendPurpose::Produce, now, key, batch)
    }

    /// Like [`Appender::append`], but `purpose` decides whether the batch may use reserved disk space.
    ///
    /// # Errors
    /// See [`AppendError`].
    pub fn append_for(
        &self,
        purpose: AppendPurpose,
        now: Now,
        key: PartitionKey,
        batch: &[u8],
    ) -> Result<Appended, AppendError> {
        self.append_with_origin(AppendOrigin::Local(purpose, TxnCheck::None), now, key, batch)
    }

    /// Like [`Appender::append_for`], with an additional transaction check.
    pub(super) fn append_with_txn_check(
        &self,
        purpose: AppendPurpose,
        txn_check: TxnCheck,
        now: Now,
        key: PartitionKey,
        batch: &[u8],
    ) -> Result<Appended, AppendError> {
        self.append_with_origin(AppendOrigin::Local(purpose, txn_check), now, key, batch)
    }

    /// Appends one batch replicated from the leader, keeping its offsets and leader epoch. The caller
    /// must have verified the checksum.
    ///
    /// # Errors
    /// Those of [`Appender::append`], and [`AppendError::NonContiguous`].
    pub fn append_as_follower(
        &self,
        purpose: AppendPurpose,
        now: Now,
        key: PartitionKey,
        batch: &[u8],
    ) -> Result<Appended, AppendError> {
        self.append_with_origin(AppendOrigin::Replication(purpose), now, key, batch)
    }

    fn append_with_origin(
        &self,
        origin: AppendOrigin,
        now: Now,
        key: PartitionKey,
        batch: &[u8],
    ) -> Result<Appended, AppendError> {
        self.clock.set_now(now);
        if self.health.is_offline() || self.health.is_draining() || self.env.settings().read_only {
            return Err(record_rejected_append(
                &mut self.table.borrow_mut(),
                origin,
                key,
                batch,
                AppendError::Offline,
            ));
        }
        let mut state = self.state.borrow_mut();
        let mut table = self.table.borrow_mut();
        let Some(slot) = table.slot(key) else {
            let has_moved = table.has_moved(key);
            return Err(if has_moved { AppendError::Moved } else { AppendError::UnknownPartition });
        };

        let appended =
            match is_large(batch, &*self.env.disk) && !self.try_evict_large_batch(&mut state, &mut table) {
                true => Err(self.disk_backpressure()),
                false => self.append_to_frame(&mut state, &mut table, origin, now, slot, batch),
            };
        match appended {
            Ok(appended) => Ok(appended),
            Err(AppendError::Backpressure) => {
                self.env.stats().appends_waited += 1;
                drop(state);
                drop(table);
                self.env.signals.writer_wakeup.notify();
                Err(AppendError::Backpressure)
            }
            Err(error @ AppendError::LargerThanSegment { .. }) => Err(error),
            Err(error) => Err(record_rejected_append(&mut table, origin, key, batch, error)),
        }
    }

    /// Records that a batch was rejected with a retriable error, so that the producer's later batches cannot overtake
    /// the retry. Does nothing if the partition is not open; the producer's connection keeps the order then.
    pub fn record_rejected_batch(&self, key: PartitionKey, header: &BatchHeader) {
        let mut table = self.table.borrow_mut();
        if let Some(slot) = table.slot(key)
            && let Some(partition) = table.partition(slot)
        {
            partition.on_rejected(header);
        }
    }

    /// Returns whether the partition is open and cannot tell which sequence number the batch's producer sends next.
    #[must_use]
    pub fn accepts_any_sequence(&self, key: PartitionKey, header: &BatchHeader) -> bool {
        self.table
            .borrow()
            .by_key(key)
            .is_some_and(|partition| partition.producers().accepts_any_sequence(header))
    }

    /// Rejects a producer's batch as if this disk were full, and returns the error for the producer.
    #[must_use]
    pub fn reject_for_lack_of_space(&self, key: PartitionKey, batch: &[u8]) -> AppendError {
        self.env.stats().appends_no_space += 1;
        let origin = AppendOrigin::Local(AppendPurpose::Produce, TxnCheck::None);
        let table = &mut *self.table.borrow_mut();
        record_rejected_append(table, origin, key, batch, AppendError::NoSpace)
    }

    /// Tries to evict the last batch that was allocated outside the buffer pool, and returns whether another such
    /// batch may be accepted. Readers may still hold the evicted batch's buffers. If the batch is not in its segment
    /// yet, this schedules the write.
    fn try_evict_large_batch(&self, state: &mut AppendState, table: &mut Partitions<D>) -> bool {
        let Some(last) = &mut state.large else { return true };
        if !self.journal.durable().covers(last.ticket) {
            return false;
        }
        let (slot, commit) = (last.slot, *last.commit.get_or_insert(self.journal.commits()));
        // An offline partition cannot evict its large batch, but count it as evicted. Memory stays bounded, because
        // the partition accepts no further appends.
        let evicted = table.partition(slot).is_none_or(|p| p.evict_tail(commit) || p.health().is_offline());
        if evicted {
            state.large = None;
        } else {
            self.buffer.mark_write_due(table, slot);
        }
        evicted
    }

    /// Evicts the last batch allocated outside the pool once it is older than [`LARGE_BATCH_CACHE_TIME`].
    pub(in crate::shard) fn expire_large_batch(&self, now: Now) {
        let mut state = self.state.borrow_mut();
        let mut table = self.table.borrow_mut();
        if state.large.is_some_and(|last| now.mono.since(last.since) > LARGE_BATCH_CACHE_TIME) {
            self.try_evict_large_batch(&mut state, &mut table);
        }
    }
}

/// Remembers a refused batch that may be retried, and returns the error for its producer.
fn record_rejected_append<D: Disk>(
    table: &mut Partitions<D>,
    origin: AppendOrigin,
    key: PartitionKey,
    batch: &[u8],
    error: AppendError,
) -> AppendError {
    let partition = table.slot(key).and_then(|slot| table.partition(slot));
    let (AppendOrigin::Local(..), Some(partition), Some(header)) =
        (origin, partition, BatchHeader::peek(batch))
    else {
        return error;
    };

    partition.on_rejected(header);
    match error {
        AppendError::Producer(ProducerError::OutOfOrder { producer, .. })
            if partition.take_interruption(producer) =>
        {
            AppendError::NotLeader
        }
        _ => error,
    }
}
