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

use base::NodeId;

use super::{BrokerAvailability, PlannerBroker, PlannerPartition};

/// The cost of a replica placement. Lower is better, and the derived ordering compares the fields by priority.
#[derive(Clone, Copy, PartialEq, PartialOrd, Debug, Default)]
pub struct PlacementCost {
    /// The number of replicas on brokers that are being decommissioned.
    pub leaving: u64,
    /// The number of replicas beyond their rack's even share of a partition.
    pub rack_violations: u64,
    /// The bytes by which brokers exceed their usable disk capacity.
    pub excess_bytes: u64,
    /// The imbalance in bytes, replicas and preferred leaders across brokers.
    pub imbalance: f64,
}

/// Relative deviations from a broker's fair share are ignored up to this fraction.
const TOLERANCE: f64 = 0.05;

/// The smallest denominator used for a broker's relative deviation in bytes.
const SHARE_BYTES_MIN: f64 = (1_u64 << 30) as f64;

/// The bytes, replicas and preferred leaders assigned to a broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct BrokerLoad {
    pub(super) bytes: u64,
    pub(super) replicas: u64,
    /// The number of partitions for which the broker is the preferred leader.
    pub(super) preferred_leaders: u64,
}

impl BrokerLoad {
    /// The load of one replica at index `slot` of its replica list.
    pub(super) fn of_replica(bytes: u64, slot: usize) -> BrokerLoad {
        BrokerLoad { bytes, replicas: 1, preferred_leaders: u64::from(slot == 0) }
    }

    pub(super) fn plus(self, other: BrokerLoad) -> BrokerLoad {
        BrokerLoad {
            bytes: self.bytes.saturating_add(other.bytes),
            replicas: self.replicas + other.replicas,
            preferred_leaders: self.preferred_leaders + other.preferred_leaders,
        }
    }

    pub(super) fn minus(self, other: BrokerLoad) -> BrokerLoad {
        BrokerLoad {
            bytes: self.bytes.saturating_sub(other.bytes),
            replicas: self.replicas - other.replicas,
            preferred_leaders: self.preferred_leaders - other.preferred_leaders,
        }
    }
}

/// The inputs of the cost function that stay constant while replicas move: broker indexes, racks and fair shares.
pub(super) struct CostModel<'a> {
    brokers: &'a [PlannerBroker],
    indexes: BTreeMap<NodeId, usize>,
    racks: Vec<usize>,
    /// The number of distinct racks among the active brokers.
    racks_used: usize,
    /// Each broker's fair share of bytes, replicas and preferred leaders.
    shares: Vec<[f64; 3]>,
}

impl<'a> CostModel<'a> {
    pub(super) fn new(brokers: &'a [PlannerBroker], partitions: &[PlannerPartition]) -> CostModel<'a> {
        let indexes: BTreeMap<NodeId, usize> =
            brokers.iter().enumerate().map(|(at, broker)| (broker.node, at)).collect();
        let mut names: BTreeMap<&Option<String>, usize> = BTreeMap::new();
        let rack = |broker: &'a PlannerBroker| {
            let next = names.len();
            *names.entry(&broker.rack).or_insert(next)
        };
        let racks: Vec<usize> = brokers.iter().map(rack).collect();
        let mut used: Vec<usize> = active_brokers(brokers).map(|at| racks[at]).collect();
        used.sort_unstable();
        used.dedup();
        let mut model = CostModel { brokers, indexes, racks, racks_used: used.len(), shares: Vec::new() };
        let total = model
            .loads(partitions)
            .into_iter()
            .zip(brokers)
            .filter(|(_, broker)| broker.availability != BrokerAvailability::Unreachable)
            .fold(BrokerLoad::default(), |sum, (load, _)| sum.plus(load));
        let count = active_brokers(brokers).count().max(1) as f64;
        let capacities: Option<Vec<f64>> =
            active_brokers(brokers).map(|at| brokers[at].capacity.map(|room| room as f64)).collect();
        let room: f64 = capacities.iter().flatten().sum();
        let part = |broker: &PlannerBroker| match broker.capacity {
            Some(own) if capacities.is_some() && room > 0.0 => own as f64 / room,
            _ => 1.0 / count,
        };
        let shares = |broker| {
            [
                total.bytes as f64 * part(broker),
                total.replicas as f64 / count,
                total.preferred_leaders as f64 / count,
            ]
        };
        model.shares = brokers.iter().map(shares).collect();
        model
    }

