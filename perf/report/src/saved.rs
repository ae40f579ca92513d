//! Reads saved comparisons of any release, with the findings that today's rule gives them.

use std::path::Path;

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::compare::verdict::{COMPARISON_SCHEMA_VERSION, ComparisonDocument};
use crate::versus::document::{RowDocument, SCHEMA_VERSION, VersusReport};
use crate::{rejudge, upgrade};

const FILE_BYTES_MAX: u64 = 64 << 20;

/// Reads a `comparison.json`.
///
/// # Errors
/// If the file is missing or invalid, or has an unknown schema version.
pub fn read_comparison(file: &Path) -> anyhow::Result<ComparisonDocument> {
    let json = text::input::read(file, FILE_BYTES_MAX)?;
    let document: ComparisonDocument = upgrade::parse(json.as_bytes(), complete_comparison)
        .with_context(|| format!("{} is not a valid comparison", file.display()))?;

    let version = document.schema_version;
    ensure!(
        (1..=COMPARISON_SCHEMA_VERSION).contains(&version),
        "{} has unsupported schema version {version}",
        file.display()
    );
    Ok(document)
}

/// Reads a finished row. Returns `None` if `path` does not exist.
pub fn read_row(path: &Path) -> anyhow::Result<Option<RowDocument>> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(Some(
            upgrade::parse(text.as_bytes(), complete_row).with_context(|| path.display().to_string())?,
        )),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e).with_context(|| path.display().to_string()),
    }
}

/// Reads `versus.json` from `dir`.
///
/// # Errors
/// If the file is missing or invalid, or has an unknown schema version.
pub fn read_versus(dir: &Path) -> anyhow::Result<VersusReport> {
    let path = dir.join("versus.json");
    let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let document: VersusReport =
        upgrade::parse(text.as_bytes(), complete_versus).with_context(|| path.display().to_string())?;
    ensure!(
        (1..=SCHEMA_VERSION).contains(&document.schema_version),
        "{} has schema version {}; this program reads {SCHEMA_VERSION}",
        path.display(),
        document.schema_version
    );
    Ok(document)
}

pub(crate) fn complete_comparison(comparison: &mut Value) {
    upgrade::complete_comparison(comparison);
    rejudge::judge_comparison_again(comparison);
}

/// Brings a `versus.json` into today's form, for [`upgrade::parse`].
pub fn complete_versus(versus: &mut Value) {
    upgrade::complete_versus(versus);
    upgrade::visit(versus, "rows", &mut rejudge::judge_row_again);
}

fn complete_row(row: &mut Value) {
    upgrade::complete_row(row);
    rejudge::judge_row_again(row);
}
