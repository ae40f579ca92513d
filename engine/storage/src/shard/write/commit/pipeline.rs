//! Pipelined group commit.
//!
//! Up to [`FRAMES_IN_FLIGHT`] durable frames are in flight, so one can be written while another is flushed. A flush covers
//! only writes that completed before it was issued, so each frame needs its own. Frames are acknowledged strictly in
//! sequence order: the acknowledged frames form a durable prefix, and the flush mark never passes an unacknowledged
//! frame. New appends fill the next frame in the meantime, so under load frames grow and more appends share each flush.
//! On a disk with limits, the scheduler also keeps the next frame open until its commit fits the budget.
//!
//! On a device without a volatile cache, a frame that is a single overwrite uses `Disk::write_synced` instead of a write
//! and a flush. That makes only its own bytes durable, which is enough: the file's header is flushed before its first
//! frame, every earlier frame is made durable by its own commit, and relaxed frames are in other files.
//!
//! Relaxed frames are written one at a time, because a write to the page cache leaves nothing to overlap.
//!
//! A frame's extents are written to their segments concurrently and must also be durable before the acknowledgement.
//! Either the frame's flush waits for those writes and covers them, or the segment is flushed too (see `extents`).
//!
//! A lane's frames in flight are in the same journal file, because files are switched only when none is in flight. If that
//! file fails, they are rewritten to another (see `relocate`).

use std::pin::pin;

use base::io::{Disk, DiskResult, join_all_boxed};
use base::{Bug, planted};
use futures_util::future::join;
use smallvec::SmallVec;

use super::state::Committer;
use crate::journal::{JournalLocation, Lane};
use crate::shard::disk::transfer::{write_chunks, write_chunks_cached};
use crate::shard::scheduler::load::CommitFlush;
use crate::shard::write::journal::flight::InFlightFrame;
use crate::shard::write::journal::frame_times::FrameTimes;
use crate::shard::write::journal::seal::PlacedFrame;

/// The maximum number of journal frames being written or flushed concurrently. Two frames give 1.15 times the
/// throughput of one. A third adds tail latency and no throughput.
const FRAMES_IN_FLIGHT: usize = 2;

impl<D: Disk> Committer<D> {
    /// Writes and acknowledges frames until `Shard::close`. Spawn it once.
    pub async fn run_commits(&self) {
        let durable = join_all_boxed((0..FRAMES_IN_FLIGHT).map(|_| self.run_commit_worker(Lane::Durable)));
        let relaxed = async {
            if self.journal.until_work(Lane::Relaxed).await == Ok(true) {
                // Box the worker's future, so that the relaxed lane takes no memory until it is used.
                Box::pin(
                    self.journal.flusher.run_with_flusher(Box::pin(self.run_commit_worker(Lane::Relaxed))),
                )
                .await;
            }
        };
        join(durable, relaxed).await;
    }

    async fn run_commit_worker(&self, lane: Lane) {
        loop {
            match self.journal.next_frame(lane).await {
                Ok(Some(placed)) => self.commit(lane, placed).await,
                Ok(None) => return,
                Err(error) => {
                    self.journal.mark_journal_failed(lane, &error);
                    self.relocate_if_all_parked(lane).await;
                }
            }
        }
    }

    /// Persists a frame and acknowledges it in sequence order.
    async fn commit(&self, lane: Lane, placed: PlacedFrame<D>) {
        let PlacedFrame { sequence, frame, file, location, sealed } = placed;
        assert!(
            self.journal.progress[lane].in_flight() <= FRAMES_IN_FLIGHT as u64,
            "too many frames in flight"
        );
        assert!(lane == Lane::Durable || frame.extents.is_empty(), "the relaxed lane writes no extents");
        self.env.disk.record_commit_start(sealed);

        let memory_bytes = frame.memory_bytes();
        let mut chunks: SmallVec<[D::Chunk; 8]> = SmallVec::new();
        for (buffer, bytes) in frame.buffers {
            chunks.push(self.env.disk.seal(buffer, bytes));
        }
        let blocks = self.place_extents(frame.extents);
        let (entries, bytes) = (frame.entries, frame.disk_bytes as u64);
        let mut flight = InFlightFrame {
            lane,
            sequence,
            location: (lane == Lane::Durable).then_some(location),
            chunks,
            extents: blocks,
            entries,
            sealed_at: sealed,
            bytes,
            memory_bytes,
        };

        // Followers start their writes later, so they go first. The sends must not count as time spent on the disk.
        self.journal.published.add_sealed(&flight);
        if self.journal.published.replicate_now() {
            flight.sealed_at = self.env.disk.now();
        }

        if planted(Bug::AcknowledgeUnwritten) && !frame.needs_flush {
            let chunks = flight.chunks.clone();
            self.journal.acknowledge(&flight.times(sealed, sealed, false), flight);
            // A write that was submitted survives a kill, so the bug shows only if the write comes later.
            self.env.disk.sleep(std::time::Duration::from_millis(1)).await;
            return drop(write_chunks_cached(&self.env.disk, &file, location.position, &chunks).await);
        }
        let persisted = match lane {
            Lane::Durable => {
                let buffers = flight.chunks.iter().chain(flight.extents.iter().flat_map(|e| &e.chunks));
                let is_overwrite = self.journal.files.note_write(location.file, location.position + bytes);
                let flush = match is_overwrite && self.env.disk.is_write_through() {
                    true => CommitFlush::Free,
                    false => CommitFlush::Charged,
                };
                let persist = pin!(self.persist_durable(&flight, &file, location, flush));
                self.env.disk.watch_commit(buffers, flush, persist).await
            }
            Lane::Relaxed => self.persist_relaxed(&flight, &file, location, frame.needs_flush).await,
        };
        match persisted {
            Ok(Some(times)) => {
                assert!(
                    times.flushed || !frame.needs_flush,
                    "acknowledged frame {sequence} without its flush"
                );
                assert!(
                    !self.journal.progress[lane].has_failed() || planted(Bug::AcknowledgeOutOfOrder),
                    "acknowledged frame {sequence} in a failed journal file"
                );
                self.journal.acknowledge(&times, flight);
            }
            Ok(None) => self.park(flight).await,
            Err(error) => {
                self.journal.mark_journal_failed(lane, &error);
                self.park(flight).await;
            }
        }
    }

