//! Capacity checks and replica placement for new partitions, shared by CreateTopics and CreatePartitions.
//!
//! - The first replica goes to the live broker that is the preferred leader of the fewest partitions of the topic, and
//!   among those, of the cluster.
//! - Each further replica goes to the rack with the fewest replicas of the partition. Within that constraint, each
//!   leader cycles through the other brokers, so that all of them take over some of its partitions if it fails.
//! - A fenced broker gets a replica only if there are too few live brokers. That replica starts outside the ISR.

use std::collections::{BTreeMap, BTreeSet};

use base::{CoreId, NodeId};
use metadata::PartitionState;

use super::cordon::cordoned_message;
use super::maintenance::is_in_maintenance;
use super::{
    ControllerContext, ControllerError, ControllerErrorKind, PARTITIONS_PER_CORE_MAX,
    PARTITIONS_PER_REQUEST_MAX, PARTITIONS_PER_TOPIC_MAX, is_cordoned,
};

/// A broker gets no new follower replica if it already has more than this many above the least loaded candidate.
/// Smaller differences are normal while a leader cycles through the other brokers, and correcting them would pair the
/// same brokers repeatedly.
const FOLLOWER_SKEW_MAX: usize = 2;

/// The load and placement constraints of a broker.
struct BrokerLoad {
    /// The number of partitions for which the broker is the preferred leader.
    preferred_leaders: usize,
    replicas: usize,
    cores: usize,
    rack: Option<String>,
    is_fenced: bool,
    is_cordoned: bool,
    is_in_maintenance: bool,
}

/// How often each broker appears at each position in the replica lists of one topic.
#[derive(Default)]
pub(super) struct TopicSpread {
    by_position: BTreeMap<(usize, NodeId), usize>,
    /// How often each broker appears at each position in the topic's replica lists, counted separately for each
    /// preferred leader.
    by_leader: BTreeMap<(NodeId, usize, NodeId), usize>,
}

impl TopicSpread {
    pub(super) fn add(&mut self, replicas: &[NodeId]) {
        for (position, &node) in replicas.iter().enumerate() {
            *self.by_position.entry((position, node)).or_default() += 1;
            *self.by_leader.entry((replicas[0], position, node)).or_default() += 1;
        }
    }

    fn count(&self, position: usize, node: NodeId) -> usize {
        self.by_position.get(&(position, node)).copied().unwrap_or(0)
    }

    fn count_under(&self, leader: NodeId, position: usize, node: NodeId) -> usize {
        self.by_leader.get(&(leader, position, node)).copied().unwrap_or(0)
    }
}

/// Places the new partitions of one request and tracks the remaining capacity.
pub(super) struct ReplicaPlacer {
    brokers: BTreeMap<NodeId, BrokerLoad>,
    replicas_max: usize,
    added: usize,
}

impl ReplicaPlacer {
    pub(super) fn new(cx: ControllerContext<'_>) -> ReplicaPlacer {
        let load = |node| {
            let rack = cx.image.broker(node).and_then(|broker| broker.rack.clone());
            let is_cordoned = is_cordoned(cx.image, node);
            (
                node,
                BrokerLoad {
                    preferred_leaders: 0,
                    replicas: 0,
                    cores: cx.cores_of(node).into(),
                    rack,
                    is_fenced: cx.image.session(node).is_some_and(|session| session.is_fenced),
                    is_cordoned,
                    is_in_maintenance: is_in_maintenance(cx.image, node),
                },
            )
        };
        let mut brokers: BTreeMap<NodeId, BrokerLoad> = cx.brokers().into_iter().map(load).collect();
        for (node, share) in cx.image.shares() {
            let Some(load) = brokers.get_mut(&node) else { continue };
            load.preferred_leaders = share.prefers;
            load.replicas = share.replicas.values().sum();
        }
        ReplicaPlacer { brokers, replicas_max: cx.replicas_max(), added: 0 }
    }

    /// Checks that a topic with `old` partitions can get `new` more, with `replicas` replicas each.
    pub(super) fn check(&self, old: usize, new: usize, replicas: usize) -> Result<(), ControllerError> {
        if replicas > self.replicas_max {
            let available = self.replicas_max;
            let message = format!(
                "replication factor {replicas} exceeds the number of available brokers ({available}), \
                 counting those that are registered and not cordoned"
            );
            return Err(ControllerError::new(ControllerErrorKind::InvalidReplicationFactor, message));
        }
        let live = || self.brokers.values().filter(|load| !load.is_fenced);
        if live().all(|load| load.is_cordoned) {
            let message = "no broker can lead a new partition: all are fenced or cordoned";
            return Err(ControllerError::new(ControllerErrorKind::InvalidReplicationFactor, message));
        }
        let partitions = old + new;
        if partitions > PARTITIONS_PER_TOPIC_MAX {
            let message =
                format!("{partitions} partitions exceed the limit of {PARTITIONS_PER_TOPIC_MAX} per topic");
            return Err(ControllerError::new(ControllerErrorKind::InvalidPartitions, message));
        }
        if self.added + new > PARTITIONS_PER_REQUEST_MAX {
            let message = format!("request exceeds {PARTITIONS_PER_REQUEST_MAX} partitions; split it up");
            return Err(ControllerError::new(ControllerErrorKind::PolicyViolation, message));
        }
        let cores: usize = live().map(|load| load.cores).sum();
        let capacity = cores * PARTITIONS_PER_CORE_MAX;
        let total = live().map(|load| load.replicas).sum::<usize>() + new * replicas.min(live().count());
        if total > capacity {
            let message =
                format!("{total} replicas would exceed the cluster's limit of {capacity} for {cores} cores");
            return Err(ControllerError::new(ControllerErrorKind::PolicyViolation, message));
        }
        Ok(())
    }

