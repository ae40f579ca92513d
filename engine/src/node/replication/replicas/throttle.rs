//! Replication throttles for replicas that are catching up, as set by `kafka-reassign-partitions --throttle`.
//!
//! | setting | set on | meaning |
//! |---|---|---|
//! | `leader.replication.throttled.rate` | leader broker | bytes sent per second |
//! | `leader.replication.throttled.replicas` | topic | partition:leader pairs such as `0:1,1:2`, or `*` |
//! | `follower.replication.throttled.rate` | follower broker | bytes received per second |
//! | `follower.replication.throttled.replicas` | topic | partition:follower pairs, or `*` |
//!
//! In-sync replicas are never throttled, because producers wait for them. Each rate is divided among the cores that are
//! sending to new replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, NodeId, PartitionKey};
use metadata::{ConfigResource, Image};

use super::state::{ReplicaManager, ThrottleSide};

/// The burst allowed before throttling. It matches the interval at which the leader polls its followers.
const BURST: Duration = Duration::from_millis(50);

impl<R: Runtime> ReplicaManager<R> {
    /// Whether a throttle currently blocks replication of a local partition to the follower on `node`.
    pub(super) fn is_throttled(&self, node: NodeId, key: PartitionKey) -> bool {
        let now = self.context.monotonic();
        let next_send = self.throttles.next_send.borrow();
        let is_blocked = |(side, rate): (ThrottleSide, u64)| {
            let entry = next_send.get(&side).filter(|(_, charged_rate)| *charged_rate == rate);
            rate == 0 || entry.is_some_and(|(next_send, _)| *next_send > now.after(BURST))
        };
        self.throttle_rates(node, key).into_iter().any(is_blocked)
    }

    /// Charges bytes sent to a follower against its throttles.
    pub(super) fn charge_throttles(&self, node: NodeId, key: PartitionKey, bytes: usize) {
        let now = self.context.monotonic();
        for (side, rate) in self.throttle_rates(node, key) {
            let cost = Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
            let mut all = self.throttles.next_send.borrow_mut();
            let next_send = all
                .get(&side)
                .filter(|(_, charged_rate)| *charged_rate == rate)
                .map_or(now, |(next_send, _)| *next_send);
            all.insert(side, (next_send.max(now).after(cost), rate));
        }
    }

    /// The throttles that apply to a follower, each with this core's share in bytes per second.
    fn throttle_rates(&self, node: NodeId, key: PartitionKey) -> Vec<(ThrottleSide, u64)> {
        let catalog = self.context.catalog();
        let image = catalog.image();
        let Some(topic) = image.topic_by_id(key.topic).filter(|topic| !topic.configs.is_empty()) else {
            return Vec::new();
        };
        let is_listed = |name: &str, node: NodeId| {
            let item = format!("{}:{}", key.index, node.0);
            let listed = topic.configs.get(name);
            listed.is_some_and(|list| list.split(',').any(|one| one.trim() == "*" || one.trim() == item))
        };
        let mut limits = Vec::new();
        let is_in_sync = image.partition(key).is_none_or(|state| state.isr.contains(&node));
        if is_in_sync {
            return limits;
        }
        if is_listed("leader.replication.throttled.replicas", self.context.node.id)
            && let Some(setting) = catalog.broker().given("leader.replication.throttled.rate")
            && let Ok(rate) = setting.value.parse()
        {
            limits.push((ThrottleSide::Leader, self.throttle_share(image, ThrottleSide::Leader, rate)));
        }
        if is_listed("follower.replication.throttled.replicas", node)
            && let Some(rate) = follower_rate(image, node)
        {
            limits.push((
                ThrottleSide::Follower(node),
                self.throttle_share(image, ThrottleSide::Follower(node), rate),
            ));
        }
        limits
    }

    /// This core's share of a throttle rate.
    fn throttle_share(&self, image: &Image, side: ThrottleSide, rate: u64) -> u64 {
        let mut shares = self.throttles.shares.borrow_mut();
        if shares.0 != image.position() {
            *shares = (image.position(), count_sending_cores(image, self.context.node.id));
        }
        rate.div_ceil(shares.1.get(&side).copied().unwrap_or(1).max(1) as u64)
    }
}

/// Returns the replication throttle rate of a follower from its dynamic configuration. The leader cannot see a rate
/// that is set in the follower's configuration file.
fn follower_rate(image: &Image, node: NodeId) -> Option<u64> {
    let set = |resource| image.configs(resource)?.get("follower.replication.throttled.rate");
    set(ConfigResource::Broker(node)).or_else(|| set(ConfigResource::AllBrokers))?.parse().ok()
}

/// Counts the cores that send to new replicas: on this broker for the leader throttle, and across the cluster for each
/// follower throttle.
fn count_sending_cores(image: &Image, own: NodeId) -> BTreeMap<ThrottleSide, usize> {
    let mut senders: BTreeMap<ThrottleSide, BTreeSet<(NodeId, CoreId)>> = BTreeMap::new();
    for state in image.unsettled_topics().flat_map(|topic| &topic.partitions) {
        let Some(leader) = state.leader.filter(|_| state.reassignment.is_some()) else { continue };
        let sender = (leader, image.core_on(leader, state));
        for node in state.adding().into_iter().filter(|node| !state.isr.contains(node)) {
            senders.entry(ThrottleSide::Follower(node)).or_default().insert(sender);
            if leader == own {
                senders.entry(ThrottleSide::Leader).or_default().insert(sender);
            }
        }
    }
    senders.into_iter().map(|(side, cores)| (side, cores.len())).collect()
}
