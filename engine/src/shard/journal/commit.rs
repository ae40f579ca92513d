//! Pipelined group commit.
//!
//! Up to [`FRAMES_IN_FLIGHT`] frames are in flight, so one can be written while another is flushed. A flush covers only
//! writes that completed before it was issued, so each frame needs its own. Frames are acknowledged strictly in
//! sequence order: the acknowledged frames form a durable prefix, and the flush mark never passes an unacknowledged
//! frame. New appends fill the next frame in the meantime, so under load frames grow and more appends share each flush.
//!
//! | frame contents | acknowledged after all earlier frames, and after |
//! |---|---|
//! | a durable topic's batch | its own flush |
//! | the same, following an unflushed relaxed frame | a flush issued once the earlier frames are acknowledged |
//! | only relaxed topics' batches | its write |
//!
//! A frame's extents are written to their segments concurrently and must also be durable before the acknowledgement.
//! Either the frame's flush waits for those writes and covers them, or the segment is flushed too (see `extents`).
//!
//! All frames in flight are in the same journal file, because files are switched only when none is in flight. If that
//! file fails, they are rewritten to another (see `relocate`).

use std::cell::Cell;
use std::pin::pin;

use futures_util::future::{join, join_all};
use smallvec::SmallVec;

use super::blocks::ExtentWrite;
use super::flight::{InFlightFrame, batch_slices};
use super::frame_times::FrameTimes;
use crate::base::{Bug, Instant, Now, Site, buggify, planted};
use crate::io::{Disk, DiskResult};
use crate::journal::{BatchStorage, FILE_HEADER_BYTES, FrameEntry, LogEnd, SealedFrame};
use crate::partition::tail::{TailBatch, TailBatchLayout};
use crate::shard::state::{Shard, State};
use crate::shard::transfer::{write_chunks, write_chunks_cached};

/// The maximum number of frames being written or flushed concurrently.
const FRAMES_IN_FLIGHT: usize = 2;

/// The number of empty entry vectors kept to avoid allocations.
const SPARE_LISTS: usize = 4;

/// Cached batches are evicted when the free space in the buffer pool falls below its size divided by this.
const EVICTION_POOL_DIVISOR: usize = 4;

/// How a frame is made durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FlushMode {
    /// The frame holds only relaxed topics' batches and is left to a later flush.
    Deferred,
    /// The frame is flushed as soon as its own writes complete.
    Immediate,
    /// The flush waits for earlier relaxed frames so that it covers them too.
    AfterEarlierFrames,
}

/// A sealed frame with its assigned journal file and position.
struct PlacedFrame<D: Disk> {
    sequence: u64,
    frame: SealedFrame<D::Buf>,
    durability: FlushMode,
    file: D::File,
    at: u64,
    sealed: Instant,
}

impl<D: Disk> Shard<D> {
    /// Writes and acknowledges frames until [`Shard::close`]. Spawn it once.
    pub async fn run_commits(&self) {
        let ended = Cell::new(false);
        let workers = async {
            join_all((0..FRAMES_IN_FLIGHT).map(|_| self.run_commit_worker())).await;
            ended.set(true);
            self.inner.placed.notify();
        };
        join(workers, self.run_header_flusher(&ended)).await;
    }

    async fn run_commit_worker(&self) {
        loop {
            match self.next_frame().await {
                Ok(Some(placed)) => self.commit(placed).await,
                Ok(None) => return,
                Err(error) => {
                    self.mark_journal_failed(&error);
                    self.relocate_if_all_parked().await;
                }
            }
        }
    }

    /// Takes the `placing` lock, waits for work, and seals the open frame. Returns `None` at shutdown.
    async fn next_frame(&self) -> DiskResult<Option<PlacedFrame<D>>> {
        loop {
            let wait = self.inner.placed.wait();
            if !self.inner.placing.replace(true) {
                break;
            }
            wait.await;
        }
        let placed = if self.until_work().await { self.place_frame().await } else { Ok(None) };
        self.inner.placing.set(false);
        self.inner.state.borrow_mut().journal.placing_since = None;
        self.inner.placed.notify();
        placed
    }

