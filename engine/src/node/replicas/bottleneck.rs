//! Samples the replication streams, and finds followers that hold producers back although the rest of the ISR is idle.

use std::time::Duration;

use base::io::Runtime;
use base::{Instant, NodeId, Offset, PartitionKey};
use cluster::replica::LeaderState;
use metadata::config::LivenessSettings;
use smallvec::SmallVec;

use super::state::ReplicaManager;
use super::stream_state::StreamKind;
use crate::node::peers::queues::PeerCore;

/// Kafka's default `replica.lag.time.max.ms`.
const BUSY_LAG_MAX: Duration = Duration::from_secs(30);

impl<R: Runtime> ReplicaManager<R> {
    /// Returns the follower brokers that have been saturated for `replica.lag.time.max.ms`.
    pub(super) fn sample_followers(&self, now: Instant) -> SmallVec<[NodeId; 2]> {
        let mut followers = SmallVec::new();
        for (&((node, _), _), stream) in self.streams.borrow().iter() {
            self.admission.add_to_sample(node, |sample| stream.add_to_sample(sample, now));
            if followers.last() != Some(&node) {
                followers.push(node);
            }
        }
        self.admission.exchange_samples(now);

        let lag_max = self.context.node.settings.liveness.replica_lag_max;
        followers.retain(|node| self.admission.verdict(*node).saturated_for >= lag_max);
        followers
    }

    /// Records the journal latency that another broker reported.
    pub(in crate::node) fn record_commit_time(&self, node: NodeId, time: Duration) {
        self.admission.add_to_sample(node, |sample| sample.commit_time = sample.commit_time.max(time));
    }

    /// Estimates a follower's journal latency. Brokers report only high ones, and usually have similar disks.
    pub(super) fn commit_time(&self, node: NodeId) -> Duration {
        let own = self.shard.journal().frame_times(self.shard.durable()).unwrap_or_default();
        own.durable.since(own.sealed).max(self.admission.verdict(node).commit_time)
    }

    /// How long each follower of a partition may lag. The default limit is extended while disks or links are busy but not
    /// slow, because removing a follower would only pass the overload to the next one.
    pub(super) fn lag_max(
        &self,
        key: PartitionKey,
        leader: &LeaderState,
        now: Instant,
    ) -> impl Fn(NodeId) -> Duration + use<R> {
        let lag_max = self.lag_max_for_disks(leader, now);

        // Without `acks=all`, nothing limits the partition's backlog, so its followers would not catch up anyway.
        let is_extended = |peer: &PeerCore| {
            !self.context.node.settings.liveness.is_replica_lag_set
                && self.purgatory.has_awaited_batches(key)
                && self.shares_busy_link(leader, *peer, now)
        };
        let busy: SmallVec<[NodeId; 2]> =
            leader.overdue_followers(now, lag_max).filter(is_extended).map(|(node, _)| node).collect();
        let extended = followers_not_behind(&busy, || leader.follower_ends());

        move |node| if extended.contains(&node) { BUSY_LAG_MAX } else { lag_max }
    }

    fn lag_max_for_disks(&self, leader: &LeaderState, now: Instant) -> Duration {
        let liveness = self.context.node.settings.liveness;
        let Some((last, _)) =
            leader.follower_ends().filter(|(node, _)| leader.is_in_sync(*node)).min_by_key(|(_, end)| *end)
        else {
            return liveness.replica_lag_max;
        };

        follower_lag_max(liveness, self.admission.verdict(last).commit_time, || self.is_slow(last, now))
    }

    /// Whether a healthy follower lags because other streams and topics leave this partition a small share of the link.
    fn shares_busy_link(&self, leader: &LeaderState, peer: PeerCore, now: Instant) -> bool {
        let (streams, lag_max) = (self.streams.borrow(), self.context.node.settings.liveness.replica_lag_max);
        let Some(stream) = streams.get(&(peer, StreamKind::of(leader))) else { return false };

        let verdict = self.admission.verdict(peer.0);
        stream.is_congested_but_responding(now, lag_max)
            && !self.is_slow(peer.0, now)
            && leader.follower_ends().all(|(other, _)| verdict.keeps_up_with(&self.admission.verdict(other)))
    }

