//! Evens out the preferred leaders at the end of a rebalance plan, both in total and within each topic. This copies
//! no data.
//!
//! Balancing only each broker's total is not enough: the many partitions of an idle topic would hide the skew of a
//! busy topic. The search terminates because every step lowers the sum of the squared totals, or keeps that sum and
//! lowers the sum of the squared per-topic counts.

use std::collections::{BTreeMap, BTreeSet};

use base::NodeId;

use super::cost::active_brokers;
use super::plan::{RebalancePlan, build_plan};
use super::{PlannerBroker, PlannerPartition};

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

/// A way to move one preferred leadership of a topic between two brokers: directly through the partition `first`, or
/// through an intermediate broker and a second partition.
#[derive(Clone, Copy)]
struct Route {
    first: usize,
    /// For an indirect route: the intermediate broker that takes over partition `first`, and the partition that this
    /// broker hands to the destination in exchange.
    relay: Option<(NodeId, usize)>,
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
        let all_routes = self.routes(active);
        let mut has_changed = false;
        for (&(from, to), routes) in &all_routes {
            let mut opposite = all_routes.get(&(to, from)).into_iter().flatten().copied();
            for &route in routes {
                let Some(topic_gap) = self.topic_gap(route, from, to) else { continue };
                let total = |node| self.totals.get(&node).copied().unwrap_or(0);
                let total_gap = total(from) - total(to);
                if total_gap < 2 && topic_gap < 2 {
                    continue;
                }
                if total_gap < 1 {
                    // Keep both brokers' total leader counts unchanged, by moving the leadership of another topic's
                    // partition in the opposite direction.
                    let Some(other) = opposite.find(|other| self.topic_gap(*other, to, from) >= Some(1))
                    else {
                        continue;
                    };
                    self.transfer(other, from);
                }
                self.transfer(route, to);
                has_changed = true;
            }
        }
        has_changed
    }

    /// Returns the ways to move a leadership between each pair of active brokers. Direct routes come before those
    /// through a third broker.
    fn routes(&self, active: &BTreeSet<NodeId>) -> BTreeMap<(NodeId, NodeId), Vec<Route>> {
        let mut routes: BTreeMap<_, Vec<Route>> = BTreeMap::new();
        // For each topic and leader, one partition that each follower could take over.
        let mut offers: BTreeMap<_, BTreeMap<NodeId, usize>> = BTreeMap::new();
        for (first, partition) in
            self.partitions.iter().enumerate().filter(|(_, partition)| !partition.is_fixed)
        {
            let Some((&from, followers)) = partition.replicas.split_first() else { continue };
            for &to in followers.iter().filter(|to| active.contains(&from) && active.contains(to)) {
                routes.entry((from, to)).or_default().push(Route { first, relay: None });
                offers.entry((self.topics[first], from)).or_default().insert(to, first);
            }
        }
        for (&(topic, from), direct) in &offers {
            for (&via, &first) in direct {
                let onward = offers.get(&(topic, via)).into_iter().flatten();
                for (&to, &second) in onward.filter(|(to, _)| **to != from && !direct.contains_key(to)) {
                    routes.entry((from, to)).or_default().push(Route { first, relay: Some((via, second)) });
                }
            }
        }
        routes
    }

    /// Returns the number of partitions that `from` leads in the route's topic, minus the number that `to` leads.
    /// Returns `None` if a partition on the route has changed its leader since the route was computed.
    fn topic_gap(&self, route: Route, from: NodeId, to: NodeId) -> Option<i64> {
        let count = |node| self.by_topic.get(&(self.topics[route.first], node)).copied().unwrap_or(0);
        let leads = |(node, index): (NodeId, usize)| self.partitions[index].replicas[0] == node;
        (leads((from, route.first)) && route.relay.is_none_or(leads)).then(|| count(from) - count(to))
    }

    fn transfer(&mut self, route: Route, to: NodeId) {
        match route.relay {
            None => self.set_leader(route.first, to),
            Some((via, second)) => {
                self.set_leader(route.first, via);
                self.set_leader(second, to);
            }
        }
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
