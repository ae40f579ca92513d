//! A follower that is far behind gets closed segments file to file: their bytes are written once, and none goes through the journal.
//!
//! The files grow under names of their own, and the log knows nothing of them until they are adopted:
//!
//! | step | a crash behind it leaves |
//! |---|---|
//! | 1 the active segment is closed, by a `state` entry: an empty one begins at the log's end | the log as it was |
//! | 2 batches go to `.copied` files, indexes made as they come | the same, and files that the next sweep removes |
//! | 3 these are flushed, and renamed to those of the empty segment | the same: nobody reads a file behind the end of its segment |
//! | 4 a `state` entry says that the segment is closed, and what it did to producers and epochs | the log with the segment |
//!
//! Whatever else happens to the end of the log meanwhile voids them, as does another leader epoch. Their leader sends them again.

use super::append::AppendError;
use super::cut::CutError;
use super::replicate::{gap_before, header_of_copy};
use super::state::{Shard, State};
use crate::base::{Bug, LeaderEpoch, Offset, PartitionKey, planted};
use crate::io::{Disk, DiskError, DiskResult, FileName, IO_BYTES_MAX, Open};
use crate::log::index::{Entry, FileTail};
use crate::log::names::{COPIED_SUFFIX, SegmentFile};
use crate::log::{IndexTail, Segments};
use crate::partition::assignment::Role;
use crate::partition::copied::CopiedSegment;
use crate::partition::hosted::Partition;
use crate::partition::segment_writer::SegmentWriter;
use crate::partition::stored::PartitionState;
use crate::record::{BatchHeader, EndMarker, HEADER_BYTES};
use crate::shard::health::space::Purpose;

/// Segments that a core takes in at the same time, each with four descriptors and a transfer's worth of heap. Batches of further ones go
/// through the journal.
const COPIED_MAX: usize = 32;

/// The files of one.
const KINDS: [SegmentFile; 4] =
    [SegmentFile::Log, SegmentFile::Index, SegmentFile::TimeIndex, SegmentFile::TxnIndex];

