//! A log is cut: it ends at an earlier offset from now on, as a new leader asks of a follower whose log parts from its own.
//!
//! Names and numbers change, never the place of a record that stays. The order:
//!
//! | step | a crash behind it leaves |
//! |---|---|
//! | 1 the partition comes to rest: all of it is in its segments, flushed | the log as it was |
//! | 2 its state up to the cut goes into the journal under the next generation, and counts in memory | the log as it was, or cut |
//! | 3 that is durable | the log cut, and files that nobody names |
//! | 4 the files behind the cut are removed | the log cut |
//!
//! Example: segments 0, 40 and 80 of a log up to 95 are cut at 62. Segment 40 ends with the batch before 62: its last,
//! partial block stands in the state, as it does in a checkpoint. Segment 80 goes. The next batch begins segment 62.

use std::ops::Range;

use super::rest::Unrest;
use super::state::{Shard, State};
use crate::base::{Bug, LeaderEpoch, Now, Offset, PartitionKey, planted};
use crate::io::{BLOCK, Disk, DiskError, DiskResult, FileName};
use crate::log::index::{AbortedTxn, Entry, FileTail, NO_TIMESTAMP};
use crate::log::names::SegmentFile;
use crate::log::{DamagedRange, IndexTail, ProducerTable};
use crate::partition::hosted::Partition;
use crate::partition::stored::PartitionState;
use crate::shard::reads::fetched::FetchError;
use crate::shard::reads::source::SegmentSource;

/// Why a log was not cut.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CutError {
    /// The shard does not host it.
    #[error("the partition is not on this core")]
    UnknownPartition,
    /// Whoever asks is not its newest leader.
    #[error("leader epoch {} has ended: the partition is led under {}", .asked.0, .current.0)]
    StaleEpoch {
        /// The epoch of who asked.
        asked: LeaderEpoch,
        /// The newest that is known.
        current: LeaderEpoch,
    },
    /// Not between the log start and the log end.
    #[error("offset {asked} is not between {log_start} and {log_end}")]
    OutOfRange {
        /// What was asked for.
        asked: Offset,
        /// The first offset kept.
        log_start: Offset,
        /// The offset of the next record.
        log_end: Offset,
    },
    /// A batch, or damage, reaches over it.
    #[error("no batch begins at offset {0}")]
    NoBoundary(Offset),
    /// Which transactions were open there is not known until this is read again or put back from a copy.
    #[error("offsets {} to {} must be read for it, and are fenced: {}", .0.first, .0.end.plus(-1), .0.cause.name())]
    Fenced(DamagedRange),
    /// It cannot be written now, or the shard stops. If it was under way, a restart tells what became of it.
    #[error("the partition is offline")]
    Offline,
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl From<Unrest> for CutError {
    fn from(error: Unrest) -> CutError {
        match error {
            Unrest::Unknown => CutError::UnknownPartition,
            Unrest::Offline | Unrest::Overtaken => CutError::Offline,
            Unrest::Disk(error) => CutError::Disk(error),
        }
    }
}

/// Why the place of `to` could not be found.
fn not_found(error: FetchError, to: Offset) -> CutError {
    match error {
        FetchError::Disk(error) => CutError::Disk(error),
        FetchError::UnknownPartition => CutError::UnknownPartition,
        FetchError::Fenced(range) => CutError::Fenced(range),
        _ => CutError::NoBoundary(to),
    }
}

/// A segment up to an offset.
struct Kept {
    index: IndexTail,
    bytes: u32,
    /// Its last, partial block.
    open: Vec<u8>,
}

