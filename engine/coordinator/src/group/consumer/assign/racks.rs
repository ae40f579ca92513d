//! Rack-aware assignment, which gives members partitions with a replica in their own rack where possible (KIP-881).
//!
//! This post-processes an assignor's result without changing how many partitions each member has. It looks for a
//! cycle of members in which each member passes a partition to the next, such that more partitions become rack-local.
//! If no such cycle remains, the assignment is optimal for the members' partition counts.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use base::{PartitionKey, TopicId};

use crate::group::consumer::member::PartitionSet;

/// The maximum number of member classes, which are distinct combinations of rack and subscription. A group with more
/// classes is assigned without regard to racks.
const KINDS_MAX: usize = u64::BITS as usize;

/// The maximum number of cyclic exchanges between members that are applied to improve rack locality. Each exchange
/// moves as many equivalent partitions as possible.
const CIRCLES_MAX: usize = 256;

/// The search steps of a whole assignment. The `range` assignor searches once per set of co-partitioned topics.
const STEPS_MAX: usize = CIRCLES_MAX * KINDS_MAX.pow(3);

/// A member's rack and its sorted list of subscribed topics. Members with the same values are interchangeable in an
/// assignment.
type MemberClass<'a> = (Option<&'a str>, &'a [TopicId]);

/// A set of member classes (combinations of rack and subscription), with one bit per class.
type MemberClassSet = u64;

/// A callback that returns whether a partition has a replica in a rack.
pub(in crate::group::consumer) type LiesIn<'a> = &'a dyn Fn(PartitionKey, &str) -> bool;

/// The members of a group that spans several racks, classified by rack and subscription.
pub(super) struct Racks<'a> {
    kinds: Vec<MemberClass<'a>>,
    /// For each subscriber, the index of its rack and subscription in `kinds`.
    kind_of: Vec<usize>,
    lies_in: LiesIn<'a>,
    steps_left: Cell<usize>,
}

/// Partitions that must be assigned to the same member.
pub(super) struct PartitionBundle {
    pub(super) keys: Vec<PartitionKey>,
    /// The index of the subscriber that these partitions are assigned to.
    pub(super) holder: usize,
    /// Whether the subscriber already had these partitions in its previous assignment. If so, other partitions are
    /// moved first.
    pub(super) is_kept: bool,
}

/// Converts bundles into one partition set per subscriber.
pub(super) fn parts_of(lots: Vec<PartitionBundle>, subscribers: usize) -> Vec<PartitionSet> {
    let mut parts = vec![PartitionSet::new(); subscribers];
    lots.into_iter().for_each(|lot| parts[lot.holder].extend(lot.keys));
    parts
}

/// The properties that make two partition bundles interchangeable. These are the member class that a bundle is
/// assigned to, the classes that subscribe to it, and the classes in whose rack it has replicas.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct BundleClass {
    held_by: usize,
    wanted_by: MemberClassSet,
    near_to: MemberClassSet,
}

impl<'a> Racks<'a> {
    /// Classifies the subscribers by rack and subscription. Returns `None` if they are all in one rack, or there are
    /// too many classes.
    pub(super) fn of(
        subscribers: impl Iterator<Item = MemberClass<'a>> + Clone,
        lies_in: LiesIn<'a>,
    ) -> Option<Racks<'a>> {
        if subscribers.clone().zip(subscribers.clone().skip(1)).all(|(one, next)| one.0 == next.0) {
            return None;
        }
        let (mut kinds, mut kind_of) = (Vec::new(), Vec::new());
        for kind in subscribers {
            let place = kinds.iter().position(|known| *known == kind).unwrap_or(kinds.len());
            if place == KINDS_MAX {
                return None;
            } else if place == kinds.len() {
                kinds.push(kind);
            }
            kind_of.push(place);
        }
        Some(Racks { kinds, kind_of, lies_in, steps_left: Cell::new(STEPS_MAX) })
    }

    /// Exchanges partition bundles between members, so that as many as possible have a replica in their member's
    /// rack.
    pub(super) fn improve_rack_locality(&self, lots: &mut [PartitionBundle]) {
        let mut stock: BTreeMap<BundleClass, Vec<usize>> = BTreeMap::new();
        for (place, lot) in lots.iter().enumerate() {
            stock.entry(self.alike(lot)).or_default().push(place);
        }
        stock.values_mut().for_each(|places| places.sort_by_key(|place| Reverse(lots[*place].is_kept)));

        for _ in 0..CIRCLES_MAX {
            let Some(left) = self.steps_left.get().checked_sub(self.kinds.len().pow(3)) else { return };
            self.steps_left.set(left);

            let Some(circle) = find_improving_cycle(self.kinds.len(), stock.keys()) else { return };
            for _ in 0..circle.iter().map(|alike| stock[alike].len()).min().unwrap_or(0) {
                let given: Vec<usize> =
                    circle.iter().filter_map(|alike| stock.get_mut(alike)?.pop()).collect();
                let givers: Vec<usize> = given.iter().map(|place| lots[*place].holder).collect();
                for ((place, alike), taker) in
                    given.into_iter().zip(&circle).zip(givers.iter().cycle().skip(1))
                {
                    lots[place].holder = *taker;
                    stock
                        .entry(BundleClass { held_by: self.kind_of[*taker], ..*alike })
                        .or_default()
                        .push(place);
                }
            }
            stock.retain(|_, places| !places.is_empty());
        }
    }

    fn alike(&self, lot: &PartitionBundle) -> BundleClass {
        let mut alike = BundleClass { held_by: self.kind_of[lot.holder], wanted_by: 0, near_to: 0 };
        for (place, (rack, topics)) in self.kinds.iter().enumerate() {
            let wants = lot.keys.iter().all(|key| topics.binary_search(&key.topic).is_ok());
            let is_near = rack.is_some_and(|rack| lot.keys.iter().all(|key| (self.lies_in)(*key, rack)));
            alike.wanted_by |= MemberClassSet::from(wants) << place;
            alike.near_to |= MemberClassSet::from(is_near) << place;
        }
        alike
    }
}

