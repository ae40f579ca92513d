//! The segment writer: copies acknowledged batches from memory to their segment files.
//!
//! Several workers run concurrently, each on a different partition. Only full blocks are written to an active segment;
//! the remainder stays in memory as the partition's open block. A block that a checkpoint depends on is therefore never
//! rewritten: the checkpoint stores the open block, and the journal stores all later data.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use base::io::{
    BLOCK, Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, IO_BYTES_MAX, join_all_boxed,
};
use base::{Bug, planted};
use futures_util::FutureExt;
use futures_util::future::join;
use smallvec::SmallVec;

use super::idle::poll_unless_idle;
use super::state::SegmentWriter;
use crate::log::names::SegmentFile;
use crate::partition::next_write::{GatheredWrite, SegmentFailure, SegmentWriteStep};
use crate::partition::segment_file::{FileKey, SegmentHandle};
use crate::partition::segment_writer::SegmentResidue;
use crate::shard::cache::key::EntryKind;
use crate::shard::disk::transfer::write_chunks;
use crate::shard::scheduler::budget::IoClass;
use crate::shard::scheduler::load::Load;
use crate::shard::write::buffer::spread::WritePace;
use crate::shard::write::buffer::write_guard::WriteGuard;

/// The usual number of partitions written concurrently. Segment writes compete with the journal for the device: 8
/// workers double the tail latency of acknowledgements, while fewer than 3 cannot keep up with small segments.
const WORKERS: usize = 3;

/// The number of partitions written concurrently when the writer is lagging. A load spread over many partitions frees
/// memory through small writes, and three concurrent small writes do not saturate the device.
const WORKERS_WHEN_LAGGING: usize = 8;

/// While writes are spread, one worker pauses for this multiple of each write's duration. Most commits then meet no
/// segment write, and none meets two.
const PAUSE_FACTOR: u32 = 2;

/// A write that took long has met a stall, which says nothing about the next write.
const PAUSE_MAX: Duration = Duration::from_millis(5);

/// The maximum number of buffers in flight for one partition.
const BUFFERS_IN_FLIGHT: usize = 4;

/// What the workers and the roller know about each other.
#[derive(Default)]
struct Activity {
    /// The number of them that hold a partition.
    busy: Cell<usize>,
    has_ended: Cell<bool>,
}

/// Why a worker has stopped writing a partition.
#[derive(PartialEq, Eq)]
enum WriteEnd {
    Done,
    /// The next batch belongs to a new segment.
    NeedsRoll,
}

fn workers_for(pace: WritePace) -> usize {
    match pace {
        WritePace::Spread => 1,
        WritePace::Normal => WORKERS,
        WritePace::Lagging => WORKERS_WHEN_LAGGING,
    }
}

impl<D: Disk> SegmentWriter<D> {
    /// Runs the segment worker with this `number`, which is active only while the pace calls for that many.
    async fn run_segment_worker(&self, number: usize, activity: &Activity) {
        let mut gathered = GatheredWrite::new();
        while !activity.has_ended.get() {
            let wait = self.env.signals.writer_wakeup.wait();
            let guard = {
                let mut table = self.table.borrow_mut();
                let is_active = number == 0
                    || self.buffer.has_writes() && number < workers_for(self.buffer.write_pace(&mut table));
                if is_active { self.buffer.next_write(&mut table) } else { None }
            };
            let Some(guard) = guard else {
                if self.should_exit(activity) {
                    return;
                }
                wait.await;
                continue;
            };

            activity.busy.update(|count| count + 1);
            let began = self.env.disk.now();
            self.write_slot(guard, &mut gathered).await;
            self.pause_if_spreading(self.env.disk.now().since(began)).await;
            activity.busy.update(|count| count - 1);
        }
    }

    async fn pause_if_spreading(&self, write_time: Duration) {
        let has_next = self.buffer.has_writes() && !write_time.is_zero();
        if has_next && self.buffer.write_pace(&mut self.table.borrow_mut()) == WritePace::Spread {
            self.env.disk.sleep((write_time * PAUSE_FACTOR).min(PAUSE_MAX)).await;
        }
    }

    async fn run_roller(&self, activity: &Activity) {
        loop {
            let wait = self.env.signals.writer_wakeup.wait();
            if self.has_queued_rolls() {
                activity.busy.update(|count| count + 1);
                self.roll_next_group().boxed_local().await;
                activity.busy.update(|count| count - 1);
            } else if self.should_exit(activity) {
                return;
            } else {
                wait.await;
            }
        }
    }

    fn is_idle(&self, activity: &Activity) -> bool {
        activity.busy.get() == 0 && !self.buffer.has_writes() && !self.has_queued_rolls()
    }

