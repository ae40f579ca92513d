//! Runs one load on `--hosts`, and presents the workers as a single source of progress and results.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use deploy::ssh::{HostOptions, PENDING_LOGINS_MAX};
use load::clock::CommonClock;
use load::plan::{Plan, Slice};
use load::{LoadError, Outcome, PartialRun, Phase, Progress, ProgressMerger, SliceResult};
use report::traffic::generator::WorkerFacts;

use super::protocol::{CoordinatorMessage, Job, WorkerError, WorkerMessage};
use super::remote_worker::{LinkEvent, RemoteWorker};
use super::results::WorkerSummary;

/// How often the stop flag and the timeouts are checked.
const POLL: Duration = Duration::from_millis(100);

struct WorkerState {
    /// The connection to the worker. `None` before the SSH login and after the connection has ended.
    link: Option<RemoteWorker>,
    summary: WorkerSummary,
    /// The accumulated progress, which replaces the result if the worker is lost.
    partial: PartialRun,
    records_measured: u64,
    result: Option<SliceResult>,
}

/// Controls the workers of one load. Dropping it closes their connections, which stops them.
pub(super) struct Coordinator<'a> {
    options: HostOptions,
    job: Job,
    workers: Vec<WorkerState>,
    sender: Sender<(usize, LinkEvent)>,
    events: Receiver<(usize, LinkEvent)>,
    merger: ProgressMerger,
    errors: Vec<WorkerError>,
    load_started: bool,
    owns_topics: &'a AtomicBool,
}

