//! One round of compaction over one partition.

use base::io::{Disk, DiskError, FileName, Open};
use base::{BudgetAccount, Bug, Offset, PartitionKey, Site, WallMs, buggify, planted};
use futures_util::FutureExt;
use futures_util::future::{join, join3};

use super::rewrite::{CleanedSegment, CleanerReadWindow, TooLarge};
use super::state::Cleaner;
use super::swap::{CHECKPOINTS, remove_cleaned};
use crate::log::cleaner::{
    Aborted, Cleanable, OffsetMap, OffsetMapBuilder, RecordFilter, Round, RoundStats, SegmentGroup, Swap,
    Throttle, groups,
};
use crate::log::names::SegmentFile;
use crate::log::scan::CorruptBatch;
use crate::partition::assignment::Role;
use crate::shard::disk::space::admission::SpaceLevel;
use crate::shard::read::fetched::FetchError;
use crate::shard::scheduler::budget::IoClass;
use crate::shard::scheduler::load::Load;

/// Bytes processed before yielding to the core's other tasks, about 50 µs of work. Bytes read, decompressed and written
/// all count.
const STEP_BYTES: u64 = 64 * 1024;

/// Why a compaction round ended early. The log is either unchanged or partly compacted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CleanError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("segment {base}: {damaged}")]
    Corrupt { base: Offset, damaged: CorruptBatch },
    #[error("the compacted segment {base} would exceed the maximum segment size")]
    TooLarge { base: Offset },
    #[error("the offset map extends to offset {noted}, beyond the end of the cleanable range at {end}")]
    OffsetMapOverrun { noted: Offset, end: Offset },
    /// The shard is stopping, or the partition was removed or is no longer eligible for compaction.
    #[error("compaction was interrupted")]
    Interrupted,
}

/// The partition and offset range selected for a compaction round.
pub(crate) struct CompactionTarget {
    pub(crate) slot: u32,
    pub(crate) key: PartitionKey,
    pub(crate) cleanable: Cleanable,
}

/// Yields to the core's other tasks after every [`STEP_BYTES`].
#[derive(Default)]
struct CleanerYield {
    paused_at: u64,
}

impl CleanerYield {
    /// Yields if a step is complete. `worked` is the total number of bytes processed so far.
    async fn step<D: Disk>(&mut self, worked: u64, disk: &D) {
        if worked - self.paused_at >= STEP_BYTES || buggify(Site::CleanerPauses) {
            self.paused_at = worked;
            disk.pause().await;
        }
    }
}

