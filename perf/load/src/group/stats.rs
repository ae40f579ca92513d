//! Measurements of consumer groups.

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use crate::interval::{LATENCY_NS_MAX, histogram_serde, latency_histogram};

/// Totals over group members. Durations are in nanoseconds. All but `join` cover only the measured window.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GroupStats {
    /// The time from sending OffsetCommit to its successful response, including retries.
    #[serde(with = "histogram_serde")]
    pub commit: Histogram<u64>,
    /// The time from a member's start to its first assignment.
    #[serde(with = "histogram_serde")]
    pub join: Histogram<u64>,
    /// The time from the revocation of partitions until their next consumer can fetch. There is one sample per member
    /// and rebalance.
    #[serde(with = "histogram_serde")]
    pub rebalance_pause: Histogram<u64>,
    /// Records between the fetch offset and the high watermark, per partition and fetch. Unlike Java's `records-lag`, this
    /// includes the fetched records, so that a backlog shows even if one response clears it.
    #[serde(with = "histogram_serde")]
    pub lag: Histogram<u64>,
    /// OffsetCommit responses with an error.
    pub commit_errors: u64,
    /// How often a member found its coordinator on another broker.
    pub coordinator_changes: u64,
}

impl Default for GroupStats {
    fn default() -> GroupStats {
        let [commit, join, rebalance_pause, lag] = std::array::from_fn(|_| latency_histogram());
        GroupStats { commit, join, rebalance_pause, lag, commit_errors: 0, coordinator_changes: 0 }
    }
}

impl GroupStats {
    /// Adds the samples of another thread or worker.
    pub fn add(&mut self, other: &GroupStats) {
        for (into, from) in [
            (&mut self.commit, &other.commit),
            (&mut self.join, &other.join),
            (&mut self.rebalance_pause, &other.rebalance_pause),
            (&mut self.lag, &other.lag),
        ] {
            into.auto(true);
            into.add(from).expect("the histogram resizes itself");
        }
        self.commit_errors += other.commit_errors;
        self.coordinator_changes += other.coordinator_changes;
    }

    pub(crate) fn record_lag(&mut self, high_watermark: i64, position: i64) {
        sample(&mut self.lag, high_watermark.saturating_sub(position).max(0) as u64);
    }
}

pub(super) fn sample(histogram: &mut Histogram<u64>, value: u64) {
    histogram.record(value.min(LATENCY_NS_MAX)).expect("the histogram resizes itself");
}
