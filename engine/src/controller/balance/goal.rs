//! The cost function for replica placements. Lower is better, and the criteria are compared in this order:
//!
//! 1. Replicas on brokers that are being decommissioned.
//! 2. Replicas beyond their rack's even share of a partition. With three replicas and two racks, the share is two.
//! 3. Bytes beyond a disk's usable capacity, which keeps 10% of the disk free.
//! 4. Imbalance in bytes, replicas and preferred leaders. For each broker and measure, this adds the square of the
//!    relative deviation from the broker's fair share, after subtracting a 5% tolerance.
//!
//! A broker's fair share of bytes is proportional to its capacity if all brokers report one. Deviations are measured
//! relative to at least 1 GiB, so that small differences in a nearly empty cluster do not cause moves.

use std::collections::BTreeMap;

use super::{Holding, Member, Standing};
use crate::base::NodeId;

/// The cost of a replica placement. Lower is better, and the derived ordering compares the fields by priority.
#[derive(Clone, Copy, PartialEq, PartialOrd, Debug, Default)]
pub struct Goal {
    /// The number of replicas on brokers that are being decommissioned.
    pub leaving: u64,
    /// The number of replicas beyond their rack's even share of a partition.
    pub crowded: u64,
    /// The bytes by which brokers exceed their usable disk capacity.
    pub overfull: u64,
    /// The imbalance in bytes, replicas and preferred leaders across brokers.
    pub uneven: f64,
}

/// Relative deviations from a broker's fair share are ignored up to this fraction.
const TOLERANCE: f64 = 0.05;

/// The smallest denominator used for a broker's relative deviation in bytes.
const SHARE_BYTES_MIN: f64 = (1_u64 << 30) as f64;

/// The bytes, replicas and preferred leaders assigned to a broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Load {
    pub(super) bytes: u64,
    pub(super) replicas: u64,
    /// The number of partitions for which the broker is the preferred leader.
    pub(super) leads: u64,
}

impl Load {
    /// The load of one replica at index `slot` of its replica list.
    pub(super) fn of(bytes: u64, slot: usize) -> Load {
        Load { bytes, replicas: 1, leads: u64::from(slot == 0) }
    }

    pub(super) fn plus(self, other: Load) -> Load {
        Load {
            bytes: self.bytes.saturating_add(other.bytes),
            replicas: self.replicas + other.replicas,
            leads: self.leads + other.leads,
        }
    }

    pub(super) fn less(self, other: Load) -> Load {
        Load {
            bytes: self.bytes.saturating_sub(other.bytes),
            replicas: self.replicas - other.replicas,
            leads: self.leads - other.leads,
        }
    }
}

/// The inputs of the cost function that stay constant while replicas move: broker indexes, racks and fair shares.
pub(super) struct Scales<'a> {
    brokers: &'a [Member],
    indexes: BTreeMap<NodeId, usize>,
    racks: Vec<usize>,
    /// The number of distinct racks among the active brokers.
    racks_used: usize,
    /// Each broker's fair share of bytes, replicas and preferred leaders.
    shares: Vec<[f64; 3]>,
}

impl<'a> Scales<'a> {
    pub(super) fn of(brokers: &'a [Member], partitions: &[Holding]) -> Scales<'a> {
        let indexes: BTreeMap<NodeId, usize> =
            brokers.iter().enumerate().map(|(at, broker)| (broker.node, at)).collect();
        let mut names: BTreeMap<&Option<String>, usize> = BTreeMap::new();
        let rack = |broker: &'a Member| {
            let next = names.len();
            *names.entry(&broker.rack).or_insert(next)
        };
        let racks: Vec<usize> = brokers.iter().map(rack).collect();
        let mut used: Vec<usize> = staying(brokers).map(|at| racks[at]).collect();
        used.sort_unstable();
        used.dedup();
        let mut model = Scales { brokers, indexes, racks, racks_used: used.len(), shares: Vec::new() };
        let total = model
            .loads(partitions)
            .into_iter()
            .zip(brokers)
            .filter(|(_, broker)| broker.standing != Standing::Away)
            .fold(Load::default(), |sum, (load, _)| sum.plus(load));
        let count = staying(brokers).count().max(1) as f64;
        let capacities: Option<Vec<f64>> =
            staying(brokers).map(|at| brokers[at].room.map(|room| room as f64)).collect();
        let room: f64 = capacities.iter().flatten().sum();
        let part = |broker: &Member| match broker.room {
            Some(own) if capacities.is_some() && room > 0.0 => own as f64 / room,
            _ => 1.0 / count,
        };
        let shares = |broker| {
            [total.bytes as f64 * part(broker), total.replicas as f64 / count, total.leads as f64 / count]
        };
        model.shares = brokers.iter().map(shares).collect();
        model
    }

