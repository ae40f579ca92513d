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

/// The partition count of each topic.
pub(super) type TopicPartitionCounts = BTreeMap<TopicId, i32>;

/// A group member as the assignors see it.
pub(super) struct Subscriber<'a> {
    /// The group instance ID of a static member, or else the member ID. The range assignor sorts members by it.
    pub(super) name: &'a str,
    /// The member's `client.rack`.
    pub(super) rack: Option<&'a str>,
    /// The subscribed topics, in ascending order.
    pub(super) topics: &'a [TopicId],
    /// The member's previous target assignment.
    pub(super) current: &'a PartitionSet,
}

/// Computes the target assignment of each subscriber, in the order of `subscribers`.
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

/// Returns the indexes of each topic's subscribers.
fn by_topic(subscribers: &[Subscriber<'_>]) -> BTreeMap<TopicId, Vec<usize>> {
    let mut lists: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for (place, subscriber) in subscribers.iter().enumerate() {
        for topic in subscriber.topics {
            lists.entry(*topic).or_default().push(place);
        }
    }
    lists
}
