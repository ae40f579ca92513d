//! The on-disk format of journal files.
//!
//! A file is a header block and then frames, each starting on a block of 4 KiB. All integers are
//! little-endian.
//!
//! File header (the first block; the rest of it is zero):
//!
//! | bytes | field |
//! |---|---|
//! | 0–7 | magic `RLJRNL01`, or `RLJRNL02` if a frame of the file may hold a `state` entry |
//! | 8–15 | incarnation: increases per lane with each use of a file; the low 16 bits are the core |
//! | 16–23 | the sequence number of the file's first frame |
//! | 24–25 | core |
//! | 26–27 | number of unflushed frames (relaxed topics only) just before the first frame; saturates at 65,535 |
//! | 28–31 | CRC-32C of bytes 0–27 |
//!
//! Frame header:
//!
//! | bytes | field |
//! |---|---|
//! | 0–7 | magic `RLFRAME1` |
//! | 8–15 | incarnation of the file |
//! | 16–23 | relaxed mark: in a durable frame, the last relaxed frame acknowledged before it was sealed; in a relaxed frame, the first frame that the flush mark covers, or zero if unknown |
//! | 24–31 | sequence number, consecutive per lane |
//! | 32–39 | flush mark: the highest sequence known durable when this frame was written |
//! | 40–43 | bytes of entries that follow the header |
//! | 44–47 | number of entries |
//! | 48–51 | CRC-32C of every entry header in order, then of this header with this field zero |
//! | 52–63 | zero |
//!
//! Entry header, followed by its payload without padding:
//!
//! | bytes | field |
//! |---|---|
//! | 0 | kind: 1 batch, 2 log start (no payload), 3 reserved, 4 extent, 5 state, 6 log ends, 7 high watermarks |
//! | 1–3 | zero |
//! | 4–7 | bytes of payload |
//! | 8–23 | topic id |
//! | 24–27 | partition |
//! | 28–31 | ownership generation |
//! | 32–35 | leader epoch |
//! | 36–39 | CRC-32C of the payload for kinds 4 to 7, otherwise zero |
//! | 40–47 | base offset (log start, state: the log start offset) |
//! | 48–55 | last offset |
//! | 56–63 | base offset of the segment |
//! | 64–71 | position in the segment |
//! | 72–79 | wall clock at append, ms |
//!
//! A batch's payload is covered by its own CRC-32C, and the 16 bytes outside that CRC (base offset,
//! length, epoch) by the entry header, which repeats them. The payload of an extent is described in
//! `extent.rs`.
//!
//! A `state` entry is a full snapshot of a partition, as in a checkpoint. Its generation is higher than that of the
//! partition's earlier entries, which it supersedes. It is written when a log is truncated or moves from another core.
//! A release without support for it would skip the entry and restore the old log, so files that may contain one use a
//! magic that those releases reject.
//!
//! Log end and high watermark entries cover many partitions, so their per-partition header fields are zero. See
//! `log_ends.rs` and `high_watermark.rs`.

use std::ops::RangeInclusive;

use base::io::BLOCK;
use base::{LeaderEpoch, Offset, PartitionKey, TopicId, WallMs};
use zerocopy::byteorder::little_endian::{I32, I64, U16, U32, U64};
use zerocopy::{FromBytes, FromZeros, Immutable, IntoBytes, KnownLayout, Unaligned};

use super::lane::Lane;

/// Length of a journal file's header block, in bytes.
pub const FILE_HEADER_BYTES: u64 = BLOCK as u64;

/// Length of a frame's header, in bytes.
pub const FRAME_HEADER_BYTES: usize = 64;

/// Length of an entry's header, in bytes.
pub const ENTRY_BYTES: usize = 80;

/// Maximum frame length in bytes, which bounds the memory needed to read a frame. It fits the largest batch plus the
/// entries already in the open frame.
pub const FRAME_BYTES_MAX: usize = 132 * 1024 * 1024;

const FILE_MAGIC: [u8; 8] = *b"RLJRNL01";
/// The magic of a journal file that may contain state entries, which are snapshots of a partition.
const FILE_MAGIC_STATES: [u8; 8] = *b"RLJRNL02";
/// The position of the version digits in the magic.
const FILE_VERSION_AT: usize = 6;
const FRAME_MAGIC: [u8; 8] = *b"RLFRAME1";

