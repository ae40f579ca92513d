//! Decides when to seal the open frame, and reserves its place in a journal file.

use base::io::{Disk, DiskResult};
use base::{Bug, Instant, Site, buggify, planted};

use super::state::{Journal, LaneState};
use crate::journal::{FILE_HEADER_BYTES, JournalLocation, Lane, LogEnd, SealedFrame};
use crate::shard::context::table::state::Partitions;

/// A sealed frame with its assigned journal file and position.
pub(crate) struct PlacedFrame<D: Disk> {
    pub(crate) sequence: u64,
    pub(crate) frame: SealedFrame<D::Buf>,
    pub(crate) file: D::File,
    pub(crate) location: JournalLocation,
    pub(crate) sealed: Instant,
}

impl<D: Disk> Journal<D> {
    /// Takes the `placing` lock, waits for work, and seals the open frame. Returns `None` at shutdown.
    pub(in crate::shard) async fn next_frame(&self, lane: Lane) -> DiskResult<Option<PlacedFrame<D>>> {
        loop {
            let wait = self.env.signals.placed.wait();
            if !self.lanes[lane].placing.replace(true) {
                break;
            }
            wait.await;
        }
        let placed = self.place_frame(lane).await;
        self.lanes[lane].placing.set(false);
        self.state_mut(lane).placing_since = None;
        // The relaxed lane has only one worker.
        if lane == Lane::Durable {
            self.env.signals.placed.notify();
        }
        placed
    }

    /// Waits until a frame should be sealed. Returns false if the shard is closing and is either drained or offline.
    ///
    /// # Errors
    /// Returns the error of a failed background flush.
    pub(in crate::shard) async fn until_work(&self, lane: Lane) -> DiskResult<bool> {
        loop {
            let wait = self.env.signals.commit_wakeup.wait();
            if self.health.is_closing_offline() {
                return Ok(false);
            }
            if !self.has_failed(lane) {
                self.check_flush_error(lane)?;
                let (frame, is_idle) = (self.frame(lane), self.has_no_frames_in_flight(lane));
                if !frame.is_empty() && (is_idle || frame.bytes() >= self.env.settings().frame_bytes_early) {
                    return Ok(true);
                }
                if is_idle && self.health.is_closing() {
                    return Ok(false);
                }
            }
            self.state_mut(lane).placing_since = None;
            wait.await;
        }
    }

    /// Waits for work, seals the open frame and assigns it a position, switching journal files if the active one is
    /// full. Returns `None` at shutdown.
    async fn place_frame(&self, lane: Lane) -> DiskResult<Option<PlacedFrame<D>>> {
        while self.until_work(lane).await? {
            let (wait, now) = (self.env.signals.files.wait(), self.env.disk.now());
            if let Some(placed) = self.try_seal(lane, now) {
                self.env.signals.capacity_freed.notify();
                return Ok(Some(placed));
            }
            self.state_mut(lane).placing_since.get_or_insert(now);
            if self.state(lane).deferred_header.is_some() {
                wait.await;
                continue;
            }
            if !self.until_no_frames_in_flight(lane).await {
                break;
            }
            if !self.rotate_journal(lane).await? && !self.health.is_closing_offline() {
                self.state_mut(lane).starved = true;
                // Every file holds frames that no checkpoint covers, so wake the checkpointer.
                self.env.signals.writer_wakeup.notify();
                wait.await;
            }
        }
        Ok(None)
    }

    fn try_seal(&self, lane: Lane, now: Instant) -> Option<PlacedFrame<D>> {
        let overlaps = !self.has_no_frames_in_flight(lane);
        let mut state = self.state_mut(lane);
        state.record_log_ends(lane, &mut self.table.borrow_mut(), &self.env.disk);
        if lane == Lane::Durable && !planted(Bug::OmitRelaxedMark) {
            state.frame.set_relaxed_mark(self.acknowledged(Lane::Relaxed));
        }
        let placed = state.seal(now)?;
        self.env.stats().commits_overlapped += u64::from(overlaps);
        Some(placed)
    }

    /// Waits until every sealed frame is acknowledged. Returns false if the shard closes while offline.
    async fn until_no_frames_in_flight(&self, lane: Lane) -> bool {
        loop {
            let wait = self.env.signals.committed.wait();
            if self.health.is_closing_offline() {
                return false;
            }
            if self.has_no_frames_in_flight(lane) {
                return true;
            }
            wait.await;
        }
    }

    fn has_no_frames_in_flight(&self, lane: Lane) -> bool {
        self.acknowledged(lane) + 1 == self.sequence(lane)
    }
}

impl<D: Disk> LaneState<D> {
    /// Adds to the open frame the log end offsets of partitions that appear in the previous frame but not in this one.
    /// If the previous frame is corrupted, recovery has no other way to tell which partitions lost records. A partition
    /// in the other lane is left out, because its log end may include batches that are replayed after this frame.
    fn record_log_ends(&mut self, lane: Lane, table: &mut Partitions<D>, disk: &D) {
        let mut slots = std::mem::take(&mut self.last_sealed);
        let mut ends = std::mem::take(&mut self.ends);
        let sequence = self.sequence;
        for slot in slots.drain(..) {
            let Some(partition) =
                table.partition(slot).filter(|p| p.lane == lane && p.log_end_frame < sequence)
            else {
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
        self.sealed.push_back(now);
        let location = JournalLocation { file: file.number, incarnation: self.incarnation, position: at };
        Some(PlacedFrame { sequence, frame, file: handle, location, sealed: now })
    }
}
