//! Room for new partitions, and where they go: what creating topics and growing them share.
//!
//! | what | goes where |
//! |---|---|
//! | the first replica, which leads | the live broker that leads the fewest partitions |
//! | the others | the live brokers that hold the fewest, of racks that have none of it first |
//! | the core, the same number on each broker, counted round where it has fewer | where those brokers hold the fewest |

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Context, PARTITIONS_PER_CORE_MAX, PARTITIONS_PER_REQUEST_MAX, PARTITIONS_PER_TOPIC_MAX, Refused, Why,
    is_cordoned,
};
use crate::base::{CoreId, NodeId};
use crate::metadata::PartitionState;

/// What a live broker has to do.
struct Load {
    /// Partitions that it leads while everybody is there.
    leads: usize,
    /// Replicas on each of its cores.
    cores: Vec<usize>,
    rack: Option<String>,
    /// It gets only what somebody gives it by name.
    is_cordoned: bool,
}

impl Load {
    fn replicas(&self) -> usize {
        self.cores.iter().sum()
    }
}

/// What one request may still add.
pub(super) struct Room {
    live: BTreeMap<NodeId, Load>,
    replicas_max: usize,
    added: usize,
}

impl Room {
    pub(super) fn of(cx: Context<'_>) -> Room {
        let cores_of = |node| match cx.image.session(node) {
            Some(session) if node != cx.node() => session.cores,
            _ => cx.cores,
        };
        let load = |node| {
            let rack = cx.image.broker(node).and_then(|broker| broker.rack.clone());
            let is_cordoned = is_cordoned(cx.image, node);
            (node, Load { leads: 0, cores: vec![0; cores_of(node).into()], rack, is_cordoned })
        };
        let mut live: BTreeMap<NodeId, Load> = cx.live_brokers().into_iter().map(load).collect();
        for (node, share) in cx.image.shares() {
            let Some(load) = live.get_mut(&node) else { continue };
            load.leads = share.prefers;
            let cores = load.cores.len();
            share.replicas.iter().for_each(|(core, count)| load.cores[usize::from(core.0) % cores] += count);
        }
        Room { live, replicas_max: cx.replicas_max(), added: 0 }
    }

    /// Whether a topic that has `old` partitions may get `new` more, each with so many replicas. All of those brokers have
    /// to be there: nobody adds replicas by itself later.
    pub(super) fn check(&self, old: usize, new: usize, replicas: usize) -> Result<(), Refused> {
        if replicas > self.replicas_max {
            let most = self.replicas_max;
            let message = format!(
                "{replicas} replicas, and a partition may have {most} at most: so many brokers are there"
            );
            return Err(Refused::new(Why::InvalidReplicationFactor, message));
        }
        let partitions = old + new;
        if partitions > PARTITIONS_PER_TOPIC_MAX {
            let message = format!("{partitions} partitions; at most {PARTITIONS_PER_TOPIC_MAX} are allowed");
            return Err(Refused::new(Why::InvalidPartitions, message));
        }
        if self.added + new > PARTITIONS_PER_REQUEST_MAX {
            let message = format!("more than {PARTITIONS_PER_REQUEST_MAX} partitions in one request");
            return Err(Refused::new(Why::PolicyViolation, message));
        }
        let cores: usize = self.live.values().map(|load| load.cores.len()).sum();
        let room = cores * PARTITIONS_PER_CORE_MAX;
        let total = self.live.values().map(Load::replicas).sum::<usize>() + new * replicas;
        if total > room {
            let message = format!("{total} partitions in all; {cores} cores take {room}");
            return Err(Refused::new(Why::PolicyViolation, message));
        }
        Ok(())
    }

    /// Whether replicas placed by hand are what this cluster can have: as many as the topic's other partitions have, `like`.
    pub(super) fn check_replicas(&self, index: usize, nodes: &[NodeId], like: usize) -> Result<(), Refused> {
        if nodes.len() != like {
            let message =
                format!("partition {index} is assigned to {} brokers, and others to {like}", nodes.len());
            return Err(Refused::new(Why::InvalidReplicaAssignment, message));
        }
        let different: BTreeSet<&NodeId> = nodes.iter().collect();
        let are_live = nodes.iter().all(|node| self.live.contains_key(node));
        if are_live && different.len() == nodes.len() && !nodes.is_empty() {
            return Ok(());
        }
        let numbers = |nodes: &mut dyn Iterator<Item = &NodeId>| nodes.map(|n| n.0).collect::<Vec<i32>>();
        let (asked, live) = (numbers(&mut nodes.iter()), numbers(&mut self.live.keys()));
        let message = format!(
            "partition {index} is assigned to {asked:?}; the brokers are {live:?}, and it may have {} replica(s) at most",
            self.live.len()
        );
        Err(Refused::new(Why::InvalidReplicaAssignment, message))
    }

    /// A new partition with so many replicas, wherever there is most room.
    pub(super) fn place(&mut self, replicas: usize) -> PartitionState {
        let free = self.live.iter().filter(|(_, load)| !load.is_cordoned);
        let mut left: Vec<(NodeId, &Load)> = free.map(|(node, load)| (*node, load)).collect();
        let leads = |(_, load): &(NodeId, &Load)| (load.leads, load.replicas());
        let first = (0..left.len()).min_by_key(|&at| leads(&left[at])).expect("replicas were checked");
        let mut chosen = vec![left.remove(first)];
        while chosen.len() < replicas {
            let in_rack = |load: &Load| chosen.iter().filter(|(_, other)| other.rack == load.rack).count();
            let worth = |(_, load): &(NodeId, &Load)| (in_rack(load), load.replicas());
            let next = (0..left.len()).min_by_key(|&at| worth(&left[at])).expect("replicas were checked");
            chosen.push(left.remove(next));
        }
        let nodes = chosen.into_iter().map(|(node, _)| node).collect();
        self.place_on(nodes)
    }

    /// A new partition on these brokers, the first of which leads.
    pub(super) fn place_on(&mut self, replicas: Vec<NodeId>) -> PartitionState {
        let held = |core: usize| -> usize {
            let on = replicas.iter().filter_map(|node| self.live.get(node));
            on.map(|load| load.cores[core % load.cores.len()]).sum()
        };
        let cores = replicas.iter().filter_map(|node| self.live.get(node)).map(|load| load.cores.len()).max();
        let core = (0..cores.unwrap_or(1)).min_by_key(|&core| held(core)).expect("a broker has a core");
        for (place, node) in replicas.iter().enumerate() {
            let Some(load) = self.live.get_mut(node) else { continue };
            load.leads += usize::from(place == 0);
            let cores = load.cores.len();
            load.cores[core % cores] += 1;
        }
        self.added += 1;
        PartitionState::new(replicas, CoreId(core as u16))
    }
}
