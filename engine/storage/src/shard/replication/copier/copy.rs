//! Segment copy: a lagging follower writes the leader's closed segments directly to files. This bypasses the journal,
//! so the bytes are written only once.
//!
//! The files have temporary names and are not part of the log until they are *adopted* in steps 3 and 4:
//!
//! 1. A `state` journal entry rolls the active segment, so an empty segment starts at the log end offset.
//! 2. Batches are written to `.copied` files and indexed as they arrive. After a crash, retention removes these files.
//! 3. The files are flushed and renamed to those of the empty segment. A crash still leaves the log unchanged, because
//!    no file is read past the recorded end of its segment.
//! 4. Another `state` entry records the closed segment with the resulting producer state and leader epochs.
//!
//! Any other change to the log end, or a new leader epoch, invalidates the copy. The leader then resends the batches.

use base::io::{Disk, DiskError, DiskResult, FileName, IO_BYTES_MAX, Open};
use base::record::{BatchHeader, EndMarker, HEADER_BYTES};
use base::{Bug, LeaderEpoch, Offset, PartitionKey, planted};
use futures_util::FutureExt;

use super::state::SegmentCopier;
use crate::log::index::{Entry, FileTail};
use crate::log::lost_range::LostRange;
use crate::log::names::{COPIED_SUFFIX, SegmentFile};
use crate::log::producers::ProducerError;
use crate::log::{CorruptRange, CorruptionCause, IndexTail, Segments};
use crate::partition::incoming_segment::IncomingSegment;
use crate::partition::stored::PartitionState;
use crate::shard::context::table::state::{Partitions, accepts_segment_copy};
use crate::shard::disk::space::admission::AppendPurpose;
use crate::shard::replication::replicated_batch::{gap_before, replicated_batch_header};
use crate::shard::replication::truncation::truncate::TruncateError;
use crate::shard::write::append::outcome::AppendError;

/// The maximum number of concurrent segment copies per core. Each uses four file descriptors and about one I/O transfer
/// of heap memory. Further segments are replicated through the journal.
const SEGMENT_COPIES_MAX: usize = 32;

/// The files that make up a copied segment.
const FILE_KINDS: [SegmentFile; 4] =
    [SegmentFile::Log, SegmentFile::Index, SegmentFile::TimeIndex, SegmentFile::TxnIndex];

