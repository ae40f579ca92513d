//! The shard operations that move a partition between two running cores. `node/moves/run.rs` describes their order and
//! crash safety.
//!
//! The old core keeps the partition in its checkpoints until both of the new core's checkpoints include it. Recovery
//! uses the state with the highest generation, so the duplicate is harmless, and one corrupt checkpoint or frame cannot
//! lose the partition.

use base::io::{Disk, DiskResult, FileName};
use base::{Bug, LeaderEpoch, PartitionKey, planted};
use futures_util::FutureExt;
use futures_util::future::{Either, LocalBoxFuture, pending, select};

use super::state::PartitionHost;
use crate::log::producers::RefusedBatches;
use crate::partition::Role;
use crate::partition::assignment::HostedPartition;
use crate::partition::hosted::{Partition, UnstoredState};
use crate::partition::stored::PartitionState;
use crate::shard::replication::quiesce::guard::QuiesceGuard;
use crate::shard::replication::quiesce_error::QuiesceError;
use crate::shard::write::backlog::read::Unreadable;

/// A token for a partition that stays quiesced until its move is completed or aborted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub struct QuiescedPartition(u32);

/// The state of a quiesced partition, sent to the core that takes it over. All its records are in segment files.
#[derive(Debug)]
pub struct PartitionHandover {
    state: PartitionState,
    unstored: UnstoredState,
    leader_epoch: LeaderEpoch,
}

impl PartitionHandover {
    /// The latest leader epoch that the old core knew.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }
}

impl<D: Disk> PartitionHost<D> {
    /// Whether the partition has a journal backlog because the disk is or was saturated. With a short local retention,
    /// a partition also keeps a backlog on an idle disk.
    #[must_use]
    pub fn has_overload_backlog(&self, key: PartitionKey) -> bool {
        self.table.borrow().by_key(key).is_some_and(|partition| {
            !partition.deferred().is_empty()
                && (!partition.settings().has_short_local_retention() || self.buffer.is_disk_saturated())
        })
    }

    /// Whether compaction may be repeating an interrupted round. Each attempt at a move interrupts compaction, so a move
    /// leaves such a round alone. It may interrupt the next one, so neither of the two starves.
    #[must_use]
    pub fn is_repeating_compaction(&self, key: PartitionKey) -> bool {
        self.table.borrow().by_key(key).is_some_and(|partition| {
            partition.schedule().was_compaction_interrupted() && partition.locks().is_maintenance_locked()
        })
    }

    /// Copies the partition's current backlog and flushes its segments while appends continue, so that little is
    /// left to do once the partition is quiesced. The partition builds no new backlog and is not compacted until
    /// [`PartitionHost::end_copy_out`].
    ///
    /// # Errors
    /// See [`QuiesceError`].
    pub async fn prepare_move_out(&self, key: PartitionKey) -> Result<(), QuiesceError> {
        let slot = self.table.borrow().slot(key).ok_or(QuiesceError::UnknownPartition)?;
        if let Some(partition) = self.table.borrow_mut().partition(slot) {
            partition.files_mut().begin_copy();
        }

        self.copy_backlog(key).await?;
        Ok(self.files.flush_partition(key).boxed_local().await?)
    }

    /// Quiesces a partition and returns the state that its new core needs. Reads continue. Appends wait or are rejected
    /// until [`PartitionHost::abort_move_out`], or until [`PartitionHost::complete_move_out`] and
    /// [`PartitionHost::release`].
    ///
    /// # Errors
    /// See [`QuiesceError`].
    pub async fn begin_move_out(
        &self,
        key: PartitionKey,
    ) -> Result<(QuiescedPartition, PartitionHandover), QuiesceError> {
        self.copy_backlog(key).await?;
        self.begin_move_out_until(key, pending().boxed_local()).await
    }

    /// Like [`PartitionHost::begin_move_out`], after [`PartitionHost::prepare_move_out`]. If `timeout` completes first,
    /// appends resume at once, and the call fails when its disk operations have ended.
    ///
    /// # Errors
    /// See [`QuiesceError`].
    pub async fn begin_move_out_until(
        &self,
        key: PartitionKey,
        timeout: LocalBoxFuture<'_, ()>,
    ) -> Result<(QuiescedPartition, PartitionHandover), QuiesceError> {
        let quiesced = self.quiesce_without_backlog(key, timeout).await?;
        let slot = quiesced.slot();
        let handover = {
            let mut table = self.table.borrow_mut();
            // Refuse the move if a write to the partition has timed out. The write may still complete, and the new
            // core would not know about it.
            let dir = FileName::partition_dir(key);
            let no_timeouts = !self.recycler.has_timeouts_in(&dir);
            table.partition(slot).filter(|partition| no_timeouts && !partition.lacks_records()).map(
                |partition| {
                    let mut state = partition.to_state();
                    state.generation += u32::from(!planted(Bug::MoveWithoutGeneration));
                    PartitionHandover {
                        state,
                        unstored: partition.to_unstored_state(),
                        leader_epoch: partition.leader_epoch(),
                    }
                },
            )
        };
        let Some(handover) = handover else {
            quiesced.end();
            return Err(QuiesceError::Offline);
        };
        Ok((self.park(quiesced), handover))
    }

