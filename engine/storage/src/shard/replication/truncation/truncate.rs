//! Log truncation, which a leader requests when a follower's log has diverged from its own.
//!
//! Truncation changes metadata and removes files, but never moves a retained record.
//!
//! | step | state after a crash |
//! |---|---|
//! | 1. Quiesce the partition, flushing all its data to segments | the original log |
//! | 2. Journal the truncated state under the next generation, and apply it in memory | original or truncated |
//! | 3. Wait until that entry is durable | the truncated log and orphaned files |
//! | 4. Remove the files after the truncation point | the truncated log |
//!
//! Example: a log with segments 0, 40 and 80 ends at 95 and is truncated to 62. Segment 40 now ends with the batch
//! before 62, and its last partial block is stored in the journaled state, as in a checkpoint. Segment 80 is deleted.
//! The next batch starts segment 62.

use base::io::{BLOCK, Disk, DiskError, DiskResult, FileName};
use base::{Bug, LeaderEpoch, Now, Offset, PartitionKey, planted};
use futures_util::FutureExt;

use super::state::Truncator;
use crate::log::index::{AbortedTxn, Entry, FileTail, NO_TIMESTAMP};
use crate::log::names::SegmentFile;
use crate::log::producers::ProducerTally;
use crate::log::{CorruptRange, IndexTail, ProducerTable};
use crate::partition::hosted::Partition;
use crate::partition::stored::PartitionState;
use crate::shard::context::table::state::Partitions;
use crate::shard::maintenance::cleaner::swap::CHECKPOINTS;
use crate::shard::read::fetched::FetchError;
use crate::shard::read::segment_reader::source::SegmentSource;
use crate::shard::replication::quiesce_error::QuiesceError;

/// Why a log could not be truncated.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TruncateError {
    /// The shard does not host the partition.
    #[error("the partition is not on this core")]
    UnknownPartition,
    /// The request comes from a leader with a stale epoch.
    #[error("leader epoch {} is stale; the current epoch is {}", .asked.0, .current.0)]
    StaleEpoch {
        /// The leader epoch in the request.
        asked: LeaderEpoch,
        /// The latest known leader epoch.
        current: LeaderEpoch,
    },
    /// The offset is not between the log start offset and the log end offset.
    #[error("offset {asked} is not between {log_start} and {log_end}")]
    OutOfRange {
        /// The requested offset.
        asked: Offset,
        /// The log start offset.
        log_start: Offset,
        /// The log end offset.
        log_end: Offset,
    },
    /// The offset is inside a batch or a corrupt range.
    #[error("no batch begins at offset {0}")]
    NotBatchBoundary(Offset),
    /// The producer state at the truncation point cannot be determined until this quarantined range is readable
    /// again or has been repaired.
    #[error("truncation must read offsets {} to {}, which are quarantined: {}", .0.first, .0.end.plus(-1), .0.cause.name())]
    Quarantined(CorruptRange),
    /// The producer state that the leader sent cannot be decoded.
    #[error("the leader sent a malformed producer state")]
    MalformedProducers,
    /// The partition cannot be written, or the shard is shutting down. If the truncation had already begun, its outcome
    /// is known only after a restart.
    #[error("the partition is offline")]
    Offline,
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl From<QuiesceError> for TruncateError {
    fn from(error: QuiesceError) -> TruncateError {
        match error {
            QuiesceError::UnknownPartition => TruncateError::UnknownPartition,
            QuiesceError::Offline | QuiesceError::Superseded | QuiesceError::TimedOut => {
                TruncateError::Offline
            }
            QuiesceError::Disk(error) => TruncateError::Disk(error),
        }
    }
}

/// Converts an error from reading the log up to the truncation offset `to`.
pub(in crate::shard) fn map_read_error(error: FetchError, to: Offset) -> TruncateError {
    match error {
        FetchError::Disk(error) => TruncateError::Disk(error),
        FetchError::UnknownPartition => TruncateError::UnknownPartition,
        FetchError::Quarantined(range) => TruncateError::Quarantined(range),
        _ => TruncateError::NotBatchBoundary(to),
    }
}

/// The part of a segment that survives truncation.
struct RetainedSegment {
    index: IndexTail,
    bytes: u32,
    /// The last, partial block.
    open_block: Vec<u8>,
}

