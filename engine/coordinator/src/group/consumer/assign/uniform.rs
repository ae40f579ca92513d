//! The `uniform` assignor, which balances partitions across members while moving as few as possible.
//!
//! If all members have the same subscription, their partition counts differ by at most one. Otherwise, partitions
//! move from more loaded members to less loaded subscribers of the same topic until no move helps. The time is O(n
//! log n) in the number of topic subscriptions and partitions.

use std::collections::BTreeSet;

use base::{PartitionKey, TopicId};
use rustc_hash::FxHashSet;

use super::racks::{PartitionBundle, Racks, parts_of};
use super::{Subscriber, TopicPartitionCounts, by_topic};
use crate::group::consumer::member::PartitionSet;

/// The maximum number of balancing passes over all topics when subscriptions differ.
const PASSES_MAX: usize = 16;

pub(super) fn assign(
    subscribers: &[Subscriber<'_>],
    counts: &TopicPartitionCounts,
    racks: Option<&Racks<'_>>,
) -> Vec<PartitionSet> {
    let even = evenly(subscribers, counts);
    let Some(racks) = racks else { return even };
    let held =
        even.iter().enumerate().flat_map(|(holder, parts)| parts.iter().map(move |key| (holder, *key)));
    let lot = |(holder, key): (usize, PartitionKey)| PartitionBundle {
        keys: vec![key],
        holder,
        is_kept: subscribers[holder].current.contains(&key),
    };
    let mut lots: Vec<PartitionBundle> = held.map(lot).collect();
    racks.improve_rack_locality(&mut lots);
    parts_of(lots, subscribers.len())
}

fn evenly(subscribers: &[Subscriber<'_>], counts: &TopicPartitionCounts) -> Vec<PartitionSet> {
    let mut result = kept(subscribers, counts);
    let taken: FxHashSet<PartitionKey> = result.iter().flatten().copied().collect();
    let free = |topic: TopicId, count: i32| {
        (0..count).map(move |index| PartitionKey { topic, index }).filter(|key| !taken.contains(key))
    };
    if subscribers.windows(2).all(|pair| pair[0].topics == pair[1].topics) {
        let Some(first) = subscribers.first() else { return result };
        let mut loads: BTreeSet<(usize, usize)> =
            result.iter().enumerate().map(|(place, parts)| (parts.len(), place)).collect();
        for topic in first.topics {
            for key in free(*topic, counts.get(topic).copied().unwrap_or(0)) {
                let (load, place) = loads.pop_first().expect("there is a subscriber");
                result[place].insert(key);
                loads.insert((load + 1, place));
            }
        }
        level(&mut result, loads);
        return result;
    }
    let lists = by_topic(subscribers);
    for (topic, places) in &lists {
        let mut loads: BTreeSet<(usize, usize)> = places.iter().map(|&p| (result[p].len(), p)).collect();
        for key in free(*topic, counts.get(topic).copied().unwrap_or(0)) {
            let (load, place) = loads.pop_first().expect("a topic has a subscriber");
            result[place].insert(key);
            loads.insert((load + 1, place));
        }
    }
    for _ in 0..PASSES_MAX {
        let mut moved = false;
        for (topic, places) in &lists {
            moved |= level_topic(*topic, places, &mut result);
        }
        if !moved {
            break;
        }
    }
    result
}

/// Moves partitions of one topic from its most loaded subscribers to its least loaded ones, counting the partitions
/// of all topics as load. Returns whether any partition moved.
fn level_topic(topic: TopicId, places: &[usize], result: &mut [PartitionSet]) -> bool {
    let all = |topic| PartitionKey { topic, index: 0 }..=PartitionKey { topic, index: i32::MAX };
    let last_of = |parts: &PartitionSet| parts.range(all(topic)).next_back().copied();
    let mut low: BTreeSet<(usize, usize)> = places.iter().map(|&p| (result[p].len(), p)).collect();
    let mut high: BTreeSet<(usize, usize)> =
        low.iter().filter(|&&(_, p)| last_of(&result[p]).is_some()).copied().collect();
    let mut moved = false;
    while let (Some(&(least, to)), Some(&(most, from))) = (low.first(), high.last()) {
        if most <= least + 1 {
            break;
        }
        let key = last_of(&result[from]).expect("the member has a partition of the topic");
        result[from].remove(&key);
        result[to].insert(key);
        moved = true;
        for (place, before) in [(from, most), (to, least)] {
            let now = (result[place].len(), place);
            low.remove(&(before, place));
            low.insert(now);
            high.remove(&(before, place));
            if last_of(&result[place]).is_some() {
                high.insert(now);
            }
        }
    }
    moved
}

/// Returns the part of each member's current assignment that is still valid, with no partition assigned twice.
fn kept(subscribers: &[Subscriber<'_>], counts: &TopicPartitionCounts) -> Vec<PartitionSet> {
    let mut taken: FxHashSet<PartitionKey> = FxHashSet::default();
    let mut keep = |subscriber: &Subscriber<'_>| -> PartitionSet {
        let may = |key: &&PartitionKey| {
            subscriber.topics.binary_search(&key.topic).is_ok()
                && counts.get(&key.topic).is_some_and(|&count| (0..count).contains(&key.index))
        };
        subscriber.current.iter().filter(may).copied().filter(|key| taken.insert(*key)).collect()
    };
    subscribers.iter().map(&mut keep).collect()
}

/// Moves partitions from the most loaded members to the least loaded, until the counts differ by at most one.
fn level(result: &mut [PartitionSet], mut loads: BTreeSet<(usize, usize)>) {
    while let (Some(&(low, to)), Some(&(high, from))) = (loads.first(), loads.last()) {
        if high <= low + 1 {
            return;
        }
        loads.remove(&(low, to));
        loads.remove(&(high, from));
        let key = result[from].pop_last().expect("the most loaded member has a partition");
        result[to].insert(key);
        loads.insert((low + 1, to));
        loads.insert((high - 1, from));
    }
}
