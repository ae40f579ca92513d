//! A greedy search for replica moves. Each step lowers the [cost](super::placement_cost), so the search terminates.
//!
//! 1. Move each replica on a leaving broker to the target with the lowest cost, largest partitions first.
//! 2. In rounds, find each partition's step with the highest gain per copied byte, and apply these steps best first.
//! 3. When no such step is left, try to swap replicas between two brokers.
//!
//! A step either moves one replica to another broker or changes the preferred leader, which copies no data.

use std::cmp::Ordering;

use super::goal::{Load, Scales, staying};
use super::{Goal, Holding, Member, Standing, goal};
use crate::base::NodeId;

/// A planned reassignment of one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    /// The partition's index in the planner's input.
    pub at: usize,
    /// The target replicas, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The total bytes to copy to the added replicas.
    pub bytes: u64,
}

/// The planned reassignments and their effect on the placement cost.
#[derive(Clone, PartialEq, Debug)]
pub struct Plan {
    /// The reassignments, at most one per partition.
    pub moves: Vec<Move>,
    /// The cost of the current placement.
    pub before: Goal,
    /// The cost after all moves.
    pub after: Goal,
    /// The input indexes of partitions that must stay on a leaving broker because no other broker can take them.
    pub stuck: Vec<usize>,
}

/// The smallest reduction in imbalance that justifies a step.
const GAIN_MIN: f64 = 1e-6;

/// The maximum number of search rounds. Most plans need only a few.
const ROUNDS_MAX: usize = 1000;

/// The fixed overhead of a step, expressed as additional bytes to copy.
pub(super) const STEP_BYTES: f64 = (1_u64 << 20) as f64;

/// Plans moves that lower the placement cost. The plan is empty if the search finds no improvement.
#[must_use]
pub fn plan(brokers: &[Member], partitions: &[Holding]) -> Plan {
    let mut search = Search::of(brokers, partitions.to_vec());
    let stuck = search.empty_leavers();
    // Recompute the fair shares, because some partitions may now have fewer replicas.
    let mut search = Search::of(brokers, search.partitions);
    search.improve();
    told(brokers, partitions, &search.partitions, stuck)
}

/// Plans only the moves that empty the leaving brokers.
#[must_use]
pub fn vacate(brokers: &[Member], partitions: &[Holding]) -> Plan {
    let mut search = Search::of(brokers, partitions.to_vec());
    let stuck = search.empty_leavers();
    told(brokers, partitions, &search.partitions, stuck)
}

fn told(brokers: &[Member], partitions: &[Holding], after: &[Holding], stuck: Vec<usize>) -> Plan {
    let moved =
        partitions.iter().zip(after).enumerate().filter(|(_, (old, new))| old.replicas != new.replicas);
    let moves = moved.map(|(at, (old, new))| {
        let added = new.replicas.iter().filter(|node| !old.replicas.contains(node)).count();
        Move { at, replicas: new.replicas.clone(), bytes: old.bytes.saturating_mul(added as u64) }
    });
    Plan { moves: moves.collect(), before: goal(brokers, partitions), after: goal(brokers, after), stuck }
}

/// The change in placement cost that a step causes. Lower is better, and fields are compared in order.
#[derive(Clone, Copy, PartialEq, PartialOrd, Debug)]
pub(super) struct Change {
    pub(super) crowded: i64,
    pub(super) overfull: i64,
    pub(super) uneven: f64,
}

pub(super) const WORTH_IT: Change = Change { crowded: 0, overfull: 0, uneven: -GAIN_MIN };

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Moves the replica at the first index (in the replica list) to the broker at the second index.
    Replace(usize, usize),
    /// Makes the replica at this index the preferred leader.
    Lead(usize),
}

pub(super) struct Search<'a> {
    pub(super) model: Scales<'a>,
    pub(super) brokers: &'a [Member],
    pub(super) partitions: Vec<Holding>,
    pub(super) loads: Vec<Load>,
}