/// Why a batch of a closed segment was not taken, or the segment not adopted. What was not adopted is gone.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CopyError {
    /// As for any batch of a leader.
    #[error(transparent)]
    Refused(#[from] AppendError),
    /// The log did not take another state.
    #[error(transparent)]
    State(#[from] CutError),
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl<D: Disk> Shard<D> {
    /// Where the segment ends that holds `offset`, if a follower is to get it file to file: it is closed, all in-sync replicas have it,
    /// and it is worth the flushes that adopting it takes.
    #[must_use]
    pub fn closed_end(&self, key: PartitionKey, offset: Offset) -> Option<Offset> {
        let state = self.inner.state.borrow();
        let partition = state.by_key(key)?;
        let segment = partition.head.find(offset)?;
        let end = partition.head.after(segment.base)?.base;
        let is_worth = segment.bytes >= self.inner.settings.adopted_bytes_min;
        (is_worth && end <= partition.ends.high_watermark()).then_some(end)
    }

    /// Whether a segment of this partition is on its way in.
    #[must_use]
    pub fn is_copying(&self, key: PartitionKey) -> bool {
        self.inner.state.borrow().copied.contains_key(&key)
    }

    /// Whether one is, or there is room for one more.
    #[must_use]
    pub fn may_copy_closed(&self, key: PartitionKey) -> bool {
        self.is_copying(key) || self.inner.state.borrow().copied.len() < COPIED_MAX
    }

    /// Where the segment ends so far that is on its way in from the leader under `epoch`.
    #[must_use]
    pub fn copied_end(&self, key: PartitionKey, epoch: LeaderEpoch) -> Option<Offset> {
        let state = self.inner.state.borrow();
        let copied = state.copied.get(&key)?.as_deref()?;
        (copied.of.2 == epoch && state.continued_by(copied).is_some()).then(|| copied.log.end())
    }

    /// As [`Shard::copy_batch`], for a batch of a segment that the leader has closed at `until`. The log has it, durably, once a batch
    /// has reached there, or after [`Shard::adopt_copied`]. Gives the offset behind it. Do not drop it before it returns.
    ///
    /// # Errors
    /// See [`CopyError`].
    pub async fn copy_closed(
        &self,
        (key, epoch, from): (PartitionKey, LeaderEpoch, Offset),
        until: Offset,
        purpose: Purpose,
        batch: &[u8],
    ) -> Result<Offset, CopyError> {
        let header = header_of_copy(batch, from)?;
        let begun = self.claim_copied(key)?;
        let copying = async {
            let mut begun = begun.filter(|copied| copied.of.2 == epoch);
            loop {
                let mut copied = match begun.take() {
                    Some(copied) => copied,
                    None => self.begin_copied(key, epoch).await?,
                };
                let end = copied.log.end();
                let gap = gap_before(header, end, copied.epochs.epoch_of(end.plus(-1)));
                let fits = self.add_copied(&mut copied, purpose, gap.as_deref().unwrap_or(batch))?;
                if !fits || copied.log.end() >= until {
                    self.adopt_segment(copied).await?;
                } else {
                    self.write_copied(&mut copied).await?;
                    begun = Some(copied);
                }
                if fits && gap.is_none() {
                    return Ok(begun);
                }
            }
        };
        self.release_copied(key, copying.await).map(|()| header.next_offset())
    }

    /// The log gets what has come of a segment, if anything has: its leader goes on in another way. Durable when this returns: do not
    /// drop it before.
    ///
    /// # Errors
    /// See [`CopyError`].
    pub async fn adopt_copied(&self, key: PartitionKey) -> Result<(), CopyError> {
        if !self.is_copying(key) {
            return Ok(());
        }
        let adopted = match self.claim_copied(key)? {
            Some(copied) => self.adopt_segment(copied).await,
            None => Ok(()),
        };
        self.release_copied(key, adopted.map(|()| None))
    }

    /// Nobody else works on a partition's from now on. Gives what has come, unless it is void.
    fn claim_copied(&self, key: PartitionKey) -> Result<Option<Box<CopiedSegment<D>>>, AppendError> {
        let mut state = self.inner.state.borrow_mut();
        match state.copied.insert(key, None) {
            // Copies of another core, or of an earlier leader.
            Some(None) => Err(AppendError::Moved),
            begun => Ok(begun.flatten().filter(|copied| state.continued_by(copied).is_some())),
        }
    }

    fn release_copied(
        &self,
        key: PartitionKey,
        left: Result<Option<Box<CopiedSegment<D>>>, CopyError>,
    ) -> Result<(), CopyError> {
        if let Err(CopyError::Disk(error)) = &left {
            self.is_out_of_space(error);
        }
        let mut state = self.inner.state.borrow_mut();
        state.copied.remove(&key);
        match left {
            Ok(Some(copied)) if state.continued_by(&copied).is_some() => {
                state.copied.insert(key, Some(copied));
                Ok(())
            }
            Ok(None) => Ok(()),
            void => {
                state.sweep_again(key);
                Err(void.err().unwrap_or(AppendError::NotLeader.into()))
            }
        }
    }

    /// Step 1, and empty files. The partition stands still for both, so nobody removes its directory meanwhile.
    async fn begin_copied(
        &self,
        key: PartitionKey,
        epoch: LeaderEpoch,
    ) -> Result<Box<CopiedSegment<D>>, CopyError> {
        let slot = self.rest(key).await.map_err(CutError::from)?;
        let begun = async {
            self.close_active(slot, key, epoch).await?;
            let mut copied = {
                let mut state = self.inner.state.borrow_mut();
                let partition = state.partition(slot).ok_or(AppendError::UnknownPartition)?;
                let base = partition.log_end();
                CopiedSegment {
                    key,
                    of: (slot, partition.generation, epoch),
                    files: Vec::new(),
                    log: Segments::new(base, self.inner.now.get(), 0),
                    pending: Vec::new(),
                    index: IndexTail::new(base),
                    producers: partition.producers.snapshot_below(base),
                    epochs: partition.epochs.clone(),
                    batches: 0,
                    records: 0,
                }
            };
            let (disk, dir) = (&self.inner.disk, FileName::partition_dir(key));
            disk.make_dir(&dir).await?;
            for left in disk.list(&dir).await?.iter().filter(|e| e.name.base().ends_with(COPIED_SUFFIX)) {
                self.delete_file(&left.name, left.len).await?;
            }
            // What was asked of earlier ones and has no answer may be carried out at any time: never to these.
            let number = self.inner.state.borrow_mut().next_copied();
            for kind in KINDS {
                let name = dir.join(kind.copied_name(copied.index.base(), number));
                let file = disk.open(&name, Open::OrCreate).await?;
                copied.files.push((name, file));
            }
            Ok(Box::new(copied))
        };
        let begun = begun.await;
        self.end_rest(slot);
        begun
    }

    /// The log of a partition at rest goes on in an empty segment.
    async fn close_active(&self, slot: u32, key: PartitionKey, epoch: LeaderEpoch) -> Result<(), CopyError> {
        let stored = || {
            let mut state = self.inner.state.borrow_mut();
            let partition = state.partition(slot).filter(|partition| takes_copies(partition, epoch));
            partition.map(|partition| partition.to_state()).ok_or(AppendError::NotLeader)
        };
        let segments = stored()?.segments;
        if segments.active().bytes == 0 {
            return Ok(());
        }
        let finished = self.finish_segment(slot).await;
        finished.inspect_err(|error| self.inner.state.borrow_mut().note_unanswered(error))?;
        self.write_snapshot(slot, segments.end()).await?;
        self.inner.disk.sync_dir(&FileName::partition_dir(key)).await?;
        let mut state = stored()?;
        state.segments.roll(self.inner.now.get());
        leave_segment(&mut state);
        Ok(self.put_state(slot, state, epoch, |_| false).await?)
    }

    /// False if the segment is full without it.
    fn add_copied(
        &self,
        copied: &mut CopiedSegment<D>,
        purpose: Purpose,
        batch: &[u8],
    ) -> Result<bool, AppendError> {
        let header = BatchHeader::peek(batch).filter(|header| header.base_offset() == copied.log.end());
        let header = header.ok_or(AppendError::NotNext)?;
        let mut state = self.inner.state.borrow_mut();
        let interval =
            state.continued_by(copied).ok_or(AppendError::NotLeader)?.settings.index_interval_bytes;
        if !state.health.admits(purpose, batch.len() as u64) {
            state.stats.appends_no_space += 1;
            return Err(AppendError::NoSpace);
        }
        let place = copied.log.end_place();
        if copied.log.apply(header, place, self.inner.now.get(), interval).is_err() {
            return if place.position == 0 { Err(AppendError::NotNext) } else { Ok(false) };
        }
        state.health.spend_space(batch.len() as u64);
        copied.pending.extend_from_slice(batch);
        copied.index.on_batch(header, place.position, interval);
        copied.epochs.assign(header.leader_epoch(), header.base_offset());
        let is_marker = header.attributes().is_control();
        let end = is_marker.then(|| EndMarker::read(header, &batch[HEADER_BYTES..])).flatten();
        copied.producers.apply_with(header, end);
        if let Some(aborted) = copied.producers.aborted_from(header.base_offset()).next() {
            copied.index.on_aborted(aborted);
        }
        // Its ends are in the index, and its leader has shown them: a segment may have millions.
        copied.producers.settle(header.next_offset(), header.next_offset());
        copied.batches += 1;
        copied.records += u64::from(header.record_count().unsigned_abs());
        Ok(true)
    }

    /// Writes what fills whole transfers, and whole blocks of the indexes with it.
    async fn write_copied(&self, copied: &mut CopiedSegment<D>) -> DiskResult<()> {
        let bytes = copied.pending.len() / IO_BYTES_MAX * IO_BYTES_MAX;
        if bytes == 0 {
            return Ok(());
        }
        self.write_padded(&copied.files[0].1, copied.written(), &copied.pending[..bytes]).await?;
        copied.pending.drain(..bytes);
        // One batch may have been far larger.
        copied.pending.shrink_to(2 * IO_BYTES_MAX);
        self.write_index_blocks(&copied.files[1].1, &mut copied.index.offsets).await?;
        self.write_index_blocks(&copied.files[2].1, &mut copied.index.times).await?;
        self.write_index_blocks(&copied.files[3].1, &mut copied.index.aborted).await
    }

    async fn write_index_blocks<E: Entry>(&self, file: &D::File, index: &mut FileTail<E>) -> DiskResult<()> {
        if let Some((at, blocks)) = index.full_blocks() {
            self.write_padded(file, at, blocks).await?;
            index.written_to(at + blocks.len() as u64);
        }
        Ok(())
    }

    /// Steps 3 and 4.
    async fn adopt_segment(&self, mut copied: Box<CopiedSegment<D>>) -> Result<(), CopyError> {
        copied.index.finish();
        let index = &copied.index;
        let log = (copied.written(), &copied.pending[..]);
        let ends = [log, index.offsets.unwritten(), index.times.unwritten(), index.aborted.unwritten()];
        for ((_, file), (at, bytes)) in copied.files.iter().zip(ends) {
            self.write_padded(file, at, bytes).await?;
            self.inner.disk.truncate(file, at + bytes.len() as u64).await?;
            self.inner.disk.flush(file).await?;
        }
        let slot = self.rest(copied.key).await.map_err(CutError::from)?;
        let adopted = self.adopt_rested(slot, *copied).await;
        self.end_rest(slot);
        adopted
    }

    async fn adopt_rested(&self, slot: u32, copied: CopiedSegment<D>) -> Result<(), CopyError> {
        let (key, end) = (copied.key, copied.log.end());
        {
            let mut state = self.inner.state.borrow_mut();
            state.continued_by(&copied).ok_or(AppendError::NotLeader)?;
            // What is known of the files of the empty segment holds no more, whatever becomes of this.
            if let Some(partition) = state.partition(slot) {
                partition.segment = SegmentWriter::new(copied.index.base());
            }
        }
        let named = self.name_copied(&copied).await;
        self.inner.state.borrow_mut().segments.forget_all(key);
        named?;
        let (before, open_before, mut state) = {
            let state = self.inner.state.borrow();
            let partition = state.continued_by(&copied).ok_or(AppendError::NotLeader)?;
            (partition.producers.len(), partition.producers.open_len(), partition.to_state())
        };
        let CopiedSegment { of: (_, _, epoch), log, index, producers, epochs, batches, records, .. } = copied;
        let more = producers.len().saturating_sub(before);
        let opened = producers.open_len().saturating_sub(open_before);
        state.segments.adopt(log.active().clone(), end, self.inner.now.get());
        (state.index, state.epochs) = (index, epochs);
        if !planted(Bug::AdoptWithoutProducers) {
            state.producers = producers;
        }
        state.epochs.truncate_from_start(state.log_start);
        leave_segment(&mut state);
        self.put_state(slot, state, epoch, |_| false).await?;
        let (mut state, bytes) = (self.inner.state.borrow_mut(), u64::from(log.active().bytes));
        state.remember_producers(more, opened);
        if let Some(partition) = state.partition(slot) {
            partition.taken = (partition.taken.0 + bytes, partition.taken.1 + records);
        }
        state.stats.batches += batches;
        state.stats.records += records;
        state.stats.bytes_in += bytes;
        state.stats.segment_bytes += bytes;
        state.stats.segments_adopted += 1;
        tracing::debug!(partition = %key, end = end.0, bytes, "a segment of the leader was adopted");
        Ok(())
    }

    /// Gives the files the names of the empty segment, durably.
    async fn name_copied(&self, copied: &CopiedSegment<D>) -> DiskResult<()> {
        let (disk, dir) = (&self.inner.disk, FileName::partition_dir(copied.key));
        for ((name, _), kind) in copied.files.iter().zip(KINDS) {
            let to = dir.join(kind.name(copied.index.base()));
            if kind == SegmentFile::TxnIndex && copied.index.aborted.is_empty() {
                disk.remove(name).await?;
            } else if let Err(error) = disk.rename(name, &to).await {
                // It may yet happen, and must not once the segment has records.
                while disk.remove(name).await.is_err() && !self.is_stopping() {
                    self.inner.ticked.wait().await;
                }
                return Err(error);
            }
        }
        if !copied.producers.is_empty() {
            let name = dir.join(SegmentFile::Snapshot.name(copied.log.end()));
            disk.replace(&name, copied.producers.encode_snapshot()).await?;
        }
        disk.sync_dir(&dir).await
    }
}

impl<D: Disk> State<D> {
    /// The partition, if its log ends where that segment begins, and nothing has happened that voids it.
    fn continued_by(&self, copied: &CopiedSegment<D>) -> Option<&Partition<D>> {
        let (slot, generation, epoch) = copied.of;
        let partition = self.partitions.get(slot as usize)?.as_deref()?;
        let ends_there = partition.log_end() == copied.index.base() && partition.head.active().bytes == 0;
        (ends_there && partition.generation == generation && takes_copies(partition, epoch))
            .then_some(partition)
    }

    /// Lets go of a segment that is on its way in, if it is void. Who is at work on it finds that out himself.
    pub(super) fn drop_void_copied(&mut self, key: PartitionKey) {
        if let Some(Some(copied)) = self.copied.get(&key)
            && self.continued_by(copied).is_none()
        {
            self.copied.remove(&key);
            self.sweep_again(key);
        }
    }

    fn sweep_again(&mut self, key: PartitionKey) {
        if let Some(partition) = self.slot(key).and_then(|slot| self.partition(slot)) {
            partition.swept = false;
        }
    }

    fn next_copied(&mut self) -> u64 {
        self.copied_so_far += 1;
        self.copied_so_far
    }
}

fn takes_copies<D: Disk>(partition: &Partition<D>, epoch: LeaderEpoch) -> bool {
    partition.role == Role::Follows && partition.leader_epoch == epoch && !partition.fenced
}

/// The segment whose indexes a state has is closed, and an empty one behind it is active.
fn leave_segment(state: &mut PartitionState) {
    state.generation += 1;
    state.aborted.close(state.index.base(), state.index.aborted.whole());
    (state.index, state.open, state.sealed) = (IndexTail::new(state.segments.end()), Vec::new(), true);
}
