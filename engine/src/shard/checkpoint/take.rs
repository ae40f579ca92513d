//! When a checkpoint is taken, what must be on the disk before it counts, and what it lets go of.
//!
//! Everything that it covers is written to segments first; their files and names are flushed; only then is it
//! written, over the older of the two, and flushed; only then are journal files free. Whatever fails on the way
//! leaves the one before it in force.

use std::time::Duration;

use super::format::{CheckpointHead, add, begin, file_name, seal};
use super::shown;
use super::slot::Slot;
use crate::base::{Bug, Instant, Site, buggify, planted};
use crate::io::{BLOCK, Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, Open};
use crate::log::names::SegmentFile;
use crate::partition::hosted::Partition;
use crate::shard::health::offline_state::OfflineCause;
use crate::shard::state::{Shard, State};
use crate::shard::transfer::yield_now;

/// Partitions captured between two pauses: about 50 µs of work.
const CAPTURE_STEP: usize = 64;

/// After a checkpoint failed, the next try waits this long.
const CHECKPOINT_AGAIN: Duration = Duration::from_secs(1);

/// A checkpoint's file that is longer than this many times what it holds is cut. Not at every checkpoint: a flush
/// costs more when the length changes.
const SLOT_LENGTH_MAX: u64 = 2;

impl<D: Disk> Shard<D> {
    /// Takes checkpoints whenever half of the journal is used or relaxed topics near the end of a file, and lets go of one that failed. A
    /// checkpoint that fails is tried again; a core that needs it to go on is offline until then.
    pub(crate) async fn run_checkpoints(&self) {
        let mut not_before = Instant(0);
        loop {
            let wait = self.inner.written.wait();
            if self.inner.closing.get() {
                return;
            }
            let now = self.inner.now.get().mono;
            if now < not_before || !self.checkpoint_due() {
                wait.await;
                continue;
            }
            match self.take_checkpoint().await {
                Ok(true) => self.cause_over(OfflineCause::Checkpoint),
                // The try woke the writer, and so itself: the next one comes with the next tick.
                Ok(false) => {
                    let error = self.inner.state.borrow().segments.error();
                    error.iter().for_each(|error| self.stops_short(error));
                    self.inner.ticked.wait().await;
                }
                Err(_) if self.has_lost_directory() => return,
                Err(error) => {
                    self.is_out_of_space(&error);
                    not_before = now.after(CHECKPOINT_AGAIN);
                    tracing::error!(core = self.inner.core.0, %error, "a checkpoint failed: it is tried again");
                    let starved = {
                        let mut state = self.inner.state.borrow_mut();
                        state.stats.checkpoints_failed += 1;
                        state.journal.is_starved()
                    };
                    if starved {
                        self.go_offline(OfflineCause::Checkpoint, &error);
                    }
                }
            }
        }
    }

    /// Writes what the journal holds into the segments, makes it durable, and records it. One at a
    /// time. False if it could not: the shard stops while a segment, or the journal, cannot be written.
    pub(crate) async fn take_checkpoint(&self) -> DiskResult<bool> {
        loop {
            let wait = self.inner.files.wait();
            if !self.inner.checkpointing.replace(true) {
                break;
            }
            wait.await;
        }
        let taken = self.checkpoint_alone().await;
        self.inner.checkpointing.set(false);
        self.inner.files.notify();
        taken
    }

    async fn checkpoint_alone(&self) -> DiskResult<bool> {
        let included = self.inner.durable.get();
        self.inner.state.borrow_mut().journal.mark();
        if !self.force_writes(included).await? {
            return Ok(false);
        }
        let mut out = std::mem::take(&mut self.inner.state.borrow_mut().checkpoints.buffer);
        begin(&mut out);
        self.inner.state.borrow_mut().checkpoints.shown.clear();
        let partitions = self.capture(&mut out).await;
        self.finish_checkpoint(out, partitions, included).await?;
        Ok(true)
    }

