//! The status labels of a run. A run is shown in green only if it is valid and complete, passed its data check and
//! met every SLO.

use text::units;

use super::judgement::RunProblem;
use crate::RunReport;
use crate::broker::backlog::GROWING_BACKLOG;
use crate::compare::metric;
use crate::judge::LimitVerdict;
use crate::run::data::{SloResult, Verdict};

/// The colour of a label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Assessed, and passed.
    Good,
    /// Not fully assessed.
    Warn,
    /// Failed.
    Bad,
}

impl Severity {
    /// Returns the CSS class for this severity.
    pub fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Warn => "warn",
            Self::Bad => "bad",
        }
    }
}

impl RunReport {
    /// Returns the run's status labels: the verdict, followed by qualifiers such as an incomplete data check.
    pub fn badges(&self) -> Vec<(Severity, &'static str)> {
        let has_slo = |severity| self.slo.iter().any(|slo| self.slo_severity(slo) == severity);
        let unchecked = if self.check.is_incomplete() { "DATA CHECK INCOMPLETE" } else { "DATA NOT CHECKED" };
        let judgement = self.judgement();
        let warning = |problem, label| judgement.has(problem).then_some((Severity::Warn, label));

        let qualifiers = [
            warning(RunProblem::Partial, "PARTIAL"),
            warning(RunProblem::Unchecked, unchecked),
            warning(RunProblem::Throttled, "THROTTLED"),
            warning(RunProblem::ReplicasBehind, "REPLICAS BEHIND"),
            warning(RunProblem::ConsumersBehind, "CONSUMERS BEHIND"),
            warning(RunProblem::GrowingBacklog, GROWING_BACKLOG),
            warning(RunProblem::HostWarning, "HOST WARNING"),
            has_slo(Severity::Bad).then_some((Severity::Bad, "SLO VIOLATED")),
            has_slo(Severity::Warn).then_some((Severity::Warn, "SLO NOT ASSESSED")),
            self.slo.iter().find_map(|slo| self.uncounted_s(slo)).map(|_| (Severity::Warn, "LATER SPIKES")),
        ];
        let severity = match self.verdict {
            Verdict::Valid if qualifiers.iter().all(Option::is_none) => Severity::Good,
            Verdict::Valid => Severity::Warn,
            Verdict::Invalid if self.is_noisy() => Severity::Warn,
            Verdict::Invalid | Verdict::DataCheckFailed => Severity::Bad,
        };
        std::iter::once((severity, self.verdict_word())).chain(qualifiers.into_iter().flatten()).collect()
    }

    /// One line per limit, such as `met: lost <= 0 · actual: 0`.
    pub fn slo_lines(&self) -> impl Iterator<Item = String> {
        self.slo.iter().map(|slo| {
            let result = match self.slo_severity(slo) {
                Severity::Good => "met",
                Severity::Warn => "NOT ASSESSED",
                Severity::Bad => "VIOLATED",
            };
            let unit = metric::lookup(&slo.key).map(|(_, spec)| spec.unit).unwrap_or_default();
            let actual = match slo.value {
                None => "not measured, or too few samples".to_string(),
                Some(time) if matches!(unit.as_str(), "µs" | "us" | "ms" | "s") => {
                    units::with_unit(time, &unit)
                }
                Some(value) if value >= 1.0 => ((value * 1e3).round() / 1e3).to_string(),
                Some(value) => value.to_string(),
            };
            let partial = if self.partial { " in a partial run" } else { "" };
            let spikes = self
                .uncounted_s(slo)
                .map(|seconds| format!(", without {seconds:.1} s of later spikes"))
                .unwrap_or_default();
            format!("{result}: {} {} · actual: {actual}{partial}{spikes}", slo.typed_name(), slo.limit)
        })
    }

    /// If `slo` is a limit on the recovery time that held, the abnormal time that it disregards. A fault can have a
    /// delayed effect, such as the election after a hung broker is fenced.
    fn uncounted_s(&self, slo: &SloResult) -> Option<f64> {
        self.faults.as_ref().filter(|_| slo.held && slo.key == "faults.recovery_s")?.unattributed_s()
    }

    fn slo_severity(&self, slo: &SloResult) -> Severity {
        if self.partial || slo.value.is_none() || self.slo_verdict(slo) == LimitVerdict::Open {
            Severity::Warn
        } else if slo.held {
            Severity::Good
        } else {
            Severity::Bad
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovery_limit_that_disregards_a_later_outage_says_so_and_is_not_green() {
        let mut report = crate::sample::distributed::run(7).document;
        let (key, limit) = ("faults.recovery_s".to_string(), "< 10s".to_string());
        report.slo = vec![SloResult { name: None, key, limit, value: Some(0.0), held: true, open: None }];
        for (seconds, is_named) in [(0.0, false), (3.0, true)] {
            report.faults.as_mut().unwrap().commands[0].effect.unattributed_s = Some(seconds);
            assert_eq!(report.badges().contains(&(Severity::Warn, "LATER SPIKES")), is_named);
            assert_eq!(report.slo_lines().any(|line| line.ends_with("s of later spikes")), is_named);
        }
    }
}
