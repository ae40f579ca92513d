//! One result in a history: a run, a side of a comparison, or the capacity that a search or curve found.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::detector::{Reading, TrendStatus};
use crate::RunReport;
use crate::assess::facts::deciding;
use crate::assess::judgement::RunProblem;
use crate::compare::comparability;
pub use crate::compare::metric::CAPACITY;
use crate::compare::metric::{self, CAPACITY_PATH, LatencyMetric, MetricSpec};
use crate::compare::source::caveat;
use crate::compare::stats::{self, BetterDirection};
use crate::curve::{CurveDocument, RateStatus, bracket};
use crate::judge::{Figure, LimitVerdict, Reason};
use crate::run::data::LatencySet;

/// Finds a metric of a trend, which is [`CAPACITY`] or any metric of a run.
pub(super) fn lookup(name: &str) -> Option<(String, MetricSpec)> {
    if name != CAPACITY {
        return metric::lookup(name);
    }

    let spec = MetricSpec {
        label: CAPACITY.to_string(),
        unit: "records/s".to_string(),
        better: BetterDirection::Higher,
        path: CAPACITY_PATH.to_string(),
        over: None,
        scale: 1.0,
    };
    Some((CAPACITY.to_string(), spec))
}

/// A run's report, with its histograms if a metric needs them.
pub type SavedRun = (RunReport, Option<LatencySet>);

/// One result, reduced to what a trend needs.
#[derive(Debug, Clone)]
pub struct HistoryEntry {
    pub(super) path: PathBuf,
    pub(super) started_unix_ms: u64,
    /// The report of one of its runs, without time series.
    pub(super) report: RunReport,
    /// What separates this kind of result from others even with `--force`, such as the side of a comparison.
    pub(super) role: Option<(String, String)>,
    /// Whether this is the side of a `versus` that Ringlog was compared with.
    pub(super) is_other_system: bool,
    /// The properties that comparable results share.
    pub(super) setup: BTreeMap<String, String>,
    /// The metrics that decide by default.
    pub(super) deciding: Vec<String>,
    pub(super) readings: BTreeMap<String, Reading>,
    /// A failed data check or an SLO that is not met, with its evidence. Neither needs a baseline.
    pub(super) failure: Option<(TrendStatus, String)>,
    pub(super) caveat: Option<&'static str>,
}

impl HistoryEntry {
    /// A run, or the median of the `runs` of one `side` of a comparison. `metrics` are those that the user chose.
    /// Returns `None` without runs.
    pub fn of_runs(
        path: PathBuf,
        side: Option<String>,
        runs: &[SavedRun],
        metrics: &[String],
    ) -> Option<Self> {
        let reports: Vec<&RunReport> = runs.iter().map(|(report, _)| report).collect();
        let first = *reports.first()?;
        let deciding = deciding(reports.iter().copied());

        let wanted = metric::including(&[metrics, &deciding].concat());
        let of_each_run: Vec<_> = runs.iter().map(|run| readings(run, &wanted)).collect();
        let combined = wanted.into_iter().filter_map(|(name, _)| {
            let reading = median(of_each_run.iter().filter_map(|run| run.get(&name).copied()).collect())?;
            Some((name, reading))
        });

        Some(HistoryEntry {
            path,
            started_unix_ms: first.started_unix_ms,
            report: without_time_series(first.clone()),
            role: side.map(|side| ("side".to_string(), side)),
            is_other_system: false,
            setup: comparability::series_key(first),
            deciding,
            readings: combined.collect(),
            failure: failure(&reports),
            caveat: caveat(&reports),
        })
    }

