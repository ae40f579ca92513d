//! Append: from a checked batch to its place in the open frame.

use std::time::Duration;

use super::large::Large;
use super::settings::ShardSettings;
use super::state::{Shard, State};
use super::ticket::Ticket;
use crate::base::{LeaderEpoch, Now, Offset, PartitionKey, Site, Verification, buggify};
use crate::io::{BLOCK, Disk, IO_BYTES_MAX, WRITER_SHARE};
use crate::journal::{BatchPlace, FRAME_BYTES_MAX};
use crate::log::ProducerTable;
use crate::log::producers::{ProducerError, Verdict};
use crate::partition::assignment::Role;
use crate::partition::hosted::Rest;
use crate::record::{BatchHeader, EndMarker, HEADER_BYTES};
use crate::shard::health::space::Purpose;
use crate::shard::reads::room::READ_ROOM_SHARE;

/// The open frame is closed to further batches above this many bytes: a longer write would delay
/// the acknowledgement of everything in it. A single larger batch still gets a frame of its own.
pub(super) const FRAME_BYTES_TARGET: usize = 2 * 1024 * 1024;

/// What a frame needs at most for the header and both ends of an extent, in a buffer of its own.
const ENDS_BYTES: usize = 4 * BLOCK;

/// Batches above this many bytes, and those that the pool could never hold, get memory beside it, one at a time: in
/// the pool they would take it from everybody else.
const POOLED_BYTES_MAX: usize = 8 * 1024 * 1024;

/// How long a batch that has memory beside the pool stays in it for readers, once it is written.
const LARGE_STAYS: Duration = Duration::from_secs(1);

/// An append waits for so long at most for a partition that stands still.
const REST_WAIT_MAX: Duration = Duration::from_millis(500);

/// An accepted batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Appended {
    /// The first record's offset; a duplicate's is the original's.
    pub base_offset: Offset,
    /// The offset after its last record; a duplicate's is the original's.
    pub end: Offset,
    /// The partition's log start offset.
    pub log_start: Offset,
    /// A duplicate's: the original's largest timestamp, ms, which is when it was appended if the broker stamps records.
    pub first_time: Option<i64>,
    /// Its frame: what it promises holds once that is durable.
    pub ticket: Ticket,
    /// Under which it was taken. Once there is another one, it may be gone.
    pub leader_epoch: LeaderEpoch,
}

/// Why a batch was not accepted. Nothing of it was kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AppendError {
    /// No memory now: wait for [`Shard::room`] and try again.
    #[error("no memory for the journal now")]
    NoRoom,
    /// The shard does not host it.
    #[error("the partition is not on this core")]
    UnknownPartition,
    /// Another core has it now, or soon, or another broker: clients look again (NOT_LEADER_OR_FOLLOWER).
    #[error("the partition is not led on this core any more")]
    Moved,
    /// The core's journal or the partition's disk failed, the shard is read only, or the producer must first retry a batch that
    /// got a storage error (KAFKA_STORAGE_ERROR).
    #[error("the partition is offline")]
    Offline,
    /// There is too little space on the disk (KAFKA_STORAGE_ERROR).
    #[error("the disk is nearly full")]
    NoSpace,
    /// The batch is larger than a segment (RECORD_LIST_TOO_LARGE).
    #[error("a batch of {bytes} bytes does not fit a segment of {segment_bytes}")]
    LargerThanSegment {
        /// The batch.
        bytes: usize,
        /// `segment.bytes`.
        segment_bytes: u32,
    },
    /// Another broker leads the partition (NOT_LEADER_OR_FOLLOWER).
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// A leader's batch that does not follow what is here.
    #[error("the batch does not follow the end of the log")]
    NotNext,
    /// An idempotent producer's batch that cannot be next.
    #[error(transparent)]
    Producer(ProducerError),
}

impl<D: Disk> Shard<D> {
    /// Appends exactly one record batch of a producer that `record::validate` has passed. Its bytes are copied
    /// once, into the journal frame and the blocks of its extent; nothing is visible before [`Appended::ticket`] is durable.
    ///
    /// # Errors
    /// See [`AppendError`]. After [`AppendError::NoRoom`] nothing has changed.
    pub fn append(&self, now: Now, key: PartitionKey, batch: &[u8]) -> Result<Appended, AppendError> {
        self.append_for(Purpose::Produce, now, key, batch)
    }