/// The header at the start of a journal file.
#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned, Clone, Copy, Debug)]
#[repr(C)]
pub struct FileHeader {
    magic: [u8; 8],
    incarnation: U64,
    first_sequence: U64,
    core: U16,
    unflushed: U16,
    crc: U32,
}

const FILE_CRC_AT: usize = 28;

/// The number of low bits of an incarnation that hold the core number.
const CORE_BITS: u32 = 16;

/// Returns the incarnation number for a core's next journal file, given the `highest` incarnation seen on any core.
///
/// All cores count from the same numbers, so the incarnation includes the core number. A frame that a misdirected
/// write puts in another core's file is then not accepted as valid.
#[must_use]
pub fn next_incarnation(highest: u64, core: u16) -> u64 {
    ((highest >> CORE_BITS) + 1) << CORE_BITS | u64::from(core)
}

/// Returns how many journal files a core has started after the one with incarnation `from`, up to `to`. A restart
/// skips numbers, so this may be too high.
#[must_use]
pub fn files_between(from: u64, to: u64) -> u64 {
    (to >> CORE_BITS).saturating_sub(from >> CORE_BITS)
}

/// Whether a file or frame with this incarnation may belong to `core`. Incarnations below 65,536 use an older format
/// without the core, so they may belong to any core.
#[must_use]
pub fn may_belong_to_core(incarnation: u64, core: u16) -> bool {
    incarnation >> CORE_BITS == 0 || incarnation as u16 == core
}

impl FileHeader {
    /// Creates the header for a new use of a file. Frames up to `flush_mark` have been flushed. Those between
    /// `flush_mark` and `first_sequence` were written and acknowledged without a flush.
    ///
    /// # Panics
    /// If the flush mark is not below the first frame.
    #[must_use]
    pub fn new(core: u16, incarnation: u64, first_sequence: u64, flush_mark: u64) -> FileHeader {
        assert!(flush_mark < first_sequence, "flush mark must precede frame {first_sequence}");
        let unflushed = u16::try_from(first_sequence - 1 - flush_mark).unwrap_or(u16::MAX);
        let mut header = FileHeader {
            magic: FILE_MAGIC,
            incarnation: incarnation.into(),
            first_sequence: first_sequence.into(),
            core: core.into(),
            unflushed: unflushed.into(),
            crc: 0.into(),
        };
        header.seal();
        header
    }

    /// Marks the file as one that may contain state entries (partition snapshots), so that startup can skip the
    /// other files when it looks for them.
    #[must_use]
    pub fn with_states(mut self) -> FileHeader {
        self.magic = FILE_MAGIC_STATES;
        self.seal();
        self
    }

    fn seal(&mut self) {
        self.crc = crc32c::crc32c(&self.as_bytes()[..FILE_CRC_AT]).into();
    }

    /// Parses the header at the start of `block`. Returns `None` unless its magic and checksum are valid.
    #[must_use]
    pub fn read(block: &[u8]) -> Option<FileHeader> {
        let (header, _) = FileHeader::read_from_prefix(block).ok()?;
        let known = [FILE_MAGIC, FILE_MAGIC_STATES].contains(&header.magic);
        let is_valid = known && header.crc.get() == crc32c::crc32c(&block[..FILE_CRC_AT]);
        is_valid.then_some(header)
    }

    /// Whether `block` starts with the journal magic of an unknown format version.
    #[must_use]
    pub fn is_newer(block: &[u8]) -> bool {
        block.starts_with(&FILE_MAGIC[..FILE_VERSION_AT])
            && ![FILE_MAGIC, FILE_MAGIC_STATES].iter().any(|magic| block.starts_with(magic))
            && block
                .get(FILE_VERSION_AT..FILE_MAGIC.len())
                .is_some_and(|version| version.iter().all(u8::is_ascii_digit))
    }

    /// Returns whether the header's checksum matches when its version is replaced by a known one. If so, the version
    /// bytes are corrupt and the file is not from a newer release.
    pub(crate) fn has_corrupt_version(block: &[u8]) -> bool {
        let rest = block.get(FILE_MAGIC.len()..).unwrap_or_default();
        [FILE_MAGIC, FILE_MAGIC_STATES]
            .iter()
            .any(|magic| FileHeader::read(&[&magic[..], rest].concat()).is_some())
    }

