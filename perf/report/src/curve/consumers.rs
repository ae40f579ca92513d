//! Decides whether the consumers of a run kept up with its producers.
//!
//! The decision uses the report's intervals, which every release saves and which mean the same for plain consumers, consumer
//! groups and share groups.

use serde::{Deserialize, Serialize};
use text::quantity::DurationArg;

use crate::RunReport;
use crate::run::document::IntervalDocument;
use crate::traffic::groups::GroupRow;

/// The fraction by which consumers may miss the rate. It equals the producers' tolerance.
const GROWTH_SHARE_MAX: f64 = 0.01;
/// Backlog growth is ignored up to this many seconds of traffic, or up to `JITTER_RECORDS`, because the number of
/// records in flight varies that much.
const JITTER_S: f64 = 0.05;
const JITTER_RECORDS: f64 = 10.0;
/// Consumers that pause at the end of the measurement count as falling behind only if the pause is at least this
/// long. A shorter pause only affects latency.
const FINAL_PAUSE_S: f64 = 0.5;

/// The consumers' throughput, and whether they kept up with the producers.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct ConsumerProgress {
    /// Records consumed per second; the mean over the groups.
    pub records_per_s: f64,
    /// False if the consumers' backlog grew.
    pub kept_up: bool,
}

impl ConsumerProgress {
    /// `None` for a run without consumers.
    pub fn of(report: &RunReport) -> Option<Self> {
        let capacity = queue_capacity(report).unwrap_or(f64::INFINITY);
        let (records_per_s, backlog) =
            if report.per_group.is_empty() { equal_groups(report)? } else { named_groups(report)? };
        let records_per_s = records_per_s.min(capacity);

        // Records that were never read have no end-to-end latency, so latency cannot confirm a backlog in that case.
        let skipped = report.check.found.expired > 0 || report.check.found.unchecked > 0;
        // Transactions and long fetch waits deliver records in bursts, which can look like a growing backlog. A real
        // backlog also raises end-to-end latency by about as much as it grew, so check the latency too.
        let grew = backlog_growth_s(report, &backlog).is_some_and(|growth_s| {
            skipped || latency_growth_s(&report.intervals).is_none_or(|delay_s| delay_s > growth_s / 2.0)
        });
        let grew = grew
            || ended_behind(report, &backlog, skipped)
            || report
                .per_group
                .iter()
                .any(|group| group.in_totals && group_fell_behind(report, group, skipped));
        Some(Self { records_per_s, kept_up: !grew && report.throughput.records_per_s <= capacity })
    }
}

/// Returns the mean rate of groups that read all topics, and their backlog at the start and after each interval.
fn equal_groups(report: &RunReport) -> Option<(f64, Vec<f64>)> {
    let groups = f64::from(report.load.groups.max(1));
    let mut backlog = vec![0.0];
    for (index, interval) in report.intervals.iter().enumerate() {
        backlog.push(backlog[index] + interval.records_in as f64 - interval.records_out as f64 / groups);
    }
    Some((report.throughput_read?.records_per_s / groups, backlog))
}

/// Like [`equal_groups`], for groups that may read only some topics. Their lag is scaled as if they read all topics,
/// so that traffic which they do not read cannot hide its growth. Groups that lag by design do not count.
fn named_groups(report: &RunReport) -> Option<(f64, Vec<f64>)> {
    let lag = report.consumer_lag.as_ref().filter(|lag| lag.points.len() == report.intervals.len() + 1)?;
    let growth = lag.end_records as f64 - lag.start_records as f64;
    let groups = report.per_group.iter().filter(|group| group.in_totals).count().max(1);
    let due_per_group = report.throughput_read?.records as f64 / groups as f64 + growth;
    let scale = report.throughput.records as f64 / due_per_group.max(1.0);

    let records_per_s = report.throughput.records_per_s - scale * growth / report.throughput.wall_s.max(1e-9);
    let backlog = lag.points.iter().map(|point| scale * point.records as f64).collect();
    Some((records_per_s.max(0.0), backlog))
}

/// Judges one named group by its own lag, because a large group hides a small one in the mean. For the same reason, the
/// peak latency confirms the backlog here, and not the mean latency.
fn group_fell_behind(report: &RunReport, group: &GroupRow, skipped: bool) -> bool {
    let Some(lag) = &group.lag else { return false };
    let Some(points) = lag.points.get(..=report.intervals.len()) else { return false };
    let growth = lag.end_records as f64 - lag.start_records as f64;
    if growth <= JITTER_RECORDS {
        return false;
    }

    let scale = report.throughput.records as f64 / (group.throughput_read.records as f64 + growth);
    let backlog: Vec<f64> = points.iter().map(|point| scale * point.records as f64).collect();

    let intervals = &report.intervals;
    let third = intervals.len() / 3;
    let delay_s = peak_s(&intervals[intervals.len() - third..]) - peak_s(&intervals[..third]);
    let grew = backlog_growth_s(report, &backlog).is_some_and(|growth_s| skipped || delay_s > growth_s / 2.0);
    grew || ended_behind(report, &backlog, skipped)
}

/// Returns the rate at which the consumers of a share group can process records. It caps the reported rate, because
/// earlier releases counted a record when it was fetched, which hid records still waiting to be processed.
fn queue_capacity(report: &RunReport) -> Option<f64> {
    if !report.per_group.is_empty() {
        return None;
    }
    let time: DurationArg = report.share_groups.and(report.setting("load.processing-time"))?.parse().ok()?;
    Some(f64::from(report.load.consumers) / time.0.as_secs_f64())
}

/// Returns the growth of the consumers' backlog in seconds of traffic, or `None` if it is within the tolerance. It
/// compares the smallest backlog in the first and last third of the run, which ignores pauses from which the
/// consumers recover.
fn backlog_growth_s(report: &RunReport, backlog: &[f64]) -> Option<f64> {
    let third = report.intervals.len() / 3;
    let last_third = report.intervals.len() - third;
    let smallest = |values: &[f64]| values.iter().copied().fold(f64::INFINITY, f64::min);
    let growth = smallest(&backlog[last_third..]) - smallest(&backlog[..=third]);
    let growth_s = growth / report.throughput.records_per_s;
    let elapsed_s: f64 = report.intervals[..last_third].iter().map(|interval| interval.length_s).sum();
    (growth > JITTER_RECORDS && growth_s > JITTER_S.max(GROWTH_SHARE_MAX * elapsed_s)).then_some(growth_s)
}

/// Returns whether the consumers fell behind in the last third of the run and did not recover, for example because a
/// fetch quota began to throttle them. Both the backlog and the latency must exceed their earlier peaks.
fn ended_behind(report: &RunReport, backlog: &[f64], skipped: bool) -> bool {
    let (earlier, last) = report.intervals.split_at(report.intervals.len() - report.intervals.len() / 3);
    let excess =
        backlog[report.intervals.len()] - backlog[..=earlier.len()].iter().copied().fold(0.0, f64::max);
    let excess_s = excess / report.throughput.records_per_s;
    excess > JITTER_RECORDS
        && excess_s > FINAL_PAUSE_S.max(GROWTH_SHARE_MAX * report.throughput.wall_s)
        && (skipped || peak_s(last) - peak_s(earlier) > excess_s / 2.0)
}

/// The highest end-to-end latency in these intervals.
fn peak_s(intervals: &[IntervalDocument]) -> f64 {
    intervals.iter().filter_map(|interval| Some(interval.end_to_end_us?.max / 1e6)).fold(0.0, f64::max)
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
