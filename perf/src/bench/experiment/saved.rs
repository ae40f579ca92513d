//! The files that a run or an experiment leaves in its output directory.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use report::compare::overlay::source_id;
use report::compare::saved_sweep;
use report::folder;
use serde_json::Value;

use crate::bench::distributed::results;

/// The main document of each kind of result, except that of `versus`, which resumes.
const DOCUMENTS: [&str; 4] = ["report.json", "comparison.json", "sweep.json", "curve.json"];

/// The directory with the runs of a comparison's variant.
pub(crate) fn variant_dir(out: &Path, index: usize) -> PathBuf {
    out.join(source_id(index).to_lowercase())
}

/// Returns whether `out` has the results of any command but `versus`.
pub(crate) fn has_results(out: &Path) -> bool {
    DOCUMENTS.into_iter().any(|name| folder::has_document(out, name))
}

/// Moves an earlier run or experiment to a new subdirectory of `out`, so that its results are neither overwritten nor
/// taken for new ones. `variants` are the new experiment's directories.
pub(crate) fn move_earlier<'a>(out: &Path, variants: impl Iterator<Item = &'a Path>) -> anyhow::Result<()> {
    folder::move_aside(out, &earlier_files(out, variants)?)
}

/// Returns the files and directories that [`move_earlier`] moves.
pub(crate) fn earlier_files<'a>(
    out: &Path,
    variants: impl Iterator<Item = &'a Path>,
) -> anyhow::Result<Vec<PathBuf>> {
    folder::move_committed_files(out)
        .with_context(|| format!("cannot complete the report in {}", out.display()))?;

    let sides = if folder::has_document(out, "comparison.json") { 2 } else { 0 };
    let count = saved_sweep::read(out).map_or(sides, |sweep| sweep.sources.len() + sweep.failures.len());
    let mut parents: BTreeSet<PathBuf> = variants.map(Path::to_path_buf).collect();
    parents.extend((0..count).map(|index| variant_dir(out, index)).chain([out.to_path_buf()]));

    let documents =
        DOCUMENTS.into_iter().chain(["index.html"]).filter(|name| folder::has_document(out, name));
    let documents = documents.map(|name| out.join(name));
    Ok(documents.chain(parents.iter().flat_map(|dir| variant_files(dir))).collect())
}

/// Returns the runs, histograms, logs and profile in a variant's directory, but not the user's files with such names.
fn variant_files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let (runs, mut files): (Vec<PathBuf>, Vec<PathBuf>) = entries.partition(|path| is_experiment_run(path));

    // The manifest does not list the logs of brokers on SSH hosts.
    let report = read_json(&folder::current(runs.first().map_or(dir, PathBuf::as_path), "report.json"));
    let command_line = report.as_ref().and_then(|report| report["command_line"].as_str());
    let has_remote_logs = command_line.is_some_and(|line| line.contains("--broker-hosts"));
    let is_single_run = folder::has_document(dir, "report.json");

    files.retain(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_claimed = |without_manifest| folder::is_claimed(dir, &name).unwrap_or(without_manifest);
        if is_broker_log(&name) {
            has_remote_logs || is_claimed(is_single_run || !runs.is_empty())
        } else if name == "perf.data" {
            is_claimed(is_single_run || !runs.is_empty())
        } else {
            is_file_of_single_run(&name) && is_claimed(is_single_run)
        }
    });
    files.extend(runs);
    files
}

fn is_file_of_single_run(name: &str) -> bool {
    let is_command_log = name.starts_with("command-") && name.ends_with(".log");
    is_command_log || name.ends_with(".hgrm") || name == "latency.hlog" || name == results::FILE_NAME
}

fn is_broker_log(name: &str) -> bool {
    let id = name.strip_prefix("broker-").and_then(|rest| rest.strip_suffix(".log"));
    name == "broker.log" || id.is_some_and(|id| id.parse::<u16>().is_ok())
}

/// An experiment appends the directory's name to a run's ID, unlike a plain run that the user saved under a number.
fn is_experiment_run(dir: &Path) -> bool {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let number = name.strip_prefix("one-replica-").unwrap_or(&name);

    // The user chooses the run ID of a worker.
    (name == "maximum" || number.bytes().all(|byte| byte.is_ascii_digit()))
        && !dir.join(results::FILE_NAME).exists()
        && read_json(&folder::current(dir, "report.json")).is_some_and(|report| {
            report["run_id"].as_str().is_some_and(|id| id.ends_with(&format!("-{name}")))
        })
}

fn read_json(path: &Path) -> Option<Value> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use report::compare::runs;
    use report::run;
    use report::sample::distributed;

    use super::*;

    #[test]
    fn a_single_run_moves_whole_and_is_not_taken_for_a_run_of_the_next_experiment() {
        let dir = tempfile::tempdir().unwrap();
        let out = dir.path();
        let mut baseline = distributed::run(8);
        baseline.document.run_id = "x-one-replica-1".to_owned();
        fs::write(out.join("mine.hgrm"), "the user's").unwrap();

        for name in ["earlier", "earlier.2"] {
            render::save::run(&distributed::run(7), out).unwrap();
            render::save::run(&baseline, &out.join("one-replica-1")).unwrap();
            move_earlier(out, std::iter::empty()).unwrap();

            run::read(&out.join(name)).unwrap();
            run::read(&out.join(name).join("one-replica-1")).unwrap();
        }
        assert!(out.join("mine.hgrm").exists() && !out.join("produce.response.hgrm").exists());

        render::save::run(&baseline, &out.join("01")).unwrap();
        assert_eq!(runs::folders(out).unwrap(), [out.join("01")]);
    }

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
