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
//! generation above that of step 2, so that recovery ignores the stale state in the new core's journal. If step 3
//! is committed after that, `core_ownership` reverts it.

use std::collections::BTreeSet;
use std::rc::Rc;

use base::io::Runtime;
use base::{CoreId, PartitionKey};
use cluster::controller::{ControllerContext, move_to_core};
use metadata::{MetadataRecord, Partition};
use storage::shard::{PartitionHandover, QuiescedPartition};

use super::state::PartitionMover;
use crate::node::catalog::{Catalog, TRANSACTIONS_TOPIC, hosted};
use crate::node::core_ownership::MoveClaim;
use crate::node::mailbox::message::{CoreMessage, core_task};
use crate::node::quorum::change_log::ChangeCause;

/// A validated move to core `to`, which has the core number `number` in the replica's log directory.
#[derive(Clone, Copy)]
struct CoreMove {
    key: PartitionKey,
    to: CoreId,
    number: CoreId,
    partition_epoch: i32,
}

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
                self.checkpoint_moves(&[self.context.id]).await;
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
            match owner {
                Some(owner) if owner == self.context.id && to != owner => {
                    if let Err(error) = self.transfer_partition(key, to, || self.is_pending(key, to)).await {
                        tracing::warn!(
                            topic = self.context.topic_name(key),
                            partition = %key,
                            core = self.context.id.0,
                            %error,
                            "failed to move a partition to another core"
                        );
                    }
                }
                // The partition moved before this request arrived, so forward the request to its owner.
                Some(owner) if owner != self.context.id => {
                    let forward = move |mover: &Rc<Self>| mover.move_partition(key, to);
                    self.context.mailbox.send(owner, CoreMessage::Run(core_task(forward)));
                }
                _ => {}
            }
            if self.is_pending(key, to) {
                self.cancel_move(key);
            }
        }
        self.is_running.set(false);
    }

    /// Moves a partition to core `to` (steps 1 to 5 in the module documentation). On failure the partition resumes on
    /// this core, and the error describes the cause. The move is cancelled if `is_wanted` returns false before step 3.
    pub(super) async fn transfer_partition(
        self: &Rc<Self>,
        key: PartitionKey,
        to: CoreId,
        is_wanted: impl Fn() -> bool,
    ) -> Result<(), String> {
        let claim = self.context.node.ownership.claim(key).ok_or("another move of the replica is running")?;
        let planned = self.validate_move(key, to).await?;
        self.leaving.borrow_mut().insert(key);
        let result = self.hand_over(&claim, planned, is_wanted).await;
        self.leaving.borrow_mut().remove(&key);
        result?;
        self.unconfirmed.borrow_mut().insert(key, to);
        self.completed.set(self.completed.get() + 1);
        self.context.counters.partitions_moved.add(1);
        tracing::info!(
            topic = self.context.topic_name(key),
            partition = %key,
            from = self.context.id.0,
            to = to.0,
            "moved a partition to another core"
        );
        Ok(())
    }

    /// Rejects a move that cannot succeed, before it blocks any appends.
    async fn validate_move(self: &Rc<Self>, key: PartitionKey, to: CoreId) -> Result<CoreMove, String> {
        let node = &self.context.node;
        if node.has_peers(self.context.catalog().image()) {
            let probe = self.metadata.change_metadata_confirmed(ChangeCause::Requested, |_| (Vec::new(), ()));
            probe.await.map_err(|error| error.to_string())?;
        }
        let catalog = self.context.catalog();
        let is_local = |state: &&Partition| node.has_replica(state) && node.core_of(state) == self.context.id;
        let old = catalog.image().partition(key).filter(is_local).ok_or("the replica has left this core")?;
        let Some(MetadataRecord::PartitionChanged { state, .. }) = decide(&catalog, node.cores, key, to)?
        else {
            return Err("the replica is already on that core".to_owned());
        };
        if node.core_of(&state) != to {
            return Err("the broker has not registered its log directories yet".to_owned());
        }
        // In every log directory, the core number selects the core that deletes earlier copies of the replica.
        for core in
            node.log_dirs.iter().filter_map(|dir| node.log_dirs.core_in(dir.id, old.core_number(node.id)))
        {
            if self.context.call(self, core, move |mover| async move { mover.is_being_removed(key) }).await {
                return Err("an earlier copy of the replica is still being removed".to_owned());
            }
        }
        Ok(CoreMove { key, to, number: state.core_number(node.id), partition_epoch: old.partition_epoch })
    }

    async fn hand_over(
        self: &Rc<Self>,
        claim: &MoveClaim<'_>,
        planned: CoreMove,
        is_wanted: impl Fn() -> bool,
    ) -> Result<(), String> {
        let CoreMove { key, to, .. } = planned;
        let (source, state) =
            self.shard.host().begin_move_out(key).await.map_err(|error| error.to_string())?;
        let target = self
            .context
            .call(self, to, move |mover| async move { mover.adopt_partition(key, state).await })
            .await;
        let assigned = match &target {
            Ok(_) if is_wanted() => self.commit_core_assignment(claim, planned).await,
            Ok(_) => Err("the move was cancelled".to_owned()),
            Err(error) => Err(error.clone()),
        };
        let has_moved = assigned.is_ok();
        if let Ok(target) = target {
            let finish = move |mover: Rc<Self>| async move {
                if has_moved {
                    mover.shard.host().release(target)
                } else {
                    mover.shard.host().abort_move_in(target)
                }
            };
            self.context.call(self, to, finish).await;
        }
        if has_moved {
            self.shard.host().release(source);
        } else {
            self.shard.host().abort_move_out(source).await;
        }
        assigned
    }

    /// Drops a replica that the metadata has assigned to its new core (step 4 in the module documentation). `old` is
    /// the partition's previous state.
    pub(in crate::node) fn leave_core(&self, key: PartitionKey, old: &Partition) {
        if old.replicas.len() > 1 {
            // Fail the produce requests that still wait for followers. Dropping the partition would acknowledge them.
            self.replicas.step_down(key, old.leader_epoch);
        }
        let has_left = self.shard.host().complete_move_out(key);
        assert!(has_left, "{key} must be quiesced during its move");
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
    async fn commit_core_assignment(&self, claim: &MoveClaim<'_>, planned: CoreMove) -> Result<(), String> {
        const CHANGED: &str = "the partition changed during the move";
        let (CoreMove { key, to, number, partition_epoch }, cores) = (planned, self.context.node.cores);
        claim.allow_transfer(number, partition_epoch);
        let change = self.metadata.change_metadata_confirmed(ChangeCause::Requested, move |catalog| {
            // An election or reassignment may have invalidated the state that the new core received.
            if catalog.image().partition(key).is_none_or(|state| state.partition_epoch != partition_epoch) {
                return (Vec::new(), Err(CHANGED.to_owned()));
            }
            match decide(catalog, cores, key, to) {
                Ok(record) => (record.into_iter().collect(), Ok(())),
                Err(refused) => (Vec::new(), Err(refused)),
            }
        });
        let outcome = change.await;
        let Some(index) = claim.settle() else {
            outcome.map_err(|error| error.to_string())??;
            return Err(CHANGED.to_owned());
        };
        self.metadata.until_applied(index).await;
        Ok(())
    }

    /// Writes both checkpoints on every core that has received a partition from one of the `sources` (step 6 in the
    /// module documentation). After a failure, the next move or restart completes this step.
    pub(super) async fn checkpoint_moves(self: &Rc<Self>, sources: &[CoreId]) {
        let mut moves = Vec::new();
        for &source in sources {
            let list = |mover: Rc<Self>| async move { mover.unconfirmed.borrow().clone() };
            moves.push((source, self.context.call(self, source, list).await));
        }
        for core in moves.iter().flat_map(|(_, moved)| moved.values().copied()).collect::<BTreeSet<_>>() {
            let checkpoint = |mover: Rc<Self>| async move {
                !mover.context.is_stopping() && mover.shard.checkpointer().checkpoint_both().await == Ok(true)
            };
            if !self.context.call(self, core, checkpoint).await {
                return;
            }
        }
        for (source, moved) in moves {
            let confirm = move |mover: Rc<Self>| async move {
                if *mover.unconfirmed.borrow() == moved && mover.leaving.borrow().is_empty() {
                    mover.unconfirmed.borrow_mut().clear();
                    mover.shard.host().stop_checkpointing_moved();
                }
            };
            self.context.call(self, source, confirm).await;
        }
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
    // A new epoch also fences the uploads that the old core still has in flight.
    let uploads = catalog.image().remote().generation(key.topic).is_some();
    move_to_core(context, key, to, sends_markers || uploads).map_err(|refused| refused.message)
}
