//! Groups comparable results into series, and judges each result against the earlier ones of its series.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;

use serde::Serialize;

use super::detector::{Detector, TrendPoint, TrendStatus};
use super::entry::{self, CAPACITY, HistoryEntry};
use super::history::RunHistory;
use crate::compare::threshold::Thresholds;
use crate::{RunReport, identity};

/// A series counts as superseded once another series of the same workload has this many newer runs. A single newer
/// run may just be the next step of the same job.
const SUPERSEDING_RUNS: usize = 2;

/// The length of an abbreviated commit hash, as in Git.
const SHORT_HASH: usize = 7;

/// The user's choices.
#[derive(Debug, Clone, Default)]
pub struct TrendOptions {
    /// Metrics that determine the verdict; empty for the defaults.
    pub metrics: Vec<String>,
    /// The losses that matter.
    pub thresholds: Thresholds,
    /// The commits or directories of the runs whose losses are intended.
    pub accepted: Vec<String>,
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
    /// The most serious state of any series that is not informational.
    pub status: TrendStatus,
    /// The series, with failing ones first and then the most recently run. Informational ones come last.
    pub series: Vec<TrendSeries>,
    /// Results that could not be read, and values of `--accept` that name no run.
    pub warnings: Vec<String>,
}

/// Comparable results, oldest first.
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
    /// Whether the series is without a verdict and no longer runs, so that it does not count.
    pub superseded: bool,
    /// Whether the series is the other system of a `versus`, which counts only if its data check failed.
    pub informational: bool,
    /// The evidence, if a data check or an SLO of the latest run determines the state.
    pub failure: Option<String>,
    /// The runs. There is at least one.
    pub runs: Vec<TrendRun>,
    /// The metrics. There is at least one, and the first has the most serious state.
    pub metrics: Vec<TrendMetric>,
    /// The report of the latest run, for the page.
    #[serde(skip)]
    pub latest: RunReport,
}

/// One run, side of a comparison or search.
#[derive(Debug, Clone, Serialize)]
pub struct TrendRun {
    /// The run's abbreviated commit, or else its `directory`.
    pub name: String,
    /// The run's directory, relative to the one that was searched.
    pub directory: String,
    /// The path of the run's directory.
    pub path: String,
    /// The values of `--label`, by name.
    pub labels: BTreeMap<String, String>,
    /// Start of the measurement.
    pub started_unix_ms: u64,
    /// Name and version of the broker.
    pub broker: String,
    /// The most serious caveat, such as `invalid` or `partial`.
    pub caveat: Option<&'static str>,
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
    /// The largest acceptable loss, as a fraction of the baseline.
    pub threshold: f64,
    /// One for each run.
    pub points: Vec<TrendPoint>,
}

impl TrendRun {
    fn new(root: &Path, entry: &HistoryEntry) -> Self {
        let relative = entry.path.strip_prefix(root).ok().filter(|_| entry.path != root);
        let directory = relative.unwrap_or(&entry.path).display().to_string();
        let labels = entry.report.labels.clone();

        TrendRun {
            name: labels.get("commit").map_or(directory.as_str(), |commit| abbreviated(commit)).to_string(),
            directory,
            path: entry.path.display().to_string(),
            labels,
            started_unix_ms: entry.started_unix_ms,
            broker: entry.report.broker.name.clone(),
            caveat: entry.caveat,
        }
    }

    /// Whether the run has a commit for its name.
    pub fn has_commit(&self) -> bool {
        self.labels.contains_key("commit")
    }

    fn is_named(&self, name: &str) -> bool {
        let is_commit = |commit: &String| name.len() >= SHORT_HASH && commit.starts_with(name);
        self.name == name
            || Path::new(name) == Path::new(&self.directory)
            || Path::new(name) == Path::new(&self.path)
            || self.labels.get("commit").is_some_and(is_commit)
    }
}

/// Shortens a full commit hash, but not a tag or a build number.
fn abbreviated(commit: &str) -> &str {
    let is_hash = commit.len() >= 40 && commit.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_hash { &commit[..SHORT_HASH] } else { commit }
}

impl TrendMetric {
    /// The point of the latest run.
    pub fn latest(&self) -> TrendPoint {
        self.points[self.points.len() - 1]
    }

    /// The index of the run with which the open regression began, if there is one.
    pub fn regressed_since(&self) -> Option<usize> {
        let open =
            self.points.iter().rev().take_while(|point| point.status == TrendStatus::Regression).count();
        (open > 0).then(|| self.points.len() - open)
    }
}

impl TrendSeries {
    /// The latest run.
    pub fn latest_run(&self) -> &TrendRun {
        &self.runs[self.runs.len() - 1]
    }

    /// The value of `--accept` for the run at `index`. A commit stands for its first run.
    pub fn name_to_accept(&self, index: usize) -> &str {
        let run = &self.runs[index];
        if self.runs[..index].iter().any(|earlier| earlier.name == run.name) {
            &run.directory
        } else {
            &run.name
        }
    }

