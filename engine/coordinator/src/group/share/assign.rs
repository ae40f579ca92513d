//! The `simple` assignor of share groups.
//!
//! Each topic is assigned separately. Every partition of a topic is shared by the same number of members, which is
//! the lowest number that leaves no subscriber without a partition. The subscribers' partition counts differ by at
//! most one. Within those bounds, subscribers keep their current partitions.

use std::collections::{BTreeMap, BTreeSet};

use base::PartitionKey;
use metadata::Image;

use crate::group::consumer::PartitionSet;

pub(super) struct ShareSubscriber<'a> {
    pub(super) topics: &'a BTreeSet<String>,
    /// The previous target assignment.
    pub(super) current: &'a PartitionSet,
}

/// Returns the partitions of each subscriber, in the same order.
pub(super) fn assign(subscribers: &[ShareSubscriber<'_>], image: &Image) -> Vec<PartitionSet> {
    let mut by_topic: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (member, subscriber) in subscribers.iter().enumerate() {
        subscriber.topics.iter().for_each(|name| by_topic.entry(name).or_default().push(member));
    }
    let mut result = vec![PartitionSet::new(); subscribers.len()];
    for (name, mut members) in by_topic {
        let Some(topic) = image.topic(name).filter(|topic| !topic.partitions.is_empty()) else { continue };
        // Put the members with the fewest partitions first, because the first members get the extra partitions if the
        // topic does not divide evenly.
        members.sort_by_key(|&member| result[member].len());
        let (count, key) =
            (topic.partitions.len(), |index: usize| PartitionKey { topic: topic.id, index: index as i32 });
        let current_of = |&member: &usize| {
            subscribers[member].current.range(key(0)..key(count)).map(|key| key.index as usize).collect()
        };
        let current: Vec<Vec<usize>> = members.iter().map(current_of).collect();
        for (member, partitions) in members.into_iter().zip(assign_topic(count, &current)) {
            result[member].extend(partitions.into_iter().map(key));
        }
    }
    result
}

/// Assigns one topic, given the partitions that each subscriber has now.
fn assign_topic(partitions: usize, current: &[Vec<usize>]) -> Vec<Vec<usize>> {
    let sharing = current.len().div_ceil(partitions);
    let (quota, left_over) = (partitions * sharing / current.len(), partitions * sharing % current.len());
    let mut vacancies = vec![sharing; partitions];
    let mut occupy = |partition: &usize| {
        vacancies[*partition].checked_sub(1).map(|left| vacancies[*partition] = left).is_some()
    };

    let mut candidates: Vec<_> = current.iter().map(|own| own.iter().copied()).collect();
    let mut result: Vec<Vec<usize>> =
        candidates.iter_mut().map(|own| own.filter(&mut occupy).take(quota).collect()).collect();
    let extras =
        candidates.iter_mut().enumerate().filter_map(|(member, own)| Some((member, own.find(&mut occupy)?)));
    extras.take(left_over).for_each(|(member, partition)| result[member].push(partition));

    let mut vacant = vacancies
        .into_iter()
        .enumerate()
        .flat_map(|(partition, count)| std::iter::repeat_n(partition, count));
    // Fill each member up to its quota. No member gets the same partition twice here, because the quota is 1 whenever
    // several members share a partition.
    for own in &mut result {
        own.extend(vacant.by_ref().take(quota.saturating_sub(own.len())));
    }
    for partition in vacant {
        let member = result.iter_mut().find(|own| own.len() == quota && !own.contains(&partition));
        member.expect("more members are at their quota than share one partition").push(partition);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(partitions: usize, current: &[Vec<usize>]) -> Vec<Vec<usize>> {
        let result = assign_topic(partitions, current);
        let sharing = current.len().div_ceil(partitions);
        for partition in 0..partitions {
            assert_eq!(result.iter().filter(|own| own.contains(&partition)).count(), sharing, "{result:?}");
        }
        let quota = partitions * sharing / current.len();
        assert!(result.iter().all(|own| (quota.max(1)..=quota + 1).contains(&own.len())), "{result:?}");
        assert_eq!(assign_topic(partitions, &result), result, "a balanced assignment is kept");
        result
    }

    #[test]
    fn assignments_stay_balanced_as_members_and_partitions_change() {
        for partitions in 1..=12 {
            let mut current = Vec::new();
            for joined in 0..30 {
                current.insert(joined / 2, Vec::new());
                current = checked(partitions, &current);
                checked(partitions + 3, &current);
            }
            while current.len() > 1 {
                current.remove(17 % current.len());
                current = checked(partitions, &current);
            }
        }
    }

    #[test]
    fn a_new_member_takes_only_surplus_partitions() {
        let after = checked(7, &[vec![], vec![6, 4, 2], vec![5, 3, 1, 0]]);
        assert_eq!(after, [vec![0, 1], vec![6, 4, 2], vec![5, 3]]);
    }
}
