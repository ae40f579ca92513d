//! Finds the runs below a directory. Histograms are read only for percentiles that `report.json` lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use crate::compare::metric::LatencyMetric;
use crate::run::data::SCHEMA_VERSION;
use crate::run::{self, is_run};
use crate::upgrade;
use crate::{RunReport, folder};

/// The maximum search depth, which is enough for layouts such as `BRANCH/DATE/WORKLOAD/RUN`. It also ends symbolic
/// link cycles.
const DEPTH_MAX: usize = 4;
/// The maximum number of runs. It bounds memory, because all reports are held at once.
const RUNS_MAX: usize = 20_000;
const REPORT_BYTES_MAX: u64 = 64 << 20;

/// The runs of a directory.
#[derive(Debug, Default)]
pub struct RunHistory {
    /// Each run's directory and report, oldest first.
    pub runs: Vec<(PathBuf, RunReport)>,
    /// Warnings about inputs that could not be read.
    pub warnings: Vec<String>,
    /// How many of the warnings are about a `report.json`.
    pub unreadable_reports: usize,
    /// The results of [`RunHistory::read_percentiles`], by run directory and metric name.
    pub percentiles: BTreeMap<PathBuf, BTreeMap<String, f64>>,
}

impl RunHistory {
    /// Reads all reports below `dir`.
    ///
    /// # Errors
    /// The directory has no readable run, or too many.
    pub fn read(dir: &Path) -> anyhow::Result<Self> {
        let mut history = Self::default();
        history.visit(dir, 0, &mut BTreeSet::new())?;
        let reason = history
            .warnings
            .first()
            .map_or("no report.json was found in it or its subdirectories", String::as_str);
        ensure!(!history.runs.is_empty(), "{} contains no run: {reason}", dir.display());
        ensure!(history.runs.len() <= RUNS_MAX, "{} contains more than {RUNS_MAX} runs", dir.display());
        history.runs.sort_by_key(|(_, report)| report.started_unix_ms);
        Ok(history)
    }

    /// Reads each run's histograms to compute the percentiles in `metrics` that `report.json` lacks.
    pub fn read_percentiles(&mut self, metrics: &[String]) {
        let latencies = metrics.iter().filter_map(|name| LatencyMetric::parse(name));
        let wanted: Vec<_> = latencies.filter(|metric| !metric.is_stored()).collect();
        let Some(first) = wanted.first() else { return };
        for (dir, _) in &self.runs {
            match run::read(dir) {
                Ok(run) => {
                    let value = |metric: &LatencyMetric| Some((metric.name(), metric.value(&run.latency)?));
                    self.percentiles.insert(dir.clone(), wanted.iter().filter_map(value).collect());
                }
                Err(error) => self.warnings.push(format!("{} needs histograms: {error}", first.name())),
            }
        }
    }

    /// Searches a directory for runs. `seen` keeps a link such as `latest` from counting a run twice.
    fn visit(&mut self, dir: &Path, depth: usize, seen: &mut BTreeSet<PathBuf>) -> anyhow::Result<()> {
        let failed = || format!("cannot list {}", dir.display());
        if depth > DEPTH_MAX
            || self.runs.len() > RUNS_MAX
            || !seen.insert(dir.canonicalize().with_context(failed)?)
        {
            return Ok(());
        }
        if is_run(dir) {
            self.runs.push((dir.to_path_buf(), read_report(&folder::current(dir, "report.json"))?));
            return Ok(());
        }
        let entries =
            fs::read_dir(dir).and_then(Iterator::collect::<Result<Vec<_>, _>>).with_context(failed)?;
        let visible = entries.iter().filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
        let mut children: Vec<PathBuf> =
            visible.map(fs::DirEntry::path).filter(|path| path.is_dir()).collect();
        children.sort_by_cached_key(|path| (path.is_symlink(), path.clone()));
        for child in children {
            if let Err(error) = self.visit(&child, depth + 1, seen) {
                self.unreadable_reports += usize::from(is_run(&child));
                self.warnings.push(format!("{error:#} (skipped)"));
            }
        }
        Ok(())
    }
}

/// Reads a `report.json` without its time series.
pub(crate) fn read_report(path: &Path) -> anyhow::Result<RunReport> {
    let report = upgrade::parse_run(text::input::read(path, REPORT_BYTES_MAX)?.as_bytes())
        .with_context(|| format!("{} is not a Ringlog report", path.display()))?;
    ensure!(
        report.schema_version == SCHEMA_VERSION,
        "{} has unsupported schema version {}",
        path.display(),
        report.schema_version
    );
    Ok(RunReport { intervals: Vec::new(), disk: None, ..report })
}
