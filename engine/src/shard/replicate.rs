//! Partitions that have replicas on other brokers.
//!
//! A leader gives what is durable here and what is on its way to the disk, so that all brokers flush a record at the same time. Its
//! high watermark rises as it is told how far all in-sync replicas are, as far as the log is durable here too. A follower appends
//! what the leader has, with the leader's offsets and epochs.
//!
//! So a follower may have what its leader loses. Nobody was shown it, and it harms nobody:
//!
//! | what happens to the leader | what becomes of records that only followers have |
//! |---|---|
//! | its frame fails | nothing: it keeps the frame until a journal file takes it, at the same offsets, for as long as it lives |
//! | it dies, and another one leads | they stay, as after any lost acknowledgement |
//! | it dies, and leads again | it gives their offsets anew under another leader epoch: no epoch outlives a process. So followers see by the epochs that the logs part, and cut theirs on its word. It has all that is below any high watermark, for its own end counted |
//! | another one leads while it lives | it cuts its own log on that one's word, once its frames have landed |

use std::ops::Range;

use smallvec::SmallVec;

use super::append::{AppendError, Appended};
use super::cut::CutError;
use super::state::Shard;
use super::ticket::Ticket;
use crate::base::{Bug, LeaderEpoch, Now, Offset, PartitionKey, Signal, planted};
use crate::io::Disk;
use crate::journal::FrameEntry;
use crate::partition::assignment::Role;
use crate::partition::in_flight::Flying;
use crate::record::{BatchHeader, gap_batch};
use crate::shard::health::space::Purpose;
use crate::shard::journal::flight::{Flight, batch_slices};
use crate::shard::reads::fetched::{Bounds, FetchError, Fetched, Reader};

/// Offsets that one copy may reach over. Compaction leaves gaps of any length, and each 2^31 of them cost a follower a batch.
const COPY_OFFSETS_MAX: i64 = 1 << 40;

/// Where a replica begins and ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaEnds {
    /// The first offset kept.
    pub log_start: Offset,
    /// Every in-sync replica has what is below, as far as this one knows.
    pub high_watermark: Offset,
    /// What is below is as safe here as its topic promises.
    pub durable: Offset,
    /// Followers may have what is below: it is durable here, or on its way to the disk.
    pub offered: Offset,
    /// The offset of the next record.
    pub log_end: Offset,
    /// The leader epoch of the last record; −1 if there is none.
    pub last_epoch: LeaderEpoch,
}

impl<D: Disk> Shard<D> {
    /// What this broker is to a partition from now on, under which leader epoch. An older epoch than the newest known changes nothing.
    pub fn set_role(&self, key: PartitionKey, role: Role, epoch: LeaderEpoch) {
        {
            let mut state = self.inner.state.borrow_mut();
            let Some(slot) = state.slot(key) else { return };
            let Some(partition) = state.partition(slot).filter(|p| epoch >= p.leader_epoch) else { return };
            if role != Role::Follows && (partition.role, partition.leader_epoch) != (role, epoch) {
                partition.led_from = partition.log_end();
            }
            let leads_anew = role == Role::Leads && (partition.role, partition.leader_epoch) != (role, epoch);
            (partition.role, partition.leader_epoch) = (role, epoch);
            if leads_anew {
                partition.show_again();
            }
            self.inner.has_replicas.set(self.inner.has_replicas.get() || role != Role::Alone);
            if role == Role::Alone {
                let durable = partition.ends.durable();
                partition.show_to(durable);
            }
            state.note_change(slot);
            state.drop_void_copied(key);
        }
        self.inner.committed.notify();
    }

    /// Bytes of the core's pool.
    #[must_use]
    pub fn pool_size(&self) -> usize {
        self.inner.disk.pool_size()
    }

    /// A replica that was not in sync was elected under this epoch: what an earlier life has shown of the partition does not count.
    pub fn forget_shown(&self, key: PartitionKey, unclean: LeaderEpoch) {
        let mut state = self.inner.state.borrow_mut();
        if let Some(slot) = state.slot(key)
            && let Some(partition) = state.partition(slot)
        {
            partition.forget_shown(unclean);
        }
    }

    /// A start of a partition with replicas: nobody knows yet how far the others are, so readers see nothing until it is led.
    pub fn hide(&self, key: PartitionKey) {
        let mut state = self.inner.state.borrow_mut();
        if let Some(slot) = state.slot(key)
            && let Some(partition) = state.partition(slot)
        {
            partition.hide();
        }
    }

    /// Every in-sync replica has what is below `to`.
    pub fn raise_high_watermark(&self, key: PartitionKey, to: Offset) {
        {
            let mut state = self.inner.state.borrow_mut();
            let Some(slot) = state.slot(key) else { return };
            if !state.partition(slot).is_some_and(|partition| partition.show_to(to)) {
                return;
            }
            state.note_change(slot);
        }
        self.inner.committed.notify();
    }