    pub(super) fn place(&self, node: NodeId) -> Option<usize> {
        self.indexes.get(&node).copied()
    }

    pub(super) fn broker(&self, at: usize) -> &'a Member {
        &self.brokers[at]
    }

    /// The load of each broker, by broker index.
    pub(super) fn loads(&self, partitions: &[Holding]) -> Vec<Load> {
        let mut loads = vec![Load::default(); self.brokers.len()];
        for partition in partitions {
            for (slot, node) in partition.replicas.iter().enumerate() {
                let Some(at) = self.place(*node) else { continue };
                loads[at] = loads[at].plus(Load::of(partition.bytes, slot));
            }
        }
        loads
    }

    /// The bytes by which a broker exceeds its fair share. Negative if it holds less.
    pub(super) fn surplus(&self, at: usize, load: Load) -> f64 {
        load.bytes as f64 - self.shares[at][0]
    }

    /// The number of a partition's replicas that exceed their rack's even share.
    pub(super) fn crowded(&self, replicas: &[NodeId]) -> u64 {
        let share = replicas.len().div_ceil(self.racks_used.max(1));
        let racks = || replicas.iter().filter_map(|node| Some(self.racks[self.place(*node)?]));
        let before = |at: usize, rack: usize| racks().take(at).filter(|other| *other == rack).count();
        racks().enumerate().filter(|(at, rack)| before(*at, *rack) >= share).count() as u64
    }

    /// The bytes by which an active broker exceeds its usable capacity.
    pub(super) fn overfull(&self, at: usize, load: Load) -> u64 {
        let broker = self.broker(at);
        let is_active = broker.standing == Standing::Stays;
        broker.room.filter(|_| is_active).map_or(0, |room| load.bytes.saturating_sub(room))
    }

    /// The sum of a broker's squared relative deviations from its fair shares.
    pub(super) fn uneven(&self, at: usize, load: Load) -> f64 {
        if self.broker(at).standing != Standing::Stays {
            return 0.0;
        }
        let [bytes, replicas, leads] = self.shares[at];
        let deviation = |actual: u64, share: f64, least: f64| {
            let beyond = ((actual as f64 - share).abs() / share.max(least) - TOLERANCE).max(0.0);
            beyond * beyond
        };
        deviation(load.bytes, bytes, SHARE_BYTES_MIN)
            + deviation(load.replicas, replicas, 1.0)
            + deviation(load.leads, leads, 1.0)
    }
}

/// The indexes of the active brokers.
pub(super) fn staying(brokers: &[Member]) -> impl Iterator<Item = usize> + Clone + '_ {
    (0..brokers.len()).filter(|at| brokers[*at].standing == Standing::Stays)
}

/// Computes the cost of a replica placement.
#[must_use]
pub fn goal(brokers: &[Member], partitions: &[Holding]) -> Goal {
    let model = Scales::of(brokers, partitions);
    let loads = model.loads(partitions);
    let leaving = brokers.iter().zip(&loads).filter(|(broker, _)| broker.standing == Standing::Leaves);
    let each = || loads.iter().copied().enumerate();
    Goal {
        leaving: leaving.map(|(_, load)| load.replicas).sum(),
        crowded: partitions.iter().map(|partition| model.crowded(&partition.replicas)).sum(),
        overfull: each().map(|(at, load)| model.overfull(at, load)).sum(),
        uneven: each().map(|(at, load)| model.uneven(at, load)).sum(),
    }
}
