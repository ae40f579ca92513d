//! Decides whether each follower of a partition is fit for its ISR, and how long it may lag.
//!
//! The signals are the brokers' reports about their own disks, and the [verdicts](cluster::flow::FollowerHealth) of the
//! leaders, for which this module samples the streams.

use std::time::Duration;

use base::io::Runtime;
use base::{Bug, Instant, NodeId, PartitionKey, planted};
use cluster::flow::responding_lag_max;
use cluster::replica::LeaderState;
use metadata::DirectoryHealth;
use smallvec::SmallVec;

use super::state::ReplicaManager;
use super::stream_state::StreamKind;

/// The followers of one partition that get another treatment than the usual one.
pub(super) struct FollowerStanding {
    unfit: SmallVec<[NodeId; 2]>,
    /// The followers that have lagged for `lag_max`, but keep responding.
    responding: SmallVec<[NodeId; 2]>,
    lag_max: Duration,
    responding_lag_max: Duration,
}

impl FollowerStanding {
    pub(super) fn is_unfit(&self, node: NodeId) -> bool {
        self.unfit.contains(&node)
    }

    /// Removing a follower that keeps responding would only pass the overload to the next one.
    pub(super) fn lag_max(&self, node: NodeId) -> Duration {
        if self.responding.contains(&node) { self.responding_lag_max } else { self.lag_max }
    }
}

impl<R: Runtime> ReplicaManager<R> {
    /// Marks a broker as slow until the given time.
    pub(crate) fn note_slow(&self, node: NodeId, until: Instant) {
        if !self.is_slow(node, self.context.monotonic()) {
            self.check_idle_partitions_soon();
        }
        self.reports.slow.borrow_mut().insert(node, until);
    }

    /// Whether a broker has a slow disk, or is far slower than other followers.
    pub fn is_slow(&self, node: NodeId, now: Instant) -> bool {
        self.reports.slow.borrow().get(&node).is_some_and(|until| now < *until)
    }

    /// Adds the state of this core's streams to the broker's samples.
    pub(super) fn sample_followers(&self, now: Instant) {
        for (&((node, _), _), stream) in self.streams.borrow().iter() {
            self.admission.add_to_sample(node, |sample| {
                stream.add_to_sample(sample, now);
                sample.is_catching_up &= !self.is_slow(node, now);
            });
        }
        self.admission.exchange_samples(now);
    }

    /// Call this once per tick, before [`Self::follower_standing`].
    pub(super) fn refresh_reports(&self, now: Instant) {
        let catalog = self.context.catalog();
        let mut directories =
            catalog.image().brokers().flat_map(|(node, _)| catalog.image().directories(node));

        self.reports.has_any.set(
            self.reports.slow.borrow().values().any(|until| now < *until)
                || self.full_directories.borrow().values().any(|until| now < *until)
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
            if self.reports.has_any.get() { self.unfit_followers(key, leader, now) } else { SmallVec::new() };

        // A leader can only hand over to an in-sync follower. Followers may never get past a corrupt range, though.
        let is_draining = self.is_draining(key)
            && !self.shard.replica_log().is_quarantined(key)
            && !planted(Bug::ExpelSuccessors);
        let responding_lag_max = if is_draining { Duration::MAX } else { responding_lag_max(lag_max) };
        FollowerStanding {
            unfit,
            responding: responding.map(|(node, _)| node).collect(),
            lag_max,
            responding_lag_max,
        }
    }

    fn unfit_followers(
        &self,
        key: PartitionKey,
        leader: &LeaderState,
        now: Instant,
    ) -> SmallVec<[NodeId; 2]> {
        let catalog = self.context.catalog();
        let Some(state) = catalog.image().partition(key) else { return SmallVec::new() };

        // Internal topics may use the space that a full disk has in reserve. A degraded directory is slow or full.
        let is_refusing = |node| {
            let is_degraded = catalog.image().directory_health(node, state) == DirectoryHealth::Degraded;
            (self.is_replica_full(node, state) || is_degraded) && !leader.is_internal
        };
        let is_unfit = |node: &NodeId| {
            self.is_slow(*node, now) && !planted(Bug::KeepSlowFollower)
                || is_refusing(*node) && !planted(Bug::KeepFullFollower)
        };
        leader.follower_ends().map(|(node, _)| node).filter(is_unfit).collect()
    }
}
