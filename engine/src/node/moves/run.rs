//! Moves a partition to another core of the same log directory.
//!
//! | step | owner after a crash that follows the step |
//! |---|---|
//! | 1. The old core quiesces it: appends wait, and all records are flushed to segments | the old core |
//! | 2. The new core journals its state under the next generation | the old core; both states are equal |
//! | 3. The metadata assigns it to the new core | the new core; startup transfers it |
//! | 4. All cores apply that change; the old core drops it and gets no more requests | the new core |
//! | 5. The new core accepts appends | the new core, which has the higher generation |
//! | 6. Both checkpoints of the new core include it, so the old core's can omit it | the new core |
//!
//! The partition is not modified until after step 4. Two cores therefore never write the same files, and no reader sees
//! a log end that another core has already passed. If one of steps 1 to 3 fails, the old core resumes under a
//! generation above that of step 2, so that recovery ignores the stale state in the new core's journal.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, PartitionKey};
use cluster::controller::{ControllerContext, move_to_core};
use metadata::MetadataRecord;
use storage::shard::{PartitionHandover, QuiescedPartition};

use super::state::PartitionMover;
use crate::node::catalog::{Catalog, TRANSACTIONS_TOPIC, hosted};
use crate::node::mailbox::message::{CoreMessage, core_task};

/// The pause before retrying a failed move that the metadata has already committed.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

impl<R: Runtime> PartitionMover<R> {
    /// Queues the move of a local partition to another core, replacing any earlier request for it. If the move fails,
    /// the partition stays on this core and the cause is logged.
    pub fn move_partition(self: &Rc<Self>, key: PartitionKey, to: CoreId) {
        self.pending.borrow_mut().insert(key, to);
        if !self.is_running.replace(true) {
            self.context.runtime.spawn(self.clone().run_moves());
        }
    }

    /// Cancels the pending move of a partition. Returns `false` if there was none.
    pub(in crate::node) fn cancel_move(&self, key: PartitionKey) -> bool {
        self.pending.borrow_mut().remove(&key).is_some()
    }

    /// This core's pending moves, each with its target core.
    #[must_use]
    pub fn pending_moves(&self) -> Vec<(PartitionKey, CoreId)> {
        self.pending.borrow().iter().map(|(key, to)| (*key, *to)).collect()
    }

    async fn run_moves(self: Rc<Self>) {
        while !self.context.is_stopping() {
            let next = self.pending_moves().first().copied();
            let Some((key, to)) = next else {
                self.checkpoint_moves().await;
                if self.pending.borrow().is_empty() {
                    break;
                }
                continue;
            };
            let owner = self
                .context
                .catalog()
                .image()
                .partition(key)
                .map(|partition| self.context.node.core_of(partition));
            let is_local = self.shard.bounds(key).is_ok();
            let topic = self.context.catalog().topic_by_id(key.topic).map(|entry| entry.topic.name.clone());
            match owner {
                Some(_) if is_local && to != self.context.id => {
                    match self.transfer_partition(key, to).await {
                        Ok(()) => {
                            self.unconfirmed_targets.borrow_mut().insert(to);
                            self.context.counters.partitions_moved.add(1);
                            tracing::info!(
                                topic,
                                partition = %key,
                                from = self.context.id.0,
                                to = to.0,
                                "moved a partition to another core"
                            );
                        }
                        Err(error) => {
                            tracing::warn!(
                                topic,
                                partition = %key,
                                core = self.context.id.0,
                                %error,
                                "failed to move a partition to another core"
                            );
                        }
                    }
                }
                // The partition moved before this request arrived, so forward the request to its owner.
                Some(owner) if !is_local && owner != self.context.id => {
                    let forward = move |mover: &Rc<Self>| mover.move_partition(key, to);
                    self.context.mailbox.send(owner, CoreMessage::Run(core_task(forward)));
                }
                _ => {}
            }
            let is_assigned = |state| to != self.context.id && self.context.node.core_of(state) == to;
            if self.shard.bounds(key).is_ok()
                && self.context.catalog().image().partition(key).is_some_and(is_assigned)
            {
                // The metadata already assigns the partition to the new core, although the move failed. Retry,
                // because the partition is unavailable until it has moved.
                self.context.runtime.sleep(RETRY_BACKOFF).await;
            } else if self.is_pending(key, to) {
                self.cancel_move(key);
            }
        }
        self.is_running.set(false);
    }

