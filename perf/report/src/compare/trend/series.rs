//! Groups comparable runs into series and assesses each run against the earlier runs of its series.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::detector::{Assessment, ChangeDetector, TrendChange};
use super::history::RunHistory;
use crate::assess::facts::deciding;
use crate::compare::comparability;
use crate::compare::metric::{self, MetricSpec};
use crate::compare::source::caveat;
use crate::judge::{Figure, Reason};
use crate::run::data::Verdict;
use crate::{RunReport, identity};

/// Metrics that are plotted in addition to the default primary metrics, but do not affect the verdict.
const INFORMATIONAL: [&str; 5] = ["throughput", "produce_p50", "produce_p99", "end_to_end_p99", "fetch_p99"];

/// A series counts as superseded once another series of the same workload has this many newer runs. A single newer
/// run may just be the next step of the same job.
const SUPERSEDING_RUNS: usize = 2;

/// The user's choices.
#[derive(Debug, Clone, Default)]
pub struct TrendOptions {
    /// Metrics that determine the verdict; empty for the defaults.
    pub metrics: Vec<String>,
    /// The smallest relative change that counts as a regression or improvement.
    pub threshold: f64,
    /// Group runs by workload name alone.
    pub force: bool,
}

/// The trend report, as printed by `--json`.
#[derive(Debug, Clone, Serialize)]
pub struct TrendDocument {
    /// Version of this document.
    pub schema_version: u32,
    /// Always `trend`.
    pub kind: &'static str,
    /// The smallest relative change that counts as a regression or improvement.
    pub threshold: f64,
    /// The most serious state of any series. An unreadable report counts as a run without a verdict.
    pub status: TrendStatus,
    /// The series, with failing ones first and then the most recently run.
    pub series: Vec<TrendSeries>,
    /// Reports that could not be read.
    pub warnings: Vec<String>,
}

/// The state of a series' latest run, most serious first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TrendStatus {
    /// The run's data check failed.
    DataCheckFailed,
    /// A primary metric regressed.
    Regression,
    /// The run is partial, lacks the primary metrics, or has too few earlier runs to compare with.
    NoVerdict,
    /// No primary metric regressed.
    NoRegression,
}

/// Comparable runs, oldest first.
#[derive(Debug, Clone, Serialize)]
pub struct TrendSeries {
    /// Name of the workload.
    pub workload: String,
    /// The series' heading.
    pub title: String,
    /// The properties that distinguish this series from other series of the same workload.
    pub variant: BTreeMap<String, String>,
    /// The state of the series' latest run.
    pub status: TrendStatus,
    /// The runs. There is at least one.
    pub runs: Vec<TrendRun>,
    /// The primary metrics, and the informational ones that were measured.
    pub metrics: Vec<TrendMetric>,
    /// The report of the latest run, for the page.
    #[serde(skip)]
    pub latest: RunReport,
}

/// One run of a series.
#[derive(Debug, Clone, Serialize)]
pub struct TrendRun {
    /// The run's directory, relative to the one that was searched.
    pub name: String,
    /// The path of the run's directory.
    pub path: String,
    /// Start of the measurement.
    pub started_unix_ms: u64,
    /// Name and version of the broker.
    pub broker: String,
    /// The most serious caveat, such as `invalid` or `partial`.
    pub caveat: Option<&'static str>,
    /// Describes a saturated broker, lagging replicas and a growing journal backlog.
    pub conditions: Option<String>,
}

/// One metric over the runs of a series.
#[derive(Debug, Clone, Serialize)]
pub struct TrendMetric {
    /// The metric's name for `--metric`.
    pub metric: String,
    /// The metric's display name.
    pub label: String,
    /// The unit of the metric's values.
    pub unit: String,
    /// Whether this metric determines the verdict.
    pub primary: bool,
    /// One per run; `None` if the run lacks the metric.
    pub points: Vec<Option<TrendPoint>>,
}

/// One metric of one run.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct TrendPoint {
    /// The measured value.
    pub value: f64,
    /// The comparison with the baseline. `None` without a baseline, and for runs that are partial, failed their
    /// data check or were limited by the load generator.
    pub assessment: Option<Assessment>,
}

impl TrendPoint {
    /// Returns how this value compares with its baseline, if there is a baseline.
    pub fn change(&self) -> Option<TrendChange> {
        self.assessment.map(|assessment| assessment.change)
    }
}

impl TrendMetric {
    /// The point of the latest run.
    pub fn latest(&self) -> Option<TrendPoint> {
        *self.points.last()?
    }
}

impl TrendDocument {
    /// Analyses the runs that were found below `root`.
    pub fn new(root: &Path, history: &RunHistory, options: &TrendOptions) -> Self {
        let mut workloads: BTreeMap<&str, BTreeMap<_, Vec<_>>> = BTreeMap::new();
        for run @ (_, report) in &history.runs {
            let key = if options.force { BTreeMap::new() } else { comparability::series_key(report) };
            workloads.entry(&report.workload).or_default().entry(key).or_default().push(run);
        }
        let mut all = Vec::new();
        for groups in workloads.values() {
            for (key, runs) in groups {
                let mut variant = key.clone();
                variant.retain(|name, value| groups.keys().any(|other| other.get(name) != Some(&*value)));
                all.push(TrendSeries { variant, ..series(root, runs, history, options) });
            }
        }
        all.sort_by_key(|series| (series.status, Reverse(series.runs.last().map(|run| run.started_unix_ms))));
        Self {
            schema_version: 1,
            kind: "trend",
            threshold: options.threshold,
            status: overall_status(&all, history),
            series: all,
            warnings: history.warnings.clone(),
        }
    }

