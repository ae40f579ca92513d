//! Reads the inputs of `ringlog report compare`. A file's format is detected from its content.
//!
//! | File | Purpose |
//! |---|---|
//! | `argument` | Parses `[NAME=]PATH[#OPTIONS]` |
//! | `hlog`, `histogram` | HdrHistogram interval logs, and the encoding of one interval |
//! | `hgrm` | HdrHistogram percentile tables |
//! | `omb` | OpenMessaging Benchmark results |
//! | `quantiles` | The distribution of a format that has only percentiles |

mod argument;
mod hgrm;
mod histogram;
mod hlog;
mod omb;
mod quantiles;

use std::path::Path;

use anyhow::{Context, ensure};

use super::capacity::SweepInput;
use super::runs;
use super::source::Source;

pub use argument::{InputArgument, TimeUnit};

/// The size limit of an input file. A day of one-second intervals with a few tags fits.
const FILE_BYTES_MAX: u64 = 1 << 30;
const NOT_A_LOG: &str = "the options after `#` apply only to HdrHistogram logs and percentile tables";

/// Reads one input. A log yields one source per tag.
///
/// # Errors
/// The input cannot be read, has an unknown format, or contains no latencies.
pub fn read(input: &InputArgument, default_unit: Option<TimeUnit>) -> anyhow::Result<Vec<Source>> {
    let path = input.path.display().to_string();
    if let Some(dir) = run_directory(&input.path) {
        ensure!(!input.has_log_options(), "{path}: {NOT_A_LOG}");
        let set = runs::RunSet { label: input.name.clone(), ..runs::read(dir)? };
        return Ok(vec![set.into()]);
    }
    let text = text::input::read(&input.path, FILE_BYTES_MAX)?;
    let sources = if text.trim_start().starts_with(['{', '[']) {
        ensure!(!input.has_log_options(), "{path}: {NOT_A_LOG}");
        omb::parse(&text, input).map(|source| vec![source])
    } else if hgrm::is_table(&text) {
        hgrm::parse(&text, input).map(|source| vec![source])
    } else {
        hlog::parse(&text, input, default_unit)
    };
    sources.with_context(|| format!("cannot import {path}"))
}

/// Returns the input as a sweep if it is the directory of a search or curve, or its `curve.json`.
pub fn sweep(input: &InputArgument) -> Option<SweepInput> {
    let modified = |name| input.path.join(name).metadata().and_then(|file| file.modified()).ok();
    let dir = if input.path.ends_with("curve.json") {
        input.path.parent()
    } else {
        // If a sweep's directory was reused for a single run, it holds both files, so the newer file decides.
        (modified("curve.json") > modified("report.json")).then_some(input.path.as_path())
    };
    let dir = dir.filter(|_| !input.has_log_options())?;
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    Some(SweepInput { dir: dir.to_path_buf(), name: input.name.clone() })
}

/// Returns the run directory that `path` names, or `None` if `path` is a file to import. A run's `report.json`
/// selects its directory.
fn run_directory(path: &Path) -> Option<&Path> {
    let missing_file = path
        .extension()
        .is_some_and(|extension| ["hlog", "hgrm", "json"].iter().any(|known| extension == *known));
    if path.is_dir() || !(path.exists() || missing_file) {
        return Some(path);
    }
    path.parent().filter(|dir| path.ends_with("report.json") && dir.join("latency.hlog").is_file())
}
