//! Errors during broker startup and shutdown.

use std::net::SocketAddr;

use engine::node::LogDirFailure;
use runtime::data_dir::DataDirError;

use crate::config::InvalidConfig;

/// The reason why a broker failed to start or to stop cleanly. The message is one sentence, and includes the fix if
/// there is one.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is unknown or invalid.
    #[error(transparent)]
    Config(#[from] InvalidConfig),
    /// A precondition for running the broker is not met.
    #[error("{0}")]
    Precondition(String),
    /// An operation failed during startup or shutdown.
    #[error("{0}")]
    Failed(String),
    /// A data directory cannot be used. Startup handles this by taking the directory offline.
    #[error(transparent)]
    LogDir(#[from] LogDirFailure),
}

impl StartError {
    /// Returns the process exit code: 2 for invalid settings, 3 for unmet preconditions, and 1 otherwise.
    #[must_use]
    pub fn exit_code(&self) -> i32 {
        match self {
            StartError::Config(_) => 2,
            StartError::Precondition(_) | StartError::LogDir(_) => 3,
            StartError::Failed(_) => 1,
        }
    }

    pub(super) fn precondition(message: impl Into<String>) -> StartError {
        StartError::Precondition(message.into())
    }

    pub(super) fn failed(message: impl Into<String>) -> StartError {
        StartError::Failed(message.into())
    }

    /// Returns the error for a thread that could not be started.
    pub(super) fn thread(error: &std::io::Error) -> StartError {
        StartError::precondition(format!(
            "cannot start a thread ({error}): raise the thread limit (pids.max, `ulimit -u`)"
        ))
    }

    /// Returns the error for a core that exited without reporting a result.
    pub(super) fn silent() -> StartError {
        StartError::failed("a core's thread exited during startup")
    }

    pub(super) fn port(setting: &str, addr: SocketAddr, error: &std::io::Error) -> StartError {
        StartError::precondition(match error.kind() {
            std::io::ErrorKind::AddrInUse => {
                format!(
                    "{setting}: {addr} is in use by another process: stop that process, or choose another port"
                )
            }
            std::io::ErrorKind::PermissionDenied => {
                format!("{setting}: no permission to listen on {addr}: choose port 1024 or higher")
            }
            _ => format!("{setting}: cannot listen on {addr}: {error}"),
        })
    }
}

impl From<runtime::executor::StartError> for StartError {
    fn from(error: runtime::executor::StartError) -> StartError {
        StartError::Precondition(error.to_string())
    }
}

impl From<DataDirError> for StartError {
    fn from(error: DataDirError) -> StartError {
        StartError::Precondition(error.to_string())
    }
}
