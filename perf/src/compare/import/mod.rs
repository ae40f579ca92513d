//! Reads the inputs of `ringlog report compare`. A file's format is detected from its content.
//!
//! | File | Purpose |
//! |---|---|
//! | `argument` | Parses `[NAME=]PATH[#OPTIONS]` |
//! | `hlog` | HdrHistogram interval logs |
//! | `omb` | OpenMessaging Benchmark results |

mod argument;
mod hlog;
mod omb;

use std::path::Path;

use anyhow::{Context, ensure};

use super::runs;
use super::source::Source;
pub use argument::{InputArgument, TimeUnit};

/// A day of one-second intervals with a few tags fits.
const FILE_BYTES_MAX: u64 = 1 << 30;
const NOT_A_LOG: &str = "the options after `#` apply only to HdrHistogram logs";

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
    let text = crate::text::read(&input.path, FILE_BYTES_MAX)?;
    let sources = if text.trim_start().starts_with(['{', '[']) {
        ensure!(!input.has_log_options(), "{path}: {NOT_A_LOG}");
        omb::parse(&text, input).map(|source| vec![source])
    } else {
        hlog::parse(&text, input, default_unit)
    };
    sources.with_context(|| format!("cannot import {path}"))
}

/// `None` for a file to import. A run's `report.json` stands for its directory.
fn run_directory(path: &Path) -> Option<&Path> {
    let missing_file = path.extension().is_some_and(|extension| extension == "hlog" || extension == "json");
    if path.is_dir() || !(path.exists() || missing_file) {
        return Some(path);
    }
    path.parent().filter(|dir| path.ends_with("report.json") && dir.join("latency.hlog").is_file())
}