    /// Waits until a frame should be sealed or a flush is due. Returns false if the shard is closing and is either
    /// drained or offline.
    async fn until_work(&self) -> bool {
        loop {
            let wait = self.inner.commit_wakeup.wait();
            if self.is_closing_offline() {
                return false;
            }
            if !self.inner.journal_failed.get() {
                let state = self.inner.state.borrow();
                let is_idle = self.inner.has_no_frames_in_flight(&state);
                let frame = &state.frame;
                let early = state.early_seal_bytes(self.inner.settings.frame_bytes_early);
                if !frame.is_empty() && (is_idle || frame.bytes() >= early) {
                    return true;
                }
                if is_idle && state.journal.unflushed.due {
                    return true;
                }
                if is_idle && self.inner.closing.get() {
                    return false;
                }
            }
            wait.await;
        }
    }

    /// Whether the shard is closing while its journal cannot be written.
    fn is_closing_offline(&self) -> bool {
        self.inner.closing.get() && self.inner.is_offline()
    }

    /// Seals the open frame and assigns it a position, switching journal files if the active one is full. Returns
    /// `None` if the shard closes while waiting for a file.
    async fn place_frame(&self) -> DiskResult<Option<PlacedFrame<D>>> {
        loop {
            let wait = self.inner.files.wait();
            if self.inner.journal_failed.get() {
                self.inner.state.borrow_mut().journal.placing_since = None;
                if !self.until_work().await {
                    return Ok(None);
                }
                continue;
            }
            self.inner.state.borrow_mut().journal.placing_since.get_or_insert(self.inner.disk.now());
            let has_header = self.inner.state.borrow().journal.is_header_durable()?;
            if !has_header && self.inner.state.borrow().needs_journal_flush() {
                wait.await;
                continue;
            }
            if self.inner.state.borrow().frame.is_empty() {
                // Woken only because relaxed writes are due for their flush.
                self.flush_journal().await?;
                self.inner.state.borrow_mut().journal.placing_since = None;
                if !self.until_work().await {
                    return Ok(None);
                }
                continue;
            }
            let sealed = {
                let mut state = self.inner.state.borrow_mut();
                let overlaps = !self.inner.has_no_frames_in_flight(&state);
                state.record_log_ends(&self.inner.disk);
                let sealed = state.seal(self.inner.disk.now());
                state.stats.commits_overlapped += u64::from(overlaps && sealed.is_some());
                sealed
            };
            if let Some(placed) = sealed {
                self.inner.capacity_freed.notify();
                return Ok(Some(placed));
            }
            if !has_header {
                wait.await;
                continue;
            }
            if !self.until_no_frames_in_flight().await {
                return Ok(None);
            }
            if self.rotate_journal().await? {
                continue;
            }
            if self.is_closing_offline() {
                return Ok(None);
            }
            self.inner.state.borrow_mut().journal.starved = true;
            // Every file holds frames that no checkpoint covers, so wake the checkpointer.
            self.inner.writer_wakeup.notify();
            wait.await;
        }
    }

    /// Waits until every sealed frame is acknowledged. Returns false if the shard closes while offline.
    async fn until_no_frames_in_flight(&self) -> bool {
        loop {
            let wait = self.inner.committed.wait();
            if self.is_closing_offline() {
                return false;
            }
            if self.inner.has_no_frames_in_flight(&self.inner.state.borrow()) {
                return true;
            }
            wait.await;
        }
    }

    /// Waits until all frames up to `sequence` are acknowledged. Returns false if the journal file fails first.
    async fn until_acknowledged(&self, sequence: u64) -> bool {
        loop {
            let wait = self.inner.committed.wait();
            if self.inner.journal_failed.get() {
                return false;
            }
            if self.inner.durable.get() >= sequence {
                return true;
            }
            wait.await;
        }
    }

