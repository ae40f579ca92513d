//! Reads a single journal file for `dump`. The engine's [`JournalReader`](engine::shard::JournalReader) determines which
//! of its frames recovery replays.

use std::fs;
use std::path::Path;

use anyhow::Context;
use storage::journal::{FILE_HEADER_BYTES, FileHeader, FrameHeader, FrameView};

/// No journal file is larger, in bytes: a bound for reading one whole.
const JOURNAL_BYTES_MAX: u64 = 4 << 30;

/// What stands in a journal file.
pub(super) enum JournalContents {
    /// A header, or a first frame that tells as much.
    Journal(Journal),
    /// It was prepared and never used.
    Unused,
    /// Neither its header nor its first frame verifies.
    Broken,
    /// It is of a later format.
    Newer,
}

/// One journal file that tells where its frames begin.
pub(super) struct Journal {
    /// Its header, or what its first frame says in its place.
    pub(super) header: FileHeader,
    /// All of it.
    pub(super) bytes: Vec<u8>,
}

impl Journal {
    /// Reads a journal file as a start does: where its header does not verify, its first frame stands in.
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
        // Nothing here asks for the core.
        let sequence = frame.header.sequence().max(1);
        let mark = frame.header.flush_mark().min(sequence - 1);
        let header = FileHeader::new(0, frame.header.incarnation(), sequence, mark);
        Ok(JournalContents::Journal(Journal { header, bytes }))
    }

    /// The frame at a position, if one of this incarnation verifies there under the number it claims.
    pub(super) fn frame(&self, position: u64) -> Option<FrameView<'_>> {
        let rest = self.bytes.get(usize::try_from(position).ok()?..)?;
        let claimed = FrameHeader::peek(rest)?.sequence();
        FrameView::verify(rest, self.header.incarnation(), claimed).ok()
    }

    /// Whether a frame header of this incarnation stands at a position, valid or not.
    pub(super) fn claims_frame(&self, position: u64) -> bool {
        usize::try_from(position)
            .ok()
            .and_then(|at| self.bytes.get(at..))
            .and_then(FrameHeader::peek)
            .is_some_and(|header| header.incarnation() == self.header.incarnation())
    }
}