/// Why a closed segment could not be copied from the leader or added to the log. Copied batches that were not added
/// to the log are discarded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SegmentCopyError {
    /// The batch was rejected for the same reasons as an ordinary follower append.
    #[error(transparent)]
    Refused(#[from] AppendError),
    /// The partition could not be quiesced, or its new state could not be journaled.
    #[error(transparent)]
    State(#[from] TruncateError),
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl<D: Disk> SegmentCopier<D> {
    /// Returns the end offset of the segment that contains `offset`, if followers should receive that segment as a
    /// file copy. The segment must be closed, below the high watermark, and large enough to justify the flushes that
    /// a follower needs to add it to its log.
    #[must_use]
    pub fn copyable_segment_end(&self, key: PartitionKey, offset: Offset) -> Option<Offset> {
        let table = self.table.borrow();
        let partition = table.by_key(key)?;
        let segment = partition.head().find(offset)?;
        let end = partition.head().after(segment.base)?.base;
        let is_large_enough = segment.bytes >= self.env.settings().adopted_bytes_min;
        (is_large_enough && end <= partition.offsets().high_watermark()).then_some(end)
    }

    /// Whether a segment of this partition is being copied from the leader.
    #[must_use]
    pub fn is_copying(&self, key: PartitionKey) -> bool {
        self.state.borrow().segment_copies.contains_key(&key)
    }

    /// Whether this partition has a segment copy in progress or the core has capacity to start one.
    #[must_use]
    pub fn may_copy_closed(&self, key: PartitionKey) -> bool {
        self.is_copying(key) || self.state.borrow().segment_copies.len() < SEGMENT_COPIES_MAX
    }

    /// The offset reached by the segment copy in progress from the leader of `epoch`.
    #[must_use]
    pub fn copied_end(&self, key: PartitionKey, epoch: LeaderEpoch) -> Option<Offset> {
        let state = self.state.borrow();
        let table = self.table.borrow();
        let copied = state.segment_copies.get(&key)?.as_deref()?;
        (copied.started_under.2 == epoch && table.segment_copy_target(copied).is_some())
            .then(|| copied.log.end())
    }

    /// Like `ReplicaLog::append_replicated_batch`, for a batch of a closed segment that ends at offset `until`. Returns
    /// the offset after the batch.
    ///
    /// The batch becomes a durable part of the log when the copy reaches `until`, or after
    /// [`SegmentCopier::adopt_copied`]. This method is not cancel-safe.
    ///
    /// # Errors
    /// See [`SegmentCopyError`].
    pub async fn copy_closed(
        &self,
        (key, epoch, from): (PartitionKey, LeaderEpoch, Offset),
        until: Offset,
        purpose: AppendPurpose,
        batch: &[u8],
    ) -> Result<Offset, SegmentCopyError> {
        let header = replicated_batch_header(batch, from)?;
        let in_progress = self.claim_copied(key)?;
        let copying = async {
            let mut in_progress = in_progress.filter(|copied| copied.started_under.2 == epoch);
            loop {
                let mut copied = match in_progress.take() {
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
                    in_progress = Some(copied);
                }
                if fits && gap.is_none() {
                    return Ok(in_progress);
                }
            }
        };
        self.release_copied(key, copying.await).map(|()| header.next_offset())
    }

    /// Appends a quarantined segment of zeros in place of the batches that the leader of `epoch` has lost, and returns
    /// the new log end offset. The result is durable on return. This method is not cancel-safe.
    ///
    /// # Errors
    /// See [`SegmentCopyError`].
    pub async fn copy_lost(
        &self,
        key: PartitionKey,
        epoch: LeaderEpoch,
        purpose: AppendPurpose,
        lost: LostRange,
    ) -> Result<Offset, SegmentCopyError> {
        let end = lost.end;
        self.claim_copied(key)?;
        let adopted = self.adopt_lost(key, epoch, purpose, lost).await;
        self.release_copied(key, adopted.map(|()| None)).map(|()| end)
    }

    async fn adopt_lost(
        &self,
        key: PartitionKey,
        epoch: LeaderEpoch,
        purpose: AppendPurpose,
        lost: LostRange,
    ) -> Result<(), SegmentCopyError> {
        let (first, end, bytes) = (lost.first, lost.end, lost.bytes);
        // The range cannot be divided, so it may exceed this shard's share of the free space.
        let fits_disk =
            self.space.has_space_for(0) && !self.space.would_cross_floor(u64::from(bytes)).await?;
        if !fits_disk && !self.space.admits(purpose, u64::from(bytes)) {
            return Err(AppendError::NoSpace.into());
        }
        let mut copied = self.begin_copied(key, epoch).await?;
        self.add_copied(&mut copied, purpose, &lost.covering_header())?;
        self.space.record_admitted(u64::from(bytes));
        copied.pending = vec![0; IO_BYTES_MAX];
        for part in 0..bytes as usize / IO_BYTES_MAX {
            self.buffer
                .write_padded(&copied.files[0].1, (part * IO_BYTES_MAX) as u64, &copied.pending)
                .await?;
        }
        copied.pending.truncate(bytes as usize % IO_BYTES_MAX);
        for entry in lost.epochs.as_slice().iter().filter(|entry| (first..end).contains(&entry.start)) {
            copied.epochs.assign(entry.epoch, entry.start);
        }
        lost.aborted.iter().for_each(|&aborted| copied.index.on_aborted(aborted));
        let had_transactions = copied.producers.has_transactions();
        copied.producers = lost.producers;
        // Reads use the earlier transaction indexes only if the producer state has transactions.
        if had_transactions && !copied.producers.has_transactions() {
            copied.producers.know_ends_from(end);
        }
        let (found_at, cause) = (self.clock.now().wall, CorruptionCause::NotABatch);
        copied.lost = Some(CorruptRange {
            segment: first,
            position: 0,
            end_position: bytes,
            first,
            end,
            found_at,
            cause,
        });
        self.adopt_segment(copied).await
    }

    /// Adds a partially copied segment, if there is one, to the log. Call it when the leader stops sending before the
    /// segment's end. The result is durable on return. This method is not cancel-safe.
    ///
    /// # Errors
    /// See [`SegmentCopyError`].
    pub async fn adopt_copied(&self, key: PartitionKey) -> Result<(), SegmentCopyError> {
        if !self.is_copying(key) {
            return Ok(());
        }
        let adopted = match self.claim_copied(key)? {
            Some(copied) => self.adopt_segment(copied).await,
            None => Ok(()),
        };
        self.release_copied(key, adopted.map(|()| None))
    }

    /// Gives the calling task exclusive use of a partition's segment copy. Returns the copy in progress if it is
    /// still valid.
    fn claim_copied(&self, key: PartitionKey) -> Result<Option<Box<IncomingSegment<D>>>, AppendError> {
        let mut state = self.state.borrow_mut();
        let table = self.table.borrow();
        match state.segment_copies.insert(key, None) {
            // Another replication request, from another core or an earlier leader, is still working on this segment
            // copy.
            Some(None) => Err(AppendError::Moved),
            in_progress => {
                Ok(in_progress.flatten().filter(|copied| table.segment_copy_target(copied).is_some()))
            }
        }
    }

    fn release_copied(
        &self,
        key: PartitionKey,
        result: Result<Option<Box<IncomingSegment<D>>>, SegmentCopyError>,
    ) -> Result<(), SegmentCopyError> {
        if let Err(SegmentCopyError::Disk(error)) = &result {
            self.space.record_if_out_of_space(error);
        }
        let mut state = self.state.borrow_mut();
        let mut table = self.table.borrow_mut();
        state.segment_copies.remove(&key);
        match result {
            Ok(Some(copied)) if table.segment_copy_target(&copied).is_some() => {
                state.segment_copies.insert(key, Some(copied));
                Ok(())
            }
            Ok(None) => Ok(()),
            invalid => {
                table.schedule_orphan_cleanup(key);
                Err(invalid.err().unwrap_or(AppendError::NotLeader.into()))
            }
        }
    }

    /// Rolls the active segment (step 1) and creates empty `.copied` files. The partition is quiesced throughout, so
    /// its directory cannot be removed concurrently.
    async fn begin_copied(
        &self,
        key: PartitionKey,
        epoch: LeaderEpoch,
    ) -> Result<Box<IncomingSegment<D>>, SegmentCopyError> {
        let quiesced = self.quiescer.quiesce(key).boxed_local().await.map_err(TruncateError::from)?;
        let slot = quiesced.slot();
        let result = async {
            self.roll_quiesced(slot, key, epoch).await?;
            let mut copied = {
                let mut table = self.table.borrow_mut();
                let partition = table.partition(slot).ok_or(AppendError::UnknownPartition)?;
                let base = partition.log_end();
                IncomingSegment {
                    key,
                    started_under: (slot, partition.generation(), epoch),
                    files: Vec::new(),
                    log: Segments::new(base, self.clock.now(), 0),
                    pending: Vec::new(),
                    index: IndexTail::new(base),
                    producers: partition.producers().snapshot_below(base),
                    epochs: partition.epochs().clone(),
                    lost: None,
                    batches: 0,
                    records: 0,
                }
            };
            let (disk, dir) = (&self.env.disk, FileName::partition_dir(key));
            // The quiescing has made an existing directory durable.
            if self.table.borrow().by_key(key).is_none_or(|partition| partition.written().bytes() == 0) {
                disk.make_dir(&dir).await?;
            }
            for stale in disk.list(&dir).await?.iter().filter(|e| e.name.base().ends_with(COPIED_SUFFIX)) {
                self.recycler.remover.delete_before_reuse(&stale.name, stale.len).await?;
            }
            // Use unique names: a timed-out operation on an earlier copy's files may still complete at any time.
            let number = self.next_segment_copy_number();
            for kind in FILE_KINDS {
                let name = dir.join(kind.copied_name(copied.index.base(), number));
                let file = disk.open(&name, Open::OrCreate).await?;
                copied.files.push((name, file));
            }
            Ok(Box::new(copied))
        };
        let result = result.await;
        quiesced.end();
        result
    }

    /// Rolls the active segment of a quiesced partition unless it is empty.
    async fn roll_quiesced(
        &self,
        slot: u32,
        key: PartitionKey,
        epoch: LeaderEpoch,
    ) -> Result<(), SegmentCopyError> {
        let stored = || {
            let mut table = self.table.borrow_mut();
            let partition = table.partition(slot).filter(|partition| accepts_segment_copy(partition, epoch));
            partition.map(|partition| partition.to_state()).ok_or(AppendError::NotLeader)
        };
        let segments = stored()?.segments;
        if segments.active().bytes == 0 {
            return Ok(());
        }
        let finished = self.writer.finish_segment(slot).boxed_local().await;
        finished.inspect_err(|error| self.recycler.record_if_timed_out(error))?;
        self.writer.write_snapshot(slot, segments.end()).await?;
        self.files.flush_partition(key).boxed_local().await?;
        let mut state = stored()?;
        state.segments.roll(self.clock.now());
        start_empty_segment(&mut state);
        Ok(self.truncator.install_partition_state(slot, state, epoch, |_| false).await?)
    }

    /// Adds a batch to the copy's buffer, indexes and producer state. Returns false if it does not fit the segment.
    fn add_copied(
        &self,
        copied: &mut IncomingSegment<D>,
        purpose: AppendPurpose,
        batch: &[u8],
    ) -> Result<bool, AppendError> {
        let header = BatchHeader::peek(batch).filter(|header| header.base_offset() == copied.log.end());
        let header = header.ok_or(AppendError::NonContiguous)?;
        let mut table = self.table.borrow_mut();
        let interval =
            table.segment_copy_target(copied).ok_or(AppendError::NotLeader)?.settings().index_interval_bytes;
        if !self.space.admits(purpose, batch.len() as u64) {
            self.env.stats().appends_no_space += 1;
            return Err(AppendError::NoSpace);
        }
        let (slot, ..) = copied.started_under;
        if purpose.is_produced()
            && table.exceeds_producer_budget(slot, header, false, Some(&copied.producers))
        {
            let producer = header.producer_id();
            return Err(AppendError::Producer(ProducerError::TooManyProducers { producer }));
        }
        let place = copied.log.end_place();
        if copied.log.apply(header, place, self.clock.now(), interval).is_err() {
            return if place.position == 0 { Err(AppendError::NonContiguous) } else { Ok(false) };
        }
        self.space.record_admitted(batch.len() as u64);
        copied.pending.extend_from_slice(batch);
        copied.index.on_batch(header, place.position, interval);
        copied.epochs.assign(header.leader_epoch(), header.base_offset());
        let is_marker = header.attributes().is_control();
        let end = is_marker.then(|| EndMarker::read(header, &batch[HEADER_BYTES..])).flatten();
        copied.producers.apply_with(header, end);
        if let Some(aborted) = copied.producers.aborted_from(header.base_offset()).next() {
            copied.index.on_aborted(aborted);
        }
        // Drop completed transactions from memory, since a segment may hold millions. The aborted ones are in the
        // index, and all are below the leader's high watermark.
        copied.producers.settle(header.next_offset(), header.next_offset());
        copied.producers.limit_replay();
        copied.batches += 1;
        copied.records += u64::from(header.record_count().unsigned_abs());
        Ok(true)
    }

    /// Writes buffered log bytes in multiples of [`IO_BYTES_MAX`], along with any full index blocks.
    async fn write_copied(&self, copied: &mut IncomingSegment<D>) -> DiskResult<()> {
        let bytes = copied.pending.len() / IO_BYTES_MAX * IO_BYTES_MAX;
        if bytes == 0 {
            return Ok(());
        }
        self.buffer.write_padded(&copied.files[0].1, copied.written(), &copied.pending[..bytes]).await?;
        copied.pending.drain(..bytes);
        // A single large batch may have grown the buffer far beyond its usual size.
        copied.pending.shrink_to(2 * IO_BYTES_MAX);
        self.write_index_blocks(&copied.files[1].1, &mut copied.index.offsets).await?;
        self.write_index_blocks(&copied.files[2].1, &mut copied.index.times).await?;
        self.write_index_blocks(&copied.files[3].1, &mut copied.index.aborted).await
    }

    async fn write_index_blocks<E: Entry>(&self, file: &D::File, index: &mut FileTail<E>) -> DiskResult<()> {
        if let Some((at, blocks)) = index.full_blocks() {
            self.buffer.write_padded(file, at, blocks).await?;
            index.written_to(at + blocks.len() as u64);
        }
        Ok(())
    }

    /// Flushes and renames the copied files, then journals the new partition state (steps 3 and 4).
    async fn adopt_segment(&self, mut copied: Box<IncomingSegment<D>>) -> Result<(), SegmentCopyError> {
        copied.index.finish();
        let index = &copied.index;
        let log = (copied.written(), &copied.pending[..]);
        let ends = [log, index.offsets.unwritten(), index.times.unwritten(), index.aborted.unwritten()];

        // An empty transaction index is removed instead of renamed.
        let kept = FILE_KINDS.len() - usize::from(index.aborted.is_empty());
        let files: Vec<D::File> = copied.files[..kept].iter().map(|(_, file)| file.clone()).collect();
        for (file, (at, bytes)) in files.iter().zip(ends) {
            self.buffer.write_padded(file, at, bytes).await?;
            self.env.disk.truncate(file, at + bytes.len() as u64).await?;
        }
        self.env.disk.flush_each(&files).await?;

        let quiesced = self.quiescer.quiesce(copied.key).boxed_local().await.map_err(TruncateError::from)?;
        let adopted = self.adopt_quiesced(quiesced.slot(), *copied).await;
        quiesced.end();
        adopted
    }

    async fn adopt_quiesced(&self, slot: u32, copied: IncomingSegment<D>) -> Result<(), SegmentCopyError> {
        let (key, end, lost) = (copied.key, copied.log.end(), copied.lost);
        {
            let mut table = self.table.borrow_mut();
            table.segment_copy_target(&copied).ok_or(AppendError::NotLeader)?;
            // Discard the segment writer's state for the empty active segment now. The copied files are about to
            // replace that segment's files, so the state is stale even if a later step fails.
            if let Some(partition) = table.partition(slot) {
                partition.forget_segment_files(copied.index.base());
            }
        }
        let renamed = self.rename_copied_files(&copied).await;
        self.files.forget_all(key);
        renamed?;
        let mut state = {
            let table = self.table.borrow();
            let partition = table.segment_copy_target(&copied).ok_or(AppendError::NotLeader)?;
            partition.to_state()
        };
        let IncomingSegment {
            started_under: (_, _, epoch),
            log,
            index,
            producers,
            epochs,
            batches,
            records,
            ..
        } = copied;
        state.segments.adopt(log.active().clone(), end, self.clock.now());
        (state.index, state.epochs) = (index, epochs);
        if !planted(Bug::AdoptWithoutProducers) {
            state.producers = producers;
        }
        if let Some(range) = lost {
            state.corrupt_ranges.add(range);
            self.table.borrow_mut().note_unhealthy();
        }
        state.epochs.truncate_from_start(state.log_start);
        start_empty_segment(&mut state);
        self.truncator.install_partition_state(slot, state, epoch, |_| false).await?;
        let bytes = u64::from(log.active().bytes);
        let mut table = self.table.borrow_mut();
        if let Some(partition) = table.partition(slot) {
            partition.count_appended(bytes, records);
        }
        {
            let mut stats = self.env.stats();
            stats.batches += batches;
            stats.records += records;
            stats.bytes_in += bytes;
            stats.segment_bytes += bytes;
            stats.segments_adopted += 1;
        }
        tracing::debug!(topic = %self.env.topic_name(key), partition = %key, end = end.0, bytes, "adopted a segment copied from the leader");
        Ok(())
    }

    /// Durably renames the copied files to those of the empty active segment.
    async fn rename_copied_files(&self, copied: &IncomingSegment<D>) -> DiskResult<()> {
        let (disk, dir) = (&self.env.disk, FileName::partition_dir(copied.key));
        for ((name, _), kind) in copied.files.iter().zip(FILE_KINDS) {
            let to = dir.join(kind.name(copied.index.base()));
            if kind == SegmentFile::TxnIndex && copied.index.aborted.is_empty() {
                disk.remove(name).await?;
            } else if let Err(error) = disk.rename(name, &to).await {
                // The failed rename may still complete later and replace a segment that has records by then. Remove
                // the source file to prevent that.
                while disk.remove(name).await.is_err() && !self.health.is_stopping() {
                    self.env.signals.ticked.wait().await;
                }
                return Err(error);
            }
        }
        // Without a snapshot, a replay would start in the lost range.
        if !copied.producers.is_empty() || copied.lost.is_some() {
            let name = dir.join(SegmentFile::Snapshot.name(copied.log.end()));
            disk.replace(&name, copied.producers.encode_snapshot()).await?;
        }
        disk.sync_dir(&dir).await
    }

    /// Discards a partition's segment copy if it has become invalid. A copy that a task is currently using is instead
    /// checked when that task releases it.
    pub(in crate::shard) fn discard_stale_segment_copy(&self, table: &mut Partitions<D>, key: PartitionKey) {
        let mut state = self.state.borrow_mut();
        if let Some(Some(copied)) = state.segment_copies.get(&key)
            && table.segment_copy_target(copied).is_none()
        {
            state.segment_copies.remove(&key);
            table.schedule_orphan_cleanup(key);
        }
    }

    fn next_segment_copy_number(&self) -> u64 {
        let mut state = self.state.borrow_mut();
        state.segment_copy_counter += 1;
        state.segment_copy_counter
    }
}

/// Updates `state` after a roll: closes the previous segment's indexes and starts empty ones.
fn start_empty_segment(state: &mut PartitionState) {
    state.generation += 1;
    state.aborted.close(state.index.base(), state.index.aborted.whole());
    (state.index, state.open, state.sealed) = (IndexTail::new(state.segments.end()), Vec::new(), true);
}
