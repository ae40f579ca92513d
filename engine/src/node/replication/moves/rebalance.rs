//! Keeps the cores of each log directory evenly loaded, by moving one replica at a time while the broker is running.
//!
//! Nothing is stored: the plan follows from the metadata, so a restart just leads to a new plan. A running broker
//! completes each plan before it makes the next. Moves often come in pairs, and while one of a pair is postponed, new
//! plans could undo and repeat the other without end. A stalled plan is replaced only if another change affects the
//! balance.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, PartitionKey};
use cluster::controller::{CoreRebalance, is_even_after_deletions, may_unbalance_cores};
use metadata::{Image, Partition};
use storage::shard::SpaceLevel;

use super::run::{BACKOFF_MAX, BACKOFF_MIN, CoreMoveError};
use super::state::PartitionMover;
use crate::node::control::quorum::change_log::ChangeCause;

/// How often the metadata is checked for changes that affect the balance.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The pause after each move, which leaves the quorum and the disk free for other work.
const MOVE_PAUSE: Duration = Duration::from_millis(20);

/// The pause after a failure to commit corrected core numbers.
const CORRECTION_BACKOFF: Duration = Duration::from_millis(100);

/// The most corrections in one metadata change.
const CORRECTIONS_MAX: usize = 1000;

impl<R: Runtime> PartitionMover<R> {
    /// Commits the actual core of each replica for which the metadata names another, so that its leader can reach it.
    /// Runs on core 0 until its task is cancelled.
    pub(in crate::node) async fn correct_core_numbers(self: Rc<Self>) {
        loop {
            let (metadata_applied, node) = (self.context.metadata_applied.wait(), self.context.node.clone());
            if node.ownership.corrections(self.context.catalog().image(), 1).is_empty() {
                metadata_applied.await;
                continue;
            }
            let change = self.metadata.change_metadata_confirmed(ChangeCause::Requested, move |catalog| {
                (node.ownership.corrections(catalog.image(), CORRECTIONS_MAX), ())
            });
            if let Err(error) = change.await {
                if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
                    tracing::warn!(%error, suppressed, "failed to record the cores of local replicas; retrying");
                }
                self.context.runtime.sleep(CORRECTION_BACKOFF).await;
            }
        }
    }

    /// Rebalances the cores after startup, and after each change that may have unbalanced them. Runs on core 0 until
    /// the broker stops.
    pub(in crate::node) async fn rebalance_cores(self: Rc<Self>) {
        let node = &self.context.node;
        // An operator can place sole replicas through a core-direct listener. That placement is kept, unless the broker
        // starts with an unused core.
        let mut moves_sole_replicas = node.direct.is_none() || self.has_unused_core();
        let mut balanced = None::<Image>;
        loop {
            self.context.runtime.sleep_until_tick(CHECK_INTERVAL).await;
            if self.context.is_stopping() {
                return;
            }
            let image = self.context.catalog().image().clone();
            let is_balanced = balanced.take().is_some_and(|old| {
                let directories = node.log_dirs.iter().map(|dir| (dir.id, dir.cores));
                !may_unbalance_cores(&old, &image, node.id)
                    || is_even_after_deletions(&old, &image, node.id, directories)
            });
            let moves = if is_balanced { Vec::new() } else { self.plan(&image, moves_sole_replicas).await };
            if moves.is_empty() {
                (balanced, moves_sole_replicas) = (Some(image), node.direct.is_none());
            } else {
                self.complete_plan(&image, moves).await;
            }
        }
    }

    /// Retries the moves that were planned for the metadata `planned`, until each is done or obsolete.
    async fn complete_plan(self: &Rc<Self>, planned: &Image, mut moves: Vec<(PartitionKey, CoreId)>) {
        let (node, mut pause) = (&self.context.node, BACKOFF_MIN);
        let is_unchanged = |(old, new): (&Partition, &Partition)| {
            old.replicas == new.replicas
                && old.directory_on(node.id, &[]) == new.directory_on(node.id, &[])
                && node.core_of(old) == node.core_of(new)
        };
        let mut at_last_progress = planned.clone();
        while !self.context.is_stopping() {
            let count_before = moves.len();
            let attempted = self.execute(&moves).await;
            // A move that always times out must not block the others.
            moves.rotate_left(attempted);
            moves.retain(|&(key, _)| {
                let catalog = self.context.catalog();
                planned.partition(key).zip(catalog.image().partition(key)).is_some_and(is_unchanged)
            });
            if moves.is_empty() {
                return;
            }

            let image = self.context.catalog().image().clone();
            if moves.len() < count_before {
                (at_last_progress, pause) = (image, BACKOFF_MIN);
            } else if pause == BACKOFF_MAX && may_unbalance_cores(&at_last_progress, &image, node.id) {
                return;
            }

            self.context.runtime.sleep(pause).await;
            pause = (pause * 2).min(BACKOFF_MAX);
        }
    }

    fn has_unused_core(&self) -> bool {
        let (catalog, node) = (self.context.catalog(), &self.context.node);
        let partitions = catalog.image().topics().flat_map(|topic| &topic.partitions);
        let cores: Vec<_> =
            partitions.filter(|state| node.has_replica(state)).map(|state| node.core_of(state)).collect();
        cores.iter().collect::<BTreeSet<_>>().len() < cores.len().min(node.cores.into())
    }

    /// Returns the replicas to move, each with its new core.
    async fn plan(&self, image: &Image, moves_sole_replicas: bool) -> Vec<(PartitionKey, CoreId)> {
        let (context, mut moves) = (&self.context, Vec::new());
        let node = &context.node;
        for dir in node.log_dirs.iter().filter(|dir| dir.cores > 1) {
            let mut plan = CoreRebalance::new(image, node.id, dir.id, dir.cores);
            for topic in image.topics() {
                self.paced(|| plan.add_topic(topic, |state| moves_sole_replicas || state.replicas.len() > 1))
                    .await;
            }
            while self.paced(|| plan.step()).await {}
            let mut topics = plan.into_moves();
            while let Some(of_topic) = self.paced(|| topics.next()).await {
                let locate = |(key, number)| Some((key, node.log_dirs.core_in(dir.id, number)?));
                moves.extend(of_topic.into_iter().filter_map(locate));
            }
        }
        // Brokers often plan to move the same partitions, and only one of two simultaneous moves of a partition
        // succeeds. Each broker therefore starts with the partitions that it leads.
        moves.sort_by_cached_key(|(key, _)| {
            image.partition(*key).and_then(|state| state.replicas.iter().position(|other| *other == node.id))
        });
        moves
    }

    async fn paced<T>(&self, step: impl FnOnce() -> T) -> T {
        let work = self.context.begin_work();
        let result = step();
        self.context.end_work(work).await;
        result
    }

    /// Attempts the moves in order, and returns how many it attempted. It stops after a move that has paused producers in
    /// vain, because the next ones would probably pause the same connections again.
    async fn execute(self: &Rc<Self>, moves: &[(PartitionKey, CoreId)]) -> usize {
        let (mut sources, mut last_error, mut attempted) = (BTreeSet::new(), None, 0);
        for &(key, to) in moves {
            if self.context.is_stopping() || matches!(last_error, Some(CoreMoveError::TimedOut(_))) {
                break;
            }
            attempted += 1;

            let Some(source) = self.paced(|| self.source_if_movable(key)).await else { continue };
            let transfer = move |mover: Rc<Self>| async move {
                // Copying a backlog now would take disk bandwidth from the producers that caused it.
                if mover.shard.host().has_overload_backlog(key) {
                    return Err(CoreMoveError::NotReady("the replica has a journal backlog"));
                }
                if mover.shard.space().space_level() != SpaceLevel::Plenty {
                    return Err(CoreMoveError::NotReady("the disk is low on space"));
                }
                mover.transfer_partition(key, to, || !mover.context.is_stopping()).await
            };
            match self.context.call(self, source, transfer).await {
                Ok(()) => sources.extend([source]),
                Err(error) => last_error = Some(error),
            }
            self.context.runtime.sleep(MOVE_PAUSE).await;
        }

        if let Some(error) = last_error {
            tracing::info!(%error, "postponed some of the moves that rebalance the cores");
        }
        if !self.context.is_stopping() {
            self.checkpoint_moves(&Vec::from_iter(sources)).await;
        }
        attempted
    }

    /// Returns the core of a replica, unless a move would disturb its partition's recovery. The new leader epoch would
    /// restart the segment copy of a follower that is catching up. Below `min.insync.replicas`, it would also make
    /// ListOffsets and coordinators wait until the ISR has recovered.
    fn source_if_movable(&self, key: PartitionKey) -> Option<CoreId> {
        let (catalog, node) = (self.context.catalog(), &self.context.node);
        let (image, state) = (catalog.image(), catalog.image().partition(key)?);
        let is_settled = state.leader.is_some()
            && state.reassignment.is_none()
            && state.isr.contains(&node.id)
            && state.isr.len() == state.replicas.len();
        let is_healthy = !node.has_peers(image) || image.is_replica_healthy(node.id, state);
        (is_settled && is_healthy).then(|| node.core_of(state))
    }
}
