//! One row of the index: the summary of a report of any kind.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::Serialize;
use text::{exit, units};

use crate::broker::backlog::{BacklogGrowth, DEPENDS_ON_BACKLOG, GROWING_BACKLOG};
use crate::compare::saved_sweep::SavedSweep;
use crate::compare::verdict::ComparisonDocument;
use crate::curve::{CurveDocument, CurveKind, CurvePoint, RateStatus};
use crate::versus::document::VersusReport;
use crate::{RunReport, identity};

/// The command that wrote a report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ReportKind {
    /// `bench`.
    #[default]
    Run,
    /// `bench curve`.
    Curve,
    /// `bench search`.
    Search,
    /// `bench compare`.
    Comparison,
    /// `bench compare --vary`.
    Sweep,
    /// `bench versus`.
    Versus,
}

impl ReportKind {
    /// Returns the display text.
    pub fn label(self) -> &'static str {
        match self {
            Self::Run => "run",
            Self::Curve => "curve",
            Self::Search => "search",
            Self::Comparison => "comparison",
            Self::Sweep => "sweep",
            Self::Versus => "versus",
        }
    }
}

/// One part of a report's result.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Badge {
    /// `good`, `plain`, `warn` or `bad`.
    pub class: &'static str,
    /// The display text.
    pub label: &'static str,
}

/// The summary of one report.
#[derive(Clone, Debug, Default, Serialize)]
pub struct IndexEntry {
    /// The report's directory, relative to the indexed one.
    pub path: String,
    /// The report's page, or its JSON document if it has none.
    #[serde(skip)]
    pub link: PathBuf,
    /// The command that wrote the report.
    pub kind: ReportKind,
    /// Whether this is a run that belongs to another kind of report, such as a comparison.
    pub nested: bool,
    /// Whether the report could be read. If not, `detail` has the reason.
    pub readable: bool,
    /// The report's result; never empty.
    pub badges: Vec<Badge>,
    /// For a curve or search, the subdirectory of each run and the verdict on its rate.
    #[serde(skip)]
    pub rate_badges: Vec<(String, Badge)>,
    /// The report's start time, in milliseconds since the Unix epoch.
    pub started_unix_ms: Option<u64>,
    /// The workload's name.
    pub workload: String,
    /// A short description of the load.
    pub detail: String,
    /// The brokers under test.
    pub target: String,
    /// A run's achieved rate. For a curve or search, it is the highest sustainable rate, and the other figures were
    /// measured at that rate.
    pub records_per_s: Option<f64>,
    /// The achieved throughput.
    pub mb_per_s: Option<f64>,
    /// The p99 of the produce response time.
    pub produce_p99_us: Option<f64>,
    /// The p99 of end-to-end latency.
    pub end_to_end_p99_us: Option<f64>,
}

impl IndexEntry {
    fn new(kind: ReportKind, badges: impl IntoIterator<Item = (&'static str, &'static str)>) -> IndexEntry {
        let badges = badges.into_iter().map(|(class, label)| Badge { class, label }).collect();
        IndexEntry { kind, badges, readable: true, ..IndexEntry::default() }
    }

    /// Marks a result that depends on a growing journal backlog.
    fn with_backlog(mut self, condition: Option<String>) -> IndexEntry {
        let Some(condition) = condition else { return self };
        self.detail = format!("{} · {condition}", self.detail);
        if self.badges.iter().all(|badge| badge.label != GROWING_BACKLOG) {
            self.badges.push(Badge { class: "warn", label: GROWING_BACKLOG });
        }
        self
    }

    fn with_saturation(mut self, is_saturated: bool) -> IndexEntry {
        self.detail.extend(is_saturated.then_some(" · saturated"));
        self
    }

    pub(super) fn unreadable(kind: ReportKind, detail: String) -> IndexEntry {
        IndexEntry { readable: false, detail, ..IndexEntry::new(kind, [("bad", "UNREADABLE")]) }
    }

    pub(super) fn of_run(report: &RunReport) -> IndexEntry {
        let badges = report.badges().into_iter().map(|(severity, label)| (severity.class(), label));
        // The fetch modes produce nothing during the measurement.
        let rates = report
            .throughput_read
            .filter(|_| report.produce.response_us.is_none() && report.throughput.records == 0)
            .unwrap_or(report.throughput);
        IndexEntry {
            started_unix_ms: Some(report.started_unix_ms),
            workload: identity::title(&report.workload, &report.broker),
            detail: format!("{} records · {}", units::bytes(report.load.record_bytes), report.load.layout()),
            target: identity::target(&report.broker),
            records_per_s: Some(rates.records_per_s),
            mb_per_s: Some(rates.mb_per_s),
            produce_p99_us: report.produce.response_us.and_then(|us| us.p99),
            end_to_end_p99_us: report.end_to_end_us.and_then(|us| us.p99),
            ..IndexEntry::new(ReportKind::Run, badges)
        }
        .with_saturation(report.saturation().is_some())
        .with_backlog(report.backlog_growth().map(BacklogGrowth::brief))
    }

