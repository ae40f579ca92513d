//! Maps the benchmark's errors and verdicts to the exit codes of [`text::exit`].

use client::exit::of_client;
use load::LoadError;
use report::compare::CompareError;
use text::exit::{CONNECTION, DATA_CHECK, FAILED, PRECONDITION, USAGE};

use crate::bench::disk;

/// Returns the exit code for a fatal error.
#[must_use]
pub fn of_error(error: &anyhow::Error) -> u8 {
    for cause in error.chain() {
        if cause.is::<disk::DiskCheckError>() {
            return PRECONDITION;
        }
        if let Some(refusal) = cause.downcast_ref::<CompareError>() {
            return match refusal {
                CompareError::Unlike(_) => PRECONDITION,
                CompareError::Broken(_) => DATA_CHECK,
                CompareError::NoMetric { .. } => USAGE,
            };
        }
        if let Some(e) = cause.downcast_ref::<LoadError>() {
            return of_load(e);
        }
        if let Some(code) = client::exit::of_cause(cause) {
            return code;
        }
    }
    FAILED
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

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::PathBuf;

    use anyhow::{Context, anyhow};
    use client::ClientError;

    use text::exit::{RunFailed, UsageError};

    use super::*;

    #[test]
    fn each_kind_of_error_maps_to_its_exit_code() {
        let nobody = || ClientError::Connect {
            address: "h:1".to_string(),
            source: io::ErrorKind::ConnectionRefused.into(),
        };
        let refusal = disk::DiskCheckError::InMemory { dir: PathBuf::new() };
        let not_ready = RunFailed { code: PRECONDITION, message: "the port is taken".to_string() };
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
            assert_eq!(of_error(&wrapped), expected, "{text}");
        }
    }
}
