//! Swaps replicas of different sizes between two brokers, which evens out disk usage without changing replica counts.

use super::cost::{BrokerLoad, active_brokers};
use super::plan::{CostDelta, DELTA_THRESHOLD, PlanSearch, STEP_BYTES, Step, order};

/// A replica's size in bytes, its partition's index in the input, and its index in that partition's replica list.
type Replica = (u64, usize, usize);

impl PlanSearch<'_> {
    /// Applies the best replica swap for the first pair of brokers where a swap lowers the cost. Returns false if
    /// there is no such pair.
    pub(super) fn swap_replicas(&mut self) -> bool {
        let surplus = |at: usize| self.model.surplus(at, self.loads[at]);
        let mut over: Vec<usize> = active_brokers(self.brokers).filter(|at| surplus(*at) > 0.0).collect();
        over.sort_by(|one, other| surplus(*other).total_cmp(&surplus(*one)));
        let mut under: Vec<usize> = active_brokers(self.brokers).filter(|at| surplus(*at) < 0.0).collect();
        under.sort_by(|one, other| surplus(*one).total_cmp(&surplus(*other)));
        let replicas = |at| self.replicas_of(at);
        let underloaded: Vec<(usize, Vec<Replica>)> =
            under.into_iter().map(|at| (at, replicas(at))).collect();
        let found = over.into_iter().find_map(|from| {
            let sources = replicas(from);
            underloaded.iter().find_map(|(to, targets)| {
                Some((from, *to, self.best_pair((from, &sources), (*to, targets))?))
            })
        });
        let Some((from, to, (large, small))) = found else { return false };
        self.apply_step(large.1, Step::Replace(large.2, to));
        self.apply_step(small.1, Step::Replace(small.2, from));
        true
    }

    /// The movable replicas of a broker, smallest first.
    fn replicas_of(&self, at: usize) -> Vec<Replica> {
        let node = self.brokers[at].node;
        let all = self.partitions.iter().enumerate().filter(|(_, partition)| !partition.is_fixed);
        let slots = all.filter_map(|(at, partition)| {
            let slot = partition.replicas.iter().position(|other| *other == node)?;
            Some((partition.bytes, at, slot))
        });
        let mut replicas: Vec<Replica> = slots.collect();
        replicas.sort_unstable();
        replicas
    }

    /// The best swap between two brokers. For each source replica, only the two target replicas closest to the ideal
    /// size difference are evaluated.
    fn best_pair(
        &self,
        (from, sources): (usize, &[Replica]),
        (to, targets): (usize, &[Replica]),
    ) -> Option<(Replica, Replica)> {
        let surplus = |at: usize| self.model.surplus(at, self.loads[at]);
        let wanted = surplus(from).min(-surplus(to)) as u64;
        let pairs = sources.iter().filter(|large| large.0 > 0).flat_map(|large| {
            let next = targets.partition_point(|small| small.0.saturating_add(wanted) < large.0);
            let near = &targets[next.saturating_sub(1)..targets.len().min(next + 1)];
            near.iter().map(move |small| (*large, *small))
        });
        let worthwhile = pairs.filter_map(|(large, small)| {
            let change =
                self.swap_delta((from, large), (to, small)).filter(|change| *change < DELTA_THRESHOLD)?;
            let uneven = change.imbalance / ((large.0 + small.0) as f64 + STEP_BYTES);
            Some((CostDelta { imbalance: uneven, ..change }, (large, small)))
        });
        worthwhile.min_by(|(one, _), (other, _)| order(*one, *other)).map(|(_, pair)| pair)
    }

    fn swap_delta(
        &self,
        (from, large): (usize, Replica),
        (to, small): (usize, Replica),
    ) -> Option<CostDelta> {
        let (given, taken) =
            (BrokerLoad::of_replica(large.0, large.2), BrokerLoad::of_replica(small.0, small.2));
        let left = self.loads[from].minus(given).plus(taken);
        let right = self.loads[to].minus(taken).plus(given);
        let (mut crowded, mut overfull) = (0, 0);
        for ((_, at, slot), next) in [(large, to), (small, from)] {
            let (old, node) = (&self.partitions[at].replicas, self.brokers[next].node);
            if old.contains(&node) {
                return None;
            }
            let mut new = old.clone();
            new[slot] = node;
            crowded += self.model.rack_violations(&new).cast_signed()
                - self.model.rack_violations(old).cast_signed();
        }
        for (at, load) in [(from, left), (to, right)] {
            let (old, new) = (self.model.excess_bytes(at, self.loads[at]), self.model.excess_bytes(at, load));
            if new > old {
                return None;
            }
            overfull += new.cast_signed() - old.cast_signed();
        }
        let uneven = self.imbalance_delta(from, left) + self.imbalance_delta(to, right);
        Some(CostDelta { rack_violations: crowded, excess_bytes: overfull, imbalance: uneven })
    }
}
