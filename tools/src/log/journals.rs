//! Reads a single journal file for `dump`. This module does not decide which of the file's frames recovery replays;
//! the engine's [`JournalReader`](storage::shard::JournalReader) does.

use std::fs;
use std::path::Path;

use anyhow::Context;
use storage::journal::{FILE_HEADER_BYTES, FileHeader, FrameHeader, FrameView};

/// The maximum size of a journal file. It bounds memory use, because the file is read in full.
const JOURNAL_BYTES_MAX: u64 = 4 << 30;

/// The result of reading a journal file.
pub(super) enum JournalContents {
    /// The file has a valid header, or a valid first frame from which the header was reconstructed.
    Journal(Journal),
    /// The file was preallocated but never used.
    Unused,
    /// Both the header and the first frame are invalid.
    Broken,
    /// The file has an unsupported newer format.
    Newer,
}

/// A journal file whose header is known.
pub(super) struct Journal {
    /// The file's header, or one reconstructed from its first frame.
    pub(super) header: FileHeader,
    /// The contents of the whole file.
    pub(super) bytes: Vec<u8>,
}

impl Journal {
    /// Reads a journal file. As in recovery, the first frame substitutes for an invalid header.
    pub(super) fn read(path: &Path) -> anyhow::Result<JournalContents> {
        let length = fs::metadata(path)?.len();
        anyhow::ensure!(
            length <= JOURNAL_BYTES_MAX,
            "{} is too large for a journal file ({length} bytes)",
            path.display()
        );
        let bytes = fs::read(path).with_context(|| path.display().to_string())?;
        let block = &bytes[..bytes.len().min(FILE_HEADER_BYTES as usize)];
        if let Some(header) = FileHeader::read(block) {
            return Ok(JournalContents::Journal(Journal { header, bytes }));
        }
        if FileHeader::is_newer(block) {
            return Ok(JournalContents::Newer);
        }
        let rest = bytes.get(FILE_HEADER_BYTES as usize..).unwrap_or_default();
        let claimed = FrameHeader::peek(rest);
        let frame = claimed.and_then(|h| FrameView::verify(rest, h.incarnation(), h.sequence()).ok());
        let Some(frame) = frame else {
            return Ok(if block.iter().all(|b| *b == 0) {
                JournalContents::Unused
            } else {
                JournalContents::Broken
            });
        };
        // The core number is not needed here, so use 0.
        let sequence = frame.header.sequence().max(1);
        let mark = frame.header.flush_mark().min(sequence - 1);
        let header = FileHeader::new(0, frame.header.incarnation(), sequence, mark);
        Ok(JournalContents::Journal(Journal { header, bytes }))
    }

    /// Returns the frame at `position` if it is valid and has this file's incarnation. Any sequence number is
    /// accepted.
    pub(super) fn frame(&self, position: u64) -> Option<FrameView<'_>> {
        let rest = self.bytes.get(usize::try_from(position).ok()?..)?;
        let claimed = FrameHeader::peek(rest)?.sequence();
        FrameView::verify(rest, self.header.incarnation(), claimed).ok()
    }

    /// Returns whether there is a frame header with this file's incarnation at `position`, even if the frame is
    /// invalid.
    pub(super) fn claims_frame(&self, position: u64) -> bool {
        usize::try_from(position)
            .ok()
            .and_then(|at| self.bytes.get(at..))
            .and_then(FrameHeader::peek)
            .is_some_and(|header| header.incarnation() == self.header.incarnation())
    }
}