    /// Returns whether the newest run has no verdict although some series in the directory has a baseline. A
    /// directory without any baseline, a superseded series or an old unreadable report does not make this true,
    /// because a nightly job would then fail with nothing to fix.
    pub fn newest_run_is_unassessed(&self) -> bool {
        let newest =
            self.series.iter().max_by_key(|series| series.runs.last().map(|run| run.started_unix_ms));
        let metrics = self.series.iter().flat_map(|series| &series.metrics);
        let has_baseline =
            metrics.flat_map(|metric| &metric.points).flatten().any(|point| point.assessment.is_some());

        // Runs that the generator limits never form a baseline.
        newest.is_some_and(|series| {
            series.status == TrendStatus::NoVerdict
                && (has_baseline || series.latest.facts().has(Reason::GeneratorLimited))
        })
    }
}

/// Returns the most serious status of any series. A superseded series without a verdict is ignored, because it will
/// never get one.
fn overall_status(all: &[TrendSeries], history: &RunHistory) -> TrendStatus {
    let started =
        |series: &TrendSeries, back| series.runs.iter().nth_back(back).map(|run| run.started_unix_ms);
    let is_superseded = |series: &TrendSeries| {
        let mut others = all.iter().filter(|other| other.workload == series.workload);
        others.any(|other| started(other, SUPERSEDING_RUNS - 1) > started(series, 0))
    };
    let counted =
        all.iter().filter(|series| series.status != TrendStatus::NoVerdict || !is_superseded(series));
    let unreadable = (history.unreadable_reports > 0).then_some(TrendStatus::NoVerdict);
    counted.map(|series| series.status).chain(unreadable).min().unwrap_or(TrendStatus::NoVerdict)
}

fn series(
    root: &Path,
    runs: &[&(PathBuf, RunReport)],
    history: &RunHistory,
    options: &TrendOptions,
) -> TrendSeries {
    let reports: Vec<_> = runs.iter().map(|(dir, report)| (dir, metric::report(report))).collect();
    let defaults = deciding(runs.iter().map(|(_, report)| report));
    let chosen = if options.metrics.is_empty() { defaults } else { metric::canonical(&options.metrics) };
    let mut metrics = Vec::new();
    for (name, spec) in metric::including(&chosen) {
        let primary = chosen.contains(&name);
        let measured = || reports.iter().any(|(_, json)| spec.of(json).is_some());
        if primary || (options.metrics.is_empty() && INFORMATIONAL.contains(&name.as_str()) && measured()) {
            let computed = |dir: &PathBuf| history.percentiles.get(dir)?.get(&name).copied();
            let values = reports.iter().map(|(dir, json)| spec.of(json).or_else(|| computed(dir)));
            let points = points(&spec, runs.iter().map(|(_, report)| report).zip(values), options.threshold);
            metrics.push(TrendMetric {
                metric: name,
                label: spec.label.clone(),
                unit: spec.unit.clone(),
                primary,
                points,
            });
        }
    }
    metrics.sort_by_key(|metric| (!metric.primary, metric.unit != "us"));
    let describe = |(dir, report): &(PathBuf, RunReport)| TrendRun {
        name: dir.strip_prefix(root).ok().filter(|_| dir != root).unwrap_or(dir).display().to_string(),
        path: dir.display().to_string(),
        started_unix_ms: report.started_unix_ms,
        broker: report.broker.name.clone(),
        caveat: caveat(&[report]),
        conditions: report
            .saturation()
            .map(|_| "saturated".to_string())
            .into_iter()
            .chain(report.deferred_work())
            .reduce(|a, b| format!("{a}; {b}")),
    };
    let (_, latest) = runs[runs.len() - 1];
    TrendSeries {
        workload: latest.workload.clone(),
        title: identity::title(&latest.workload, &latest.broker),
        variant: BTreeMap::new(),
        status: status(latest, &metrics),
        runs: runs.iter().copied().map(describe).collect(),
        metrics,
        latest: latest.clone(),
    }
}

/// Computes a metric's point for each run. Invalid runs are assessed too, because a regression can itself invalidate
/// a run by making it miss its rate.
fn points<'a>(
    spec: &MetricSpec,
    values: impl Iterator<Item = (&'a RunReport, Option<f64>)>,
    threshold: f64,
) -> Vec<Option<TrendPoint>> {
    let mut detector = ChangeDetector::new(spec.better, threshold);
    let point = |(report, value): (&RunReport, Option<f64>)| {
        let value = value?;
        let figure =
            Figure::of(&report.facts(), &report.measurement(&spec.path, Some(value), spec.scale, None));
        let excluded =
            report.partial || figure.has(Reason::DataCheckFailed) || figure.has(Reason::GeneratorLimited);
        let assessment = if excluded { None } else { detector.observe(value) };

        // A regression is open if the figure's bounds reach the expected range.
        let is_open = |found: &Assessment| {
            found.change == TrendChange::Regression && figure.low <= found.high && figure.high >= found.low
        };
        Some(TrendPoint { value, assessment: assessment.filter(|found| !is_open(found)) })
    };
    values.map(point).collect()
}

fn status(latest: &RunReport, metrics: &[TrendMetric]) -> TrendStatus {
    let changes: Vec<_> =
        metrics.iter().filter(|metric| metric.primary).map(|metric| metric.latest()?.change()).collect();
    if latest.verdict == Verdict::DataCheckFailed {
        TrendStatus::DataCheckFailed
    } else if changes.contains(&Some(TrendChange::Regression)) {
        TrendStatus::Regression
    } else if changes.contains(&None) {
        TrendStatus::NoVerdict
    } else {
        TrendStatus::NoRegression
    }
}
