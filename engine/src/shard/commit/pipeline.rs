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

use super::state::Committer;
use crate::base::{Bug, planted};
use crate::io::{Disk, DiskResult};
use crate::shard::journal::flight::InFlightFrame;
use crate::shard::journal::frame_times::FrameTimes;
use crate::shard::journal::seal::{FlushMode, PlacedFrame};
use crate::shard::transfer::{write_chunks, write_chunks_cached};

/// The maximum number of frames being written or flushed concurrently.
/// Two give 1.15 times the throughput of one. A third adds tail latency and no throughput.
const FRAMES_IN_FLIGHT: usize = 2;

impl<D: Disk> Committer<D> {
    /// Writes and acknowledges frames until `Shard::close`. Spawn it once.
    pub async fn run_commits(&self) {
        let ended = Cell::new(false);
        let workers = async {
            join_all((0..FRAMES_IN_FLIGHT).map(|_| self.run_commit_worker())).await;
            ended.set(true);
            self.env.signals.placed.notify();
        };
        join(workers, self.journal.run_header_flusher(&ended)).await;
    }

    async fn run_commit_worker(&self) {
        loop {
            match self.journal.next_frame().await {
                Ok(Some(placed)) => self.commit(placed).await,
                Ok(None) => return,
                Err(error) => {
                    self.journal.mark_journal_failed(&error);
                    self.relocate_if_all_parked().await;
                }
            }
        }
    }

    /// Persists a frame and acknowledges it in sequence order.
    async fn commit(&self, placed: PlacedFrame<D>) {
        let PlacedFrame { sequence, frame, durability, file, at, sealed } = placed;
        let mut chunks: SmallVec<[D::Chunk; 8]> = SmallVec::new();
        for (buffer, bytes) in frame.buffers {
            chunks.push(self.env.disk.seal(buffer, bytes));
        }
        let blocks = self.place_extents(frame.extents);
        let (entries, bytes) = (frame.entries, frame.disk_bytes as u64);
        let flight = InFlightFrame { sequence, chunks, extents: blocks, entries, sealed_at: sealed, bytes };
        self.publish_to_followers(&flight);
        if planted(Bug::AcknowledgeUnwritten)
            && durability == FlushMode::Deferred
            && self.journal.until_acknowledged(sequence - 1).await
        {
            let chunks = flight.chunks.clone();
            self.journal.acknowledge(&flight.times(sealed, sealed, false), flight);
            return drop(write_chunks_cached(&self.env.disk, &file, at, &chunks).await);
        }
        match self.persist_frame(&flight, &file, at, durability).await {
            Ok(Some(times)) => self.journal.acknowledge(&times, flight),
            Ok(None) => self.park(flight).await,
            Err(error) => {
                self.journal.mark_journal_failed(&error);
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
        let disk = &self.env.disk;
        let dirty_bytes_max = self.env.settings().dirty_bytes_max;
        let cached = self.journal.may_cache(flight.bytes, dirty_bytes_max, disk.now());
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
            async { journal_write.await.inspect_err(|error| self.journal.mark_journal_failed(error)) };
        // Await both even if one fails, so that a parked frame has no writes in flight.
        let (written, extents) = join(journal_write, self.write_extents(&flight.extents, true)).await;
        extents?;
        let written = written?;
        if durability == FlushMode::Immediate && shares_flush {
            disk.flush_with(file, &flight.overwritten())
                .await
                .inspect_err(|error| self.journal.mark_journal_failed(error))?;
        }
        if !planted(Bug::AcknowledgeOutOfOrder) && !self.journal.until_acknowledged(flight.sequence - 1).await
        {
            return Ok(None);
        }
        if durability == FlushMode::AfterEarlierFrames {
            self.journal.flush_previous_journals().await?;
            disk.flush_with(file, &flight.overwritten()).await?;
            if self.journal.has_failed() {
                return Ok(None);
            }
        }
        Ok(Some(flight.times(written, disk.now(), durability != FlushMode::Deferred)))
    }
}
