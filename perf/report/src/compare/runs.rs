//! Reads one side of a comparison from a run directory, or from a directory of run directories.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use text::units;

use crate::assess::judgement::RunProblem;
use crate::judge::LimitVerdict;
use crate::run::data::{Interval, LatencySet};
use crate::run::{self, ReadRunError};
use crate::{Run, RunReport, folder};

/// Maximum number of runs per side.
pub const RUNS_MAX: usize = 1_000;

/// The runs of one side in chronological order, with their merged samples.
#[derive(Debug, Clone)]
pub struct RunSet {
    /// The path that the user gave.
    pub path: PathBuf,
    /// The settings that this side overrides, if its runs were made for a comparison.
    pub label: Option<String>,
    /// The runs, of which there is at least one. Each run's own `intervals` is empty, because they are merged into
    /// [`RunSet::intervals`].
    pub runs: Vec<Run>,
    /// The directory of each run.
    pub dirs: Vec<PathBuf>,
    /// The merged latency histograms of all runs.
    pub latency: LatencySet,
    /// The runs' samples merged per interval. Empty if their interval boundaries differ.
    pub intervals: Vec<Interval>,
}

impl RunSet {
    /// Returns each problem of these runs, with the number of runs that have it and the evidence of the last one.
    pub(crate) fn problems(&self) -> BTreeMap<RunProblem, (usize, String)> {
        let mut found = BTreeMap::<_, (usize, String)>::new();
        for (problem, evidence) in self.runs.iter().flat_map(|run| run.document.judgement().problems) {
            let entry = found.entry(problem).or_default();
            *entry = (entry.0 + 1, evidence);
        }
        found
    }

    /// Returns the evidence for `problem` if at least half of the runs have it. As in a search, an outlier does not
    /// decide.
    pub(crate) fn usual(&self, problem: RunProblem) -> Option<String> {
        let (count, evidence) = self.problems().remove(&problem)?;
        (2 * count >= self.runs.len()).then_some(evidence)
    }

    /// The verdict on the SLOs of these runs.
    pub fn slos_verdict(&self) -> LimitVerdict {
        let limited = self.runs.iter().map(|run| &run.document).filter(|report| !report.slo.is_empty());
        LimitVerdict::of_runs(limited.map(RunReport::slos_verdict))
    }
}

/// Returns one caveat for each kind of problem in the named sets. It counts the affected runs and quotes the last.
pub fn caveats<'a>(sets: impl IntoIterator<Item = (&'a str, &'a RunSet)>) -> Vec<String> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for (name, set) in sets {
        for (problem, (count, evidence)) in set.problems() {
            let count = format!("{name} in {count} of {}", units::counted(set.runs.len() as u64, "run"));
            found.entry(problem).or_default().push((name, count, evidence));
        }
    }

    let caveat = |affected: Vec<(&str, String, String)>| {
        let (name, _, quoted) = affected.last()?;
        let counts: Vec<&str> = affected.iter().map(|(_, count, _)| count.as_str()).collect();
        let is_common = affected.iter().all(|(.., evidence)| evidence == quoted);
        let source = if is_common { String::new() } else { format!("; for example, in {name}") };
        Some(format!("{}{source}: {quoted}", counts.join(", ")))
    };
    found.into_values().filter_map(caveat).collect()
}

/// An error in reading a set of runs.
#[derive(Debug, thiserror::Error)]
pub enum RunSetError {
    /// A run directory cannot be read.
    #[error(transparent)]
    Run(#[from] ReadRunError),
    /// The directory cannot be listed.
    #[error("cannot list {}: {source}", path.display())]
    List {
        /// The directory's path.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The directory is not a run and contains no runs.
    #[error("{} contains no run: no report.json was found in it or its subdirectories", path.display())]
    NoRun {
        /// The directory's path.
        path: PathBuf,
    },
    /// The directory contains more than [`RUNS_MAX`] runs.
    #[error("{} contains {found} runs; the limit is {RUNS_MAX}", path.display())]
    TooMany {
        /// The directory's path.
        path: PathBuf,
        /// The number of runs found.
        found: usize,
    },
}

/// Returns `path` if it is a run directory, and otherwise the run directories directly inside it, sorted by name.
pub fn folders(path: &Path) -> Result<Vec<PathBuf>, RunSetError> {
    if run::is_run(path) {
        return Ok(vec![path.to_path_buf()]);
    }
    let failed = |source| RunSetError::List { path: path.to_path_buf(), source };
    let mut found = Vec::new();
    for entry in std::fs::read_dir(path).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let dir = entry.path();
        // Skip hidden directories, because they hold reports that are still being written.
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        if run::is_run(&dir) && !is_hidden && !folder::is_moved_aside(&dir) {
            found.push(dir);
        }
    }
    found.sort();
    match found.len() {
        0 => Err(RunSetError::NoRun { path: path.to_path_buf() }),
        1..=RUNS_MAX => Ok(found),
        found => Err(RunSetError::TooMany { path: path.to_path_buf(), found }),
    }
}

/// Reads the runs at `path` in chronological order.
///
/// # Errors
/// If there are no runs or too many, or a run cannot be read.
pub fn read(path: &Path) -> Result<RunSet, RunSetError> {
    side_of(path, &folders(path)?)
}

/// Reads the given run directories as one side.
///
/// # Errors
/// If a run cannot be read.
pub fn side_of(path: &Path, folders: &[PathBuf]) -> Result<RunSet, RunSetError> {
    let mut side = RunSet {
        path: path.to_path_buf(),
        label: None,
        runs: Vec::new(),
        dirs: Vec::new(),
        latency: LatencySet::default(),
        intervals: Vec::new(),
    };
    let mut runs = Vec::with_capacity(folders.len());
    for (index, dir) in folders.iter().enumerate() {
        let mut run = run::read(dir)?;
        side.latency.add(&run.latency);
        merge(&mut side.intervals, std::mem::take(&mut run.intervals), index == 0);
        runs.push((run, dir.clone()));
    }
    runs.sort_by_key(|(run, _)| run.document.started_unix_ms);
    (side.runs, side.dirs) = runs.into_iter().unzip();
    Ok(side)
}

/// Merges a run's intervals into `into`. If their boundaries differ, there is no common timeline and the result is
/// empty.
fn merge(into: &mut Vec<Interval>, run: Vec<Interval>, first: bool) {
    if first {
        *into = run;
        return;
    }
    let common = into.len().min(run.len());
    let alike = into.iter().zip(&run).all(|(a, b)| a.start == b.start);
    if !alike {
        into.clear();
        return;
    }
    into.truncate(common);
    for (sum, interval) in into.iter_mut().zip(&run) {
        sum.add(interval);
    }
}
