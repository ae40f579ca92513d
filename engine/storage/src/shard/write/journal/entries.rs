//! Journals partition states and log start offsets.
//!
//! A state entry uses the same encoding as a partition in a checkpoint. Segment files are deleted once these entries
//! are committed, so the entries go to the durable lane even for relaxed topics. The frames of the relaxed lane then
//! need a flush only for the producer state of recent batches.

use base::io::Disk;
use base::{Offset, WallMs};

use super::open_frame::FRAME_BYTES_TARGET;
use super::state::Journal;
use super::ticket::Ticket;
use crate::journal::{BatchPlacement, FRAME_BYTES_MAX, Lane};
use crate::partition::hosted::Partition;
use crate::partition::stored::PartitionState;
use crate::shard::context::table::state::Partitions;
use crate::shard::replication::quiesce_error::QuiesceError;
use crate::shard::write::checkpoint::format::{decode_state, encode_state};

impl<D: Disk> Journal<D> {
    /// Adds a partition's full state to the open frame. Under backpressure it waits, but gives up if `is_current`
    /// returns false. `apply` updates the partition table as soon as the entry is added, with no await in between.
    /// `stored` must have a new ownership generation.
    pub(in crate::shard) async fn push_state(
        &self,
        slot: u32,
        stored: &PartitionState,
        is_current: impl Fn(&Partition<D>) -> bool,
        apply: impl FnOnce(&mut Partitions<D>),
    ) -> Result<Ticket, QuiesceError> {
        let payload = encode_state(stored);
        assert!(
            payload.len() < FRAME_BYTES_MAX / 2,
            "the state of {} is too large for a frame: {} bytes",
            stored.key,
            payload.len()
        );
        debug_assert!(decode_state(&payload).is_some(), "recovery cannot decode the state of {}", stored.key);
        loop {
            if self.health.is_offline() || self.health.is_draining() {
                return Err(QuiesceError::Offline);
            }
            let pushed = {
                let mut table = self.table.borrow_mut();
                let now = self.clock.now().wall;
                if !table.partition(slot).is_some_and(|partition| is_current(partition)) {
                    return Err(QuiesceError::Superseded);
                }
                self.try_push_state(slot, stored, &payload, now, &self.env.disk)
            };
            if let Some(ticket) = pushed {
                let mut table = self.table.borrow_mut();

                // The relaxed lane must record the end of the old log, which remains if this entry is lost.
                if let Some(partition) = table.partition(slot) {
                    partition.switch_lane(Lane::Durable);
                }
                apply(&mut table);

                // Batches of the new generation must not enter the relaxed lane before this entry is durable.
                if let Some(partition) = table.partition(slot) {
                    partition.journal_mut().on_state_entry(ticket.sequence(Lane::Durable));
                }
                drop(table);

                self.env.signals.commit_wakeup.notify();
                return Ok(ticket);
            }
            self.buffer.wait_for_capacity().await;
        }
    }

    /// Whether a power loss could keep the deletion below `log_start`, but lose the producer state of the deleted
    /// batches. The log would then look complete, yet refuse their producers or append their retries again.
    pub(in crate::shard) fn deletion_needs_flush(&self, partition: &Partition<D>, log_start: Offset) -> bool {
        let safe_end = partition.schedule().checkpointed().durable_end().max(partition.offsets().log_start());
        partition.journal().lane() == Lane::Relaxed
            && partition.journal().log_end_frame() > self.flushed_relaxed_frame()
            && log_start > safe_end
            && !partition.producers().is_empty()
    }

    /// Makes the acknowledged relaxed frames durable, and returns whether they are. After an I/O error that takes a
    /// checkpoint, which is not awaited if space is short. The caller then frees space for it by deleting only the
    /// batches that an earlier checkpoint covers.
    pub(in crate::shard) async fn flush_for_deletion(&self, is_space_short: impl Fn() -> bool) -> bool {
        let progress = &self.progress[Lane::Relaxed];
        let sequence = progress.acknowledged();
        while !self.health.is_offline() && !self.health.is_draining() {
            let needs_checkpoint = progress.has_failed() || self.has_suspect_frames();
            if self.flushed_relaxed_frame() >= sequence {
                return true;
            }
            if needs_checkpoint && is_space_short() {
                return false;
            }
            self.flusher.wake_after_flush(sequence);
            self.buffer.wait_for_capacity().await;
        }
        false
    }

