//! `--at TIME=COMMAND`: runs the user's commands during the measurement and reports their effect on the load.
//!
//! | File | Purpose |
//! |---|---|
//! | `command` | Parses, starts and polls one command |
//! | `recovery` | Divides the intervals into before, during and after each command |
//!
//! Commands are not load options, so they cannot come from a workload file, a worker or a report. For the same reason the
//! report's repeat command omits them.

mod command;
mod recovery;

use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use command::CommandRun;
use load::plan::Plan;
use load::{Phase, Progress};
use report::run::document::RunReport;
use report::traffic::faults::{FaultCommand, Faults};
use text::exit::UsageError;
use text::quantity::DurationArg;

use super::slo::Slo;
pub use command::ScheduledCommand;
use recovery::RecoveryTracker;

/// The maximum number of `--at` commands in one run. It is limited because each command needs two sets of histograms.
const COMMANDS_MAX: usize = 64;

/// Rejects `--at` commands that could not be run, or whose effect could not be measured.
pub(super) fn check(commands: &[ScheduledCommand], plan: &Plan, slos: &[Slo]) -> anyhow::Result<()> {
    let count = commands.len();
    ensure!(
        count > 0 || !slos.iter().any(|slo| slo.key().starts_with("faults.")),
        UsageError::new("a limit on faults needs --at TIME=COMMAND, which a report's repeat command omits")
    );
    ensure!(
        count <= COMMANDS_MAX,
        UsageError::new(format!("--at was given {count} times; the limit is {COMMANDS_MAX}"))
    );
    let allowed = plan.interval..=plan.duration.saturating_sub(plan.interval);
    for ScheduledCommand { at, .. } in commands {
        ensure!(
            allowed.contains(at),
            UsageError::new(format!(
                "--at {} must leave {} before and after it in the measurement of {}; change the time or --duration",
                DurationArg(*at),
                DurationArg(plan.interval),
                DurationArg(plan.duration),
            ))
        );
    }
    Ok(())
}

/// The commands of one run, in order of time.
pub(super) struct FaultInjector {
    commands: Vec<CommandRun>,
    recovery: RecoveryTracker,
}

impl FaultInjector {
    /// Creates a log file in `dir` for each command.
    pub(super) fn new(commands: &[ScheduledCommand], plan: &Plan, dir: &Path) -> anyhow::Result<Self> {
        let mut commands = commands.to_vec();
        commands.sort_by_key(|command| command.at);
        let commands = (1..).zip(commands).map(|(number, command)| CommandRun::prepare(command, number, dir));
        Ok(FaultInjector {
            commands: commands.collect::<anyhow::Result<_>>()?,
            recovery: RecoveryTracker::new(lowest_rate_share(plan)),
        })
    }

    /// Processes a progress report, without waiting for any command. It must be called for every report.
    pub(super) fn update(&mut self, progress: &Progress) {
        if self.commands.is_empty() {
            return;
        }
        let elapsed = if progress.phase == Phase::Measure { progress.elapsed } else { Duration::ZERO };
        for (index, command) in self.commands.iter_mut().enumerate() {
            if command.start_if_due(elapsed) {
                self.recovery.command_started(elapsed);
            }
            if let Some(at) = command.poll() {
                self.recovery.command_ended(index, at);
            }
        }
        progress.intervals.iter().for_each(|interval| self.recovery.add(interval));
    }

    /// Adds the results so far to a report.
    pub(super) fn annotate(&self, report: &mut RunReport) {
        if self.commands.is_empty() {
            return;
        }
        let mut effects = self.recovery.effects().into_iter();
        let commands: Vec<FaultCommand> =
            self.commands.iter().map(|command| command.report(effects.next().unwrap_or_default())).collect();
        let recovery_s =
            commands.iter().try_fold(0.0, |longest, command| Some(command.effect.recovery_s?.max(longest)));
        report.events.extend(commands.iter().filter_map(FaultCommand::event));
        let (before, normal) = (self.recovery.before(), self.recovery.normal());
        report.faults = Some(Faults { before, normal, recovery_s, commands });
    }

    /// Returns a message for each `--at` command that did not run as planned. Commands that are still running are not
    /// killed, because they may be about to undo a fault.
    pub(super) fn finish(&mut self) -> Vec<String> {
        self.commands.iter_mut().filter_map(CommandRun::finish).collect()
    }
}

/// The lowest planned rate as a share of the highest.
fn lowest_rate_share(plan: &Plan) -> f64 {
    let rates = || plan.stages.iter().map(|stage| stage.records_per_s);
    rates().reduce(f64::min).map_or(1.0, |lowest| lowest / rates().fold(f64::MIN_POSITIVE, f64::max))
}
