//! One side of a comparison: a run folder, or a folder of run folders.

use std::io;
use std::path::{Path, PathBuf};

use crate::report::Run;
use crate::report::data::{Interval, LatencySet};
use crate::report::run::{self, ReadRunError};

/// Runs of one side that are read.
pub const RUNS_MAX: usize = 1_000;

/// The runs of one side in order of time, and all their samples merged.
#[derive(Debug, Clone)]
pub struct RunSet {
    /// As the user named it.
    pub path: PathBuf,
    /// What was asked of it, where its runs were made for a comparison.
    pub label: Option<String>,
    /// The runs; at least one. Their intervals are merged in [`RunSet::intervals`] and dropped here.
    pub runs: Vec<Run>,
    /// Their folders.
    pub dirs: Vec<PathBuf>,
    /// Every sample of every run.
    pub latency: LatencySet,
    /// Every sample by time in the run, where the runs were cut alike; else empty.
    pub intervals: Vec<Interval>,
}

/// What keeps a folder from being a side.
#[derive(Debug, thiserror::Error)]
pub enum RunSetError {
    /// A run folder that cannot be read.
    #[error(transparent)]
    Run(#[from] ReadRunError),
    /// The folder cannot be listed.
    #[error("cannot list {}: {source}", path.display())]
    List {
        /// The folder.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// Neither a run nor a folder of runs.
    #[error("{} contains no run: no report.json was found in it or its subdirectories", path.display())]
    NoRun {
        /// The folder.
        path: PathBuf,
    },
    /// More than [`RUNS_MAX`].
    #[error("{} contains {found} runs; the limit is {RUNS_MAX}", path.display())]
    TooMany {
        /// The folder.
        path: PathBuf,
        /// How many.
        found: usize,
    },
}

/// The run folders that `path` names: itself, or those right below it, sorted by name.
pub fn folders(path: &Path) -> Result<Vec<PathBuf>, RunSetError> {
    if run::is_run(path) {
        return Ok(vec![path.to_path_buf()]);
    }
    let failed = |source| RunSetError::List { path: path.to_path_buf(), source };
    let mut found = Vec::new();
    for entry in std::fs::read_dir(path).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let dir = entry.path();
        // A report is staged in a hidden directory while it is written.
        if run::is_run(&dir) && !entry.file_name().as_encoded_bytes().starts_with(b".") {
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

/// Reads the runs that `path` names, in order of time.
///
/// # Errors
/// No run, too many, or one that cannot be read.
pub fn read(path: &Path) -> Result<RunSet, RunSetError> {
    side_of(path, &folders(path)?)
}

/// Reads these run folders as one side.
///
/// # Errors
/// A run that cannot be read.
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

/// Adds a run's intervals where they are cut like those so far; otherwise there is no common time.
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
