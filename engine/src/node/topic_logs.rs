//! Per-topic log statistics of one core, collected on demand. The collection can yield after each topic so that it does
//! not delay requests.

use std::ops::Range;

use base::io::Runtime;
use base::{Offset, PartitionKey, TopicId};
use metadata::Image;
use storage::shard::LogStats;

use super::context::measure::topic_traffic::ClientTraffic;
use super::core::Core;
use super::tiering::log_manager::status::UploadLag;

/// Log statistics for the partitions of one topic on one core.
#[derive(Clone, Debug)]
pub struct TopicLogs {
    /// The topic name.
    pub topic: String,
    /// The index and statistics of each partition on this core. The start offset covers both tiers, and the size is
    /// that of the local log.
    pub logs: Vec<(i32, LogStats)>,
    /// The index and tiers of each partition that this core leads. Empty unless the topic is tiered.
    pub tiers: Vec<(i32, TierStats)>,
    /// The topic's client traffic on this core.
    pub traffic: ClientTraffic,
}

/// How a tiered partition is divided between its leader's disk and the object store.
#[derive(Clone, Default, Debug)]
pub struct TierStats {
    /// The first offset on the leader's disk.
    pub local_start: Offset,
    /// The offsets in the object store. The range may be empty, and may overlap the local log.
    pub remote: Range<Offset>,
    /// The size of the retained batches in the object store.
    pub remote_bytes: u64,
    /// The closed segments that await their upload.
    pub upload_lag: UploadLag,
}

impl<R: Runtime> Core<R> {
    /// Collects the statistics of all logs on this core.
    pub async fn topic_logs(&self) -> Vec<TopicLogs> {
        let catalog = self.catalog();
        let mut topics = Vec::new();
        for entry in catalog.topics() {
            let work = self.begin_work();
            let local =
                (0..).zip(&entry.topic.partitions).filter(|(_, state)| self.node.core_of(state) == self.id);
            let mut logs: Vec<(i32, LogStats)> = local
                .filter_map(|(index, _)| {
                    let key = PartitionKey { topic: entry.topic.id, index };
                    Some((index, self.shard.table().log_stats(key)?))
                })
                .collect();
            let tiers = self.add_remote_tier(catalog.image(), entry.topic.id, &mut logs);
            let traffic = self.context.traffic.get(entry.topic.id);
            if !logs.is_empty() || traffic.is_some() {
                topics.push(TopicLogs {
                    topic: entry.topic.name.clone(),
                    logs,
                    tiers,
                    traffic: traffic.unwrap_or_default(),
                });
            }
            self.end_work(work).await;
        }
        topics
    }

    /// Lowers the start offsets in `logs` to cover the object store, and returns the tiers of the led partitions.
    fn add_remote_tier(
        &self,
        image: &Image,
        topic: TopicId,
        logs: &mut [(i32, LogStats)],
    ) -> Vec<(i32, TierStats)> {
        let mut tiers = Vec::new();
        if image.remote().generation(topic).is_none() {
            return tiers;
        }
        for (index, log) in logs {
            let key = PartitionKey { topic, index: *index };
            let upload_lag = self.tiering.upload_lag(key).unwrap_or_default();
            let mut tier = TierStats { local_start: log.start, upload_lag, ..TierStats::default() };
            if let Some(remote) = image.remote_partition(key) {
                (tier.remote, tier.remote_bytes) = (remote.offsets(), remote.log.bytes());
                log.start = remote.log_start(log.start);
            }
            if image.partition(key).is_some_and(|state| state.leader == Some(self.node.id)) {
                tiers.push((*index, tier));
            }
        }
        tiers
    }
}
