//! Spreads the leaderships that one broker gives up over the other replicas.

use std::collections::BTreeMap;

use super::maintenance::is_in_maintenance;
use crate::base::NodeId;
use crate::metadata::{Image, PartitionState};

/// Counts the partitions that each broker has taken over in one metadata change.
#[derive(Default)]
pub(super) struct Successors(BTreeMap<NodeId, usize>);

impl Successors {
    /// Chooses the next leader among the replicas that `may_lead`: the preferred leader, or else the broker that has
    /// taken over the fewest partitions. A broker in maintenance mode is the last resort.
    pub(super) fn choose(
        &mut self,
        image: &Image,
        partition: &PartitionState,
        may_lead: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let rank = |node: &NodeId| {
            (is_in_maintenance(image, *node), *node != partition.replicas[0], self.0.get(node).copied())
        };
        let next = partition.replicas.iter().copied().filter(|node| may_lead(*node)).min_by_key(rank)?;
        *self.0.entry(next).or_default() += 1;
        Some(next)
    }
}