    /// Where the replica here begins and ends; `None` if there is none.
    #[must_use]
    pub fn replica_ends(&self, key: PartitionKey) -> Option<ReplicaEnds> {
        let state = self.inner.state.borrow();
        let partition = state.by_key(key)?;
        let (ends, last) = (&partition.ends, partition.log_end().plus(-1));
        Some(ReplicaEnds {
            log_start: ends.log_start(),
            high_watermark: ends.high_watermark(),
            durable: ends.durable(),
            offered: partition.in_flight.end().unwrap_or(ends.durable()),
            log_end: ends.log_end(),
            last_epoch: epoch_before(partition.epochs.epoch_of(last), ends.log_start() < ends.log_end()),
        })
    }

    /// Whether a partition takes nothing because its journal was damaged, until its leader has said where its log ends.
    #[must_use]
    pub fn is_fenced(&self, key: PartitionKey) -> bool {
        self.inner.state.borrow().by_key(key).is_some_and(|partition| partition.fenced)
    }

    /// The partitions that recovery quarantined and that wait for a leader.
    pub(crate) fn quarantined_followers(&self) -> Vec<PartitionKey> {
        let state = self.inner.state.borrow();
        state.partitions.iter().flatten().filter(|p| p.is_quarantined_follower()).map(|p| p.key).collect()
    }

    /// Whether a file of a partition cannot be written: it takes no appends until it was.
    #[must_use]
    pub fn has_failed_file(&self, key: PartitionKey) -> bool {
        self.inner.state.borrow().by_key(key).is_some_and(|partition| partition.offline)
    }

    /// The partitions that this broker leads, and that take no appends while the core does: a file of theirs cannot be written, or
    /// their journal was damaged.
    #[must_use]
    pub fn unwritable(&self) -> Vec<PartitionKey> {
        let state = self.inner.state.borrow();
        let led = state.flawed().filter(|partition| partition.role == Role::Leads);
        led.filter(|partition| partition.offline || partition.fenced).map(|partition| partition.key).collect()
    }

    /// The newest leader epoch that is known of a partition.
    #[must_use]
    pub fn leader_epoch(&self, key: PartitionKey) -> Option<LeaderEpoch> {
        self.inner.state.borrow().by_key(key).map(|partition| partition.leader_epoch)
    }

    /// Whether this broker follows another one in a partition, or may not lead it yet, or has heard of a later leader than under `epoch`.
    #[must_use]
    pub fn follows(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        let state = self.inner.state.borrow();
        state.by_key(key).is_some_and(|p| p.role == Role::Follows || p.leader_epoch > epoch)
    }

    /// The leader epoch of the record before an offset; −1 if there is none.
    #[must_use]
    pub fn epoch_before(&self, key: PartitionKey, offset: Offset) -> LeaderEpoch {
        let state = self.inner.state.borrow();
        let partition = state.by_key(key).filter(|p| offset > p.ends.log_start());
        epoch_before(partition.and_then(|p| p.epochs.epoch_of(offset.plus(-1))), true)
    }

    /// Up to where a log that ends at `end`, with a record of `last` before it, may be the same as this one (KIP-101, KIP-279). What
    /// is not durable here counts too: as long as this broker lives it stays where it is, unless a later leader has it cut.
    #[must_use]
    pub fn common_end(&self, key: PartitionKey, last: LeaderEpoch, end: Offset) -> Option<Offset> {
        let state = self.inner.state.borrow();
        let partition = state.by_key(key)?;
        let log_end = partition.log_end();
        if planted(Bug::TrustFollowersEnd) {
            return Some(end.min(log_end));
        }
        let ours = partition.epochs.end_offset_for(last, log_end).map_or(log_end, |known| known.end);
        Some(if last.0 < 0 { end } else { end.min(ours) }.min(log_end))
    }

    /// Where this log ends, or an earlier epoch than `before` would begin to differ: a leader that has a record of `before` right before
    /// `to` says that it may be the same below `to`. The other half of KIP-279: this log may have epochs that its leader never saw.
    #[must_use]
    pub fn agreed_end(&self, key: PartitionKey, before: LeaderEpoch, to: Offset) -> Offset {
        let state = self.inner.state.borrow();
        let Some(partition) = state.by_key(key) else { return to };
        let ended = partition.epochs.end_offset_for(before, partition.log_end());
        ended.map_or(to, |ended| to.min(ended.end)).max(partition.ends.log_start())
    }