impl<D: Disk> Truncator<D> {
    /// Replaces a follower's log with an empty one at `start`. The caller has made sure that the leader of `epoch` is
    /// intact. `permit` is dropped before the wait for checkpoints, which may need the space of other discarded logs. Do
    /// not drop the future before it completes.
    ///
    /// # Errors
    /// As [`Truncator::truncate`].
    pub async fn discard_log(
        &self,
        key: PartitionKey,
        start: Offset,
        epoch: LeaderEpoch,
        permit: impl Sized,
    ) -> Result<(), TruncateError> {
        self.reset_log(key, start, epoch).await?;
        drop(permit);

        // Replace both checkpoints. The rebuilt segments reuse file names, so neither checkpoint may describe the old
        // segments.
        for _ in 0..CHECKPOINTS {
            self.checkpointer.take_checkpoint().boxed_local().await?;
        }
        Ok(())
    }

    /// Truncates a partition's log to `to` at the request of the leader of `epoch`. `to` must be a batch boundary, the
    /// log start offset or the log end offset. Leader epochs, the high watermark and producer state are rolled back to
    /// match. The result is durable on return. This method is not cancel-safe.
    ///
    /// This also lifts a quarantine caused by journal corruption, since the leader has the missing records.
    ///
    /// # Errors
    /// See [`TruncateError`]. The log is unchanged, except possibly after [`TruncateError::Offline`]. A failed
    /// truncation may still have recorded `epoch` as the latest leader epoch.
    pub async fn truncate(
        &self,
        key: PartitionKey,
        to: Offset,
        epoch: LeaderEpoch,
    ) -> Result<(), TruncateError> {
        self.truncate_with(key, to, epoch, None).await
    }

    /// Like [`Truncator::truncate`], but falls back on the leader's encoded producer state if the log is unreadable.
    pub(in crate::shard) async fn truncate_with(
        &self,
        key: PartitionKey,
        to: Offset,
        epoch: LeaderEpoch,
        leader_producers: Option<&[u8]>,
    ) -> Result<(), TruncateError> {
        let quiesced = self.quiescer.quiesce(key).boxed_local().await?;
        let slot = quiesced.slot();
        let result = self.truncate_quiesced(slot, key, to, epoch, leader_producers).boxed_local().await;
        quiesced.end();
        result
    }

    async fn truncate_quiesced(
        &self,
        slot: u32,
        key: PartitionKey,
        to: Offset,
        epoch: LeaderEpoch,
        leader_producers: Option<&[u8]>,
    ) -> Result<(), TruncateError> {
        let mut state = {
            let mut table = self.table.borrow_mut();
            let partition = table.partition(slot).ok_or(TruncateError::UnknownPartition)?;
            let (current, log_start, log_end) =
                (partition.leader_epoch(), partition.offsets().log_start(), partition.log_end());
            if epoch < current {
                return Err(TruncateError::StaleEpoch { asked: epoch, current });
            }
            partition.raise_leader_epoch(epoch);
            if to < log_start || to > log_end {
                return Err(TruncateError::OutOfRange { asked: to, log_start, log_end });
            }
            if to == log_end && !partition.health().is_quarantined() {
                return Ok(());
            }
            PartitionState { producers: partition.producers().clone(), ..partition.to_state() }
        };
        let retained = if to == state.log_start { None } else { self.retained_segment(key, to).await? };
        if !planted(Bug::ProducersNotCut) {
            state.producers = self.producers_below(&state, to, leader_producers).await?;
        }
        self.truncate_state(&mut state, to, retained);
        assert_eq!(state.segments.end(), to, "{key}: truncated to the wrong offset");
        assert!(
            state.segments.iter().all(|segment| segment.base < to || segment.bytes == 0),
            "{key}: truncation would delete a retained segment"
        );
        self.install_partition_state(slot, state, epoch, |base| base >= to).await?;
        tracing::info!(topic = %self.env.topic_name(key), partition = %key, end = to.0, epoch = epoch.0, "truncated the log");
        Ok(())
    }

