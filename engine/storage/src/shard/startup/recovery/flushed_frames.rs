//! Finds the relaxed frames that were flushed after the journal had left their file.
//!
//! The header of the next file says only that they were unflushed at that time. Without the evidence of later frames,
//! recovery would take the corruption of such a frame for a power loss, and assign its offsets again.

use std::collections::{BTreeMap, VecDeque};

use base::io::{BLOCK, Disk, DiskResult};

use super::replay_file::{JournalReadWindow, ReplayFile, UNREADABLE_BLOCKS_MAX};
use crate::journal::{FILE_HEADER_BYTES, FrameHeader, FrameView};

/// The ranges of sequence numbers that some valid frame proves durable.
#[derive(Clone, Default)]
pub(super) struct FlushedFrames {
    last_by_first: BTreeMap<u64, u64>,
}

impl FlushedFrames {
    /// Reads each of `files` up to its end, unless too many of its blocks are unreadable.
    pub(super) async fn read<D: Disk>(disk: &D, files: &VecDeque<ReplayFile<D>>) -> DiskResult<Self> {
        let mut flushed = FlushedFrames::default();
        let mut scratch = Vec::new();

        for file in files {
            let incarnation = file.header.incarnation();
            let mut window = JournalReadWindow::default();
            let mut position = FILE_HEADER_BYTES;
            let mut unreadable = 0;

            while position < file.bytes && unreadable <= UNREADABLE_BLOCKS_MAX {
                if window.load(disk, file, position, &mut scratch).await?.is_some() {
                    unreadable += 1;
                    position += BLOCK as u64;
                    continue;
                }

                let header = FrameHeader::peek(&scratch)
                    .filter(|header| FrameView::verify(&scratch, incarnation, header.sequence()).is_ok());
                position += header.map_or(BLOCK, |header| header.disk_bytes()) as u64;

                if let Some(range) = header.and_then(|header| header.flushed_relaxed_frames()) {
                    let last = flushed.last_by_first.entry(*range.start()).or_default();
                    *last = (*last).max(*range.end());
                }
            }
        }
        Ok(flushed)
    }

    pub(super) fn contains(&self, sequence: u64) -> bool {
        self.last_by_first.range(..=sequence).any(|(_, last)| sequence <= *last)
    }
}
