//! Says in words what the faults of a run did to which broker.

use std::collections::BTreeSet;

use text::units;

use super::faults::{FaultAction, FaultCommand, Faults};

/// With more steps than this, a sentence counts them instead of giving their times.
const TIMED_STEPS_MAX: usize = 6;

/// What the steps of one clause have in common.
#[derive(Clone, Copy, PartialEq)]
enum ClauseSubject {
    Broker(i32),
    RollingRestart,
    UserCommands,
}

impl ClauseSubject {
    fn of(step: &FaultCommand) -> Option<Self> {
        match step.action {
            None => Some(Self::UserCommands),
            Some(FaultAction::RollingRestart) => Some(Self::RollingRestart),
            Some(_) => step.broker.map(|broker| Self::Broker(broker.id)),
        }
    }
}

impl Faults {
    /// Describes the steps that started, such as `broker 2 was killed at 30 s and restarted at 60 s`.
    pub fn cause(&self) -> String {
        let started = || self.commands.iter().filter(|step| step.started_s.is_some());
        let has_times = started().count() <= TIMED_STEPS_MAX;

        let mut subjects = Vec::new();
        for subject in started().filter_map(ClauseSubject::of) {
            if !subjects.contains(&subject) {
                subjects.push(subject);
            }
        }

        let mut clauses = Vec::new();
        for subject in subjects {
            let steps: Vec<&FaultCommand> =
                self.commands.iter().filter(|step| ClauseSubject::of(step) == Some(subject)).collect();
            match subject {
                ClauseSubject::Broker(id) => clauses.extend(of_broker(id, &steps, has_times)),
                ClauseSubject::RollingRestart => clauses.push(of_rolling_restart(&steps)),
                ClauseSubject::UserCommands => clauses.push(of_commands(&steps)),
            }
        }
        if clauses.is_empty() { "no fault was injected".to_owned() } else { listed(&clauses, ", and ") }
    }
}

/// Returns a clause for the finished `steps`, and one for each of the others.
fn of_broker(id: i32, steps: &[&FaultCommand], has_times: bool) -> Vec<String> {
    let mut finished = Vec::new();
    let mut unfinished = Vec::new();
    for step in steps {
        let Some(action) = step.action else { continue };
        if step.took_s.is_some() {
            finished.push((action, start(step)));
        } else {
            unfinished.push(format!(
                "the {} of broker {id} at {} did not finish",
                action.name(),
                start(step)
            ));
        }
    }

    let events: Vec<String> = if has_times {
        let timed = |(action, start): &(FaultAction, String)| match action {
            FaultAction::Down => participle(*action).to_owned(),
            _ => format!("{} at {start}", participle(*action)),
        };
        finished.iter().map(timed).collect()
    } else {
        let counted = |action| match finished.iter().filter(|(other, _)| *other == action).count() {
            0 => None,
            1 => Some(participle(action).to_owned()),
            count => Some(format!("{} {count} times", participle(action))),
        };
        FaultAction::ALL.into_iter().filter_map(counted).collect()
    };

    let was_controller = steps[0].broker.is_some_and(|broker| broker.was_controller);
    let role = if was_controller { " (the controller)" } else { "" };
    let done = (!events.is_empty()).then(|| format!("broker {id}{role} was {}", listed(&events, " and ")));
    done.into_iter().chain(unfinished).collect()
}

/// `turns` has a step for each broker, including those whose turn never came.
fn of_rolling_restart(turns: &[&FaultCommand]) -> String {
    let done = turns.iter().filter(|turn| turn.took_s.is_some()).count();
    if done < turns.len() {
        let start = start(turns[0]);
        return format!(
            "a rolling restart at {start} did not finish ({done} of {} restarts done)",
            turns.len()
        );
    }

    let brokers: BTreeSet<_> = turns.iter().map(|turn| turn.broker.map(|broker| broker.id)).collect();
    let starts: Vec<String> = turns.iter().step_by(brokers.len()).map(|turn| start(turn)).collect();
    let brokers = units::counted(brokers.len() as u64, "broker");
    format!("a rolling restart of {brokers} ran at {}", listed(&starts, " and "))
}

fn of_commands(commands: &[&FaultCommand]) -> String {
    let started = commands.iter().filter(|command| command.started_s.is_some());
    let starts: Vec<String> = started.map(|command| start(command)).collect();

    match starts.len() {
        1 => format!("a command ran at {}", starts[0]),
        2..=TIMED_STEPS_MAX => format!("commands ran at {}", listed(&starts, " and ")),
        count => format!("{count} commands ran"),
    }
}

fn participle(action: FaultAction) -> &'static str {
    match action {
        FaultAction::Kill => "killed",
        FaultAction::Stop => "stopped",
        FaultAction::Freeze => "frozen",
        FaultAction::Restart | FaultAction::RollingRestart => "restarted",
        FaultAction::Resume => "resumed",
        FaultAction::Down => "down throughout",
    }
}

fn start(step: &FaultCommand) -> String {
    format!("{:.0} s", step.started_s.unwrap_or(step.at_s))
}

/// Joins `items` with commas, but the last two with `conjunction`.
pub(super) fn listed(items: &[String], conjunction: &str) -> String {
    match items {
        [others @ .., last] if !others.is_empty() => format!("{}{conjunction}{last}", others.join(", ")),
        _ => items.concat(),
    }
}
