//! The files that an experiment leaves in its output directory.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde_json::Value;

use crate::compare::overlay::source_id;
use crate::default_dirs;
use crate::report::{folder, terminal};

const DOCUMENTS: [&str; 4] = ["comparison.json", "sweep.json", "curve.json", "index.html"];

/// The directory with the runs of a comparison's variant.
pub(crate) fn variant_dir(out: &Path, index: usize) -> PathBuf {
    out.join(source_id(index).to_lowercase())
}

/// Returns the parameter and the values of the sweep in `out`, if there is one.
pub(crate) fn sweep(out: &Path) -> Option<(String, Vec<String>)> {
    let document = read_json(&out.join("sweep.json"))?;
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let values: Option<Vec<_>> =
        document["sources"].as_array()?.iter().map(|source| text(&source["name"])).collect();
    text(&document["parameter"]).zip(values.filter(|values| !values.is_empty()))
}

/// Moves an earlier experiment to a new subdirectory of `out`, so that its results are neither overwritten nor taken
/// for new ones. It keeps its layout, so its links still work. `variants` are the new experiment's directories.
pub(crate) fn move_earlier<'a>(out: &Path, variants: impl Iterator<Item = &'a Path>) -> anyhow::Result<()> {
    let sides = if folder::has_document(out, "comparison.json") { 2 } else { 0 };
    let count = sweep(out).map_or(sides, |(_, values)| values.len());
    let mut parents: BTreeSet<PathBuf> = variants.map(Path::to_path_buf).collect();
    parents.extend((0..count).map(|index| variant_dir(out, index)).chain([out.to_path_buf()]));

    let documents =
        DOCUMENTS.into_iter().filter(|name| folder::has_document(out, name)).map(|name| out.join(name));
    let entries = parents.iter().flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path());
    let earlier: Vec<PathBuf> = documents.chain(entries.filter(|dir| is_experiment_run(dir))).collect();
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