    /// Quiesces a partition whose files are about to be set aside, until [`PartitionHost::release`].
    pub async fn quiesce_for_removal(&self, key: PartitionKey) -> Result<QuiescedPartition, QuiesceError> {
        {
            // Backfill normally skips a replica with missing files. Allow it here, because the journal files with the
            // replica's deferred records are about to be released.
            let mut table = self.table.borrow_mut();
            if let Some(partition) = table.slot(key).and_then(|slot| table.partition(slot)) {
                partition.health_mut().abandon_missing_files();
            }
        }

        self.copy_backlog(key).await?;
        self.quiesce_without_backlog(key, pending().boxed_local()).await.map(|quiesced| self.park(quiesced))
    }

    /// Keeps the partition quiesced without its guard, and returns a token that can be sent to another core.
    fn park(&self, quiesced: QuiesceGuard<'_, D>) -> QuiescedPartition {
        let slot = quiesced.slot();
        self.quiescer.park(slot, quiesced.into_locks());
        QuiescedPartition(slot)
    }

    /// Quiesces a partition and copies its deferred records to its segments, because its new core cannot read this
    /// core's journal.
    async fn quiesce_without_backlog(
        &self,
        key: PartitionKey,
        mut timeout: LocalBoxFuture<'_, ()>,
    ) -> Result<QuiesceGuard<'_, D>, QuiesceError> {
        let Either::Left((paused, _)) = select(self.quiescer.pause(key).boxed_local(), &mut timeout).await
        else {
            if let Some(partition) = self.table.borrow().by_key(key) {
                partition.quiescence().withdraw_request();
            }
            return Err(QuiesceError::TimedOut);
        };
        let quiesced = paused?;

        let flush = async {
            self.quiescer.flush_quiesced(quiesced.slot(), key).await?;
            Ok(self.backfiller.backfill_locked(quiesced.write_guard(), Unreadable::Fail).await?)
        };
        let flushed = match select(flush.boxed_local(), timeout).await {
            Either::Left((flushed, _)) => flushed,
            // Disk operations cannot be cancelled, but they need only the locks.
            Either::Right(((), flush)) => {
                self.quiescer.resume_appends(quiesced.slot());
                flush.await.and(Err(QuiesceError::TimedOut))
            }
        };

