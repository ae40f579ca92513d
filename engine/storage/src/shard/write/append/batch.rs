//! The append path: adds a validated record batch to the open journal frame.

use std::time::Duration;

use base::io::{BLOCK, Disk, IO_BYTES_MAX};
use base::record::{BatchHeader, EndMarker, HEADER_BYTES};
use base::{LeaderEpoch, Now, Offset, PartitionKey, Site, Verification, buggify};

use super::precedence::Work;
use super::state::{AppendState, Appender, LargeBatch};
use crate::journal::{BatchPlacement, FRAME_BYTES_MAX};
use crate::log::ProducerTable;
use crate::log::producers::ProducerTally;
use crate::log::producers::{ProducerError, SequenceVerdict};
use crate::partition::append::JournaledBatch;
use crate::partition::assignment::Role;
use crate::shard::context::table::state::Partitions;
use crate::shard::disk::space::admission::AppendPurpose;
use crate::shard::write::buffer::memory::reserved_pool_bytes;
use crate::shard::write::journal::open_frame::FRAME_BYTES_TARGET;
use crate::shard::write::journal::ticket::Ticket;

/// The most buffer space that a journal frame needs for a batch written as an extent: the entry header and the
/// unaligned bytes at both ends of the batch.
const EXTENT_OVERHEAD_BYTES: usize = 4 * BLOCK;

/// Batches above this size, or too large for the buffer pool, are allocated outside the pool, one at a time. In the
/// pool they would starve other appends and reads.
const POOLED_BYTES_MAX: usize = 8 * 1024 * 1024;

/// How long a batch allocated outside the pool stays cached for readers.
const LARGE_BATCH_CACHE_TIME: Duration = Duration::from_secs(1);

/// How long a moving partition or a follower may be quiesced before appends to it fail instead of waiting. A move can
/// depend on another disk or on the quorum, and a follower would stall the other partitions of its replication stream.
/// Any other pause waits only for the leader's own disk, so it is backpressure however long it lasts.
const QUIESCE_WAIT_MAX: Duration = Duration::from_millis(500);

/// The result of a successful append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Appended {
    /// The offset of the first record. For a duplicate, this refers to the original batch.
    pub base_offset: Offset,
    /// The offset after the last record. For a duplicate, this refers to the original batch.
    pub end: Offset,
    /// The partition's log start offset.
    pub log_start: Offset,
    /// For a duplicate, the original batch's maximum timestamp in ms. With `LogAppendTime` this is its append time.
    pub original_timestamp: Option<i64>,
    /// The journal frame that must be durable before the append is acknowledged.
    pub ticket: Ticket,
    /// The leader epoch of the append. After an epoch change the batch may have been truncated.
    pub leader_epoch: LeaderEpoch,
}