impl<D: Disk> Shard<D> {
    /// Ends a partition's log at `to`, where a batch begins, or the log starts or ends, on the word of its leader under `epoch`.
    /// Epochs, high watermark and producers are as they were there, and what is appended next
    /// goes on from it. Durable when this returns: do not drop it before.
    ///
    /// A log that took nothing since its journal was damaged goes on too: its leader has what is missing.
    ///
    /// # Errors
    /// See [`CutError`]. The log is as it was then, but for [`CutError::Offline`]; `epoch` is known all the same.
    pub async fn cut(&self, key: PartitionKey, to: Offset, epoch: LeaderEpoch) -> Result<(), CutError> {
        let slot = self.rest(key).await?;
        let cut = self.cut_rested(slot, key, to, epoch).await;
        self.end_rest(slot);
        cut
    }

    async fn cut_rested(
        &self,
        slot: u32,
        key: PartitionKey,
        to: Offset,
        epoch: LeaderEpoch,
    ) -> Result<(), CutError> {
        let mut state = {
            let mut guard = self.inner.state.borrow_mut();
            let partition = guard.partition(slot).ok_or(CutError::UnknownPartition)?;
            let (current, log_start, log_end) =
                (partition.leader_epoch, partition.ends.log_start(), partition.log_end());
            if epoch < current {
                return Err(CutError::StaleEpoch { asked: epoch, current });
            }
            partition.leader_epoch = epoch;
            if to < log_start || to > log_end {
                return Err(CutError::OutOfRange { asked: to, log_start, log_end });
            }
            if to == log_end && !partition.fenced {
                return Ok(());
            }
            PartitionState { producers: partition.producers.clone(), ..partition.to_state() }
        };
        let kept = if to == state.log_start { None } else { self.kept_below(key, to).await? };
        if !planted(Bug::ProducersNotCut) {
            state.producers = self.producers_below(&state, to).await?;
        }
        self.end_at(&mut state, to, kept);
        self.put_state(slot, state, epoch, |base| base >= to).await?;
        tracing::info!(partition = %key, end = to.0, epoch = epoch.0, "a log was cut");
        Ok(())
    }

    /// Begins a partition's log anew at `at`, behind its end or before its start: what its leader has begins there. Durable when this
    /// returns: do not drop it before.
    ///
    /// # Errors
    /// As [`Shard::cut`].
    pub async fn begin_at(&self, key: PartitionKey, at: Offset, epoch: LeaderEpoch) -> Result<(), CutError> {
        self.restart_log(key, at, epoch, |log| !log.contains(&at)).await
    }

    /// Discards a partition's log and restarts it empty at `at`, which may be any offset. Durable when this returns: do not drop
    /// it before.
    ///
    /// # Errors
    /// As [`Shard::cut`].
    pub async fn reset_log(&self, key: PartitionKey, at: Offset, epoch: LeaderEpoch) -> Result<(), CutError> {
        self.restart_log(key, at, epoch, |_| true).await
    }

    async fn restart_log(
        &self,
        key: PartitionKey,
        at: Offset,
        epoch: LeaderEpoch,
        may_discard: impl Fn(Range<Offset>) -> bool,
    ) -> Result<(), CutError> {
        let slot = self.rest(key).await?;
        let begun = async {
            let mut state = {
                let mut guard = self.inner.state.borrow_mut();
                let partition = guard.partition(slot).ok_or(CutError::UnknownPartition)?;
                let (current, log_start, log_end) =
                    (partition.leader_epoch, partition.ends.log_start(), partition.log_end());
                if epoch < current {
                    return Err(CutError::StaleEpoch { asked: epoch, current });
                }
                partition.leader_epoch = epoch;
                if !may_discard(log_start..log_end) {
                    return Err(CutError::OutOfRange { asked: at, log_start, log_end });
                }
                partition.to_state()
            };
            state.generation += 1;
            let (is_back, now) = (at < state.segments.end(), self.inner.now.get());
            match is_back {
                true => state.segments.cut(at, None, now),
                false => state.segments.skip_to(at, now),
            }
            (state.log_start, state.fenced) = (at, false);
            (state.epochs, state.producers, state.damages) = Default::default();
            state.aborted = Default::default();
            (state.index, state.open, state.sealed, state.cleaned) =
                (IndexTail::new(at), Vec::new(), true, at);
            self.put_state(slot, state, epoch, |base| base < at || is_back).await
        };
        let begun = begun.await;
        self.end_rest(slot);
        if begun.is_ok() {
            tracing::info!(partition = %key, start = at.0, "a log begins anew where its leader's does");
        }
        begun
    }