    /// As [`Shard::append`], for someone who is not necessarily a producer.
    ///
    /// # Errors
    /// As there.
    pub fn append_for(
        &self,
        purpose: Purpose,
        now: Now,
        key: PartitionKey,
        batch: &[u8],
    ) -> Result<Appended, AppendError> {
        self.take_batch(Whose::Here(purpose, Let::In), now, key, batch)
    }

    /// As [`Shard::append`], for a batch that somebody has to let in first.
    pub(super) fn append_if(
        &self,
        purpose: Purpose,
        allowed: Let,
        now: Now,
        key: PartitionKey,
        batch: &[u8],
    ) -> Result<Appended, AppendError> {
        self.take_batch(Whose::Here(purpose, allowed), now, key, batch)
    }

    /// Appends one record batch as the partition's leader has it: with its offsets and its epoch, and for what it took it. The caller
    /// has looked at its checksum.
    ///
    /// # Errors
    /// As [`Shard::append`], and [`AppendError::NotNext`].
    pub fn append_copy(
        &self,
        purpose: Purpose,
        now: Now,
        key: PartitionKey,
        batch: &[u8],
    ) -> Result<Appended, AppendError> {
        self.take_batch(Whose::Leaders(purpose), now, key, batch)
    }

    fn take_batch(
        &self,
        whose: Whose,
        now: Now,
        key: PartitionKey,
        batch: &[u8],
    ) -> Result<Appended, AppendError> {
        let inner = &self.inner;
        inner.now.set(now);
        if inner.is_offline() || inner.draining.get() || inner.settings.read_only {
            return Err(inner.state.borrow_mut().refuse(whose, key, batch, AppendError::Offline));
        }
        let mut guard = inner.state.borrow_mut();
        let state = &mut *guard;
        let Some(slot) = state.slot(key) else {
            let has_left = state.left.contains_key(&key);
            return Err(if has_left { AppendError::Moved } else { AppendError::UnknownPartition });
        };
        let appended = match is_large(batch, &inner.disk) && !state.large_has_left(inner.durable.get()) {
            true => Err(AppendError::NoRoom),
            false => state.append(whose, now, slot, batch, &inner.settings, &inner.disk),
        };
        match appended {
            Ok((appended, due)) => {
                drop(guard);
                if due {
                    inner.work.notify();
                }
                Ok(appended)
            }
            Err(AppendError::NoRoom) => {
                state.stats.appends_waited += 1;
                drop(guard);
                inner.written.notify();
                Err(AppendError::NoRoom)
            }
            Err(error @ AppendError::LargerThanSegment { .. }) => Err(error),
            Err(error) => Err(state.refuse(whose, key, batch, error)),
        }
    }

    /// A client's batch is refused, and may come again: what its producer has sent behind it must not come before it.
    pub fn refuse(&self, key: PartitionKey, header: &BatchHeader) {
        let mut state = self.inner.state.borrow_mut();
        if let Some(slot) = state.slot(key)
            && let Some(partition) = state.partition(slot)
        {
            partition.producers.refuse(header);
        }
    }

    /// Waits until an append that found no room may find some: after the next seal, write, or tick.
    /// Call it right after the append, without an await between.
    pub async fn room(&self) {
        let wait = self.inner.room.wait();
        if !self.inner.is_offline() {
            wait.await;
        }
    }
}

/// Who has decided on a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Whose {
    /// This broker, which leads.
    Here(Purpose, Let),
    /// The leader, on another broker.
    Leaders(Purpose),
}

/// What a transaction has to do with an append.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Let {
    /// Nothing that was not looked at before.
    In,
    /// Its coordinator has confirmed it.
    Verified(Verification),
    /// It ends, under this `transaction.version`.
    End(i8),
}

/// What to do with a batch that comes from this broker.
fn judge(
    producers: &ProducerTable,
    header: &BatchHeader,
    end: Option<EndMarker>,
    allowed: Let,
) -> Result<Verdict, ProducerError> {
    if let (Some(end), Let::End(version)) = (end, allowed) {
        return producers.check_marker(header, end, version).map(|()| Verdict::Append);
    }
    let verdict = producers.check(header)?;
    let producer = header.producer_id();
    match allowed {
        Let::Verified(Verification::After { marker, coordinator_epoch })
            if verdict == Verdict::Append
                && producers.has_ended_since(producer, marker, coordinator_epoch) =>
        {
            Err(ProducerError::Unverified { producer })
        }
        _ => Ok(verdict),
    }
}

