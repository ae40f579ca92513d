//! Starts a run: joins the other workers, sets up the topics, spawns the generator threads and merges their results.

use std::num::NonZeroU64;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

use client::{Client, ClientError, Versions};

use super::LoadError;
use super::barrier::{BarrierState, Signals, SupervisorEvent};
use super::check::Retention;
use super::clock::{CommonClock, now_ns, unique_id};
use super::cpus::pin;
use super::event_loop::EventLoop;
use super::outcome::Outcome;
use super::phases::LoadPhases;
use super::plan::Plan;
use super::progress::Progress;
use super::provision;
use super::reporter::Reporter;
use super::run::RunContext;
use super::slice_result::{SliceFailure, SliceResult};
use super::supervisor::{STOP_POLL, Supervisor};
use super::topics::TopicsView;
use super::totals::SetupTimes;
use super::workers::WorkerLink;

/// A worker connects at most this long before its start time, because brokers close idle connections.
const CONNECT_LEAD_NS: u64 = 120_000_000_000;

/// Runs the load that `plan` describes on new threads. `watch` receives progress reports on the calling thread, so it
/// does not delay the load.
///
/// # Errors
/// Any error that prevents the run from starting. A later failure is part of the outcome.
pub fn run(plan: &Plan, stop: &AtomicBool, watch: &mut dyn FnMut(&Progress)) -> Result<Outcome, LoadError> {
    run_tracking_topic(plan, stop, &AtomicBool::new(false), watch)
}

/// Like [`run`], but sets `created_topic` if the caller may delete the topics afterwards. That is the case if this
/// run created the topics and no other worker still uses them.
pub fn run_tracking_topic(
    plan: &Plan,
    stop: &AtomicBool,
    created_topic: &AtomicBool,
    watch: &mut dyn FnMut(&Progress),
) -> Result<Outcome, LoadError> {
    plan.check()?;
    let clock = CommonClock::new(plan.worker.map_or(0, |worker| worker.clock_offset_ns));
    while clock.common_ns(now_ns()) + CONNECT_LEAD_NS < plan.earliest_start_ns() {
        if stop.load(Ordering::Relaxed) {
            return Ok(stopped_before_start(plan));
        }
        std::thread::sleep(STOP_POLL);
    }
    let mut client = Client::connect_any(&plan.brokers, &plan.access)?;
    if plan.existing_topic && plan.keys > 0 {
        provision::check_not_compacted(&mut client, &plan.topic_names())?;
    }
    let (sender, events) = channel();
    let worker = plan.worker.filter(|worker| worker.slice.count > 1);
    let link =
        worker.map(|worker| WorkerLink::join(&mut client, plan, worker, stop, sender.clone())).transpose()?;
    let mut launcher = Launcher { plan, stop, link, sender, events, created_topics: false };
    let outcome = launcher.set_up(client, clock).and_then(|shared| match shared {
        Some(shared) => launcher.run_threads(&shared, watch),
        None => Ok(stopped_before_start(plan)),
    });
    if launcher.link.is_none_or(WorkerLink::leave) && launcher.created_topics {
        created_topic.store(true, Ordering::Relaxed);
    }
    outcome
}

fn stopped_before_start(plan: &Plan) -> Outcome {
    Outcome::of_process(SliceResult { interrupted: true, ..SliceResult::new(plan) })
}

struct Launcher<'a> {
    plan: &'a Plan,
    stop: &'a AtomicBool,
    link: Option<WorkerLink>,
    sender: Sender<SupervisorEvent>,
    events: Receiver<SupervisorEvent>,
    created_topics: bool,
}

/// The inputs that every generator thread starts with.
struct ThreadInputs<'a> {
    plan: &'a Plan,
    stop: &'a AtomicBool,
    signals: Signals,
    run_id: u32,
    clock: CommonClock,
    versions: Versions,
    view: TopicsView,
    starts: Vec<i64>,
    retention: Retention,
    setup: SetupTimes,
    began_ns: u64,
}

/// The result of a generator thread. `Ok` holds its measurements and any error that ended it early. `Err` means that
/// the thread could not start its load.
type ThreadResult = Result<(SliceResult, Option<LoadError>), LoadError>;

