//! Per-topic log statistics of one core, collected on demand. The collection can yield after each topic so that it does
//! not delay requests.

use base::PartitionKey;
use base::io::Runtime;
use storage::shard::LogStats;

use super::core::Core;
use super::measure::topic_traffic::ClientTraffic;

/// Log statistics for the partitions of one topic on one core.
#[derive(Clone, Debug)]
pub struct TopicLogs {
    /// The topic name.
    pub topic: String,
    /// The index and statistics of each partition on this core.
    pub logs: Vec<(i32, LogStats)>,
    /// The topic's client traffic on this core.
    pub traffic: ClientTraffic,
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
            let logs: Vec<(i32, LogStats)> = local
                .filter_map(|(index, _)| {
                    let key = PartitionKey { topic: entry.topic.id, index };
                    Some((index, self.shard.table().log_stats(key)?))
                })
                .collect();
            let traffic = self.context.traffic.get(entry.topic.id);
            if !logs.is_empty() || traffic.is_some() {
                topics.push(TopicLogs {
                    topic: entry.topic.name.clone(),
                    logs,
                    traffic: traffic.unwrap_or_default(),
                });
            }
            self.end_work(work).await;
        }
        topics
    }
}
