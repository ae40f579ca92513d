//! Journal failover: rewrites unacknowledged frames to another file after an I/O error.
//!
//! After a failed write or flush, the on-disk state of the frames in flight is unknown, and a later successful flush
//! proves nothing about them. No further frame is acknowledged on that file. The frames are still in memory, so each
//! commit worker parks its frame. They are then rewritten in order to a fresh file and acknowledged after its flush.
//! The new header records the first rewritten sequence number, which invalidates the old file's frames from that number
//! on.
//!
//! - If a journal write or flush fails, all frames in flight are rewritten.
//! - If an extent write or flush fails, they are also rewritten, with the affected batches journaled in full. The
//!   partition rejects appends until its segment is writable again.
//! - If the fresh file fails too, the shard goes offline, keeps the frames, and retries every second.
//!
//! The failed file is never written again. A checkpoint is requested immediately, and the file is deleted once a
//! checkpoint covers its acknowledged frames.

use std::time::Duration;

use base::Instant;
use base::io::{Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, IO_BYTES_MAX};
use futures_util::FutureExt;

use super::state::Committer;
use crate::journal::{BatchStorage, FILE_HEADER_BYTES, Lane, reframe};
use crate::shard::context::health::causes::OfflineCause;
use crate::shard::write::journal::flight::{InFlightFrame, middle_slices};
use crate::shard::write::journal::frame_times::FrameTimes;