    /// The workers and the roller give each other work, so they all exit together.
    fn should_exit(&self, activity: &Activity) -> bool {
        if self.health.is_closing() && self.is_idle(activity) && !activity.has_ended.replace(true) {
            self.env.signals.writer_wakeup.notify();
        }
        activity.has_ended.get()
    }

    /// Writes all pending batches to segments without the background tasks. Recovery calls this between journal reads.
    ///
    /// # Errors
    /// Returns the disk error if a partition could not be written. The journal must then be kept.
    pub(in crate::shard) async fn write_everything(&self) -> DiskResult<()> {
        self.buffer.set_force_limit(u64::MAX);
        let run_worker = |_| async {
            let mut gathered = GatheredWrite::new();
            loop {
                let guard = self.buffer.next_write(&mut self.table.borrow_mut());
                let Some(guard) = guard else { return };
                self.write_slot(guard, &mut gathered).await;
            }
        };
        while self.buffer.has_writes() {
            join_all_boxed((0..WORKERS_WHEN_LAGGING).map(run_worker)).await;
            while self.has_queued_rolls() {
                self.roll_next_group().boxed_local().await;
            }
        }

        let mut state = self.state.borrow_mut();
        let mut table = self.table.borrow_mut();
        self.buffer.set_force_limit(0);
        while self.buffer.evict(&mut table, usize::MAX / 2, &self.env.disk) {}
        for partition in table.iter_mut() {
            partition.evict_tail(u64::MAX);
        }
        match state.error.take() {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    async fn write_slot(&self, guard: WriteGuard<'_, D>, gathered: &mut GatheredWrite<D::Chunk>) {
        let slot = guard.slot();
        let written = self.write_partition(slot, gathered).await;
        gathered.cached.clear();
        if let Err(error) = &written {
            self.space.record_if_out_of_space(error);
            self.segment_failed(slot, error, SegmentFailure::Write);
        }

        let mut table = self.table.borrow_mut();
        if let Some(partition) = table.partition(slot).filter(|_| written == Ok(WriteEnd::Done))
            && partition.health_mut().go_online()
        {
            tracing::warn!(topic = %self.env.topic_name(partition.key()), partition = %partition.key(), "segment write succeeded; the partition accepts appends again");
        }
        if written == Ok(WriteEnd::NeedsRoll) {
            self.queue_roll(guard);
        } else {
            guard.unlock_without_waking(&mut table);
        }

        self.buffer.evict_if_pool_low(&mut table, &self.env.disk);
        drop(table);
        self.env.signals.capacity_freed.notify();
        self.env.signals.files.notify();
    }

    /// Takes a partition offline after a file error, until a retry succeeds. After a failed flush, everything written
    /// since the last successful flush is uncertain and is rewritten too.
    pub(in crate::shard) fn segment_failed(&self, slot: u32, error: &DiskError, failure: SegmentFailure) {
        let mut state = self.state.borrow_mut();
        let mut table = self.table.borrow_mut();
        self.recycler.record_if_timed_out(error);
        self.env.stats().segment_errors += 1;
        state.error = Some(error.clone());
        state.any_offline = true;
        table.note_unhealthy();
        let Some(partition) = table.partition(slot) else { return };
        if !partition.health().is_offline() && !self.health.has_lost_directory() {
            tracing::error!(topic = %self.env.topic_name(partition.key()), partition = %partition.key(), %error, "segment I/O failed; the partition rejects appends until a retry succeeds");
        }
        partition.health_mut().go_offline();
        if failure == SegmentFailure::Flush {
            partition.health_mut().on_flush_failed();
        }
    }

    /// Writes one partition's batches until less than one maximum-size disk write remains and no checkpoint is
    /// waiting for the rest.
    async fn write_partition(
        &self,
        slot: u32,
        gathered: &mut GatheredWrite<D::Chunk>,
    ) -> DiskResult<WriteEnd> {
        self.rewrite_after_failed_flush(slot).boxed_local().await?;
        loop {
            let step = {
                let mut table = self.table.borrow_mut();
                let Some(partition) = table.partition(slot) else { return Ok(WriteEnd::Done) };
                partition.next_step(gathered)
            };
            match step {
                SegmentWriteStep::Idle => return Ok(WriteEnd::Done),
                SegmentWriteStep::Open => drop(self.open_active(slot).boxed_local().await?),
                SegmentWriteStep::Buffer => {
                    gathered.keep_open_block();
                    self.buffer.record_copy(gathered.bytes as u64);
                    self.complete_segment_write(slot, gathered, None).await?;
                    if !self.buffer.should_keep_writing(&self.table.borrow(), slot) {
                        return Ok(WriteEnd::Done);
                    }
                }
                SegmentWriteStep::SyncDirectory(dir) => self.sync_segment_dir(slot, &dir).await?,
                SegmentWriteStep::Roll => return Ok(WriteEnd::NeedsRoll),
                SegmentWriteStep::Write { file, at } => {
                    self.write_or_defer(slot, &file, at, gathered).await?;
                    let table = self.table.borrow();
                    if !self.buffer.should_keep_writing(&table, slot) {
                        return Ok(WriteEnd::Done);
                    }
                    // The worker continues with this busy partition, so wake any checkpoint that was waiting only for
                    // this write.
                    self.env.signals.files.notify();
                }
            }
        }
    }

    async fn write_or_defer(
        &self,
        slot: u32,
        file: &SegmentHandle<D>,
        at: u64,
        gathered: &mut GatheredWrite<D::Chunk>,
    ) -> DiskResult<()> {
        self.copy_to_cache(slot, at, gathered).await;
        let deferral = self.plan_deferral(slot, gathered);
        if deferral.is_none() || self.uses_extents(slot) {
            self.preallocate_segment(slot, file, gathered.bytes).await?;
        }
        if let Some(start) = deferral
            && self.defer_blocks(slot, file, (at, start), gathered).await?
        {
            return self.complete_segment_write(slot, gathered, None).await;
        }
        let blocks = gathered.total_bytes() / BLOCK * BLOCK;
        self.env.disk.pace(IoClass::SegmentWrite, Load::writing(blocks as u64)).await;
        self.write_blocks(file, at, gathered).await?;
        self.buffer.record_copy(gathered.bytes as u64);
        self.complete_segment_write(slot, gathered, Some(file)).await
    }

    /// Whether the partition writes extents directly to its segment. It then needs preallocated blocks even while its
    /// other segment writes are deferred.
    fn uses_extents(&self, slot: u32) -> bool {
        self.table.borrow_mut().partition(slot).is_some_and(|p| p.appends().largest_extent_bytes > 0)
    }

    /// Returns the active segment's file, opening it if necessary. `None` if the partition was removed.
    pub(in crate::shard) async fn open_active(&self, slot: u32) -> DiskResult<Option<SegmentHandle<D>>> {
        let (key, opened, written) = {
            let mut table = self.table.borrow_mut();
            let Some(partition) = table.partition(slot) else { return Ok(None) };
            let segment = partition.segment();
            if let Some(file) = segment.file.upgrade() {
                return Ok(Some(file));
            }
            (partition.file_key(SegmentFile::Log), segment.opened, segment.aligned > 0)
        };
        if !opened {
            // No sync is needed yet: `finish_checkpoint` syncs directories before a checkpoint refers to the segment.
            self.env.disk.add_dir(&FileName::partition_dir(key.partition)).await?;
        }
        let reused = !opened && !written && self.reuse_file(slot, key).await?;
        let file = self.files.file_to_write(key).await?;
        let bytes = if opened { 0 } else { self.env.disk.len(&file).await? };
        let in_place = match reused {
            true => self.env.disk.bytes_in_place(&file).await?,
            false if planted(Bug::TrustFreshBlocks) => bytes,
            false => 0,
        };
        let mut table = self.table.borrow_mut();
        if !opened {
            self.files.mark_dir_unsynced(key.partition);
        }
        if let Some(partition) = table.partition(slot)
            && partition.file_key(SegmentFile::Log) == key
        {
            partition.on_segment_opened(&file, bytes, in_place, self.clock.now().mono);
            if reused {
                self.space.record_unused(0, partition.unused_bytes());
            }
        }
        Ok(Some(file))
    }

    /// Gives a new segment the file of a deleted one, if there is a suitable file. Returns whether it did.
    async fn reuse_file(&self, slot: u32, key: FileKey) -> DiskResult<bool> {
        let reused = self.recycler.reuse_segment(key).await;
        let residue = match &reused {
            Ok(residue) => *residue,
            // The rename may still complete, so the file's contents are unknown.
            Err(error) if error.fault == DiskFault::Timeout && error.op == DiskOp::Rename => {
                Some(SegmentResidue::new(u64::from(u32::MAX), self.clock.now().mono))
            }
            Err(_) => None,
        };

        if let Some(partition) = self.table.borrow_mut().partition(slot).filter(|_| residue.is_some()) {
            partition.set_residue(residue);
        }
        reused.map(|residue| residue.is_some())
    }

    /// Makes the active segment's directory entries durable, so that journaled extents can refer to the file.
    async fn sync_segment_dir(&self, slot: u32, dir: &FileName) -> DiskResult<()> {
        self.env.disk.make_dir(dir).await?;
        self.env.disk.sync_dir(dir).await?;
        if let Some(partition) = self.table.borrow_mut().partition(slot) {
            partition.on_directory_synced();
        }
        Ok(())
    }

    /// Writes the full blocks formed by the segment's partial last block and the batches in `gathered`. The remaining
    /// bytes, or the bytes that follow an extent, become the new partial last block in `gathered`.
    async fn write_blocks(
        &self,
        file: &D::File,
        mut at: u64,
        gathered: &mut GatheredWrite<D::Chunk>,
    ) -> DiskResult<()> {
        let total = gathered.total_bytes();
        let mut blocks = total / BLOCK * BLOCK;
        assert!(
            gathered.extent_bytes == 0 || blocks == total,
            "the data before an extent must be block-aligned"
        );
        let (start, mut copied) = (at, 0);
        while blocks > 0 {
            let mut chunks: SmallVec<[D::Chunk; BUFFERS_IN_FLIGHT]> = SmallVec::new();
            while blocks > 0 && chunks.len() < BUFFERS_IN_FLIGHT {
                let bytes = blocks.min(IO_BYTES_MAX);
                let chunk = match gathered.cached_chunk(start + copied as u64, bytes) {
                    Some(chunk) => chunk.clone(),
                    None => {
                        // A worker waits for memory only while it holds no buffers. Otherwise workers could deadlock.
                        let taken = if chunks.is_empty() {
                            Some(self.buffer.acquire_io_buffer(bytes).await)
                        } else {
                            self.env.disk.take(bytes)
                        };
                        let Some(mut buffer) = taken else { break };
                        gathered.copy_to(copied, &mut buffer[..bytes]);
                        self.env.disk.seal(buffer, bytes)
                    }
                };
                chunks.push(chunk);
                copied += bytes;
                blocks -= bytes;
            }
            at = write_chunks(&self.env.disk, file, at, &chunks).await?;
            drop(chunks);
            self.env.signals.capacity_freed.notify();
        }
        gathered.keep_open_block();
        Ok(())
    }

    /// Advances the partition past the batches that are now written, deferred or in the open block, and writes any index
    /// blocks that have become full.
    async fn complete_segment_write(
        &self,
        slot: u32,
        gathered: &mut GatheredWrite<D::Chunk>,
        file: Option<&SegmentHandle<D>>,
    ) -> DiskResult<()> {
        let blocks = {
            let mut table = self.table.borrow_mut();
            let Some(partition) = table.partition(slot) else { return Ok(()) };
            let bytes = partition.apply_write(gathered, self.clock.now());
            self.buffer.mark_written(slot, partition, bytes);
            let records = (partition.key(), partition.segment().index.base(), EntryKind::Records);
            gathered.cached.drain(..).for_each(|(at, chunk)| self.cache.insert_written(records, at, chunk));
            if let Some(file) = file {
                self.files.mark_unflushed(partition.file_key(SegmentFile::Log), file);
            }
            partition.full_index_blocks()
        };
        gathered.slices.clear();
        gathered.last.clear();
        for (key, at, bytes) in blocks {
            self.write_index(key, at, &bytes).await?;
            if let Some(partition) = self.table.borrow_mut().partition(slot) {
                partition.index_written(key, at + bytes.len() as u64);
            }
        }
        Ok(())
    }

    /// Writes whole blocks of an index file, which the next checkpoint makes durable.
    async fn write_index(&self, key: FileKey, at: u64, bytes: &[u8]) -> DiskResult<()> {
        let file = self.files.file_to_write(key).await?;
        // Writing the first block of an index creates its file.
        if at == 0 {
            self.files.mark_dir_unsynced(key.partition);
        }
        self.buffer.write_padded(&file, at, bytes).await?;
        self.files.mark_unflushed(key, &file);
        self.cache_file_bytes(key, at, bytes);
        Ok(())
    }

    /// Runs the segment workers and the roller until the shard closes.
    pub(in crate::shard) async fn run_segment_workers(&self) {
        let activity = Activity::default();
        let worker = |number: usize| self.run_segment_worker(number, &activity);
        let workers =
            pin!(join(join_all_boxed((0..WORKERS_WHEN_LAGGING).map(worker)), self.run_roller(&activity)));

        let is_idle = || self.is_idle(&activity) && !self.health.is_closing();
        poll_unless_idle(workers, &self.env.signals.writer_wakeup, is_idle).await;
    }
}