/// Why a batch was rejected. No part of a rejected batch is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AppendError {
    /// Backpressure: wait for `WriteBuffer::wait_for_capacity` and retry.
    #[error("the journal buffers are full; retry the append")]
    Backpressure,
    /// The shard does not host the partition.
    #[error("the partition is not on this core")]
    UnknownPartition,
    /// The partition has moved, or is moving, to another core or broker. Clients refresh their metadata and retry
    /// (NOT_LEADER_OR_FOLLOWER).
    #[error("the partition has moved to another core or broker")]
    Moved,
    /// The journal or one of the partition's files failed, the shard is read-only, or the producer must first retry a
    /// batch that got a storage error (KAFKA_STORAGE_ERROR).
    #[error("the partition is offline")]
    Offline,
    /// The disk has too little free space (KAFKA_STORAGE_ERROR).
    #[error("the disk is nearly full")]
    NoSpace,
    /// The batch is larger than a segment (RECORD_LIST_TOO_LARGE).
    #[error("a batch of {bytes} bytes exceeds segment.bytes ({segment_bytes})")]
    LargerThanSegment {
        /// The size of the batch.
        bytes: usize,
        /// The topic's `segment.bytes`.
        segment_bytes: u32,
    },
    /// Another broker leads the partition (NOT_LEADER_OR_FOLLOWER).
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// A replicated batch does not start at the local log end offset.
    #[error("the batch does not start at the log end offset")]
    NonContiguous,
    /// The batch failed the producer's sequence, epoch or transaction checks.
    #[error(transparent)]
    Producer(ProducerError),
}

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
            return Err(self.state.borrow_mut().record_rejected_append(
                &mut self.table.borrow_mut(),
                origin,
                key,
                batch,
                AppendError::Offline,
            ));
        }
        let mut state = self.state.borrow_mut();
        let mut table = self.table.borrow_mut();
        let produced = BatchHeader::peek(batch).filter(|_| matches!(origin, AppendOrigin::Local(..)));
        let Some(slot) = table.slot(key) else {
            if let Some(header) = produced {
                state.early_rejections.insert(now.mono, key, header);
            }
            let has_moved = table.has_moved(key);
            return Err(if has_moved { AppendError::Moved } else { AppendError::UnknownPartition });
        };
        if let Some(rejected) = produced.and_then(|next| state.early_rejections.take(now.mono, key, next))
            && let Some(partition) = table.partition(slot)
        {
            partition.on_rejected(&rejected);
        }
        let appended =
            match is_large(batch, &*self.env.disk) && !self.try_evict_large_batch(&mut state, &mut table) {
                true => Err(AppendError::Backpressure),
                false => self.append_to_frame(&mut state, &mut table, origin, now, slot, batch),
            };
        match appended {
            Ok((appended, wake_commit)) => {
                drop(state);
                drop(table);
                if wake_commit {
                    self.env.signals.commit_wakeup.notify();
                }
                Ok(appended)
            }
            Err(AppendError::Backpressure) => {
                self.env.stats().appends_waited += 1;
                drop(state);
                drop(table);
                self.env.signals.writer_wakeup.notify();
                Err(AppendError::Backpressure)
            }
            Err(error @ AppendError::LargerThanSegment { .. }) => Err(error),
            Err(error) => Err(state.record_rejected_append(&mut table, origin, key, batch, error)),
        }
    }

    /// Records that a batch was rejected with a retriable error, so that the producer's later batches cannot overtake
    /// the retry.
    pub fn record_rejected_batch(&self, key: PartitionKey, header: &BatchHeader) {
        let mut table = self.table.borrow_mut();
        if let Some(slot) = table.slot(key)
            && let Some(partition) = table.partition(slot)
        {
            partition.on_rejected(header);
        } else {
            self.state.borrow_mut().early_rejections.insert(self.clock.now().mono, key, header);
        }
    }

    /// Rejects a producer's batch as if this disk were full, and returns the error for the producer.
    #[must_use]
    pub fn reject_for_lack_of_space(&self, key: PartitionKey, batch: &[u8]) -> AppendError {
        self.env.stats().appends_no_space += 1;
        let origin = AppendOrigin::Local(AppendPurpose::Produce, TxnCheck::None);
        let table = &mut *self.table.borrow_mut();
        self.state.borrow_mut().record_rejected_append(table, origin, key, batch, AppendError::NoSpace)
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

    /// Appends the batch to the open frame. The returned flag says whether to wake the commit workers: the frame got
    /// its first batch or has just reached `frame_bytes_early`.
    fn append_to_frame(
        &self,
        state: &mut AppendState,
        table: &mut Partitions<D>,
        origin: AppendOrigin,
        now: Now,
        slot: u32,
        batch: &[u8],
    ) -> Result<(Appended, bool), AppendError> {
        let (settings, disk) = (self.env.settings(), &*self.env.disk);
        let (large, reserve, wanted) =
            (is_large(batch, disk), reserved_pool_bytes(disk), required_pool_bytes(batch, disk));
        let partition = table.partition(slot).expect("by_key contains only hosted partitions");
        let header = BatchHeader::peek(batch).expect("a validated batch has a header");
        let lane =
            self.journal.flusher.enter_lane(partition, header, now.mono).ok_or(AppendError::Backpressure)?;

        let work = if matches!(origin, AppendOrigin::Local(AppendPurpose::Produce, _)) {
            Work::New
        } else {
            Work::Accepted
        };
        // A connection that waits for memory keeps the time of its request, so read the clock.
        if state.precedence.must_wait(work, lane, || disk.now()) {
            return Err(AppendError::Backpressure);
        }

        // Let a large batch join a non-empty frame beyond the usual size limit. Otherwise a steady stream of small
        // batches would starve the large batch.
        let frame_bytes = if large { FRAME_BYTES_MAX } else { FRAME_BYTES_TARGET };
        let force_new_frame = !self.journal.frame(lane).is_empty() && buggify(Site::FrameAlone);
        if force_new_frame || !self.journal.frame(lane).fits(batch.len(), frame_bytes) {
            state.precedence.record_refused(work, Some(lane), disk.now());
            return Err(AppendError::Backpressure);
        }
        if !large && disk.pool_free() < wanted {
            self.buffer.evict(table, wanted - disk.pool_free(), disk);
        }
        let too_many_transactions =
            matches!(origin, AppendOrigin::Local(..)) && table.exceeds_open_transaction_limit(slot, header);
        let sequence = self.journal.progress[lane].sequence();
        let open_is_empty = self.journal.frame(lane).is_empty();
        let bytes_before = self.journal.frame(lane).bytes();
        let partition = table.partition(slot).expect("by_key contains only hosted partitions");
        if partition.health().is_offline() || partition.lacks_records() {
            return Err(AppendError::Offline);
        }
        if let Some(since) = partition.quiescence().since() {
            let may_time_out = partition.quiescence().is_moving() || partition.role() == Role::Follower;
            let timed_out = may_time_out && now.mono.since(since) > QUIESCE_WAIT_MAX;
            return Err(if timed_out { AppendError::Moved } else { AppendError::Backpressure });
        }
        let end = match header.attributes().is_control() {
            true => EndMarker::read(header, &batch[HEADER_BYTES..]),
            false => None,
        };
        let log_start = partition.offsets().log_start();
        let (purpose, leader_epoch, verdict) = match origin {
            AppendOrigin::Local(..) if partition.role() == Role::Follower => {
                return Err(AppendError::NotLeader);
            }
            AppendOrigin::Local(purpose, txn_check) => {
                let verdict =
                    check_producer_state(partition.producers(), header, end, txn_check).map_err(|error| {
                        match error {
                            // This batch duplicates an older batch that may not be replicated yet, so return a
                            // retriable error.
                            ProducerError::Old { end, .. } if end > partition.offsets().high_watermark() => {
                                AppendError::Moved
                            }
                            error => AppendError::Producer(error),
                        }
                    })?;
                (purpose, partition.leader_epoch(), verdict)
            }
            AppendOrigin::Replication(_) if header.base_offset() != partition.log_end() => {
                return Err(AppendError::NonContiguous);
            }
            AppendOrigin::Replication(purpose) => (purpose, header.leader_epoch(), SequenceVerdict::Append),
        };
        match verdict {
            SequenceVerdict::Append if too_many_transactions => {
                let producer = header.producer_id();
                return Err(AppendError::Producer(ProducerError::TooManyOpen { producer }));
            }
            SequenceVerdict::Append => {}
            SequenceVerdict::Duplicate { base_offset, last_offset, append_time } => {
                self.env.stats().duplicates += 1;
                // The original batch may not be durable yet, and may even be in the open frame, so wait for the
                // lane's last frame.
                let ticket = self.journal.last_ticket_in(lane);
                let original_timestamp = Some(append_time);
                let end = last_offset.plus(1);
                return Ok((
                    Appended { base_offset, end, log_start, original_timestamp, ticket, leader_epoch },
                    false,
                ));
            }
        }
        let is_leader = matches!(origin, AppendOrigin::Local(..));
        if purpose.is_produced() && table.exceeds_producer_budget(slot, header, is_leader) {
            let refusal = ProducerError::TooManyProducers { producer: header.producer_id() };
            return Err(AppendError::Producer(refusal));
        }
        let partition = table.partition(slot).expect("by_key contains only hosted partitions");
        let plan = partition.plan(batch.len(), header, now).map_err(|_| {
            let segment_bytes = partition.settings().segment_bytes;
            AppendError::LargerThanSegment { bytes: batch.len(), segment_bytes }
        })?;
        if self.space.must_wait_for_space(purpose, batch.len() as u64) {
            return Err(AppendError::Backpressure);
        }
        if !self.space.admits(purpose, batch.len() as u64) {
            self.env.stats().appends_no_space += 1;
            return Err(AppendError::NoSpace);
        }
        let place = BatchPlacement {
            key: partition.key(),
            generation: partition.generation(),
            leader_epoch,
            base_offset: plan.base_offset,
            last_offset: plan.base_offset.plus(i64::from(header.last_offset_delta())),
            segment: plan.place.segment,
            position: u64::from(plan.place.position),
            appended_at: now.wall,
        };
        let records = header.record_count().unsigned_abs();
        let extent =
            partition.should_write_extent(plan.place, batch.len(), settings) && !buggify(Site::NoExtent);
        // An extent leaves only its two partial blocks in the frame. One more block covers the entry's header.
        let entry_bytes = BLOCK + if extent { 2 * BLOCK } else { batch.len() };
        if let Some(file_bytes) = self.journal.capacity.growth_for(lane, entry_bytes)
            && !self.space.has_space_for_journal(purpose, batch.len() as u64, file_bytes)
        {
            // In a frame of its own, the batch may need no new file.
            if !open_is_empty {
                return Err(AppendError::Backpressure);
            }
            self.space.record_rejection(purpose);
            self.env.stats().appends_no_space += 1;
            return Err(AppendError::NoSpace);
        }
        let flush = partition.needs_flush(u64::from(records));
        let take = |bytes: usize| match large {
            true => Some(disk.take_outside_pool(bytes)),
            false if disk.pool_free() >= reserve + bytes => disk.take(bytes),
            false => None,
        };
        let pushed = if extent {
            self.journal.frame_mut(lane).push_extent(slot, &place, batch, take)
        } else {
            self.journal.frame_mut(lane).push_batch(slot, &place, batch, flush, take)
        };
        if pushed.is_err() {
            state.precedence.record_refused(work, None, disk.now());
            return Err(AppendError::Backpressure);
        }
        state.precedence.record_appended(work, batch.len());
        self.space.record_admitted(batch.len() as u64);
        if extent {
            self.env.stats().extents += 1;
            self.journal.capacity.count_extent();
        }
        let ticket = Ticket::new(lane, sequence);
        if large {
            state.large = Some(LargeBatch { slot, ticket, commit: None, since: now.mono });
        }
        let partition = table.partition(slot).expect("the partition is still hosted");
        let mut stamped = *header;
        stamped.stamp(place.base_offset, place.leader_epoch);
        let producers_before = ProducerTally::of(partition.producers());
        let journaled = JournaledBatch {
            header: &stamped,
            marker: end,
            place: &place,
            bytes: batch.len(),
            sequence,
            needs_flush: flush,
        };
        partition.on_appended(journaled, now);
        if partition.benefits_from_reuse(settings) {
            self.recycler.note_reuse_demand(partition.key());
        }
        table.track_producers(slot, producers_before);
        {
            let mut stats = self.env.stats();
            stats.batches += 1;
            stats.records += u64::from(records);
            stats.bytes_in += batch.len() as u64;
        }
        let early = settings.frame_bytes_early;
        let wake_commit =
            open_is_empty || (bytes_before < early && self.journal.frame(lane).bytes() >= early);
        let (base_offset, end) = (place.base_offset, place.last_offset.plus(1));
        Ok((
            Appended { base_offset, end, log_start, original_timestamp: None, ticket, leader_epoch },
            wake_commit,
        ))
    }
}

