//! A greedy search for replica moves. Each step lowers the [cost](super::placement_cost), so the search terminates.
//!
//! 1. Move each replica on a leaving broker to the target with the lowest cost, largest partitions first.
//! 2. In rounds, find each partition's step with the highest gain per copied byte, and apply these steps best first.
//! 3. When no such step is left, try to swap replicas between two brokers.
//!
//! A step either moves one replica to another broker or changes the preferred leader, which copies no data.

use std::cmp::Ordering;

use base::NodeId;

use super::cost::{BrokerLoad, CostModel, active_brokers};
use super::{BrokerAvailability, PlacementCost, PlannerBroker, PlannerPartition, placement_cost};

/// A planned reassignment of one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionMove {
    /// The partition's index in the planner's input.
    pub input_index: usize,
    /// The target replicas, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The total bytes to copy to the added replicas.
    pub bytes: u64,
}

/// The planned reassignments and their effect on the placement cost.
#[derive(Clone, PartialEq, Debug)]
pub struct RebalancePlan {
    /// The reassignments, at most one per partition.
    pub moves: Vec<PartitionMove>,
    /// The cost of the current placement.
    pub before: PlacementCost,
    /// The cost after all moves.
    pub after: PlacementCost,
    /// The input indexes of partitions that must stay on a leaving broker because no other broker can take them.
    pub stuck: Vec<usize>,
}

/// The smallest reduction in imbalance that justifies a step.
const GAIN_MIN: f64 = 1e-6;

/// The maximum number of search rounds. Most plans need only a few.
const ROUNDS_MAX: usize = 1000;

/// The fixed overhead of any replica move or leader change, expressed as additional bytes to copy.
pub(super) const STEP_BYTES: f64 = (1_u64 << 20) as f64;

/// Plans moves that lower the placement cost. The plan is empty if the search finds no improvement.
#[must_use]
pub fn plan(brokers: &[PlannerBroker], partitions: &[PlannerPartition]) -> RebalancePlan {
    let mut search = PlanSearch::new(brokers, partitions.to_vec());
    let stuck = search.drain_leaving_brokers();
    // Recompute the fair shares, because some partitions may now have fewer replicas.
    let mut search = PlanSearch::new(brokers, search.partitions);
    search.improve();
    build_plan(brokers, partitions, &search.partitions, stuck)
}

/// Plans only the moves that empty the leaving brokers.
#[must_use]
pub fn plan_decommission(brokers: &[PlannerBroker], partitions: &[PlannerPartition]) -> RebalancePlan {
    let mut search = PlanSearch::new(brokers, partitions.to_vec());
    let stuck = search.drain_leaving_brokers();
    build_plan(brokers, partitions, &search.partitions, stuck)
}

pub(super) fn build_plan(
    brokers: &[PlannerBroker],
    partitions: &[PlannerPartition],
    after: &[PlannerPartition],
    stuck: Vec<usize>,
) -> RebalancePlan {
    let moved =
        partitions.iter().zip(after).enumerate().filter(|(_, (old, new))| old.replicas != new.replicas);
    let moves = moved.map(|(at, (old, new))| {
        let added = new.replicas.iter().filter(|node| !old.replicas.contains(node)).count();
        PartitionMove {
            input_index: at,
            replicas: new.replicas.clone(),
            bytes: old.bytes.saturating_mul(added as u64),
        }
    });
    RebalancePlan {
        moves: moves.collect(),
        before: placement_cost(brokers, partitions),
        after: placement_cost(brokers, after),
        stuck,
    }
}

/// The change in placement cost that a step causes. Lower is better, and fields are compared in order.
#[derive(Clone, Copy, PartialEq, PartialOrd, Debug)]
pub(super) struct CostDelta {
    pub(super) rack_violations: i64,
    pub(super) excess_bytes: i64,
    pub(super) imbalance: f64,
}

pub(super) const DELTA_THRESHOLD: CostDelta =
    CostDelta { rack_violations: 0, excess_bytes: 0, imbalance: -GAIN_MIN };

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Moves a replica to another broker. The fields are the replica's index in the replica list, and the target
    /// broker's index.
    Replace(usize, usize),
    /// Makes the replica at this index the preferred leader.
    Lead(usize),
}

