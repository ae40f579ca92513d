//! Reports on the local replicas: partition counts for metrics, and log states for elections.

use std::rc::Rc;

use base::PartitionKey;
use base::io::Runtime;
use cluster::controller::LogReport;

use super::counts::PartitionCounts;
use super::state::ReplicaManager;
use crate::node::context::catalog::{Catalog, TopicEntry};

impl<R: Runtime> ReplicaManager<R> {
    /// This core's partition counts. The first call scans all topics; after that, metadata changes update the counts
    /// incrementally.
    #[must_use]
    pub fn partition_counts(&self) -> PartitionCounts {
        let counts =
            self.counts.get().unwrap_or_else(|| self.count_topic_partitions(self.context.catalog().topics()));
        self.counts.set(Some(counts));
        counts
    }

    /// Updates the cached partition counts for the topics that differ between two catalogs.
    pub(in crate::node) fn update_partition_counts(&self, old: &Catalog, new: &Catalog) {
        let of = |one: &Catalog, other: &Catalog| {
            self.count_topic_partitions(one.topics_changed_from(Some(other)))
        };
        let counts = self.counts.get();
        self.counts.set(counts.map(|counts| counts.with_change(of(old, new), of(new, old))));
    }

    fn count_topic_partitions<'a>(
        &self,
        topics: impl Iterator<Item = &'a Rc<TopicEntry>>,
    ) -> PartitionCounts {
        let mut counts = PartitionCounts::default();
        for entry in topics {
            for partition in &entry.topic.partitions {
                if self.context.node.has_replica(partition)
                    && self.context.node.core_of(partition) == self.context.id
                {
                    counts.add(partition, self.context.node.id, entry.settings.min_insync_replicas.into());
                }
                let is_assigned =
                    self.context.id.0 == 0 && partition.replicas.contains(&self.context.node.id);
                counts.unopened += u64::from(is_assigned && !self.context.node.has_replica(partition));
                counts.leaderless_anywhere += u64::from(partition.leader.is_none());
            }
        }
        counts
    }

    /// Returns the election report of a replica that lacks files. Such a replica must not win an election, so it
    /// reports only if the election would otherwise wait for it indefinitely.
    fn report_incomplete_log(&self, key: PartitionKey) -> Option<LogReport> {
        let catalog = self.context.catalog();
        let state = catalog.image().partition(key).filter(|state| state.eligible().next().is_none())?;
        let is_awaited =
            state.last_known_elr.len() > 1 && state.last_known_elr.contains(&self.context.node.id);
        let epoch = self.shard.table().leader_epoch(key)?;
        is_awaited.then(|| LogReport::incomplete(epoch, self.shard.replica_log().required_end(key)))
    }

    pub(in crate::node) fn report_log(&self, key: PartitionKey) -> Option<LogReport> {
        if self.shard.replica_log().is_incomplete(key) {
            return self.report_incomplete_log(key);
        }
        let ends = self.shard.replica_log().replica_offsets(key).filter(|_| !self.is_retiring(key))?;
        // Local retention often empties a tiered log. Without the epoch of its last uploaded record, it would lose an
        // election to any log that has records, however stale.
        let catalog = self.context.catalog();
        let uploaded = catalog.image().remote().log(key);
        let uploaded = uploaded.filter(|remote| [ends.log_start, ends.log_end] == [remote.end(); 2]);
        Some(LogReport {
            leader_epoch: self.shard.table().leader_epoch(key)?,
            last_epoch: uploaded.map_or(ends.last_epoch, |remote| remote.last_epoch),
            log_end: ends.log_end,
            high_watermark: self.shard.replica_log().committed_end(key),
            is_writable: !self.shard.replica_log().is_quarantined(key)
                && !self.shard.replica_log().has_failed_file(key),
            is_corrupt: !self.shard.scrubber().corrupt_ranges(key).is_empty(),
        })
    }
}