    /// A state that was made of a partition at rest counts from now on, and the files of segments that it does not name go.
    pub(super) async fn put_state(
        &self,
        slot: u32,
        state: PartitionState,
        epoch: LeaderEpoch,
        is_gone: impl Fn(Offset) -> bool,
    ) -> Result<(), CutError> {
        let (key, now) = (state.key, self.inner.now.get());
        // It took a while to get here: a later leader may count on what this one wants cut.
        let is_due = |partition: &Partition<D>| partition.leader_epoch == epoch;
        let restate = |shard: &mut State<D>| shard.restate(slot, state.clone(), now);
        let ticket = self.push_state(slot, &state, is_due, restate).await.map_err(|error| match error {
            Unrest::Overtaken => {
                CutError::StaleEpoch { asked: epoch, current: self.leader_epoch(key).unwrap_or_default() }
            }
            error => error.into(),
        })?;
        self.inner.committed.notify();
        // Whoever appends now stands behind it in the journal.
        self.take_appends(slot);
        if !self.until_stated(ticket).await {
            return Err(CutError::Offline);
        }
        let removed = self.remove_segments(key, is_gone).await;
        self.inner.state.borrow_mut().segments.forget_all(key);
        if let Err(error) = removed {
            tracing::warn!(partition = %key, %error, "files of a log that was cut stay until the next start");
        }
        Ok(())
    }

    /// The producers as they were at `to`. Where memory does not reach so far back the log is read, from the last snapshot on.
    async fn producers_below(&self, state: &PartitionState, to: Offset) -> Result<ProducerTable, CutError> {
        let later = &state.producers;
        let mut producers = later.snapshot_below(to);
        let lacks_ends = later.has_transactions() && to < later.ends_known_from();
        let lost = later.lost_below(to);
        if !lacks_ends && lost.is_empty() {
            return Ok(producers);
        }
        let _reading = self.begin_reading().await;
        let base = state.segments.find(to).map_or(to, |segment| segment.base);
        let read = match self.producers_at(state.key, base, to).await {
            Ok(read) => read,
            // Nothing is left that a transaction could hold back.
            Err(error) if lacks_ends && to > state.log_start => return Err(not_found(error, to)),
            // Damage may hide the last batch of a producer, whose next one would be refused for ever: better that any may come.
            Err(error) => {
                tracing::warn!(partition = %state.key, %error, producers = lost.len(), "a cut forgets producers");
                return Ok(producers);
            }
        };
        if lacks_ends {
            producers.adopt_transactions(&read);
        }
        lost.into_iter().for_each(|producer| producers.recall(producer, &read, later));
        Ok(producers)
    }

    /// What is known of a partition as if its log had never gone beyond `to`.
    fn end_at(&self, state: &mut PartitionState, to: Offset, kept: Option<Kept>) {
        let now = self.inner.now.get();
        state.generation += u32::from(!planted(Bug::CutWithoutGeneration));
        state.segments.cut(to, kept.as_ref().map(|kept| (&kept.index, kept.bytes)), now);
        state.epochs.truncate_from_end(to);
        if planted(Bug::TransactionsNotCut) {
            state.producers.forget_open();
        }
        state.aborted.forget(kept.as_ref().map_or(to, |kept| kept.index.base()), Offset(i64::MAX));
        state.damages.truncate_from_end(to);
        state.cleaned = state.cleaned.min(to);
        (state.sealed, state.fenced) = (kept.is_none(), false);
        (state.index, state.open) =
            kept.map_or_else(|| (IndexTail::new(to), Vec::new()), |kept| (kept.index, kept.open));
    }