    /// Persists a frame and acknowledges it in sequence order.
    async fn commit(&self, placed: PlacedFrame<D>) {
        let PlacedFrame { sequence, frame, durability, file, at, sealed } = placed;
        let mut chunks: SmallVec<[D::Chunk; 8]> = SmallVec::new();
        for (buffer, bytes) in frame.buffers {
            chunks.push(self.inner.disk.seal(buffer, bytes));
        }
        let blocks = self.place_extents(frame.extents);
        let (entries, bytes) = (frame.entries, frame.disk_bytes as u64);
        let flight = InFlightFrame { sequence, chunks, extents: blocks, entries, sealed_at: sealed, bytes };
        self.publish_to_followers(&flight);
        if planted(Bug::AcknowledgeUnwritten)
            && durability == FlushMode::Deferred
            && self.until_acknowledged(sequence - 1).await
        {
            let chunks = flight.chunks.clone();
            self.acknowledge(&flight.times(sealed, sealed, false), flight);
            return drop(write_chunks_cached(&self.inner.disk, &file, at, &chunks).await);
        }
        match self.persist_frame(&flight, &file, at, durability).await {
            Ok(Some(times)) => self.acknowledge(&times, flight),
            Ok(None) => self.park(flight).await,
            Err(error) => {
                self.mark_journal_failed(&error);
                self.park(flight).await;
            }
        }
    }

    /// Writes a frame, flushes it as `durability` requires, and returns its timestamps once it may be acknowledged.
    /// Returns `None` if another frame's I/O on the same journal file failed first.
    async fn persist_frame(
        &self,
        flight: &InFlightFrame<D>,
        file: &D::File,
        at: u64,
        durability: FlushMode,
    ) -> DiskResult<Option<FrameTimes>> {
        let disk = &self.inner.disk;
        let dirty_bytes_max = self.inner.settings.dirty_bytes_max;
        let cached = self.inner.state.borrow().journal.may_cache(flight.bytes, dirty_bytes_max, disk.now());
        let shares_flush =
            flight.extents.iter().any(|blocks| blocks.in_place) && !planted(Bug::FlushBeforeExtents);
        // Pin in place: this future holds several writes, and each move would copy 8 KiB per frame.
        let journal_write = pin!(async {
            if durability == FlushMode::Deferred && cached {
                write_chunks_cached(disk, file, at, &flight.chunks).await?;
            } else {
                write_chunks(disk, file, at, &flight.chunks).await?;
            }
            let written = disk.now();
            if durability == FlushMode::Immediate && !shares_flush {
                disk.flush(file).await?;
            }
            Ok(written)
        });
        // After an error, a successful flush of the previous frame proves nothing. Mark the file as failed immediately
        // instead of waiting for the extent writes.
        let journal_write =
            async { journal_write.await.inspect_err(|error| self.mark_journal_failed(error)) };
        // Await both even if one fails, so that a parked frame has no writes in flight.
        let (written, extents) = join(journal_write, self.write_extents(&flight.extents, true)).await;
        extents?;
        let written = written?;
        if durability == FlushMode::Immediate && shares_flush {
            disk.flush_with(file, &flight.overwritten())
                .await
                .inspect_err(|error| self.mark_journal_failed(error))?;
        }
        if !planted(Bug::AcknowledgeOutOfOrder) && !self.until_acknowledged(flight.sequence - 1).await {
            return Ok(None);
        }
        if durability == FlushMode::AfterEarlierFrames {
            self.flush_previous_journals().await?;
            disk.flush_with(file, &flight.overwritten()).await?;
            if self.inner.journal_failed.get() {
                return Ok(None);
            }
        }
        Ok(Some(flight.times(written, disk.now(), durability != FlushMode::Deferred)))
    }

