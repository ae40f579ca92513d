//! The error returned when quiescing a partition or journaling its state fails.

use base::io::DiskError;

/// Why a partition could not be quiesced or its state could not be journaled. The partition is unchanged.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum QuiesceError {
    /// The shard does not host the partition.
    #[error("the partition is not on this core")]
    UnknownPartition,
    /// The journal or the segments cannot be written, the partition is quarantined, or the shard is shutting down.
    #[error("the partition is offline")]
    Offline,
    /// The partition's leader epoch changed, or the partition was removed, during the operation.
    #[error("the partition's leader changed during the operation")]
    Superseded,
    /// The caller's limit on the pause has passed.
    #[error("the partition could not be flushed in time")]
    TimedOut,
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}