    /// The last segment that has anything left below `to`, up to there.
    async fn kept_below(&self, key: PartitionKey, to: Offset) -> Result<Option<Kept>, CutError> {
        let _reading = self.begin_reading().await;
        let bases: Vec<Offset> = {
            let state = self.inner.state.borrow();
            let partition = state.by_key(key).ok_or(CutError::UnknownPartition)?;
            partition.written.iter().rev().map(|s| s.base).filter(|base| *base < to).collect()
        };
        for base in bases {
            let source = self.open_or_list(key, base).await.map_err(|error| not_found(error, to))?;
            let mut index = self.index_below(&source, to).await?;
            let mut end = self.count_below(&source, to, &mut index).await?;
            if u64::from(index.end()) > end {
                // The index led astray.
                index = IndexTail::begun(base, index.aborted);
                end = self.count_below(&source, to, &mut index).await?;
            }
            if end > 0 {
                let blocks = end / BLOCK as u64 * BLOCK as u64;
                let slices = self.read_range(&source, blocks, (end - blocks) as usize).await;
                let slices = slices.map_err(|error| not_found(error, to))?;
                let open = slices.iter().flat_map(|slice| slice.iter().copied()).collect();
                return Ok(Some(Kept { index, bytes: end as u32, open }));
            }
        }
        Ok(None)
    }

    /// Counts the batches of a segment below `to`, from the last one that its indexes name. Gives where they end.
    async fn count_below(
        &self,
        source: &SegmentSource<D>,
        to: Offset,
        index: &mut IndexTail,
    ) -> Result<u64, CutError> {
        // What damage hides may be read again later, and be as young as anything that the segment held.
        let (interval, youngest) = {
            let state = self.inner.state.borrow();
            let partition = state.by_key(source.key).ok_or(CutError::UnknownPartition)?;
            let segment = partition.written.find(source.base);
            (partition.settings.index_interval_bytes, segment.map_or(NO_TIMESTAMP, |s| s.max.timestamp))
        };
        let near = if index.end() == 0 { source.base } else { to.plus(-1) };
        let walk = self.walk_from(source, near).await;
        let (mut walk, mut last) = (walk.map_err(|error| not_found(error, to))?, None);
        let behind = self.find_batch(source, &mut walk, |found| {
            let is_behind = found.header.base_offset() >= to;
            if !is_behind {
                index.on_unread(found.position as u32, youngest);
                index.on_batch(&found.header, found.position as u32, interval);
                last = Some((found.position + found.bytes as u64, found.header.next_offset()));
            }
            is_behind
        });
        let behind = behind.await.map_err(|error| not_found(error, to))?;
        let state = self.inner.state.borrow();
        let damages = &state.by_key(source.key).ok_or(CutError::UnknownPartition)?.damages;
        let damaged = damages.holding(to);
        let is_divided = damaged.is_some_and(|range| range.first < to);
        if is_divided || last.is_some_and(|(_, next)| next > to) {
            return Err(CutError::NoBoundary(to));
        }
        // The walk passes over damage, and this begins at `to`.
        let end = match damaged.filter(|range| range.segment == source.base) {
            Some(range) => range.position.into(),
            None => behind.map_or(source.end, |found| found.position),
        };
        index.on_unread(end as u32, youngest);
        Ok(end)
    }