impl<'a> Search<'a> {
    fn of(brokers: &'a [Member], partitions: Vec<Holding>) -> Search<'a> {
        let model = Scales::of(brokers, &partitions);
        let loads = model.loads(&partitions);
        Search { model, brokers, partitions, loads }
    }

    /// Moves replicas off the leaving brokers. Returns the partitions for which no target exists.
    fn empty_leavers(&mut self) -> Vec<usize> {
        let leaves = |node: &NodeId| {
            self.model.place(*node).is_some_and(|at| self.brokers[at].standing == Standing::Leaves)
        };
        let must_move = |partition: &Holding| !partition.is_fixed && partition.replicas.iter().any(leaves);
        let mut leaving: Vec<usize> =
            (0..self.partitions.len()).filter(|at| must_move(&self.partitions[*at])).collect();
        leaving.sort_by_key(|at| std::cmp::Reverse(self.partitions[*at].bytes));
        let mut stuck = Vec::new();
        for at in leaving {
            for slot in (0..self.partitions[at].replicas.len()).rev() {
                let from = self.model.place(self.partitions[at].replicas[slot]);
                if from.is_none_or(|from| self.brokers[from].standing != Standing::Leaves) {
                    continue;
                }
                let targets = staying(self.brokers).filter_map(|to| Some((self.replace(at, slot, to)?, to)));
                let best = targets.min_by(|(one, _), (other, _)| order(*one, *other));
                match best {
                    Some((_, to)) => self.take(at, Step::Replace(slot, to)),
                    None if self.may_shrink(at) => self.drop_replica(at, slot),
                    None => stuck.push(at),
                }
            }
        }
        stuck.dedup();
        stuck
    }

    /// Whether a replica can be dropped without a replacement, which requires every active broker to have one already.
    fn may_shrink(&self, at: usize) -> bool {
        let Holding { replicas, may_shrink, .. } = &self.partitions[at];
        let has = |place: usize| replicas.contains(&self.brokers[place].node);
        *may_shrink && replicas.len() > 1 && staying(self.brokers).all(has)
    }

    fn drop_replica(&mut self, at: usize, slot: usize) {
        let bytes = self.partitions[at].bytes;
        let removed = self.partitions[at].replicas.remove(slot);
        if let Some(from) = self.model.place(removed) {
            self.loads[from] = self.loads[from].less(Load::of(bytes, slot));
        }
        if slot == 0
            && let Some(first) = self.model.place(self.partitions[at].replicas[0])
        {
            self.loads[first].leads += 1;
        }
    }

    fn improve(&mut self) {
        for _ in 0..ROUNDS_MAX {
            let mut candidates: Vec<(Change, usize)> =
                (0..self.partitions.len()).filter_map(|at| Some((self.best(at)?.0, at))).collect();
            candidates.sort_by(|(one, _), (other, _)| order(*one, *other));
            if candidates.is_empty() && !self.exchange() {
                return;
            }
            for (_, at) in candidates {
                // Evaluate again, because earlier steps of this round have changed the loads.
                if let Some((_, step)) = self.best(at) {
                    self.take(at, step);
                }
            }
        }
    }

    /// The best worthwhile step for a partition, with its change in imbalance scaled per copied byte.
    fn best(&self, at: usize) -> Option<(Change, Step)> {
        let Holding { replicas, bytes, is_fixed, .. } = &self.partitions[at];
        if *is_fixed {
            return None;
        }
        let slots = 0..replicas.len();
        let replaced = slots.clone().flat_map(|slot| {
            staying(self.brokers).filter_map(move |to| {
                let change = self.replace(at, slot, to)?;
                Some((change, *bytes, Step::Replace(slot, to)))
            })
        });
        let led = slots.skip(1).filter_map(|slot| Some((self.lead(at, slot)?, 0, Step::Lead(slot))));
        let worthwhile = replaced.chain(led).filter(|(change, ..)| *change < WORTH_IT);
        let each = worthwhile.map(|(change, bytes, step)| {
            let uneven = change.uneven / (bytes as f64 + STEP_BYTES);
            (Change { uneven, ..change }, step)
        });
        each.min_by(|(one, _), (other, _)| order(*one, *other))
    }

    /// The cost change of moving a replica to broker `to`, or `None` if the move is not allowed.
    fn replace(&self, at: usize, slot: usize, to: usize) -> Option<Change> {
        let Holding { replicas, bytes, .. } = &self.partitions[at];
        let node = self.brokers[to].node;
        let from = self.model.place(replicas[slot])?;
        if replicas.contains(&node) || self.brokers[from].standing == Standing::Away {
            return None;
        }
        let one = Load::of(*bytes, slot);
        let (source_load, target_load) = (self.loads[from].less(one), self.loads[to].plus(one));
        if self.model.overfull(to, target_load) > 0 {
            return None;
        }
        let mut next = replicas.clone();
        next[slot] = node;
        let crowded = self.model.crowded(&next) as i64 - self.model.crowded(replicas) as i64;
        let overfull = self.model.overfull(from, source_load).cast_signed()
            - self.model.overfull(from, self.loads[from]).cast_signed();
        let uneven = self.becomes(from, source_load) + self.becomes(to, target_load);
        Some(Change { crowded, overfull, uneven })
    }

    /// The cost change of making the replica at `slot` the preferred leader, or `None` unless both brokers are active.
    fn lead(&self, at: usize, slot: usize) -> Option<Change> {
        let replicas = &self.partitions[at].replicas;
        let (old, new) = (self.model.place(replicas[0])?, self.model.place(replicas[slot])?);
        let stay = |at: usize| self.brokers[at].standing == Standing::Stays;
        if !stay(old) || !stay(new) {
            return None;
        }
        let with = |load: Load, leads| Load { leads, ..load };
        let (less, more) = (self.loads[old], self.loads[new]);
        let uneven =
            self.becomes(old, with(less, less.leads - 1)) + self.becomes(new, with(more, more.leads + 1));
        Some(Change { crowded: 0, overfull: 0, uneven })
    }

    /// The change in a broker's imbalance if its load became `load`.
    pub(super) fn becomes(&self, at: usize, load: Load) -> f64 {
        self.model.uneven(at, load) - self.model.uneven(at, self.loads[at])
    }

    pub(super) fn take(&mut self, at: usize, step: Step) {
        let known = |place: Option<usize>| place.expect("steps refer only to known brokers");
        let Holding { replicas, bytes, .. } = &mut self.partitions[at];
        match step {
            Step::Replace(slot, to) => {
                let (from, one) = (known(self.model.place(replicas[slot])), Load::of(*bytes, slot));
                self.loads[from] = self.loads[from].less(one);
                self.loads[to] = self.loads[to].plus(one);
                replicas[slot] = self.brokers[to].node;
            }
            Step::Lead(slot) => {
                self.loads[known(self.model.place(replicas[0]))].leads -= 1;
                self.loads[known(self.model.place(replicas[slot]))].leads += 1;
                replicas[..=slot].rotate_right(1);
            }
        }
    }
}

pub(super) fn order(one: Change, other: Change) -> Ordering {
    one.partial_cmp(&other).unwrap_or(Ordering::Equal)
}
