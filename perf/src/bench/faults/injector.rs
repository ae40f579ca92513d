//! Runs the steps of a schedule at their times.

use std::io::IsTerminal;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context;
use deploy::RunningCluster;
use load::interval::Interval;
use load::plan::Plan;
use load::{Phase, Progress};
use report::RunReport;
use report::run::cause::InvalidCause;
use report::traffic::faults::{AffectedBroker, FaultAction, FaultCommand, Faults};
use text::exit::sentence;
use text::quantity::DurationArg;
use text::stop::check_interrupt;

use super::brokers::BrokerControl;
use super::command::CommandRun;
use super::schedule::{FaultSchedule, Step, StepKind};
use super::timeline::FaultTimeline;
use super::{figures, short_run};

/// How late a built-in fault can start.
const POLL: Duration = Duration::from_millis(10);

/// How long an earlier step may hold up a fault.
const DELAY_MAX_S: f64 = 1.0;

/// The faults and commands of one run. Commands start on the thread that reports progress, which never waits for them.
/// Built-in faults do wait for their brokers, so they take turns on a thread of their own.
pub(in crate::bench) struct FaultInjector<'a> {
    steps: Vec<Step>,
    plan: &'a Plan,
    cluster: Option<&'a RunningCluster>,
    down: Option<AffectedBroker>,
    has_load_ended: AtomicBool,
    state: Mutex<InjectorState>,
}

struct InjectorState {
    timeline: FaultTimeline,
    /// Each command, with the index of its step.
    commands: Vec<(usize, CommandRun)>,
    phase: Phase,
    measurement_start: Option<Instant>,
    /// Why the built-in faults ended early.
    failure: Option<StepFailure>,
}

/// A built-in fault that did not finish.
struct StepFailure {
    at: Duration,
    /// `None` if the load ended first.
    error: Option<String>,
}

impl InjectorState {
    fn elapsed(&self) -> Duration {
        self.measurement_start.map_or(Duration::ZERO, |start| start.elapsed())
    }
}

/// Formats the producers' request timeout like the brokers' settings that decide a failover.
pub(crate) fn request_timeout_setting(timeout: Duration) -> String {
    format!("request.timeout.ms={}", timeout.as_millis())
}

impl<'a> FaultInjector<'a> {
    /// Creates a log file in `dir` for each command. `down` is the broker that is already down.
    pub(in crate::bench) fn new(
        schedule: &FaultSchedule,
        plan: &'a Plan,
        cluster: Option<&'a RunningCluster>,
        down: Option<AffectedBroker>,
        dir: &Path,
    ) -> anyhow::Result<Self> {
        let steps = schedule.steps(plan.duration);
        let mut commands = Vec::new();
        for (index, step) in steps.iter().enumerate() {
            if let StepKind::Command(line) = &step.kind {
                let number = index + 1 + usize::from(down.is_some());
                commands.push((index, CommandRun::prepare(line, step.at, number, dir)?));
            }
        }

        let timeline = FaultTimeline::new(&steps, down, plan);
        let state =
            InjectorState { timeline, commands, phase: Phase::Touch, measurement_start: None, failure: None };
        Ok(FaultInjector {
            steps,
            plan,
            cluster,
            down,
            has_load_ended: false.into(),
            state: Mutex::new(state),
        })
    }

    fn state(&self) -> MutexGuard<'_, InjectorState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Processes a progress report, without waiting for any step. It must be called for every report.
    pub(in crate::bench) fn update(&self, progress: &Progress) {
        if self.steps.is_empty() {
            return;
        }
        let state = &mut *self.state();
        state.phase = progress.phase;
        if progress.phase == Phase::Measure {
            // A report can be delayed but not early, so the earliest estimate is the best.
            let estimate = Instant::now().checked_sub(progress.elapsed);
            state.measurement_start = state.measurement_start.into_iter().chain(estimate).min();
        }

        let elapsed = state.elapsed();
        for (index, command) in &mut state.commands {
            if progress.phase == Phase::Measure && command.start_if_due(elapsed) {
                state.timeline.start(*index, elapsed, None);
            }
        }
        poll_commands(state);
        progress.intervals.iter().for_each(|interval| state.timeline.add(interval));
    }

    /// Runs the built-in faults, until they are done or [`FaultInjector::end`] is called. A failed step cancels the
    /// later ones, which may depend on it.
    pub(in crate::bench) fn run_built_in(&self) {
        let Some(cluster) = self.cluster else { return };
        let down = self.down.map(|broker| broker.id);
        let mut brokers = BrokerControl::new(cluster, self.plan.topic_names(), down, &self.has_load_ended);
        let mut history = VictimHistory::default();

        for (index, step) in self.steps.iter().enumerate() {
            let Err(error) = self.run_step(index, &mut brokers, &mut history) else { continue };

            let mut state = self.state();
            let has_time = state.phase == Phase::Measure && !self.has_load_ended.load(Ordering::Relaxed);
            state.failure = Some(StepFailure { at: step.at, error: has_time.then(|| sentence(&error)) });
            return;
        }
    }

    fn run_step(
        &self,
        index: usize,
        brokers: &mut BrokerControl<'_>,
        history: &mut VictimHistory,
    ) -> anyhow::Result<()> {
        let Step { at, kind } = &self.steps[index];
        if !matches!(kind, StepKind::Command(_)) {
            self.await_time(*at)?;
        }

        let (action, broker) = match *kind {
            StepKind::Command(_) => return Ok(()),
            StepKind::Fault(action, victim) => {
                let broker = brokers.find(victim)?;
                history.faulted.push(broker.id);
                (action, broker)
            }
            StepKind::Repair { action, nth } => {
                (action, AffectedBroker { id: history.faulted[nth], led: 0, was_controller: false })
            }
            StepKind::RollingRestart { turn } => {
                brokers.await_full_isrs()?;
                history.restarted.truncate(turn);
                let broker =
                    brokers.roles().next_to_restart(&history.restarted).context("a broker is down")?;
                history.restarted.push(broker.id);
                (FaultAction::RollingRestart, broker)
            }
        };

        self.record_start(index, broker)?;
        brokers.apply(action, broker.id)?;

        let mut state = self.state();
        let elapsed = state.elapsed();
        state.timeline.finish(index, elapsed, None);
        Ok(())
    }

