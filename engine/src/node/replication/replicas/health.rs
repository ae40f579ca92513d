//! Decides whether each follower of a partition is fit for its ISR, and how long it may lag.
//!
//! The signals are the brokers' reports about their own disks, and the [verdicts](cluster::flow::FollowerHealth) of the
//! leaders, for which this module samples the streams.

use std::time::Duration;

use base::io::Runtime;
use base::{Bug, Instant, NodeId, PartitionKey, planted};
use cluster::controller::is_in_maintenance;
use cluster::flow::{Probation, responding_lag_max};
use cluster::replica::{Fitness, LeaderState};
use metadata::DirectoryHealth;
use smallvec::SmallVec;
use uuid::Uuid;

use super::state::ReplicaManager;
use super::stream_state::StreamKind;

type UnfitReplicas = SmallVec<[(NodeId, Fitness); 2]>;

/// The replicas of one partition that get another treatment than the usual one.
pub(super) struct FollowerStanding {
    unfit: UnfitReplicas,
    offline: SmallVec<[NodeId; 2]>,
    /// The followers that have lagged for `lag_max`, but keep responding.
    responding: SmallVec<[NodeId; 2]>,
    lag_max: Duration,
    responding_lag_max: Duration,
}

impl FollowerStanding {
    pub(super) fn fitness(&self, node: NodeId) -> Fitness {
        if self.offline.contains(&node) {
            return Fitness::Offline;
        }
        self.unfit.iter().find(|(unfit, _)| *unfit == node).map_or(Fitness::Fit, |(_, fitness)| *fitness)
    }

    /// Removing a follower that keeps responding would only pass the overload to the next one.
    pub(super) fn lag_max(&self, node: NodeId) -> Duration {
        if self.responding.contains(&node) { self.responding_lag_max } else { self.lag_max }
    }
}

impl<R: Runtime> ReplicaManager<R> {
    /// Marks a broker as slow or hung until the given time.
    pub(crate) fn note_slow(&self, node: NodeId, fitness: Fitness, until: Instant) {
        if self.reported_fitness(node, self.context.monotonic()) != fitness {
            self.check_idle_partitions_soon();
        }
        self.reports.slow.borrow_mut().insert(node, (fitness, until));
        if fitness == Fitness::Hung {
            self.reports.hung_probations.borrow_mut().entry(node).or_default();
        }
    }

    /// Whether a broker has a hung shard or a slow disk, or is far slower than other followers.
    pub fn is_slow(&self, node: NodeId, now: Instant) -> bool {
        self.reported_fitness(node, now) != Fitness::Fit
    }

    fn reported_fitness(&self, node: NodeId, now: Instant) -> Fitness {
        match self.reports.slow.borrow().get(&node) {
            Some((fitness, until)) if now < *until => *fitness,
            _ => Fitness::Fit,
        }
    }

    /// Whether a broker is on probation after a full disk or a hung shard.
    pub fn is_on_probation(&self, node: NodeId) -> bool {
        let full = self.reports.full_probations.borrow();
        self.was_recently_hung(node)
            || full.iter().any(|((broker, _), probation)| *broker == node && probation.is_sick())
    }

    fn was_recently_hung(&self, node: NodeId) -> bool {
        self.reports.hung_probations.borrow().get(&node).is_some_and(Probation::is_sick)
    }

    fn was_recently_full(&self, node: NodeId, directory: Uuid) -> bool {
        self.reports.full_probations.borrow().get(&(node, directory)).is_some_and(Probation::is_sick)
            && !planted(Bug::ForgetFullDisk)
    }

    /// Adds the state of this core's streams to the broker's samples.
    pub(super) fn sample_followers(&self, now: Instant) {
        for (&((node, _), _), stream) in self.streams.borrow().iter() {
            self.admission.add_to_sample(node, |sample| {
                stream.add_to_sample(sample, now);

                // Producers are not paced for a follower that may not join.
                sample.is_catching_up &= !self.is_slow(node, now);
                sample.is_on_probation = self.is_on_probation(node);
            });
        }
        self.admission.exchange_samples(now);
    }

