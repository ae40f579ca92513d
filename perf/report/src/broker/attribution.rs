//! The worst intervals of a run, each with the cause that the brokers' metrics show.

use serde::{Deserialize, Serialize};
use text::units;

/// The maximum number of slow intervals that a report lists.
const INTERVALS_MAX: usize = 5;

/// Two intervals count as adjacent if the gap between them is shorter than this.
const ADJACENT_S: f64 = 0.001;

/// Explains the peaks of produce latency.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Attribution {
    /// The worst intervals, slowest first.
    pub intervals: Vec<AttributedInterval>,
}

/// One latency peak.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AttributedInterval {
    /// The latency peak that the clients measured.
    #[serde(flatten)]
    pub peak: LatencyPeak,
    /// The diagnosed cause of the peak.
    pub cause: LatencyCause,
    /// The node ID of the broker to investigate, if the metrics single one out.
    pub broker: Option<i32>,
    /// The figures behind the conclusion, as text.
    pub evidence: String,
}

/// The highest produce latencies that ended in one interval.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct LatencyPeak {
    /// The interval's start, in seconds from the start of the measurement.
    pub start_s: f64,
    /// The length of the interval.
    pub length_s: f64,
    /// Maximum time from the scheduled send to the acknowledgement.
    pub response_max_us: f64,
    /// Maximum time from the actual send to the acknowledgement.
    pub service_max_us: f64,
}

/// The stage that a latency peak is attributed to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LatencyCause {
    /// Waiting for a core or for journal capacity.
    Queueing,
    /// Journal writes and flushes.
    Disk,
    /// Waiting for followers.
    Replication,
    /// The broker's cgroup had used up its CPU quota.
    CpuThrottling,
    /// The metrics do not account for the latency.
    #[serde(other)]
    Unexplained,
}

impl LatencyCause {
    /// Returns the display name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Queueing => "queueing",
            Self::Disk => "disk",
            Self::Replication => "replication",
            Self::CpuThrottling => "CPU throttling",
            Self::Unexplained => "unexplained",
        }
    }
}

impl LatencyPeak {
    /// The end of the interval, in seconds from the start of the measurement.
    pub fn end_s(&self) -> f64 {
        self.start_s + self.length_s
    }

    /// Formats the interval's time range, such as `11–12 s`.
    pub fn period(&self) -> String {
        format!("{:.0}–{:.0} s", self.start_s, self.end_s().ceil())
    }

    /// Formats the highest response time.
    pub fn response(&self) -> String {
        units::latency((self.response_max_us * 1e3) as u64)
    }

    fn touches(&self, other: &LatencyPeak) -> bool {
        self.start_s.max(other.start_s) < self.end_s().min(other.end_s()) + ADJACENT_S
    }
}

/// Selects the slowest intervals. An interval next to a slower one is skipped, because it usually belongs to the same
/// incident and the brokers' samples are too coarse to separate them.
pub fn worst<T: Clone>(mut intervals: Vec<T>, peak: fn(&T) -> &LatencyPeak) -> Vec<T> {
    intervals.sort_by(|a, b| peak(b).response_max_us.total_cmp(&peak(a).response_max_us));
    let is_peak =
        |&rank: &usize| !intervals[..rank].iter().any(|slower| peak(slower).touches(peak(&intervals[rank])));
    (0..intervals.len()).filter(is_peak).take(INTERVALS_MAX).map(|rank| intervals[rank].clone()).collect()
}

impl Attribution {
    /// The worst intervals of all workers of a run.
    pub fn merged<'a>(workers: impl Iterator<Item = &'a Attribution>) -> Option<Attribution> {
        let intervals: Vec<_> = workers.flat_map(|worker| worker.intervals.clone()).collect();
        (!intervals.is_empty())
            .then(|| Attribution { intervals: worst(intervals, |interval| &interval.peak) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn worker(cause: LatencyCause, latencies: &[u32]) -> Attribution {
        let interval = |(second, &us): (u32, &u32)| AttributedInterval {
            peak: LatencyPeak {
                start_s: second.into(),
                length_s: 1.0,
                response_max_us: us.into(),
                service_max_us: 0.0,
            },
            cause,
            broker: None,
            evidence: String::new(),
        };
        Attribution { intervals: (0..).zip(latencies).map(interval).collect() }
    }

    #[test]
    fn each_incident_is_listed_once_across_intervals_and_workers() {
        let workers = [
            worker(LatencyCause::Disk, &[70, 80, 90, 1, 5, 1, 4, 1, 3, 1, 2, 1, 6]),
            worker(LatencyCause::Unexplained, &[1, 1, 90, 1, 50]),
        ];
        let merged = Attribution::merged(workers.iter()).expect("intervals");
        let starts: Vec<f64> = merged.intervals.iter().map(|interval| interval.peak.start_s).collect();
        assert_eq!(starts, [2.0, 4.0, 12.0, 6.0, 8.0]);
        assert_eq!(merged.intervals[1].cause, LatencyCause::Unexplained);
        assert_eq!(Attribution::merged([].iter()), None);
    }
}
