//! The judgement of a run, which every command shares: what went wrong, the evidence, and the exit code.
//!
//! It is computed from the report alone, so a saved run is judged like one that has just finished.

use text::{exit, units};

use super::validity;
use crate::RunReport;
use crate::compare::metric;
use crate::curve::{ConsumerProgress, rate_text};
use crate::judge::LimitVerdict;
use crate::run::cause::{EarlyEnd, InvalidCause};
use crate::run::data::{CheckVerdict, SloResult};

/// A kind of problem with a run. The most serious comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RunProblem {
    /// Records were lost, duplicated, reordered or corrupted.
    DataCheckFailed,
    /// The run ended early, or lacks the results of a worker.
    Partial,
    /// The run is invalid for a reason that has no kind of its own, such as rejected records.
    Invalid,
    /// A client quota limited the run, so its figures do not show what the brokers can do.
    Throttled,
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
    /// caller that has the error should prefer the error's own code.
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
        let is_invalid =
            self.invalid_causes().iter().any(|cause| !cause.is_noise() && *cause != InvalidCause::MissedRate);
        let disturbed = (!disturbances.is_empty())
            .then(|| format!("{}, so latencies are upper bounds", disturbances.join(" and ")));
        let unmet = || self.slo.iter().filter(|slo| !slo.held && !self.partial);
        let unmeasured = unmet().find(|slo| slo.value.is_none());
        let is_unchecked = self.check.verdict == CheckVerdict::NotChecked;

        let found = [
            (RunProblem::DataCheckFailed, data_errors(self)),
            (RunProblem::Partial, self.partial_reason().map(|why| format!("the run is partial ({why})"))),
            (RunProblem::Invalid, is_invalid.then(|| format!("the run is invalid: {}", reasons.join("; ")))),
            (RunProblem::Throttled, self.quota_limit()),
            (RunProblem::MissedRate, rate.clone().filter(|_| share < 1.0)),
            (RunProblem::ReplicasBehind, self.lagging_replicas()),
            (RunProblem::ConsumersBehind, self.lagging_consumers()),
            (RunProblem::SloViolated, unmet().find_map(violation)),
            (
                RunProblem::SloNotAssessed,
                unmeasured.map(|slo| format!("{} was not measured or has too few samples", slo.typed_name())),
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

    /// How the consumers fell behind, if they did.
    pub(crate) fn lagging_consumers(&self) -> Option<String> {
        let consumers = ConsumerProgress::of(self).filter(|consumers| !consumers.kept_up)?;
        let (consumed, produced) =
            (rate_text(consumers.records_per_s), rate_text(self.throughput.records_per_s));
        Some(format!("consumers fell behind, at {consumed} of {produced} records/s"))
    }
}

fn exit_code(report: &RunReport) -> u8 {
    match (report.early_end(), report.slos_verdict()) {
        _ if report.check.verdict == CheckVerdict::Failed => exit::DATA_CHECK,
        (Some(EarlyEnd::Interrupted), _) => exit::INTERRUPTED,
        (Some(EarlyEnd::Error), _) => exit::FAILED,
        (Some(EarlyEnd::Incomplete), _) => exit::INVALID,
        // Noise matters only if it leaves a limit undecided.
        (None, LimitVerdict::Met) if !report.is_noisy() => report.verdict.exit_code(),
        (None, verdict) => verdict.exit_code(),
    }
}

fn data_errors(report: &RunReport) -> Option<String> {
    let found = report.check.found;
    let explanation = report.loss_explanation().unwrap_or_default();
    (report.check.verdict == CheckVerdict::Failed).then(|| {
        format!(
            "the data check failed: {} lost, {} duplicate, {} reordered, {} corrupt{explanation}",
            found.lost, found.duplicate, found.reordered, found.corrupt
        )
    })
}

impl SloResult {
    /// The limit with its metric's display name, such as `produce p99 < 3ms`, however the user spelt that name. `--slo`
    /// accepts this text.
    pub fn text(&self) -> String {
        format!("{} {}", self.label(), self.limit)
    }

    /// The metric's name as the user wrote it, or else its display name.
    pub(crate) fn typed_name(&self) -> String {
        self.name.clone().unwrap_or_else(|| self.label())
    }

    fn label(&self) -> String {
        metric::lookup(&self.key).map_or_else(|| self.key.clone(), |(_, spec)| spec.label)
    }

    /// The measured value with its unit.
    pub fn value_text(&self) -> Option<String> {
        let unit = metric::lookup(&self.key).map(|(_, spec)| spec.unit).unwrap_or_default();
        Some(units::with_unit(self.value?, &unit).trim_end().to_string())
    }
}

fn violation(slo: &SloResult) -> Option<String> {
    Some(format!("{} {} was missed with {}", slo.typed_name(), slo.limit, slo.value_text()?))
}