    /// The indexes of a segment with the entries of batches that end below `to`.
    async fn index_below(&self, source: &SegmentSource<D>, to: Offset) -> Result<IndexTail, CutError> {
        let held = {
            let state = self.inner.state.borrow();
            let index = &state.by_key(source.key).ok_or(CutError::UnknownPartition)?.segment.index;
            (index.base() == source.base).then(|| index.clone())
        };
        let offsets = held.as_ref().map(|index| index.offsets.clone());
        let offsets = self.entries_below(source, SegmentFile::Index, (offsets, ()), to).await?;
        let times = held.as_ref().map(|index| index.times.clone());
        let times = self.entries_below(source, SegmentFile::TimeIndex, (times, ()), to).await?;
        let aborted = self.aborted_below(source, held.map(|index| index.aborted), to).await?;
        Ok(match (offsets, times) {
            (Some(offsets), Some(times)) => IndexTail::resumed(source.base, offsets, times, aborted),
            _ => IndexTail::begun(source.base, aborted),
        })
    }

    /// The transactions that were aborted in a segment below `to`.
    async fn aborted_below(
        &self,
        source: &SegmentSource<D>,
        held: Option<FileTail<AbortedTxn>>,
        to: Offset,
    ) -> Result<FileTail<AbortedTxn>, CutError> {
        let closed = {
            let state = self.inner.state.borrow();
            let partition = state.by_key(source.key).ok_or(CutError::UnknownPartition)?;
            partition.aborted.of(source.base).map(|index| index.sums.clone())
        };
        if closed.is_none() && held.as_ref().is_none_or(FileTail::is_empty) {
            return Ok(FileTail::new());
        }
        let known = (held, closed.unwrap_or_default());
        if let Some(below) = self.entries_below(source, SegmentFile::TxnIndex, known, to).await? {
            return Ok(below);
        }
        let producers = self.producers_at(source.key, source.base, to).await;
        let mut below = FileTail::new();
        let producers = producers.map_err(|error| not_found(error, to))?;
        producers.aborted_from(source.base).for_each(|aborted| below.push(aborted));
        Ok(below)
    }

    /// One of them, from its end that is `held` if the segment is active, or else from a file of which `check` knows. `None` if that
    /// cannot be read or does not hold.
    async fn entries_below<E: Entry>(
        &self,
        source: &SegmentSource<D>,
        kind: SegmentFile,
        (held, check): (Option<FileTail<E>>, E::Check),
        to: Offset,
    ) -> DiskResult<Option<FileTail<E>>> {
        let read = async |at: u64, bytes: usize| {
            if bytes == 0 {
                return Vec::new();
            }
            let Ok(file) = self.handle(source.key, source.revision, source.base, kind).await else {
                return Vec::new();
            };
            let read = self.inner.disk.read(&file, at, bytes.next_multiple_of(BLOCK)).await;
            read.map_or_else(|_| Vec::new(), |chunk| chunk.to_vec())
        };
        let mut tail = match held {
            Some(tail) => tail,
            None => {
                let file = match self.handle(source.key, source.revision, source.base, kind).await {
                    Ok(file) => file,
                    Err(_) => return Ok(None),
                };
                let len = self.inner.disk.len(&file).await?;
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

    /// Removes the files of segments by where they begin. Nobody writes the partition meanwhile.
    async fn remove_segments(&self, key: PartitionKey, is_gone: impl Fn(Offset) -> bool) -> DiskResult<()> {
        let dir = FileName::partition_dir(key);
        let mut left = self.inner.disk.list(&dir).await?;
        left.retain(|entry| SegmentFile::parse(entry.name.base()).is_some_and(|(base, _)| is_gone(base)));
        for entry in &left {
            self.delete_file(&entry.name, entry.len).await?;
            self.inner.state.borrow_mut().segments.unanswered.remove(&entry.name);
        }
        if left.is_empty() { Ok(()) } else { self.inner.disk.sync_dir(&dir).await }
    }
}

impl<D: Disk> State<D> {
    /// A state that was just made of a partition counts from now on.
    fn restate(&mut self, slot: u32, state: PartitionState, now: Now) {
        self.forget_read(state.key);
        let Some(partition) = self.partition(slot) else { return };
        *partition = partition.renewed(state);
        // No block of the segment that holds the end is written behind it: who still writes there harms nobody.
        partition.head.roll(now);
        self.note_change(slot);
    }
}
