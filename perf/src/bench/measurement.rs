//! One load from start to report. The load runs on other threads or hosts; the calling thread observes it.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context;
use load::interval::Interval;
use load::{Outcome, PartialRun, Phase, Progress};
use observe::ClusterObserver;
use report::run::cause::EarlyEnd;
use report::run::data::{MachineFingerprint, Profile};
use report::traffic::faults::Faults;
use report::{Run, identity};

use super::disk::SpaceGuard;
use super::distributed::Role;
use super::faults::FaultInjector;
use super::live_metrics::LiveMetrics;
use super::profile::{Profiler, RunningProfiler};
use super::progress::PhaseDisplay;
use super::resolve::ResolvedLoad;
use super::target::Target;
use super::{BenchArgs, assemble};

/// The capacity of the queue of progress updates. Updates that do not fit are not displayed, so a blocked terminal
/// cannot stall the load. Reports still include them.
const PROGRESS_QUEUE: usize = 64;

/// The default of `--report-interval`.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The inputs of one load.
#[derive(Clone, Copy)]
pub(super) struct Measurement<'a> {
    pub(super) args: &'a BenchArgs,
    pub(super) resolved_load: &'a ResolvedLoad,
    pub(super) role: &'a Role,
    pub(super) machine: &'a MachineFingerprint,
    pub(super) target: &'a Target,
    pub(super) profiler: Option<&'a Profiler>,
    pub(super) metrics: Option<&'a LiveMetrics>,
    pub(super) stop: &'a Arc<AtomicBool>,
    /// Set if this process must delete the topics afterwards.
    pub(super) owns_topics: &'a AtomicBool,
    pub(super) run_id: &'a str,
    /// The folder for interim reports.
    pub(super) dir: &'a Path,
}

impl Measurement<'_> {
    /// Runs the load while observing the cluster, and returns the judged report.
    pub(super) fn run(self) -> anyhow::Result<(Run, Outcome)> {
        let partial = &Mutex::new(PartialRun::new(&self.resolved_load.plan));
        let space = self.target.fills_data_dir().then(|| SpaceGuard::of(self.args));
        let ResolvedLoad { faults, plan, .. } = self.resolved_load;
        let faults =
            &FaultInjector::new(faults, plan, self.target.running.as_ref(), self.target.down(), self.dir)?;
        let mut observer = RunObserver::new(self, faults);
        let mut has_live_page = false;

        let outcome = std::thread::scope(|scope| {
            let (updates, received) = sync_channel(PROGRESS_QUEUE);
            let thread = std::thread::Builder::new().name("load".to_string());
            let generator =
                thread.spawn_scoped(scope, move || self.drive(partial, faults, space, &updates))?;
            let injector = std::thread::Builder::new().name("faults".to_string());
            injector.spawn_scoped(scope, || faults.run_built_in())?;

            for progress in received {
                observer.update(&progress);
                if !has_live_page && report_interval(self.args).is_some() {
                    has_live_page = true;
                    let title = identity::title(&self.resolved_load.name, &self.target.facts);
                    self.warn_if_unwritten(render::save::starting_page(self.dir, &title));
                }
                observer.report_if_due(partial);
            }
            faults.end();
            generator.join().map_err(|_| anyhow::anyhow!("the load generator panicked"))?
        });

        if outcome.is_err() && has_live_page {
            let _ = render::save::withdraw_live_page(self.dir);
        }
        outcome.map(|outcome| (observer.finish(&outcome), outcome))
    }

    fn warn_if_unwritten(self, written: std::io::Result<()>) {
        if let Err(error) = written {
            eprintln!(
                "ringlog: cannot write the report to {}: {error}; the run continues",
                self.dir.display()
            );
        }
    }

    /// Runs the load. Fault injection, metrics and free-space checks run here, because the observer thread may lag or
    /// miss progress updates.
    fn drive(
        self,
        partial: &Mutex<PartialRun>,
        faults: &FaultInjector<'_>,
        space: Option<SpaceGuard<'_>>,
        updates: &SyncSender<Progress>,
    ) -> anyhow::Result<Outcome> {
        let mut shortage = None;
        let mut on_progress = |progress: Progress| {
            faults.update(&progress);
            lock(partial).add(&progress);
            if let Some(metrics) = self.metrics {
                metrics.record(&progress);
            }
            if !matches!(progress.phase, Phase::Drain | Phase::ReadBack)
                && let Some(error) = space.as_ref().and_then(SpaceGuard::shortage)
            {
                shortage = Some(error);
                self.stop.store(true, Ordering::Relaxed);
            }
            let _ = updates.try_send(progress);
        };
        let mut outcome = self.target.supervise(self.args, self.stop, |stop| {
            self.role.drive(self.args, self.resolved_load, stop, self.owns_topics, &mut on_progress)
        })?;
        outcome.failure = shortage.map(Into::into).or(outcome.failure);
        Ok(outcome)
    }
}

/// The time between interim reports, or `None` if they are disabled.
fn report_interval(args: &BenchArgs) -> Option<Duration> {
    Some(args.report_interval.map_or(REPORT_INTERVAL, |interval| interval.0)).filter(|time| !time.is_zero())
}

