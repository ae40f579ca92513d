//! Records what each step of a schedule did, and its effect on the load. It has no clock of its own.

use std::time::Duration;

use client::security::secrets::redacted;
use load::interval::Interval;
use load::plan::Plan;
use report::traffic::faults::{AffectedBroker, FaultAction, FaultCommand, Faults};

use super::recovery::RecoveryTracker;
use super::schedule::{Step, StepKind};

pub(super) struct FaultTimeline {
    /// One for each step.
    entries: Vec<FaultCommand>,
    /// The steps that have started, in that order. A step that has to wait can be overtaken.
    started: Vec<usize>,
    down: Option<AffectedBroker>,
    recovery: RecoveryTracker,
}

impl FaultTimeline {
    pub(super) fn new(steps: &[Step], down: Option<AffectedBroker>, plan: &Plan) -> FaultTimeline {
        FaultTimeline {
            entries: steps.iter().map(planned).collect(),
            started: Vec::new(),
            down,
            recovery: RecoveryTracker::new(lowest_rate_share(plan)),
        }
    }

    /// Records the start of step `index`, and returns its description.
    pub(super) fn start(&mut self, index: usize, at: Duration, broker: Option<AffectedBroker>) -> &str {
        self.started.push(index);
        self.recovery.command_started(at);

        let entry = &mut self.entries[index];
        entry.started_s = Some(at.as_secs_f64());
        if let Some((action, broker)) = entry.action.zip(broker) {
            entry.command = action.applied_to(broker);
            entry.broker = Some(broker);
        }
        &entry.command
    }

    /// Records the end of step `index`, once. Only a command has an `exit_code`.
    pub(super) fn finish(&mut self, index: usize, at: Duration, exit_code: Option<i32>) {
        let entry = &mut self.entries[index];
        let Some(position) = self.started.iter().position(|started| *started == index) else { return };
        if entry.took_s.is_none() {
            entry.took_s = entry.started_s.map(|started_s| at.as_secs_f64() - started_s);
            entry.exit_code = exit_code;
            self.recovery.command_ended(position, at);
        }
    }

    pub(super) fn add(&mut self, interval: &Interval) {
        self.recovery.add(interval);
    }

    /// Returns the results so far, without the figures that need the rest of the report.
    pub(super) fn faults(&self) -> Faults {
        let mut commands = self.entries.clone();
        for (index, effect) in self.started.iter().zip(self.recovery.effects()) {
            commands[*index].effect = effect;
        }
        let recoveries: Option<Vec<f64>> = commands.iter().map(|entry| entry.effect.recovery_s).collect();

        let down = self.down.map(|broker| FaultCommand {
            command: FaultAction::Down.applied_to(broker),
            action: Some(FaultAction::Down),
            broker: Some(broker),
            started_s: Some(0.0),
            took_s: Some(0.0),
            ..FaultCommand::default()
        });
        Faults {
            before: self.recovery.before().filter(|_| !commands.is_empty()),
            normal: self.recovery.normal().filter(|_| !commands.is_empty()),
            recovery_s: recoveries.and_then(|all| all.into_iter().reduce(f64::max)),
            commands: down.into_iter().chain(commands).collect(),
            ..Faults::default()
        }
    }
}

fn planned(step: &Step) -> FaultCommand {
    let entry = FaultCommand { at_s: step.at.as_secs_f64(), ..FaultCommand::default() };
    let action = match &step.kind {
        StepKind::Command(line) => return FaultCommand { command: redacted(line), ..entry },
        StepKind::Fault(action, _) | StepKind::Repair { action, .. } => *action,
        StepKind::RollingRestart { .. } => FaultAction::RollingRestart,
    };
    FaultCommand { command: action.name().to_owned(), action: Some(action), ..entry }
}

/// The lowest planned rate as a share of the highest.
fn lowest_rate_share(plan: &Plan) -> f64 {
    let rates = || plan.stages.iter().map(|stage| stage.records_per_s);
    rates().reduce(f64::min).map_or(1.0, |lowest| lowest / rates().fold(f64::MIN_POSITIVE, f64::max))
}