    /// Writes a frame to the page cache, flushes the lane if required, and returns the frame's timestamps. Returns `None`
    /// if the lane was marked as failed meanwhile.
    async fn persist_relaxed(
        &self,
        flight: &InFlightFrame<D>,
        file: &D::File,
        location: JournalLocation,
        needs_flush: bool,
    ) -> DiskResult<Option<FrameTimes>> {
        write_chunks_cached(&self.env.disk, file, location.position, &flight.chunks).await?;
        self.journal.flusher.note_cached_write(flight.sequence, location.file, flight.bytes);
        let written = self.env.disk.now();
        let mut times = flight.times(written, written, needs_flush);
        if needs_flush {
            self.journal.flusher.flush_relaxed_frame(flight.sequence).await?;
            times.durable = self.env.disk.now();
        }
        Ok((!self.journal.progress[Lane::Relaxed].has_failed()).then_some(times))
    }

    /// Writes and flushes a frame and its extents, and returns its timestamps once it may be acknowledged.
    /// Returns `None` if another frame's I/O on the same journal file failed first.
    async fn persist_durable(
        &self,
        flight: &InFlightFrame<D>,
        file: &D::File,
        location: JournalLocation,
        flush: CommitFlush,
    ) -> DiskResult<Option<FrameTimes>> {
        let (disk, at) = (&self.env.disk, location.position);
        let shares_flush =
            flight.extents.iter().any(|blocks| blocks.in_place) && !planted(Bug::FlushBeforeExtents);
        // Pin in place: this future holds several writes, and each move would copy 8 KiB per frame.
        let journal_write = pin!(async {
            self.journal.files.until_writable(location.file, at + flight.bytes).await?;

            if let [chunk] = &flight.chunks[..]
                && flush == CommitFlush::Free
                && !shares_flush
            {
                disk.write_synced(file, at, chunk.clone()).await?;
                return Ok(disk.now());
            }
            write_chunks(disk, file, at, &flight.chunks).await?;
            let written = disk.now();
            if !shares_flush {
                disk.flush_with(file, &[], flush).await?;
            }
            Ok(written)
        });
        // Mark the journal file as failed immediately, without waiting for the extent writes. After this error, a
        // successful flush no longer proves that the previous frame is durable.
        let journal_write = async {
            journal_write.await.inspect_err(|error| self.journal.mark_journal_failed(Lane::Durable, error))
        };
        // Await both writes even if one fails, so that a frame that is set aside for failover has no writes in
        // flight.
        let (written, extents) = join(journal_write, self.write_extents(&flight.extents, true)).await;
        extents?;
        let written = written?;
        assert!(
            flight.extents.iter().all(|extent| !extent.failed.get()),
            "an extent failed without an error"
        );
        if shares_flush {
            disk.flush_with(file, &flight.overwritten(), flush)
                .await
                .inspect_err(|error| self.journal.mark_journal_failed(Lane::Durable, error))?;
            self.check_other_flushes(&flight.extents)?;
        }
        if !planted(Bug::AcknowledgeOutOfOrder)
            && !self.journal.until_acknowledged(Lane::Durable, flight.sequence - 1).await
        {
            return Ok(None);
        }
        Ok(Some(flight.times(written, disk.now(), true)))
    }
}
