//! Evens out the preferred leaders at the end of a plan, both in total and within each topic. This copies no data.
//!
//! Totals alone are not enough: the many partitions of an idle topic would hide the skew of a busy one. Every step
//! lowers the sum of the squared totals, or keeps it and lowers that of the per-topic counts, so the search terminates.

use std::collections::{BTreeMap, BTreeSet};

use super::cost::active_brokers;
use super::plan::{RebalancePlan, build_plan};
use super::{PlannerBroker, PlannerPartition};
use crate::base::NodeId;

/// Extends `plan` with changes of preferred leaders. `topics` names the topic of each partition.
#[must_use]
pub fn spread_leaders(
    brokers: &[PlannerBroker],
    partitions: &[PlannerPartition],
    topics: &[&str],
    plan: RebalancePlan,
) -> RebalancePlan {
    let mut search = LeaderSearch {
        partitions: partitions.to_vec(),
        topics,
        totals: BTreeMap::new(),
        by_topic: BTreeMap::new(),
    };
    for planned in plan.moves {
        search.partitions[planned.input_index].replicas = planned.replicas;
    }
    (0..partitions.len()).for_each(|index| search.count_leader(index, 1));
    let active = active_brokers(brokers).map(|index| brokers[index].node).collect();
    while search.improve(&active) {}
    build_plan(brokers, partitions, &search.partitions, plan.stuck)
}

struct LeaderSearch<'a> {
    partitions: Vec<PlannerPartition>,
    topics: &'a [&'a str],
    totals: BTreeMap<NodeId, i64>,
    by_topic: BTreeMap<(&'a str, NodeId), i64>,
}

impl LeaderSearch<'_> {
    /// Runs one round over all pairs of brokers, and returns whether any leader changed.
    fn improve(&mut self, active: &BTreeSet<NodeId>) -> bool {
        let movable = self.movable(active);
        let mut has_changed = false;
        for (&(from, to), indexes) in &movable {
            let mut opposite = movable.get(&(to, from)).into_iter().flatten().copied();
            for &index in indexes {
                let Some(topic_gap) = self.topic_gap(index, from, to) else { continue };
                let total = |node| self.totals.get(&node).copied().unwrap_or(0);
                let total_gap = total(from) - total(to);
                if total_gap < 2 && topic_gap < 2 {
                    continue;
                }
                if total_gap < 1 {
                    // Keep the totals by moving a partition of another topic in the opposite direction.
                    let Some(other) = opposite.find(|other| self.topic_gap(*other, to, from) >= Some(1))
                    else {
                        continue;
                    };
                    self.set_leader(other, from);
                }
                self.set_leader(index, to);
                has_changed = true;
            }
        }
        has_changed
    }

    /// For each pair of a preferred leader and a follower, the partitions in which they can trade places.
    fn movable(&self, active: &BTreeSet<NodeId>) -> BTreeMap<(NodeId, NodeId), Vec<usize>> {
        let mut movable: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (index, partition) in
            self.partitions.iter().enumerate().filter(|(_, partition)| !partition.is_fixed)
        {
            let Some((leader, followers)) = partition.replicas.split_first() else { continue };
            for follower in
                followers.iter().filter(|follower| active.contains(leader) && active.contains(follower))
            {
                movable.entry((*leader, *follower)).or_default().push(index);
            }
        }
        movable
    }

    /// How many more partitions of this partition's topic `from` leads than `to`. `None` unless `from` leads this one.
    fn topic_gap(&self, index: usize, from: NodeId, to: NodeId) -> Option<i64> {
        let count = |node| self.by_topic.get(&(self.topics[index], node)).copied().unwrap_or(0);
        (self.partitions[index].replicas[0] == from).then(|| count(from) - count(to))
    }

    fn set_leader(&mut self, index: usize, leader: NodeId) {
        self.count_leader(index, -1);
        self.partitions[index].replicas.sort_by_key(|node| *node != leader);
        self.count_leader(index, 1);
    }

    fn count_leader(&mut self, index: usize, change: i64) {
        if let Some(&leader) = self.partitions[index].replicas.first() {
            *self.totals.entry(leader).or_default() += change;
            *self.by_topic.entry((self.topics[index], leader)).or_default() += change;
        }
    }
}
