//! The result file of a worker, and the description of workers in a report.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use load::SliceResult;
use report::folder;
use report::run::document::RunReport;
use report::traffic::generator::WorkerFacts;
use serde::{Deserialize, Serialize};

use super::load_spec::LoadSpec;

pub(in crate::bench) const FILE_NAME: &str = "worker.json";

/// The format version of the result file. Increase it when older releases can no longer read the file.
pub(super) const FORMAT: u32 = 1;

/// The report's summary of one worker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::bench) struct WorkerSummary {
    pub(super) facts: WorkerFacts,
    /// The error bound of the worker's clock relative to the common clock.
    pub(super) clock_error_us: Option<f64>,
}

/// Lists `count` workers in `report`. A worker without an entry in `summaries` is marked as lost.
pub(in crate::bench) fn annotate(report: &mut RunReport, summaries: &[WorkerSummary], count: usize) {
    let facts = |index| match summaries.iter().find(|summary| summary.facts.index == index) {
        Some(summary) => summary.facts.clone(),
        None => WorkerFacts { index, lost: true, ..WorkerFacts::default() },
    };
    report.generator.workers = (0..count as u32).map(facts).collect();
    let errors = summaries.iter().map(|summary| summary.clock_error_us);
    report.generator.clock_error_us = pair_error(errors).filter(|_| summaries.len() == count);
}

/// Returns the combined clock error of the worst pair of workers. A latency involves two clocks, which may err in
/// opposite directions.
fn pair_error(errors: impl IntoIterator<Item = Option<f64>>) -> Option<f64> {
    let mut errors = errors.into_iter().collect::<Option<Vec<f64>>>()?;
    errors.sort_by(f64::total_cmp);
    errors.last_chunk().map(|[second, largest]| second + largest)
}

/// The contents of `worker.json`.
#[derive(Serialize, Deserialize)]
pub(in crate::bench) struct WorkerFile {
    pub(super) worker_format: u32,
    pub(super) build: String,
    pub(in crate::bench) run_id: String,
    pub(in crate::bench) load: LoadSpec,
    pub(in crate::bench) summary: WorkerSummary,
    /// The worker's own report, which describes the load and the cluster.
    #[serde(deserialize_with = "report::upgrade::deserialize_run")]
    pub(in crate::bench) report: RunReport,
    pub(in crate::bench) result: SliceResult,
}

impl WorkerFile {
    pub(super) fn write(&self, dir: &Path) -> io::Result<()> {
        folder::write_atomically(&dir.join(FILE_NAME), serde_json::to_vec(self)?)
    }

    fn read(path: &Path) -> anyhow::Result<WorkerFile> {
        #[derive(Deserialize)]
        struct Header {
            worker_format: u32,
            build: String,
        }
        let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let invalid = || format!("{} is not a valid worker result", path.display());
        let Header { worker_format, build } = serde_json::from_slice(&bytes).with_context(invalid)?;
        ensure!(
            worker_format == FORMAT,
            "{} has an unsupported format; merge it with ringlog {build}",
            path.display()
        );
        serde_json::from_slice(&bytes).with_context(invalid)
    }

    fn differences<'a>(&'a self, other: &'a WorkerFile) -> Vec<&'a str> {
        if self.run_id != other.run_id {
            return vec!["the run ID"];
        }
        let mut found = self.load.differences(&other.load);
        found.extend((self.build != other.build).then_some("the ringlog version"));
        found
            .extend((self.result.slice.count != other.result.slice.count).then_some("the number of workers"));
        // All workers of a run have the same start time, so a different one reveals a stale file from an earlier run
        // with the same ID.
        let both_measured = [self, other].iter().all(|file| file.summary.facts.records_per_s > 0.0);
        let same_start = self.report.started_unix_ms == other.report.started_unix_ms;
        found.extend((both_measured && !same_start).then_some("the start time"));
        found
    }
}

/// Reads the results under `paths` in worker order, and verifies that they come from distinct workers of one run.
pub(in crate::bench) fn read_all(paths: &[PathBuf]) -> anyhow::Result<Vec<WorkerFile>> {
    let mut files: Vec<(PathBuf, WorkerFile)> = Vec::new();
    for path in paths.iter().map(|path| find(path)).collect::<anyhow::Result<Vec<_>>>()?.concat() {
        let file = WorkerFile::read(&path)?;
        for (other_path, other) in &files {
            let (a, b, differences) = (other_path.display(), path.display(), other.differences(&file));
            ensure!(
                differences.is_empty(),
                "{a} and {b} are not from the same run: they differ in {}",
                differences.join(", ")
            );
            ensure!(
                other.result.slice != file.result.slice,
                "worker {} appears twice: in {a} and {b}",
                file.result.slice.index
            );
        }
        files.push((path, file));
    }
    files.sort_by_key(|(_, file)| file.result.slice.index);
    Ok(files.into_iter().map(|(_, file)| file).collect())
}

/// Returns `path` if it is a file, and otherwise the result files in that directory and its direct subdirectories. A
/// worker that died early has no result file.
fn find(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if path.is_file() {
        return Ok(vec![path.to_owned()]);
    }
    let mut found = vec![path.join(FILE_NAME)];
    for entry in std::fs::read_dir(path).with_context(|| format!("cannot read {}", path.display()))? {
        let dir = entry?.path();
        if !folder::is_moved_aside(&dir) {
            found.push(dir.join(FILE_NAME));
        }
    }
    found.retain(|file| file.is_file());
    found.sort();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_error_is_that_of_the_worst_pair_or_unknown() {
        assert_eq!(pair_error([Some(30.0), Some(1.0), Some(20.0)]), Some(50.0));
        assert_eq!(pair_error([Some(30.0), None, Some(20.0)]), None);
    }
}
