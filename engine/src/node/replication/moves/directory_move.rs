//! Moves replicas between this broker's log directories, one at a time.
//!
//! | step | directory after a crash that follows the step |
//! |---|---|
//! | 1. Copy the files while the replica stays online | the source; the partial copy is deleted |
//! | 2. Store a [`MoveIntent`], quiesce the replica and copy the rest | the source |
//! | 3. The destination journals the replica's state | the source |
//! | 4. The metadata assigns the destination and starts a new leader epoch | the source; startup reverts the metadata |
//! | 5. Remove the intent | the destination |
//! | 6. The destination accepts appends and writes both checkpoints | the destination |
//! | 7. Remove the source's copy | the destination |
//!
//! Neither copy changes between steps 2 and 5. The source must not resume while the outcome of step 4 is unknown,
//! because the destination would lack the new records.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::io::{DiskResult, Runtime};
use base::{Bug, CoreId, LeaderEpoch, PartitionKey, planted};
use cluster::controller::move_to_directory;
use metadata::MoveIntent;
use storage::shard::{CopyPhase, FileCopyError, QuiescedPartition, SpaceLevel};
use uuid::Uuid;

use super::abandoned_intent::remove_abandoned_intent;
use super::directory_copy::{MoveError, MoveRoute, ReplicaCopy};
use super::directory_queue::{DirectoryMoveQueue, FutureReplica};
use super::state::PartitionMover;
use crate::node::context::catalog::Catalog;
use crate::node::context::core_context::CoreContext;
use crate::node::control::quorum::change_log::ChangeCause;
use crate::node::control::quorum::client::QuorumClient;

/// Once a copy pass transfers no more than this many bytes, appends to the replica are paused for the final pass.
const CAUGHT_UP_BYTES: u64 = 32 << 20;

/// A move is abandoned after this many failed attempts.
const FAILURES_MAX: u32 = 5;

/// The pause between attempts.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// The delay before retrying the commit of a move. Appends to the replica are paused meanwhile.
const COMMIT_BACKOFF: Duration = Duration::from_millis(100);

/// Runs the broker's replica moves between log directories. It exists only on core 0.
pub(in crate::node) struct DirectoryMover<R: Runtime> {
    context: Rc<CoreContext<R>>,
    disk: R::Disk,
    metadata: Rc<QuorumClient<R>>,
    mover: Rc<PartitionMover<R>>,
    queue: DirectoryMoveQueue<R::Disk>,
}

/// The resources that an attempt must release when it ends.
#[derive(Default)]
struct AttemptResources {
    intent: Option<MoveIntent>,
    source: Option<QuiescedPartition>,
    target: Option<QuiescedPartition>,
}

