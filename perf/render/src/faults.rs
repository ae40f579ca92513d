//! The effect of faults, as the first sentence of a run and as rows of its summary.

use report::RunReport;
use report::run::data::CheckVerdict;
use report::traffic::faults::{FaultAction, FaultCommand, Faults};
use text::units;

use crate::cluster;
use crate::lines::{line, row};

/// States what failed, the pause and the recovery, without a full stop.
pub(crate) fn answer(document: &RunReport) -> Option<String> {
    let Some(faults) = &document.faults else { return document.failover.as_ref().map(cluster::failover) };

    let pause_ms = faults.pause_ms.or(document.failover.as_ref().map(|failover| failover.pause_ms));
    let pause = pause_ms.map(|ms| format!("the longest pause was {}", units::with_unit(ms, "ms")));
    let p99 = faults.degraded.and_then(|period| period.response_us?.p99);
    let p99 = p99.map(|us| format!("p99 was {} while degraded", units::with_unit(us, "us")));

    let effects: Vec<String> =
        [pause, p99, recovery(faults), Some(data(document))].into_iter().flatten().collect();
    Some(format!("{}: {}", cause(faults), effects.join(", ")))
}

/// Describes the steps that ran, or counts them if there are too many for a sentence.
fn cause(faults: &Faults) -> String {
    let steps: Vec<&FaultCommand> = faults.commands.iter().filter(|step| step.started_s.is_some()).collect();
    let is_rolling = steps.iter().all(|step| step.action == Some(FaultAction::RollingRestart));
    match steps[..] {
        [] => "no fault was injected".to_owned(),
        _ if is_rolling => format!("rolling restart of {}", units::counted(steps.len() as u64, "broker")),
        [step] => happened(step, None),
        [first, second] => format!("{} and {}", happened(first, None), happened(second, Some(first))),
        _ => format!("{} faults and repairs were applied", steps.len()),
    }
}

/// Describes `step`, without naming the broker of the `previous` one again.
fn happened(step: &FaultCommand, previous: Option<&FaultCommand>) -> String {
    let at = format!("at {:.0} s", step.started_s.unwrap_or(step.at_s));
    let Some((action, broker)) = step.action.zip(step.broker) else { return format!("a command ran {at}") };

    let what = match action {
        FaultAction::Kill => format!("killed {at}"),
        FaultAction::Stop => format!("stopped {at}"),
        FaultAction::Freeze => format!("frozen {at}"),
        FaultAction::Restart | FaultAction::RollingRestart => format!("restarted {at}"),
        FaultAction::Resume => format!("resumed {at}"),
        FaultAction::Down => "down throughout".to_owned(),
    };
    if previous.and_then(|step| step.broker).is_some_and(|earlier| earlier.id == broker.id) {
        return what;
    }
    let role = if broker.was_controller { " (the controller)" } else { "" };
    format!("broker {}{role} was {what}", broker.id)
}

fn recovery(faults: &Faults) -> Option<String> {
    match (faults.recovery_s, faults.unrecovered_s()) {
        // The pause can still be long: it may have delayed too few records to raise p99, or have been a later spike.
        (Some(0.0), _) => Some("there was no lasting effect".to_owned()),
        (Some(seconds), _) => Some(format!("latency was normal after {seconds:.0} s")),
        (None, Some(_)) => Some("the load did not recover".to_owned()),
        (None, None) => None,
    }
}

fn data(document: &RunReport) -> String {
    let found = document.check.found;
    match (document.check.verdict, found.lost, found.duplicate) {
        (CheckVerdict::NotChecked, ..) => "and not every record was checked".to_owned(),
        (_, 0, 0) => "and no record was lost or duplicated".to_owned(),
        (_, lost, duplicated) => {
            format!(
                "and {} records were lost and {} duplicated",
                units::grouped(lost),
                units::grouped(duplicated)
            )
        }
    }
}

/// States when the ISRs were full again, if they were observed.
pub(crate) fn isrs(document: &RunReport, faults: &Faults) -> Option<String> {
    let last = document.replicas.as_ref()?.points.last()?;
    match faults.isr_recovery_s {
        Some(0.0) => Some("every ISR was full at each reading".to_owned()),
        Some(seconds) => Some(format!("the ISRs were full again after {seconds:.1} s")),
        None if last.under_replicated == 0 => None,
        None => {
            Some(format!("{} remained under-replicated", units::counted(last.under_replicated, "partition")))
        }
    }
}

/// Appends the latency while degraded, each step with its effect, and the recovery of the ISRs.
pub(crate) fn summary(out: &mut String, document: &RunReport) {
    let Some(faults) = &document.faults else { return };
    if let Some(period) = faults.degraded
        && let Some(figures) = period.response_us
    {
        row(out, "degraded", figures, &format!("for {:.0} s", period.length_s));
    }

    for (number, step) in (1..).zip(&faults.commands) {
        let text = if step.action.is_some() { step.command.clone() } else { format!("`{}`", step.command) };
        line(
            out,
            &format!("{} {number}: {text} {} · {}", step.kind().name(), step.status(), step.recovery()),
        );
    }
    if let Some(sentence) = isrs(document, faults) {
        line(out, &sentence);
    }
}

#[cfg(test)]
mod tests {
    use report::traffic::faults::AffectedBroker;

    use super::*;

    #[test]
    fn the_answer_names_the_fault_and_its_figures() {
        let mut document = report::sample::distributed::run(7).document;
        let step = |action, at_s| FaultCommand {
            action: Some(action),
            broker: Some(AffectedBroker { id: 2, led: 2, was_controller: action == FaultAction::Kill }),
            started_s: Some(at_s),
            ..FaultCommand::default()
        };
        document.faults.as_mut().unwrap().commands =
            vec![step(FaultAction::Kill, 5.0), step(FaultAction::Restart, 9.0)];
        document.check.found.lost = 1_200;

        let text = answer(&document).unwrap();
        let start = "broker 2 (the controller) was killed at 5 s and restarted at 9 s: the longest pause was 812 ms, p99";
        assert!(text.starts_with(start), "{text}");
        assert!(text.ends_with("normal after 2 s, and 1,200 records were lost and 0 duplicated"), "{text}");
    }

    #[test]
    fn a_pause_without_a_recovery_time_is_not_called_normal() {
        let mut document = report::sample::distributed::run(7).document;
        document.faults.as_mut().unwrap().recovery_s = Some(0.0);

        let text = answer(&document).unwrap();
        assert!(text.contains("the longest pause was 812 ms") && !text.contains("normal"), "{text}");
    }

    #[test]
    fn a_kill_in_a_report_without_faults_is_still_the_answer() {
        let text = answer(&report::sample::run(7).document).unwrap();
        assert!(text.contains("was killed after 15.0 s") && text.contains("812 ms"), "{text}");
    }
}
