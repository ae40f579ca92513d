//! The state that slices (each thread's share of the load) exchange between the phases of a run, and the signals that
//! threads share under load.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use serde::{Deserialize, Serialize};

use super::LoadError;
use super::progress::Progress;
use super::warm::WarmEnd;

/// The state that a slice (one thread's share of the load) reports at a barrier between two phases. Every slice
/// receives the sum of all states, so all slices take the same next step.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(super) struct BarrierState {
    /// The time at which the last slice reached the barrier, on the clock that all workers share.
    pub(super) time_ns: u64,
    /// The acknowledged end offset of each partition; empty if the next phase does not need it.
    pub(super) ends: Vec<i64>,
    pub(super) records_sent: u64,
    pub(super) records_read: u64,
    /// The maximum rate that calibration measured, in records per second.
    pub(super) records_per_s: f64,
    pub(super) created_topics: bool,
    pub(super) leader_changed: bool,
    pub(super) budget_spent: bool,
    /// Whether any consumer has yet to join its group or reach the end offsets.
    pub(super) consumers_pending: bool,
    /// Whether any consumer is waiting for the end of a throttle time.
    pub(super) consumers_throttled: bool,
    pub(super) stopped: bool,
    /// Whether any slice (one thread's share of the load) failed to reach the barrier, in which case the sums are too
    /// low.
    pub(super) incomplete: bool,
    /// The workers that left or were lost before this barrier.
    pub(super) absent_workers: Vec<usize>,
}

impl BarrierState {
    pub(super) fn add(&mut self, other: &BarrierState) {
        self.time_ns = self.time_ns.max(other.time_ns);
        self.ends.resize(self.ends.len().max(other.ends.len()), 0);
        self.ends.iter_mut().zip(&other.ends).for_each(|(end, other)| *end = (*end).max(*other));
        self.records_sent += other.records_sent;
        self.records_read += other.records_read;
        self.records_per_s += other.records_per_s;
        self.created_topics |= other.created_topics;
        self.leader_changed |= other.leader_changed;
        self.budget_spent |= other.budget_spent;
        self.consumers_pending |= other.consumers_pending;
        self.consumers_throttled |= other.consumers_throttled;
        self.stopped |= other.stopped;
        self.incomplete |= other.incomplete;
    }
}

/// A message to the supervisor.
#[derive(Debug)]
pub(super) enum SupervisorEvent {
    Progress {
        thread: usize,
        progress: Box<Progress>,
    },
    /// A thread reached the current barrier.
    Arrived {
        thread: usize,
        state: BarrierState,
    },
    Exited {
        thread: usize,
    },
    /// All workers reached the current barrier, or coordination failed.
    WorkersArrived(Result<BarrierState, LoadError>),
    /// A worker has sent its share of the run's byte limit, which ends the measurement window for all workers.
    WorkerBudgetSpent,
}

/// Signals that the generator threads of one process share. Only `bytes_sent` is written more than once, and only in
/// runs with a byte limit.
#[derive(Debug, Default)]
pub(super) struct Signals {
    /// A thread failed, so the others stop.
    pub(super) failed: AtomicBool,
    pub(super) worker_budget_spent: AtomicBool,
    /// The number of threads that know when the load starts.
    pub(super) scheduled_threads: AtomicUsize,
    /// The number of threads that have read their part of the backlog.
    pub(super) drained_threads: AtomicUsize,
    pub(super) bytes_sent: AtomicU64,
    /// Why and when a warm-up of variable length ended.
    pub(super) warm_end: OnceLock<(WarmEnd, u64)>,
}
