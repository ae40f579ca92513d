//! Quiesces a partition: flushes all its records to segment files and blocks further changes.
//!
//! | operation | while the partition is quiesced |
//! |---|---|
//! | appends, DeleteRecords | wait, as under backpressure; appends fail if the wait is long |
//! | reads | continue |
//! | retention, repair | skip the partition until their next pass |
//! | compaction | stops and retries later |
//! | checkpoints | include the partition as it is |
//!
//! The full state of a quiesced partition can be written as one journal entry, which supersedes its earlier entries.

use super::state::{Shard, State};
use super::ticket::Ticket;
use crate::base::{PartitionKey, WallMs};
use crate::io::{Disk, DiskError};
use crate::journal::{BatchPlacement, FRAME_BYTES_MAX};
use crate::log::cleaner::{SWAP_BYTES_MAX, Swap};
use crate::partition::hosted::{Partition, QuiesceState};
use crate::partition::stored::PartitionState;
use crate::shard::append::FRAME_BYTES_TARGET;
use crate::shard::checkpoint::format::encode_state;
use crate::shard::cleaner::swap::swap_file;

/// Why a partition could not be quiesced or its state could not be journaled. The partition is unchanged.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum QuiesceError {
    /// The shard does not host the partition.
    #[error("the partition is not on this core")]
    UnknownPartition,
    /// The journal or the segments cannot be written, the partition is quarantined, or the shard is shutting down.
    #[error("the partition is offline")]
    Offline,
    /// The partition's leader epoch changed, or the partition was removed, during the operation.
    #[error("the partition's leader changed during the operation")]
    Superseded,
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl<D: Disk> Shard<D> {
    /// Quiesces a partition and returns its slot. The caller must later call [`Shard::end_quiesce`].
    pub(crate) async fn quiesce(&self, key: PartitionKey) -> Result<u32, QuiesceError> {
        let slot = self.begin_quiesce(key).await?;
        if let Err(error) = self.until_written(slot).await {
            self.resume_appends(slot);
            self.unlock_closed_segments(slot);
            return Err(error);
        }
        let flushed = self.flush_quiesced(slot, key).await;
        if flushed.is_err() {
            self.end_quiesce(slot);
        }
        flushed.map(|()| slot)
    }

    /// Resumes appends and releases the locks taken by [`Shard::quiesce`].
    pub(crate) fn end_quiesce(&self, slot: u32) {
        self.resume_appends(slot);
        self.unlock_partition_writes(slot);
        self.unlock_closed_segments(slot);
    }

    /// Resumes appends to a quiesced partition without releasing its locks.
    pub(crate) fn resume_appends(&self, slot: u32) {
        if let Some(partition) = self.inner.state.borrow_mut().partition(slot) {
            partition.quiesce = QuiesceState::None;
        }
        self.inner.capacity_freed.notify();
    }

    /// Waits for the lock on the partition's closed segments, then blocks appends.
    async fn begin_quiesce(&self, key: PartitionKey) -> Result<u32, QuiesceError> {
        loop {
            let ticked = self.inner.ticked.wait();
            let slot = self.inner.state.borrow().slot(key).ok_or(QuiesceError::UnknownPartition)?;
            if self.is_stopping() || self.inner.settings.read_only {
                return Err(QuiesceError::Offline);
            }
            let is_locked = self.try_lock_closed_segments(key).is_some();
            {
                let mut state = self.inner.state.borrow_mut();
                let partition = state.partition(slot).ok_or(QuiesceError::UnknownPartition)?;
                if is_locked {
                    partition.quiesce =
                        QuiesceState::Quiesced { since: self.inner.now.get().mono, move_cancelled: false };
                } else if partition.quiesce == QuiesceState::None {
                    partition.quiesce = QuiesceState::Requested;
                }
            }
            if is_locked {
                return Ok(slot);
            }
            ticked.await;
        }
    }

    /// Flushes the partition's files so that they match its in-memory state even after a crash.
    async fn flush_quiesced(&self, slot: u32, key: PartitionKey) -> Result<(), QuiesceError> {
        self.flush_written().await?;
        if self.inner.state.borrow_mut().partition(slot).is_none_or(|p| p.flush_failed) {
            return Err(QuiesceError::Offline);
        }
        // A finished compaction may have failed to clear its swap record, and recovery would then redo the swap.
        let swap = self.inner.disk.read_small(&swap_file(self.inner.core), SWAP_BYTES_MAX).await?;
        if swap.and_then(|bytes| Swap::decode(&bytes).ok()).is_some_and(|swap| swap.key == key) {
            self.remove_swap_file().await?;
        }
        Ok(())
    }

    /// Waits until all the partition's batches are in segment files, then takes its write lock.
    async fn until_written(&self, slot: u32) -> Result<(), QuiesceError> {
        self.until_durable(self.last_ticket()).await.map_err(|_| QuiesceError::Offline)?;
        loop {
            let wait = self.inner.files.wait();
            {
                let mut state = self.inner.state.borrow_mut();
                let partition = state.partition(slot).ok_or(QuiesceError::UnknownPartition)?;
                if partition.offline || partition.writes_lost || self.is_stopping() {
                    return Err(QuiesceError::Offline);
                }
                if !partition.writing && !partition.blocks_checkpoint(u64::MAX) {
                    partition.writing = true;
                    return Ok(());
                }
                state.mark_write_due(slot);
            }
            self.inner.writer_wakeup.notify();
            wait.await;
        }
    }

    /// Adds a partition's full state to the open frame, waiting under backpressure as long as `is_current` holds.
    /// `apply` updates the in-memory state atomically with that. `state` must have a new generation.
    pub(crate) async fn push_state(
        &self,
        slot: u32,
        state: &PartitionState,
        is_current: impl Fn(&Partition<D>) -> bool,
        apply: impl FnOnce(&mut State<D>),
    ) -> Result<Ticket, QuiesceError> {
        let payload = encode_state(state);
        assert!(
            payload.len() < FRAME_BYTES_MAX / 2,
            "the state of {} is too large for a frame: {} bytes",
            state.key,
            payload.len()
        );
        loop {
            if self.inner.is_offline() || self.inner.draining.get() {
                return Err(QuiesceError::Offline);
            }
            let pushed = {
                let mut guard = self.inner.state.borrow_mut();
                let now = self.inner.now.get().wall;
                if !guard.partition(slot).is_some_and(|partition| is_current(partition)) {
                    return Err(QuiesceError::Superseded);
                }
                guard.push_state(slot, state, &payload, now, &self.inner.disk)
            };
            if let Some(ticket) = pushed {
                apply(&mut self.inner.state.borrow_mut());
                self.inner.commit_wakeup.notify();
                return Ok(ticket);
            }
            self.wait_for_capacity().await;
        }
    }

    /// Waits until a state entry is durable, even while the shard is offline. Returns false if the shard closes first.
    pub(crate) async fn until_state_durable(&self, ticket: Ticket) -> bool {
        while self.until_durable(ticket).await.is_err() {
            let ticked = self.inner.ticked.wait();
            if self.inner.closing.get() {
                return false;
            }
            ticked.await;
        }
        true
    }
}

impl<D: Disk> State<D> {
    /// Adds an encoded state entry to the open frame. Returns `None` if it does not fit.
    fn push_state(
        &mut self,
        slot: u32,
        state: &PartitionState,
        payload: &[u8],
        now: WallMs,
        disk: &D,
    ) -> Option<Ticket> {
        if !self.frame.fits(payload.len(), FRAME_BYTES_TARGET) {
            return None;
        }
        let end = state.segments.end_place();
        let place = BatchPlacement {
            key: state.key,
            generation: state.generation,
            leader_epoch: state.epochs.latest().unwrap_or_default(),
            base_offset: state.log_start,
            last_offset: state.segments.end(),
            segment: end.segment,
            position: u64::from(end.position),
            appended_at: now,
        };
        // State entries are rare and block other work, so allocate outside the pool rather than wait.
        let take = |bytes| Some(disk.take(bytes).unwrap_or_else(|| disk.take_beside(bytes)));
        self.frame.push_state(slot, &place, payload, take).ok()?;
        self.journal.note_state(self.sequence);
        Some(Ticket(self.sequence))
    }
}