impl<D: Disk> Cleaner<D> {
    /// Compacts the target's cleanable range. The caller must have exclusive use of the partition's closed segments.
    pub(super) async fn run_compaction_round(
        &self,
        target: &CompactionTarget,
        throttle: &mut Throttle,
    ) -> Result<(), CleanError> {
        self.checkpoint_closed_segments(target).await?;
        let trusted_time = self.clock.trusted_time(self.clock.now());
        let aborted = self.aborted_txns_to_clean(target).await?;
        let memory = self.env.settings().memory.account(self.env.settings().compaction_bytes);
        let map = self.build_offset_map(target, &memory, aborted.clone(), throttle).await?;
        let (round, groups, settings) = {
            let mut table = self.table.borrow_mut();
            let partition = table.partition(target.slot).ok_or(CleanError::Interrupted)?;
            let settings = partition.shared_settings();
            let mut round =
                Round::new(map, partition.producers(), trusted_time, settings.delete_retention_ms);
            // A replicated tombstone may already be expired when it arrives. Keep it for one compaction round, so
            // that a follower that starts replicating during that round cannot receive the older record without its
            // tombstone.
            let mut removable_end = target.cleanable.from;
            if partition.role() == Role::Leader {
                removable_end =
                    removable_end.min(partition.tombstones().replicated_end(partition.leader_epoch()));
            }
            if partition.role() != Role::SoleReplica {
                round.keep_for_followers(removable_end, partition.epochs());
            }
            let (noted, end) = (round.end(), target.cleanable.end);
            if noted > end {
                return Err(CleanError::OffsetMapOverrun { noted, end });
            }
            let (log_start, bytes) = (partition.offsets().log_start(), settings.segment_bytes);
            let groups = groups(partition.written(), log_start, round.end(), bytes);
            (round, groups, settings)
        };
        let aborted = if planted(Bug::KeepAborted) { Vec::new() } else { aborted };
        let mut survivors = RecordFilter::new(&round, aborted);

        let retry_removal = || self.table.borrow_mut().schedule_orphan_cleanup(target.key);
        for group in &groups {
            let swap = Swap { key: target.key, base: group.base, end: group.end, segment: None };
            self.store_swap(&swap).await?;
            let written = self
                .rewrite_segment_group(target, group, &mut survivors, settings.index_interval_bytes, throttle)
                .await;
            let is_last = group.end >= round.end();
            match written {
                Ok(Some(segment)) => {
                    if let Some(partition) = self.table.borrow_mut().partition(target.slot) {
                        partition.tombstones_mut().note_removed(survivors.tally().expired_end);
                    }
                    let swap = Swap { segment: Some(segment), ..swap };
                    let cleaned = is_last.then_some(round.end());
                    if !self.swap_segments(target.slot, &swap, cleaned).await {
                        // Recovery will complete or roll back the unfinished segment swap.
                        return Err(CleanError::Interrupted);
                    }
                }
                Ok(None) => remove_cleaned(&*self.env.disk, &swap).await.inspect_err(|_| retry_removal())?,
                Err(error) => {
                    remove_cleaned(&*self.env.disk, &swap).await.inspect_err(|_| retry_removal())?;
                    self.remove_swap_file().await?;
                    return Err(error);
                }
            }
        }
        self.advance_cleaned_offset(target.slot, round.end());
        self.remove_swap_file().await?;
        self.has_committed_swap.set(false);
        let tally = survivors.tally();
        self.env.stats().compactions += 1;
        self.env.stats().compaction_records_dropped += tally.records_dropped;
        tracing::debug!(topic = %self.env.topic_name(target.key), partition = %target.key, ?tally, to = round.end().0, "compaction round finished");
        Ok(())
    }

    /// Ensures that both checkpoints record the segments as closed. Journal replay then cannot append to them, even if
    /// recovery falls back to the older checkpoint.
    async fn checkpoint_closed_segments(&self, target: &CompactionTarget) -> Result<(), CleanError> {
        for _ in 0..CHECKPOINTS {
            let is_closed = {
                let mut table = self.table.borrow_mut();
                let generation = self.checkpointer.generation();
                let partition = table.partition(target.slot).ok_or(CleanError::Interrupted)?;
                partition.schedule().checkpointed().is_closed_in_both(target.cleanable.end, generation)
            };
            if is_closed {
                return Ok(());
            }
            if !self.checkpointer.take_checkpoint().boxed_local().await? {
                return Err(CleanError::Interrupted);
            }
        }
        Ok(())
    }

    fn advance_cleaned_offset(&self, slot: u32, to: Offset) {
        if let Some(partition) = self.table.borrow_mut().partition(slot) {
            partition.advance_cleaned(to);
        }
    }

    /// Returns the closed segments that overlap `from..end`.
    fn segments_to_clean(&self, target: &CompactionTarget, from: Offset, end: Offset) -> Vec<SegmentToClean> {
        let mut table = self.table.borrow_mut();
        let Some(partition) = table.partition(target.slot) else { return Vec::new() };
        let written = partition.written();
        let segments = written.iter().take(written.len() - 1).map(|s| SegmentToClean {
            base: s.base,
            bytes: u64::from(s.bytes),
            end: written.end_of(s.base),
            last_append: s.last_append,
        });
        segments.filter(|segment| segment.end > from && segment.base < end).collect()
    }

