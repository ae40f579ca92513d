//! The errors of the startup steps that core 0 runs.

use metadata::{AppendError, OpenError};
use storage::shard::RecoveryError;

use crate::node::context::log_dirs::LogDirFailure;

/// The reason that a broker failed to boot.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    /// The metadata cannot be read.
    #[error("failed to open the metadata: {0}{remedy}", remedy = .0.remedy())]
    Metadata(#[from] OpenError),
    /// The metadata cannot be written.
    #[error("failed to write the metadata: {0}")]
    Append(#[from] AppendError),
    /// Journal recovery failed.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// The metadata directory or the metadata log is an older copy.
    #[error("{0}")]
    OutdatedMetadata(String),
    /// A directory other than the metadata directory cannot be used.
    #[error(transparent)]
    LogDir(#[from] LogDirFailure),
}
