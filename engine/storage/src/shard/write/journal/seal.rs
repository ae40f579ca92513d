//! Decides when to seal the open frame, and reserves its place in a journal file.

use base::io::{Disk, DiskResult};
use base::{Bug, Instant, Site, buggify, planted};

use super::state::Journal;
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
            if !self.placing[lane].replace(true) {
                break;
            }
            wait.await;
        }
        let placed = self.place_frame(lane).await;
        self.placing[lane].set(false);
        self.placing_since[lane].set(None);
        // Only the durable lane has another commit worker to wake.
        if lane == Lane::Durable {
            self.env.signals.placed.notify();
        }
        placed
    }

    /// Waits until a frame should be sealed or the active file must be left. Returns false if the shard is closing and is
    /// either drained or offline.
    ///
    /// # Errors
    /// Returns the error of a failed background flush.
    pub(in crate::shard) async fn until_work(&self, lane: Lane) -> DiskResult<bool> {
        loop {
            let wait = self.env.signals.commit_wakeup.wait();
            if self.health.is_closing_offline() {
                return Ok(false);
            }
            if !self.progress[lane].has_failed() {
                self.flusher.check_flush_error(lane)?;
                let (frame, is_idle) = (self.frame(lane), self.has_no_frames_in_flight(lane));
                if !frame.is_empty() && (is_idle || frame.bytes() >= self.env.settings().frame_bytes_early) {
                    return Ok(true);
                }
                if self.capacity.must_leave_active_file(lane) {
                    return Ok(true);
                }
                if is_idle && self.health.is_closing() {
                    return Ok(false);
                }
            }
            self.placing_since[lane].set(None);
            wait.await;
        }
    }

    /// Waits for work, seals the open frame and assigns it a position, switching journal files if the active one is
    /// full. Returns `None` at shutdown.
    async fn place_frame(&self, lane: Lane) -> DiskResult<Option<PlacedFrame<D>>> {
        let mut must_pace = true;
        while self.until_work(lane).await? {
            self.published.begin_placing(lane);
            if self.capacity.must_leave_active_file(lane) {
                self.leave_active_file(lane).await?;
                continue;
            }

            // Appends keep joining the open frame during this wait. The lane may also fail, so check it again.
            if std::mem::take(&mut must_pace) && self.pace(lane).await {
                continue;
            }
            let (wait, now) = (self.env.signals.files.wait(), self.env.disk.now());
            if let Some(placed) = self.try_seal(lane, now) {
                if lane == Lane::Relaxed {
                    self.pacer.borrow_mut().record_frame(now, placed.frame.disk_bytes as u64);
                }
                self.env.signals.capacity_freed.notify();
                return Ok(Some(placed));
            }
            self.placing_since[lane].set(self.placing_since[lane].get().or(Some(now)));
            if self.rotator.has_deferred_header(lane) {
                wait.await;
                continue;
            }
            if !self.until_no_frames_in_flight(lane).await {
                break;
            }
            if !self.rotator.rotate_journal(lane).await? && !self.health.is_closing_offline() {
                self.files.set_starved(lane, true);
                if lane == Lane::Relaxed {
                    self.pacer.borrow_mut().record_full();
                }

                // Every file holds frames that no checkpoint covers, so wake the checkpointer.
                self.env.signals.writer_wakeup.notify();
                wait.await;
            }
        }
        Ok(None)
    }

    /// Waits until the lane's next frame may be sealed. Returns false if it did not have to wait.
    async fn pace(&self, lane: Lane) -> bool {
        if lane == Lane::Durable {
            return self.env.disk.pace_commit().await;
        }

        let delay = self.pacer.borrow().delay(|| self.env.disk.now());
        if !delay.is_zero() {
            self.env.disk.sleep(delay).await;
        }
        !delay.is_zero()
    }

    /// Switches from a surplus or overdue file to a free one, even if the open frame is empty.
    async fn leave_active_file(&self, lane: Lane) -> DiskResult<()> {
        self.placing_since[lane].set(self.placing_since[lane].get().or(Some(self.env.disk.now())));
        let switched = self.rotator.rotate_journal(lane).await;

        // A shutdown waits for the switch, and no commit may follow to wake it.
        self.env.signals.committed.notify();
        assert!(switched?, "a file is left only if another one can hold the open frame");
        Ok(())
    }

    fn try_seal(&self, lane: Lane, now: Instant) -> Option<PlacedFrame<D>> {
        let overlaps = !self.has_no_frames_in_flight(lane);
        let disk = &self.env.disk;
        self.frames[lane].push_log_ends(
            |slots, ends| self.collect_log_ends(lane, &mut self.table.borrow_mut(), slots, ends),
            |bytes| disk.take(bytes).unwrap_or_else(|| disk.take_outside_pool(bytes)),
        );

        let relaxed_mark = match lane {
            Lane::Durable if planted(Bug::OmitRelaxedMark) => 0,
            Lane::Durable => self.progress[Lane::Relaxed].acknowledged(),
            Lane::Relaxed => self.flusher.first_flushable_frame(),
        };
        self.frame_mut(lane).set_relaxed_mark(relaxed_mark);

        let placed = self.seal(lane, now)?;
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
        self.progress[lane].in_flight() == 0
    }

    /// Lists the log end offsets of the partitions that appear in the previous frame (`slots`) but not in the open
    /// frame. If the previous frame is corrupted, recovery needs these offsets to tell which partitions lost records.
    fn collect_log_ends(
        &self,
        lane: Lane,
        table: &mut Partitions<D>,
        slots: &mut Vec<u32>,
        ends: &mut Vec<LogEnd>,
    ) {
        let sequence = self.progress[lane].sequence();
        ends.extend(slots.drain(..).filter_map(|slot| table.claim_log_end(slot, lane, sequence)));
    }

    /// Seals the open frame if the active journal file can hold it.
    fn seal(&self, lane: Lane, now: Instant) -> Option<PlacedFrame<D>> {
        assert!(self.placing[lane].get(), "sealed a frame without the placing lock");
        let (progress, open) = (&self.progress[lane], &self.frames[lane]);
        let (sequence, incarnation) = (progress.sequence(), self.rotator.incarnation(lane));
        if self.files.has_free(lane) && buggify(Site::JournalFull) {
            return None;
        }
        if open.last_state() == sequence && !self.rotator.allows_state_entries(lane) {
            return None;
        }
        let (file, at) = self.files.reserve(lane, sequence, open.builder().disk_bytes())?;
        let handle = self.files.handle_in(lane, file.number).expect("the active journal file is open");
        let flush_mark = if planted(Bug::FlushMarkTooEarly) { sequence - 1 } else { progress.flush_mark() };
        let frame = open.seal(incarnation, sequence, flush_mark);
        assert!(at >= FILE_HEADER_BYTES, "frame {sequence} overwrites the file header");
        assert!(at + frame.disk_bytes as u64 <= file.bytes, "frame {sequence} overruns its journal file");
        progress.seal(now);
        let location = JournalLocation { file: file.number, incarnation, position: at };
        Some(PlacedFrame { sequence, frame, file: handle, location, sealed: now })
    }
}