        if let Err(error) = flushed {
            quiesced.end();
            return Err(error);
        }
        Ok(quiesced)
    }

    /// Copies the partition's current backlog to its segments while appends continue.
    async fn copy_backlog(&self, key: PartitionKey) -> Result<(), QuiesceError> {
        let slot = self.table.borrow().slot(key).ok_or(QuiesceError::UnknownPartition)?;
        Ok(self.backfiller.backfill_partition(slot, Unreadable::Fail).await?)
    }

    /// Takes over a partition from another core. On return the partition's state is durable in this core's journal. The
    /// partition serves reads, but stays quiesced until [`PartitionHost::release`] or [`PartitionHost::abort_move_in`].
    ///
    /// # Errors
    /// See [`QuiesceError`]. The partition is then not hosted here, but recovery may still find its state entry.
    pub async fn begin_move_in(
        &self,
        hosted: HostedPartition,
        handover: PartitionHandover,
    ) -> Result<QuiescedPartition, QuiesceError> {
        let PartitionHandover { state, unstored, .. } = handover;
        let slot = {
            let mut table = self.table.borrow_mut();
            if self.env.settings().read_only || table.slot(state.key).is_some() {
                return Err(QuiesceError::Offline);
            }
            table.clear_moved(state.key);
            self.env.retain_topic_name(&hosted);
            let now = self.clock.now().mono;
            let (partition, locks) =
                Partition::moved_in(hosted, (state.clone(), unstored), table.shared_settings(), now);
            let slot = table.insert(partition);
            self.quiescer.park(slot, locks);
            slot
        };
        let journaled = match self.journal.push_state(slot, &state, |_| true, |_| ()).await {
            Ok(ticket) => self.journal.until_durable(ticket).await.map_err(|_| QuiesceError::Offline),
            Err(error) => Err(error),
        };
        if let Err(error) = journaled {
            self.abort_move_in(QuiescedPartition(slot));
            return Err(error);
        }
        Ok(QuiescedPartition(slot))
    }

    /// Undoes [`PartitionHost::begin_move_in`], leaving the partition with its old core.
    pub fn abort_move_in(&self, quiesced: QuiescedPartition) {
        let key = self.table.borrow().key_of(quiesced.0);
        if let Some(key) = key {
            self.remove_from_memory(key);
            self.table.borrow_mut().note_moved(key, None, false);
        }
        self.release(quiesced);
    }

    /// Resumes a partition on this core after a failed move. The `PartitionState` sent to the other core may have
    /// become durable there, so this journals a higher generation to supersede that copy.
    pub async fn abort_move_out(&self, quiesced: QuiescedPartition) {
        loop {
            let ticked = self.env.signals.ticked.wait();
            let state = {
                let mut table = self.table.borrow_mut();
                let Some(partition) = table.partition(quiesced.0) else { break };
                partition.quiescence().cancel_move();
                PartitionState { generation: partition.generation() + 2, ..partition.to_state() }
            };
            let pushed = self.journal.push_state(
                quiesced.0,
                &state,
                |_| true,
                |table| {
                    if let Some(partition) = table.partition(quiesced.0) {
                        partition.begin_generation(state.generation);
                    }
                },
            );
            // Appends can resume before the state entry is durable, because they come after that entry in the
            // journal.
            if pushed.await.is_ok() {
                break;
            }
            if self.health.is_closing() {
                return;
            }
            ticked.await;
        }
        self.release(quiesced);
    }

    /// Drops a quiesced partition that another core has taken over, without touching its files. Waiting requests wake
    /// up and are redirected. Returns false if the partition is active here or its move is being aborted.
    #[must_use]
    pub fn complete_move_out(&self, key: PartitionKey) -> bool {
        let (state, role) = match self.table.borrow().by_key(key) {
            Some(partition) if partition.quiescence().is_moving() => (partition.to_state(), partition.role()),
            partition => return partition.is_none(),
        };
        self.remove_from_memory(key);
        self.table.borrow_mut().note_moved(key, Some(Box::new(state)), role == Role::SoleReplica);
        true
    }

    /// The rejected first batches of new producers. A move must pass them on once the metadata names the new core, so
    /// that later batches cannot overtake the retries there.
    #[must_use]
    pub fn refused_batches(&self, key: PartitionKey) -> RefusedBatches {
        self.table
            .borrow()
            .by_key(key)
            .map(|partition| partition.producers().refused.clone())
            .unwrap_or_default()
    }

    /// Takes over the old core's [`PartitionHost::refused_batches`]. Call it before [`PartitionHost::release`].
    pub fn inherit_refused_batches(&self, key: PartitionKey, refused: &RefusedBatches) {
        let mut table = self.table.borrow_mut();
        if let Some(partition) = table.slot(key).and_then(|slot| table.partition(slot)) {
            partition.inherit_refused(refused);
        }
    }

    /// Resumes appends to a quiesced partition, if this shard still hosts it.
    pub fn release(&self, quiesced: QuiescedPartition) {
        self.quiescer.end_parked(quiesced.0);
    }

    /// Omits moved partitions from future checkpoints. Call it once both checkpoints of their new cores include those
    /// partitions.
    pub fn stop_checkpointing_moved(&self) {
        if self.table.borrow().moved_states().next().is_some() {
            self.recycler.note_deletion();
        }
        self.table.borrow_mut().drop_moved_states();
    }

    /// Removes the states that moves of these replicas have left in this core's checkpoints and journal. Call it before
    /// another core deletes the replicas. A replica that is assigned again starts at the first generation, so recovery
    /// would prefer such a state. Set `may_list_them` if the checkpoints may list the replicas for another reason than a
    /// move. Returns false if the checkpoints cannot be taken now.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn erase_moved(&self, keys: &[PartitionKey], may_list_them: bool) -> DiskResult<bool> {
        let moved: Vec<_> = keys.iter().filter(|key| self.table.borrow().has_moved(**key)).collect();
        moved.iter().for_each(|key| self.table.borrow_mut().note_moved(**key, None, false));
        Ok(moved.is_empty() && !may_list_them || self.remove_withdrawn(&[]).await?)
    }

    /// Forgets that a partition moved away from this core. Call it when the partition has been deleted.
    pub fn forget_moved(&self, key: PartitionKey) {
        if self.table.borrow().has_moved(key) {
            self.recycler.note_deletion();
        }
        self.table.borrow_mut().clear_moved(key);
    }
}
