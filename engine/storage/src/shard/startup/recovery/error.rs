//! Recovery errors. Each message is one sentence that includes the remedy.

use base::CoreId;
use base::io::{DiskError, DiskFault, FileName};

use crate::journal::Lane;
use crate::shard::startup::inventory::discrepancy::{DISCREPANCY_REMEDY, Discrepancy};

/// Why recovery failed. No data was changed, so the operator can restore files and start the broker again.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecoveryError {
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Both checkpoints of a core are corrupt, so the contents of its segments are unknown.
    #[error(
        "both checkpoints of core {} are corrupt: restore cores/{}/checkpoint-0 or -1 from a backup, or run `ringlog log \
         salvage DIR` to rebuild them from the segments",
        .0.0, .0.0
    )]
    NoCheckpoint(CoreId),
    /// Frames are missing between the newest valid checkpoint and the journal. Continuing would silently lose
    /// acknowledged records.
    #[error(
        "the journal of core {} resumes at frame {first}, but its newest valid checkpoint ends at {included}: restore the \
         missing journal file or the newer checkpoint to cores/{}",.core.0, .core.0
    )]
    JournalGap {
        /// The core that owns the journal.
        core: CoreId,
        /// The lane with the gap.
        lane: Lane,
        /// The last frame that the checkpoint covers.
        included: u64,
        /// The first frame found after the gap.
        first: u64,
    },
    /// Both the header and the first frame of a journal file are corrupt.
    #[error(
        "the header and first frame of {0} are corrupt: restore the file from a backup, or run `ringlog log salvage \
         DIR` to continue without the records stored only in that file"
    )]
    JournalHeader(FileName),
    /// A file is missing, shortened or stale, and recovery would make the loss of its records permanent.
    #[error("{0}: {remedy}", remedy = DISCREPANCY_REMEDY)]
    Incomplete(Discrepancy),
    /// Partitions that move to another core must have their deferred records copied from the journal to segments, and
    /// the disk has too little space for that.
    #[error(
        "moving partitions between cores needs {} MiB of free space for their journal backlog, but only {} MiB are \
         free: free more space, or run `ringlog log seal DIR` first",
        .needed.div_ceil(1 << 20), .free >> 20
    )]
    NoSpaceForBacklog {
        /// The required free bytes.
        needed: u64,
        /// The available bytes.
        free: u64,
    },
    /// The file uses a newer format than this version supports.
    #[error("{0} has a newer format: use the version of Ringlog that wrote it")]
    NewerFormat(FileName),
}

/// How recovery proceeds if a journal file or checkpoint is corrupt or missing, so that acknowledged records may be
/// lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LossPolicy {
    /// Abort startup and change nothing, because no other broker can supply the lost records.
    Refuse,
    /// Recover what can be read, and quarantine the partitions until their leaders have replicated the rest.
    Replicate,
    /// Like `Replicate`, but also keep the old journal files and checkpoints, because this broker has the only
    /// complete copy of some partition.
    Preserve,
}

impl LossPolicy {
    /// Whether recovery continues after this error.
    pub(crate) fn tolerates(self, error: &RecoveryError) -> bool {
        self != LossPolicy::Refuse
            && match error {
                RecoveryError::Disk(error) => error.fault == DiskFault::Io,
                RecoveryError::NoCheckpoint(_)
                | RecoveryError::JournalGap { .. }
                | RecoveryError::JournalHeader(_) => true,
                RecoveryError::Incomplete(_)
                | RecoveryError::NewerFormat(_)
                | RecoveryError::NoSpaceForBacklog { .. } => false,
            }
    }
}
