//! The effect of faults, as the first sentence of a run and as rows of its summary.

use report::RunReport;
use report::traffic::fault_outcome::FaultOutcome;

use crate::cluster;
use crate::lines::{line, row};

/// States what failed, the pause and the recovery, without a full stop.
pub(crate) fn answer(document: &RunReport) -> Option<String> {
    match FaultOutcome::of(&[document]) {
        Some(outcome) => Some(outcome.sentence),
        None => document.failover.as_ref().map(cluster::failover),
    }
}

/// States the `outcome` of the `runs` of one variant in a comparison.
pub(crate) fn of_variant(name: &str, outcome: &FaultOutcome, runs: usize) -> String {
    let medians = if runs > 1 { format!(" (medians of {runs} runs)") } else { String::new() };
    format!("{name}{medians}: {}.", outcome.sentence)
}

/// Appends the latency while degraded, and each step with its effect.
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
}

#[cfg(test)]
mod tests {
    use report::traffic::faults::{AffectedBroker, FaultAction, FaultCommand};

    use super::*;

    #[test]
    fn the_answer_names_the_fault_and_its_figures() {
        let mut document = report::sample::distributed::run(7).document;
        let step = |action, at_s| FaultCommand {
            action: Some(action),
            broker: Some(AffectedBroker { id: 2, led: 2, was_controller: action == FaultAction::Kill }),
            started_s: Some(at_s),
            took_s: Some(0.5),
            ..FaultCommand::default()
        };
        document.faults.as_mut().unwrap().commands =
            vec![step(FaultAction::Kill, 5.0), step(FaultAction::Restart, 9.0)];
        document.check.found.lost = 1_200;

        let text = answer(&document).unwrap();
        let start = "broker 2 (the controller) was killed at 5 s and restarted at 9 s: the longest pause was 812 ms, p99";
        assert!(text.starts_with(start), "{text}");
        assert!(text.ends_with("full after 3.6 s, and 1,200 records were lost and 0 duplicated"), "{text}");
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
