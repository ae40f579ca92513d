//! A controlled shutdown: the broker drains its partitions, and then fences itself.
//!
//! Only a replica that has every acknowledged record takes over. If there is none, the partition stays offline until this
//! broker returns.
//!
//! A broker whose shutdown leaves no quorum also drains the partitions that it follows, and those with an ELR. Their
//! leaders can no longer record what a stopped replica lacks, and it may be elected when the cluster starts again.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Instant, PartitionKey, Signal};
use cluster::controller::{completes_fencing, shutdown_records};
use metadata::{Image, PartitionState};

use super::broker_sessions::RETRY_BACKOFF;
use super::state::BrokerLiveness;
use super::undrained::{UndrainedEpochs, UndrainedFile};
use crate::node::control::quorum::change_log::ChangeCause;

/// How long a shutdown waits for followers. With the other steps, this stays below the packaged service's stop timeout.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(20);

/// How long a shutdown waits for missing reports and for the metadata quorum.
const GIVE_UP_AFTER: Duration = DRAIN_TIME_MAX.saturating_add(Duration::from_secs(4));

/// A drain that takes longer than this is logged.
const QUIET_DRAIN_TIME_MAX: Duration = Duration::from_millis(500);

/// The time limit for fencing this broker and resigning as the active controller.
const FENCING_TIME_MAX: Duration = Duration::from_secs(2);

/// What stands between a partition and its handover.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DrainState {
    /// The partition can be given up as in a failover.
    Drained,
    Unreported,
    /// Every reachable in-sync follower lacks records.
    Lagging,
    /// No in-sync follower is reachable, and a replica that lacks records could be elected later.
    Stranded,
}

/// The outcome of an attempt to fence this broker.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fencing {
    Ended,
    /// The change failed, or is taking too long.
    Failed,
    HasMoreBatches,
    /// A partition has changed since its drain, or has only now got this broker as its leader.
    NeedsDrain,
}

impl<R: Runtime> BrokerLiveness<R> {
    /// Moves this broker's leaderships to other replicas where possible. Call it on core 0.
    pub(in crate::node) async fn controlled_shutdown(self: &Rc<Self>) {
        let has_others = self.context.catalog().image().sessions().len() > 1;
        if !has_others {
            return;
        }

        self.is_shutting_down.set(true);
        let began = self.context.monotonic();
        loop {
            self.drain_own_partitions(began).await;
            match self.leave_cluster(began).await {
                Fencing::Ended => return,
                Fencing::Failed if !self.has_records_at_risk() => return,
                Fencing::Failed if !self.may_retry_fencing(began) => break,
                Fencing::Failed => self.context.runtime.sleep(RETRY_BACKOFF).await,
                Fencing::HasMoreBatches | Fencing::NeedsDrain => {}
            }
        }

        self.record_undrained().await;
    }

    /// Whether an election could lose records if this broker exits without being fenced.
    fn has_records_at_risk(&self) -> bool {
        let catalog = self.context.catalog();
        let led = self.replicated_leaderships(catalog.image());
        let mut partitions = led.chain(self.left_without_quorum(catalog.image()));
        partitions.any(|(key, state)| self.may_elect_shorter_log(key, state))
    }

    /// The active controller knows nothing of the drain, and could elect any eligible replica.
    fn may_elect_shorter_log(&self, key: PartitionKey, state: &PartitionState) -> bool {
        let reports = self.drains.reports.borrow();
        reports.lacking(key, state).is_none_or(|lacking| lacking.iter().any(|node| state.is_eligible(*node)))
    }

    async fn record_undrained(&self) {
        let catalog = self.context.catalog();
        let image = catalog.image();
        let epoch_of = |(key, state): (PartitionKey, &PartitionState)| (key, state.leader_epoch);

        let led =
            self.replicated_leaderships(image).filter(|(key, state)| self.may_elect_shorter_log(*key, state));
        let led: UndrainedEpochs = led.map(epoch_of).collect();
        if !led.is_empty() {
            tracing::warn!(
                "stopping without the metadata quorum, although other replicas may lack records that were acknowledged \
                 with acks=1; start this broker before the others"
            );

            let mut epochs = self.context.node.undrained.clone();
            epochs.retain(|key, _| image.partition(*key).is_some());
            epochs.extend(led);
            self.save_undrained(UndrainedFile::Led, epochs).await;
        }

        let is_lagging = |(key, state): &(PartitionKey, &PartitionState)| {
            let reports = self.drains.reports.borrow();
            reports.lacking(*key, state).is_some_and(|lacking| lacking.contains(&self.context.node.id))
        };
        let partitions = image.topics().flat_map(|topic| topic.keyed());
        let followed: UndrainedEpochs = partitions.filter(is_lagging).map(epoch_of).collect();
        if !followed.is_empty() {
            self.save_undrained(UndrainedFile::Followed, followed).await;
        }
    }

    async fn save_undrained(&self, file: UndrainedFile, epochs: UndrainedEpochs) {
        if let Err(error) = file.write(&self.disk, epochs).await {
            tracing::error!(%error, "failed to record the undrained partitions; an election may truncate acks=1 records");
        }
    }

    /// The last broker of a cluster that is being stopped cannot get a quorum.
    fn may_retry_fencing(&self, began: Instant) -> bool {
        !self.peers.connected().is_empty() && self.context.monotonic().since(began) < GIVE_UP_AFTER
    }