    /// Returns the aborted transactions in the part of the log that this round may rewrite.
    async fn aborted_txns_to_clean(&self, target: &CompactionTarget) -> Result<Vec<Aborted>, CleanError> {
        let log_start = {
            let mut table = self.table.borrow_mut();
            table.partition(target.slot).ok_or(CleanError::Interrupted)?.offsets().log_start()
        };
        let _reading = self.files.acquire_reader_permit().await;
        match self.reader.read_aborted_txns(target.key, log_start, target.cleanable.end).await {
            Ok(aborted) => Ok(aborted
                .iter()
                .map(|txn| Aborted { producer: txn.producer, first: txn.first, marker: txn.last })
                .collect()),
            Err(FetchError::Disk(error)) => Err(error.into()),
            // The partition is gone, or corruption was found and has been quarantined.
            Err(_) => Err(CleanError::Interrupted),
        }
    }

    /// Builds the map from each key to its latest offset in the dirty range, stopping early if the map is full.
    async fn build_offset_map(
        &self,
        target: &CompactionTarget,
        memory: &BudgetAccount,
        aborted: Vec<Aborted>,
        throttle: &mut Throttle,
    ) -> Result<OffsetMap, CleanError> {
        let Cleanable { from, end, .. } = target.cleanable;
        let settings = self.settings.get();
        let seed = target.key.topic.0.as_u64_pair().1 ^ self.clock.now().mono.0;
        let new_map = |bytes: usize| {
            OffsetMap::new(from, end, settings.dedupe_bytes.min(bytes as u64), settings.load_ppm, seed)
        };
        // Another shard may borrow the same memory first.
        let map = Some(new_map(memory.backpressure_limit()))
            .filter(|map| memory.try_add(map.bytes() as usize))
            .unwrap_or_else(|| new_map(memory.minimum()));
        self.env.stats().compaction_map_bytes = map.bytes();
        let mut fill = OffsetMapBuilder::new(map, from, aborted);
        let mut yielder = CleanerYield::default();
        let mut window = CleanerReadWindow::default();
        for segment in self.segments_to_clean(target, from, end) {
            let file = self.open_segment_to_clean(target, &segment).await?;
            window = self.cleaner_window(target, &segment).with_memory_of(window);
            while !window.is_done() {
                let wanted = window.next_read();
                self.throttle_cleaner(target, throttle, wanted.map_or(0, |(_, len)| len), 0).await?;
                let buffer = window.buffer(wanted);
                let work = async {
                    while let Some(batch) = window.next()? {
                        if !fill.visit(batch) {
                            return Ok(false);
                        }
                        yielder.step(fill.worked(), &*self.env.disk).await;
                    }
                    Ok(true)
                };
                let (read, worked) = join(self.read_window(&file, wanted, buffer), work).await;
                let corrupt = |damaged| CleanError::Corrupt { base: segment.base, damaged };
                if !worked.map_err(corrupt)? {
                    return Ok(fill.finish());
                }
                if let Some(requested) = wanted {
                    window.fill(requested, read?).map_err(corrupt)?;
                }
            }
            fill.seen_to(segment.end);
        }
        Ok(fill.finish())
    }