/// The interval between attempts to find a writable journal file.
const RELOCATE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl<D: Disk> Committer<D> {
    /// Sets an in-flight frame aside, to be rewritten to another journal file. The worker that sets the last frame
    /// aside performs the failover.
    pub(super) async fn park(&self, flight: InFlightFrame<D>) {
        let lane = flight.lane;
        let progress = &self.journal.progress[lane];
        assert!(progress.has_failed(), "parked frame {} without a failover", flight.sequence);
        assert!(flight.sequence > progress.acknowledged(), "parked acknowledged frame {}", flight.sequence);
        self.state.borrow_mut().parked[lane].push(InFlightFrame { location: None, ..flight });
        self.env.signals.committed.notify();
        self.relocate_if_all_parked(lane).await;
    }

    /// Fails over to another journal file once all of the lane's frames in flight have been set aside by
    /// [`Self::park`].
    pub(super) async fn relocate_if_all_parked(&self, lane: Lane) {
        let all_parked = {
            let state = self.state.borrow();
            state.parked[lane].len() as u64 == self.journal.progress[lane].in_flight()
        };
        if all_parked && !self.health.has_lost_directory() {
            self.relocate_journal(lane).boxed_local().await;
        }
    }

    async fn relocate_journal(&self, lane: Lane) {
        let failed_file = self.journal.fail_active_file(lane);
        let mut tries = 0_u64;
        while let Err(error) = self.try_relocate_journal(lane).await {
            tries += 1;
            self.health.go_offline(OfflineCause::Journal, &error);
            // Never reuse a file after a timeout: the write may still complete and overwrite newer data.
            if error.fault == DiskFault::Timeout {
                self.journal.files.discard_active_file(lane);
                self.journal.files.remove_failed_journals().boxed_local().await;
            } else {
                self.journal.files.free_active_file(lane);
            }
            let retry_at = self.clock.now().mono.after(RELOCATE_RETRY_INTERVAL);
            loop {
                let ticked = self.env.signals.ticked.wait();
                if self.health.is_closing() {
                    return;
                }
                if self.clock.now().mono >= retry_at {
                    break;
                }
                ticked.await;
            }
        }
        self.journal.clear_failed(lane);
        if !Lane::ALL.into_iter().any(|lane| self.journal.progress[lane].has_failed()) {
            self.health.clear_offline_cause(OfflineCause::Journal);
        }
        let file = self.journal.files.active_file(lane).map(|file| file.number);
        tracing::warn!(core = self.env.core.0, left = ?failed_file, file, tries, "journal writes resumed in another file");
        self.env.signals.committed.notify();
        self.env.signals.commit_wakeup.notify();
        self.env.signals.files.notify();
        self.env.signals.capacity_freed.notify();
        // Wake the checkpointer so that the failed file can be deleted.
        self.env.signals.writer_wakeup.notify();
    }

    async fn try_relocate_journal(&self, lane: Lane) -> DiskResult<()> {
        // Write the extents to their segments again first, so that only those that fail must be copied into the
        // journal.
        self.rewrite_parked_extents(lane).await;
        let first = self.journal.progress[lane].acknowledged() + 1;
        let bytes = {
            let mut state = self.state.borrow_mut();
            state.parked[lane].sort_by_key(|flight| flight.sequence);
            let in_flight = first..self.journal.progress[lane].sequence();
            assert!(
                state.parked[lane].iter().map(|flight| flight.sequence).eq(in_flight),
                "every frame in flight must be parked"
            );
            state.parked[lane].iter().map(|flight| flight.reframed(1, 0).len()).sum()
        };
        let file = self.journal.rotator.fresh_journal(lane, first, bytes).await?;
        let (frames, mut at) = {
            let state = self.state.borrow();
            let mark = self.journal.progress[lane].flush_mark().min(first - 1);
            let frames: Vec<(u64, Vec<u8>)> = state.parked[lane]
                .iter()
                .map(|flight| {
                    (flight.sequence, flight.reframed(self.journal.rotator.incarnation(lane), mark))
                })
                .collect();
            (frames, FILE_HEADER_BYTES)
        };
        for (sequence, frame) in &frames {
            let placed = self.journal.files.reserve(lane, *sequence, frame.len());
            let (target, position) = placed.expect("the new journal file must fit all parked frames");
            assert_eq!(position, at, "parked frames must be rewritten without gaps");

            let end = at + frame.len() as u64;
            self.journal.files.note_write(target.number, end);
            self.journal.files.until_writable(target.number, end).await?;
            match lane {
                Lane::Durable => self.buffer.write_padded(&file, at, frame).await?,
                Lane::Relaxed => self.write_cached(&file, at, frame).await?,
            }
            at = end;
        }
        self.env.disk.flush(&file).await?;
        self.journal.rotator.list_active_file(lane).await;
        if self.health.has_lost_directory() {
            return Err(DiskError::found(DiskOp::Flush, FileName::core_dir(self.env.core)));
        }
        let durable = self.env.disk.now();
        let parked = std::mem::take(&mut self.state.borrow_mut().parked[lane]);
        for flight in parked {
            assert!(flight.location.is_none(), "frame {} still points into the failed file", flight.sequence);
            self.journal.acknowledge(&flight.times(durable, durable, true), flight);
        }
        Ok(())
    }

    /// Writes a re-encoded frame through the page cache.
    async fn write_cached(&self, file: &D::File, at: u64, frame: &[u8]) -> DiskResult<()> {
        for (part, at) in frame.chunks(IO_BYTES_MAX).zip((at..).step_by(IO_BYTES_MAX)) {
            let mut buffer = self.buffer.acquire_io_buffer(part.len()).await;
            buffer[..part.len()].copy_from_slice(part);
            self.env.disk.write_cached(file, at, self.env.disk.seal(buffer, part.len())).await?;
        }
        Ok(())
    }

    /// Rewrites the extents of the frames that await failover, except for extents that have already failed. The
    /// batches of failed extents are journaled in full instead.
    async fn rewrite_parked_extents(&self, lane: Lane) {
        // The frames can be taken out of the shared state, because no other task accesses them during a failover.
        let parked = std::mem::take(&mut self.state.borrow_mut().parked[lane]);
        for flight in &parked {
            if let Err(error) = self.write_extents(&flight.extents, false).await {
                tracing::error!(%error, "failed to write a batch directly to its segment; writing it to the journal instead");
            }
        }
        self.state.borrow_mut().parked[lane] = parked;
    }
}

impl<D: Disk> InFlightFrame<D> {
    /// Re-encodes the frame for another journal file, with the data of failed extents inlined.
    fn reframed(&self, incarnation: u64, flush_mark: u64) -> Vec<u8> {
        let mut frame = Vec::with_capacity(self.bytes as usize);
        self.chunks.iter().for_each(|chunk| frame.extend_from_slice(chunk));
        let extents = self.entries.iter().filter_map(|entry| match entry.stored {
            BatchStorage::Extent(index) => Some((entry, &self.extents[index as usize])),
            BatchStorage::Frame => None,
        });
        let extents: Vec<_> = extents.collect();
        reframe(&frame, incarnation, flush_mark.min(self.sequence - 1), |i| {
            let (entry, blocks) = extents[i];
            let middle = || middle_slices(entry, blocks).iter().flat_map(|s| s.iter().copied()).collect();
            blocks.failed.get().then(middle)
        })
    }

    /// Builds the frame's commit timestamps.
    pub(crate) fn times(&self, written: Instant, durable: Instant, flushed: bool) -> FrameTimes {
        FrameTimes {
            ticket: self.sequence,
            sealed: self.sealed_at,
            written,
            durable,
            bytes: self.bytes,
            flushed,
        }
    }
}