    /// Checks that a manual assignment lists `factor` distinct, uncordoned brokers, of which at least one is live.
    pub(super) fn check_replicas(
        &self,
        index: usize,
        nodes: &[NodeId],
        factor: usize,
    ) -> Result<(), ControllerError> {
        if nodes.len() != factor {
            let message = format!(
                "partition {index} is assigned {} replica(s), but other partitions have {factor}",
                nodes.len()
            );
            return Err(ControllerError::new(ControllerErrorKind::InvalidReplicaAssignment, message));
        }
        let distinct: BTreeSet<&NodeId> = nodes.iter().collect();
        let are_registered = nodes.iter().all(|node| self.brokers.contains_key(node));
        let problem = if !are_registered || distinct.len() != nodes.len() || nodes.is_empty() {
            let registered: Vec<i32> = self.brokers.keys().map(|node| node.0).collect();
            format!(
                "choose 1 to {} distinct brokers from the registered brokers {registered:?}",
                registered.len()
            )
        } else if let Some(node) = nodes.iter().find(|node| self.brokers[*node].is_cordoned) {
            cordoned_message(*node)
        } else if nodes.iter().all(|node| self.brokers[node].is_fenced) {
            "all of these brokers are fenced; include a live broker".to_owned()
        } else {
            return Ok(());
        };
        let assigned: Vec<i32> = nodes.iter().map(|node| node.0).collect();
        let message = format!("invalid assignment {assigned:?} for partition {index}: {problem}");
        Err(ControllerError::new(ControllerErrorKind::InvalidReplicaAssignment, message))
    }

    /// Places a new partition with `replicas` replicas, and adds them to the per-broker counts in `topic`.
    pub(super) fn place(&mut self, topic: &mut TopicSpread, replicas: usize) -> PartitionState {
        let open = self.brokers.iter().filter(|(_, load)| !load.is_cordoned && !load.is_fenced);
        let leader = open.min_by_key(|(node, load)| (topic.count(0, **node), load.preferred_leaders));
        let mut chosen = vec![*leader.expect("an uncordoned broker is live").0];
        while chosen.len() < replicas {
            chosen.push(self.next_follower(topic, &chosen).expect("there are enough brokers"));
        }
        topic.add(&chosen);
        self.place_on(chosen)
    }

    fn next_follower(&self, topic: &TopicSpread, chosen: &[NodeId]) -> Option<NodeId> {
        let (leader, position) = (chosen[0], chosen.len());
        let racks: Vec<_> = chosen.iter().map(|node| &self.brokers[node].rack).collect();
        let in_rack = |load: &BrokerLoad| racks.iter().filter(|rack| ***rack == load.rack).count();
        let after_leader = self.brokers.range(leader..).chain(self.brokers.range(..leader));
        let open = after_leader.filter(|(node, load)| !load.is_cordoned && !chosen.contains(node));
        let mut candidates: Vec<_> =
            open.map(|(node, load)| (*node, (load.is_fenced, in_rack(load)))).collect();
        let best = candidates.iter().map(|(_, rank)| *rank).min()?;
        candidates.retain(|(_, rank)| *rank == best);
        // Rotate the candidates by the leader's partition count across all topics, so that the followers of small
        // topics are spread too.
        let rotation = self.brokers[&leader].preferred_leaders % candidates.len();
        candidates.rotate_left(rotation);
        let nodes = candidates.into_iter().map(|(node, _)| node);
        let followers =
            |node| self.brokers[&node].replicas.saturating_sub(self.brokers[&node].preferred_leaders);
        let tolerated = nodes.clone().map(followers).min()? + FOLLOWER_SKEW_MAX;
        nodes.min_by_key(|&node| {
            (
                topic.count_under(leader, position, node),
                topic.count(position, node),
                followers(node).max(tolerated),
            )
        })
    }

    /// Places a new partition on the given brokers, without choosing cores. The live brokers form the ISR, and the first
    /// of them that is not in maintenance mode becomes the leader.
    pub(super) fn place_on(&mut self, replicas: Vec<NodeId>) -> PartitionState {
        for (slot, node) in replicas.iter().enumerate() {
            let Some(load) = self.brokers.get_mut(node) else { continue };
            load.preferred_leaders += usize::from(slot == 0);
            load.replicas += 1;
        }
        self.added += 1;
        let isr: Vec<NodeId> =
            replicas.iter().copied().filter(|node| !self.brokers[node].is_fenced).collect();
        let leader = isr.iter().copied().min_by_key(|node| self.brokers[node].is_in_maintenance);
        PartitionState { isr, leader, ..PartitionState::new(replicas, CoreId(0)) }
    }
}