    /// Makes a durable frame's batches visible, then wakes the waiting tasks.
    pub(crate) fn acknowledge(&self, times: &FrameTimes, flight: InFlightFrame<D>) {
        let InFlightFrame { chunks, extents: blocks, entries, .. } = flight;
        let sequence = times.ticket;
        let inner = &self.inner;
        {
            let mut guard = inner.state.borrow_mut();
            let state = &mut *guard;
            let mut slots = state.tails.spare();
            let mut bytes = 0;
            for entry in &entries {
                if state.apply_durable_entry(sequence, entry, &chunks, &blocks) {
                    if slots.last() != Some(&entry.slot) {
                        slots.push(entry.slot);
                    }
                    bytes += entry.bytes as usize;
                }
            }
            state.tails.push(sequence, slots, bytes);
            state.note_flush(times, inner.now.get());
            state.stats.commits += 1;
            state.stats.journal_bytes += times.bytes;
            state.journal.recent.note(*times);
            state.journal.sealed.pop_front();
            inner.durable.set(sequence);
            state.evict_if_pool_low(&inner.disk);
            if buggify(Site::EvictTails) {
                state.evict(usize::MAX / 2, &inner.disk);
            }
            for entry in &entries {
                state.note_change(entry.slot);
            }
            if state.journal.spare_entries.len() < SPARE_LISTS {
                let mut entries = entries;
                entries.clear();
                state.journal.spare_entries.push(entries);
            }
        }
        inner.committed.notify();
        inner.commit_wakeup.notify();
        if self.writer_is_due() {
            inner.writer_wakeup.notify();
        }
    }

    fn writer_is_due(&self) -> bool {
        self.inner.state.borrow().has_writes(&self.inner.disk)
            || self.needed_journal_bytes().is_some()
            || self.checkpoint_due()
    }
}

impl<D: Disk> State<D> {
    /// Whether the journal needs a flush, either for the open frame or for earlier relaxed writes.
    pub(super) fn needs_journal_flush(&self) -> bool {
        self.frame.needs_flush() || self.journal.unflushed.due
    }

    /// Adds to the open frame the log end offsets of partitions that appear in the previous frame but not in this one.
    /// If the previous frame is corrupted, recovery has no other way to tell which partitions lost records.
    fn record_log_ends(&mut self, disk: &D) {
        let mut slots = std::mem::take(&mut self.journal.last_sealed);
        let mut ends = std::mem::take(&mut self.journal.ends);
        let sequence = self.sequence;
        for slot in slots.drain(..) {
            let Some(partition) = self.partition(slot).filter(|p| p.log_end_frame < sequence) else {
                continue;
            };
            partition.log_end_frame = sequence;
            ends.push(LogEnd::new(partition.key, partition.generation, partition.log_end()));
        }
        if !ends.is_empty() {
            let take = |bytes| Some(disk.take(bytes).unwrap_or_else(|| disk.take_beside(bytes)));
            self.frame.push_log_ends(&ends, take).expect("allocation outside the pool cannot fail");
            ends.clear();
        }
        (self.journal.last_sealed, self.journal.ends) = (slots, ends);
    }

    /// Seals the open frame if the active journal file can hold it.
    fn seal(&mut self, now: Instant) -> Option<PlacedFrame<D>> {
        if self.journal.ring.has_free() && buggify(Site::JournalFull) {
            return None;
        }
        if self.journal.last_state == self.sequence && !self.journal.allows_state_entries {
            return None;
        }
        let (file, at) = self.journal.ring.reserve(self.sequence, self.frame.disk_bytes())?;
        let handle = self.journal.files.get(&file.number).cloned().expect("the active journal file is open");
        let spare = self.journal.spare_entries.pop().unwrap_or_default();
        let flush_mark =
            if planted(Bug::FlushMarkTooEarly) { self.sequence - 1 } else { self.journal.flush_mark };
        let frame = self.frame.seal(self.journal.incarnation, self.sequence, flush_mark, spare);
        debug_assert!(at >= FILE_HEADER_BYTES);
        self.journal.last_sealed.extend(frame.entries.iter().map(|entry| entry.slot));
        let sequence = self.sequence;
        self.sequence += 1;
        let durability =
            match (frame.needs_flush || self.journal.unflushed.due, self.journal.unflushed.sealed) {
                (false, _) => FlushMode::Deferred,
                (true, false) => FlushMode::Immediate,
                (true, true) => FlushMode::AfterEarlierFrames,
            };
        self.journal.unflushed.sealed = durability == FlushMode::Deferred;
        self.journal.sealed.push_back(now);
        Some(PlacedFrame { sequence, frame, durability, file: handle, at, sealed: now })
    }

