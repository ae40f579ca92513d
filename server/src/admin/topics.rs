//! Topic totals and partition offsets as Prometheus text, with a bounded number of series.

use std::collections::BTreeMap;
use std::fmt::Write;

use engine::node::limits::{PARTITION_SERIES_MAX, TOPIC_SERIES_MAX};
use engine::node::{ClientTraffic, TierStats, TopicLogs};
use engine::telemetry::escape_label;
use storage::shard::LogStats;

use super::core_metrics::family;

/// A topic's statistics, combined across cores.
#[derive(Default, Debug)]
pub(super) struct TopicStats {
    /// The statistics of each partition, by index.
    pub(super) logs: BTreeMap<i32, LogStats>,
    /// The tiers of the partitions that this broker leads, if the topic is tiered.
    pub(super) tiers: Vec<TierStats>,
    pub(super) traffic: ClientTraffic,
}

impl TopicStats {
    /// Returns the sum of one statistic over all partitions.
    pub(super) fn sum(&self, of: fn(&LogStats) -> u64) -> u64 {
        self.logs.values().map(of).sum()
    }
}

/// Merges the per-core statistics by topic name.
pub(super) fn joined<'a>(cores: impl IntoIterator<Item = &'a TopicLogs>) -> BTreeMap<&'a str, TopicStats> {
    let mut topics: BTreeMap<&str, TopicStats> = BTreeMap::new();
    for part in cores {
        let topic = topics.entry(&part.topic).or_default();
        topic.logs.extend(part.logs.iter().cloned());
        topic.tiers.extend(part.tiers.iter().map(|(_, tier)| tier.clone()));
        topic.traffic += part.traffic;
    }
    topics
}

/// A topic metric's name, type, description and value.
type TopicMetric = (&'static str, &'static str, &'static str, fn(&TopicStats) -> u64);

const TOPIC: [TopicMetric; 7] = [
    (
        "topic_bytes_in_total",
        "counter",
        "Bytes of batches appended to the topic, including replication.",
        |t| t.sum(|log| log.bytes_in),
    ),
    ("topic_records_in_total", "counter", "Records appended to the topic, including replication.", |t| {
        t.sum(|log| log.records_in)
    }),
    ("topic_produce_bytes_total", "counter", "Bytes of batches appended to the topic for producers.", |t| {
        t.traffic.produced_bytes
    }),
    ("topic_produce_records_total", "counter", "Records appended to the topic for producers.", |t| {
        t.traffic.produced_records
    }),
    ("topic_fetch_bytes_total", "counter", "Bytes of the topic's batches returned to consumers.", |t| {
        t.traffic.fetched_bytes
    }),
    ("topic_size_bytes", "gauge", "Size of the topic's logs on this broker.", |t| t.sum(|log| log.bytes)),
    ("topic_partitions", "gauge", "Partitions of the topic on this broker.", |t| t.logs.len() as u64),
];

/// A partition metric: its name, help text and getter.
type PartitionMetric = (&'static str, &'static str, fn(&LogStats) -> i64);

const PARTITION: [PartitionMetric; 2] = [
    ("partition_start_offset", "Log start offset of the partition, including tiered storage.", |log| {
        log.start.0
    }),
    ("partition_end_offset", "High watermark of the partition.", |log| log.end.0),
];

/// Writes the per-topic and per-partition metric families.
pub(super) fn render(out: &mut String, topics: &BTreeMap<&str, TopicStats>) {
    let shown: Vec<(String, &TopicStats)> =
        topics.iter().take(TOPIC_SERIES_MAX).map(|(name, topic)| (escape_label(name), topic)).collect();
    for (name, kind, doc, value) in TOPIC {
        family(out, name, kind, doc);
        for (topic, stats) in &shown {
            let _ = writeln!(out, "ringlog_{name}{{topic=\"{topic}\"}} {}", value(stats));
        }
    }
    let logs =
        || shown.iter().flat_map(|(topic, of)| of.logs.iter().map(move |(index, log)| (topic, index, log)));
    for (name, doc, value) in PARTITION {
        family(out, name, "gauge", doc);
        for (topic, index, log) in logs().take(PARTITION_SERIES_MAX) {
            let _ = writeln!(out, "ringlog_{name}{{topic=\"{topic}\",partition=\"{index}\"}} {}", value(log));
        }
    }
    let partitions = topics.values().map(|topic| topic.logs.len()).sum::<usize>();
    family(
        out,
        "topic_series_left_out",
        "gauge",
        "Topics and partitions omitted because of the series limits.",
    );
    let left_out =
        topics.len() - shown.len() + partitions.saturating_sub(logs().take(PARTITION_SERIES_MAX).count());
    let _ = writeln!(out, "ringlog_topic_series_left_out{{}} {left_out}");
}

#[cfg(test)]
mod tests {
    use base::Offset;

    use super::*;

    fn part(topic: &str, index: i32, end: i64) -> TopicLogs {
        let log = LogStats { start: Offset(2), end: Offset(end), bytes: 10, bytes_in: 20, records_in: 3 };
        TopicLogs {
            topic: topic.to_owned(),
            logs: vec![(index, log)],
            tiers: Vec::new(),
            traffic: ClientTraffic { produced_records: 1, ..ClientTraffic::default() },
        }
    }

    #[test]
    fn topic_metrics_are_summed_across_cores() {
        let parts = [part("orders", 1, 9), part("a", 0, 5), part("orders", 0, 7)];
        let mut page = String::new();
        render(&mut page, &joined(&parts));
        for line in [
            "ringlog_topic_bytes_in_total{topic=\"orders\"} 40",
            "ringlog_topic_produce_records_total{topic=\"orders\"} 2",
            "ringlog_topic_size_bytes{topic=\"a\"} 10",
            "ringlog_topic_partitions{topic=\"orders\"} 2",
            "ringlog_partition_end_offset{topic=\"orders\",partition=\"1\"} 9",
            "ringlog_topic_series_left_out{} 0",
        ] {
            assert!(page.contains(&format!("{line}\n")), "{line} is not in {page}");
        }
    }

    #[test]
    fn series_above_the_limit_are_omitted_and_counted() {
        let parts: Vec<TopicLogs> =
            (0..TOPIC_SERIES_MAX + 3).map(|n| part(&format!("t{n:05}"), 0, 1)).collect();
        let mut page = String::new();
        render(&mut page, &joined(&parts));
        assert_eq!(page.matches("ringlog_topic_size_bytes{").count(), TOPIC_SERIES_MAX);
        assert!(page.contains("ringlog_topic_series_left_out{} 6\n"), "three topics, each with a partition");
    }
}
