//! The supervisor, which runs on the calling thread. It combines the generator threads' progress reports, ends the
//! warm-up and completes barriers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender};
use std::time::Duration;

use super::LoadError;
use super::barrier::{BarrierState, Signals, SupervisorEvent};
use super::clock::now_ns;
use super::plan::{Pace, Plan};
use super::progress::{Phase, Progress, ProgressMerger};
use super::slice_result::SliceResult;
use super::warm::{WarmEnd, WarmUpTracker};
use super::workers::WorkerLink;

/// How often a wait for other workers checks the stop flag.
pub(super) const STOP_POLL: Duration = Duration::from_millis(100);

/// A running generator thread.
struct ThreadHandle {
    release: Sender<BarrierState>,
    arrived: bool,
}

pub(super) struct Supervisor<'a> {
    plan: &'a Plan,
    stop: &'a AtomicBool,
    signals: &'a Signals,
    link: Option<&'a WorkerLink>,
    /// The handle of each generator thread, or `None` once that thread has exited.
    threads: Vec<Option<ThreadHandle>>,
    /// The sum of the states of the threads that have reached the current barrier.
    sum: BarrierState,
    awaits_workers: bool,
    max_records_per_s: f64,
    /// The warm-up tracker, and how long the warm-up has lasted in nanoseconds.
    warming: Option<(WarmUpTracker, u64)>,
    result: SliceResult,
}

impl<'a> Supervisor<'a> {
    pub(super) fn new(
        plan: &'a Plan,
        stop: &'a AtomicBool,
        signals: &'a Signals,
        link: Option<&'a WorkerLink>,
        releases: Vec<Sender<BarrierState>>,
    ) -> Supervisor<'a> {
        Supervisor {
            plan,
            stop,
            signals,
            link,
            threads: releases
                .into_iter()
                .map(|release| Some(ThreadHandle { release, arrived: false }))
                .collect(),
            sum: BarrierState::default(),
            awaits_workers: false,
            max_records_per_s: 0.0,
            warming: None,
            result: SliceResult::new(plan),
        }
    }

    /// Runs until all generator threads have exited. Returns the measured intervals, the warm-up results, and any
    /// error in coordinating with other workers.
    pub(super) fn run(
        mut self,
        events: &Receiver<SupervisorEvent>,
        watch: &mut dyn FnMut(&Progress),
    ) -> (SliceResult, Option<LoadError>) {
        let mut merger = ProgressMerger::new(self.threads.len());
        let mut failure = None;
        while self.threads.iter().any(Option::is_some) {
            let mut combined = None;
            match events.recv_timeout(STOP_POLL) {
                Ok(SupervisorEvent::Progress { thread, progress }) => {
                    combined = merger.push(thread, *progress)
                }
                Ok(SupervisorEvent::Arrived { thread, state }) => {
                    self.threads[thread].iter_mut().for_each(|thread| thread.arrived = true);
                    self.sum.add(&state);
                }
                Ok(SupervisorEvent::Exited { thread }) => {
                    self.threads[thread] = None;
                    combined = merger.close(thread);
                }
                Ok(SupervisorEvent::WorkersArrived(Ok(sum))) if self.awaits_workers => {
                    self.release(&sum);
                    self.result.absent_workers = sum.absent_workers;
                }
                Ok(SupervisorEvent::WorkersArrived(Err(error))) => {
                    failure = Some(error);
                    self.signals.failed.store(true, Ordering::Relaxed);
                }
                Ok(SupervisorEvent::WorkerBudgetSpent) => {
                    self.signals.worker_budget_spent.store(true, Ordering::Relaxed)
                }
                Ok(SupervisorEvent::WorkersArrived(Ok(_))) | Err(_) => {}
            }
            self.advance_barrier();
            if let Some(progress) = combined {
                self.track_warm_up(&progress);
                watch(&progress);
                self.result.add_intervals(&progress);
            }
        }
        if let Some(((tracker, lasted_ns), (end, _))) = self.warming.zip(self.signals.warm_end.get()) {
            // Pass 0 as the number of partitions without records, because every partition got its first record before
            // the warm-up.
            self.result.warm_up = Some(tracker.finish(*end, 0, lasted_ns));
        }
        (self.result, failure)
    }

    fn advance_barrier(&mut self) {
        let mut running = self.threads.iter().flatten().peekable();
        if running.peek().is_none() || !running.all(|thread| thread.arrived) {
            return;
        }
        let stopped = self.stop.load(Ordering::Relaxed) || self.signals.failed.load(Ordering::Relaxed);
        if let Some(link) = self.link.filter(|_| !stopped) {
            if !std::mem::replace(&mut self.awaits_workers, true) {
                link.arrive(self.sum.clone());
            }
            return;
        }
        let incomplete = self.link.is_some() || self.threads.iter().any(Option::is_none);
        let sum = BarrierState { stopped, incomplete, ..std::mem::take(&mut self.sum) };
        self.release(&sum);
    }

    fn release(&mut self, sum: &BarrierState) {
        (self.sum, self.awaits_workers) = (BarrierState::default(), false);
        self.max_records_per_s = self.max_records_per_s.max(sum.records_per_s);
        for thread in self.threads.iter_mut().flatten() {
            thread.arrived = false;
            // Ignore a send error. It means that the thread failed while waiting, and its exit will be reported next.
            let _ = thread.release.send(sum.clone());
        }
    }

    fn track_warm_up(&mut self, progress: &Progress) {
        let Some(rule) = self.plan.warm_rule.filter(|_| progress.phase == Phase::WarmUp) else { return };
        let planned_per_s = match self.plan.pace.resolved(Some(self.max_records_per_s)) {
            Pace::Open { records_per_s, .. } if self.plan.mode.produces() => Some(records_per_s),
            _ => None,
        };
        let (tracker, lasted_ns) =
            self.warming.get_or_insert_with(|| (WarmUpTracker::new(rule, planned_per_s, 0), 0));
        *lasted_ns = (*lasted_ns).max(progress.elapsed.as_nanos() as u64);
        tracker.take(*lasted_ns, &progress.counts, &progress.response);
        if tracker.agrees() && progress.elapsed >= self.plan.warm_up {
            self.signals.warm_end.get_or_init(|| (WarmEnd::Agreed, now_ns()));
        }
    }
}