    /// The file's incarnation, which increases each time a journal file is reused.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.incarnation.get()
    }

    /// Returns whether the file may contain state entries, which are snapshots of a partition.
    #[must_use]
    pub fn may_hold_states(&self) -> bool {
        self.magic == FILE_MAGIC_STATES
    }

    /// The first frame's sequence number.
    #[must_use]
    pub fn first_sequence(&self) -> u64 {
        self.first_sequence.get()
    }

    /// The core that wrote the file.
    #[must_use]
    pub fn core(&self) -> u16 {
        self.core.get()
    }

    /// Whether frame `sequence` precedes this file and was acknowledged without a flush. Losing such a frame does not
    /// count as corruption, unless a later frame [proves](FrameHeader::flushed_relaxed_frames) that it was flushed.
    #[must_use]
    pub fn was_unflushed(&self, sequence: u64) -> bool {
        let (first, unflushed) = (self.first_sequence(), self.unflushed.get());
        sequence < first && (unflushed == u16::MAX || first - sequence <= u64::from(unflushed))
    }
}

/// The header at the start of a journal frame.
#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned, Clone, Copy, Debug)]
#[repr(C)]
pub struct FrameHeader {
    magic: [u8; 8],
    incarnation: U64,
    relaxed_mark: U64,
    sequence: U64,
    flush_mark: U64,
    payload_bytes: U32,
    entries: U32,
    crc: U32,
    zero_end: [u8; 12],
}

const _: () = assert!(size_of::<FrameHeader>() == FRAME_HEADER_BYTES);

impl FrameHeader {
    /// Creates a header with its checksum. `entries_crc` is the CRC-32C of all entry headers in order.
    #[must_use]
    pub fn new(
        incarnation: u64,
        sequence: u64,
        flush_mark: u64,
        relaxed_mark: u64,
        payload_bytes: u32,
        entries: u32,
        entries_crc: u32,
    ) -> FrameHeader {
        let mut header = FrameHeader {
            magic: FRAME_MAGIC,
            incarnation: incarnation.into(),
            relaxed_mark: relaxed_mark.into(),
            sequence: sequence.into(),
            flush_mark: flush_mark.into(),
            payload_bytes: payload_bytes.into(),
            entries: entries.into(),
            crc: 0.into(),
            zero_end: [0; 12],
        };
        header.crc = crc32c::crc32c_append(entries_crc, header.as_bytes()).into();
        header
    }

    /// Parses the header at the start of `bytes`, checking only the magic and the length limit. Verifying the checksum
    /// requires the entry headers.
    #[must_use]
    pub fn peek(bytes: &[u8]) -> Option<FrameHeader> {
        let (header, _) = FrameHeader::read_from_prefix(bytes).ok()?;
        let is_plausible = header.magic == FRAME_MAGIC
            && header.payload_bytes.get() as usize <= FRAME_BYTES_MAX - FRAME_HEADER_BYTES;
        is_plausible.then_some(header)
    }

    /// Whether the stored checksum matches the one computed from `entries_crc` and this header.
    #[must_use]
    pub fn matches(&self, entries_crc: u32) -> bool {
        let without_crc = FrameHeader { crc: 0.into(), ..*self };
        crc32c::crc32c_append(entries_crc, without_crc.as_bytes()) == self.crc.get()
    }

