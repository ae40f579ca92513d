//! The `range` assignor, which gives each subscriber a contiguous range of each topic.
//!
//! Topics with the same partition count are co-partitioned: partitions with the same index go to the same member.
//! Rack awareness preserves that, but the ranges may no longer be contiguous.

use std::collections::BTreeMap;

use base::{PartitionKey, TopicId};

use super::racks::{PartitionBundle, Racks, parts_of};
use super::{Subscriber, TopicPartitionCounts, by_topic};
use crate::group::consumer::member::PartitionSet;

pub(super) fn assign(
    subscribers: &[Subscriber<'_>],
    counts: &TopicPartitionCounts,
    racks: Option<&Racks<'_>>,
) -> Vec<PartitionSet> {
    let mut together: BTreeMap<(Vec<usize>, i32), Vec<TopicId>> = BTreeMap::new();
    for (topic, places) in by_topic(subscribers) {
        if let Some(&count) = counts.get(&topic) {
            together.entry((places, count)).or_default().push(topic);
        }
    }
    let mut lots = Vec::new();
    for ((mut places, count), topics) in together {
        places.sort_by_key(|&place| subscribers[place].name);
        let members = places.len() as i32;
        let (share, more) = (count / members, count % members);
        let (first, mut next) = (lots.len(), 0);
        for (rank, holder) in (0..).zip(places) {
            let end = next + share + i32::from(rank < more);
            let keys = |index| topics.iter().map(|&topic| PartitionKey { topic, index }).collect();
            lots.extend((next..end).map(|index| PartitionBundle {
                keys: keys(index),
                holder,
                is_kept: false,
            }));
            next = end;
        }
        if let Some(racks) = racks {
            racks.improve_rack_locality(&mut lots[first..]);
        }
    }
    parts_of(lots, subscribers.len())
}
