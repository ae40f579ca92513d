//! The outcomes of reading one journal frame.

use base::io::FileName;

use crate::journal::FrameView;

/// The result of reading one journal frame.
pub enum ReadFrame<'a> {
    /// A valid frame.
    Frame {
        /// The frame's sequence number.
        sequence: u64,
        /// The frame's header and entries.
        view: FrameView<'a>,
        /// The encoded frame, without padding.
        bytes: &'a [u8],
        /// Whether a later flush mark proves that the frame is durable, including the segment blocks of its extents.
        is_flushed: bool,
    },
    /// A frame that was durable and is now corrupt.
    Corrupt {
        /// The frame's sequence number.
        sequence: u64,
        /// The file that should contain the frame.
        file: FileName,
        /// The frame's expected byte position in that file.
        position: u64,
    },
    /// A frame of relaxed topics that was acknowledged but never flushed, and is now lost.
    Unflushed {
        /// The frame's sequence number.
        sequence: u64,
    },
}

/// The result of `FrameReader::advance`.
pub(super) enum ScanStep {
    /// The frame with this sequence number is verified and in the scratch buffer.
    Frame(u64),
    Corrupt {
        sequence: u64,
        file: FileName,
        position: u64,
    },
    Unflushed(u64),
}

impl ScanStep {
    pub(super) fn sequence(&self) -> u64 {
        let (ScanStep::Frame(sequence) | ScanStep::Corrupt { sequence, .. } | ScanStep::Unflushed(sequence)) =
            self;
        *sequence
    }
}
