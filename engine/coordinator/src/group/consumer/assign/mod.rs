//! Server-side partition assignors.
//!
//! `range` and `uniform` are deterministic, and assign each partition to exactly one subscriber of its topic.
//! `racks` then swaps partitions to improve rack locality, without changing how many each member has.

mod racks;
mod range;
mod uniform;

use std::collections::BTreeMap;

use base::TopicId;
use metadata::config::Assignor;

use self::racks::{LiesIn, Racks};
use super::member::PartitionSet;

/// Topics with the number of their partitions.
pub(super) type TopicPartitionCounts = BTreeMap<TopicId, i32>;

/// Somebody who gets partitions.
pub(super) struct Subscriber<'a> {
    /// The static member that it is, or its id: ranges are given in this order.
    pub(super) name: &'a str,
    /// Its `client.rack`.
    pub(super) rack: Option<&'a str>,
    /// Topics that it wants, ascending.
    pub(super) topics: &'a [TopicId],
    /// What it was to have so far.
    pub(super) current: &'a PartitionSet,
}

/// What each subscriber shall have, in their order.
pub(super) fn assign(
    assignor: Assignor,
    subscribers: &[Subscriber<'_>],
    counts: &TopicPartitionCounts,
    lies_in: LiesIn<'_>,
) -> Vec<PartitionSet> {
    let racks = Racks::of(subscribers.iter().map(|one| (one.rack, one.topics)), lies_in);
    match assignor {
        Assignor::Uniform => uniform::assign(subscribers, counts, racks.as_ref()),
        Assignor::Range => range::assign(subscribers, counts, racks.as_ref()),
    }
}

/// The subscribers of each topic, by their place in the list.
fn by_topic(subscribers: &[Subscriber<'_>]) -> BTreeMap<TopicId, Vec<usize>> {
    let mut lists: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for (place, subscriber) in subscribers.iter().enumerate() {
        for topic in subscriber.topics {
            lists.entry(*topic).or_default().push(place);
        }
    }
    lists
}
