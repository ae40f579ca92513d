//! Partition counts and metadata quorum status for metrics and admin pages.

use std::rc::Rc;

use super::counts::PartitionCounts;
use crate::base::NodeId;
use crate::io::Runtime;
use crate::node::catalog::{Catalog, TopicEntry};
use crate::node::core::Core;

impl<R: Runtime> Core<R> {
    /// This core's partition counts. The first call scans all topics; after that, metadata changes update the counts
    /// incrementally.
    #[must_use]
    pub fn partition_counts(&self) -> PartitionCounts {
        let counts = self
            .replicas
            .counts
            .get()
            .unwrap_or_else(|| self.count_topic_partitions(self.catalog().topics()));
        self.replicas.counts.set(Some(counts));
        counts
    }

    /// Updates the cached partition counts for the topics that differ between two catalogs.
    pub(in crate::node) fn update_partition_counts(&self, old: &Catalog, new: &Catalog) {
        let of = |one: &Catalog, other: &Catalog| {
            self.count_topic_partitions(one.topics_changed_from(Some(other)))
        };
        let counts = self.replicas.counts.get();
        self.replicas.counts.set(counts.map(|counts| counts.with_change(of(old, new), of(new, old))));
    }

    fn count_topic_partitions<'a>(
        &self,
        topics: impl Iterator<Item = &'a Rc<TopicEntry>>,
    ) -> PartitionCounts {
        let mut counts = PartitionCounts::default();
        for entry in topics {
            for partition in &entry.topic.partitions {
                if self.node.has_replica(partition) && self.node.core_of(partition) == self.id {
                    counts.add(partition, self.node.id, entry.settings.min_insync_replicas.into());
                }
                counts.leaderless_anywhere += u64::from(partition.leader.is_none());
            }
        }
        counts
    }

    /// Whether this broker believes that it is the active controller. Always false on cores other than core 0.
    #[must_use]
    pub fn leads_quorum(&self) -> bool {
        self.control.as_ref().is_some_and(|control| control.leader() == Some(self.node.id))
    }

    /// The active controller and the quorum's voters, as known to this broker. `None` on cores other than core 0.
    #[must_use]
    pub fn quorum_members(&self) -> Option<(Option<NodeId>, Vec<NodeId>)> {
        Some((self.control.as_ref()?.leader(), self.voter_nodes()))
    }
}