    /// The incarnation of the file that the frame was written to.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.incarnation.get()
    }

    /// The frame's sequence number.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.sequence.get()
    }

    /// Returns the highest sequence number that was known to be durable when the frame was written.
    #[must_use]
    pub fn flush_mark(&self) -> u64 {
        self.flush_mark.get()
    }

    /// In a durable frame, the last frame of the relaxed lane that recovery must replay before this frame, or 0 if there
    /// is none. In a relaxed frame, the start of [`Self::flushed_relaxed_frames`].
    #[must_use]
    pub fn relaxed_mark(&self) -> u64 {
        self.relaxed_mark.get()
    }

    /// The frames that this relaxed frame proves durable, in whichever file they are. The flush mark alone does not
    /// prove that for an earlier file, because an I/O error may have dropped that file's unflushed frames.
    #[must_use]
    pub fn flushed_relaxed_frames(&self) -> Option<RangeInclusive<u64>> {
        let is_relaxed = Lane::of_incarnation(self.incarnation()) == Lane::Relaxed;
        (is_relaxed && self.relaxed_mark() > 0).then(|| self.relaxed_mark()..=self.flush_mark())
    }

    /// The total size of the entries in bytes.
    #[must_use]
    pub fn payload_bytes(&self) -> usize {
        self.payload_bytes.get() as usize
    }

    /// The number of entries according to the header.
    #[must_use]
    pub fn entries(&self) -> u32 {
        self.entries.get()
    }

    /// The frame's size on disk: header, entries and padding to the next block.
    #[must_use]
    pub fn disk_bytes(&self) -> usize {
        (FRAME_HEADER_BYTES + self.payload_bytes()).next_multiple_of(BLOCK)
    }
}

/// The type of a journal entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EntryKind {
    /// A complete record batch.
    Batch,
    /// A new log start offset. Recovery must not restore records below it.
    LogStart,
    /// A record batch whose full blocks were written directly to its segment. The entry holds the batch header and
    /// the partial blocks at both ends.
    Extent,
    /// A snapshot of a partition's state, which supersedes the partition's earlier entries.
    State,
    /// The log end offsets of partitions that appear in the previous frame but not in this one.
    LogEnds,
    /// The high watermarks of replicated partitions.
    HighWatermarks,
}

impl EntryKind {
    fn code(self) -> u8 {
        match self {
            EntryKind::Batch => 1,
            EntryKind::LogStart => 2,
            EntryKind::Extent => 4,
            EntryKind::State => 5,
            EntryKind::LogEnds => 6,
            EntryKind::HighWatermarks => 7,
        }
    }
}

/// The header of a journal entry.
#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned, Clone, Copy, Debug)]
#[repr(C)]
pub struct EntryHeader {
    kind: u8,
    zero: [u8; 3],
    payload_bytes: U32,
    topic: [u8; 16],
    partition: I32,
    generation: U32,
    leader_epoch: I32,
    payload_crc: U32,
    base_offset: I64,
    last_offset: I64,
    segment: I64,
    position: U64,
    appended_at: I64,
}

const _: () = assert!(size_of::<EntryHeader>() == ENTRY_BYTES);

/// The partition, offsets and segment position assigned to a batch. Stored in the batch's entry header.
#[derive(Clone, Copy, Debug)]
pub struct BatchPlacement {
    /// The partition.
    pub key: PartitionKey,
    /// The partition's ownership generation. Entries of an earlier generation are obsolete, for example after a
    /// truncation or a move to another core.
    pub generation: u32,
    /// The leader epoch written into the batch.
    pub leader_epoch: LeaderEpoch,
    /// The batch's first offset.
    pub base_offset: Offset,
    /// The batch's last offset.
    pub last_offset: Offset,
    /// The base offset of the batch's segment.
    pub segment: Offset,
    /// The batch's byte position in the segment.
    pub position: u64,
    /// The wall-clock time of the append.
    pub appended_at: WallMs,
}

impl EntryHeader {
    /// Creates the header of a batch entry.
    #[must_use]
    pub fn batch(place: &BatchPlacement, payload_bytes: u32) -> EntryHeader {
        EntryHeader {
            kind: EntryKind::Batch.code(),
            zero: [0; 3],
            payload_bytes: payload_bytes.into(),
            topic: place.key.topic.0.into_bytes(),
            partition: place.key.index.into(),
            generation: place.generation.into(),
            leader_epoch: place.leader_epoch.0.into(),
            payload_crc: 0.into(),
            base_offset: place.base_offset.0.into(),
            last_offset: place.last_offset.0.into(),
            segment: place.segment.0.into(),
            position: place.position.into(),
            appended_at: place.appended_at.0.into(),
        }
    }

    /// Creates the header of a log start entry.
    #[must_use]
    pub fn log_start(place: &BatchPlacement) -> EntryHeader {
        EntryHeader { kind: EntryKind::LogStart.code(), ..EntryHeader::batch(place, 0) }
    }

