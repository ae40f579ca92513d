//! Exit codes, and the mapping from errors to them.
//!
//! | Code | Meaning |
//! |---|---|
//! | 0 | Success |
//! | 1 | General failure |
//! | 2 | Invalid usage or settings |
//! | 3 | A precondition is not met: disk, limits, kernel or port |
//! | 4 | Connection failure, authentication failure or timeout |
//! | 5 | The data check failed |
//! | 6 | No verdict: the run is invalid or noisy, its bounds leave a limit open, or there are too few pairs |
//! | 10 | A comparison found a regression |
//! | 99 | A service level objective was violated |
//! | 130 | Interrupted |

use std::fmt::Display;

use client::ClientError;
use load::LoadError;

use crate::bench::{child, disk};
use crate::compare::CompareError;
use crate::compare::noise::NoiseError;
use crate::judge::LimitVerdict;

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
pub(crate) struct RunFailed {
    pub(crate) message: String,
    pub(crate) code: u8,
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

/// Returns the exit code for a fatal error.
#[must_use]
pub fn code(error: &anyhow::Error) -> u8 {
    for cause in error.chain() {
        if cause.is::<UsageError>() {
            return USAGE;
        }
        if cause.is::<disk::DiskCheckError>() || cause.is::<PreconditionError>() {
            return PRECONDITION;
        }
        if let Some(run) = cause.downcast_ref::<RunFailed>() {
            return run.code;
        }
        if let Some(refusal) = cause.downcast_ref::<CompareError>() {
            return match refusal {
                CompareError::Unlike(_) => PRECONDITION,
                CompareError::Broken(_) => DATA_CHECK,
                CompareError::NoMetric { .. } => USAGE,
            };
        }
        if let Some(NoiseError::TooFew { .. }) = cause.downcast_ref::<NoiseError>() {
            return INVALID;
        }
        if let Some(not_ready) = cause.downcast_ref::<child::BrokerStartError>() {
            return not_ready.code.and_then(|c| u8::try_from(c).ok()).filter(|c| *c != 0).unwrap_or(FAILED);
        }
        if cause.is::<crate::admin::AdminUnreachable>() {
            return CONNECTION;
        }
        if let Some(e) = cause.downcast_ref::<LoadError>() {
            return of_load(e);
        }
        if let Some(e) = cause.downcast_ref::<ClientError>() {
            return of_client(e);
        }
    }
    FAILED
}

/// Returns the exit code for the verdict on a command's SLOs.
#[must_use]
pub fn of_limit(verdict: LimitVerdict) -> u8 {
    match verdict {
        LimitVerdict::Met => 0,
        LimitVerdict::Open => INVALID,
        LimitVerdict::Unmet => SLO,
    }
}

/// Returns the exit code for an error that ended a load.
#[must_use]
pub fn of_load(error: &LoadError) -> u8 {
    match error {
        LoadError::Plan(_) => USAGE,
        LoadError::Client(e) => of_client(e),
        LoadError::Socket(_)
        | LoadError::Silent
        | LoadError::TransactionExpired
        | LoadError::Uncommitted
        | LoadError::Workers(_)
        | LoadError::Reported { is_connection: true, .. } => CONNECTION,
        LoadError::Io(e) if e.kind() == std::io::ErrorKind::StorageFull => PRECONDITION,
        LoadError::Io(_)
        | LoadError::Reported { .. }
        | LoadError::Decode(_)
        | LoadError::Fetch { .. }
        | LoadError::Transaction { .. }
        | LoadError::NoVersion { .. }
        | LoadError::PreloadStillLocal
        | LoadError::Unexpected { .. } => FAILED,
    }
}

fn of_client(error: &ClientError) -> u8 {
    match error {
        ClientError::Interrupted => INTERRUPTED,
        ClientError::Access { .. } => CONNECTION,
        _ if error.is_connection() => CONNECTION,
        _ => FAILED,
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::PathBuf;

    use anyhow::{Context, anyhow};

    use super::*;

    #[test]
    fn error_message_does_not_repeat_causes() {
        let source = io::Error::other("Connection refused");
        let error = anyhow::Error::from(ClientError::Connect { address: "h:1".to_string(), source });
        assert_eq!(sentence(&error), "cannot connect to h:1: Connection refused");
        assert_eq!(
            sentence(&error.context("topic list")),
            "topic list: cannot connect to h:1: Connection refused"
        );
        assert_eq!(UsageError::because(anyhow!("b").context("a")).to_string(), "a: b");
    }

    #[test]
    fn each_kind_of_error_maps_to_its_exit_code() {
        let nobody = || ClientError::Connect {
            address: "h:1".to_string(),
            source: io::ErrorKind::ConnectionRefused.into(),
        };
        let refusal = disk::DiskCheckError::InMemory { dir: PathBuf::new() };
        let not_ready = child::BrokerStartError { code: Some(3), said: "the port is taken".to_string() };
        let cases: [(anyhow::Error, u8); 7] = [
            (anyhow!("anything"), FAILED),
            (UsageError::new("bad flag").into(), USAGE),
            (LoadError::Plan(load::plan::PlanError::NoWindow).into(), USAGE),
            (refusal.into(), PRECONDITION),
            (not_ready.into(), PRECONDITION),
            (nobody().into(), CONNECTION),
            (LoadError::Client(nobody()).into(), CONNECTION),
        ];
        for (error, expected) in cases {
            let text = error.to_string();
            let wrapped = Err::<(), _>(error).context("while testing").expect_err("an error");
            assert_eq!(code(&wrapped), expected, "{text}");
        }
    }
}
