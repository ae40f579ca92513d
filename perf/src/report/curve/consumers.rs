//! Decides whether the consumers of a run kept up with its producers.
//!
//! The decision uses the report's intervals, which every release saves and which mean the same for plain consumers, consumer
//! groups and share groups.

use serde::{Deserialize, Serialize};

use crate::bench::quantity::DurationArg;
use crate::report::json::{IntervalDocument, RunReport};

/// Consumers may miss the rate by the same share as producers.
const GROWTH_SHARE_MAX: f64 = 0.01;
/// The records in flight vary by about this much traffic, or this many records, without any backlog.
const JITTER_S: f64 = 0.05;
const JITTER_RECORDS: f64 = 10.0;
/// The shortest final pause that counts as falling behind. A shorter one that happens to span the end of the
/// measurement only affects latency.
const FINAL_PAUSE_S: f64 = 0.5;

/// How the consumers followed the producers.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct ConsumerProgress {
    /// Records consumed per second; the mean over the groups.
    pub records_per_s: f64,
    /// False if their backlog grew.
    pub kept_up: bool,
}

impl ConsumerProgress {
    /// `None` for a run without consumers.
    pub(super) fn of(report: &RunReport) -> Option<Self> {
        let groups = f64::from(report.load.groups.max(1));
        let capacity = queue_capacity(report).unwrap_or(f64::INFINITY);
        let records_per_s = (report.throughput_read?.records_per_s / groups).min(capacity);
        let mut backlog = vec![0.0];
        for (index, interval) in report.intervals.iter().enumerate() {
            backlog.push(backlog[index] + interval.records_in as f64 - interval.records_out as f64 / groups);
        }
        // Records that were never read have no latency.
        let skipped = report.check.found.expired > 0 || report.check.found.unchecked > 0;
        // Transactions and long fetch waits deliver in bursts, which can resemble growth when sampled once per interval. A
        // real backlog also delays the records, by about as much as it grew.
        let grew = backlog_growth_s(report, &backlog).is_some_and(|growth_s| {
            skipped || latency_growth_s(&report.intervals).is_none_or(|delay_s| delay_s > growth_s / 2.0)
        });
        let grew = grew || ended_behind(report, &backlog, skipped);
        Some(Self { records_per_s, kept_up: !grew && report.throughput.records_per_s <= capacity })
    }
}

/// The rate that the workers of a share group can process. Earlier releases counted a record when it was fetched, which hides
/// the backlog inside the workers.
fn queue_capacity(report: &RunReport) -> Option<f64> {
    let time: DurationArg = report.share_groups.and(report.setting("load.processing-time"))?.parse().ok()?;
    Some(f64::from(report.load.consumers) / time.0.as_secs_f64())
}

/// How far the smallest backlog of the last third exceeds that of the first third, in seconds of traffic; `None` within the
/// tolerance. Comparing the smallest values ignores a pause from which the consumers recover.
fn backlog_growth_s(report: &RunReport, backlog: &[f64]) -> Option<f64> {
    let third = report.intervals.len() / 3;
    let last_third = report.intervals.len() - third;
    let smallest = |values: &[f64]| values.iter().copied().fold(f64::INFINITY, f64::min);
    let growth = smallest(&backlog[last_third..]) - smallest(&backlog[..=third]);
    let growth_s = growth / report.throughput.records_per_s;
    let elapsed_s: f64 = report.intervals[..last_third].iter().map(|interval| interval.length_s).sum();
    (growth > JITTER_RECORDS && growth_s > JITTER_S.max(GROWTH_SHARE_MAX * elapsed_s)).then_some(growth_s)
}

/// Whether the consumers fell behind within the last third and had not recovered by its end, as when a fetch quota has used up
/// its burst allowance. Both backlog and latency must exceed their earlier peaks.
fn ended_behind(report: &RunReport, backlog: &[f64], skipped: bool) -> bool {
    let (earlier, last) = report.intervals.split_at(report.intervals.len() - report.intervals.len() / 3);
    let excess =
        backlog[report.intervals.len()] - backlog[..=earlier.len()].iter().copied().fold(0.0, f64::max);
    let excess_s = excess / report.throughput.records_per_s;
    let peak_s = |intervals: &[IntervalDocument]| {
        intervals.iter().filter_map(|interval| Some(interval.end_to_end_us?.max / 1e6)).fold(0.0, f64::max)
    };
    excess > JITTER_RECORDS
        && excess_s > FINAL_PAUSE_S.max(GROWTH_SHARE_MAX * report.throughput.wall_s)
        && (skipped || peak_s(last) - peak_s(earlier) > excess_s / 2.0)
}

/// The rise of the mean end-to-end latency from the first third to the last; `None` if either has no samples.
fn latency_growth_s(intervals: &[IntervalDocument]) -> Option<f64> {
    let mean_s = |intervals: &[IntervalDocument]| {
        let latencies = || intervals.iter().filter_map(|interval| interval.end_to_end_us);
        let count: f64 = latencies().map(|us| us.count as f64).sum();
        (count > 0.0).then(|| latencies().map(|us| us.mean * us.count as f64).sum::<f64>() / count / 1e6)
    };
    let third = intervals.len() / 3;
    Some(mean_s(&intervals[intervals.len() - third..])? - mean_s(&intervals[..third])?)
}
