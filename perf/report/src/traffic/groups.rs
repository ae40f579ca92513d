//! Consumer groups, share groups and named topics in a report.

use load::group::ShareStats;
use serde::{Deserialize, Serialize};
use text::units;

use super::tail::ConsumerLag;
use crate::latency::figures::{Percentiles, Rates};

/// One named group during the measurement. The counts of the data check cover the whole run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GroupRow {
    /// The group's name in the workload.
    pub name: String,
    /// `classic`, `consumer`, `share` or `none`.
    pub protocol: String,
    /// The number of consumers.
    pub members: u32,
    /// The names of the topics that the group reads; empty for all topics.
    pub topics: Vec<String>,
    /// Whether the run's own consumer figures include the group. They leave out groups that lag by design.
    pub in_totals: bool,
    /// The records that the members processed.
    pub throughput_read: Rates,
    /// From the scheduled send until a member begins to process the record.
    pub end_to_end_us: Option<Percentiles>,
    /// The samples in `end_to_end_us` that were calculated from the processing time, for the backlog after the load.
    pub calculated_samples: u64,
    /// The acknowledged records that the group had not processed; `None` unless the report includes every worker.
    pub lag: Option<ConsumerLag>,
    /// The time in which a rebalance paused at least one member.
    pub rebalance_s: f64,
    /// Rebalances, counted once for each member that they paused.
    pub rebalance_pauses: u64,
    /// The number of times that a member restarted.
    pub restarts: u64,
    /// Acknowledged records that the group never received; `None` if an incomplete data check found none.
    pub lost: Option<u64>,
    /// Records that the group received again at the same offset.
    pub redelivered: u64,
}

impl GroupRow {
    /// The members, protocol and topics in one line.
    pub fn description(&self) -> String {
        let protocol = match self.protocol.as_str() {
            "none" => "manual assignment".to_string(),
            protocol => format!("{protocol} protocol"),
        };
        let topics = if self.topics.is_empty() { "all topics".to_string() } else { self.topics.join(", ") };
        format!("{} · {protocol} · {topics}", units::counted(self.members.into(), "member"))
    }
}

/// One named topic during the measurement.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TopicRow {
    /// The name of the topic's profile.
    pub name: String,
    /// The number of partitions.
    pub partitions: u32,
    /// The acknowledged records.
    pub throughput: Rates,
    /// The produce latency.
    pub produce: TopicProduce,
    /// The end-to-end latency over all groups that read the topic.
    pub end_to_end_us: Option<Percentiles>,
    /// The lag in this topic of the named group with the highest peak, or the mean of unnamed groups.
    pub lag: Option<ConsumerLag>,
    /// The highest [`GroupRow::rebalance_s`] of the named groups that read the topic.
    pub rebalance_s: Option<f64>,
}

/// The produce latency of a topic. It has no service time, because a request can carry several topics.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct TopicProduce {
    /// From the scheduled send to the acknowledgement.
    pub response_us: Option<Percentiles>,
}

/// All consumer groups of a run during the measurement.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ConsumerGroups {
    /// `classic`, `consumer` (KIP-848), or `classic+consumer` for named groups of both kinds.
    pub protocol: String,
    /// Successful OffsetCommit requests.
    pub commits: u64,
    /// OffsetCommit requests that returned an error.
    pub commit_errors: u64,
    /// From OffsetCommit to its response.
    pub commit_us: Option<Percentiles>,
    /// Time from a member's start to its first assignment. Members join before the measurement begins.
    pub join_us: Option<Percentiles>,
    /// Rebalances, counted once for each member that they paused.
    pub rebalance_pauses: u64,
    /// How long rebalances paused each member.
    pub rebalance_pause_us: Option<Percentiles>,
    /// How often a member found its coordinator on another broker.
    pub coordinator_changes: u64,
    /// Records between a consumer's position and the high watermark; one sample per partition and fetch.
    pub lag_records: Option<Percentiles>,
}

impl ConsumerGroups {
    /// Returns the JSON key, name, percentiles and description of each latency that has samples.
    pub fn rows(&self) -> impl Iterator<Item = (&'static str, &'static str, Percentiles, &'static str)> {
        let rows = [
            ("commit_us", "offsets", self.commit_us, "OffsetCommit→acked"),
            ("join_us", "join", self.join_us, "started→assigned"),
            ("rebalance_pause_us", "rebalance", self.rebalance_pause_us, "revoked→fetching"),
        ];
        rows.into_iter().filter_map(|(key, name, figures, meaning)| Some((key, name, figures?, meaning)))
    }

    /// The protocol and the counts in one line.
    pub fn sentence(&self) -> String {
        // Also show the mean, because at the default commit interval a short run has too few commits for percentiles.
        let mean = self.commit_us.map(|us| format!(" (mean {})", units::latency((us.mean * 1e3) as u64)));
        let mut parts = vec![
            format!("{} protocol", self.protocol),
            units::counted(self.commits, "offset commit") + &mean.unwrap_or_default(),
            units::counted(self.commit_errors, "commit error"),
            units::counted(self.rebalance_pauses, "rebalance pause"),
        ];
        if self.coordinator_changes > 0 {
            parts.push(units::counted(self.coordinator_changes, "coordinator change"));
        }
        parts.join(" · ")
    }

    /// The lag in one line.
    pub fn lag_sentence(&self) -> Option<String> {
        let lag = self.lag_records?;
        let figures = [("p50", lag.p50), ("p99", lag.p99), ("max", Some(lag.max))].into_iter();
        let figures: Vec<String> = figures
            .filter_map(|(name, records)| Some(format!("{name} {}", units::grouped(records? as u64))))
            .collect();
        Some(format!("{} records per partition", figures.join(" · ")))
    }
}

/// The counts of share groups in one line.
pub fn share_sentence(stats: &ShareStats) -> String {
    let counts = [
        (stats.delivered, "delivered"),
        (stats.accepted, "accepted"),
        (stats.released, "released"),
        (stats.unconfirmed, "unconfirmed"),
        (stats.redelivered, "redelivered"),
    ];
    let counts = counts.map(|(count, name)| format!("{} {name}", units::grouped(count)));
    format!("{} · highest delivery count {}", counts.join(" · "), stats.delivery_count_max)
}
