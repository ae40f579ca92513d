//! Verifies journal frames and distinguishes a torn write from corruption.
//!
//! For example, a file contains frames 7, 8 and 9, and frame 8 is invalid. If frame 9 has flush mark 7, there is no
//! evidence that frame 8 was flushed. Several writes may have been in flight, so the journal is torn at frame 8 and
//! frame 9 is discarded even if it is valid. If frame 9 has flush mark 8, frame 8 was durable and is now corrupt. Its
//! bytes are preserved, and the partitions that it may have covered are quarantined.

use base::record::{BatchHeader, HEADER_BYTES, MAGIC, crc_matches};
use base::{Bug, planted};
use zerocopy::FromBytes;

use super::extent::ExtentView;
use super::high_watermark::HighWatermarkEntry;
use super::layout::{BatchPlacement, ENTRY_BYTES, EntryHeader, EntryKind, FRAME_HEADER_BYTES, FrameHeader};
use super::log_ends::LogEnd;

/// The reason why a frame failed verification.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FrameError {
    /// There is no frame header with the file's incarnation, which marks the end of the written data.
    #[error("no journal frame with incarnation {incarnation} at this position")]
    Absent {
        /// The file's incarnation.
        incarnation: u64,
    },
    /// The frame has an unexpected sequence number.
    #[error("found journal frame {got}, expected {expected}")]
    Sequence {
        /// The frame's sequence number.
        got: u64,
        /// The expected sequence number.
        expected: u64,
    },
    /// The frame header or an entry header is invalid.
    #[error("frame {sequence} fails its checksum")]
    Checksum {
        /// The sequence number according to the unverified header.
        sequence: u64,
    },
    /// A batch or another entry's payload is invalid.
    #[error("the entry at byte {at} of frame {sequence} fails its checksum")]
    Batch {
        /// The frame's sequence number.
        sequence: u64,
        /// The payload's byte position in the frame.
        at: usize,
    },
}

/// A frame whose checksums have all been verified.
#[derive(Clone, Copy, Debug)]
pub struct FrameView<'a> {
    /// The frame header.
    pub header: FrameHeader,
    entries: &'a [u8],
}

/// One entry of a verified frame.
#[derive(Clone, Copy, Debug)]
pub struct JournalEntry<'a> {
    /// The entry's type.
    pub kind: EntryKind,
    /// The entry's partition, offsets and segment position.
    pub place: BatchPlacement,
    /// The payload, whose format depends on [`EntryKind`].
    pub payload: &'a [u8],
    /// The payload's byte position in the frame.
    pub at: usize,
    payload_crc: u32,
}

impl<'a> JournalEntry<'a> {
    /// Returns the batch header of a batch or extent entry, or `None` for other kinds.
    #[must_use]
    pub fn header(&self) -> Option<&'a BatchHeader> {
        let is_batch = [EntryKind::Batch, EntryKind::Extent].contains(&self.kind);
        if is_batch { BatchHeader::peek(self.payload) } else { None }
    }

    /// Parses an extent entry. Returns `None` for other kinds.
    #[must_use]
    pub fn extent(&self) -> Option<ExtentView<'a>> {
        if self.kind == EntryKind::Extent { ExtentView::read(&self.place, self.payload) } else { None }
    }

    /// Returns the records of a log end entry, or an empty slice for other kinds.
    #[must_use]
    pub fn log_ends(&self) -> &'a [LogEnd] {
        let payload = if self.kind == EntryKind::LogEnds { self.payload } else { &[] };
        <[LogEnd]>::ref_from_bytes(payload).unwrap_or_default()
    }

    /// Returns the records of a high watermark entry, or an empty slice for other kinds.
    #[must_use]
    pub fn high_watermarks(&self) -> &'a [HighWatermarkEntry] {
        let payload = if self.kind == EntryKind::HighWatermarks { self.payload } else { &[] };
        <[HighWatermarkEntry]>::ref_from_bytes(payload).unwrap_or_default()
    }
}

