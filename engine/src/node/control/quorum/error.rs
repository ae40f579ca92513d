//! The errors of metadata changes.

use base::NodeId;
use metadata::AppendError;

/// The reason that a metadata change failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ControlError {
    /// The append to the metadata log failed.
    #[error("metadata change failed: {0}")]
    Log(#[from] AppendError),
    /// The broker runs in read-only mode.
    #[error("metadata change failed: this broker runs with server.read_only=true")]
    ReadOnly,
    /// The data directory is lost. The reason has already been logged.
    #[error("metadata change failed: {0}")]
    DirectoryLost(String),
    /// This broker is isolated, or there is no active controller.
    #[error(
        "metadata change failed: this broker cannot reach an active controller; check the network, and that a \
         majority of the voters is running"
    )]
    NoLeader,
    /// Every attempt conflicted with a concurrent change.
    #[error("metadata change failed: every attempt conflicted with a concurrent change; try again")]
    Conflict,
    /// The active controller was lost while the change was in flight, so its outcome is unknown.
    #[error(
        "the outcome of the metadata change is unknown: the active controller changed or did not respond"
    )]
    InDoubt,
    /// The request's timeout expired before the change was confirmed as committed.
    #[error(
        "the metadata quorum did not commit the change in time, but may still do so: check that most voters are running"
    )]
    TimedOut,
    /// The active controller failed to write the change, and has logged the cause.
    #[error("metadata change failed: the active controller, broker {}, could not write it; check its log", .0.0)]
    ControllerWriteFailed(NodeId),
}
