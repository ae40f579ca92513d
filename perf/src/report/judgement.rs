//! The judgement of a run, which every command shares: what went wrong, the evidence, and the exit code.
//!
//! It is computed from the report alone, so a saved run is judged like one that has just finished.

use super::curve::{ConsumerProgress, rate_text};
use super::data::{CheckVerdict, SloResult, Verdict};
use super::json::RunReport;
use super::{units, validity};
use crate::exit;

/// A kind of problem with a run. The most serious comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RunProblem {
    /// Records were lost, duplicated, reordered or corrupted.
    DataCheckFailed,
    /// The run ended early, or lacks the results of a worker.
    Partial,
    /// The run is invalid for a reason that has no kind of its own, such as rejected records.
    Invalid,
    /// The producers did not reach the planned rate.
    MissedRate,
    /// Followers left the ISR, or their lag grew.
    ReplicasBehind,
    /// The consumers' backlog grew.
    ConsumersBehind,
    /// A measured value violates its SLO.
    SloViolated,
    /// The metric of an SLO was not measured, or has too few samples.
    SloNotAssessed,
    /// The broker exceeded the planned rate, because it cleared a backlog from the warm-up.
    ExceededRate,
    /// CPU steal time or late sends may have worsened the results.
    Disturbed,
    /// The results depend on a growing journal backlog.
    GrowingBacklog,
    /// The data check did not cover every record.
    Unchecked,
    /// A broker host failed a check that preceded the benchmark.
    HostWarning,
}

/// What is wrong with a run, if anything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Judgement {
    /// Each problem with its evidence, the most serious first.
    pub problems: Vec<(RunProblem, String)>,
    /// The exit code of a plain run. A report does not record the kind of an error that stopped the load, so a
    /// caller that has the error should prefer [`exit::of_load`].
    pub exit_code: u8,
}

impl Judgement {
    /// Returns the evidence for `problem`, if the run has it.
    pub fn evidence(&self, problem: RunProblem) -> Option<&str> {
        self.problems.iter().find(|(kind, _)| *kind == problem).map(|(_, text)| text.as_str())
    }

    /// Returns whether the run has `problem`.
    pub fn has(&self, problem: RunProblem) -> bool {
        self.evidence(problem).is_some()
    }

    /// Returns the exit code and the reason if further runs are pointless. A slow or invalid run is still a result.
    pub fn stops_experiment(&self) -> Option<(u8, String)> {
        let fatal = self.problems.iter().filter(|(kind, _)| *kind <= RunProblem::Invalid);
        let reasons: Vec<&str> = fatal.map(|(_, text)| text.as_str()).collect();
        (!matches!(self.exit_code, 0 | exit::INVALID | exit::SLO))
            .then(|| (self.exit_code, reasons.join("; ")))
    }
}

impl RunReport {
    /// Judges the run.
    pub fn judgement(&self) -> Judgement {
        let (share, reasons) = (self.validity.achieved_share, &self.validity.reasons);
        let rate = (!self.validity.kept_up())
            .then(|| format!("producers reached {} of the rate", units::percent(share)));
        let disturbances = validity::disturbances(self);
        let is_invalid = reasons.len() > disturbances.len() + usize::from(rate.is_some());
        let disturbed = (!disturbances.is_empty())
            .then(|| format!("{}, so latencies are upper bounds", disturbances.join(" and ")));
        let unmet = || self.slo.iter().filter(|slo| !slo.held && !self.partial);
        let unmeasured = unmet().find(|slo| slo.value.is_none());
        let is_unchecked = self.check.verdict == CheckVerdict::NotChecked;

        let found = [
            (RunProblem::DataCheckFailed, data_errors(self)),
            (RunProblem::Partial, self.partial_reason().map(|why| format!("the run is partial ({why})"))),
            (RunProblem::Invalid, is_invalid.then(|| format!("the run is invalid: {}", reasons.join("; ")))),
            (RunProblem::MissedRate, rate.clone().filter(|_| share < 1.0)),
            (RunProblem::ReplicasBehind, self.lagging_replicas()),
            (RunProblem::ConsumersBehind, lagging_consumers(self)),
            (RunProblem::SloViolated, unmet().find_map(violation)),
            (
                RunProblem::SloNotAssessed,
                unmeasured.map(|slo| format!("{} was not measured or has too few samples", slo.key)),
            ),
            (
                RunProblem::ExceededRate,
                rate.filter(|_| share > 1.0).map(|text| text + " by clearing a backlog"),
            ),
            (RunProblem::Disturbed, disturbed),
            (
                RunProblem::GrowingBacklog,
                self.backlog_growth().map(|growth| format!("the result {}", growth.brief())),
            ),
            (RunProblem::Unchecked, is_unchecked.then(|| "the run has no complete data check".to_string())),
            (
                RunProblem::HostWarning,
                Some(self.broker.host_warnings.join("; ")).filter(|all| !all.is_empty()),
            ),
        ];
        let problems = found.into_iter().filter_map(|(kind, text)| Some((kind, text?))).collect();
        Judgement { problems, exit_code: exit_code(self) }
    }
}

fn exit_code(report: &RunReport) -> u8 {
    let meets_slos = report.slo.iter().all(|slo| slo.held);
    let was_late = report.verdict == Verdict::Invalid && validity::generator_was_late(report);

    match report.partial_reason().as_deref() {
        _ if report.check.verdict == CheckVerdict::Failed => exit::DATA_CHECK,
        Some("interrupted") => exit::INTERRUPTED,
        Some("stopped by an error") => exit::FAILED,
        Some(_) => exit::INVALID,
        // Late sends may have caused the violation.
        None if !meets_slos && !was_late => exit::SLO,
        // A disturbance can only worsen the results, so limits that hold despite it are met.
        None if meets_slos && !report.slo.is_empty() && validity::is_only_disturbed(report) => 0,
        None => report.verdict.exit_code(),
    }
}

fn data_errors(report: &RunReport) -> Option<String> {
    let found = report.check.found;
    (report.check.verdict == CheckVerdict::Failed).then(|| {
        format!(
            "the data check failed: {} lost, {} duplicate, {} reordered, {} corrupt",
            found.lost, found.duplicate, found.reordered, found.corrupt
        )
    })
}

fn lagging_consumers(report: &RunReport) -> Option<String> {
    let consumed =
        rate_text(ConsumerProgress::of(report).filter(|consumers| !consumers.kept_up)?.records_per_s);
    let produced = rate_text(report.throughput.records_per_s);
    Some(format!("consumers fell behind, at {consumed} of {produced} records/s"))
}

fn violation(slo: &SloResult) -> Option<String> {
    let unit = if slo.key.contains("_us.") && !slo.key.ends_with(".count") { "us" } else { "" };
    let value = units::with_unit(slo.value?, unit);
    Some(format!("{} {} was missed with {}", slo.key, slo.limit, value.trim_end()))
}