    fn await_time(&self, at: Duration) -> anyhow::Result<()> {
        while self.state().elapsed() <= at {
            check_interrupt(&self.has_load_ended)?;
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    fn record_start(&self, index: usize, broker: AffectedBroker) -> anyhow::Result<()> {
        let mut state = self.state();
        anyhow::ensure!(state.phase == Phase::Measure, "the measurement is over");
        let elapsed = state.elapsed();
        let description = state.timeline.start(index, elapsed, Some(broker)).to_owned();
        // A blocked terminal must not hold up the progress reports.
        drop(state);

        let over_progress_bar = if std::io::stderr().is_terminal() { "\r\x1b[K" } else { "" };
        eprintln!("{over_progress_bar}fault   at {:.1} s: {description}", elapsed.as_secs_f64());
        Ok(())
    }

    /// Makes [`FaultInjector::run_built_in`] return.
    pub(in crate::bench) fn end(&self) {
        self.has_load_ended.store(true, Ordering::Relaxed);
    }

    /// Returns the results so far, or `None` for a load without faults.
    pub(in crate::bench) fn faults(&self) -> Option<Faults> {
        (!self.steps.is_empty() || self.down.is_some()).then(|| self.state().timeline.faults())
    }

    /// Adds `faults` and their figures to a report that has the load's results and the ISR readings.
    pub(in crate::bench) fn annotate(&self, faults: Faults, report: &mut RunReport, intervals: &[Interval]) {
        let mut timeouts = self.cluster.map_or_else(Vec::new, |cluster| cluster.failover_settings.clone());
        timeouts.push(request_timeout_setting(self.plan.limits.request_timeout));

        figures::add(Faults { timeouts, ..faults }, report, intervals);
    }

    /// Records the commands that have exited since the last progress report. The others are not killed, because they
    /// may be about to undo a fault.
    pub(in crate::bench) fn finish(&self) {
        poll_commands(&mut self.state());
    }

    /// Makes the final report invalid if a step did not run as planned, or the run ended too soon after the last one.
    pub(in crate::bench) fn judge(&self, report: &mut RunReport) {
        let state = self.state();
        let of_commands = state.commands.iter().filter_map(|(_, command)| command.finish());
        let delayed = report.faults.as_ref().and_then(|faults| delayed_fault(&faults.commands));
        for reason in of_commands.chain(delayed) {
            report.validity.add(InvalidCause::Other, reason);
        }

        let has_error = state.failure.as_ref().is_some_and(|failure| failure.error.is_some());
        if !has_error && short_run::mark(report) {
            return;
        }

        let Some(StepFailure { at, error }) = &state.failure else { return };
        let name = format!("the fault at {}", DurationArg(Duration::from_secs(at.as_secs())));
        let Some(error) = error else {
            let cause = if report.partial { InvalidCause::Other } else { InvalidCause::TooShortAfterFault };
            return report
                .validity
                .add(cause, format!("{name} was not completed, because the load ended earlier"));
        };
        report.validity.add(InvalidCause::Other, format!("{name} failed: {error}"));
    }
}

/// The brokers that earlier steps chose.
#[derive(Default)]
struct VictimHistory {
    /// The victim of each [`StepKind::Fault`].
    faulted: Vec<i32>,
    /// The brokers of the current rolling restart.
    restarted: Vec<i32>,
}

/// Describes the first fault that had to wait for an earlier step, such as the restart of a JVM. Its repair keeps its
/// time, so the outage is shorter than planned, and than that of a faster system.
fn delayed_fault(steps: &[FaultCommand]) -> Option<String> {
    let built_in: Vec<&FaultCommand> = steps.iter().filter(|step| step.action.is_some()).collect();

    built_in.windows(2).find_map(|pair| {
        let (earlier, fault) = (pair[0], pair[1]);
        let delay_s = earlier.started_s? + earlier.took_s? - fault.at_s;
        let is_delayed =
            fault.started_s.is_some() && fault.action?.takes_broker_down() && delay_s > DELAY_MAX_S;
        is_delayed.then(|| {
            format!(
                "the fault at {:.0}s had to wait {delay_s:.0} s for \"{}\"; leave more time between them",
                fault.at_s, earlier.command
            )
        })
    })
}

fn poll_commands(state: &mut InjectorState) {
    let elapsed = state.elapsed();
    for (index, command) in &mut state.commands {
        if let Some(code) = command.poll() {
            state.timeline.finish(*index, elapsed, Some(code));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_must_not_wait_for_a_slow_restart_but_a_repair_may() {
        let step = |action, at_s, took_s| FaultCommand {
            action: Some(action),
            at_s,
            started_s: Some(at_s),
            took_s: Some(took_s),
            ..FaultCommand::default()
        };

        for (restart_s, next, is_delayed) in [
            (56.0, FaultAction::Freeze, true),
            (44.5, FaultAction::Freeze, false),
            (56.0, FaultAction::Restart, false),
        ] {
            let steps = [step(FaultAction::Restart, 16.0, restart_s), step(next, 60.0, 0.0)];
            assert_eq!(delayed_fault(&steps).is_some(), is_delayed, "{restart_s} {next:?}");
        }
    }
}
