//! The status labels of a run. A run is shown in green only if it is valid and complete, passed its data check and
//! met every SLO.

use super::backlog::GROWING_BACKLOG;
use super::data::{CheckVerdict, SloResult, Verdict};
use super::json::RunReport;
use super::{units, validity};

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
        let is_disturbed = validity::is_only_disturbed(self);
        let qualifiers = [
            is_disturbed.then_some((Severity::Warn, "LATENCIES ARE UPPER BOUNDS")),
            self.partial.then_some((Severity::Warn, "PARTIAL")),
            (self.check.verdict == CheckVerdict::NotChecked).then_some((Severity::Warn, unchecked)),
            self.lagging_replicas().map(|_| (Severity::Warn, "REPLICAS BEHIND")),
            self.backlog_growth().map(|_| (Severity::Warn, GROWING_BACKLOG)),
            has_slo(Severity::Bad).then_some((Severity::Bad, "SLO VIOLATED")),
            has_slo(Severity::Warn).then_some((Severity::Warn, "SLO NOT ASSESSED")),
        ];
        let severity = match self.verdict {
            Verdict::Valid if qualifiers.iter().all(Option::is_none) => Severity::Good,
            Verdict::Valid => Severity::Warn,
            Verdict::Invalid if is_disturbed => Severity::Warn,
            Verdict::Invalid | Verdict::DataCheckFailed => Severity::Bad,
        };
        std::iter::once((severity, self.verdict.word())).chain(qualifiers.into_iter().flatten()).collect()
    }

    /// One line per limit, such as `met: check.lost <= 0 · actual: 0`.
    pub(super) fn slo_lines(&self) -> impl Iterator<Item = String> {
        self.slo.iter().map(|slo| {
            let result = match self.slo_severity(slo) {
                Severity::Good => "met",
                Severity::Warn => "NOT ASSESSED",
                Severity::Bad => "VIOLATED",
            };
            let actual = match slo.value {
                None => "not measured, or too few samples".to_string(),
                Some(us) if slo.key.contains("_us.") && !slo.key.ends_with(".count") => {
                    units::with_unit(us, "us")
                }
                Some(value) if value >= 1.0 => ((value * 1e3).round() / 1e3).to_string(),
                Some(value) => value.to_string(),
            };
            let partial = if self.partial { " in a partial run" } else { "" };
            format!("{result}: {} {} · actual: {actual}{partial}", slo.key, slo.limit)
        })
    }

    fn slo_severity(&self, slo: &SloResult) -> Severity {
        if self.partial || slo.value.is_none() {
            Severity::Warn
        } else if slo.held {
            Severity::Good
        } else {
            Severity::Bad
        }
    }
}
