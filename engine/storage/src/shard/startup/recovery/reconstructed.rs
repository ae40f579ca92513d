//! Decides whether a journal file's first frame may stand in for its header.

use base::io::Disk;

use super::error::{LossPolicy, RecoveryError};
use super::headless::KnownFrames;
use super::replay::ReplayEnd;
use super::replay_file::{JournalHeaderState, ReplayFile, SkippedBlocks};

impl ReplayEnd {
    /// Returns the candidates that have a first frame, except those whose later frames show that the header and first
    /// frame were both lost. Such a file fails recovery or is set aside.
    pub(super) async fn remove_headless<D: Disk>(
        &mut self,
        disk: &D,
        candidates: Vec<(ReplayFile<D>, JournalHeaderState)>,
        known: &KnownFrames,
        policy: LossPolicy,
    ) -> Result<Vec<(ReplayFile<D>, JournalHeaderState)>, RecoveryError> {
        let mut kept = Vec::new();
        for (file, state) in candidates {
            if known.continue_in(disk, &file).await? {
                self.tolerate(policy, RecoveryError::JournalHeader(file.name.clone()))?;
                self.to_set_aside.push(file.name);
            } else if !matches!(state, JournalHeaderState::Unidentified) {
                kept.push((file, state));
            }
        }
        Ok(kept)
    }

    /// Adds the files whose header was taken from their first frame. Incarnations are unique, so that frame is a
    /// misdirected write if another file has its incarnation.
    pub(super) fn add_reconstructed<D: Disk>(
        &mut self,
        files: &mut Vec<ReplayFile<D>>,
        mut candidates: Vec<(ReplayFile<D>, JournalHeaderState)>,
        policy: LossPolicy,
    ) -> Result<(), RecoveryError> {
        let first_frame = |file: &ReplayFile<D>| (file.header.incarnation(), file.header.first_sequence());
        candidates.sort_by_key(|(file, _)| first_frame(file));

        // If two of these files begin with the same frame, either could be the original.
        for pair in candidates.windows(2).filter(|pair| first_frame(&pair[0].0) == first_frame(&pair[1].0)) {
            self.tolerate(policy, RecoveryError::JournalHeader(pair[1].0.name.clone()))?;
        }

        for (mut file, state) in candidates {
            let is_stray = files.iter().any(|other| other.header.incarnation() == file.header.incarnation());
            if is_stray {
                tracing::warn!(file = %file.name, "journal file starts with a frame of another file; check the disk for misdirected writes");
            }

            match state {
                JournalHeaderState::OlderThanFrame { header, .. } if is_stray => file.header = header,
                JournalHeaderState::Zeroed(_) if is_stray => continue,
                // Nothing shows whether the file holds acknowledged frames.
                _ if is_stray => {
                    self.tolerate(policy, RecoveryError::JournalHeader(file.name.clone()))?;
                    self.to_set_aside.push(file.name);
                    continue;
                }
                JournalHeaderState::Corrupt(_) => self.headers_corrupt.push(file.name.clone()),
                JournalHeaderState::Unreadable(_) => {
                    let why = "the header was reconstructed from the first frame";
                    self.skipped.push(SkippedBlocks { file: file.name.clone(), why });
                }
                _ => self.record_lost_header(&file.name, file.header),
            }
            files.push(file);
        }
        Ok(())
    }
}
