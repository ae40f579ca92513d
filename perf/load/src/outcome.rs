//! The outcome of a run, derived from the merged results of its threads and workers.

use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;

use super::LoadError;
use super::backlog_drain::DrainStats;
use super::breakdown::Breakdown;
use super::check::DataCheckCounts;
use super::clock::wall_ms;
use super::cluster_events::EventLog;
use super::group::GroupStats;
use super::named_stats::NamedStats;
use super::plan::{Pace, Plan, WORKERS_MAX};
use super::progress::Progress;
use super::recorder::{Commits, Measurements};
use super::slice_result::{SliceFailure, SliceResult};
use super::throttle::Throttling;
use super::totals::{FetchSessionCounts, SetupTimes, ThreadUsage};
use super::warm::WarmUp;
use crate::group::ShareStats;

/// The effect of leader loss, as clients observed it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Failover {
    /// The number of partitions that lost their leader.
    pub partitions: usize,
    /// The longest wait for an acknowledgement that the leader loss caused, measured from the scheduled send time.
    pub pause: Duration,
    /// The number of acknowledged records that were missing when the whole log was read back, or `None` if it was not
    /// read back.
    pub lost: Option<u64>,
}

/// The outcome of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The results of the measurement window.
    pub measured: Measurements,
    /// The window's measurements per broker and per partition.
    pub breakdown: Breakdown,
    /// The window's measurements per named group and named topic; `None` without any, or while the run continues.
    pub named: Option<NamedStats>,
    /// Leader changes and rebalances within the window.
    pub events: EventLog,
    /// The number of unread records at the start of the measurement window, summed over groups. It can be computed
    /// only from the counts of all workers.
    pub start_backlog: Option<i64>,
    /// The backlog drain, if the plan has one and its start time is known.
    pub drain: Option<DrainStats>,
    /// The transaction protocol version (1 or 2), and the commits within the measurement window.
    pub transactions: Option<(u8, Commits)>,
    /// The consumer group measurements, if the consumers joined real consumer groups.
    pub groups: Option<GroupStats>,
    /// The share group measurements, if the run used share groups.
    pub share_groups: Option<ShareStats>,
    /// All zero unless the consumers ask for fetch sessions.
    pub fetch_sessions: FetchSessionCounts,
    /// The throttling within the measurement window.
    pub throttling: Throttling,
    /// The size of the measured batches before compression, divided by their size as sent. `None` without compression.
    pub compression_ratio: Option<f64>,
    /// The data check's results, which cover all records sent.
    pub findings: DataCheckCounts,
    /// The data check's results for each group, by its index.
    pub group_findings: BTreeMap<usize, DataCheckCounts>,
    /// Whether the records were read and checked.
    pub checked: bool,
    /// Whether the data check had the results of all workers. False in the outcome of one worker out of several.
    pub all_slices: bool,
    /// Records sent, including the warm-up.
    pub records_sent: u64,
    /// Records acknowledged, including the warm-up.
    pub records_acked: u64,
    /// Records that received no response.
    pub unanswered: u64,
    /// Rejected records by Kafka error code.
    pub errors: Vec<(i16, u64)>,
    /// In an open loop, the number of records scheduled within the measurement window.
    pub records_planned: u64,
    /// The part of `records_planned` that was still unsent at the end of the window although the buffer had space.
    pub records_missed: u64,
    /// In an open loop, the nanoseconds for which the generator delayed each measured record.
    pub send_delay: Option<Histogram<u64>>,
    /// The start of the measurement window, in Unix milliseconds.
    pub started_unix_ms: i64,
    /// The effect of leader loss, if any partition lost its leader under load.
    pub failover: Option<Failover>,
    /// The results of the warm-up, if it was adaptive.
    pub warm_up: Option<WarmUp>,
    /// How long it took to prepare the topics.
    pub setup: SetupTimes,
    /// The plan's pace. If the plan asked for a fraction of the maximum rate, this is the resulting absolute rate.
    pub pace: Pace,
    /// The measured maximum rate, if the pace is a fraction of it.
    pub max_records_per_s: Option<f64>,
    /// Whether a client quota limited that maximum.
    pub is_maximum_throttled: bool,
    /// The utilisation of each generator thread.
    pub threads: Vec<ThreadUsage>,
    /// Workers that did not finish, or whose final results were not given to [`merge`].
    pub missing_workers: Vec<usize>,
    /// The run was stopped early, or has not ended yet.
    pub interrupted: bool,
    /// Whether the load ended early because it reached its byte limit.
    pub budget_spent: bool,
    /// The error that ended the run.
    pub failure: Option<LoadError>,
    /// The raw result from which this outcome was computed. A worker stores it for [`merge`].
    pub result: SliceResult,
}

impl Outcome {
    /// The outcome of this process alone. If it is a worker, records that involve other workers remain unchecked.
    pub(super) fn of_process(result: SliceResult) -> Outcome {
        let (all_slices, missing_workers) = (result.slice.count == 1, result.absent_workers.clone());
        Outcome::new(result, all_slices, missing_workers)
    }

