//! Reads the runs that the user names.

use std::path::Path;

use report::compare::runs::{self, RunSet, RunSetError};
use text::exit::UsageError;

/// Reads a run, or a directory of runs.
pub(super) fn read_runs(path: &Path) -> anyhow::Result<RunSet> {
    runs::read(path).map_err(|error| input_error(error.into()))
}

/// Converts an error in reading an input to a usage error, except that a run that cannot be loaded remains a general
/// failure.
pub(super) fn input_error(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref() {
        Some(RunSetError::Run(_) | RunSetError::TooMany { .. }) => error,
        _ => UsageError::because(error).into(),
    }
}