/// Bytes of pool that appends do not touch, so that the writer can always empty what they fill.
fn reserve<D: Disk>(disk: &D) -> usize {
    disk.pool_size() / WRITER_SHARE + disk.pool_size() / READ_ROOM_SHARE
}

/// Enough of the pool for whatever buffers the frame will ask for, and the ends of an extent.
fn wanted<D: Disk>(batch: &[u8], disk: &D) -> usize {
    (batch.len() + BLOCK).next_multiple_of(IO_BYTES_MAX) + ENDS_BYTES + reserve(disk)
}

/// Whether a batch gets memory beside the pool.
fn is_large<D: Disk>(batch: &[u8], disk: &D) -> bool {
    batch.len() > POOLED_BYTES_MAX || wanted(batch, disk) > disk.pool_size()
}

impl<D: Disk> State<D> {
    /// Remembers a refused batch that may be retried, and returns the error for its producer.
    fn refuse(&mut self, whose: Whose, key: PartitionKey, batch: &[u8], error: AppendError) -> AppendError {
        let partition = self.slot(key).and_then(|slot| self.partitions[slot as usize].as_deref_mut());
        let (Whose::Here(..), Some(partition), Some(header)) = (whose, partition, BatchHeader::peek(batch))
        else {
            return error;
        };
        partition.producers.refuse(header);
        match error {
            AppendError::NoSpace | AppendError::Offline => {
                self.storage_refusals.note(key, &partition.producers, header);
                error
            }
            AppendError::Producer(ProducerError::OutOfOrder { .. })
                if self.storage_refusals.blocks(key, &partition.producers, header) =>
            {
                AppendError::Offline
            }
            _ => error,
        }
    }

    /// Whether the last batch with memory beside the pool has left it, up to readers. If it was not written yet, that
    /// is due now.
    fn large_has_left(&mut self, durable: u64) -> bool {
        let Some(last) = self.large else { return true };
        if last.sequence > durable {
            return false;
        }
        // One that cannot be written stays, and its partition takes no other.
        let left = self.partition(last.slot).is_none_or(|p| p.tail.evict(last.sequence) || p.offline);
        if left {
            self.large = None;
        } else {
            self.mark_ripe(last.slot);
        }
        left
    }

    /// Lets go of such a batch that nobody has followed for a while.
    pub(super) fn drop_large(&mut self, durable: u64, now: Now) {
        if self.large.is_some_and(|last| now.mono.since(last.since) > LARGE_STAYS) {
            self.large_has_left(durable);
        }
    }