    pub(super) fn broker_index(&self, node: NodeId) -> Option<usize> {
        self.indexes.get(&node).copied()
    }

    pub(super) fn broker(&self, at: usize) -> &'a PlannerBroker {
        &self.brokers[at]
    }

    /// The load of each broker, by broker index.
    pub(super) fn loads(&self, partitions: &[PlannerPartition]) -> Vec<BrokerLoad> {
        let mut loads = vec![BrokerLoad::default(); self.brokers.len()];
        for partition in partitions {
            for (slot, node) in partition.replicas.iter().enumerate() {
                let Some(at) = self.broker_index(*node) else { continue };
                loads[at] = loads[at].plus(BrokerLoad::of_replica(partition.bytes, slot));
            }
        }
        loads
    }

    /// The bytes by which the broker at index `at` exceeds its fair share. Negative if it holds less.
    pub(super) fn surplus(&self, at: usize, load: BrokerLoad) -> f64 {
        load.bytes as f64 - self.shares[at][0]
    }

    /// The number of a partition's replicas that exceed their rack's even share.
    pub(super) fn rack_violations(&self, replicas: &[NodeId]) -> u64 {
        let share = replicas.len().div_ceil(self.racks_used.max(1));
        let racks = || replicas.iter().filter_map(|node| Some(self.racks[self.broker_index(*node)?]));
        let before = |at: usize, rack: usize| racks().take(at).filter(|other| *other == rack).count();
        racks().enumerate().filter(|(at, rack)| before(*at, *rack) >= share).count() as u64
    }

    /// The bytes by which an active broker exceeds its usable capacity.
    pub(super) fn excess_bytes(&self, at: usize, load: BrokerLoad) -> u64 {
        let broker = self.broker(at);
        let is_active = broker.availability == BrokerAvailability::Active;
        broker.capacity.filter(|_| is_active).map_or(0, |room| load.bytes.saturating_sub(room))
    }

    /// Returns how unbalanced a broker is: the sum of the squared relative deviations from its fair share of bytes,
    /// replicas and preferred leaders.
    pub(super) fn imbalance(&self, at: usize, load: BrokerLoad) -> f64 {
        if self.broker(at).availability != BrokerAvailability::Active {
            return 0.0;
        }
        let [bytes, replicas, leads] = self.shares[at];
        let deviation = |actual: u64, share: f64, least: f64| {
            let beyond = ((actual as f64 - share).abs() / share.max(least) - TOLERANCE).max(0.0);
            beyond * beyond
        };
        deviation(load.bytes, bytes, SHARE_BYTES_MIN)
            + deviation(load.replicas, replicas, 1.0)
            + deviation(load.preferred_leaders, leads, 1.0)
    }
}

/// The indexes of the active brokers.
pub(super) fn active_brokers(brokers: &[PlannerBroker]) -> impl Iterator<Item = usize> + Clone + '_ {
    (0..brokers.len()).filter(|at| brokers[*at].availability == BrokerAvailability::Active)
}

/// Computes the cost of a replica placement.
#[must_use]
pub fn placement_cost(brokers: &[PlannerBroker], partitions: &[PlannerPartition]) -> PlacementCost {
    let model = CostModel::new(brokers, partitions);
    let loads = model.loads(partitions);
    let leaving =
        brokers.iter().zip(&loads).filter(|(broker, _)| broker.availability == BrokerAvailability::Leaving);
    let each = || loads.iter().copied().enumerate();
    PlacementCost {
        leaving: leaving.map(|(_, load)| load.replicas).sum(),
        rack_violations: partitions.iter().map(|partition| model.rack_violations(&partition.replicas)).sum(),
        excess_bytes: each().map(|(at, load)| model.excess_bytes(at, load)).sum(),
        imbalance: each().map(|(at, load)| model.imbalance(at, load)).sum(),
    }
}
