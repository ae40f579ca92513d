//! The file formats of the metadata log and its snapshot.
//!
//! **Log file** `meta/log-<first index, 20 digits>`: 4 KiB blocks that are appended and never rewritten.
//!
//! | block bytes | field |
//! |---|---|
//! | 0–3 | `RLM1` in a frame's first block, `RLM+` in its other blocks |
//! | 4–4095 | the frame's bytes, continued from the previous block and padded with zeros |
//!
//! | frame bytes | field |
//! |---|---|
//! | 0–3 | CRC-32C of the rest of the frame |
//! | 4–7 | the frame's length |
//! | 8–11 | number of entries |
//! | … | entries: {u64 index, u64 term, u32 number of records, records: {u32 length, bytes}} |
//!
//! Each append writes one frame and flushes it. A frame starts in a new block, so a torn append cannot corrupt an
//! acknowledged frame. Record contents cannot be mistaken for a frame, because they never appear at the start of a
//! block.
//!
//! An entry whose index is not above the last index replaces the entry at that index and all later ones. This is how
//! a Raft follower truncates entries that its leader does not have. The replacement may be from an earlier term, so
//! terms are ordered among the remaining entries, but not from frame to frame. Indexes may be skipped if their write
//! failed and the snapshot covers them. The caller knows the snapshot's index, and must reject any gap above it.
//!
//! **Recovery.** Appends are serial, so a crash can tear only the last frame. An invalid frame ends the log if no
//! valid frame follows it ([`LogFileEnd::Torn`]). Otherwise acknowledged entries are corrupt
//! ([`LogFileEnd::Damaged`]), and recovery must not guess their contents.
//!
//! **Snapshot file** `meta/snapshot`, replaced atomically:
//!
//! | bytes | field |
//! |---|---|
//! | 0–7 | `RLMSNAP1` |
//! | 8–11 | CRC-32C of the rest of the file |
//! | 12–27 | u64 index, u64 term of the last included entry |
//! | 28–31 | number of records |
//! | … | {u32 length, bytes} |

use base::io::BLOCK;
use base::{Bug, planted};

use super::bytes::{Malformed, Reader};
pub use super::entry::{EncodedEntry, Entry};
use super::entry::{put_records, take_records};
use super::image::{ApplyError, Image, Position};

/// The maximum size of a frame, and therefore of one append, in bytes.
pub const FRAME_BYTES_MAX: usize = 4 * 1024 * 1024;

const FIRST: [u8; 4] = *b"RLM1";
const CONTINUED: [u8; 4] = *b"RLM+";
const MARKER_BYTES: usize = 4;
const FRAME_HEADER_BYTES: usize = 12;
const POSITION_BYTES: usize = 16;
const ENTRY_BYTES_MIN: usize = POSITION_BYTES + 4;
const SNAPSHOT_MAGIC: [u8; 8] = *b"RLMSNAP1";
const SNAPSHOT_CRC_FROM: usize = 12;

/// How a log file ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogFileEnd {
    /// The file ends with a valid frame.
    Clean,
    /// The last frame was only partly written, so it was never acknowledged.
    Torn {
        /// The file position of the torn frame.
        at: u64,
    },
    /// A corrupt frame is followed by a valid frame.
    Damaged {
        /// The file position of the corrupt frame.
        at: u64,
        /// The file position of the next valid frame.
        intact_at: u64,
    },
}

/// The result of reading a log file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scan {
    /// The entries in index order, excluding those that were replaced.
    pub entries: Vec<Entry>,
    /// The file position of the last frame.
    pub last: u64,
    /// The file position at which the next frame is written.
    pub end: u64,
    /// The condition of the end of the log file.
    pub verdict: LogFileEnd,
}