impl AppendState {
    /// Remembers a refused batch that may be retried, and returns the error for its producer.
    fn record_rejected_append<D: Disk>(
        &mut self,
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
            AppendError::NoSpace
            | AppendError::Offline
            | AppendError::Producer(ProducerError::TooManyProducers { .. }) => {
                self.storage_refusals.note(key, partition.producers(), header);
                error
            }
            // The mark blocks its producer until it is taken, so an outdated storage refusal must not hide it.
            AppendError::Producer(ProducerError::OutOfOrder { producer, .. })
                if partition.take_interruption(producer) =>
            {
                AppendError::NotLeader
            }
            AppendError::Producer(ProducerError::OutOfOrder { .. })
                if self.storage_refusals.blocks(key, partition.producers(), header) =>
            {
                AppendError::Offline
            }
            _ => error,
        }
    }
}

/// Where a batch comes from, which determines how it is validated.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AppendOrigin {
    /// A client or coordinator appends to a partition that this broker leads.
    Local(AppendPurpose, TxnCheck),
    /// The leader on another broker has already validated the batch and assigned its offsets.
    Replication(AppendPurpose),
}

/// The transaction check to apply to an append.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TxnCheck {
    /// Only the usual producer state checks apply.
    None,
    /// The coordinator has verified the transaction, which must not have ended since.
    Verified(Verification),
    /// The batch is a transaction marker written under this `transaction.version`.
    Marker(i8),
}