/// Prints the path of the page that updates during the run, if there is one.
pub(super) fn print_live_page(args: &BenchArgs, dir: &Path) {
    if report_interval(args).is_some() {
        eprintln!("live    {}", dir.join("index.html").display());
    }
}

/// Writes the report and, in a worker, the result that `report merge` reads.
pub(super) fn save(role: &Role, run: &Run, outcome: &Outcome, dir: &Path) -> anyhow::Result<()> {
    render::save::run(run, dir)
        .and_then(|()| role.save(run, outcome, dir))
        .with_context(|| format!("cannot write the report to {}", dir.display()))
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Shows progress, samples the brokers and writes interim reports.
struct RunObserver<'a> {
    load: Measurement<'a>,
    cluster: ClusterObserver<'a>,
    profiler: Option<RunningProfiler>,
    profile: Option<Profile>,
    faults: &'a FaultInjector<'a>,
    phase: Option<Phase>,
    display: Option<PhaseDisplay>,
    /// The time of the last interim report, or the start of the measurement if there has been none.
    reported: Option<Instant>,
}

impl<'a> RunObserver<'a> {
    fn new(load: Measurement<'a>, faults: &'a FaultInjector<'a>) -> RunObserver<'a> {
        let plan = &load.resolved_load.plan;
        RunObserver {
            load,
            cluster: ClusterObserver::start(&load.target.cluster, plan, &load.args.ssh.options(), load.stop),
            profiler: None,
            profile: None,
            faults,
            phase: None,
            display: None,
            reported: None,
        }
    }

    fn update(&mut self, progress: &Progress) {
        self.cluster.update(progress);

        if self.phase != Some(progress.phase) {
            self.end_phase();
            self.start_phase(progress);
        }
        if let Some(display) = &mut self.display {
            display.update(progress);
        }
    }

    fn start_phase(&mut self, progress: &Progress) {
        if progress.phase == Phase::Measure {
            self.reported = Some(Instant::now());

            let pids = self.load.target.cluster.local_pids();
            let profiler = self.load.profiler.filter(|_| !pids.is_empty());
            self.profiler = profiler.and_then(|profiler| profiler.for_run(self.load.dir)?.start(&pids));
        }
        self.phase = Some(progress.phase);
        self.display = Some(PhaseDisplay::start(progress));
    }

    fn end_phase(&mut self) {
        self.display = None;
        if let Some(profiler) = self.profiler.take() {
            self.profile = profiler.finish();
        }
    }

    fn report_if_due(&mut self, partial: &Mutex<PartialRun>) {
        let Some(interval) = report_interval(self.load.args) else { return };
        if self.reported.is_none_or(|at| at.elapsed() < interval) {
            return;
        }

        // Unpacked histograms are large: unpack them outside the lock, and move them instead of copying them.
        let packed = lock(partial).clone();
        let mut outcome = packed.outcome();
        let intervals = std::mem::take(&mut outcome.measured.intervals);
        let mut run = self.report(&outcome, Some(intervals));

        run.document.partial_reasons = vec!["still running, or killed".to_string()];
        run.document.validity.early_end = Some(EarlyEnd::Incomplete);
        let run = assemble::judged(run, &outcome, &self.load.resolved_load.slos);
        let Measurement { role, dir, .. } = self.load;
        self.load.warn_if_unwritten(
            render::save::interim_run(&run, dir).and_then(|()| role.save(&run, &outcome, dir)),
        );
        self.reported = Some(Instant::now());
    }

    fn finish(mut self, outcome: &Outcome) -> Run {
        self.display = None;
        self.cluster.finish(outcome.measured.wall);
        // Stopping the profiler is slow, so it follows the last readings.
        self.end_phase();
        self.faults.finish();

        let mut run = self.report(outcome, None);
        self.cluster.add_gaps(&mut run.document);
        self.faults.judge(&mut run.document);
        assemble::judged(run, outcome, &self.load.resolved_load.slos)
    }

    /// Builds a report that has not been judged. `intervals` replaces those of `outcome`.
    fn report(&mut self, outcome: &Outcome, intervals: Option<Vec<Interval>>) -> Run {
        let Measurement { args, machine, target, role, run_id, .. } = self.load;
        let mut resolved_load = self.load.resolved_load.clone();
        resolved_load.plan.pace = outcome.pace;

        let mut base = assemble::description(args, &resolved_load, machine, target, outcome);
        base.run_id = run_id.to_string();
        base.profile.clone_from(&self.profile);
        self.cluster.add_readings(&mut base);

        let mut run = assemble::measured(base, &resolved_load.plan, outcome);
        if let Some(intervals) = intervals {
            run.intervals = intervals;
        }
        let faults = self.faults.faults();
        self.cluster.set_last_fault(faults.as_ref().and_then(Faults::last_built_in_s));
        self.cluster.add_findings(&mut run.document, &run.intervals);
        role.annotate(&mut run.document);
        if let Some(faults) = faults {
            self.faults.annotate(faults, &mut run.document, &run.intervals);
        }

        // Disk counters cannot tell a bucket from memory.
        if !resolved_load.plan.preload_remote {
            run.document.infer_drain_source();
        }
        run
    }
}
