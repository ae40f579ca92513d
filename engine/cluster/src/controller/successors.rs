//! Spreads the partitions that one broker stops leading evenly over their other replicas.

use std::collections::BTreeMap;

use base::{NodeId, TopicId};
use metadata::{Image, PartitionState};

use super::maintenance::is_in_maintenance;

/// Counts the partitions that each broker has taken over in one metadata change.
#[derive(Default)]
pub(super) struct Successors {
    by_topic: BTreeMap<(TopicId, NodeId), usize>,
    totals: BTreeMap<NodeId, usize>,
}

impl Successors {
    /// Chooses the next leader among the replicas for which `may_lead` is true. The preferred leader comes first.
    /// Otherwise the broker that has taken over the fewest partitions of this topic wins, and its count across all
    /// topics breaks ties. A broker in maintenance mode comes last.
    pub(super) fn choose(
        &mut self,
        image: &Image,
        (topic, partition): (TopicId, &PartitionState),
        may_lead: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let rank = |node: &NodeId| {
            (
                is_in_maintenance(image, *node),
                *node != partition.replicas[0],
                self.by_topic.get(&(topic, *node)).copied(),
                self.totals.get(node).copied(),
            )
        };
        let next = partition.replicas.iter().copied().filter(|node| may_lead(*node)).min_by_key(rank)?;
        *self.by_topic.entry((topic, next)).or_default() += 1;
        *self.totals.entry(next).or_default() += 1;
        Some(next)
    }
}
