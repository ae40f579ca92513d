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

use super::flight::{InFlightFrame, middle_slices};
use super::frame_times::FrameTimes;
use crate::base::Instant;
use crate::io::{Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, IO_BYTES_MAX};
use crate::journal::{BatchStorage, FILE_HEADER_BYTES, file_name, reframe};
use crate::shard::health::offline_state::OfflineCause;
use crate::shard::state::Shard;

/// The interval between attempts to find a writable journal file.
const RELOCATE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl<D: Disk> Shard<D> {
    /// Marks the active journal file as failed, so that no further frame is acknowledged on it.
    pub(crate) fn mark_journal_failed(&self, error: &DiskError) {
        if !self.inner.journal_failed.replace(true) && !self.has_lost_directory() {
            tracing::error!(
                core = self.inner.core.0,
                %error,
                "journal commit failed; rewriting unacknowledged records to another journal file"
            );
            self.inner.state.borrow_mut().stats.journals_failed += 1;
        }
        self.inner.committed.notify();
    }

    /// Sets an in-flight frame aside for rewriting. The worker that parks the last frame performs the failover.
    pub(crate) async fn park(&self, flight: InFlightFrame<D>) {
        self.inner.state.borrow_mut().journal.parked.push(flight);
        self.inner.committed.notify();
        self.relocate_if_all_parked().await;
    }

    /// Fails over to another journal file if all frames in flight are parked.
    pub(crate) async fn relocate_if_all_parked(&self) {
        let all_parked = {
            let state = self.inner.state.borrow();
            state.journal.parked.len() as u64 == state.sequence - 1 - self.inner.durable.get()
        };
        if all_parked && !self.has_lost_directory() {
            self.relocate_journal().await;
        }
    }

    async fn relocate_journal(&self) {
        let inner = &self.inner;
        let failed_file = { inner.state.borrow_mut().journal.ring.fail_active() };
        let mut tries = 0_u64;
        while let Err(error) = self.try_relocate_journal().await {
            tries += 1;
            self.go_offline(OfflineCause::Journal, &error);
            // Never reuse a file after a timeout: the write may still complete and overwrite newer data.
            if error.fault == DiskFault::Timeout {
                inner.state.borrow_mut().journal.ring.discard_active();
                self.remove_failed_journals().await;
            } else {
                inner.state.borrow_mut().journal.ring.free_active();
            }
            let retry_at = inner.now.get().mono.after(RELOCATE_RETRY_INTERVAL);
            loop {
                let ticked = inner.ticked.wait();
                if inner.closing.get() {
                    return;
                }
                if inner.now.get().mono >= retry_at {
                    break;
                }
                ticked.await;
            }
        }
        inner.journal_failed.set(false);
        self.clear_offline_cause(OfflineCause::Journal);
        let file = inner.state.borrow().journal.ring.active().map(|file| file.number);
        tracing::warn!(core = inner.core.0, left = ?failed_file, file, tries, "journal writes resumed in another file");
        inner.committed.notify();
        inner.commit_wakeup.notify();
        inner.files.notify();
        inner.capacity_freed.notify();
        // Wake the checkpointer so that the failed file can be deleted.
        inner.writer_wakeup.notify();
    }

    async fn try_relocate_journal(&self) -> DiskResult<()> {
        let inner = &self.inner;
        // Extents that reach their segments do not have to be copied into the journal.
        self.rewrite_parked_extents().await;
        let first = inner.durable.get() + 1;
        let bytes = {
            let mut state = inner.state.borrow_mut();
            state.journal.parked.sort_by_key(|flight| flight.sequence);
            state.journal.parked.iter().map(|flight| flight.reframed(1, 0).len()).sum()
        };
        let file = self.fresh_journal(first, bytes).await?;
        let (frames, mut at) = {
            let state = inner.state.borrow();
            let mark = state.journal.flush_mark.min(first - 1);
            let frames: Vec<(u64, Vec<u8>)> = state
                .journal
                .parked
                .iter()
                .map(|flight| (flight.sequence, flight.reframed(state.journal.incarnation, mark)))
                .collect();
            (frames, FILE_HEADER_BYTES)
        };
        for (sequence, frame) in &frames {
            let placed = inner.state.borrow_mut().journal.ring.reserve(*sequence, frame.len());
            assert!(
                placed.is_some_and(|(_, position)| position == at),
                "the new journal file must fit all parked frames"
            );
            self.write_padded(&file, at, frame).await?;
            at += frame.len() as u64;
        }
        inner.disk.flush(&file).await?;
        if self.has_lost_directory() {
            return Err(DiskError::found(DiskOp::Flush, FileName::core_dir(inner.core)));
        }
        let durable = inner.disk.now();
        let parked = std::mem::take(&mut inner.state.borrow_mut().journal.parked);
        for flight in parked {
            self.acknowledge(&flight.times(durable, durable, true), flight);
        }
        Ok(())
    }

    /// Rewrites the parked frames' extents that have not failed yet. Batches of failed extents are journaled in full.
    async fn rewrite_parked_extents(&self) {
        // No other task accesses the parked frames during failover.
        let parked = std::mem::take(&mut self.inner.state.borrow_mut().journal.parked);
        for flight in &parked {
            if let Err(error) = self.write_extents(&flight.extents, false).await {
                tracing::error!(%error, "failed to write a batch directly to its segment; writing it to the journal instead");
            }
        }
        self.inner.state.borrow_mut().journal.parked = parked;
    }

    /// Starts an empty journal file that can hold `bytes` of frames, creating one if necessary.
    async fn fresh_journal(&self, first: u64, bytes: usize) -> DiskResult<D::File> {
        loop {
            let file = self.inner.state.borrow_mut().journal.ring.advance(first, bytes);
            match file {
                Some(file) => return self.begin_journal(file, first).await,
                None => {
                    let needed = (FILE_HEADER_BYTES + bytes as u64).next_multiple_of(IO_BYTES_MAX as u64);
                    self.prepare_journal(needed.max(self.inner.settings.journal_bytes_first)).await?;
                }
            }
        }
    }

    /// Deletes failed journal files whose frames are no longer needed.
    pub(crate) async fn remove_failed_journals(&self) {
        let obsolete = self.inner.state.borrow_mut().journal.ring.take_deletable();
        for file in obsolete {
            self.inner.state.borrow_mut().journal.files.remove(&file.number);
            let name = FileName::core_dir(self.inner.core).join(file_name(file.number));
            if let Err(error) = self.inner.disk.remove(&name).await {
                tracing::warn!(%error, "could not delete a failed journal file; it still uses disk space");
            }
        }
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
