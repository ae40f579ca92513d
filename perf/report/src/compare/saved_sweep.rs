//! Reads the `sweep.json` of `bench compare --vary`.

use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::overlay::FailedValue;

/// The parts of `sweep.json` that other commands read.
#[derive(Debug, Deserialize)]
pub struct SavedSweep {
    /// The name of the varied parameter.
    pub parameter: String,
    /// The metrics that the user asked for.
    #[serde(default)]
    pub metrics: Vec<String>,
    /// The values that have runs.
    pub sources: Vec<SavedValue>,
    /// The values whose runs failed.
    #[serde(default)]
    pub failures: Vec<FailedValue>,
    /// The exit code of the command.
    pub exit_code: Option<u8>,
}

/// A value that has runs.
#[derive(Debug, Deserialize)]
pub struct SavedValue {
    /// The value as the user typed it.
    pub name: String,
    path: PathBuf,
    /// The name and version of the broker.
    pub broker: Option<String>,
    /// The verdict against the first value.
    pub verdict: Option<String>,
}

impl SavedValue {
    /// The directory of the value's runs, even if the sweep was moved to `out`.
    pub fn dir(&self, out: &Path) -> PathBuf {
        out.join(self.path.file_name().unwrap_or_default())
    }
}

/// Returns the sweep in `out`, if there is one.
pub fn read(out: &Path) -> Option<SavedSweep> {
    let sweep: SavedSweep = serde_json::from_slice(&fs::read(out.join("sweep.json")).ok()?).ok()?;
    (!sweep.sources.is_empty()).then_some(sweep)
}