    /// Moves a partition to core `to` (steps 1 to 5 in the module documentation). On failure the partition resumes on
    /// this core, and the error describes the cause.
    async fn transfer_partition(self: &Rc<Self>, key: PartitionKey, to: CoreId) -> Result<(), String> {
        // Validate first, so that a rejected move never blocks appends.
        let is_assigned = decide(&self.context.catalog(), self.context.node.cores, key, to)?.is_none();
        let (source, state) =
            self.shard.host().begin_move_out(key).await.map_err(|error| error.to_string())?;
        let target = self
            .context
            .call(self, to, move |mover| async move { mover.adopt_partition(key, state).await })
            .await;
        let assigned = match &target {
            Ok(_) => self.commit_core_assignment(key, to).await,
            Err(error) => Err(error.clone()),
        };
        match (assigned, target) {
            (Ok(()), Ok(target)) => {
                // If the metadata already named the new core, no change was applied, so drop the partition here. In
                // all other cases, applying the metadata change has dropped it.
                if is_assigned {
                    let has_left = self.shard.host().complete_move_out(key);
                    assert!(has_left, "{key} must be quiesced during its move");
                }
                self.context
                    .call(self, to, move |mover| async move { mover.shard.host().release(target) })
                    .await;
                self.shard.host().release(source);
                Ok(())
            }
            (assigned, target) => {
                if let Ok(target) = target {
                    self.context
                        .call(self, to, move |mover| async move { mover.shard.host().abort_move_in(target) })
                        .await;
                }
                self.shard.host().abort_move_out(source).await;
                assigned
            }
        }
    }

    pub(super) async fn adopt_partition(
        &self,
        key: PartitionKey,
        state: PartitionHandover,
    ) -> Result<QuiescedPartition, String> {
        let catalog = self.context.catalog();
        let entry = catalog.topic_by_id(key.topic).filter(|_| catalog.image().partition(key).is_some());
        let hosted = hosted(&self.context.node, entry.ok_or("the partition was deleted")?, key);
        self.shard.host().begin_move_in(hosted, state).await.map_err(|error| error.to_string())
    }

    /// Assigns the partition to the new core in the metadata. On success, every core has applied the change.
    async fn commit_core_assignment(self: &Rc<Self>, key: PartitionKey, to: CoreId) -> Result<(), String> {
        if !self.is_pending(key, to) {
            return Err("the move was cancelled".to_owned());
        }
        let cores = self.context.node.cores;
        let change = self.metadata.change_metadata(move |catalog| match decide(catalog, cores, key, to) {
            Ok(record) => (record.into_iter().collect(), Ok(())),
            Err(refused) => (Vec::new(), Err(refused)),
        });
        change.await.map_err(|error| error.to_string())??;
        // In a cluster, the change may be committed but not yet applied on this broker. Fail in that case; the move
        // starts again when the change is applied.
        let catalog = self.context.catalog();
        let is_applied =
            catalog.image().partition(key).is_some_and(|state| self.context.node.core_of(state) == to);
        is_applied
            .then_some(())
            .ok_or_else(|| "the metadata change has not reached this broker yet".to_owned())
    }

    /// Writes both checkpoints on every core that has received a partition since the last call (step 6 in the module
    /// documentation). After a failure, the next move or restart completes this step.
    async fn checkpoint_moves(self: &Rc<Self>) {
        let targets = self.unconfirmed_targets.borrow().clone();
        for core in targets {
            let checkpointed = self
                .context
                .call(self, core, |mover| async move { mover.shard.checkpointer().checkpoint_both().await })
                .await;
            if checkpointed != Ok(true) {
                return;
            }
        }
        self.unconfirmed_targets.borrow_mut().clear();
        self.shard.host().stop_checkpointing_moved();
    }
}

fn decide(
    catalog: &Catalog,
    cores: u16,
    key: PartitionKey,
    to: CoreId,
) -> Result<Option<MetadataRecord>, String> {
    let context = ControllerContext { image: catalog.image(), settings: catalog.broker(), cores };
    // Each core sends transaction markers over its own connections. Without a new coordinator epoch, a delayed marker
    // from the old core could end the producer's next transaction.
    let sends_markers = catalog.topic(TRANSACTIONS_TOPIC).is_some_and(|entry| entry.topic.id == key.topic);
    move_to_core(context, key, to, sends_markers).map_err(|refused| refused.message)
}
