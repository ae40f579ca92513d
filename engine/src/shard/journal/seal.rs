//! Decides when to seal the open frame, and reserves its place in a journal file.

use super::state::{Journal, JournalState};
use crate::base::{Bug, Instant, Site, buggify, planted};
use crate::io::{Disk, DiskResult};
use crate::journal::{FILE_HEADER_BYTES, LogEnd, SealedFrame};
use crate::shard::table::state::Partitions;

/// How a frame is made durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FlushMode {
    /// The frame holds only relaxed topics' batches and is left to a later flush.
    Deferred,
    /// The frame is flushed as soon as its own writes complete.
    Immediate,
    /// The flush waits for earlier relaxed frames so that it covers them too.
    AfterEarlierFrames,
}

/// A sealed frame with its assigned journal file and position.
pub(crate) struct PlacedFrame<D: Disk> {
    pub(crate) sequence: u64,
    pub(crate) frame: SealedFrame<D::Buf>,
    pub(crate) durability: FlushMode,
    pub(crate) file: D::File,
    pub(crate) at: u64,
    pub(crate) sealed: Instant,
}

impl<D: Disk> Journal<D> {
    /// Takes the `placing` lock, waits for work, and seals the open frame. Returns `None` at shutdown.
    pub(in crate::shard) async fn next_frame(&self) -> DiskResult<Option<PlacedFrame<D>>> {
        loop {
            let wait = self.env.signals.placed.wait();
            if !self.placing.replace(true) {
                break;
            }
            wait.await;
        }
        let placed = if self.until_work().await { self.place_frame().await } else { Ok(None) };
        self.placing.set(false);
        self.state.borrow_mut().placing_since = None;
        self.env.signals.placed.notify();
        placed
    }

    /// Waits until a frame should be sealed or a flush is due. Returns false if the shard is closing and is either
    /// drained or offline.
    async fn until_work(&self) -> bool {
        loop {
            let wait = self.env.signals.commit_wakeup.wait();
            if self.health.is_closing_offline() {
                return false;
            }
            if !self.journal_failed.get() {
                let state = self.state.borrow();
                let is_idle = self.has_no_frames_in_flight(&state);
                let frame = &state.frame;
                let early = self.buffer.early_seal_bytes(self.env.settings().frame_bytes_early);
                if !frame.is_empty() && (is_idle || frame.bytes() >= early) {
                    return true;
                }
                if is_idle && state.unflushed.due {
                    return true;
                }
                if is_idle && self.health.is_closing() {
                    return false;
                }
            }
            wait.await;
        }
    }

    /// Seals the open frame and assigns it a position, switching journal files if the active one is full. Returns
    /// `None` if the shard closes while waiting for a file.
    async fn place_frame(&self) -> DiskResult<Option<PlacedFrame<D>>> {
        loop {
            let wait = self.env.signals.files.wait();
            if self.journal_failed.get() {
                self.state.borrow_mut().placing_since = None;
                if !self.until_work().await {
                    return Ok(None);
                }
                continue;
            }
            self.state.borrow_mut().placing_since.get_or_insert(self.env.disk.now());
            let has_header = self.is_header_durable()?;
            if !has_header && self.state.borrow().needs_journal_flush() {
                wait.await;
                continue;
            }
            if self.state.borrow().frame.is_empty() {
                // Woken only because relaxed writes are due for their flush.
                self.flush_journal().await?;
                self.state.borrow_mut().placing_since = None;
                if !self.until_work().await {
                    return Ok(None);
                }
                continue;
            }
            let sealed = {
                let mut state = self.state.borrow_mut();
                let mut table = self.table.borrow_mut();
                let overlaps = !self.has_no_frames_in_flight(&state);
                state.record_log_ends(&mut table, &self.env.disk);
                let sealed = state.seal(self.env.disk.now());
                self.env.stats().commits_overlapped += u64::from(overlaps && sealed.is_some());
                sealed
            };
            if let Some(placed) = sealed {
                self.env.signals.capacity_freed.notify();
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
            if self.health.is_closing_offline() {
                return Ok(None);
            }
            self.state.borrow_mut().starved = true;
            // Every file holds frames that no checkpoint covers, so wake the checkpointer.
            self.env.signals.writer_wakeup.notify();
            wait.await;
        }
    }

    /// Waits until every sealed frame is acknowledged. Returns false if the shard closes while offline.
    async fn until_no_frames_in_flight(&self) -> bool {
        loop {
            let wait = self.env.signals.committed.wait();
            if self.health.is_closing_offline() {
                return false;
            }
            if self.has_no_frames_in_flight(&self.state.borrow()) {
                return true;
            }
            wait.await;
        }
    }

    fn has_no_frames_in_flight(&self, state: &JournalState<D>) -> bool {
        self.durable.get() + 1 == state.sequence
    }
}

impl<D: Disk> JournalState<D> {
    /// Whether the journal needs a flush, either for the open frame or for earlier relaxed writes.
    pub(super) fn needs_journal_flush(&self) -> bool {
        self.frame.needs_flush() || self.unflushed.due
    }

    /// Adds to the open frame the log end offsets of partitions that appear in the previous frame but not in this one.
    /// If the previous frame is corrupted, recovery has no other way to tell which partitions lost records.
    fn record_log_ends(&mut self, table: &mut Partitions<D>, disk: &D) {
        let mut slots = std::mem::take(&mut self.last_sealed);
        let mut ends = std::mem::take(&mut self.ends);
        let sequence = self.sequence;
        for slot in slots.drain(..) {
            let Some(partition) = table.partition(slot).filter(|p| p.log_end_frame < sequence) else {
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
        (self.last_sealed, self.ends) = (slots, ends);
    }

    /// Seals the open frame if the active journal file can hold it.
    fn seal(&mut self, now: Instant) -> Option<PlacedFrame<D>> {
        if self.ring.has_free() && buggify(Site::JournalFull) {
            return None;
        }
        if self.last_state == self.sequence && !self.allows_state_entries {
            return None;
        }
        let (file, at) = self.ring.reserve(self.sequence, self.frame.disk_bytes())?;
        let handle = self.files.get(&file.number).cloned().expect("the active journal file is open");
        let spare = self.spare_entries.pop().unwrap_or_default();
        let flush_mark = if planted(Bug::FlushMarkTooEarly) { self.sequence - 1 } else { self.flush_mark };
        let frame = self.frame.seal(self.incarnation, self.sequence, flush_mark, spare);
        debug_assert!(at >= FILE_HEADER_BYTES);
        self.last_sealed.extend(frame.entries.iter().map(|entry| entry.slot));
        let sequence = self.sequence;
        self.sequence += 1;
        let durability = match (frame.needs_flush || self.unflushed.due, self.unflushed.sealed) {
            (false, _) => FlushMode::Deferred,
            (true, false) => FlushMode::Immediate,
            (true, true) => FlushMode::AfterEarlierFrames,
        };
        self.unflushed.sealed = durability == FlushMode::Deferred;
        self.sealed.push_back(now);
        Some(PlacedFrame { sequence, frame, durability, file: handle, at, sealed: now })
    }
}
