//! The files that an experiment leaves in its output directory.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::Deserialize;
use serde_json::Value;

use crate::compare::overlay::{FailedValue, source_id};
use crate::default_dirs;
use crate::report::{folder, terminal};

const DOCUMENTS: [&str; 4] = ["comparison.json", "sweep.json", "curve.json", "index.html"];

/// The directory with the runs of a comparison's variant.
pub(crate) fn variant_dir(out: &Path, index: usize) -> PathBuf {
    out.join(source_id(index).to_lowercase())
}

/// The parts of `sweep.json` that other commands read.
#[derive(Debug, Deserialize)]
pub(crate) struct SavedSweep {
    pub(crate) parameter: String,
    #[serde(default)]
    pub(crate) metrics: Vec<String>,
    pub(crate) sources: Vec<SavedValue>,
    #[serde(default)]
    pub(crate) failures: Vec<FailedValue>,
    pub(crate) exit_code: Option<u8>,
}

/// A value that has runs.
#[derive(Debug, Deserialize)]
pub(crate) struct SavedValue {
    pub(crate) name: String,
    path: PathBuf,
    pub(crate) broker: Option<String>,
}

impl SavedValue {
    /// The directory of the value's runs, even if the sweep was moved to `out`.
    pub(crate) fn dir(&self, out: &Path) -> PathBuf {
        out.join(self.path.file_name().unwrap_or_default())
    }
}

/// Returns the sweep in `out`, if there is one.
pub(crate) fn sweep(out: &Path) -> Option<SavedSweep> {
    let sweep: SavedSweep = serde_json::from_value(read_json(&out.join("sweep.json"))?).ok()?;
    (!sweep.sources.is_empty()).then_some(sweep)
}

/// Moves an earlier experiment to a new subdirectory of `out`, so that its results are neither overwritten nor taken
/// for new ones. It keeps its layout, so its links still work. `variants` are the new experiment's directories.
pub(crate) fn move_earlier<'a>(out: &Path, variants: impl Iterator<Item = &'a Path>) -> anyhow::Result<()> {
    let sides = if folder::has_document(out, "comparison.json") { 2 } else { 0 };
    let count = sweep(out).map_or(sides, |sweep| sweep.sources.len() + sweep.failures.len());
    let mut parents: BTreeSet<PathBuf> = variants.map(Path::to_path_buf).collect();
    parents.extend((0..count).map(|index| variant_dir(out, index)).chain([out.to_path_buf()]));

    let documents =
        DOCUMENTS.into_iter().filter(|name| folder::has_document(out, name)).map(|name| out.join(name));
    let earlier: Vec<PathBuf> = documents.chain(parents.iter().flat_map(|dir| variant_files(dir))).collect();
    if earlier.is_empty() {
        return Ok(());
    }

    let target = default_dirs::create_unique_dir(&out.join("earlier"))
        .with_context(|| format!("cannot create a directory in {}", out.display()))?;
    for from in earlier {
        let to = target.join(from.strip_prefix(out)?);
        fs::create_dir_all(to.parent().unwrap_or(&target))
            .and_then(|()| fs::rename(&from, &to))
            .with_context(|| format!("cannot move {} to {}", from.display(), to.display()))?;
    }
    terminal::note(&format!("note    earlier results were moved to {}", target.display()));
    Ok(())
}

/// Returns the runs, broker logs and profile in a variant's directory, but not the user's files with such names.
fn variant_files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let (runs, mut files): (Vec<PathBuf>, Vec<PathBuf>) = entries.partition(|path| is_experiment_run(path));

    // The manifest does not list the logs of brokers on SSH hosts.
    let report = runs.first().and_then(|run| read_json(&folder::current(run, "report.json")));
    let has_remote_logs = report.is_some_and(|report| {
        report["command_line"].as_str().is_some_and(|line| line.contains("--broker-hosts"))
    });

    files.retain(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_claimed = || folder::is_claimed(dir, &name).unwrap_or(!runs.is_empty());
        if is_broker_log(&name) {
            has_remote_logs || is_claimed()
        } else {
            name == "perf.data" && is_claimed()
        }
    });
    files.extend(runs);
    files
}

fn is_broker_log(name: &str) -> bool {
    let id = name.strip_prefix("broker-").and_then(|rest| rest.strip_suffix(".log"));
    name == "broker.log" || id.is_some_and(|id| id.parse::<u16>().is_ok())
}

/// An experiment appends the directory's name to a run's ID, unlike a plain run that the user saved under a number.
fn is_experiment_run(dir: &Path) -> bool {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    (name == "maximum" || name.bytes().all(|byte| byte.is_ascii_digit()))
        && read_json(&folder::current(dir, "report.json")).is_some_and(|report| {
            report["run_id"].as_str().is_some_and(|id| id.ends_with(&format!("-{name}")))
        })
}

fn read_json(path: &Path) -> Option<Value> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_benchmarks_own_logs_and_profile_move_with_its_runs() {
        let names = ["broker.log", "broker-2.log", "perf.data", "broker-notes.log"];
        for (target, claimed, moved) in
            [("--nodes 3", 3, 3), ("--broker-hosts a,b", 0, 2), ("--brokers a:1", 0, 0)]
        {
            let dir = tempfile::tempdir().unwrap();
            let out = dir.path();
            let report = serde_json::json!({ "run_id": "x-01", "command_line": target });
            fs::create_dir(out.join("01")).unwrap();
            fs::write(out.join("01/report.json"), report.to_string()).unwrap();
            folder::claim(out, "latency.hlog").unwrap();
            for (index, name) in names.into_iter().enumerate() {
                let path = if index < claimed { folder::claim(out, name).unwrap() } else { out.join(name) };
                fs::write(path, name).unwrap();
            }

            move_earlier(out, std::iter::empty()).unwrap();

            for (index, name) in names.into_iter().enumerate() {
                assert_eq!(out.join("earlier").join(name).exists(), index < moved, "{target}: {name}");
            }
        }
    }
}
