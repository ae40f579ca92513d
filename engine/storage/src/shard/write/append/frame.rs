//! The steps that check a batch and add it to the open journal frame.

use std::time::Duration;

use base::io::{BLOCK, Disk, IO_BYTES_MAX};
use base::record::{BatchHeader, EndMarker, HEADER_BYTES};
use base::{Now, Site, Verification, buggify};

use super::outcome::{AppendError, Appended};
use super::precedence::Work;
use super::state::{AppendState, Appender, LargeBatch};
use crate::journal::{BatchPlacement, FRAME_BYTES_MAX, Lane};
use crate::log::ProducerTable;
use crate::log::producers::{ProducerError, ProducerTally, SequenceVerdict};
use crate::partition::append::JournaledBatch;
use crate::partition::assignment::Role;
use crate::partition::hosted::Partition;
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

/// How long a moving partition or a follower may be quiesced before appends to it fail instead of waiting. A move can
/// depend on another disk or on the quorum, and a follower would stall the other partitions of its replication stream.
/// Any other pause waits only for the leader's own disk, so it is backpressure however long it lasts.
const QUIESCE_WAIT_MAX: Duration = Duration::from_millis(500);

/// Where a batch comes from, which determines how it is validated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AppendOrigin {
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

impl AppendOrigin {
    #[inline]
    fn is_local(self) -> bool {
        matches!(self, AppendOrigin::Local(..))
    }

    #[inline]
    fn purpose(self) -> AppendPurpose {
        let (AppendOrigin::Local(purpose, _) | AppendOrigin::Replication(purpose)) = self;
        purpose
    }

    #[inline]
    fn work(self) -> Work {
        if matches!(self, AppendOrigin::Local(AppendPurpose::Produce, _)) {
            Work::New
        } else {
            Work::Accepted
        }
    }
}

/// A batch that is being appended.
struct IncomingBatch<'a> {
    bytes: &'a [u8],
    header: &'a BatchHeader,
    marker: Option<EndMarker>,
    origin: AppendOrigin,
    now: Now,
    slot: u32,
    lane: Lane,
    is_large: bool,
}

impl<D: Disk> Appender<D> {
    /// Appends a batch to the open frame, unless it duplicates an earlier one.
    pub(super) fn append_to_frame(
        &self,
        state: &mut AppendState,
        table: &mut Partitions<D>,
        origin: AppendOrigin,
        now: Now,
        slot: u32,
        bytes: &[u8],
    ) -> Result<Appended, AppendError> {
        let header = BatchHeader::peek(bytes).expect("a validated batch has a header");
        let lane = self
            .journal
            .flusher
            .enter_lane(hosted(table, slot), header, now.mono)
            .ok_or(AppendError::Backpressure)?;
        let marker = header
            .attributes()
            .is_control()
            .then(|| EndMarker::read(header, &bytes[HEADER_BYTES..]))
            .flatten();
        let batch = IncomingBatch {
            bytes,
            header,
            marker,
            origin,
            now,
            slot,
            lane,
            is_large: is_large(bytes, &*self.env.disk),
        };

        self.check_memory(state, table, &batch)?;
        let partition = hosted(table, slot);
        check_writable(partition, now)?;
        if let Some(original) = self.check_sequence(partition, &batch)? {
            return Ok(original);
        }
        check_producer_limits(table, &batch)?;

        let partition = hosted(table, slot);
        let (place, is_extent) = self.place(partition, &batch)?;
        let needs_flush = partition.needs_flush(header.record_count().unsigned_abs().into());
        self.copy_to_frame(state, &batch, &place, is_extent, needs_flush)?;

        let producers_before = ProducerTally::of(partition.producers());
        let appended = self.apply_to_log(partition, &batch, &place, needs_flush);
        table.track_producers(slot, producers_before);
        if batch.is_large {
            state.large = Some(LargeBatch { slot, ticket: appended.ticket, commit: None, since: now.mono });
        }
        Ok(appended)
    }

    /// Returns backpressure that counts as congestion, unlike that of a paused partition.
    #[cold]
    pub(super) fn disk_backpressure(&self) -> AppendError {
        self.env.disk.record_backpressure();
        AppendError::Backpressure
    }

    /// Checks that the open frame can take the batch, and frees pool memory for it.
    fn check_memory(
        &self,
        state: &mut AppendState,
        table: &mut Partitions<D>,
        batch: &IncomingBatch<'_>,
    ) -> Result<(), AppendError> {
        let (disk, work, lane) = (&*self.env.disk, batch.origin.work(), batch.lane);
        // A connection that waits for memory keeps the time of its request, so read the clock.
        if state.precedence.must_wait(work, lane, || disk.now()) {
            return Err(self.disk_backpressure());
        }

        // Let a large batch join a non-empty frame beyond the usual size limit. Otherwise a steady stream of small
        // batches would starve the large batch.
        let frame_bytes = if batch.is_large { FRAME_BYTES_MAX } else { FRAME_BYTES_TARGET };
        let force_new_frame = !self.journal.frame(lane).is_empty() && buggify(Site::FrameAlone);
        if force_new_frame || !self.journal.frame(lane).fits(batch.bytes.len(), frame_bytes) {
            state.precedence.record_refused(work, Some(lane), disk.now());
            return Err(self.disk_backpressure());
        }

        let wanted = required_pool_bytes(batch.bytes, disk);
        if !batch.is_large && disk.pool_free() < wanted {
            self.buffer.evict(table, wanted - disk.pool_free(), disk);
        }
        Ok(())
    }

