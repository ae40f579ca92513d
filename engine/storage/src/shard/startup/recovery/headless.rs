//! Detects that the newest journal file of a lane has lost both its header and its first frame.
//!
//! Such a file looks unused or old. The loss of any earlier file shows as missing sequence numbers during replay.

use std::collections::BTreeMap;

use base::CoreId;
use base::io::{BLOCK, Disk, DiskResult};

use super::replay_file::{JournalReadWindow, ReplayFile, UNREADABLE_BLOCKS_MAX};
use crate::journal::{FILE_HEADER_BYTES, FileHeader, FrameHeader, FrameView, Lane, may_belong_to_core};

/// The part of a lane that the checkpoint, the file headers and the first frames account for.
pub(super) struct KnownFrames {
    pub(super) core: CoreId,
    pub(super) lane: Lane,
    pub(super) incarnation_max: u64,
    /// The last frame that the checkpoint covers.
    pub(super) included: u64,
}

impl KnownFrames {
    /// Whether `file` holds frames that are newer than all known ones, and whose loss a power failure cannot explain.
    ///
    /// A power failure can lose an unflushed header and first frame but keep later frames. As for any missing frame,
    /// only a flush mark distinguishes corruption from such a torn write.
    pub(super) async fn continue_in<D: Disk>(&self, disk: &D, file: &ReplayFile<D>) -> DiskResult<bool> {
        let (mut file, mut window, mut scratch) = (file.clone(), JournalReadWindow::default(), Vec::new());
        let (mut next, mut unreadable) = (FILE_HEADER_BYTES + BLOCK as u64, 0);
        let mut first_sequences = BTreeMap::<u64, u64>::new();

        while next < file.bytes && unreadable <= UNREADABLE_BLOCKS_MAX {
            let position = next;
            next += BLOCK as u64;
            unreadable += usize::from(window.load(disk, &file, position, &mut scratch).await?.is_some());
            let Some(frame) = FrameHeader::peek(&scratch) else { continue };
            let (incarnation, sequence) = (frame.incarnation(), frame.sequence());

            // The window loads a whole frame only if it has the file's incarnation.
            if incarnation != file.header.incarnation() {
                file.header = FileHeader::new(self.core.0, incarnation, 1, 0);
                window.load(disk, &file, position, &mut scratch).await?;
            }
            if FrameView::verify(&scratch, incarnation, sequence).is_err() {
                continue;
            }
            next = position + frame.disk_bytes() as u64;

            // The scan starts after the file's first frame, so the frame before the first one found was in this file.
            let missing = first_sequences.entry(incarnation).or_insert(sequence).saturating_sub(1);
            if self.is_newer(incarnation) && sequence > self.included && frame.flush_mark() >= missing {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn is_newer(&self, incarnation: u64) -> bool {
        incarnation > self.incarnation_max
            && may_belong_to_core(incarnation, self.core.0)
            && Lane::of_incarnation(incarnation) == self.lane
    }
}