    /// Applies one entry of a durable frame, adding its batch to the partition's in-memory tail. Returns false if the
    /// partition was removed or the entry has no batch.
    fn apply_durable_entry(
        &mut self,
        sequence: u64,
        entry: &FrameEntry,
        chunks: &[D::Chunk],
        blocks: &[ExtentWrite<D>],
    ) -> bool {
        let Some(partition) = self.partition(entry.slot) else { return false };
        if entry.bytes == 0 {
            partition.offsets.raise_log_start(entry.base_offset);
            return false;
        }
        let held = match entry.stored {
            BatchStorage::Extent(index) => blocks[index as usize].placement(entry),
            BatchStorage::Frame => TailBatchLayout::Whole,
        };
        partition.on_durable(TailBatch {
            base_offset: entry.base_offset,
            last_offset: entry.last_offset,
            max_timestamp: entry.max_timestamp,
            segment: entry.segment,
            position: entry.position as u32,
            bytes: entry.bytes,
            sequence,
            slices: batch_slices(entry, chunks, blocks),
            layout: held,
        });
        self.mark_dirty(entry.slot);
        true
    }

    fn note_flush(&mut self, times: &FrameTimes, now: Now) {
        if times.flushed {
            self.journal.flush_mark = times.ticket;
            self.journal.flushed_at = Some(times.durable);
            // The flush does not cover frames that were sealed after this one.
            let sealed = self.journal.unflushed.sealed;
            self.journal.unflushed = crate::shard::journal::state::Unflushed { sealed, ..Default::default() };
            self.stats.flushes += 1;
        } else {
            self.journal.unflushed.bytes += times.bytes;
            self.journal.unflushed.since.get_or_insert(now);
        }
    }

    /// Evicts cached batches when the buffer pool runs low, because tasks that are waiting for memory do not evict.
    pub(crate) fn evict_if_pool_low(&mut self, disk: &D) {
        let goal = disk.pool_size() / EVICTION_POOL_DIVISOR;
        if disk.pool_free() < goal {
            self.evict(goal - disk.pool_free(), disk);
        }
    }

    /// Evicts cached batches, oldest frame first, until `bytes` more are free. Batches not yet in a segment are kept,
    /// and their partitions are scheduled for writing. Returns false if no frame could be freed.
    pub(crate) fn evict(&mut self, bytes: usize, disk: &D) -> bool {
        let goal = disk.pool_free() + bytes;
        let mut any = false;
        // Frames to put back. Those pinned only by offline partitions are skipped, so they do not block eviction.
        let mut pinned = SmallVec::<[_; 1]>::new();
        while disk.pool_free() < goal {
            let Some(mut frame) = self.tails.take_oldest() else { break };
            let sequence = frame.sequence;
            let mut kept = 0;
            for i in 0..frame.slots.len() {
                let slot = frame.slots[i];
                let evicted = self.partition(slot).is_none_or(|p| p.tail.evict(sequence));
                if !evicted {
                    // Offline partitions are retried on the next tick, which avoids a busy loop.
                    if self.partition(slot).is_some_and(|p| !p.offline) {
                        self.mark_write_due(slot);
                    }
                    frame.slots[kept] = slot;
                    kept += 1;
                }
            }
            frame.slots.truncate(kept);
            if kept > 0 {
                let pinned_by_online =
                    frame.slots.iter().any(|slot| self.partition(*slot).is_some_and(|p| !p.offline));
                pinned.push(frame);
                if pinned_by_online {
                    break;
                }
                continue;
            }
            any = true;
            self.tails.recycle(frame.slots);
        }
        while let Some(frame) = pinned.pop() {
            self.tails.put_back(frame);
        }
        any
    }
}
