//! The entry types of the offset index and the time index.

use std::fmt::Debug;

use base::Offset;
use base::io::BLOCK;

/// A fixed-size entry of an index file, ordered by a key.
pub trait Entry: Copy {
    /// The entry's size on disk.
    const BYTES: usize;
    /// The size of an entry group: the fewest whole blocks that hold a whole number of entries.
    const GROUP_BYTES: usize;
    /// The key that lookups compare.
    type Key: Ord + Copy + Debug;
    /// The checksums used to verify entries on disk.
    type Check: Check;

    /// Decodes an entry from exactly [`Entry::BYTES`] bytes. Every byte pattern is accepted.
    fn read(bytes: &[u8]) -> Self;
    /// Appends the entry's bytes.
    fn write(self, out: &mut Vec<u8>);
    /// Returns the key that the index is sorted by.
    fn key(self) -> Self::Key;
    /// Returns the last offset of the batch that the entry refers to, given the segment's base offset. It increases
    /// with the key.
    fn last_offset(self, base: Offset) -> Offset;
}

/// Checksums that verify an index's on-disk entries without keeping them in memory.
pub trait Check: Clone + Default + Eq + Debug {
    /// Adds whole entries that were appended at byte position `at` of the file.
    fn add(&mut self, at: usize, entries: &[u8]);
    /// Verifies `entries` against the checksums from byte position `at` to the end of the index, and then removes
    /// those checksums. `at` must be the start of an entry group. Returns false and changes nothing on a mismatch.
    fn take_back(&mut self, at: usize, entries: &[u8]) -> bool;
}

/// The offset and time indexes have no checksums, because they are only hints that are checked against the segment.
impl Check for () {
    fn add(&mut self, _at: usize, _entries: &[u8]) {}

    fn take_back(&mut self, _at: usize, _entries: &[u8]) -> bool {
        true
    }
}

/// An entry of the offset index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OffsetEntry {
    /// The batch's last offset, relative to the segment's base offset.
    pub relative: u32,
    /// The batch's byte position in the segment. If the index is corrupt, it may be beyond the segment's end.
    pub position: u32,
}

/// An entry of the time index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeEntry {
    /// The segment's maximum timestamp up to and including the indexed batch, in milliseconds.
    pub timestamp: i64,
    /// The last offset of the batch with that timestamp, relative to the segment's base offset.
    pub relative: u32,
}

impl OffsetEntry {
    /// Returns the absolute offset, given the segment's base offset.
    #[must_use]
    pub fn offset(self, base: Offset) -> Offset {
        Offset(base.0.saturating_add(i64::from(self.relative)))
    }
}

impl TimeEntry {
    /// Returns the absolute offset, given the segment's base offset.
    #[must_use]
    pub fn offset(self, base: Offset) -> Offset {
        Offset(base.0.saturating_add(i64::from(self.relative)))
    }
}

impl Entry for OffsetEntry {
    const BYTES: usize = 8;
    const GROUP_BYTES: usize = BLOCK;
    type Key = u32;
    type Check = ();

    fn read(bytes: &[u8]) -> OffsetEntry {
        let word = |at: usize| u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        OffsetEntry { relative: word(0), position: word(4) }
    }

    fn write(self, out: &mut Vec<u8>) {
        out.extend(self.relative.to_be_bytes());
        out.extend(self.position.to_be_bytes());
    }

    fn key(self) -> u32 {
        self.relative
    }

    fn last_offset(self, base: Offset) -> Offset {
        self.offset(base)
    }
}

impl Entry for TimeEntry {
    const BYTES: usize = 12;
    const GROUP_BYTES: usize = 3 * BLOCK;
    type Key = i64;
    type Check = ();

    fn read(bytes: &[u8]) -> TimeEntry {
        let word = |at: usize| u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        let timestamp = (u64::from(word(0)) << 32 | u64::from(word(4))) as i64;
        TimeEntry { timestamp, relative: word(8) }
    }

    fn write(self, out: &mut Vec<u8>) {
        out.extend(self.timestamp.to_be_bytes());
        out.extend(self.relative.to_be_bytes());
    }

    fn key(self) -> i64 {
        self.timestamp
    }

    fn last_offset(self, base: Offset) -> Offset {
        self.offset(base)
    }
}

const _: () = assert!(OffsetEntry::GROUP_BYTES.is_multiple_of(OffsetEntry::BYTES));
const _: () = assert!(TimeEntry::GROUP_BYTES.is_multiple_of(TimeEntry::BYTES));