impl<R: Runtime> DirectoryMover<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        disk: &R::Disk,
        metadata: &Rc<QuorumClient<R>>,
        mover: &Rc<PartitionMover<R>>,
    ) -> Rc<Self> {
        Rc::new(DirectoryMover {
            context: context.clone(),
            disk: disk.clone(),
            metadata: metadata.clone(),
            mover: mover.clone(),
            queue: DirectoryMoveQueue::new(disk.clone()),
        })
    }

    /// Durably queues moves, each given as a partition and a destination directory ID. Requesting the directory that
    /// a replica is already in cancels that replica's pending move.
    pub(in crate::node) async fn request(&self, moves: Vec<(PartitionKey, Uuid)>) -> DiskResult<()> {
        self.queue.add(moves).await
    }

    /// The queued and running moves, including some whose replica is already at the destination.
    pub(in crate::node) fn future_replicas(&self) -> BTreeMap<PartitionKey, FutureReplica> {
        self.queue.all()
    }

    /// Executes the queued moves, one at a time, until the broker stops.
    pub(in crate::node) async fn run(self: Rc<Self>) {
        if let Err(error) = self.queue.load().await {
            tracing::warn!(%error, "failed to resume the moves between log directories; request them again");
        }
        let mut previous = None;
        while !self.context.is_stopping() {
            let added = self.queue.added.wait();
            let Some((key, future)) = self.queue.next_after(previous) else {
                added.await;
                continue;
            };
            previous = Some(key);
            let result = self.attempt(key, future.directory).await;
            if result.is_err_and(|error| self.should_retry(key, future, &error)) {
                self.context.runtime.sleep(RETRY_BACKOFF).await;
            } else if let Err(error) = self.queue.remove(key, future.directory).await {
                tracing::warn!(%error, "failed to update the list of moves between log directories");
            }
        }
    }

    /// Records and logs an unsuccessful attempt to move a replica. Returns whether the move should be retried.
    fn should_retry(&self, key: PartitionKey, future: FutureReplica, error: &MoveError) -> bool {
        let is_failure = matches!(error, MoveError::Failed(_)) && !self.context.is_stopping();
        let (directory, failures) = (future.directory, future.failures + u32::from(is_failure));
        self.queue.update(key, directory, |future| {
            *future = FutureReplica { directory, failures, ..FutureReplica::default() }
        });
        let topic = self.context.topic_name(key);
        if failures == FAILURES_MAX {
            tracing::error!(
                topic,
                partition = %key,
                %error,
                "gave up moving a replica to another log directory; fix the cause and request the move again"
            );
        } else if is_failure {
            tracing::warn!(topic, partition = %key, %error, "failed to move a replica to another log directory; retrying");
        }
        failures < FAILURES_MAX
    }

    /// Returns the core that hosts this broker's replica. Returns `None` if the broker has no replica, or if the
    /// replica is already in `directory`.
    fn source_core(&self, key: PartitionKey, directory: Uuid) -> Option<CoreId> {
        let (catalog, node) = (self.context.catalog(), &self.context.node);
        let state = catalog.image().partition(key)?;
        (node.has_replica(state) && node.directory_of(state) != directory).then(|| node.core_of(state))
    }

    /// Makes one attempt to move a replica to `directory`. Also succeeds if there is nothing to move.
    async fn attempt(&self, key: PartitionKey, directory: Uuid) -> Result<(), MoveError> {
        let _claim = self.context.node.ownership.claim(key).ok_or(MoveError::Interrupted)?;
        let Some(source) = self.source_core(key, directory) else { return Ok(()) };
        let log_dirs = &self.context.node.log_dirs;
        let target = self
            .context
            .catalog()
            .image()
            .partition(key)
            .and_then(|state| log_dirs.core_in(directory, state.core_number(self.context.node.id)));
        let target = target.ok_or(FileCopyError::DestinationOffline)?;
        let route = MoveRoute { key, source, target, directory };
        self.reserve(route).await?;
        let mut held = AttemptResources::default();
        let result = self.transfer(route, &mut held).await;
        if result.is_err() {
            self.abort(route, held).await;
        } else {
            self.complete(route, held).await;
            self.context.counters.partitions_moved.add(1);
            tracing::info!(
                topic = self.context.topic_name(key),
                partition = %key,
                from = log_dirs.of_core(source).path,
                to = log_dirs.of_core(target).path,
                "moved a replica to another log directory"
            );
        }
        result
    }

    async fn reserve(&self, MoveRoute { key, source, target, .. }: MoveRoute) -> Result<(), MoveError> {
        let reserve_target = move |mover: Rc<PartitionMover<R>>| async move {
            if mover.shard.is_offline() {
                return Err(FileCopyError::DestinationOffline.into());
            }
            if mover.shard.space().space_level() != SpaceLevel::Plenty {
                return Err(FileCopyError::NoSpace.into());
            }
            if !mover.clear_destination(key).await? {
                return Err(MoveError::Interrupted);
            }
            mover.reserve(key);
            Ok(())
        };
        self.context.call(&self.mover, target, reserve_target).await?;
        self.context.call(&self.mover, source, move |mover| async move { mover.reserve(key) }).await;
        Ok(())
    }

    /// Copies the replica and assigns it to the destination in the metadata (steps 1 to 4 in the module
    /// documentation). An error guarantees that the assignment was not committed and never will be.
    async fn transfer(&self, route: MoveRoute, held: &mut AttemptResources) -> Result<(), MoveError> {
        let MoveRoute { key, source, target, .. } = route;
        let mut copy = ReplicaCopy::begin(&self.context, &self.queue, route).await?;
        self.catch_up(&mut copy).await?;
        let intent =
            MoveIntent::new(self.context.runtime.random_id(), self.context.node.log_dirs.of_core(source).id);
        held.intent = Some(intent);
        self.context.node.latest_move.store(intent.id, Ordering::Release);
        if !planted(Bug::MoveWithoutIntent) {
            intent.store(&self.disk).await?;
        }

        let quiesce = self.context.call(&self.mover, source, move |mover| async move {
            // Continue even if some batches are still uncommitted. Their producers retry, which costs less than
            // another copy of the replica.
            mover.pause_producers(key).await;
            mover.shard.host().begin_move_out(key).await
        });
        let (quiesced, handover) = quiesce.await.map_err(FileCopyError::from)?;
        held.source = Some(quiesced);
        if !planted(Bug::MoveWithoutLastPass) {
            copy.run_pass(CopyPhase::Quiesced).await?;
        }
        let epoch = handover.leader_epoch();
        let adopt = self.context.call(&self.mover, target, move |mover| async move {
            mover.adopt_partition(key, handover).await
        });
        held.target = Some(adopt.await.map_err(MoveError::Failed)?);
        self.commit_assignment(route, intent, epoch).await
    }

    /// Runs copy passes until little data remains and the metadata quorum is reachable, so that appends are paused
    /// only briefly afterwards.
    async fn catch_up(&self, copy: &mut ReplicaCopy<'_, R>) -> Result<(), MoveError> {
        loop {
            while copy.run_pass(CopyPhase::Online).await? > CAUGHT_UP_BYTES {}
            if self
                .metadata
                .change_metadata_confirmed(ChangeCause::Requested, |_| (Vec::new(), ()))
                .await
                .is_ok()
            {
                return Ok(());
            }
            self.context.runtime.sleep(RETRY_BACKOFF).await;
        }
    }

    /// Commits the replica's new log directory to the metadata. Retries until every core has applied the change, or
    /// the active controller has confirmed that the change is refused.
    async fn commit_assignment(
        &self,
        route: MoveRoute,
        intent: MoveIntent,
        epoch: LeaderEpoch,
    ) -> Result<(), MoveError> {
        let (MoveRoute { key, directory, target, .. }, node) = (route, self.context.node.clone());
        let decide = move |catalog: &Catalog| {
            let image = catalog.image();
            // Abort the move if the leader epoch has changed, because an election may have invalidated the high
            // watermark that was handed to the destination core.
            let is_unchanged = image.partition(key).is_some_and(|state| {
                state.leader_epoch == epoch
                    && node.log_dirs.core_in(directory, state.core_number(node.id)) == Some(target)
            });
            match move_to_directory(image, node.id, key, directory, intent) {
                Ok(Some(_)) if !is_unchanged => (Vec::new(), Err(MoveError::Interrupted)),
                Ok(record) => (record.into_iter().collect(), Ok(())),
                Err(refused) => (Vec::new(), Err(MoveError::Failed(refused.message))),
            }
        };
        loop {
            match self.metadata.change_metadata_confirmed(ChangeCause::Requested, decide.clone()).await {
                Ok(outcome) => return outcome,
                Err(error) => self.back_off_quiesced(key, &error).await,
            }
        }
    }

    async fn back_off_quiesced(&self, key: PartitionKey, error: &dyn std::error::Error) {
        if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
            tracing::warn!(
                topic = self.context.topic_name(key),
                partition = %key,
                %error,
                suppressed,
                "failed to commit a move between log directories; the replica rejects appends until a retry succeeds"
            );
        }
        self.context.runtime.sleep(COMMIT_BACKOFF).await;
    }

    /// Finishes a move that the metadata has committed: resumes appends at the destination and removes the source's
    /// copy (steps 5 to 7 in the module documentation).
    async fn complete(&self, MoveRoute { key, source, target, .. }: MoveRoute, held: AttemptResources) {
        while let Some(intent) = held.intent
            && let Err(error) = intent.remove(&self.disk).await
        {
            self.back_off_quiesced(key, &error).await;
        }

        let refused = self
            .context
            .call_shard(source, move |shard| async move { shard.host().refused_batches(key) })
            .await;
        self.context
            .call_shard(
                target,
                move |shard| async move { shard.host().inherit_refused_batches(key, &refused) },
            )
            .await;
        self.end_reservation(target, key, held.target, true).await;
        self.resume_producers(source, key).await;

        let checkpoint = move |mover: Rc<PartitionMover<R>>| async move {
            // A failed checkpoint can be ignored: the replica's state is already in the journal, and the shard
            // reports the error.
            if !mover.context.is_stopping() {
                let _ = mover.shard.checkpointer().checkpoint_both().await;
            }
        };
        self.context.call(&self.mover, target, checkpoint).await;
        self.end_reservation(source, key, held.source, false).await;
    }

    async fn abort(&self, MoveRoute { key, source, target, .. }: MoveRoute, held: AttemptResources) {
        self.end_reservation(source, key, held.source, true).await;
        self.resume_producers(source, key).await;

        self.end_reservation(target, key, held.target, false).await;
        if let Some(intent) = held.intent {
            remove_abandoned_intent(&self.context, &self.disk, intent).await;
        }
    }

    async fn resume_producers(&self, source: CoreId, key: PartitionKey) {
        self.context.call(&self.mover, source, move |mover| async move { mover.resume_producers(key) }).await;
    }

    async fn end_reservation(
        &self,
        core: CoreId,
        key: PartitionKey,
        quiesced: Option<QuiescedPartition>,
        is_current: bool,
    ) {
        self.context
            .call(
                &self.mover,
                core,
                move |mover| async move { mover.end_reservation(key, quiesced, is_current) },
            )
            .await;
    }
}
