//! Moves a partition to another core of the same log directory.
//!
//! | step | owner after a crash that follows the step |
//! |---|---|
//! | 1. Produce requests wait; the old core commits the earlier ones and flushes its segments | the old core |
//! | 2. The new core journals its state under the next generation | the old core; both states are equal |
//! | 3. The metadata assigns it to the new core | the new core; startup transfers it |
//! | 4. All cores apply that change; the old core drops it and gets no more requests | the new core |
//! | 5. The new core accepts appends, and the waiting requests proceed | the new core, which has the higher generation |
//! | 6. Both checkpoints of the new core include it, so the old core's can omit it | the new core |
//!
//! The partition is not modified until after step 4. Two cores therefore never write the same files, and no reader sees
//! a log end that another core has already passed. If one of steps 1 to 3 fails, the old core resumes under a
//! generation above that of step 2, so that recovery ignores the stale state in the new core's journal. If step 3
//! is committed after that, `core_ownership` reverts it. Steps that exceed the limits in `pause` count as failed, and
//! the move is retried later.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, Instant, PartitionKey};
use cluster::controller::{ControllerContext, move_to_core};
use futures_util::FutureExt;
use futures_util::future::join;
use metadata::{MetadataRecord, Partition};
use storage::shard::{PartitionHandover, QuiesceError, QuiescedPartition};

use super::pause::{PAUSE_TIME_MAX, STEP_TIME_MAX};
use super::state::{PartitionMover, PendingMove};
use crate::node::context::catalog::{Catalog, TRANSACTIONS_TOPIC, hosted};
use crate::node::context::core_ownership::MoveClaim;
use crate::node::context::mailbox::message::{CoreMessage, core_task};
use crate::node::control::quorum::change_log::ChangeCause;

/// The time between attempts at a postponed move doubles between these limits.
pub(super) const BACKOFF_MIN: Duration = Duration::from_secs(2);
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(32);

/// How often the queue is checked while all its moves are postponed.
const QUEUE_POLL: Duration = Duration::from_millis(100);

const PARTITION_CHANGED: &str = "the partition changed during the move";