/// Validates a batch on the leader against the partition's producer state.
#[inline]
fn check_producer_state(
    producers: &ProducerTable,
    header: &BatchHeader,
    end: Option<EndMarker>,
    txn_check: TxnCheck,
) -> Result<SequenceVerdict, ProducerError> {
    if let (Some(end), TxnCheck::Marker(version)) = (end, txn_check) {
        return producers.check_marker(header, end, version).map(|()| SequenceVerdict::Append);
    }
    let verdict = producers.check(header)?;
    let producer = header.producer_id();
    match txn_check {
        TxnCheck::Verified(Verification::After { marker, coordinator_epoch })
            if verdict == SequenceVerdict::Append
                && producers.has_ended_since(producer, marker, coordinator_epoch) =>
        {
            Err(ProducerError::Unverified { producer })
        }
        _ => Ok(verdict),
    }
}

/// The free pool bytes needed to append `batch`: its frame buffers, an extent's head and tail, and the reserve.
fn required_pool_bytes<D: Disk>(batch: &[u8], disk: &D) -> usize {
    (batch.len() + BLOCK).next_multiple_of(IO_BYTES_MAX) + EXTENT_OVERHEAD_BYTES + reserved_pool_bytes(disk)
}

/// Whether a batch is allocated outside the buffer pool.
fn is_large<D: Disk>(batch: &[u8], disk: &D) -> bool {
    batch.len() > POOLED_BYTES_MAX || required_pool_bytes(batch, disk) > disk.pool_size()
}