    /// Captures every partition, some at a time. A lane may be at work on one: its state moves on
    /// only after a write returned, and a write in flight touches no block that the state counts on.
    async fn capture(&self, out: &mut Vec<u8>) -> u32 {
        let (mut slot, mut count) = (0, 0);
        while !self.inner.state.borrow_mut().capture_some(&mut slot, &mut count, out) {
            yield_now().await;
        }
        // Behind all others: one that left meanwhile may be among both, and is never among none.
        for state in self.inner.state.borrow().left.values().flatten() {
            add(out, state);
            count += 1;
        }
        count
    }

    /// Flushes what the captured state counts on, writes the checkpoint and frees journal files.
    pub(crate) async fn finish_checkpoint(
        &self,
        mut out: Vec<u8>,
        partitions: u32,
        included: u64,
    ) -> DiskResult<()> {
        let inner = &self.inner;
        let head = {
            let state = inner.state.borrow();
            CheckpointHead {
                core: inner.core,
                generation: state.checkpoints.generation + 1,
                included,
                next_sequence: state.sequence.max(included + 1),
                incarnation: state.journal.incarnation(),
            }
        };
        if planted(Bug::ReuseBeforeSegmentsAreDurable) {
            inner.state.borrow_mut().journal.cover(included);
            inner.files.notify();
        }
        self.flush_written().await?;
        {
            let mut state = inner.state.borrow_mut();
            // None was when the checkpoint was captured.
            if let Some(name) = state.doubted() {
                state.segments.note_name();
                return Err(DiskError::found(DiskOp::Flush, name));
            }
        }
        if !seal(&mut out, &head, partitions) {
            // The one before it stays in force, and the journal with it.
            let file = file_name(inner.core, head.generation % 2);
            return Err(DiskError { op: DiskOp::Write, file, fault: DiskFault::TooLarge, errno: 0 });
        }
        let shown = std::mem::take(&mut inner.state.borrow_mut().checkpoints.shown);
        shown::add(&mut out, head.generation, &shown);
        self.write_slot_of(head.generation, &out).await?;
        {
            let mut state = inner.state.borrow_mut();
            state.checkpoints.generation = head.generation;
            state.checkpoints.buffer = out;
            state.journal.cover(if planted(Bug::TrimTooSoon) { u64::MAX } else { included });
            state.stats.checkpoints += 1;
        }
        self.remove_failed_journals().await;
        inner.files.notify();
        inner.written.notify();
        Ok(())
    }

    /// Writes a checkpoint to the older of the two slots, durably, its name too. While a write to that slot has
    /// no answer the slot gets another file: what is under way may land at any time, and then it lands in the
    /// file that has no name any more.
    async fn write_slot_of(&self, generation: u64, bytes: &[u8]) -> DiskResult<()> {
        let disk = &self.inner.disk;
        let name = file_name(self.inner.core, generation % 2);
        let at = (generation % 2) as usize;
        if self.inner.state.borrow().checkpoints.slots[at].unanswered {
            disk.remove(&name).await?;
            self.inner.state.borrow_mut().checkpoints.slots[at] = Slot::default();
        }
        let file = disk.open(&name, Open::OrCreate).await?;
        let written = self.write_padded(&file, 0, bytes).await;
        if written.as_ref().is_err_and(|error| error.fault == DiskFault::Timeout) {
            tracing::error!(file = %name, "a write has no answer: the next checkpoint goes to another file");
            self.inner.state.borrow_mut().checkpoints.slots[at].unanswered = true;
        }
        written?;
        let used = bytes.len().next_multiple_of(BLOCK) as u64;
        if disk.len(&file).await? > used * SLOT_LENGTH_MAX {
            disk.truncate(&file, used).await?;
        }
        disk.flush(&file).await?;
        if !self.inner.state.borrow().checkpoints.slots[at].named {
            disk.sync_dir(&FileName::core_dir(self.inner.core)).await?;
            self.inner.state.borrow_mut().checkpoints.slots[at].named = true;
        }
        Ok(())
    }