    /// Creates the header of an extent entry from its payload's length and CRC-32C.
    #[must_use]
    pub fn extent(place: &BatchPlacement, payload_bytes: u32, payload_crc: u32) -> EntryHeader {
        EntryHeader {
            kind: EntryKind::Extent.code(),
            payload_crc: payload_crc.into(),
            ..EntryHeader::batch(place, payload_bytes)
        }
    }

    /// Creates the header of a state entry from its payload's length and CRC-32C.
    #[must_use]
    pub fn state(place: &BatchPlacement, payload_bytes: u32, payload_crc: u32) -> EntryHeader {
        EntryHeader {
            kind: EntryKind::State.code(),
            ..EntryHeader::extent(place, payload_bytes, payload_crc)
        }
    }

    /// Creates the header of an entry that lists many partitions, from its payload's length and CRC-32C.
    #[must_use]
    pub fn list(kind: EntryKind, payload_bytes: u32, payload_crc: u32) -> EntryHeader {
        EntryHeader {
            kind: kind.code(),
            payload_bytes: payload_bytes.into(),
            payload_crc: payload_crc.into(),
            ..EntryHeader::new_zeroed()
        }
    }

    /// Parses the header at the start of `bytes`. Returns `None` if the input is shorter than [`ENTRY_BYTES`].
    #[must_use]
    pub fn peek(bytes: &[u8]) -> Option<EntryHeader> {
        EntryHeader::read_from_prefix(bytes).ok().map(|(header, _)| header)
    }

    /// Returns the entry's kind, or `None` if this release does not know it.
    #[must_use]
    pub fn kind(&self) -> Option<EntryKind> {
        match self.kind {
            1 => Some(EntryKind::Batch),
            2 => Some(EntryKind::LogStart),
            4 => Some(EntryKind::Extent),
            5 => Some(EntryKind::State),
            6 => Some(EntryKind::LogEnds),
            7 => Some(EntryKind::HighWatermarks),
            _ => None,
        }
    }

    /// The size of the payload in bytes.
    #[must_use]
    pub fn payload_bytes(&self) -> usize {
        self.payload_bytes.get() as usize
    }

    /// Returns the CRC-32C of the payload for extent, state and list entries, or 0 for other kinds.
    #[must_use]
    pub fn payload_crc(&self) -> u32 {
        self.payload_crc.get()
    }

    /// The entry's partition, offsets and segment position.
    #[must_use]
    pub fn place(&self) -> BatchPlacement {
        BatchPlacement {
            key: PartitionKey {
                topic: TopicId(uuid::Uuid::from_bytes(self.topic)),
                index: self.partition.get(),
            },
            generation: self.generation.get(),
            leader_epoch: LeaderEpoch(self.leader_epoch.get()),
            base_offset: Offset(self.base_offset.get()),
            last_offset: Offset(self.last_offset.get()),
            segment: Offset(self.segment.get()),
            position: self.position.get(),
            appended_at: WallMs(self.appended_at.get()),
        }
    }
}

/// A marker that releases up to 0.3.0 kept beside the relaxed lane. It is not a journal file, and startup removes it.
pub(crate) const OBSOLETE_MARKER_NAME: &str = "journal-99999999";

fn file_prefix(lane: Lane) -> &'static str {
    match lane {
        Lane::Durable => "journal-",
        Lane::Relaxed => "journal-relaxed-",
    }
}

/// Returns the name of a journal file, such as `journal-00000007` or `journal-relaxed-00000002`.
#[must_use]
pub fn file_name(number: u32) -> String {
    let lane = Lane::of_file(number);
    format!("{}{:08}", file_prefix(lane), number - lane.first_file())
}

/// Parses the number from a journal file's name. Returns `None` for any other name.
#[must_use]
pub fn file_number(name: &str) -> Option<u32> {
    Lane::ALL.into_iter().find_map(|lane| {
        let digits = name
            .strip_prefix(file_prefix(lane))
            .filter(|digits| digits.len() == 8 && name != OBSOLETE_MARKER_NAME)
            .filter(|digits| digits.bytes().all(|digit| digit.is_ascii_digit()))?;
        Some(lane.first_file() + digits.parse::<u32>().ok()?)
    })
}