    /// Returns `None` if the series can have none of the chosen metrics.
    fn new(root: &Path, entries: &[&HistoryEntry], options: &TrendOptions) -> Option<Self> {
        let latest = *entries.last()?;
        let runs: Vec<TrendRun> = entries.iter().map(|entry| TrendRun::new(root, entry)).collect();
        let first_named = |name: &String| runs.iter().position(|run| run.is_named(name));
        let accepted: Vec<usize> = options.accepted.iter().filter_map(first_named).collect();

        let mut metrics: Vec<TrendMetric> = Vec::new();
        for (name, spec) in metric_names(entries, options).iter().filter_map(|name| entry::lookup(name)) {
            if metrics.iter().any(|metric| metric.metric == name) {
                continue;
            }

            let threshold = options.thresholds.of(&spec.path);
            let mut detector = Detector::new(spec.better, threshold);
            let readings = entries.iter().map(|entry| entry.readings.get(&name).copied()).enumerate();
            let points =
                readings.map(|(run, reading)| detector.observe(reading, accepted.contains(&run))).collect();
            metrics.push(TrendMetric { metric: name, label: spec.label, unit: spec.unit, threshold, points });
        }
        // Among metrics that pass, the load's first one answers the question.
        metrics.sort_by_key(|metric| metric.latest().status.min(TrendStatus::Pass));

        let status = metrics.first()?.latest().status;
        let failure = latest.failure.clone().filter(|(failed, _)| *failed <= status);
        let status = failure.as_ref().map_or(status, |(failed, _)| *failed);

        Some(TrendSeries {
            workload: latest.report.workload.clone(),
            title: identity::title(&latest.report.workload, &latest.report.broker),
            variant: BTreeMap::new(),
            status,
            superseded: false,
            informational: latest.is_other_system && status != TrendStatus::DataCheckFailed,
            failure: failure.map(|(_, evidence)| evidence),
            runs,
            metrics,
            latest: latest.report.clone(),
        })
    }

    /// A series that no longer runs will never get a verdict.
    fn is_superseded(&self, all: &[TrendSeries]) -> bool {
        let started = |series: &Self, back| series.runs.iter().nth_back(back).map(|run| run.started_unix_ms);
        let mut others = all.iter().filter(|other| other.workload == self.workload);

        matches!(self.status, TrendStatus::Undecided | TrendStatus::NoBaseline)
            && others.any(|other| started(other, SUPERSEDING_RUNS - 1) > started(self, 0))
    }
}

/// Returns the chosen metrics that these entries can have. The defaults are those of most entries, so that one odd run
/// does not change them. They also keep a series that fails whatever its metrics show from being left out.
fn metric_names(entries: &[&HistoryEntry], options: &TrendOptions) -> Vec<String> {
    let applies = |name: &&String| (*name == CAPACITY) == entries[0].is_capacity();
    let chosen: Vec<String> = options.metrics.iter().filter(applies).cloned().collect();
    let has_failed = entries.last().is_some_and(|latest| latest.failure.is_some());
    let uses_defaults = options.metrics.is_empty() || (chosen.is_empty() && has_failed);
    if !uses_defaults {
        return chosen;
    }

    let mut counts = BTreeMap::<&[String], usize>::new();
    for entry in entries {
        *counts.entry(&entry.deciding[..]).or_default() += 1;
    }
    let most_usual = entries.iter().rev().max_by_key(|entry| counts[&entry.deciding[..]]);
    most_usual.map(|entry| entry.deciding.clone()).unwrap_or_default()
}

impl TrendDocument {
    /// Analyses the results that were found below `root`.
    pub fn new(root: &Path, history: &RunHistory, options: &TrendOptions) -> Self {
        let mut all = all_series(root, history, options);
        for index in 0..all.len() {
            all[index].superseded = all[index].is_superseded(&all);
        }
        all.sort_by_key(|series| {
            (
                series.informational,
                series.superseded,
                series.status,
                Reverse(series.latest_run().started_unix_ms),
            )
        });

        let mut warnings = history.warnings.clone();
        for name in &options.accepted {
            if !all.iter().flat_map(|series| &series.runs).any(|run| run.is_named(name)) {
                warnings.push(format!("--accept {name} names no run"));
            }
        }

        // An unreadable result matters only while it may be the latest.
        let newest_unix_ms = history.entries.last().map(|entry| entry.started_unix_ms);
        let unreadable = (history.unreadable_unix_ms > newest_unix_ms).then_some(TrendStatus::Undecided);
        let worst = all.first().filter(|series| !series.informational);
        let status = worst.map(|series| series.status).into_iter().chain(unreadable).min();

        Self {
            schema_version: 2,
            kind: "trend",
            status: status.unwrap_or(TrendStatus::Undecided),
            series: all,
            warnings,
        }
    }
}

fn all_series(root: &Path, history: &RunHistory, options: &TrendOptions) -> Vec<TrendSeries> {
    let mut groups: BTreeMap<_, BTreeMap<_, Vec<&HistoryEntry>>> = BTreeMap::new();
    for entry in &history.entries {
        let setup = if options.force { BTreeMap::new() } else { entry.setup.clone() };
        groups
            .entry((&entry.report.workload, &entry.role))
            .or_default()
            .entry(setup)
            .or_default()
            .push(entry);
    }

    let mut all = Vec::new();
    for ((_, role), setups) in &groups {
        for (setup, entries) in setups {
            let mut variant = setup.clone();
            variant.retain(|name, value| setups.keys().any(|other| other.get(name) != Some(&*value)));
            variant.extend(role.iter().cloned());
            all.extend(
                TrendSeries::new(root, entries, options).map(|series| TrendSeries { variant, ..series }),
            );
        }
    }
    all
}