    /// Also says whether the commit must look at the open frame: it got its first batch, or holds
    /// `frame_bytes_early` now.
    fn append(
        &mut self,
        whose: Whose,
        now: Now,
        slot: u32,
        batch: &[u8],
        settings: &ShardSettings,
        disk: &D,
    ) -> Result<(Appended, bool), AppendError> {
        let (large, reserve, wanted) = (is_large(batch, disk), reserve(disk), wanted(batch, disk));
        // A large one goes with what the open frame holds: else it would wait for ever beside many small ones.
        let frame_bytes = if large { FRAME_BYTES_MAX } else { FRAME_BYTES_TARGET };
        let alone = !self.frame.is_empty() && buggify(Site::FrameAlone);
        if alone || !self.frame.fits(batch.len(), frame_bytes) {
            return Err(AppendError::NoRoom);
        }
        if !large && disk.pool_free() < wanted {
            self.evict(wanted - disk.pool_free(), disk);
        }
        let header = BatchHeader::peek(batch).expect("a validated batch has a header");
        let is_crowded = matches!(whose, Whose::Here(..)) && self.is_crowded(slot, header);
        let sequence = self.sequence;
        let open_is_empty = self.frame.is_empty();
        let bytes_before = self.frame.bytes();
        let partition =
            self.partitions[slot as usize].as_deref_mut().expect("by_key names hosted partitions");
        if partition.offline || partition.fenced {
            return Err(AppendError::Offline);
        }
        if let Rest::Begun { since, .. } = partition.rest {
            let is_long = now.mono.since(since) > REST_WAIT_MAX;
            return Err(if is_long { AppendError::Moved } else { AppendError::NoRoom });
        }
        let end = match header.attributes().is_control() {
            true => EndMarker::read(header, &batch[HEADER_BYTES..]),
            false => None,
        };
        let log_start = partition.ends.log_start();
        let (purpose, leader_epoch, verdict) = match whose {
            Whose::Here(..) if partition.role == Role::Follows => return Err(AppendError::NotLeader),
            Whose::Here(purpose, allowed) => {
                let verdict =
                    judge(&partition.producers, header, end, allowed).map_err(|error| match error {
                        // Other replicas may lack it yet: it is asked for again.
                        ProducerError::Old { end, .. } if end > partition.ends.high_watermark() => {
                            AppendError::Moved
                        }
                        error => AppendError::Producer(error),
                    })?;
                (purpose, partition.leader_epoch, verdict)
            }
            Whose::Leaders(_) if header.base_offset() != partition.log_end() => {
                return Err(AppendError::NotNext);
            }
            // What its reserve is kept for on the leader's disk is kept for here too.
            Whose::Leaders(purpose) => (purpose, header.leader_epoch(), Verdict::Append),
        };
        match verdict {
            Verdict::Append if is_crowded => {
                let producer = header.producer_id();
                return Err(AppendError::Producer(ProducerError::TooManyOpen { producer }));
            }
            Verdict::Append => {}
            Verdict::Duplicate { base_offset, last_offset, append_time } => {
                self.stats.duplicates += 1;
                // The original may still be in flight: its frame is the open one at the latest.
                let ticket = Ticket(if open_is_empty { sequence - 1 } else { sequence });
                let first_time = Some(append_time);
                let end = last_offset.plus(1);
                return Ok((
                    Appended { base_offset, end, log_start, first_time, ticket, leader_epoch },
                    false,
                ));
            }
        }
        let plan = partition.plan(batch.len(), header, now).map_err(|_| {
            let segment_bytes = partition.settings.segment_bytes;
            AppendError::LargerThanSegment { bytes: batch.len(), segment_bytes }
        })?;
        if !self.health.admits(purpose, batch.len() as u64) {
            self.stats.appends_no_space += 1;
            return Err(AppendError::NoSpace);
        }
        let place = BatchPlace {
            key: partition.key,
            generation: partition.generation,
            leader_epoch,
            base_offset: plan.base_offset,
            last_offset: plan.base_offset.plus(i64::from(header.last_offset_delta())),
            segment: plan.place.segment,
            position: u64::from(plan.place.position),
            appended_at: now.wall,
        };
        let records = header.record_count().unsigned_abs();
        let extent = partition.takes_extent(plan.place, batch.len(), settings) && !buggify(Site::NoExtent);
        let flush = partition.needs_flush(u64::from(records));
        let take = |bytes: usize| match large {
            true => Some(disk.take_beside(bytes)),
            false if disk.pool_free() >= reserve + bytes => disk.take(bytes),
            false => None,
        };
        let pushed = if extent {
            self.frame.push_extent(slot, &place, batch, partition.share.usual(), take)
        } else {
            self.frame.push_batch(slot, &place, batch, flush, take)
        };
        if pushed.is_err() {
            return Err(AppendError::NoRoom);
        }
        self.health.spend_space(batch.len() as u64);
        self.stats.extents += u64::from(extent);
        self.journal.extents += u32::from(extent);
        if large {
            self.large = Some(Large { slot, sequence, since: now.mono });
        }
        let partition = self.partitions[slot as usize].as_deref_mut().expect("still hosted");
        let mut stamped = *header;
        stamped.stamp(place.base_offset, place.leader_epoch);
        let (known, open) = (partition.producers.len(), partition.producers.open_len());
        partition.appended((&stamped, end), &place, flush, now);
        let more = partition.producers.len().saturating_sub(known);
        let opened = partition.producers.open_len().saturating_sub(open);
        partition.told_in = sequence;
        partition.share.add(sequence, batch.len() as u32);
        if partition.gains_by_reuse(settings) {
            self.segments.taker = Some(partition.key);
        }
        partition.taken.0 += batch.len() as u64;
        partition.taken.1 += u64::from(records);
        self.remember_producers(more, opened);
        self.stats.batches += 1;
        self.stats.records += u64::from(records);
        self.stats.bytes_in += batch.len() as u64;
        let ticket = Ticket(sequence);
        let early = self.early_bytes(settings.frame_bytes_early);
        let due = open_is_empty || (bytes_before < early && self.frame.bytes() >= early);
        let (base_offset, end) = (place.base_offset, place.last_offset.plus(1));
        Ok((Appended { base_offset, end, log_start, first_time: None, ticket, leader_epoch }, due))
    }
}