pub(super) struct PlanSearch<'a> {
    pub(super) model: CostModel<'a>,
    pub(super) brokers: &'a [PlannerBroker],
    pub(super) partitions: Vec<PlannerPartition>,
    pub(super) loads: Vec<BrokerLoad>,
}

impl<'a> PlanSearch<'a> {
    pub(super) fn new(brokers: &'a [PlannerBroker], partitions: Vec<PlannerPartition>) -> PlanSearch<'a> {
        let model = CostModel::new(brokers, &partitions);
        let loads = model.loads(&partitions);
        PlanSearch { model, brokers, partitions, loads }
    }

    /// Moves replicas off the leaving brokers. Returns the partitions for which no target exists.
    fn drain_leaving_brokers(&mut self) -> Vec<usize> {
        let leaves = |node: &NodeId| {
            self.model
                .broker_index(*node)
                .is_some_and(|at| self.brokers[at].availability == BrokerAvailability::Leaving)
        };
        let must_move =
            |partition: &PlannerPartition| !partition.is_fixed && partition.replicas.iter().any(leaves);
        let mut leaving: Vec<usize> =
            (0..self.partitions.len()).filter(|at| must_move(&self.partitions[*at])).collect();
        leaving.sort_by_key(|at| std::cmp::Reverse(self.partitions[*at].bytes));
        let mut stuck = Vec::new();
        for at in leaving {
            for slot in (0..self.partitions[at].replicas.len()).rev() {
                let from = self.model.broker_index(self.partitions[at].replicas[slot]);
                if from.is_none_or(|from| self.brokers[from].availability != BrokerAvailability::Leaving) {
                    continue;
                }
                let targets =
                    active_brokers(self.brokers).filter_map(|to| Some((self.move_delta(at, slot, to)?, to)));
                let best = targets.min_by(|(one, _), (other, _)| order(*one, *other));
                match best {
                    Some((_, to)) => self.apply_step(at, Step::Replace(slot, to)),
                    None if self.may_shrink(at) => self.drop_replica(at, slot),
                    None => stuck.push(at),
                }
            }
        }
        stuck.dedup();
        stuck
    }

    /// Returns whether partition `at` may lose a replica without getting a replacement. That requires every active
    /// broker to have a replica of the partition already.
    fn may_shrink(&self, at: usize) -> bool {
        let PlannerPartition { replicas, may_shrink, .. } = &self.partitions[at];
        let has = |place: usize| replicas.contains(&self.brokers[place].node);
        *may_shrink && replicas.len() > 1 && active_brokers(self.brokers).all(has)
    }

    fn drop_replica(&mut self, at: usize, slot: usize) {
        let bytes = self.partitions[at].bytes;
        let removed = self.partitions[at].replicas.remove(slot);
        if let Some(from) = self.model.broker_index(removed) {
            self.loads[from] = self.loads[from].minus(BrokerLoad::of_replica(bytes, slot));
        }
        if slot == 0
            && let Some(first) = self.model.broker_index(self.partitions[at].replicas[0])
        {
            self.loads[first].preferred_leaders += 1;
        }
    }

    fn improve(&mut self) {
        for _ in 0..ROUNDS_MAX {
            let mut candidates: Vec<(CostDelta, usize)> =
                (0..self.partitions.len()).filter_map(|at| Some((self.best_step(at)?.0, at))).collect();
            candidates.sort_by(|(one, _), (other, _)| order(*one, *other));
            if candidates.is_empty() && !self.swap_replicas() {
                return;
            }
            for (_, at) in candidates {
                // Find the partition's best step again, because earlier steps of this round have changed the brokers'
                // loads.
                if let Some((_, step)) = self.best_step(at) {
                    self.apply_step(at, step);
                }
            }
        }
    }

    /// Returns the best replica move or leader change for a partition, if any lowers the cost enough. The returned
    /// change in imbalance is per copied byte.
    fn best_step(&self, at: usize) -> Option<(CostDelta, Step)> {
        let PlannerPartition { replicas, bytes, is_fixed, .. } = &self.partitions[at];
        if *is_fixed {
            return None;
        }
        let slots = 0..replicas.len();
        let replaced = slots.clone().flat_map(|slot| {
            active_brokers(self.brokers).filter_map(move |to| {
                let change = self.move_delta(at, slot, to)?;
                Some((change, *bytes, Step::Replace(slot, to)))
            })
        });
        let led = slots.skip(1).filter_map(|slot| Some((self.leader_delta(at, slot)?, 0, Step::Lead(slot))));
        let worthwhile = replaced.chain(led).filter(|(change, ..)| *change < DELTA_THRESHOLD);
        let each = worthwhile.map(|(change, bytes, step)| {
            let uneven = change.imbalance / (bytes as f64 + STEP_BYTES);
            (CostDelta { imbalance: uneven, ..change }, step)
        });
        each.min_by(|(one, _), (other, _)| order(*one, *other))
    }

    /// The cost change of moving the replica at index `slot` of partition `at` to the broker at index `to`, or `None`
    /// if the move is not allowed.
    pub(super) fn move_delta(&self, at: usize, slot: usize, to: usize) -> Option<CostDelta> {
        let PlannerPartition { replicas, bytes, .. } = &self.partitions[at];
        let node = self.brokers[to].node;
        let from = self.model.broker_index(replicas[slot])?;
        if replicas.contains(&node) || self.brokers[from].availability == BrokerAvailability::Unreachable {
            return None;
        }
        let one = BrokerLoad::of_replica(*bytes, slot);
        let (source_load, target_load) = (self.loads[from].minus(one), self.loads[to].plus(one));
        if self.model.excess_bytes(to, target_load) > 0 {
            return None;
        }
        let mut next = replicas.clone();
        next[slot] = node;
        let crowded = self.model.rack_violations(&next) as i64 - self.model.rack_violations(replicas) as i64;
        let overfull = self.model.excess_bytes(from, source_load).cast_signed()
            - self.model.excess_bytes(from, self.loads[from]).cast_signed();
        let uneven = self.imbalance_delta(from, source_load) + self.imbalance_delta(to, target_load);
        Some(CostDelta { rack_violations: crowded, excess_bytes: overfull, imbalance: uneven })
    }

    /// Returns the cost change of making the replica at `slot` the preferred leader, or `None` unless the old and the
    /// new leader are both active brokers.
    fn leader_delta(&self, at: usize, slot: usize) -> Option<CostDelta> {
        let replicas = &self.partitions[at].replicas;
        let (old, new) = (self.model.broker_index(replicas[0])?, self.model.broker_index(replicas[slot])?);
        let stay = |at: usize| self.brokers[at].availability == BrokerAvailability::Active;
        if !stay(old) || !stay(new) {
            return None;
        }
        let with = |load: BrokerLoad, leads| BrokerLoad { preferred_leaders: leads, ..load };
        let (less, more) = (self.loads[old], self.loads[new]);
        let uneven = self.imbalance_delta(old, with(less, less.preferred_leaders - 1))
            + self.imbalance_delta(new, with(more, more.preferred_leaders + 1));
        Some(CostDelta { rack_violations: 0, excess_bytes: 0, imbalance: uneven })
    }

    /// The change in a broker's imbalance if its load became `load`.
    pub(super) fn imbalance_delta(&self, at: usize, load: BrokerLoad) -> f64 {
        self.model.imbalance(at, load) - self.model.imbalance(at, self.loads[at])
    }

    pub(super) fn apply_step(&mut self, at: usize, step: Step) {
        let known = |place: Option<usize>| place.expect("steps refer only to known brokers");
        let PlannerPartition { replicas, bytes, .. } = &mut self.partitions[at];
        match step {
            Step::Replace(slot, to) => {
                let (from, one) =
                    (known(self.model.broker_index(replicas[slot])), BrokerLoad::of_replica(*bytes, slot));
                self.loads[from] = self.loads[from].minus(one);
                self.loads[to] = self.loads[to].plus(one);
                replicas[slot] = self.brokers[to].node;
            }
            Step::Lead(slot) => {
                self.loads[known(self.model.broker_index(replicas[0]))].preferred_leaders -= 1;
                self.loads[known(self.model.broker_index(replicas[slot]))].preferred_leaders += 1;
                replicas[..=slot].rotate_right(1);
            }
        }
    }
}

pub(super) fn order(one: CostDelta, other: CostDelta) -> Ordering {
    one.partial_cmp(&other).unwrap_or(Ordering::Equal)
}