impl<'a> FrameView<'a> {
    /// Verifies the frame at the start of `bytes`, which must contain the whole frame (see
    /// [`FrameHeader::disk_bytes`]).
    ///
    /// # Errors
    /// Returns the check that failed. No part of such a frame may be used.
    pub fn verify(bytes: &'a [u8], incarnation: u64, expected: u64) -> Result<FrameView<'a>, FrameError> {
        let view = FrameView::verify_headers(bytes, incarnation, expected)?;
        match view.entries().find(|entry| !planted(Bug::IgnoreFrameChecksum) && !is_payload_valid(entry)) {
            Some(entry) => Err(FrameError::Batch { sequence: expected, at: entry.at }),
            None => Ok(view),
        }
    }

    /// Like [`FrameView::verify`], but does not check the payloads. The entries' positions and lengths are reliable.
    pub(crate) fn verify_headers(
        bytes: &'a [u8],
        incarnation: u64,
        expected: u64,
    ) -> Result<FrameView<'a>, FrameError> {
        let header = FrameHeader::peek(bytes)
            .filter(|h| h.incarnation() == incarnation)
            .ok_or(FrameError::Absent { incarnation })?;
        let sequence = header.sequence();
        if sequence != expected {
            return Err(FrameError::Sequence { got: sequence, expected });
        }
        let bad = FrameError::Checksum { sequence };
        let entries =
            bytes.get(FRAME_HEADER_BYTES..FRAME_HEADER_BYTES + header.payload_bytes()).ok_or(bad)?;

        // Verify the headers first, so that their lengths and kinds can be trusted when checking the payloads.
        let (mut at, mut crc, mut count) = (0, 0, 0u32);
        while at < entries.len() {
            let head = entries.get(at..at + ENTRY_BYTES).ok_or(bad)?;
            crc = crc32c::crc32c_append(crc, head);
            let payload = EntryHeader::peek(head).ok_or(bad)?.payload_bytes();
            at += ENTRY_BYTES + payload;
            count += 1;
        }
        if at != entries.len() || count != header.entries() {
            return Err(bad);
        }
        if planted(Bug::IgnoreFrameChecksum) {
            return Ok(FrameView { header, entries });
        }
        if !header.matches(crc) {
            return Err(bad);
        }
        Ok(FrameView { header, entries })
    }

    /// Iterates over the entries in order, skipping unknown kinds from newer releases.
    #[must_use]
    pub fn entries(&self) -> JournalEntries<'a> {
        JournalEntries { rest: self.entries, at: FRAME_HEADER_BYTES }
    }
}

/// An iterator over the entries of a verified frame.
pub struct JournalEntries<'a> {
    rest: &'a [u8],
    at: usize,
}

impl<'a> Iterator for JournalEntries<'a> {
    type Item = JournalEntry<'a>;

    fn next(&mut self) -> Option<JournalEntry<'a>> {
        loop {
            let header = EntryHeader::peek(self.rest)?;
            let (payload, rest) = self.rest[ENTRY_BYTES..].split_at(header.payload_bytes());
            let at = self.at + ENTRY_BYTES;
            self.rest = rest;
            self.at = at + payload.len();
            if let Some(kind) = header.kind() {
                let payload_crc = header.payload_crc();
                return Some(JournalEntry { kind, place: header.place(), payload, at, payload_crc });
            }
        }
    }
}

/// Whether the payload is intact and matches its entry header.
fn is_payload_valid(entry: &JournalEntry<'_>) -> bool {
    match entry.kind {
        EntryKind::Batch => is_batch_valid(entry),
        EntryKind::Extent => crc32c::crc32c(entry.payload) == entry.payload_crc && entry.extent().is_some(),
        EntryKind::State | EntryKind::LogEnds | EntryKind::HighWatermarks => {
            crc32c::crc32c(entry.payload) == entry.payload_crc
        }
        EntryKind::LogStart => true,
    }
}

fn is_batch_valid(entry: &JournalEntry<'_>) -> bool {
    let Some(header) = entry.header() else { return false };
    entry.payload.len() >= HEADER_BYTES
        && header.total_bytes() == Some(entry.payload.len())
        // The batch CRC does not cover the magic byte.
        && header.magic() == MAGIC
        && header.base_offset() == entry.place.base_offset
        && header.last_offset() == entry.place.last_offset
        && header.leader_epoch() == entry.place.leader_epoch
        && crc_matches(entry.payload)
}

/// The point at which a sequential scan of a core's journal stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScanEnd {
    /// The first sequence number without a valid frame.
    pub missing: u64,
    /// The highest sequence number that any frame or checkpoint of the core records as flushed.
    pub flush_mark: u64,
}

/// The cause of a missing or invalid frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScanVerdict {
    /// There is no evidence that the frame was flushed. The journal ends here, and later frames are discarded.
    Torn,
    /// The frame was once durable. Recovery preserves the bytes, quarantines the affected partitions and reports it.
    Corrupt,
}

/// Classifies an invalid frame. It is corrupt if it is known to have been flushed, which means at or below the
/// highest flush mark. Otherwise it is a torn write.
#[must_use]
pub fn classify_scan_end(end: ScanEnd) -> ScanVerdict {
    if planted(Bug::TearIsDamage) {
        return ScanVerdict::Corrupt;
    }
    if end.missing <= end.flush_mark && !planted(Bug::TruncateDamage) {
        ScanVerdict::Corrupt
    } else {
        ScanVerdict::Torn
    }
}
