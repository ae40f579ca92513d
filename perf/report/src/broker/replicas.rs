//! Whether the followers of a run's partitions kept up with their leaders.
//!
//! The verdict must not depend on `replica.lag.time.max.ms`, which differs between brokers. A slow follower that has
//! left the ISR makes its partition under-replicated. One that is still in the ISR holds back the high watermark:
//! with `acks=all` the producers then miss their rate, and otherwise the replication lag grows.

use serde::{Deserialize, Serialize};
use text::units;

use crate::run::data::RATE_TOLERANCE;

/// Lag growth is ignored up to this many seconds of traffic, or up to [`JITTER_RECORDS`], because acknowledgements
/// and high watermarks are not read at the same instant.
const JITTER_S: f64 = 0.25;
const JITTER_RECORDS: f64 = 100.0;

/// The state of the replicas at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct ReplicaPoint {
    /// Seconds since the start of the measurement.
    pub at_s: f64,
    /// The number of partitions with a replica outside the ISR.
    pub under_replicated: u64,
    /// The change since the first reading in acknowledged records above the high watermarks. `None` with `acks=all`,
    /// or if a leader did not respond.
    pub lag_change_records: Option<i64>,
}

/// The state of the replicas during the measurement.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReplicaHealth {
    /// The number of partitions in the run's topics.
    pub partitions: u64,
    /// The highest number of under-replicated partitions.
    pub under_replicated_max: u64,
    /// How the replicas fell behind; `None` if they kept up or recovered.
    pub fell_behind: Option<String>,
    /// The readings, in order of time.
    pub points: Vec<ReplicaPoint>,
}

impl ReplicaHealth {
    /// Judges the readings of a run that produced `records_per_s`. Only their last third can fail the run, because
    /// a follower that catches up under load is fast enough.
    pub fn of(partitions: u64, points: Vec<ReplicaPoint>, records_per_s: f64) -> Self {
        let most =
            |points: &[ReplicaPoint]| points.iter().map(|point| point.under_replicated).max().unwrap_or(0);
        let third = points.len().div_ceil(3);
        let (first, last) = (&points[..third], &points[points.len() - third..]);
        let fell_behind = match most(last) {
            0 => lag_growth(first, last, records_per_s).map(|records| {
                format!("replicas fell behind by {} records while still in the ISR", units::grouped(records))
            }),
            count => Some(format!(
                "replicas dropped out of the ISR, leaving {} under-replicated",
                share(count, partitions)
            )),
        };
        Self { partitions, under_replicated_max: most(&points), fell_behind, points }
    }

    /// Describes replicas that fell behind at any time.
    pub fn caveat(&self) -> Option<String> {
        let recovered = (self.under_replicated_max > 0).then(|| {
            format!(
                "up to {} became under-replicated, and the ISR recovered",
                share(self.under_replicated_max, self.partitions)
            )
        });
        self.fell_behind.clone().or(recovered)
    }
}

fn share(count: u64, partitions: u64) -> String {
    format!("{} of {}", units::grouped(count), units::counted(partitions, "partition"))
}

/// Compares the smallest lag in `last` with the median lag in `first`, so that neither a pause nor one slow reading
/// counts as growth. Returns `None` within the tolerance.
fn lag_growth(first: &[ReplicaPoint], last: &[ReplicaPoint], records_per_s: f64) -> Option<u64> {
    let mut before: Vec<i64> = first.iter().filter_map(|point| point.lag_change_records).collect();
    before.sort_unstable();
    let after = last.iter().filter_map(|point| point.lag_change_records).min()?;
    let growth = after.saturating_sub(*before.get(before.len() / 2)?);
    let tolerated_s = JITTER_S.max(RATE_TOLERANCE * (last[0].at_s - first[first.len() / 2].at_s));
    (growth as f64 > JITTER_RECORDS.max(tolerated_s * records_per_s)).then_some(growth as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn health(under_replicated: [u64; 6], lag: [i64; 6]) -> ReplicaHealth {
        let point = |at: usize| ReplicaPoint {
            at_s: at as f64,
            under_replicated: under_replicated[at],
            lag_change_records: Some(lag[at]),
        };
        ReplicaHealth::of(4, (0..6).map(point).collect(), 1_000.0)
    }

    #[test]
    fn a_slow_follower_is_detected_inside_and_outside_the_isr() {
        assert!(health([0, 0, 0, 0, 2, 0], [0; 6]).fell_behind.unwrap().contains("2 of 4 partitions"));
        assert!(health([0; 6], [0, 200, 400, 600, 800, 1_000]).fell_behind.unwrap().contains("600 records"));
    }

    #[test]
    fn a_follower_that_recovers_is_only_noted() {
        let recovered = health([0, 0, 3, 0, 0, 0], [0, -900, 2_000, 0, 50, 900]);
        assert_eq!(recovered.fell_behind, None);
        assert!(recovered.caveat().unwrap().contains("3 of 4 partitions"));
        assert_eq!(health([0; 6], [0; 6]).caveat(), None);
    }
}