    /// Returns a `saturated` follower for which a partition waits, if another of its in-sync followers has been mostly
    /// idle for as long.
    pub(super) fn far_slower_follower(&self, leader: &LeaderState, saturated: &[NodeId]) -> Option<NodeId> {
        let (slow, slow_end) = leader.follower_ends().find(|(node, _)| saturated.contains(node))?;

        let lag_max = self.context.node.settings.liveness.replica_lag_max;
        // A follower that gets much less data is idle at any speed.
        let drained_min = self.admission.verdict(slow).drained / 2;
        let is_idle = |node| {
            let verdict = self.admission.verdict(node);
            leader.is_in_sync(node) && verdict.idle_for >= lag_max && verdict.drained >= drained_min
        };
        let (idle, idle_end) = leader.follower_ends().find(|(node, _)| is_idle(*node))?;
        if !leader.is_in_sync(slow) {
            return Some(slow);
        }
        if slow_end >= idle_end {
            return None;
        }

        let now = self.context.monotonic();
        if now >= self.next_bottleneck_warning.get() {
            self.next_bottleneck_warning.set(now.after(lag_max));
            tracing::warn!(
                broker = slow.0,
                compared_with = idle.0,
                "a follower is far slower than the rest of the ISR, and leaves it where enough replicas remain; check its disk, network and CPU"
            );
        }
        Some(slow)
    }
}

/// Returns the followers that have at least the records of one of the `busy` ones. Removing them would commit nothing.
fn followers_not_behind<I: Iterator<Item = (NodeId, Offset)>>(
    busy: &[NodeId],
    ends: impl Fn() -> I,
) -> SmallVec<[NodeId; 2]> {
    let Some(lowest) = ends().filter(|(node, _)| busy.contains(node)).map(|(_, end)| end).min() else {
        return SmallVec::new();
    };

    ends().filter(|(_, end)| *end >= lowest).map(|(node, _)| node).collect()
}

/// The lag limit of a follower that has reported `commit_time`, which is zero unless its journal latency is high.
fn follower_lag_max(
    liveness: LivenessSettings,
    commit_time: Duration,
    is_slow: impl FnOnce() -> bool,
) -> Duration {
    let is_busy = !commit_time.is_zero() && commit_time < liveness.replica_lag_max && !is_slow();
    if is_busy && !liveness.is_replica_lag_set { BUSY_LAG_MAX } else { liveness.replica_lag_max }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_shares_the_lag_limit_of_a_busy_one_until_it_falls_behind() {
        let ends =
            || [(1, 9), (2, 10), (3, 10), (4, 11)].map(|(node, end)| (NodeId(node), Offset(end))).into_iter();

        assert_eq!(followers_not_behind(&[NodeId(2)], ends)[..], [2, 3, 4].map(NodeId));
        assert!(followers_not_behind(&[], ends).is_empty());
    }

    #[test]
    fn only_a_busy_disk_extends_the_default_lag_limit() {
        let limit = Duration::from_secs(4);
        let default =
            LivenessSettings { session_timeout: limit, replica_lag_max: limit, is_replica_lag_set: false };
        let explicit = LivenessSettings { is_replica_lag_set: true, ..default };
        let busy = Duration::from_millis(300);

        assert_eq!(follower_lag_max(default, busy, || false), Duration::from_secs(30));
        assert_eq!(follower_lag_max(default, Duration::ZERO, || false), limit, "an idle disk");
        assert_eq!(follower_lag_max(default, limit, || false), limit, "a hung disk");
        assert_eq!(follower_lag_max(default, busy, || true), limit, "a slow broker");
        assert_eq!(follower_lag_max(explicit, busy, || false), limit, "an explicit setting");
    }
}
