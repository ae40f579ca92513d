//! Evens out the replicas of each topic across brokers, wherever that does not raise the placement cost.
//!
//! The placement cost considers only each broker's totals, which are cheapest to balance by moving empty partitions.
//! A new broker would then get no share of a small but busy topic. Every step lowers the sum of the squared per-topic
//! counts, so the search terminates.

use std::collections::{BTreeMap, BTreeSet};

use base::NodeId;

use super::cost::active_brokers;
use super::plan::{CostDelta, PlanSearch, RebalancePlan, Step, build_plan};
use super::{PlannerBroker, PlannerPartition};

/// The rounding error by which two opposite moves may appear to raise the imbalance.
const ROUNDING_ERROR: f64 = 1e-12;

/// Extends `plan` with replica moves that spread each topic. `topics` names the topic of each partition.
#[must_use]
pub fn spread_replicas(
    brokers: &[PlannerBroker],
    partitions: &[PlannerPartition],
    topics: &[&str],
    plan: RebalancePlan,
) -> RebalancePlan {
    let mut planned = partitions.to_vec();
    for change in plan.moves {
        planned[change.input_index].replicas = change.replicas;
    }
    let mut counts: BTreeMap<(&str, NodeId), i64> = BTreeMap::new();
    for (topic, partition) in topics.iter().zip(&planned) {
        partition.replicas.iter().for_each(|node| *counts.entry((*topic, *node)).or_default() += 1);
    }
    let mut spread =
        TopicSearch { search: PlanSearch::new(brokers, planned), original: partitions, topics, counts };
    while spread.improve() {}
    build_plan(brokers, partitions, &spread.search.partitions, plan.stuck)
}

/// A replica that could move to another broker. The derived ordering puts replicas with the same role and a similar
/// size next to each other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct MovableReplica {
    is_leader: bool,
    bytes: u64,
    /// Whether moving this replica only undoes a move that is already planned, and so copies no data.
    is_return: bool,
    partition: usize,
    slot: usize,
}

/// The state of the search that evens out each topic's replicas. Brokers are identified by their index in the
/// planner's input.
struct TopicSearch<'a> {
    search: PlanSearch<'a>,
    original: &'a [PlannerPartition],
    topics: &'a [&'a str],
    counts: BTreeMap<(&'a str, NodeId), i64>,
}

impl TopicSearch<'_> {
    /// Runs one round over all pairs of brokers, and returns whether any replica moved.
    fn improve(&mut self) -> bool {
        let (brokers, mut has_moved) = (self.search.brokers, false);
        for from in active_brokers(brokers) {
            for to in active_brokers(brokers).filter(|to| *to != from) {
                let mut opposite = self.movable(to, from);
                for replica in self.movable(from, to) {
                    has_moved |=
                        self.gap(replica, from, to) >= 2 && self.try_move(replica, (from, to), &mut opposite);
                }
            }
        }
        has_moved
    }

    fn movable(&self, from: usize, to: usize) -> BTreeSet<MovableReplica> {
        let (from, to) = (self.search.brokers[from].node, self.search.brokers[to].node);
        let replicas = self.search.partitions.iter().enumerate().filter_map(|(partition, state)| {
            let slot = state.replicas.iter().position(|node| *node == from)?;
            let is_return = self.original[partition].replicas.contains(&to);
            let replica =
                MovableReplica { is_leader: slot == 0, bytes: state.bytes, is_return, partition, slot };
            (!state.is_fixed && !state.replicas.contains(&to)).then_some(replica)
        });
        replicas.collect()
    }

    /// Moves a replica from broker `from` to broker `to`, either alone or in exchange for a replica in `opposite`.
    /// Does nothing if that would raise the placement cost.
    fn try_move(
        &mut self,
        replica: MovableReplica,
        (from, to): (usize, usize),
        opposite: &mut BTreeSet<MovableReplica>,
    ) -> bool {
        let Some(forward) = self.search.move_delta(replica.partition, replica.slot, to) else { return false };
        self.apply(replica, from, to);
        if is_harmless(&[forward]) {
            return true;
        }
        if let Some(other) = self.counterpart(replica, (from, to), opposite)
            && let Some(back) = self.search.move_delta(other.partition, other.slot, from)
            && is_harmless(&[forward, back])
        {
            opposite.remove(&other);
            self.apply(other, to, from);
            return true;
        }
        self.apply(replica, to, from);
        false
    }

    /// Finds a replica on broker `to` that can move to `from` in exchange for `replica`. The result has a similar
    /// size and role, and moving it does not make its own topic less balanced.
    fn counterpart(
        &self,
        replica: MovableReplica,
        (from, to): (usize, usize),
        opposite: &mut BTreeSet<MovableReplica>,
    ) -> Option<MovableReplica> {
        let bound = MovableReplica { is_return: true, partition: usize::MAX, ..replica };
        loop {
            let neighbors =
                opposite.range(..bound).next_back().into_iter().chain(opposite.range(bound..).next());
            let nearest = neighbors.copied().min_by_key(|other| {
                (other.is_leader != replica.is_leader, other.bytes.abs_diff(replica.bytes))
            })?;
            if self.gap(nearest, to, from) >= 1 {
                return Some(nearest);
            }
            opposite.remove(&nearest);
        }
    }

    /// Returns the number of replicas that broker `from` has of this replica's topic, minus the number that broker
    /// `to` has.
    fn gap(&self, replica: MovableReplica, from: usize, to: usize) -> i64 {
        let topic = self.topics[replica.partition];
        let count =
            |broker: usize| self.counts.get(&(topic, self.search.brokers[broker].node)).copied().unwrap_or(0);
        count(from) - count(to)
    }

    fn apply(&mut self, replica: MovableReplica, from: usize, to: usize) {
        self.search.apply_step(replica.partition, Step::Replace(replica.slot, to));
        for (broker, change) in [(from, -1), (to, 1)] {
            let key = (self.topics[replica.partition], self.search.brokers[broker].node);
            *self.counts.entry(key).or_default() += change;
        }
    }
}

fn is_harmless(moves: &[CostDelta]) -> bool {
    moves.iter().all(|delta| delta.rack_violations <= 0)
        && moves.iter().map(|delta| delta.imbalance).sum::<f64>() <= ROUNDING_ERROR
}