    fn new(result: SliceResult, all_slices: bool, missing_workers: Vec<usize>) -> Outcome {
        let verdict = result.evidence.as_ref().map(|evidence| evidence.verdict(all_slices));
        let totals = result.totals.clone();
        let failover = totals.failovers.values().max().map(|wait_ns| Failover {
            partitions: totals.failovers.len(),
            pause: Duration::from_nanos(totals.abandoned_wait_ns.max(*wait_ns)),
            lost: verdict.as_ref().and_then(|verdict| verdict.read_back_lost),
        });
        let reported =
            |SliceFailure { message, is_connection }| LoadError::Reported { message, is_connection };
        Outcome {
            measured: Measurements::of(result.timeline.intervals().collect()),
            breakdown: totals.breakdown,
            named: totals.named,
            events: totals.events,
            start_backlog: totals.start_backlog.filter(|_| all_slices),
            drain: totals.drain,
            transactions: totals.transactions,
            groups: totals.groups,
            share_groups: totals.share_groups,
            fetch_sessions: totals.fetch_sessions,
            throttling: totals.throttling,
            compression_ratio: (totals.plain_batch_bytes != totals.encoded_batch_bytes)
                .then_some(totals.plain_batch_bytes as f64 / totals.encoded_batch_bytes as f64),
            checked: verdict.as_ref().is_some_and(|verdict| verdict.checked),
            all_slices,
            findings: verdict.as_ref().map(|verdict| verdict.total).unwrap_or_default(),
            group_findings: verdict.map(|verdict| verdict.groups).unwrap_or_default(),
            records_sent: totals.records_sent,
            records_acked: totals.records_acked,
            unanswered: totals.unanswered,
            errors: totals.errors.into_iter().collect(),
            records_planned: totals.records_planned,
            records_missed: totals.records_missed,
            send_delay: totals.send_delay,
            started_unix_ms: totals.started_unix_ms.unwrap_or_else(wall_ms),
            failover,
            warm_up: result.warm_up.clone(),
            setup: totals.setup.unwrap_or_default(),
            pace: result.pace.resolved(totals.max_records_per_s),
            max_records_per_s: totals.max_records_per_s,
            is_maximum_throttled: totals.max_records_per_s.is_some() && totals.was_throttled_earlier,
            threads: totals.threads,
            missing_workers,
            interrupted: result.interrupted,
            budget_spent: result.budget_spent,
            failure: result.failure.clone().map(reported),
            result,
        }
    }
}

/// An error that shows that the worker results to merge do not form one run.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum MergeError {
    #[error("there are no worker results to merge")]
    Empty,
    #[error("the results belong to different runs: their run IDs or worker counts differ")]
    DifferentRuns,
    #[error("the result of worker {0} was given more than once")]
    Duplicate(usize),
    #[error("a result claims to be from worker {index} of {count}, which is out of range")]
    OutOfRange { index: usize, count: usize },
}

/// Joins the results of workers, in any order. Workers without a final result are listed as missing.
pub fn merge(mut results: Vec<SliceResult>) -> Result<Outcome, MergeError> {
    results.sort_by_key(|result| result.slice.index);
    if results
        .windows(2)
        .any(|pair| (pair[0].run_id, pair[0].slice.count) != (pair[1].run_id, pair[1].slice.count))
    {
        return Err(MergeError::DifferentRuns);
    }
    if let Some(pair) = results.windows(2).find(|pair| pair[0].slice == pair[1].slice) {
        return Err(MergeError::Duplicate(pair[0].slice.index));
    }
    let last = results.last().ok_or(MergeError::Empty)?.slice;
    if last.index >= last.count || last.count > WORKERS_MAX {
        return Err(MergeError::OutOfRange { index: last.index, count: last.count });
    }
    let has_finished = |index| results.iter().any(|result| result.slice.index == index && result.finished);
    let missing: Vec<_> = (0..last.count).filter(|index| !has_finished(*index)).collect();
    let mut sum = results.remove(0);
    results.into_iter().for_each(|result| sum.add(result));
    Ok(Outcome::new(sum, missing.is_empty(), missing))
}

/// Accumulates progress reports in bounded memory, to give an outcome while the run continues.
#[derive(Clone, Debug)]
pub struct PartialRun(SliceResult);

impl PartialRun {
    /// A run that has measured nothing yet.
    #[must_use]
    pub fn new(plan: &Plan) -> PartialRun {
        PartialRun(SliceResult::new(plan))
    }

    /// Adds a progress report. The caller must pass every report, because each holds only the intervals since the
    /// previous one.
    pub fn add(&mut self, progress: &Progress) {
        self.0.add_intervals(progress);
        if let Some(totals) = &progress.totals {
            self.0.totals.clone_from(totals);
        }
    }

    /// The run up to its last completed interval, marked as interrupted and unchecked.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        Outcome { interrupted: true, ..Outcome::of_process(self.0.clone()) }
    }
}
