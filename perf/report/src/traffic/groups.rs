//! Consumer groups and share groups in a report.

use load::group::ShareStats;
use serde::{Deserialize, Serialize};
use text::units;

use crate::latency::figures::Percentiles;

/// All consumer groups of a run during the measurement.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ConsumerGroups {
    /// `classic` or `consumer` (KIP-848).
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