    /// Checks that the batch continues the log and its producer's sequence. Returns the original of a duplicate.
    fn check_sequence(
        &self,
        partition: &Partition<D>,
        batch: &IncomingBatch<'_>,
    ) -> Result<Option<Appended>, AppendError> {
        let AppendOrigin::Local(_, txn_check) = batch.origin else {
            let is_contiguous = batch.header.base_offset() == partition.log_end();
            return if is_contiguous { Ok(None) } else { Err(AppendError::NonContiguous) };
        };
        if partition.role() == Role::Follower {
            return Err(AppendError::NotLeader);
        }

        match check_producer_state(partition.producers(), batch.header, batch.marker, txn_check) {
            Ok(SequenceVerdict::Append) => Ok(None),
            Ok(SequenceVerdict::Duplicate { base_offset, last_offset, append_time }) => {
                self.env.stats().duplicates += 1;
                Ok(Some(Appended {
                    base_offset,
                    end: last_offset.plus(1),
                    log_start: partition.offsets().log_start(),
                    original_timestamp: Some(append_time),
                    // The original batch may not be durable yet, and may even be in the open frame.
                    ticket: self.journal.last_ticket_in(batch.lane),
                    leader_epoch: partition.leader_epoch(),
                }))
            }
            // This batch duplicates an older batch that may not be replicated yet, so return a retriable error.
            Err(ProducerError::Old { end, .. }) if end > partition.offsets().high_watermark() => {
                Err(AppendError::Moved)
            }
            Err(error) => Err(AppendError::Producer(error)),
        }
    }

    /// Chooses the batch's place in the log and whether it is written as an extent, if the disk has space for it.
    fn place(
        &self,
        partition: &mut Partition<D>,
        batch: &IncomingBatch<'_>,
    ) -> Result<(BatchPlacement, bool), AppendError> {
        let (bytes, header, purpose) = (batch.bytes.len(), batch.header, batch.origin.purpose());
        let plan = partition.plan(bytes, header, batch.now).map_err(|_| AppendError::LargerThanSegment {
            bytes,
            segment_bytes: partition.settings().segment_bytes,
        })?;

        if self.space.must_wait_for_space(purpose, bytes as u64) {
            return Err(AppendError::Backpressure);
        }
        if !self.space.admits(purpose, bytes as u64) {
            self.space.record_rejected_batch(purpose, bytes as u64);
            self.env.stats().appends_no_space += 1;
            return Err(AppendError::NoSpace);
        }

        let is_extent =
            partition.should_write_extent(plan.place, bytes, self.env.settings()) && !buggify(Site::NoExtent);
        self.check_journal_space(batch, is_extent)?;

        let place = BatchPlacement {
            key: partition.key(),
            generation: partition.generation(),
            leader_epoch: if batch.origin.is_local() {
                partition.leader_epoch()
            } else {
                header.leader_epoch()
            },
            base_offset: plan.base_offset,
            last_offset: plan.base_offset.plus(i64::from(header.last_offset_delta())),
            segment: plan.place.segment,
            position: u64::from(plan.place.position),
            appended_at: batch.now.wall,
        };
        Ok((place, is_extent))
    }

    /// Checks that the disk has space for another journal file, if the batch needs one.
    fn check_journal_space(&self, batch: &IncomingBatch<'_>, is_extent: bool) -> Result<(), AppendError> {
        let (bytes, purpose) = (batch.bytes.len(), batch.origin.purpose());
        // An extent leaves only its two partial blocks in the frame. One more block covers the entry's header.
        let entry_bytes = BLOCK + if is_extent { 2 * BLOCK } else { bytes };
        let growth = self.journal.capacity.growth_for(batch.lane, entry_bytes);
        if growth.is_none_or(|file_bytes| self.space.has_space_for_journal(purpose, bytes as u64, file_bytes))
        {
            return Ok(());
        }

        // In a frame of its own, the batch may need no new file.
        if !self.journal.frame(batch.lane).is_empty() {
            return Err(AppendError::Backpressure);
        }

        self.space.record_rejected_batch(purpose, bytes as u64 + growth.unwrap_or(0));
        self.env.stats().appends_no_space += 1;
        Err(AppendError::NoSpace)
    }