    /// The last relaxed frame that is flushed or covered by a checkpoint.
    fn flushed_relaxed_frame(&self) -> u64 {
        let covered = self.files.ring(Lane::Relaxed).covered();
        if self.has_suspect_frames() {
            covered
        } else {
            self.progress[Lane::Relaxed].flush_mark().max(covered)
        }
    }

    /// Durably advances the log start offset. Returns false if the shard is offline or the partition was removed.
    pub(in crate::shard) async fn raise_log_start(&self, slot: u32, log_start: Offset) -> bool {
        loop {
            if self.health.is_offline() {
                return false;
            }
            let pushed = {
                let table = self.table.borrow();
                self.push_log_start(&table, slot, log_start, self.clock.now().wall, &self.env.disk)
            };
            match pushed {
                Some(Ok(ticket)) => {
                    self.env.signals.commit_wakeup.notify();
                    return self.until_durable(ticket).await.is_ok();
                }
                Some(Err(())) => self.buffer.wait_for_capacity().await,
                None => return false,
            }
        }
    }

    /// Adds an encoded state entry to the open frame. Returns `None` if it does not fit.
    fn try_push_state(
        &self,
        slot: u32,
        stored: &PartitionState,
        payload: &[u8],
        now: WallMs,
        disk: &D,
    ) -> Option<Ticket> {
        if !self.frame(Lane::Durable).fits(payload.len(), FRAME_BYTES_TARGET) {
            return None;
        }
        let end = stored.segments.end_place();
        let place = BatchPlacement {
            key: stored.key,
            generation: stored.generation,
            leader_epoch: stored.epochs.latest().unwrap_or_default(),
            base_offset: stored.log_start,
            last_offset: stored.segments.end(),
            segment: end.segment,
            position: u64::from(end.position),
            appended_at: now,
        };
        // State entries are rare and block other work, so allocate outside the pool rather than wait.
        let take = |bytes| Some(disk.take(bytes).unwrap_or_else(|| disk.take_outside_pool(bytes)));
        let sequence = self.progress[Lane::Durable].sequence();
        self.frames[Lane::Durable].push_state(sequence, slot, &place, payload, take).ok()?;
        Some(Ticket::new(Lane::Durable, sequence))
    }

    /// Adds a new log start offset to the open frame. Returns `None` if the partition was removed, and `Err` if the
    /// caller must wait and retry.
    pub(in crate::shard) fn push_log_start(
        &self,
        table: &Partitions<D>,
        slot: u32,
        log_start: Offset,
        now: WallMs,
        disk: &D,
    ) -> Option<Result<Ticket, ()>> {
        let partition = table.slots().get(slot as usize)?.as_deref()?;
        if !self.frame(Lane::Durable).fits(0, FRAME_BYTES_TARGET) || partition.is_quiesced() {
            return Some(Err(()));
        }
        let end = partition.head().end_place();
        let place = BatchPlacement {
            key: partition.key(),
            generation: partition.generation(),
            leader_epoch: partition.leader_epoch(),
            base_offset: log_start.max(partition.offsets().log_start()),
            last_offset: log_start.max(partition.offsets().log_start()),
            segment: end.segment,
            position: u64::from(end.position),
            appended_at: now,
        };
        let pushed = self.frame_mut(Lane::Durable).push_log_start(slot, &place, |bytes| disk.take(bytes));
        Some(
            pushed
                .map(|()| Ticket::new(Lane::Durable, self.progress[Lane::Durable].sequence()))
                .map_err(|_| ()),
        )
    }
}