    /// Writes the retained records of a segment group to a new segment. Returns `None` if the group is a single segment
    /// that would not change.
    async fn rewrite_segment_group(
        &self,
        target: &CompactionTarget,
        group: &SegmentGroup,
        survivors: &mut RecordFilter<'_>,
        interval: u32,
        throttle: &mut Throttle,
    ) -> Result<Option<crate::log::Segment>, CleanError> {
        let before: RoundStats = survivors.tally();
        let mut cleaned = CleanedSegment::create(&*self.env.disk, target.key, group.base, interval).await?;
        let mut last_append = WallMs(i64::MIN);
        let mut yielder = CleanerYield { paused_at: survivors.worked() };
        let mut window = CleanerReadWindow::default();
        for segment in self.segments_to_clean(target, group.base, group.end) {
            last_append = last_append.max(segment.last_append);
            let file = self.open_segment_to_clean(target, &segment).await?;
            window = self.cleaner_window(target, &segment).with_memory_of(window);
            while !window.is_done() {
                let wanted = window.next_read();
                let (at, blocks) = cleaned.take_blocks();
                let len = wanted.map_or(0, |(_, len)| len);
                self.throttle_cleaner(target, throttle, len, blocks.len()).await?;
                let (output, buffer) = (cleaned.file.clone(), window.buffer(wanted));
                let pending = &mut cleaned.pending;
                let work = async {
                    while let Some(batch) = window.next()? {
                        survivors.visit(batch, pending);
                        yielder.step(survivors.worked(), &*self.env.disk).await;
                    }
                    Ok(())
                };
                let write = self.buffer.write_padded(&output, at, &blocks);
                let (read, worked, wrote) = join3(self.read_window(&file, wanted, buffer), work, write).await;
                let corrupt = |damaged| CleanError::Corrupt { base: segment.base, damaged };
                worked.map_err(corrupt)?;
                wrote?;
                cleaned.recycle(blocks);
                cleaned.index_pending().map_err(|TooLarge| CleanError::TooLarge { base: group.base })?;
                if let Some(requested) = wanted {
                    window.fill(requested, read?).map_err(corrupt)?;
                }
            }
        }
        if group.count == 1 && survivors.tally().batches_changed == before.batches_changed {
            return Ok(None);
        }
        self.throttle_cleaner(target, throttle, 0, cleaned.pending.len()).await?;
        Ok(Some(self.finish_cleaned(cleaned, last_append).await?))
    }

    fn cleaner_window(&self, target: &CompactionTarget, segment: &SegmentToClean) -> CleanerReadWindow {
        let table = self.table.borrow();
        let epochs = table.by_key(target.key).map(|p| p.epochs().clone()).unwrap_or_default();
        CleanerReadWindow::new(segment.base, segment.bytes, segment.end, epochs)
    }

    async fn open_segment_to_clean(
        &self,
        target: &CompactionTarget,
        segment: &SegmentToClean,
    ) -> Result<D::File, CleanError> {
        let name = FileName::partition_dir(target.key).join(SegmentFile::Log.name(segment.base));
        Ok(self.env.disk.open(&name, Open::Existing).await?)
    }

    /// Waits until the cleaner's I/O limit and the disk scheduler allow this much I/O. Returns `Interrupted` if the
    /// round must stop.
    async fn throttle_cleaner(
        &self,
        target: &CompactionTarget,
        throttle: &mut Throttle,
        read: usize,
        written: usize,
    ) -> Result<(), CleanError> {
        loop {
            let wait = self.env.signals.ticked.wait();
            let now = self.clock.now().mono;
            {
                let mut table = self.table.borrow_mut();
                let partition = table.partition(target.slot);
                let is_paused = partition.as_ref().is_some_and(|p| p.pauses_compaction());
                let is_eligible = partition.is_some_and(|p| {
                    p.settings().cleanup.compacts()
                        && !p.health().is_quarantined()
                        && p.corrupt_ranges().is_empty()
                }) && !is_paused;
                let is_low_on_space = self.space.space_level() != SpaceLevel::Plenty;
                let settings = self.settings.get();
                if self.health.is_stopping()
                    || self.health.is_offline()
                    || is_low_on_space
                    || !is_eligible
                    || !settings.enabled
                {
                    return Err(CleanError::Interrupted);
                }
                throttle.set_rate(now, settings.io_bytes_per_second);
            }
            let load = Load::reading(read as u64) + Load::writing(written as u64);
            if !throttle.is_ready(now) {
                wait.await;
            } else if self.env.disk.try_start(IoClass::Compaction, load).await {
                throttle.take(now, (read + written) as u64);
                self.env.stats().compaction_bytes_read += read as u64;
                self.env.stats().compaction_bytes_written += written as u64;
                return Ok(());
            }
        }
    }
}

/// A closed segment that the round reads.
struct SegmentToClean {
    base: Offset,
    bytes: u64,
    end: Offset,
    last_append: WallMs,
}