/// Why a partition has stayed on its core.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum CoreMoveError {
    /// A temporary obstacle was found before any producer was paused.
    #[error("{0}")]
    NotReady(&'static str),
    #[error("producers would have waited too long for {0}")]
    TimedOut(&'static str),
    #[error("{0}")]
    Failed(String),
}

impl From<QuiesceError> for CoreMoveError {
    fn from(error: QuiesceError) -> Self {
        match error {
            QuiesceError::TimedOut => CoreMoveError::TimedOut("the disk"),
            error => CoreMoveError::Failed(error.to_string()),
        }
    }
}

/// A validated move to core `to`, which has the core number `number` in the replica's log directory.
#[derive(Clone, Copy)]
struct CoreMove {
    key: PartitionKey,
    to: CoreId,
    number: CoreId,
    partition_epoch: i32,
}

impl<R: Runtime> PartitionMover<R> {
    /// Queues the move of a local partition to another core, replacing any earlier request for it. A move that would
    /// pause producers for too long is retried. If it fails otherwise, the partition stays on this core and the cause is logged.
    pub fn move_partition(self: &Rc<Self>, key: PartitionKey, to: CoreId) {
        self.pending
            .borrow_mut()
            .insert(key, PendingMove { to, due: self.context.monotonic(), backoff: BACKOFF_MIN });
        if !self.is_running.replace(true) {
            self.context.runtime.spawn(self.clone().run_moves());
        }
    }

    /// Cancels the pending move of a partition. Returns `false` if there was none.
    pub(in crate::node) fn cancel_move(&self, key: PartitionKey) -> bool {
        self.pending.borrow_mut().remove(key).is_some()
    }

    /// This core's pending moves, each with its target core.
    #[must_use]
    pub fn pending_moves(&self) -> Vec<(PartitionKey, CoreId)> {
        self.pending.borrow().targets()
    }

    async fn run_moves(self: Rc<Self>) {
        while !self.context.is_stopping() {
            if let Some((key, to)) = self.next_due_move() {
                self.attempt_move(key, to).await;
                continue;
            }

            self.checkpoint_moves(&[self.context.id]).await;
            if self.pending.borrow().is_empty() {
                break;
            }
            while self.next_due_move().is_none()
                && !self.pending.borrow().is_empty()
                && !self.context.is_stopping()
            {
                self.context.runtime.sleep(QUEUE_POLL).await;
            }
        }
        self.is_running.set(false);
    }

    fn next_due_move(&self) -> Option<(PartitionKey, CoreId)> {
        let (key, next) = self.pending.borrow().earliest()?;
        (next.due <= self.context.monotonic()).then_some((key, next.to))
    }

    /// Makes one attempt at a requested move, and removes it from the queue unless it is postponed.
    async fn attempt_move(self: &Rc<Self>, key: PartitionKey, to: CoreId) {
        let owner =
            self.context.catalog().image().partition(key).map(|state| self.context.node.core_of(state));
        match owner {
            Some(owner) if owner == self.context.id && to != owner => {
                match self.transfer_partition(key, to, || self.is_pending(key, to)).await {
                    Ok(()) => {}
                    Err(CoreMoveError::Failed(error)) => tracing::warn!(
                        topic = self.context.topic_name(key),
                        partition = %key,
                        core = self.context.id.0,
                        %error,
                        "failed to move a partition to another core"
                    ),
                    Err(cause) => return self.postpone_move(key, to, &cause).await,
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

    async fn postpone_move(&self, key: PartitionKey, to: CoreId, cause: &CoreMoveError) {
        let topic = self.context.topic_name(key);
        tracing::info!(topic, partition = %key, %cause, "postponed the move of a partition to another core");

        let pending = self.pending.borrow().get(key);
        if let Some(pending) = pending.filter(|pending| pending.to == to) {
            let due = self.context.monotonic().after(pending.backoff);
            let backoff = (pending.backoff * 2).min(BACKOFF_MAX);
            self.pending.borrow_mut().insert(key, PendingMove { to, due, backoff });
        }

        // The next move would probably pause the same connections again.
        if matches!(cause, CoreMoveError::TimedOut(_)) {
            self.context.runtime.sleep(BACKOFF_MIN).await;
        }
    }

    /// Moves a partition to core `to` (steps 1 to 5 in the module documentation). On failure the partition resumes on
    /// this core, and the error describes the cause. The move is cancelled if `is_wanted` returns false before step 3.
    pub(super) async fn transfer_partition(
        self: &Rc<Self>,
        key: PartitionKey,
        to: CoreId,
        is_wanted: impl Fn() -> bool,
    ) -> Result<(), CoreMoveError> {
        if self.would_stall_coordinator(key) {
            return Err(CoreMoveError::NotReady(
                "a coordinator would have to reload on an overloaded broker",
            ));
        }

        let node = &self.context.node;
        let claim = node
            .ownership
            .claim(key)
            .ok_or(CoreMoveError::NotReady("another move of the replica is running"))?;
        if node.has_peers(self.context.catalog().image()) {
            let probe = self.metadata.change_metadata_confirmed(ChangeCause::Requested, |_| (Vec::new(), ()));
            probe.await.map_err(|_| CoreMoveError::NotReady("the metadata quorum is unavailable"))?;
        }
        let planned = self.validate_move(key, to).await.map_err(CoreMoveError::Failed)?;

        self.leaving.borrow_mut().insert(key, to);
        let result = self.hand_over(&claim, planned, is_wanted).await;
        self.leaving.borrow_mut().remove(&key);
        self.shard.host().end_copy_out(key);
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

    /// Even an abandoned move makes a coordinator reload its partition, which takes seconds on a saturated disk.
    /// A follower's move does so too, because it raises the leader epoch. The reload then waits for the leader's
    /// replication requests, even if this broker holds no producer back.
    fn would_stall_coordinator(&self, key: PartitionKey) -> bool {
        let catalog = self.context.catalog();
        if !catalog.topic_by_id(key.topic).is_some_and(|entry| entry.internal) {
            return false;
        }

        let admission = &self.context.node.admission;
        let now = self.context.monotonic();
        let leader = catalog.image().partition(key).and_then(|state| state.leader);
        admission.is_overloaded(now)
            || leader.is_some_and(|leader| admission.has_saturated_follower(leader, now))
    }

    /// Rejects a move that cannot succeed, before it blocks any appends.
    async fn validate_move(self: &Rc<Self>, key: PartitionKey, to: CoreId) -> Result<CoreMove, String> {
        let node = &self.context.node;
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
    ) -> Result<(), CoreMoveError> {
        let CoreMove { key, to, .. } = planned;
        let check_wanted = || {
            is_wanted()
                .then_some(())
                .ok_or_else(|| CoreMoveError::Failed("the move was cancelled".to_owned()))
        };

        if self.shard.host().is_repeating_compaction(key) {
            return Err(CoreMoveError::NotReady("the replica is being compacted"));
        }
        self.shard.host().prepare_move_out(key).await?;
        if !self.expects_brief_pause(key, to).await {
            return Err(CoreMoveError::NotReady("batches are taking too long to commit"));
        }
        check_wanted()?;

        let deadline = self.context.monotonic().after(PAUSE_TIME_MAX);
        let (source, state) = self.quiesce(key).await.inspect_err(|_| self.resume_producers(key))?;

        // This journal commit has no timeout, because the old core must not resume while the new one holds the files.
        let adopt = move |mover: Rc<Self>| async move { mover.adopt_partition(key, state).await };
        let adopted = self.context.call(self, to, adopt).await;
        let error = match (adopted.clone(), check_wanted()) {
            (Err(error), _) => CoreMoveError::Failed(error),
            (_, Err(cancelled)) => cancelled,
            _ if self.context.monotonic() >= deadline => CoreMoveError::TimedOut("the new core's journal"),
            (Ok(target), Ok(())) => {
                return self.switch_cores(claim, planned, (source, target), deadline).await;
            }
        };

        self.abort_move(planned, source, adopted.ok()).await;
        Err(error)
    }

    /// Steps 3 to 5 in the module documentation. Resumes the partition on this core if step 3 fails or misses `deadline`.
    async fn switch_cores(
        &self,
        claim: &MoveClaim<'_>,
        planned: CoreMove,
        (source, target): (QuiescedPartition, QuiescedPartition),
        deadline: Instant,
    ) -> Result<(), CoreMoveError> {
        claim.allow_transfer(planned.number, planned.partition_epoch);
        let mut change = self.commit_core_assignment(planned).boxed_local();
        let outcome = self.run_until(deadline, &mut change).await;

        let transfer = claim.settle();
        let resume = async {
            match transfer {
                Some(index) => self.complete_move(planned, index, source, target).await,
                None => self.abort_move(planned, source, Some(target)).await,
            }
        };

        let error = if let Some(outcome) = outcome {
            resume.await;
            CoreMoveError::Failed(outcome.err().unwrap_or_else(|| PARTITION_CHANGED.to_owned()))
        } else {
            // The change must keep running: on core 0, it holds the quorum's locks and publishes the new metadata.
            let _ = join(resume, change).await;
            CoreMoveError::TimedOut("the metadata quorum")
        };
        transfer.map(drop).ok_or(error)
    }

    /// Step 1 in the module documentation.
    async fn quiesce(
        self: &Rc<Self>,
        key: PartitionKey,
    ) -> Result<(QuiescedPartition, PartitionHandover), CoreMoveError> {
        if !self.pause_producers(key).await {
            return Err(CoreMoveError::TimedOut("earlier batches to commit"));
        }

        let timeout = async {
            self.context.runtime.sleep(STEP_TIME_MAX).await;
            self.resume_producers(key);
        };
        Ok(self.shard.host().begin_move_out_until(key, timeout.boxed_local()).await?)
    }

    /// Resumes the partition on its new core, once every core has applied the metadata up to `index`.
    async fn complete_move(
        &self,
        planned: CoreMove,
        index: u64,
        source: QuiescedPartition,
        target: QuiescedPartition,
    ) {
        self.metadata.until_applied(index).await;
        self.context.call_shard(planned.to, move |shard| async move { shard.host().release(target) }).await;
        self.shard.host().release(source);
        self.resume_producers(planned.key);
    }

    /// Resumes the partition on this core.
    async fn abort_move(
        &self,
        planned: CoreMove,
        source: QuiescedPartition,
        target: Option<QuiescedPartition>,
    ) {
        if let Some(target) = target {
            self.context
                .call_shard(planned.to, move |shard| async move { shard.host().abort_move_in(target) })
                .await;
        }
        self.shard.host().abort_move_out(source).await;
        self.resume_producers(planned.key);
    }

    /// Drops a replica that the metadata has assigned to its new core (step 4 in the module documentation). `old` is
    /// the partition's previous state.
    pub(in crate::node) fn leave_core(&self, key: PartitionKey, old: &Partition) {
        if old.replicas.len() > 1 {
            // Fail any write that still waits for followers, such as a marker. Dropping the partition would acknowledge it.
            self.replicas.step_down(key, old.leader_epoch);
        }

        // This message arrives before the one that resumes appends on the new core.
        if let Some(&to) = self.leaving.borrow().get(&key) {
            let refused = self.shard.host().refused_batches(key);
            let inherit = move |mover: &Rc<Self>| mover.shard.host().inherit_refused_batches(key, &refused);
            self.context.mailbox.send(to, CoreMessage::Run(core_task(inherit)));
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

    /// Assigns the partition to the new core in the metadata.
    async fn commit_core_assignment(&self, planned: CoreMove) -> Result<(), String> {
        let (CoreMove { key, to, partition_epoch, .. }, node) = (planned, self.context.node.clone());
        let change = self.metadata.change_metadata_confirmed(ChangeCause::Requested, move |catalog| {
            if !node.ownership.awaits_transfer(key) {
                return (Vec::new(), Err("the move was abandoned".to_owned()));
            }
            // An election or reassignment may have invalidated the state that the new core received.
            if catalog.image().partition(key).is_none_or(|state| state.partition_epoch != partition_epoch) {
                return (Vec::new(), Err(PARTITION_CHANGED.to_owned()));
            }
            match decide(catalog, node.cores, key, to) {
                Ok(record) => (record.into_iter().collect(), Ok(())),
                Err(refused) => (Vec::new(), Err(refused)),
            }
        });
        change.await.map_err(|error| error.to_string())?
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
