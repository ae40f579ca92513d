//! The report sections that locate tail latency: brokers, partitions and consumer lag.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::latency::figures::{Percentiles, Produce, Rates};
use crate::run::data::Interval;

/// The clients' measurements for the partitions that one broker led.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct BrokerLoad {
    /// The node ID.
    pub id: i32,
    /// `host:port`.
    pub address: String,
    /// The records that this broker acknowledged.
    pub throughput: Rates,
    /// The records read from this broker; `None` without consumers.
    pub throughput_read: Option<Rates>,
    /// Latency of the batches that were scheduled while this broker led their partition.
    pub produce: Produce,
    /// Latency of this broker's fetch responses that contained records.
    pub fetch_us: Option<Percentiles>,
}

/// The response time of one partition.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SlowPartition {
    /// The topic's name.
    pub topic: String,
    /// The index within the topic.
    pub partition: usize,
    /// The leader when the slowest record was scheduled.
    pub broker: i32,
    /// The number of latency samples, which is one per record, or one per batch in a closed loop.
    pub samples: u64,
    /// The mean response time.
    pub mean_us: f64,
    /// The longest response time.
    pub max_us: f64,
}

/// Records that were acknowledged but not yet read, summed over partitions and averaged over groups.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ConsumerLag {
    /// The lag at the start of the measurement.
    pub start_records: u64,
    /// The lag at the end of the measurement.
    pub end_records: u64,
    /// The highest of `points`.
    pub max_records: u64,
    /// The lag at the start of the measurement and at the end of each interval.
    pub points: Vec<LagPoint>,
}

/// The consumer lag at one time.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct LagPoint {
    /// Time in seconds from the start of the measurement.
    pub at_s: f64,
    /// The lag.
    pub records: u64,
}

impl ConsumerLag {
    /// Computes the lag over time from each interval's record counts. `start_backlog` is the initial lag, summed over
    /// the groups.
    pub fn of(start_backlog: i64, groups: usize, intervals: &[Interval]) -> ConsumerLag {
        // The backlog is negative while consumers have records whose acknowledgement is still in flight.
        let per_group = |backlog: i64| backlog.max(0) as u64 / groups.max(1) as u64;
        let mut backlog = start_backlog;
        let mut points = vec![(Duration::ZERO, per_group(backlog))];
        for interval in intervals {
            backlog = backlog.saturating_add(interval.counts.backlog_growth(groups));
            points.push((interval.end(), per_group(backlog)));
        }
        ConsumerLag::from_points(points)
    }

    /// Summarizes the lag in records at times from the start to the end of the measurement.
    pub fn from_points(points: Vec<(Duration, u64)>) -> ConsumerLag {
        let records = || points.iter().map(|(_, records)| *records);
        ConsumerLag {
            start_records: records().next().unwrap_or(0),
            end_records: records().next_back().unwrap_or(0),
            max_records: records().max().unwrap_or(0),
            points: points
                .iter()
                .map(|&(at, records)| LagPoint { at_s: at.as_secs_f64(), records })
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use load::interval::Counts;

    use super::*;

    #[test]
    fn lag_is_the_mean_over_groups_and_ignores_late_acknowledgements() {
        let intervals = [(100, 0, 0), (0, 150, -50), (0, 60, 0), (20, 0, 0), (3, 0, 0)].map(
            |(records_in, records_out, lag_correction)| Interval {
                counts: Counts { records_in, records_out, lag_correction, ..Counts::default() },
                ..Interval::default()
            },
        );
        let lag = ConsumerLag::of(20, 2, &intervals);
        assert_eq!(lag.points.iter().map(|point| point.records).collect::<Vec<_>>(), [10, 110, 10, 0, 0, 3]);
        assert_eq!((lag.start_records, lag.max_records, lag.end_records), (10, 110, 3));
    }
}