/// Finds a cycle of moves that increases the number of rack-local partition bundles. A bundle of each returned class
/// moves to the member that currently has a bundle of the next class. This is Bellman-Ford's search for a negative
/// cycle.
fn find_improving_cycle<'a>(
    kinds: usize,
    stock: impl Iterator<Item = &'a BundleClass>,
) -> Option<Vec<BundleClass>> {
    let mut cheapest: BTreeMap<(usize, usize), (i64, BundleClass)> = BTreeMap::new();
    for alike in stock {
        let near = |kind: usize| (alike.near_to >> kind & 1) as i64;
        for to in (0..kinds).filter(|to| *to != alike.held_by && alike.wanted_by >> to & 1 == 1) {
            let way = (near(alike.held_by) - near(to), *alike);
            cheapest.entry((alike.held_by, to)).and_modify(|known| *known = way.min(*known)).or_insert(way);
        }
    }
    let (mut cost, mut came_by, mut last) = (vec![0; kinds], vec![None; kinds], 0);
    for _ in 0..kinds {
        let mut lowered = None;
        for (&(from, to), &(more, alike)) in &cheapest {
            if cost[from] + more < cost[to] {
                (cost[to], came_by[to], lowered) = (cost[from] + more, Some(alike), Some(to));
            }
        }
        last = lowered?;
    }
    // The last relaxed node may lie outside the negative cycle. Following its predecessors for `kinds` steps is
    // guaranteed to reach the cycle.
    let mut back = std::iter::successors(came_by[last], |alike| came_by[alike.held_by]).skip(kinds);
    let first = back.next()?;
    let mut circle: Vec<BundleClass> = back.take_while(|alike| *alike != first).collect();
    circle.push(first);
    circle.reverse();
    Some(circle)
}

#[cfg(test)]
mod tests {
    use metadata::config::Assignor;
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::super::{Subscriber, TopicPartitionCounts, assign};
    use super::*;

    const RACKS: [Option<&str>; 4] = [Some("a"), Some("b"), Some("c"), None];

    /// Computes by brute force the maximum number of rack-local partitions if member `i` gets `room[i]` partitions.
    fn most_near(near: &[Vec<bool>], room: &mut [usize]) -> usize {
        let Some((first, rest)) = near.split_first() else { return 0 };
        let mut most = 0;
        for member in 0..room.len() {
            if room[member] > 0 {
                room[member] -= 1;
                most = most.max(usize::from(first[member]) + most_near(rest, room));
                room[member] += 1;
            }
        }
        most
    }

    proptest! {
        #[test]
        fn rack_locality_is_optimal_and_reassignment_is_stable(
            members in prop::collection::vec(0..RACKS.len(), 1..5),
            replicas in prop::collection::vec(0u8..8, 1..8),
            assignor in prop::sample::select(vec![Assignor::Uniform, Assignor::Range]),
        ) {
            let topics = [TopicId(Uuid::from_u128(1))];
            let counts = TopicPartitionCounts::from([(topics[0], replicas.len() as i32)]);
            let lies_in = |key: PartitionKey, rack: &str| replicas[key.index as usize] >> (rack.as_bytes()[0] - b'a') & 1 == 1;
            let names = ["w", "x", "y", "z"];
            let assigned = |current: &[PartitionSet], lies_in: LiesIn<'_>| {
                let subscribers = members.iter().zip(names).zip(current);
                let subscribers = subscribers.map(|((rack, name), current)| Subscriber { name, rack: RACKS[*rack], topics: &topics, current });
                assign(assignor, &subscribers.collect::<Vec<_>>(), &counts, lies_in)
            };
            let nothing = vec![PartitionSet::new(); members.len()];
            let (parts, blind) = (assigned(&nothing, &lies_in), assigned(&nothing, &|_, _| false));
            let mut room: Vec<usize> = parts.iter().map(PartitionSet::len).collect();
            prop_assert_eq!(&room, &blind.iter().map(PartitionSet::len).collect::<Vec<_>>());
            let all: PartitionSet = parts.iter().flatten().copied().collect();
            prop_assert_eq!(all.len(), replicas.len());
            let near_of = |key: &PartitionKey| members.iter().map(|rack| RACKS[*rack].is_some_and(|rack| lies_in(*key, rack))).collect();
            let near: Vec<Vec<bool>> = all.iter().map(near_of).collect();
            let found: usize = parts.iter().enumerate().map(|(member, own)| own.iter().filter(|key| near[key.index as usize][member]).count()).sum();
            prop_assert_eq!(found, most_near(&near, &mut room));
            prop_assert_eq!(assigned(&parts, &lies_in), parts);
        }
    }
}