    /// The capacity that `curve` found. `trial` is the report of any of its runs.
    pub fn of_curve(path: PathBuf, curve: &CurveDocument, trial: RunReport) -> Self {
        let mut setup = comparability::series_key(&trial);
        setup.retain(|name, _| !name.ends_with("records_per_s") && name != "share_of_max");
        setup.insert("trial duration".to_string(), format!("{} s", trial.duration_s));

        let limits = curve.limits();
        let limits = if limits.is_empty() { "none".to_string() } else { limits.join(" and ") };

        // Noise or the load generator may be why the next rate did not pass.
        let (_, next) = bracket(&curve.points);
        let may_be_higher = next.is_some_and(|next| next.status() == RateStatus::NotAssessed);
        let value = curve.sustainable.records_per_s;
        let reading = Reading {
            value,
            best: if may_be_higher { f64::INFINITY } else { value },
            is_usable: !curve.partial
                && !curve.data_check_failed()
                && curve.status() != RateStatus::NotAssessed,
        };

        let failure = if curve.data_check_failed() {
            Some((TrendStatus::DataCheckFailed, "the data check of a trial failed".to_string()))
        } else if curve.exit_code() == text::exit::SLO {
            Some((TrendStatus::SloViolated, format!("no tested rate meets {limits}")))
        } else {
            None
        };
        let lower_bound = curve.is_lower_bound().then_some("lower bound");

        HistoryEntry {
            path,
            started_unix_ms: curve.started_unix_ms,
            report: without_time_series(trial),
            role: Some(("limit".to_string(), limits)),
            is_other_system: false,
            setup,
            deciding: vec![CAPACITY.to_string()],
            readings: BTreeMap::from([(CAPACITY.to_string(), reading)]),
            failure,
            caveat: curve.partial.then_some("partial").or(lower_bound),
        }
    }

    pub(super) fn is_capacity(&self) -> bool {
        self.readings.contains_key(CAPACITY)
    }
}

/// Drops the largest sections of a report, so that thousands of reports fit in memory.
pub(super) fn without_time_series(report: RunReport) -> RunReport {
    RunReport { intervals: Vec::new(), disk: None, ..report }
}

/// An invalid run is usable, because a regression can itself invalidate a run by making it miss its rate.
fn readings((report, latency): &SavedRun, metrics: &[(String, MetricSpec)]) -> BTreeMap<String, Reading> {
    let json = metric::report(report);
    let facts = report.facts();

    let reading = |(name, spec): &(String, MetricSpec)| {
        let value = spec.of(&json).or_else(|| LatencyMetric::parse(name)?.value(latency.as_ref()?))?;
        let figure =
            Figure::of(&facts, &report.measurement(&spec.path, Some(value), spec.scale, latency.as_ref()));

        let best = if spec.better == BetterDirection::Higher { figure.high } else { figure.low };
        let is_excluded =
            report.partial || figure.has(Reason::DataCheckFailed) || figure.has(Reason::GeneratorLimited);
        Some((name.clone(), Reading { value, best, is_usable: !is_excluded }))
    };
    metrics.iter().filter_map(reading).collect()
}

fn median(mut readings: Vec<Reading>) -> Option<Reading> {
    let is_usable = readings.iter().any(|reading| reading.is_usable);
    readings.retain(|reading| reading.is_usable == is_usable);

    Some(Reading {
        value: stats::median(readings.iter().map(|reading| reading.value))?,
        best: stats::median(readings.iter().map(|reading| reading.best))?,
        is_usable,
    })
}

fn failure(reports: &[&RunReport]) -> Option<(TrendStatus, String)> {
    let evidence =
        |problem| reports.iter().find_map(|report| report.judgement().evidence(problem).map(str::to_string));
    if let Some(evidence) = evidence(RunProblem::DataCheckFailed) {
        return Some((TrendStatus::DataCheckFailed, evidence));
    }

    let unmet = [RunProblem::SloViolated, RunProblem::SloNotAssessed, RunProblem::Partial];
    let unmet = || unmet.into_iter().find_map(&evidence).unwrap_or_else(|| "an SLO was not met".to_string());
    match LimitVerdict::of_runs(reports.iter().map(|report| report.slos_verdict())) {
        LimitVerdict::Met => None,
        LimitVerdict::Open => Some((TrendStatus::Undecided, format!("an SLO is undecided: {}", unmet()))),
        LimitVerdict::Unmet => Some((TrendStatus::SloViolated, unmet())),
    }
}
