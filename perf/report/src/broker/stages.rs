//! The broker's internal timings and events during the measurement.

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};
use text::units;

use super::sent_bytes::SentBytes;
use crate::latency::figures::Percentiles;

/// The stages in which a Produce request waits for the disk. The `commit` stage counts, because it waits for the
/// previous write and for `disk.max_iops`.
pub const COMMIT_STAGES: [&str; 3] = ["commit", "journal", "flush"];

/// Stage latencies, flush sizes and CPU use per core, computed from snapshots of the broker's admin endpoint at the
/// start and end of the measurement.
#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
pub struct BrokerStages {
    /// Seconds between the two snapshots.
    pub window_s: f64,
    /// The latency of each stage, merged over all cores. Stages without samples are omitted.
    pub time_us: Vec<StageTime>,
    /// Size in bytes of each flushed journal frame.
    pub flush_bytes: Option<Percentiles>,
    /// Number of acknowledgements released by each durable journal frame.
    pub acks_per_flush: Option<Percentiles>,
    /// CPU use of each core.
    pub cores: Vec<CoreBusy>,
    /// The broker's events in chronological order. Seconds without events have no entry.
    pub marks: Vec<BrokerEvent>,
    /// The mean time that a Produce request was held back for the disk or for replication.
    pub held_us: Option<f64>,
    /// The requests that a client quota throttled.
    pub throttled_requests: Option<u64>,
    /// The bytes that took each way to a socket. `None` if the broker lacks one of the counters.
    pub sent_bytes: Option<SentBytes>,
}

impl BrokerStages {
    /// The mean time that Produce requests waited for journal commits.
    pub fn commit_wait_us(&self) -> Option<f64> {
        let mean_us = |stage: &str| Some(self.produce(stage)?.mean);
        let total_us = mean_us("total")?;
        Some(COMMIT_STAGES.into_iter().filter_map(mean_us).sum::<f64>().min(total_us))
    }

    /// The latency of one stage of Produce requests.
    pub(crate) fn produce(&self, stage: &str) -> Option<Percentiles> {
        Some(self.time_us.iter().find(|time| time.api == "produce" && time.stage == stage)?.figures)
    }
}

/// A kind of broker event that can affect latency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BrokerEventKind {
    /// A segment was rolled.
    SegmentRolled,
    /// A checkpoint was written.
    Checkpoint,
    /// Retention or DeleteRecords removed a segment.
    Retention,
    /// A compaction pass finished.
    Compaction,
    /// A flush took longer than 10 ms.
    SlowFlush,
}

impl BrokerEventKind {
    /// All kinds, in display order.
    pub const ALL: [BrokerEventKind; 5] =
        [Self::SegmentRolled, Self::Checkpoint, Self::Retention, Self::Compaction, Self::SlowFlush];

    /// Returns the name shown in charts.
    pub fn word(self) -> &'static str {
        match self {
            Self::SegmentRolled => "segment roll",
            Self::Checkpoint => "checkpoint",
            Self::Retention => "retention",
            Self::Compaction => "compaction",
            Self::SlowFlush => "flush > 10 ms",
        }
    }
}

/// The events of one kind between two polls of the broker's counters.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct BrokerEvent {
    /// The kind of work.
    pub kind: BrokerEventKind,
    /// Time of the earlier poll, in seconds from the start of the measurement.
    pub start_s: f64,
    /// Seconds between the two polls.
    pub length_s: f64,
    /// Number of events.
    pub count: u64,
}

/// The latency of one stage of one API, in microseconds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StageTime {
    /// `produce` or `fetch`.
    pub api: String,
    /// The broker's name for the stage.
    pub stage: String,
    /// The stage's latency percentiles.
    #[serde(flatten)]
    pub figures: Percentiles,
}

/// The load on one core. The optional figures are `None` if the broker or the report does not have them.
#[derive(Debug, Default, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct CoreBusy {
    /// The core's index, from 0.
    pub core: u16,
    /// The core thread's CPU time as a fraction (0 to 1) of the elapsed time.
    pub busy_share: f64,
    /// The partitions that the core led at the end of the measurement.
    pub leaders: Option<u64>,
    /// The replicas that the core hosted at the end of the measurement, including its leaders.
    pub replicas: Option<u64>,
    /// The client connections that the core served at the start of the measurement.
    pub connections: Option<u64>,
    /// The bytes that the core appended to its logs during the measurement, including replication.
    pub appended_bytes: Option<u64>,
}

/// The cores of one of several brokers.
#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
pub struct NodeCores {
    /// The broker's node ID.
    pub id: i32,
    /// The load on each core.
    pub cores: Vec<CoreBusy>,
    /// The mean time that the broker's Produce requests waited for journal commits.
    pub commit_wait_us: Option<f64>,
    /// The mean time from the commit to the response, which includes the wait for followers.
    pub acknowledge_us: Option<f64>,
    /// As in [`BrokerStages`].
    pub held_us: Option<f64>,
    /// As in [`BrokerStages`].
    pub sent_bytes: Option<SentBytes>,
}

/// Describes how evenly a broker's cores were loaded. Returns `None` unless it has several.
pub fn core_balance(cores: &[CoreBusy]) -> Option<String> {
    let busiest = cores.iter().map(|core| core.busy_share).reduce(f64::max).filter(|_| cores.len() > 1)?;
    let mean = cores.iter().map(|core| core.busy_share).sum::<f64>() / cores.len() as f64;
    let range = |name: &str, count: fn(&CoreBusy) -> Option<u64>| {
        let (min, max) = (cores.iter().filter_map(count).min()?, cores.iter().filter_map(count).max()?);
        Some(if min == max { format!("{name} {min}") } else { format!("{name} {min}–{max}") })
    };
    let ratio = if mean > 0.0 { format!(" ({:.2}× the mean)", busiest / mean) } else { String::new() };
    let parts = [
        Some(format!("CPU up to {}{ratio}", units::percent(busiest))),
        range("leaders", |core| core.leaders),
        range("replicas", |core| core.replicas),
        range("connections", |core| core.connections),
    ];
    Some(parts.into_iter().flatten().collect::<Vec<_>>().join(" · "))
}

impl StageTime {
    /// Summarizes a histogram of nanoseconds. Returns `None` if it is empty.
    pub fn of(api: &str, stage: &str, nanos: &Histogram<u64>) -> Option<StageTime> {
        let figures = Percentiles::of(Some(nanos))?;
        Some(StageTime { api: api.to_string(), stage: stage.to_string(), figures })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_balance_is_described_with_the_figures_that_a_report_has() {
        let cpu_only = r#"[{"core": 0, "busy_share": 0.6}, {"core": 1, "busy_share": 0.2}]"#;
        let mut cores: Vec<CoreBusy> = serde_json::from_str(cpu_only).unwrap();
        assert!(core_balance(&cores).unwrap().ends_with("(1.50× the mean)"));
        (cores[0].leaders, cores[1].leaders) = (Some(6), Some(0));
        assert!(core_balance(&cores).unwrap().ends_with(" · leaders 0–6"));
        assert_eq!(core_balance(&cores[..1]), None);
    }
}