    /// Summarizes a curve or search. The badge of a sustainable rate is neutral, because a rate is a measurement
    /// rather than a verdict.
    pub(super) fn of_curve(curve: &CurveDocument) -> IndexEntry {
        let best = curve.highest_sustainable();
        let result = match curve.status() {
            _ if curve.data_check_failed() => ("bad", "DATA CHECK FAILED"),
            RateStatus::Passed => ("plain", "RATE FOUND"),
            RateStatus::Failed => ("bad", "NO RATE FOUND"),
            RateStatus::NotAssessed => ("warn", "NOT ASSESSED"),
        };
        let kind = if curve.kind == CurveKind::Search { ReportKind::Search } else { ReportKind::Curve };
        let limit = curve.limits().iter().map(|limit| format!(" · {limit}")).collect::<String>();
        IndexEntry {
            started_unix_ms: Some(curve.started_unix_ms),
            workload: identity::title(&curve.workload, &curve.broker),
            detail: units::counted(curve.points.len() as u64, "rate") + &limit,
            rate_badges: curve
                .points
                .iter()
                .flat_map(CurvePoint::trials)
                .map(|point| (point.run.clone(), rate_badge(point)))
                .collect(),
            target: identity::target(&curve.broker),
            records_per_s: best.map(|point| point.records_per_s),
            mb_per_s: best.map(|point| point.mb_per_s),
            produce_p99_us: best.and_then(|point| point.response_us?.p99),
            end_to_end_p99_us: best.and_then(|point| point.end_to_end_us?.p99),
            ..IndexEntry::new(kind, [result].into_iter().chain(curve.partial.then_some(("warn", "PARTIAL"))))
        }
        .with_saturation(best.is_some_and(|point| point.saturated))
        .with_backlog(curve.backlog_growth().map(BacklogGrowth::brief))
    }

    pub(super) fn of_comparison(comparison: &ComparisonDocument) -> IndexEntry {
        let (a, b) = (&comparison.a, &comparison.b);
        IndexEntry {
            workload: comparison.workload.clone(),
            detail: format!("{} against {}", b.name(), a.name()),
            target: if a.broker == b.broker {
                a.broker.clone()
            } else {
                format!("{} and {}", a.broker, b.broker)
            },
            ..IndexEntry::new(ReportKind::Comparison, [comparison.finding.badge()])
        }
        .with_backlog(
            comparison.warnings.iter().find(|warning| warning.contains(DEPENDS_ON_BACKLOG)).cloned(),
        )
    }

    pub(super) fn of_sweep(sweep: &SavedSweep) -> IndexEntry {
        let badge = match sweep.exit_code {
            Some(exit::DATA_CHECK) => ("bad", "DATA CHECK FAILED"),
            _ if !sweep.failures.is_empty() => ("bad", "VALUE FAILED"),
            Some(exit::SLO) => ("bad", "SLO VIOLATED"),
            Some(exit::INVALID) => ("warn", "UNDECIDED"),
            _ => ("plain", "MEASURED"),
        };

        let values: Vec<&str> = sweep.sources.iter().map(|value| value.name.as_str()).collect();
        let brokers: BTreeSet<&str> =
            sweep.sources.iter().filter_map(|value| value.broker.as_deref()).collect();
        IndexEntry {
            detail: format!("{} = {}", sweep.parameter, values.join(", ")),
            target: Vec::from_iter(brokers).join(" and "),
            ..IndexEntry::new(ReportKind::Sweep, [badge])
        }
    }

    pub(super) fn of_versus(versus: &VersusReport) -> IndexEntry {
        let badge = if versus.data_check_failed() {
            ("bad", "DATA CHECK FAILED")
        } else if versus.rows.iter().all(|row| row.not_measured.is_none()) {
            ("plain", "MEASURED")
        } else {
            ("warn", "PARTIAL")
        };
        IndexEntry {
            started_unix_ms: Some(versus.started_unix_ms),
            workload: units::counted(versus.rows.len() as u64, "row"),
            target: versus.names().join(" and "),
            ..IndexEntry::new(ReportKind::Versus, [badge])
        }
    }
}

fn rate_badge(point: &CurvePoint) -> Badge {
    let (class, label) = match point.status() {
        RateStatus::Passed => (if point.invalid { "warn" } else { "good" }, "RATE PASSED"),
        RateStatus::Failed => ("bad", "RATE FAILED"),
        RateStatus::NotAssessed => ("warn", "RATE NOT ASSESSED"),
    };
    Badge { class, label }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn a_comparison_that_lost_records_says_so() {
        let mut versus = crate::versus::sample::document();
        versus.rows.truncate(1);
        versus.rows[0].unpinned[0].verdict = "data_check_failed".to_string();
        assert_eq!(IndexEntry::of_versus(&versus).badges[0].label, "DATA CHECK FAILED");
    }

    #[test]
    fn a_curve_is_listed_with_the_rate_that_its_page_names() {
        let mut curve = CurveDocument::new(&sample::run(7).document);
        curve.points.push(CurvePoint {
            records_per_s: 40.0,
            achieved_records_per_s: 38.0,
            held: true,
            ..CurvePoint::default()
        });
        curve.conclude();
        assert_eq!(IndexEntry::of_curve(&curve).records_per_s, Some(curve.sustainable.records_per_s));
    }
}
