//! Describes a file that differs from the inventory or the checkpoints.

use base::io::FileName;

/// Advice to the operator on how to resolve a [`Discrepancy`].
pub const DISCREPANCY_REMEDY: &str = "restore the original files to get every record back, or stop the broker and run \
                                      `ringlog log salvage DIR` to continue with the records that remain";

/// A missing, shortened, stale or unlisted file or directory that makes acknowledged records inaccessible.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{file} {kind}")]
pub struct Discrepancy {
    /// The path within the log directory.
    pub file: FileName,
    /// How the file differs from what was recorded.
    pub kind: DiscrepancyKind,
}

/// How a file differs from what was recorded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DiscrepancyKind {
    /// The file does not exist.
    #[error("is missing")]
    Missing,
    /// The file is shorter than recorded.
    #[error("is too short ({found} of {expected} bytes)")]
    Short {
        /// The actual length.
        found: u64,
        /// The minimum length.
        expected: u64,
    },
    /// The file was replaced with an earlier version.
    #[error("is older than the version that the broker last wrote")]
    Stale,
    /// A shard's directory has checkpoints with records, but no journal.
    #[error("is missing its journal files")]
    NoJournal,
    /// The segment file exists, but no checkpoint or journal describes it.
    #[error("holds records, but the checkpoint in cores/ that lists it is missing")]
    Unlisted,
    /// Only the journal or a former core describes the segment file, and neither records compactions.
    #[error("may have been rewritten by compaction, but both checkpoints of its core are corrupt or missing")]
    MaybeCompacted,
}

impl DiscrepancyKind {
    /// Returns the discrepancy if a file is missing or shorter than `expected`. `found` is the file's length, or
    /// `None` if the file does not exist.
    pub(in crate::shard) fn of_length(found: Option<u64>, expected: u64) -> Option<DiscrepancyKind> {
        match found {
            None => Some(DiscrepancyKind::Missing),
            Some(found) => (found < expected).then_some(DiscrepancyKind::Short { found, expected }),
        }
    }
}
