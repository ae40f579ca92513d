//! The serialisable result of a thread or worker.

use serde::{Deserialize, Serialize};

use super::check::Evidence;
use super::plan::{Pace, Plan, Slice};
use super::progress::Progress;
use super::timeline::Timeline;
use super::totals::Totals;
use super::warm::WarmUp;

/// An error that ended a thread's or worker's load early.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SliceFailure {
    pub(super) message: String,
    pub(super) is_connection: bool,
}

/// Everything that one thread or worker measured, in a form that can be merged without losing precision.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SliceResult {
    /// The share of the workload that the reporting worker ran.
    pub slice: Slice,
    /// The workers' common run ID.
    pub run_id: Option<u32>,
    /// Whether the worker has finished. False for a snapshot of a running worker, which has no input for the data
    /// check.
    pub finished: bool,
    /// The other workers that this worker saw leave early or stop sending heartbeats.
    pub(super) absent_workers: Vec<usize>,
    pub(super) pace: Pace,
    pub(super) totals: Totals,
    pub(super) timeline: Timeline,
    pub(super) evidence: Option<Evidence>,
    pub(super) warm_up: Option<WarmUp>,
    pub(super) interrupted: bool,
    pub(super) budget_spent: bool,
    pub(super) failure: Option<SliceFailure>,
}

impl SliceResult {
    pub(super) fn new(plan: &Plan) -> SliceResult {
        SliceResult {
            slice: plan.slice(),
            run_id: plan.worker.map(|worker| worker.run_id),
            finished: false,
            absent_workers: Vec::new(),
            pace: plan.pace,
            totals: Totals::default(),
            timeline: Timeline::new(plan.interval),
            evidence: None,
            warm_up: None,
            interrupted: false,
            budget_spent: false,
            failure: None,
        }
    }

    /// Returns whether the worker was stopped early or failed.
    #[must_use]
    pub fn ended_early(&self) -> bool {
        self.interrupted || self.failure.is_some()
    }

    pub(super) fn add_intervals(&mut self, progress: &Progress) {
        progress.intervals.iter().for_each(|interval| self.timeline.add(interval.clone()));
    }

    /// Adds the result of another thread or worker of the same run.
    pub(super) fn add(&mut self, other: SliceResult) {
        self.totals.add(&other.totals);
        self.timeline.merge(&other.timeline);
        match (&mut self.evidence, other.evidence) {
            (Some(evidence), Some(more)) => evidence.merge(more),
            (None, first) => self.evidence = first,
            (Some(_), None) => {}
        }
        self.interrupted |= other.interrupted;
        self.budget_spent |= other.budget_spent;
        self.failure = self.failure.take().or(other.failure);
    }
}
