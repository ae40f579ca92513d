//! Estimates how many bytes a partition contributes to one journal commit.
//!
//! A batch is copied into its write buffer on arrival, before the rest of the frame is known. Earlier commits are
//! therefore used to predict the partition's total.

use crate::io::IO_BYTES_MAX;

/// Caps each sample, so that a single burst does not dominate the average.
const BYTES_MAX: u32 = 2 * IO_BYTES_MAX as u32;

/// The newest sample has a weight of one in this many. Smoothing is needed because large and small frames alternate
/// under load.
const SMOOTHING_COMMITS: u32 = 4;

/// A moving average of a partition's bytes per commit, over the commits that included the partition.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CommitShare {
    /// The low bits of the sequence number of the last frame that included the partition.
    frame: u32,
    /// The partition's bytes in that frame.
    bytes: u32,
    /// The moving average over the earlier frames.
    average: u32,
}

impl CommitShare {
    /// Returns the number of bytes that the partition is expected to have in the open frame.
    pub(crate) fn expected_bytes(&self) -> usize {
        self.average as usize
    }

    /// Counts a batch that was added to frame `sequence`.
    pub(crate) fn add(&mut self, sequence: u64, bytes: u32) {
        if std::mem::replace(&mut self.frame, sequence as u32) != self.frame {
            self.average = self.average - self.average / SMOOTHING_COMMITS
                + std::mem::take(&mut self.bytes) / SMOOTHING_COMMITS;
        }
        self.bytes = self.bytes.saturating_add(bytes).min(BYTES_MAX);
    }
}