    /// What a follower reads: as [`Shard::read`], up to what is durable here. One batch at least, if there is one.
    ///
    /// # Errors
    /// As there.
    pub async fn read_copy(
        &self,
        key: PartitionKey,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Fetched<D::Chunk>, FetchError> {
        self.read_copy_of(key, from..Offset(i64::MAX), max_bytes).await
    }

    /// As [`Shard::read_copy`], and nothing behind these offsets.
    ///
    /// # Errors
    /// As there.
    pub async fn read_copy_of(
        &self,
        key: PartitionKey,
        offsets: Range<Offset>,
        max_bytes: usize,
    ) -> Result<Fetched<D::Chunk>, FetchError> {
        self.read_as(Reader::Replica(offsets.end), key, offsets.start, (max_bytes, true)).await
    }

    /// What a follower is given: as [`Shard::read_copy`], and behind what is durable here what is on its way to the disk.
    ///
    /// # Errors
    /// As there.
    pub async fn read_early(
        &self,
        key: PartitionKey,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Fetched<D::Chunk>, FetchError> {
        {
            let state = self.inner.state.borrow();
            if let Some(partition) = state.by_key(key).filter(|p| from >= p.ends.durable()) {
                let bounds = Bounds::of(partition);
                let (slices, aborted) = (SmallVec::new(), Vec::new());
                let mut fetched = Fetched { bounds, next: from, slices, bytes: 0, full: false, aborted };
                for batch in partition.in_flight.from(from) {
                    fetched.full = fetched.bytes > 0 && fetched.bytes + batch.bytes as usize > max_bytes;
                    if fetched.full {
                        break;
                    }
                    fetched.slices.extend(batch.slices.iter().cloned());
                    fetched.bytes += batch.bytes as usize;
                    fetched.next = batch.last_offset.plus(1);
                }
                return Ok(fetched);
            }
        }
        match self.read_in_memory(Reader::Replica(Offset(i64::MAX)), key, from, (max_bytes, true))? {
            Ok(fetched) => Ok(fetched),
            // On the heap: else its 5 KiB are copied for each follower and message, though few ever wait for the disk.
            Err(_) => Box::pin(self.read_copy(key, from, max_bytes)).await,
        }
    }

    /// A frame leaves for the disk: followers may have what it holds.
    pub(crate) fn share(&self, flight: &Flight<D>) {
        if !self.inner.has_replicas.get() {
            return;
        }
        let mut guard = self.inner.state.borrow_mut();
        let state = &mut *guard;
        for entry in flight.entries.iter().filter(|entry| entry.bytes > 0) {
            let Some(partition) = state.partition(entry.slot).filter(|p| p.role != Role::Alone) else {
                continue;
            };
            let slices = batch_slices(entry, &flight.chunks, &flight.blocks);
            let FrameEntry { base_offset, last_offset, bytes, .. } = *entry;
            partition
                .in_flight
                .push(partition.ends.durable(), Flying { base_offset, last_offset, bytes, slices });
            if partition.role == Role::Leads && state.changes.offered.last() != Some(&entry.slot) {
                state.changes.offered.push(entry.slot);
            }
        }
        if !state.changes.offered.is_empty() {
            self.inner.offered.notify();
        }
    }

    /// Notified when followers may have more, before that is durable here.
    #[must_use]
    pub fn offered_signal(&self) -> &Signal {
        &self.inner.offered
    }

    /// The partitions of which they may, since the last call. One may come more than once.
    #[must_use]
    pub fn take_offered(&self) -> SmallVec<[PartitionKey; 4]> {
        let mut state = self.inner.state.borrow_mut();
        let mut slots = std::mem::take(&mut state.changes.offered);
        let keys = slots.drain(..).filter_map(|slot| Some(state.partition(slot)?.key)).collect();
        state.changes.offered = slots;
        keys
    }

    /// Appends a batch of the leader under `epoch`, waiting for room as long as no later one is known. It comes in a copy that begins at
    /// `from`. Where compaction took what was before it there, batches without records stand for that here.
    ///
    /// # Errors
    /// See [`AppendError`]. What was appended before it stays. [`AppendError::NotNext`] also for a batch that lies 2^40 offsets or more
    /// behind `from`, or ends before it begins.
    pub async fn copy_batch(
        &self,
        now: impl Fn() -> Now,
        (key, epoch, from): (PartitionKey, LeaderEpoch, Offset),
        purpose: Purpose,
        batch: &[u8],
    ) -> Result<Appended, AppendError> {
        let header = header_of_copy(batch, from)?;
        loop {
            if self.leader_epoch(key) > Some(epoch) && !planted(Bug::FollowOlderLeader) {
                return Err(AppendError::NotLeader);
            }
            let ends = self.replica_ends(key).ok_or(AppendError::UnknownPartition)?;
            let gap = gap_before(header, ends.log_end, Some(ends.last_epoch));
            match self.append_copy(purpose, now(), key, gap.as_deref().unwrap_or(batch)) {
                Err(AppendError::NoRoom) => self.room().await,
                Ok(_) if gap.is_some() => {}
                appended => return appended,
            }
        }
    }

    /// As [`Shard::cut`] at `to`, or at the last place before it where a batch begins.
    ///
    /// # Errors
    /// As there.
    pub async fn cut_near(&self, key: PartitionKey, to: Offset, epoch: LeaderEpoch) -> Result<(), CutError> {
        match self.cut(key, to, epoch).await {
            Err(CutError::NoBoundary(_)) => {}
            cut => return cut,
        }
        let over = self.read_copy(key, to, 0).await.map_err(|_| CutError::NoBoundary(to))?;
        let header: Vec<u8> =
            over.slices.iter().flat_map(|s| s.iter().copied()).take(crate::record::HEADER_BYTES).collect();
        let first = BatchHeader::peek(&header).map(BatchHeader::base_offset);
        self.cut(key, first.filter(|first| *first < to).ok_or(CutError::NoBoundary(to))?, epoch).await
    }

    /// What must be durable so that all is that was appended until now.
    #[must_use]
    pub fn last_ticket(&self) -> Ticket {
        let state = self.inner.state.borrow();
        Ticket(if state.frame.is_empty() { state.sequence - 1 } else { state.sequence })
    }

    /// Whether readers see all that an earlier leader may have shown them.
    #[must_use]
    pub fn is_shown(&self, key: PartitionKey) -> bool {
        let state = self.inner.state.borrow();
        state.by_key(key).is_none_or(|p| p.ends.high_watermark() >= p.led_from)
    }

    /// Waits until everything appended so far is committed. Returns false if this broker's leadership ends first.
    #[must_use]
    pub async fn until_log_committed(&self, key: PartitionKey) -> bool {
        let position = self.inner.state.borrow().by_key(key).map(|p| (p.leader_epoch, p.log_end()));
        let Some((epoch, end)) = position else { return false };
        self.until_committed(key, epoch, end).await
    }

    /// The epoch under which this broker leads a partition, −1 if it does not, and the high watermark. `None` if the partition
    /// moved to another core, which commits its whole log first.
    #[must_use]
    pub fn commit_position(&self, key: PartitionKey) -> Option<(LeaderEpoch, Offset)> {
        let state = self.inner.state.borrow();
        match state.by_key(key) {
            Some(p) if p.role != Role::Follows => Some((p.leader_epoch, p.ends.high_watermark())),
            None if state.left.contains_key(&key) => None,
            _ => Some((LeaderEpoch(-1), Offset::ZERO)),
        }
    }

    /// Waits until the records below `end`, appended under `epoch`, are committed. Returns false once that leadership has ended:
    /// the records may have been truncated, and the high watermark may cover others at the same offsets.
    #[must_use]
    pub async fn until_committed(&self, key: PartitionKey, epoch: LeaderEpoch, end: Offset) -> bool {
        loop {
            let wait = self.inner.committed.wait();
            if planted(Bug::CommitUnderAnyEpoch) && self.bounds(key).is_ok_and(|b| b.high_watermark >= end) {
                return true;
            }
            match self.commit_position(key).filter(|(current, _)| *current == epoch) {
                None => return false,
                Some((_, high_watermark)) if high_watermark >= end => return true,
                Some(_) => {}
            }
            wait.await;
        }
    }
}

/// The header of a batch in a copy that begins at `from`.
pub(super) fn header_of_copy(batch: &[u8], from: Offset) -> Result<&BatchHeader, AppendError> {
    let may_be = |header: &&BatchHeader| {
        header.last_offset_delta() >= 0 && header.base_offset() < from.plus(COPY_OFFSETS_MAX)
    };
    BatchHeader::peek(batch).filter(may_be).ok_or(AppendError::NotNext)
}

/// The next batch without records that a log needs before this one, where it ends at `end` with a record of the epoch `last`.
pub(super) fn gap_before(header: &BatchHeader, end: Offset, last: Option<LeaderEpoch>) -> Option<Vec<u8>> {
    let gap_end = header.base_offset().min(end.plus(i64::from(i32::MAX)));
    // The epoch of the batch behind it may begin there.
    let epoch = last.filter(|last| last.0 >= 0).unwrap_or(header.leader_epoch());
    (end < gap_end).then(|| gap_batch(end, gap_end, epoch))
}

fn epoch_before(epoch: Option<LeaderEpoch>, has_records: bool) -> LeaderEpoch {
    epoch.filter(|_| has_records).unwrap_or(LeaderEpoch(-1))
}