    async fn drain_own_partitions(self: &Rc<Self>, began: Instant) {
        let mut has_logged = false;
        loop {
            let catalog = self.context.catalog();
            let led = self.replicated_leaderships(catalog.image());
            let keys = led.chain(self.left_without_quorum(catalog.image())).map(|(key, _)| key).collect();
            drop(catalog);

            self.drain_round(keys).await;
            if !self.must_drain(self.context.catalog().image(), began) {
                return;
            }

            let is_long = self.context.monotonic().since(began) > QUIET_DRAIN_TIME_MAX;
            if is_long && !std::mem::replace(&mut has_logged, true) {
                tracing::info!(
                    "waiting for followers to replicate the records that were acknowledged with acks=1"
                );
            }
        }
    }

    fn replicated_leaderships<'a>(
        &self,
        image: &'a Image,
    ) -> impl Iterator<Item = (PartitionKey, &'a PartitionState)> + use<'a, R> {
        let own = Some(self.context.node.id);
        let partitions = image.topics().flat_map(|topic| topic.keyed());
        partitions.filter(move |(_, state)| state.leader == own && state.replicas.len() > 1)
    }

    /// If this shutdown leaves no quorum, the other brokers' partitions that will have a stopped replica to elect.
    fn left_without_quorum<'a>(&self, image: &'a Image) -> Vec<(PartitionKey, &'a PartitionState)> {
        let own = self.context.node.id;
        let stays_up = |node| node != own && image.is_live(node) && self.is_broker_available(node);
        if !self.context.node.lacks_quorum(stays_up) {
            return Vec::new();
        }

        let is_affected = |state: &PartitionState| {
            (state.isr.contains(&own) || !state.elr.is_empty()) && state.leader.is_some_and(stays_up)
        };
        image.topics().flat_map(|topic| topic.keyed()).filter(|(_, state)| is_affected(state)).collect()
    }

    /// A missing report gets some more time than the followers, because without one any follower may take over.
    fn must_drain(&self, image: &Image, began: Instant) -> bool {
        let waited = self.context.monotonic().since(began);
        let lacks_records = |(key, state): (PartitionKey, &PartitionState)| {
            let reports = self.drains.reports.borrow();
            let own = &self.context.node.id;
            reports.lacking(key, state).is_none_or(|lacking| lacking.contains(own) && state.isr.contains(own))
        };
        if waited < DRAIN_TIME_MAX && self.left_without_quorum(image).into_iter().any(lacks_records) {
            return true;
        }

        self.replicated_leaderships(image).any(|(key, state)| match self.drain_state(image, key, state) {
            DrainState::Unreported => waited < GIVE_UP_AFTER,
            DrainState::Lagging => waited < DRAIN_TIME_MAX,
            DrainState::Drained | DrainState::Stranded => false,
        })
    }

    fn drain_state(&self, image: &Image, key: PartitionKey, state: &PartitionState) -> DrainState {
        let reports = self.drains.reports.borrow();
        let Some(lacking) = reports.lacking(key, state) else { return DrainState::Unreported };
        let successors = || {
            state.isr.iter().copied().filter(|node| {
                *node != self.context.node.id
                    && image.is_replica_online(*node, state)
                    && self.is_broker_available(*node)
            })
        };

        if successors().any(|node| !lacking.contains(&node)) {
            DrainState::Drained
        } else if successors().next().is_some() {
            DrainState::Lagging
        } else if lacking.iter().any(|node| state.is_eligible(*node)) {
            DrainState::Stranded
        } else {
            DrainState::Drained
        }
    }

    /// Fences this broker and resigns as the active controller.
    async fn leave_cluster(self: &Rc<Self>, began: Instant) -> Fencing {
        // These steps may have exclusive use of the Raft voter and cannot be cancelled, so they run in a separate task that
        // can outlive the timeout.
        let outcome = Rc::new((Cell::new(Fencing::Failed), Signal::new()));
        let finished = outcome.1.wait();
        let (liveness, shared) = (self.clone(), outcome.clone());
        self.context.runtime.spawn(async move {
            let fencing = liveness.fence_self(began).await;
            if fencing != Fencing::NeedsDrain {
                let _ = liveness.quorum.with_voter(|voter| voter.transfer_leadership()).await;
                liveness.quorum.flush_progress().await;
            }
            shared.0.set(fencing);
            shared.1.notify();
        });

        self.context.wait_at_most(FENCING_TIME_MAX, finished).await;
        outcome.0.get()
    }

    async fn fence_self(self: &Rc<Self>, began: Instant) -> Fencing {
        let own = self.context.node.id;
        let Some(incarnation) = self.context.catalog().image().incarnation(own) else {
            return Fencing::Ended;
        };

        loop {
            let change = self.quorum.commit_change(ChangeCause::Shutdown(own), |catalog| {
                let image = catalog.image();
                if self.must_drain(image, began) {
                    return (Vec::new(), (Fencing::NeedsDrain, 0));
                }

                let is_reachable = |node| self.is_broker_available(node);
                let records =
                    shutdown_records(image, own, incarnation, is_reachable, &self.drains.reports.borrow());
                let fencing =
                    if completes_fencing(&records) { Fencing::Ended } else { Fencing::HasMoreBatches };
                (records, (fencing, self.count_undrained(image)))
            });

            let (fencing, undrained) = change.await.unwrap_or_else(|error| {
                if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
                    tracing::warn!(suppressed, "failed to hand over this broker's partitions: {error}");
                }
                (Fencing::Failed, 0)
            });
            if undrained > 0 {
                tracing::warn!(
                    partitions = undrained,
                    "partitions stay offline until this broker returns, because no other replica has their acks=1 records"
                );
            }
            if fencing != Fencing::HasMoreBatches {
                return fencing;
            }
        }
    }

    fn count_undrained(&self, image: &Image) -> usize {
        let states =
            self.replicated_leaderships(image).map(|(key, state)| self.drain_state(image, key, state));
        states.filter(|state| matches!(state, DrainState::Lagging | DrainState::Stranded)).count()
    }
}