    /// Journals and applies a new state for a quiesced partition, then deletes the segments whose base offsets match
    /// `is_obsolete`.
    pub(in crate::shard) async fn install_partition_state(
        &self,
        slot: u32,
        state: PartitionState,
        epoch: LeaderEpoch,
        is_obsolete: impl Fn(Offset) -> bool,
    ) -> Result<(), TruncateError> {
        let (key, now) = (state.key, self.clock.now());
        assert!(state.log_start <= state.segments.end(), "{key}: the new log starts after its end");
        assert_eq!(
            state.index.base(),
            state.segments.active().base,
            "{key}: the index is of another segment"
        );
        // Recheck the epoch: a leader elected in the meantime may depend on the records being truncated.
        let is_current = |partition: &Partition<D>| partition.leader_epoch() == epoch;
        let apply = |table: &mut Partitions<D>| self.replace_partition_state(table, slot, state.clone(), now);
        let ticket =
            self.journal.push_state(slot, &state, is_current, apply).await.map_err(|error| match error {
                QuiesceError::Superseded => TruncateError::StaleEpoch {
                    asked: epoch,
                    current: self.table.leader_epoch(key).unwrap_or_default(),
                },
                error => error.into(),
            })?;
        self.env.signals.committed.notify();
        // Appends can resume before the state entry is durable, because they come after that entry in the journal.
        self.quiescer.resume_appends(slot);
        if !self.journal.until_state_durable(ticket).await {
            return Err(TruncateError::Offline);
        }
        assert!(
            self.journal.durable().covers(ticket),
            "{key}: deleting segments before the state is durable"
        );
        let removed = self.remove_segments(key, is_obsolete).await;
        self.files.forget_all(key);
        if let Err(error) = removed {
            if let Some(partition) = self.table.borrow_mut().partition(slot) {
                partition.schedule_mut().request_orphan_cleanup();
                partition.schedule_mut().set_truncated_files(true);
            }
            tracing::warn!(topic = %self.env.topic_name(key), partition = %key, %error, "failed to delete truncated segments; will retry at the next retention check");
        }
        Ok(())
    }

    /// Rebuilds the producer state as of `to`. If the in-memory history is too short, replays the log from the last
    /// snapshot. If that fails, it needs `leader_producers`, because a forgotten producer's retry is appended again.
    async fn producers_below(
        &self,
        state: &PartitionState,
        to: Offset,
        leader_producers: Option<&[u8]>,
    ) -> Result<ProducerTable, TruncateError> {
        let current = &state.producers;
        let mut producers = current.snapshot_below(to);
        let lacks_txn_history = current.has_transactions() && to < current.ends_known_from();
        let lost = current.lost_below(to);
        if !lacks_txn_history && lost.is_empty() {
            return Ok(producers);
        }
        let _reading = self.files.acquire_reader_permit().await;
        let base = state.segments.find(to).map_or(to, |segment| segment.base);
        let read = match self.reader.producers_at(state.key, base, to).boxed_local().await {
            Ok(read) => read,
            // An empty log needs no transaction history, and no producer has a batch below offset 0.
            Err(_) if to == state.log_start && (lost.is_empty() || to == Offset::ZERO) => {
                return Ok(producers);
            }
            Err(error) => {
                // The leader's state has no transactions, so it cannot replace their history.
                let usable = leader_producers.filter(|_| !lacks_txn_history || to == state.log_start);
                let bytes = usable.ok_or_else(|| map_read_error(error, to))?;
                let (known, _) =
                    ProducerTable::decode(bytes).map_err(|_| TruncateError::MalformedProducers)?;
                known.snapshot_below(to)
            }
        };
        if lacks_txn_history {
            producers.adopt_transactions(&read);
        }
        lost.into_iter().for_each(|producer| producers.recall(producer, &read, current));
        // The replay misses the producers of deleted segments if a crash lost the first segment's snapshot.
        if self.table.borrow().by_key(state.key).is_some_and(|p| p.settings().tiered.is_some()) {
            producers.keep_idle(current, to);
        }
        Ok(producers)
    }

    /// Rolls the segments, indexes and leader epochs in `state` back to offset `to`.
    fn truncate_state(&self, state: &mut PartitionState, to: Offset, retained: Option<RetainedSegment>) {
        let now = self.clock.now();
        assert!(state.log_start <= to, "{}: truncating below the log start offset", state.key);
        state.generation += u32::from(!planted(Bug::CutWithoutGeneration));
        state.segments.cut(to, retained.as_ref().map(|retained| (&retained.index, retained.bytes)), now);
        state.epochs.truncate_from_end(to);
        if planted(Bug::TransactionsNotCut) {
            state.producers.forget_open();
        }
        state
            .aborted
            .forget(retained.as_ref().map_or(to, |retained| retained.index.base()), Offset(i64::MAX));
        state.corrupt_ranges.truncate_from_end(to);
        state.cleaned = state.cleaned.min(to);
        (state.sealed, state.quarantined) = (retained.is_none(), false);
        (state.index, state.open) = retained.map_or_else(
            || (IndexTail::new(to), Vec::new()),
            |retained| (retained.index, retained.open_block),
        );
    }