/// An error in decoding the metadata log or snapshot.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the fields")]
pub enum StorageError {
    #[error("malformed frame at byte {at}: {malformed}")]
    Frame { at: u64, malformed: Malformed },
    #[error("out-of-order entry {index} of term {term} follows entry {last_index} of term {last_term}")]
    Order { index: u64, term: u64, last_index: u64, last_term: u64 },
    #[error("the snapshot is corrupt")]
    SnapshotDamaged,
    #[error("malformed snapshot: {0}")]
    SnapshotMalformed(#[from] Malformed),
    #[error("failed to apply the snapshot: {0}")]
    SnapshotUnfit(#[from] ApplyError),
}

/// Returns how many of the leading `entries` fit into one frame. The result is at least 1.
#[must_use]
pub fn frame_entries(entries: &[EncodedEntry]) -> usize {
    let mut bytes = FRAME_HEADER_BYTES;
    let fit = entries.iter().take_while(|entry| {
        bytes += POSITION_BYTES + entry.records.len();
        bytes <= FRAME_BYTES_MAX
    });
    fit.count().max(1)
}

/// Encodes `entries` as one frame, padded to whole blocks.
///
/// # Panics
/// If `entries` is empty.
#[must_use]
pub fn encode_frame(entries: &[EncodedEntry]) -> Vec<u8> {
    assert!(!entries.is_empty(), "a frame without entries");
    let mut frame = vec![0; FRAME_HEADER_BYTES];
    for entry in entries {
        frame.extend_from_slice(&entry.position.index.to_be_bytes());
        frame.extend_from_slice(&entry.position.term.to_be_bytes());
        frame.extend_from_slice(&entry.records);
    }
    let len = frame.len() as u32;
    frame[4..8].copy_from_slice(&len.to_be_bytes());
    frame[8..12].copy_from_slice(&(entries.len() as u32).to_be_bytes());
    let crc = crc32c::crc32c(&frame[4..]);
    frame[..4].copy_from_slice(&crc.to_be_bytes());

    let room = BLOCK - MARKER_BYTES;
    let mut out = Vec::with_capacity(frame.len().div_ceil(room) * BLOCK);
    for (i, part) in frame.chunks(room).enumerate() {
        out.extend_from_slice(if i == 0 { &FIRST } else { &CONTINUED });
        out.extend_from_slice(part);
        out.resize((i + 1) * BLOCK, 0);
    }
    out
}

/// Decodes a log file.
///
/// # Errors
/// If a frame has a valid checksum but invalid contents, for example because a newer release wrote it.
pub fn scan(bytes: &[u8]) -> Result<Scan, StorageError> {
    let mut entries: Vec<Entry> = Vec::new();
    let (mut last, mut at) = (0, 0);
    while let Some(frame) = read_frame(&bytes[at..]) {
        let fail = |malformed| StorageError::Frame { at: at as u64, malformed };
        join(&mut entries, take_entries(&frame).map_err(fail)?)?;
        last = at;
        at += frame_blocks(frame.len()) * BLOCK;
    }
    let rest = &bytes[at..];
    let later = (at + BLOCK..bytes.len()).step_by(BLOCK).find(|&b| read_frame(&bytes[b..]).is_some());
    let verdict = match later {
        Some(intact_at) => LogFileEnd::Damaged { at: at as u64, intact_at: intact_at as u64 },
        None if rest.iter().all(|b| *b == 0) => LogFileEnd::Clean,
        None => LogFileEnd::Torn { at: at as u64 },
    };
    Ok(Scan { entries, last: last as u64, end: at as u64, verdict })
}

/// Appends `more` to `entries`, dropping the entries that they replace.
///
/// # Errors
/// If an entry's index or term is out of order.
pub fn join(entries: &mut Vec<Entry>, more: Vec<Entry>) -> Result<(), StorageError> {
    more.into_iter().try_for_each(|entry| accept(entries, entry))
}

fn accept(entries: &mut Vec<Entry>, entry: Entry) -> Result<(), StorageError> {
    let Position { index, term } = entry.position;
    let kept = entries.partition_point(|before| before.position.index < index);
    let before = kept.checked_sub(1).map(|last| entries[last].position);
    let after_all = before.is_some() || entries.is_empty() || entries[0].position.index == index;
    if !after_all || before.is_some_and(|before| term < before.term) {
        let last = before.unwrap_or(entries[0].position);
        return Err(StorageError::Order { index, term, last_index: last.index, last_term: last.term });
    }
    if planted(Bug::KeepReplaced) && kept < entries.len() {
        return Ok(());
    }
    entries.truncate(kept);
    entries.push(entry);
    Ok(())
}

fn frame_blocks(len: usize) -> usize {
    len.div_ceil(BLOCK - MARKER_BYTES)
}

/// Returns the frame at the start of `bytes`, if it is complete and its checksum matches.
fn read_frame(bytes: &[u8]) -> Option<Vec<u8>> {
    let first = bytes.get(..BLOCK)?.strip_prefix(&FIRST)?;
    let len = u32::from_be_bytes(first[4..8].try_into().ok()?) as usize;
    if !(FRAME_HEADER_BYTES..=FRAME_BYTES_MAX).contains(&len) {
        return None;
    }
    let blocks = bytes.get(..frame_blocks(len) * BLOCK)?;
    let mut frame = Vec::with_capacity(blocks.len());
    for (i, block) in blocks.chunks_exact(BLOCK).enumerate() {
        frame.extend_from_slice(block.strip_prefix(if i == 0 { &FIRST } else { &CONTINUED })?);
    }
    frame.truncate(len);
    let crc = u32::from_be_bytes(frame[..4].try_into().ok()?);
    (crc == crc32c::crc32c(&frame[4..])).then_some(frame)
}

fn take_entries(frame: &[u8]) -> Result<Vec<Entry>, Malformed> {
    let mut r = Reader(&frame[8..]);
    let entries = r.list(ENTRY_BYTES_MIN, |r| {
        let position = Position { index: r.u64()?, term: r.u64()? };
        if position.index == 0 || position.term == 0 {
            return Err(Malformed::Range);
        }
        Ok(Entry { position, records: take_records(r)? })
    })?;
    r.end()?;
    Ok(entries)
}

/// Encodes an image as a snapshot file.
#[must_use]
pub fn encode_snapshot(image: &Image) -> Vec<u8> {
    let mut out = SNAPSHOT_MAGIC.to_vec();
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&image.position().index.to_be_bytes());
    out.extend_from_slice(&image.position().term.to_be_bytes());
    let mut records = image.to_records();
    records.extend(image.mark_records());
    put_records(&mut out, &records);
    let crc = crc32c::crc32c(&out[SNAPSHOT_CRC_FROM..]);
    out[SNAPSHOT_MAGIC.len()..SNAPSHOT_CRC_FROM].copy_from_slice(&crc.to_be_bytes());
    out
}

/// Decodes a snapshot file.
///
/// # Errors
/// If the bytes were not written by [`encode_snapshot`] in this or an older release.
pub fn decode_snapshot(bytes: &[u8]) -> Result<Image, StorageError> {
    let mut r = Reader(bytes);
    let whole = r.bytes(SNAPSHOT_MAGIC.len()).is_ok_and(|magic| magic == SNAPSHOT_MAGIC);
    let crc = r.u32().ok().filter(|_| whole).ok_or(StorageError::SnapshotDamaged)?;
    if crc != crc32c::crc32c(r.0) {
        return Err(StorageError::SnapshotDamaged);
    }
    let position = Position { index: r.u64()?, term: r.u64()? };
    let records = take_records(&mut r)?;
    r.end()?;
    let mut image = Image::default();
    for record in &records {
        image.apply(record)?;
    }
    image.advance_to_snapshot(position);
    Ok(image)
}