impl<'a> Launcher<'a> {
    /// Prepares the topics and the inputs of the generator threads. Returns `None` if the run is stopped while it
    /// waits for the controller or for other workers.
    fn set_up(
        &mut self,
        mut client: Client,
        clock: CommonClock,
    ) -> Result<Option<ThreadInputs<'a>>, LoadError> {
        let plan = self.plan;
        if !self.await_workers()? {
            return Ok(None);
        }
        let began_ns = now_ns();
        let since_ms = || (now_ns() - began_ns) as f64 / 1e6;
        if plan.slice().owns(0) && !plan.existing_topic {
            match provision::create(&mut client, plan, self.stop) {
                Err(ClientError::Interrupted) => return Ok(None),
                created => created?,
            }
            self.created_topics = true;
        }
        let created_ms = since_ms();
        if !self.await_workers()? {
            return Ok(None);
        }
        let view = provision::await_leaders(&mut client, plan)?;
        let setup = SetupTimes { created_ms, led_ms: since_ms(), touched_ms: 0.0 };
        let starts = if plan.existing_topic {
            provision::end_offsets(&view, &plan.access)?
        } else {
            vec![0; plan.total_partitions()]
        };
        // Make the run ID independent of the seed. Runs with the same seed send the same load, but must not mistake
        // each other's records for their own.
        let run_id = plan.worker.map_or_else(|| unique_id() as u32, |worker| worker.run_id);
        let (signals, versions) = (Signals::default(), client.versions().clone());
        Ok(Some(ThreadInputs {
            plan,
            stop: self.stop,
            signals,
            run_id,
            clock,
            versions,
            view,
            retention: provision::retention(&mut client, plan, &starts),
            starts,
            setup,
            began_ns,
        }))
    }

    /// Waits until all workers have reached this point, before the generator threads are started. Returns false if
    /// the run is stopped first.
    fn await_workers(&mut self) -> Result<bool, LoadError> {
        let Some(link) = &self.link else { return Ok(true) };
        link.arrive(BarrierState { created_topics: self.created_topics, ..BarrierState::default() });
        while !self.stop.load(Ordering::Relaxed) {
            if let Ok(SupervisorEvent::WorkersArrived(sum)) = self.events.recv_timeout(STOP_POLL) {
                let sum = sum?;
                self.created_topics = sum.created_topics;
                return if sum.incomplete {
                    Err(LoadError::workers_missing(&sum.absent_workers))
                } else {
                    Ok(true)
                };
            }
        }
        Ok(false)
    }

    fn run_threads(
        &self,
        inputs: &ThreadInputs<'_>,
        watch: &mut dyn FnMut(&Progress),
    ) -> Result<Outcome, LoadError> {
        std::thread::scope(|scope| {
            let (mut threads, mut releases) = (Vec::new(), Vec::new());
            let now = now_ns();
            for thread in 0..self.plan.threads {
                let (release, released) = channel();
                let reporter = Reporter::new(thread, self.sender.clone(), released, now);
                let body = move || inputs.failing_together(|| inputs.run_thread(thread, reporter));
                let builder = std::thread::Builder::new().name(format!("load-{thread}"));
                threads.push(inputs.failing_together(|| Ok(builder.spawn_scoped(scope, body)?))?);
                releases.push(release);
            }
            let supervisor =
                Supervisor::new(self.plan, self.stop, &inputs.signals, self.link.as_ref(), releases);
            let (mut result, mut failure) =
                inputs.failing_together(|| Ok(supervisor.run(&self.events, watch)))?;
            for thread in threads {
                let (part, error) = thread.join().unwrap_or_else(|panic| resume_unwind(panic))?;
                result.add(part);
                failure = failure.or(error);
            }
            result.finished = true;
            result.failure = failure.as_ref().map(|error| SliceFailure {
                message: format!("worker {}: {error}", result.slice.index),
                is_connection: error.is_connection(),
            });
            Ok(Outcome { failure, ..Outcome::of_process(result) })
        })
    }
}

impl ThreadInputs<'_> {
    /// Stops all threads if `work` fails or panics.
    fn failing_together<T>(&self, work: impl FnOnce() -> Result<T, LoadError>) -> Result<T, LoadError> {
        let result = catch_unwind(AssertUnwindSafe(work));
        if !matches!(result, Ok(Ok(_))) {
            self.signals.failed.store(true, Ordering::Relaxed);
        }
        result.unwrap_or_else(|panic| resume_unwind(panic))
    }

    fn run_thread(&self, thread: usize, reporter: Reporter) -> ThreadResult {
        pin(self.plan.cpus.get(thread).copied());
        // Minimize the timer slack, because the default of 50 µs would count as response time after every sleep. A
        // failure is ignored, because the run also works with the default.
        let _ = rustix::thread::set_current_timer_slack(NonZeroU64::new(1));
        let run = RunContext::new(self.plan, self.run_id, self.clock, &self.view, &self.versions)?;
        let mut event_loop = EventLoop::new(run, thread, reporter, self.stop, &self.signals)?;
        event_loop.tally.ends.clone_from(&self.starts);
        event_loop.tally.checker.set_retention(self.retention.clone(), self.clock.common_ns(self.began_ns));
        self.failing_together(|| event_loop.connect_producers())?;
        let prepared = event_loop.prepare(self.setup, self.began_ns);
        let mut phases = LoadPhases::new(event_loop, self.plan, &self.starts);
        let failure = self.failing_together(|| prepared.and_then(|()| phases.run())).err();
        Ok((phases.finish(), failure))
    }
}