    /// Finds the last segment with data below `to` and returns the part of it to retain.
    async fn retained_segment(
        &self,
        key: PartitionKey,
        to: Offset,
    ) -> Result<Option<RetainedSegment>, TruncateError> {
        let _reading = self.files.acquire_reader_permit().await;
        let bases: Vec<Offset> = {
            let table = self.table.borrow();
            let partition = table.by_key(key).ok_or(TruncateError::UnknownPartition)?;
            partition.written().iter().rev().map(|s| s.base).filter(|base| *base < to).collect()
        };
        for base in bases {
            let source = self
                .verifier
                .open_source_or_quarantine(key, base)
                .await
                .map_err(|error| map_read_error(error, to))?;
            let mut index = self.index_below(&source, to).await?;
            let mut end = self.index_batches_below(&source, to, &mut index).await?;
            if u64::from(index.end()) > end {
                // The index is inconsistent with the log, so rebuild it from the start of the segment.
                index = IndexTail::begun(base, index.aborted);
                end = self.index_batches_below(&source, to, &mut index).await?;
            }
            if end > 0 {
                let blocks = end / BLOCK as u64 * BLOCK as u64;
                let slices = self.segment_reader.read_range(&source, blocks, (end - blocks) as usize).await;
                let slices = slices.map_err(|error| map_read_error(error, to))?;
                let open = slices.iter().flat_map(|slice| slice.iter().copied()).collect();
                return Ok(Some(RetainedSegment { index, bytes: end as u32, open_block: open }));
            }
        }
        Ok(None)
    }

    /// Adds a segment's batches below `to` to `index`, starting at the last indexed batch. Returns the file position
    /// where they end.
    async fn index_batches_below(
        &self,
        source: &SegmentSource<D>,
        to: Offset,
        index: &mut IndexTail,
    ) -> Result<u64, TruncateError> {
        // A corrupt range may become readable later, so assume that it holds the segment's maximum timestamp.
        let (interval, max_timestamp) = {
            let table = self.table.borrow();
            let partition = table.by_key(source.key).ok_or(TruncateError::UnknownPartition)?;
            let segment = partition.written().find(source.base);
            (partition.settings().index_interval_bytes, segment.map_or(NO_TIMESTAMP, |s| s.max.timestamp))
        };
        let near = if index.end() == 0 { source.base } else { to.plus(-1) };
        let walk = self.verifier.start_header_walk(source, near).await;
        let (mut walk, mut last) = (walk.map_err(|error| map_read_error(error, to))?, None);
        let first_removed = self.verifier.find_batch(source, &mut walk, |found| {
            let is_removed = found.header.base_offset() >= to;
            if !is_removed {
                index.on_unread(found.position as u32, max_timestamp);
                index.on_batch(&found.header, found.position as u32, interval);
                last = Some((found.position + found.bytes as u64, found.header.next_offset()));
            }
            is_removed
        });
        let first_removed = first_removed.await.map_err(|error| map_read_error(error, to))?;
        let table = self.table.borrow();
        let corrupt_ranges =
            table.by_key(source.key).ok_or(TruncateError::UnknownPartition)?.corrupt_ranges();
        let corrupt = corrupt_ranges.holding(to);
        let splits_range = corrupt.is_some_and(|range| range.first < to);
        if splits_range || last.is_some_and(|(_, next)| next > to) {
            return Err(TruncateError::NotBatchBoundary(to));
        }
        // The scan skips corrupt ranges. If a corrupt range starts at `to`, truncate at that range's file position.
        let end = match corrupt.filter(|range| range.segment == source.base) {
            Some(range) => range.position.into(),
            None => first_removed.map_or(source.end, |found| found.position),
        };
        index.on_unread(end as u32, max_timestamp);
        Ok(end)
    }

    /// A segment's indexes, restricted to batches that end below `to`.
    async fn index_below(&self, source: &SegmentSource<D>, to: Offset) -> Result<IndexTail, TruncateError> {
        let in_memory = {
            let table = self.table.borrow();
            let index = &table.by_key(source.key).ok_or(TruncateError::UnknownPartition)?.segment().index;
            (index.base() == source.base).then(|| index.clone())
        };
        let offsets = in_memory.as_ref().map(|index| index.offsets.clone());
        let offsets = self.entries_below(source, SegmentFile::Index, (offsets, ()), to).await?;
        let times = in_memory.as_ref().map(|index| index.times.clone());
        let times = self.entries_below(source, SegmentFile::TimeIndex, (times, ()), to).await?;
        let aborted = self.aborted_below(source, in_memory.map(|index| index.aborted), to).await?;
        Ok(match (offsets, times) {
            (Some(offsets), Some(times)) => IndexTail::resumed(source.base, offsets, times, aborted),
            _ => IndexTail::begun(source.base, aborted),
        })
    }

