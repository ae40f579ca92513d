//! Spreads replicas over the cores of one log directory. New replicas and rebalancing use the same rules.
//!
//! The best core for a replica has the fewest of the following, in order of priority:
//!
//! 1. Replicas of the same topic with the same preferred leader. These counts end up within one of each other.
//! 2. Replicas of the same topic. These counts also end up within one.
//! 3. Replicas of all topics, where those with the same preferred leader weigh more.
//!
//! The rules treat all preferred leaders alike, including this broker. Brokers with the same replicas and core count
//! therefore choose the same cores, and each core replicates to a single core of each peer.
//!
//! Every move lowers the sums of the squares of these counts, compared in the same order, so rebalancing always ends.

use std::collections::{BTreeMap, BTreeSet};

use base::NodeId;
use metadata::{Image, PartitionState};
use uuid::Uuid;

/// The extra weight of replicas with the same preferred leader. Leading costs more than following, so an even number
/// of leaders matters more than an even number of replicas.
const LEADER_WEIGHT: i64 = 2;

/// The difference between cores, in leaders and in replicas, that a deletion may leave. Two evenly spread topics can
/// add up to this much.
const TOLERATED_SKEW: i64 = 2;

/// The three counts in the module documentation, for one replica and core.
pub(super) type CoreCost = [i64; 3];

/// A replica's preferred leader, and its core within the log directory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct PlacedReplica {
    pub(super) leader: NodeId,
    pub(super) core: usize,
}

impl PlacedReplica {
    /// The partition's replica on `node`, whose log directory has `cores` cores.
    pub(super) fn of(state: &PartitionState, node: NodeId, cores: usize) -> PlacedReplica {
        PlacedReplica { leader: state.replicas[0], core: usize::from(state.core_number(node).0) % cores }
    }
}

/// Replicas per core, in total and for each preferred leader.
struct CoreCounts {
    total: Vec<i64>,
    by_leader: BTreeMap<NodeId, Vec<i64>>,
}

impl CoreCounts {
    fn new(cores: usize) -> CoreCounts {
        CoreCounts { total: vec![0; cores], by_leader: BTreeMap::new() }
    }

    fn add(&mut self, PlacedReplica { leader, core }: PlacedReplica, count: i64) {
        self.total[core] += count;
        self.by_leader.entry(leader).or_insert_with(|| vec![0; self.total.len()])[core] += count;
    }
}

/// The replica counts of a log directory's cores, for all topics and for the topic that is being spread.
pub(super) struct CoreLoad {
    all: CoreCounts,
    topic: CoreCounts,
}

impl CoreLoad {
    /// Counts the replicas in a log directory of broker `node`, which is served by `cores` cores.
    pub(super) fn new(image: &Image, node: NodeId, directory: Uuid, cores: usize) -> CoreLoad {
        let mut all = CoreCounts::new(cores);
        let groups = image.share(node).into_iter().flat_map(|share| &share.by_leader);
        for (&(_, leader, number), &count) in groups.filter(|((id, ..), _)| *id == directory) {
            all.add(PlacedReplica { leader, core: usize::from(number.0) % cores }, count as i64);
        }
        CoreLoad { all, topic: CoreCounts::new(cores) }
    }

    pub(super) fn cores(&self) -> usize {
        self.all.total.len()
    }

    /// Whether every core is in use, and has about the same number of replicas and of leaders. `node` is this broker.
    pub(super) fn is_nearly_even(&self, node: NodeId) -> bool {
        let is_even = |counts: &Vec<i64>| {
            counts.iter().max().zip(counts.iter().min()).is_none_or(|(max, min)| max - min <= TOLERATED_SKEW)
        };
        !self.all.total.contains(&0)
            && is_even(&self.all.total)
            && self.all.by_leader.get(&node).is_none_or(is_even)
    }

    /// Turns to another topic. Its `existing` replicas must already be included in the counts of all topics.
    pub(super) fn begin_topic(&mut self, existing: impl Iterator<Item = PlacedReplica>) {
        self.topic = CoreCounts::new(self.cores());
        existing.for_each(|replica| self.topic.add(replica, 1));
    }

    /// Adds a replica of the current topic (`count` is 1), or removes it (`count` is -1).
    pub(super) fn add(&mut self, replica: PlacedReplica, count: i64) {
        self.all.add(replica, count);
        self.topic.add(replica, count);
    }

    /// Returns the cost of adding a replica with this preferred leader, as a function of the core.
    pub(super) fn costs(&self, leader: NodeId) -> impl Fn(usize) -> CoreCost {
        let (in_topic, in_all) = (self.topic.by_leader.get(&leader), self.all.by_leader.get(&leader));
        move |core| {
            let weighted = self.all.total[core] + LEADER_WEIGHT * in_all.map_or(0, |counts| counts[core]);
            [in_topic.map_or(0, |counts| counts[core]), self.topic.total[core], weighted]
        }
    }

    /// Makes one pass over the movable `replicas` of the current topic. Returns whether any got a better core.
    pub(super) fn improve(&mut self, replicas: &mut [PlacedReplica]) -> bool {
        let mut has_moved = false;
        for replica in replicas.iter_mut() {
            self.add(*replica, -1);
            let best = {
                let cost = self.costs(replica.leader);
                let best = (0..self.cores()).min_by_key(|&core| cost(core));
                best.filter(|&best| cost(best) < cost(replica.core))
            };
            has_moved |= best.is_some();
            replica.core = best.unwrap_or(replica.core);
            self.add(*replica, 1);
        }
        has_moved || self.swap_leaders(replicas)
    }

    /// Exchanges the cores of replicas with different preferred leaders. Many small topics can each be spread evenly
    /// and still have their leaders on the same cores, which no single move can correct.
    fn swap_leaders(&mut self, replicas: &mut [PlacedReplica]) -> bool {
        let mut seen = BTreeSet::new();
        let distinct: Vec<usize> = (0..replicas.len()).filter(|&at| seen.insert(replicas[at])).collect();
        let mut has_swapped = false;
        for &first in &distinct {
            let a = replicas[first];
            let counts = &self.all.by_leader[&a.leader];
            if counts.iter().all(|count| counts[a.core] - count <= 1) {
                continue;
            }
            let gain = |counts: &CoreCounts, b: PlacedReplica| {
                let (of_a, of_b) = (&counts.by_leader[&a.leader], &counts.by_leader[&b.leader]);
                of_a[a.core] - of_a[b.core] + of_b[b.core] - of_b[a.core] - 2
            };
            let helps =
                |at: &usize| gain(&self.all, replicas[*at]) > 0 && gain(&self.topic, replicas[*at]) >= 0;
            let Some(second) = distinct.iter().copied().find(helps) else { continue };
            for (at, core) in [(first, replicas[second].core), (second, a.core)] {
                self.add(replicas[at], -1);
                replicas[at].core = core;
                self.add(replicas[at], 1);
            }
            has_swapped = true;
        }
        has_swapped
    }
}