    /// Copies the batch, and wakes the commit workers if it is the frame's first or takes it to `frame_bytes_early`.
    fn copy_to_frame(
        &self,
        state: &mut AppendState,
        batch: &IncomingBatch<'_>,
        place: &BatchPlacement,
        is_extent: bool,
        needs_flush: bool,
    ) -> Result<(), AppendError> {
        let disk = &*self.env.disk;
        let take = |bytes: usize| match batch.is_large {
            true => Some(disk.take_outside_pool(bytes)),
            false if disk.pool_free() >= reserved_pool_bytes(disk) + bytes => disk.take(bytes),
            false => None,
        };

        let mut frame = self.journal.frame_mut(batch.lane);
        let bytes_before = frame.bytes();
        let pushed = if is_extent {
            frame.push_extent(batch.slot, place, batch.bytes, take)
        } else {
            frame.push_batch(batch.slot, place, batch.bytes, needs_flush, take)
        };
        if pushed.is_err() {
            state.precedence.record_refused(batch.origin.work(), None, disk.now());
            return Err(self.disk_backpressure());
        }

        state.precedence.record_appended(batch.origin.work(), batch.bytes.len());
        self.space.record_admitted(batch.bytes.len() as u64);
        if batch.origin.purpose().is_produced() {
            self.env.disk.record_produced();
        }
        if is_extent {
            self.env.stats().extents += 1;
            self.journal.capacity.count_extent();
        }

        let early = self.env.settings().frame_bytes_early;
        if bytes_before == 0 || bytes_before < early && frame.bytes() >= early {
            self.env.signals.commit_wakeup.notify();
        }
        Ok(())
    }

    /// Extends the log by the batch that was just copied, and offers it to the followers.
    fn apply_to_log(
        &self,
        partition: &mut Partition<D>,
        batch: &IncomingBatch<'_>,
        place: &BatchPlacement,
        needs_flush: bool,
    ) -> Appended {
        let (lane, bytes, sequence) =
            (batch.lane, batch.bytes.len(), self.journal.progress[batch.lane].sequence());
        let mut header = *batch.header;
        header.stamp(place.base_offset, place.leader_epoch);
        let journaled =
            JournaledBatch { header: &header, marker: batch.marker, place, bytes, sequence, needs_flush };
        partition.on_appended(journaled, batch.now);

        self.buffer.check_rolls(partition, place.position == 0);
        if place.position == 0 && partition.pending_rolls() > 0 {
            self.journal.capacity.count_roll();
        }

        if partition.role() == Role::Leader {
            let frame = self.journal.frame(lane);
            let (entries, ..) = frame.contents();
            partition.on_in_flight(entries.last().expect("the batch has an entry"), lane, sequence);
            self.journal.published.offer(lane, place.key);
        }
        if partition.benefits_from_reuse(self.env.settings()) {
            self.recycler.note_reuse_demand(place.key);
        }

        let mut stats = self.env.stats();
        stats.batches += 1;
        stats.records += u64::from(header.record_count().unsigned_abs());
        stats.bytes_in += bytes as u64;
        Appended {
            base_offset: place.base_offset,
            end: place.last_offset.plus(1),
            log_start: partition.offsets().log_start(),
            original_timestamp: None,
            ticket: Ticket::new(lane, sequence),
            leader_epoch: place.leader_epoch,
        }
    }
}

fn hosted<D: Disk>(table: &mut Partitions<D>, slot: u32) -> &mut Partition<D> {
    table.partition(slot).expect("a partition stays hosted during an append")
}

#[inline]
fn check_writable<D: Disk>(partition: &Partition<D>, now: Now) -> Result<(), AppendError> {
    if partition.health().is_offline() || partition.lacks_records() {
        return Err(AppendError::Offline);
    }

    let Some(since) = partition.quiescence().since() else { return Ok(()) };
    let may_time_out = partition.quiescence().is_moving() || partition.role() == Role::Follower;
    let timed_out = may_time_out && now.mono.since(since) > QUIESCE_WAIT_MAX;
    Err(if timed_out { AppendError::Moved } else { AppendError::Backpressure })
}

#[inline]
fn check_producer_limits<D: Disk>(
    table: &mut Partitions<D>,
    batch: &IncomingBatch<'_>,
) -> Result<(), AppendError> {
    let IncomingBatch { header, origin, slot, .. } = *batch;
    let producer = header.producer_id();

    if origin.is_local() && table.exceeds_open_transaction_limit(slot, header) {
        return Err(AppendError::Producer(ProducerError::TooManyOpen { producer }));
    }
    if origin.purpose().is_produced() && table.exceeds_producer_budget(slot, header, origin.is_local(), None)
    {
        return Err(AppendError::Producer(ProducerError::TooManyProducers { producer }));
    }
    Ok(())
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
pub(super) fn is_large<D: Disk>(batch: &[u8], disk: &D) -> bool {
    batch.len() > POOLED_BYTES_MAX || required_pool_bytes(batch, disk) > disk.pool_size()
}