    /// Call this once per tick, before [`Self::follower_standing`].
    pub(super) fn refresh_reports(&self, now: Instant) {
        let mut has_probation = false;
        for (&(node, directory), probation) in self.reports.full_probations.borrow_mut().iter_mut() {
            let is_full = self.is_full(node, directory);
            has_probation |= probation.observe(now, is_full, is_full);
        }
        for (&node, probation) in self.reports.hung_probations.borrow_mut().iter_mut() {
            let is_hung = self.reported_fitness(node, now) == Fitness::Hung;
            has_probation |= probation.observe(now, is_hung, is_hung);
        }

        let catalog = self.context.catalog();
        let mut directories =
            catalog.image().brokers().flat_map(|(node, _)| catalog.image().directories(node));

        self.reports.has_any.set(
            self.reports.slow.borrow().values().any(|(_, until)| now < *until)
                || has_probation
                || directories.any(|directory| directory.health == DirectoryHealth::Degraded),
        );
    }

    pub(super) fn follower_standing(
        &self,
        key: PartitionKey,
        leader: &LeaderState,
        now: Instant,
    ) -> FollowerStanding {
        let lag_max = self.context.node.settings.liveness.replica_lag_max;
        let is_responding = |peer| {
            let streams = self.streams.borrow();
            let stream = streams.get(&(peer, StreamKind::of(leader)));
            let is_connected = self.peers.connection(peer) != 0;
            stream.is_some_and(|stream| !stream.is_silent(lag_max, is_connected, now))
                && !planted(Bug::ExpelRespondingFollower)
                || planted(Bug::WaitForSilentFollower)
        };
        let responding = leader.overdue_followers(now, lag_max).filter(|peer| is_responding(*peer));

        let unfit =
            if self.reports.has_any.get() { self.unfit_replicas(key, leader, now) } else { SmallVec::new() };

        // A leader can only hand over to an in-sync follower. Followers may never get past a corrupt range, though.
        let is_draining = self.is_draining(key)
            && !self.shard.replica_log().is_quarantined(key)
            && !planted(Bug::ExpelSuccessors);
        let responding_lag_max = if is_draining { Duration::MAX } else { responding_lag_max(lag_max) };
        FollowerStanding {
            unfit,
            offline: self.offline_followers(key, leader),
            responding: responding.map(|(node, _)| node).collect(),
            lag_max,
            responding_lag_max,
        }
    }

    /// The followers outside the ISR that the controller would not add to it.
    fn offline_followers(&self, key: PartitionKey, leader: &LeaderState) -> SmallVec<[NodeId; 2]> {
        let is_offline = |node: &NodeId| {
            let catalog = self.context.catalog();
            let image = catalog.image();
            image.partition(key).is_some_and(|state| !image.is_replica_online(*node, state))
        };

        let followers = leader.follower_ends().map(|(node, _)| node);
        followers.filter(|node| !leader.is_in_sync(*node)).filter(is_offline).collect()
    }

    fn unfit_replicas(&self, key: PartitionKey, leader: &LeaderState, now: Instant) -> UnfitReplicas {
        let catalog = self.context.catalog();
        let Some(state) = catalog.image().partition(key) else { return SmallVec::new() };

        // Internal topics may use the space that a full disk has in reserve. They also ignore a degraded directory, which is
        // either slow or full.
        let needs_space = !leader.is_internal && !planted(Bug::KeepFullFollower);

        // A leader that should hand over needs a successor more than the ISR needs to be stable.
        let this = self.context.node.id;
        let has_probation =
            needs_space && !self.is_slow(this, now) && !is_in_maintenance(catalog.image(), this);

        let unfitness = |node| {
            let is_slow =
                self.is_slow(node, now) && !planted(Bug::KeepSlowFollower) || self.was_recently_hung(node);
            let is_degraded = catalog.image().directory_health(node, state) == DirectoryHealth::Degraded;

            if self.reported_fitness(node, now) == Fitness::Hung {
                Some(Fitness::Hung)
            } else if needs_space && self.is_replica_full(node, state) {
                Some(Fitness::Full)
            } else if has_probation && self.was_recently_full(node, state.directory_on(node, &[])) {
                Some(Fitness::RecentlyFull)
            } else {
                (is_slow || needs_space && is_degraded).then_some(Fitness::Slow)
            }
        };
        let followers = leader.follower_ends().filter_map(|(node, _)| Some((node, unfitness(node)?)));
        let mut unfit: UnfitReplicas = followers.collect();

        // Such a leader gains nothing from a smaller ISR, and needs whichever follower first recovers as its successor.
        if self.reported_fitness(this, now) == Fitness::Hung {
            unfit.push((this, Fitness::Hung));
        } else if needs_space && self.shard.space().is_rejecting() {
            unfit.push((this, Fitness::Full));
        }
        unfit
    }
}