    /// Has every partition written up to the frame `included`. False if it could not: the shard
    /// stops while a segment, or the journal, cannot be written.
    ///
    /// # Errors
    /// A failed flush dropped what only the journal has still: no checkpoint may pass it.
    pub(crate) async fn force_writes(&self, included: u64) -> DiskResult<bool> {
        {
            let mut guard = self.inner.state.borrow_mut();
            let state = &mut *guard;
            let oldest = |(slot, p): (usize, &Partition<D>)| (p.tail.oldest_unwritten(), slot as u32);
            let mut behind: Vec<_> = state.waited_for(0, included).map(oldest).collect();
            // A frame's memory comes back when all of its partitions are written. In any other order than that of the frames
            // none does until near the end, and appends wait for it.
            behind.sort_unstable();
            state.segments.force(included, behind.into_iter().map(|(_, slot)| slot));
        }
        self.inner.written.notify();
        // A partition once written up to a frame stays so: none is looked at again.
        let (mut next, mut told) = (0, false);
        loop {
            let wait = self.inner.files.wait();
            let stuck = {
                let state = self.inner.state.borrow();
                let mut waited_for = state.waited_for(next, included);
                let Some((slot, _)) = waited_for.next() else { return Ok(true) };
                next = slot;
                if state.segments.any_dropped
                    && let Some(dropped) = state.partitions.iter().flatten().find(|p| p.dropped)
                {
                    return Err(DiskError::found(DiskOp::Flush, dropped.segment_file(SegmentFile::Log)));
                }
                // When the shard stops, what is offline stays unwritten. So does what a failed flush left in doubt once the
                // lanes have ended.
                let closing = self.inner.closing.get();
                let stays = |p: &Partition<D>| p.offline || closing && p.suspect && !p.writing;
                let stops =
                    || self.inner.draining.get() && state.waited_for(next, included).all(|(_, p)| stays(p));
                if (closing && self.inner.is_offline()) || stops() {
                    return Ok(false);
                }
                let all_offline = || state.waited_for(next, included).all(|(_, p)| p.offline);
                told &= state.journal.is_starved();
                state.segments.error().filter(|_| !told && state.journal.is_starved() && all_offline())
            };
            // All of the journal is kept for files that cannot be written, and there will be no more of it: producers
            // are told, and do not wait in vain.
            if let Some(error) = stuck
                && self.wants_journal().is_none()
            {
                told = true;
                self.go_offline(OfflineCause::Checkpoint, &error);
                continue;
            }
            wait.await;
        }
    }
}

impl<D: Disk> State<D> {
    /// The partitions from a slot on with something in a frame up to `included` that is in no segment.
    fn waited_for(&self, slot: usize, included: u64) -> impl Iterator<Item = (usize, &Partition<D>)> {
        let rest = self.partitions.iter().enumerate().skip(slot);
        rest.filter_map(move |(slot, p)| Some((slot, p.as_deref().filter(|p| p.is_behind(included))?)))
    }

    /// True when all are captured.
    fn capture_some(&mut self, slot: &mut usize, count: &mut u32, out: &mut Vec<u8>) -> bool {
        for _ in 0..CAPTURE_STEP {
            match self.partitions.get_mut(*slot) {
                None => return true,
                Some(Some(partition)) => {
                    partition.captured.note(self.checkpoints.generation + 1, partition.written.active().base);
                    if *slot > 0 || !planted(Bug::ForgetSnapshotEntry) {
                        add(out, &partition.to_state());
                        self.checkpoints.shown.extend(partition.shown_to());
                        *count += 1;
                    }
                }
                Some(None) => {}
            }
            *slot += 1;
            if buggify(Site::CapturePauses) {
                break;
            }
        }
        false
    }
}
