//! `ringlog log verify`: checks stored data for corruption without modifying it.
//!
//! A data directory is read as recovery would read it: each core's newest valid checkpoint is loaded, the journal is
//! replayed in memory, and the segments are verified up to their recorded sizes. A single partition directory, from
//! Ringlog or Kafka, has no checkpoint, so each `.log` file and its indexes are verified in full.
//!
//! | File | Purpose |
//! |---|---|
//! | `data_dir` | Verifies the metadata, checkpoints and journals, and then each partition |
//! | `partition` | Verifies one partition's segments, indexes and auxiliary files |
//! | `swap` | Accounts for a compaction that a crash interrupted |
//! | `report` | Counts what was checked and how much of it is corrupt |

pub(super) mod data_dir;
mod partition;
mod report;
mod swap;

use std::io::Write;
use std::path::Path;

use super::files::is_data_dir;
use super::lines::LinePrinter;
pub(super) use report::Report;

/// Verifies a data directory or a partition directory.
///
/// # Errors
/// If a file cannot be read. Corruption is counted in the report rather than returned as an error.
pub(super) fn verify<W: Write>(path: &Path, out: &mut LinePrinter<W>) -> anyhow::Result<Report> {
    let mut report = Report::default();
    let is_list = !path.exists() && path.to_string_lossy().contains(',');
    if is_list || is_data_dir(path) {
        data_dir::verify_data_dirs(path, &mut report, out)?;
    } else {
        partition::verify_directory(path, &mut report, out)?;
    }
    Ok(report)
}