    /// Returns the transactions in a segment that were aborted below the offset `to`.
    async fn aborted_below(
        &self,
        source: &SegmentSource<D>,
        in_memory: Option<FileTail<AbortedTxn>>,
        to: Offset,
    ) -> Result<FileTail<AbortedTxn>, TruncateError> {
        let closed = {
            let table = self.table.borrow();
            let partition = table.by_key(source.key).ok_or(TruncateError::UnknownPartition)?;
            partition.aborted().of(source.base).map(|index| index.sums.clone())
        };
        if closed.is_none() && in_memory.as_ref().is_none_or(FileTail::is_empty) {
            return Ok(FileTail::new());
        }
        let known = (in_memory, closed.unwrap_or_default());
        if let Some(below) = self.entries_below(source, SegmentFile::TxnIndex, known, to).await? {
            return Ok(below);
        }
        let producers = self.reader.producers_at(source.key, source.base, to).boxed_local().await;
        let mut below = FileTail::new();
        let producers = producers.map_err(|error| map_read_error(error, to))?;
        producers.aborted_from(source.base).for_each(|aborted| below.push(aborted));
        Ok(below)
    }

    /// Loads the entries of one index that are below offset `to`. For the active segment, `in_memory` supplies the
    /// newest entries. Otherwise the file is read and verified with `check`. Returns `None` if the file is unreadable
    /// or corrupt.
    async fn entries_below<E: Entry>(
        &self,
        source: &SegmentSource<D>,
        kind: SegmentFile,
        (in_memory, check): (Option<FileTail<E>>, E::Check),
        to: Offset,
    ) -> DiskResult<Option<FileTail<E>>> {
        let read = async |at: u64, bytes: usize| {
            if bytes == 0 {
                return Vec::new();
            }
            let Ok(file) =
                self.segment_reader.read_handle(source.key, source.revision, source.base, kind).await
            else {
                return Vec::new();
            };
            let read = self.env.disk.read(&file, at, bytes.next_multiple_of(BLOCK)).await;
            read.map_or_else(|_| Vec::new(), |chunk| chunk.to_vec())
        };
        let mut tail = match in_memory {
            Some(tail) => tail,
            None => {
                let file = match self
                    .segment_reader
                    .read_handle(source.key, source.revision, source.base, kind)
                    .await
                {
                    Ok(file) => file,
                    Err(_) => return Ok(None),
                };
                let len = self.env.disk.len(&file).await?;
                let last = FileTail::<E>::last_group(len);
                let bytes = read(last, (len - last) as usize).await;
                let Some(tail) = FileTail::of_file(len, &bytes, check) else { return Ok(None) };
                tail
            }
        };
        while let Err((at, bytes)) = tail.cut(source.base, to) {
            if !tail.take_back(at, &read(at, bytes).await) {
                return Ok(None);
            }
        }
        Ok(Some(tail))
    }

    /// Deletes the segments whose base offsets match `is_obsolete`. The caller must hold the partition's write lock.
    async fn remove_segments(
        &self,
        key: PartitionKey,
        is_obsolete: impl Fn(Offset) -> bool,
    ) -> DiskResult<()> {
        let dir = FileName::partition_dir(key);
        let mut obsolete = self.env.disk.list(&dir).await?;
        obsolete
            .retain(|entry| SegmentFile::parse(entry.name.base()).is_some_and(|(base, _)| is_obsolete(base)));
        for entry in &obsolete {
            self.recycler.remover.delete_before_reuse(&entry.name, entry.len).await?;
            self.recycler.forget_timeout(&entry.name);
        }
        if obsolete.is_empty() { Ok(()) } else { self.env.disk.sync_dir(&dir).await }
    }

    /// Replaces a partition's in-memory state with `state`.
    fn replace_partition_state(&self, table: &mut Partitions<D>, slot: u32, state: PartitionState, now: Now) {
        self.segment_reader.invalidate_read_caches(state.key);
        self.recycler.note_deletion();
        let Some(partition) = table.partition(slot) else { return };
        let before = ProducerTally::of(partition.producers());
        partition.replace_log(state, now);
        table.track_producers(slot, before);
        table.note_change(slot);
    }
}
