//! Exit codes, and errors that carry one.
//!
//! | Code | Meaning |
//! |---|---|
//! | 0 | Success |
//! | 1 | General failure |
//! | 2 | Invalid usage or settings |
//! | 3 | A precondition is not met: disk, limits, kernel or port |
//! | 4 | Connection failure, authentication failure or timeout |
//! | 5 | The data check failed |
//! | 6 | The run is invalid, or an SLO or a comparison is undecided |
//! | 10 | A comparison found a regression |
//! | 99 | A service level objective was violated |
//! | 130 | Interrupted |

use std::error::Error;
use std::fmt::Display;

/// The command failed.
pub const FAILED: u8 = 1;
/// Invalid usage or settings. clap uses the same code.
pub const USAGE: u8 = 2;
/// A precondition is not met.
pub const PRECONDITION: u8 = 3;
/// A connection failed or a request timed out.
pub const CONNECTION: u8 = 4;
/// The data check failed.
pub const DATA_CHECK: u8 = 5;
/// The run is invalid, so its results do not reflect the broker's performance.
pub const INVALID: u8 = 6;
/// A comparison found a regression.
pub const REGRESSION: u8 = 10;
/// A service level objective was violated. k6 uses the same code.
pub const SLO: u8 = 99;
/// The command was interrupted with Ctrl-C.
pub const INTERRUPTED: u8 = 130;

/// A usage error detected after argument parsing.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(String);

impl UsageError {
    /// Converts `reason` to a usage error whose message includes its causes.
    pub fn because(reason: impl Into<anyhow::Error>) -> UsageError {
        UsageError(sentence(&reason.into()))
    }

    /// Creates a usage error from a message.
    pub fn new(reason: impl Display) -> UsageError {
        UsageError(reason.to_string())
    }

    /// Creates the error for a partition `asked` that does not exist in a topic with `partitions` partitions.
    #[must_use]
    pub fn no_partition(topic: &str, partitions: usize, asked: i32) -> UsageError {
        let last = partitions.saturating_sub(1);
        UsageError(format!("{topic} has partitions 0 to {last}; partition {asked} does not exist"))
    }
}

/// Error returned when the machine does not meet a requirement.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct PreconditionError(String);

impl PreconditionError {
    /// Creates the error. `reason` should say what is missing and how to provide it.
    pub fn new(reason: impl Display) -> PreconditionError {
        PreconditionError(reason.to_string())
    }
}

/// The error for a failed preparatory run. The command exits with that run's exit code.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct RunFailed {
    /// The reason for the failure.
    pub message: String,
    /// The exit code.
    pub code: u8,
}

/// Formats an error and its causes as one line. Skips any cause whose text is already included.
#[must_use]
pub fn sentence(error: &anyhow::Error) -> String {
    let mut said = String::new();
    for cause in error.chain().map(ToString::to_string).filter(|cause| !cause.is_empty()) {
        if said.is_empty() {
            said = cause;
        } else if !said.contains(&cause) {
            said = format!("{said}: {cause}");
        }
    }
    said
}

/// Returns the exit code of `cause`, if it is one of this module's errors.
#[must_use]
pub fn of_cause(cause: &(dyn Error + 'static)) -> Option<u8> {
    if cause.is::<UsageError>() {
        return Some(USAGE);
    }
    if cause.is::<PreconditionError>() {
        return Some(PRECONDITION);
    }
    cause.downcast_ref::<RunFailed>().map(|run| run.code)
}