impl<'a> Coordinator<'a> {
    /// Creates a coordinator that sends `job` to each worker, with that worker's index and clock offset filled in.
    pub(super) fn new(
        options: HostOptions,
        plan: &Plan,
        job: Job,
        owns_topics: &'a AtomicBool,
    ) -> Coordinator<'a> {
        let (sender, events) = channel();
        let mut workers = Vec::new();
        for (index, host) in options.client_hosts.iter().enumerate() {
            let facts = WorkerFacts { index: index as u32, host: host.clone(), ..WorkerFacts::default() };
            workers.push(WorkerState {
                link: None,
                summary: WorkerSummary { facts, clock_error_us: None },
                partial: PartialRun::new(plan),
                records_measured: 0,
                result: None,
            });
        }
        let merger = ProgressMerger::new(workers.len());
        Coordinator {
            options,
            job,
            workers,
            sender,
            events,
            merger,
            errors: Vec::new(),
            load_started: false,
            owns_topics,
        }
    }

    /// Runs the load until every worker has finished or is lost.
    pub(super) fn run(
        &mut self,
        stop: &AtomicBool,
        watch: &mut dyn FnMut(&Self, Progress),
    ) -> anyhow::Result<Outcome> {
        self.connect(stop)?;
        if stop.load(Ordering::Relaxed) {
            return Ok(self.workers[0].partial.outcome());
        }
        if let Some(error) = self.error() {
            return Err(error.into_error());
        }
        self.start();
        let mut stopping = false;
        while self.links().next().is_some() {
            self.step().into_iter().for_each(|progress| watch(self, progress));
            // Stop all workers if one ends early, because the others would then measure a different load.
            if !stopping
                && (stop.load(Ordering::Relaxed) || self.workers.iter().any(WorkerState::ended_early))
            {
                self.links().for_each(|link| link.send(CoordinatorMessage::Stop));
                stopping = true;
            }
        }
        self.outcome()
    }

    /// Logs in to the hosts, a few at a time. If a login fails, the others continue until `--ssh-timeout`, so that
    /// one attempt usually reports all unusable hosts.
    fn connect(&mut self, stop: &AtomicBool) -> anyhow::Result<()> {
        let (clock, started) = (CommonClock::new(0), Instant::now());
        let mut waiting = 0..self.workers.len();
        while !stop.load(Ordering::Relaxed) {
            let pending = self.links().filter(|link| link.clock_offset().is_none()).count();
            if pending < PENDING_LOGINS_MAX
                && (self.errors.is_empty() || started.elapsed() < self.options.timeout)
                && let Some(index) = waiting.next()
            {
                let link = RemoteWorker::connect(&self.options, index, clock, self.sender.clone())?;
                self.workers[index].link = Some(link);
            } else if pending > 0 {
                self.step();
            } else {
                break;
            }
        }
        if let Some(error) = self.errors.last_mut().filter(|_| !waiting.is_empty()) {
            error.message +=
                &format!("; the hosts from {} on were not tried", self.options.client_hosts[waiting.start]);
        }
        Ok(())
    }

    pub(super) fn summaries(&self) -> Vec<WorkerSummary> {
        self.workers.iter().map(|worker| worker.summary.clone()).collect()
    }

    fn links(&self) -> impl Iterator<Item = &RemoteWorker> {
        self.workers.iter().filter_map(|worker| worker.link.as_ref())
    }

    fn start(&self) {
        for (index, link) in self.links().enumerate() {
            let clock_offset_ns = link.clock_offset().expect("all workers are ready").offset_ns;
            let job = Job { slice: Slice { index, ..self.job.slice }, clock_offset_ns, ..self.job.clone() };
            link.send(CoordinatorMessage::Start(Box::new(job)));
        }
    }

    /// Handles at most one worker event and checks all timeouts. Returns any progress reports, merged over the
    /// workers.
    fn step(&mut self) -> Vec<Progress> {
        let mut combined = Vec::new();
        if let Ok((index, event)) = self.events.recv_timeout(POLL) {
            combined.extend(match self.workers[index].handle(event) {
                Ok(message) => message.and_then(|message| self.receive(index, message)),
                Err(error) => self.disconnected(index, error),
            });
        }
        for index in 0..self.workers.len() {
            if let Some(Err(error)) = self.workers[index].link.as_mut().map(RemoteWorker::poll) {
                combined.extend(self.disconnected(index, error));
            }
        }
        combined
    }

    fn receive(&mut self, index: usize, message: WorkerMessage) -> Option<Progress> {
        let worker = &mut self.workers[index];
        match message {
            WorkerMessage::Progress(progress) => {
                self.load_started |= matches!(progress.phase, Phase::WarmUp | Phase::Measure);
                worker.record(&progress);
                return self.merger.push(index, *progress);
            }
            WorkerMessage::Machine(machine) => worker.summary.facts.machine = Some(*machine),
            WorkerMessage::Finished { result, owns_topics } => {
                self.owns_topics.fetch_or(owns_topics, Ordering::Relaxed);
                worker.link.as_ref()?.send(CoordinatorMessage::Release);
                match result {
                    Ok(result) => worker.result = Some(*result),
                    Err(error) => self.fail(index, error),
                }
            }
            WorkerMessage::Clock { .. } => {}
        }
        None
    }

    /// Handles the end of a worker's connection, which is an error only if the worker has not finished.
    fn disconnected(&mut self, index: usize, reason: WorkerError) -> Option<Progress> {
        let worker = &mut self.workers[index];
        worker.link = None;
        if worker.result.is_none() && !worker.summary.facts.lost {
            self.fail(index, reason);
        }
        self.merger.close(index)
    }

    fn fail(&mut self, index: usize, mut error: WorkerError) {
        let facts = &mut self.workers[index].summary.facts;
        facts.lost = true;
        error.message = format!("worker {index} on {}: {}", facts.host, error.message);
        if self.load_started {
            eprintln!("ringlog: {}; stopping the run", error.message);
        }
        self.errors.push(error);
    }

    /// Combines all errors into one. A connection error is often the consequence of another error, so the lowest exit
    /// code wins.
    fn error(&self) -> Option<WorkerError> {
        let exit_code = self.errors.iter().map(|error| error.exit_code).min()?;
        let messages: Vec<&str> = self.errors.iter().map(|error| error.message.as_str()).collect();
        Some(WorkerError { exit_code, message: messages.join("; ") })
    }

    fn outcome(&mut self) -> anyhow::Result<Outcome> {
        let failure = match self.error() {
            Some(error) if !self.load_started => return Err(error.into_error()),
            error => error.map(|error| LoadError::Workers(error.message)),
        };
        let mut results = Vec::new();
        for (index, worker) in self.workers.iter_mut().enumerate() {
            let mut result = worker.result.take().unwrap_or_else(|| worker.partial.outcome().result);
            (result.slice, result.run_id) = (Slice { index, ..self.job.slice }, Some(self.job.run_id));
            results.push(result);
        }
        let outcome = load::merge(results)?;
        Ok(Outcome { failure: failure.or(outcome.failure), ..outcome })
    }
}

impl WorkerState {
    fn handle(&mut self, event: LinkEvent) -> Result<Option<WorkerMessage>, WorkerError> {
        let Some(link) = &mut self.link else { return Ok(None) };
        let message = link.handle(event)?;
        if let Some(clock) = link.clock_offset() {
            self.summary.facts.clock_offset_us = Some(-clock.offset_ns as f64 / 1e3);
            self.summary.clock_error_us = Some(clock.error_ns as f64 / 1e3);
        }
        Ok(message)
    }

    fn record(&mut self, progress: &Progress) {
        self.partial.add(progress);
        for interval in progress.intervals.iter().filter(|interval| !interval.end().is_zero()) {
            self.records_measured += interval.counts.records_in;
            self.summary.facts.records_per_s = self.records_measured as f64 / interval.end().as_secs_f64();
        }
    }

    fn ended_early(&self) -> bool {
        self.summary.facts.lost || self.result.as_ref().is_some_and(SliceResult::ended_early)
    }
}
