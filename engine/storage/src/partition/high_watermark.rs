//! The persisted high watermark, which lets a restarted leader serve the same records even if its followers are down.
//!
//! | Event since it was persisted | Part that remains valid |
//! |---|---|
//! | the log only grew | all |
//! | a relaxed topic lost its tail in a power failure, and the offsets were reused | up to the first later epoch |
//! | an unclean election at a later epoch | none |

use base::{LeaderEpoch, Offset};

use crate::log::LeaderEpochs;

/// A high watermark and the latest leader epoch known at the time. A more recent value compares greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct PersistedHighWatermark {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) end: Offset,
}

impl PersistedHighWatermark {
    /// Caps the high watermark at the end of its epoch and at `log_end`.
    pub(crate) fn valid_end(self, epochs: &LeaderEpochs, log_end: Offset) -> Offset {
        let epoch_end = epochs.end_offset_for(self.epoch, log_end).map_or(log_end, |epoch_end| epoch_end.end);
        self.end.min(epoch_end).min(log_end)
    }
}

/// Tracks which value of a replicated partition's high watermark is on disk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct HighWatermarkPersistence {
    /// The high watermark that an earlier incarnation of the broker persisted.
    pub(super) recovered: PersistedHighWatermark,
    /// The high watermark most recently written to the journal.
    pub(super) journaled: PersistedHighWatermark,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn high_watermark_is_capped_at_its_epoch_and_the_log_end() {
        let mut epochs = LeaderEpochs::new();
        epochs.assign(LeaderEpoch(0), Offset(0));
        epochs.assign(LeaderEpoch(3), Offset(62));
        let within = |epoch, log_end| {
            PersistedHighWatermark { epoch: LeaderEpoch(epoch), end: Offset(95) }.valid_end(&epochs, log_end)
        };
        assert_eq!(within(3, Offset(120)), Offset(95));
        assert_eq!(within(5, Offset(120)), Offset(95), "the log has no later epoch");
        assert_eq!(within(1, Offset(120)), Offset(62), "a later leader wrote the rest");
        assert_eq!(within(3, Offset(70)), Offset(70));
    }
}
