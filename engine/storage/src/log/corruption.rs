//! The corrupt ranges of a partition's log, which are quarantined and skipped by reads.
//!
//! A range starts at the first batch that fails verification. It ends at the next valid batch listed in the offset
//! index, or at the end of its segment. The log is never truncated because of it, so later records stay readable and
//! the range can be repaired from another replica.
//!
//! The ranges are stored in the partition's part of the checkpoint, big-endian:
//!
//! | Field | Bytes |
//! |---|---|
//! | Count | 4 |
//! | Per range: segment (8), position (4), end position (4), first offset (8), end offset (8), detection time in ms (8), cause (1) | 41 |

use base::{Offset, WallMs};

use super::Malformed;
use super::cursor::Cursor;

/// The maximum number of corrupt ranges tracked per partition. Corruption beyond this limit still fails reads, but is
/// not remembered and has to be detected by each read.
pub const CORRUPT_RANGES_MAX: usize = 1024;

const RANGE_ENCODED_BYTES: usize = 41;

/// The check that a corrupt range failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CorruptionCause {
    /// A checksum does not match.
    Checksum,
    /// There is no batch header at the position, or its length or offsets are impossible.
    NotABatch,
    /// The batch is well-formed, but its offset or leader epoch is not the one expected at this position.
    Misplaced,
    /// The file is missing or too short.
    Missing,
    /// The disk returned a read error. The range is retried later, because the error may be transient.
    Unreadable,
}

impl CorruptionCause {
    const ALL: [CorruptionCause; 5] = [
        CorruptionCause::Checksum,
        CorruptionCause::NotABatch,
        CorruptionCause::Misplaced,
        CorruptionCause::Missing,
        CorruptionCause::Unreadable,
    ];

    /// Returns the name of the cause, for logs and machine-readable output.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            CorruptionCause::Checksum => "checksum",
            CorruptionCause::NotABatch => "not-a-batch",
            CorruptionCause::Misplaced => "misplaced",
            CorruptionCause::Missing => "missing",
            CorruptionCause::Unreadable => "unreadable",
        }
    }

    /// Returns whether the data is permanently lost on this disk, so that retrying the read cannot help.
    #[must_use]
    pub fn is_lasting(self) -> bool {
        self != CorruptionCause::Unreadable
    }

    fn code(self) -> u8 {
        CorruptionCause::ALL.iter().position(|c| *c == self).map_or(0, |at| at as u8)
    }
}

/// A corrupt byte range in one segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CorruptRange {
    /// The segment's base offset.
    pub segment: Offset,
    /// The byte position of the range's start in the segment.
    pub position: u32,
    /// The position of the next valid batch, or the end of the segment.
    pub end_position: u32,
    /// The first offset that cannot be read.
    pub first: Offset,
    /// The first readable offset after the range.
    pub end: Offset,
    /// When the corruption was detected.
    pub found_at: WallMs,
    /// The check that failed at the start of the range.
    pub cause: CorruptionCause,
}

/// A partition's corrupt ranges, sorted by offset and non-overlapping.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CorruptRanges {
    list: Vec<CorruptRange>,
}

impl CorruptRanges {
    /// Creates an empty list.
    #[must_use]
    pub fn new() -> CorruptRanges {
        CorruptRanges::default()
    }

    /// Returns whether no corruption is known.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Returns all ranges, sorted by offset.
    #[must_use]
    pub fn as_slice(&self) -> &[CorruptRange] {
        &self.list
    }

    /// Adds a range, merging it with overlapping ranges of the same segment. Returns false if the range is empty or
    /// already covered, or if the list is full.
    pub fn add(&mut self, range: CorruptRange) -> bool {
        if range.first >= range.end || range.position > range.end_position {
            return false;
        }
        let from = self.list.partition_point(|r| r.end <= range.first);
        let to = self.list.partition_point(|r| r.first < range.end);
        let overlapped = &self.list[from..to];
        if overlapped.iter().any(|r| r.first <= range.first && range.end <= r.end) {
            return false;
        }
        let mut whole = range;
        for old in overlapped.iter().filter(|old| old.segment == range.segment) {
            whole.position = whole.position.min(old.position);
            whole.end_position = whole.end_position.max(old.end_position);
            whole.first = whole.first.min(old.first);
            whole.end = whole.end.max(old.end);
        }
        if self.list.len() - overlapped.len() >= CORRUPT_RANGES_MAX {
            return false;
        }
        self.list.splice(from..to, [whole]);
        true
    }

    /// Returns the range that contains `offset`.
    #[must_use]
    pub fn holding(&self, offset: Offset) -> Option<&CorruptRange> {
        self.after(offset).filter(|r| r.first <= offset)
    }

    /// Returns the range that contains `offset`, or else the next range after it.
    #[must_use]
    pub fn after(&self, offset: Offset) -> Option<&CorruptRange> {
        self.list.get(self.list.partition_point(|r| r.end <= offset))
    }

    /// Returns the last range that ends at or before `offset`.
    #[must_use]
    pub fn before(&self, offset: Offset) -> Option<&CorruptRange> {
        self.list.partition_point(|r| r.end <= offset).checked_sub(1).map(|at| &self.list[at])
    }

    /// Returns the range that contains a byte position of `segment`.
    #[must_use]
    pub fn at(&self, segment: Offset, position: u64) -> Option<&CorruptRange> {
        let within = |r: &&CorruptRange| {
            r.segment == segment && (u64::from(r.position)..u64::from(r.end_position)).contains(&position)
        };
        self.list.iter().find(within)
    }

    /// Removes the range that contains `offset`, after a repair or in order to check it again.
    pub fn remove(&mut self, offset: Offset) -> Option<CorruptRange> {
        let at = self.list.partition_point(|r| r.end <= offset);
        self.list.get(at).is_some_and(|r| r.first <= offset).then(|| self.list.remove(at))
    }

    /// Removes the ranges of deleted segments: those that end at or below `first`, the first retained offset.
    pub fn drop_before(&mut self, first: Offset) {
        self.list.retain(|r| r.end > first);
    }

    /// Removes the ranges that extend beyond `end`, the new log end offset after a truncation.
    ///
    /// A range can span `end` only if it starts below the log start offset and the log is truncated to that offset.
    /// It is removed too, because the batches appended next are valid.
    pub fn truncate_from_end(&mut self, end: Offset) {
        self.list.retain(|r| r.end <= end);
    }

    /// Returns the total size of all ranges in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.list.iter().map(|r| u64::from(r.end_position - r.position)).sum()
    }

    /// Appends the checkpoint encoding to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend((self.list.len() as u32).to_be_bytes());
        for range in &self.list {
            out.extend(range.segment.0.to_be_bytes());
            out.extend(range.position.to_be_bytes());
            out.extend(range.end_position.to_be_bytes());
            out.extend(range.first.0.to_be_bytes());
            out.extend(range.end.0.to_be_bytes());
            out.extend(range.found_at.0.to_be_bytes());
            out.push(range.cause.code());
        }
    }

    /// Decodes the output of [`CorruptRanges::encode`] from the start of `bytes`. Also returns the number of bytes
    /// consumed.
    ///
    /// # Errors
    /// If the input is truncated or inconsistent.
    pub fn decode(bytes: &[u8]) -> Result<(CorruptRanges, usize), Malformed> {
        const WHAT: &str = "corrupt range entry";
        let mut from = Cursor::new(bytes);
        let count = from.count(RANGE_ENCODED_BYTES, "corrupt range count")?;
        let mut damages = CorruptRanges::new();
        for _ in 0..count {
            let malformed = from.malformed(WHAT);
            let range = CorruptRange {
                segment: Offset(from.i64(WHAT)?),
                position: from.u32(WHAT)?,
                end_position: from.u32(WHAT)?,
                first: Offset(from.i64(WHAT)?),
                end: Offset(from.i64(WHAT)?),
                found_at: WallMs(from.i64(WHAT)?),
                cause: *CorruptionCause::ALL.get(usize::from(from.u8(WHAT)?)).ok_or(malformed)?,
            };
            if !damages.add(range) {
                return Err(malformed);
            }
        }
        Ok((damages, from.at()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(segment: i64, first: i64, end: i64) -> CorruptRange {
        CorruptRange {
            segment: Offset(segment),
            position: (first - segment) as u32 * 10,
            end_position: (end - segment) as u32 * 10,
            first: Offset(first),
            end: Offset(end),
            found_at: WallMs(7),
            cause: CorruptionCause::Misplaced,
        }
    }

    fn listed(ranges: &[CorruptRange]) -> CorruptRanges {
        let mut damages = CorruptRanges::new();
        for range in ranges {
            assert!(damages.add(*range), "{range:?}");
        }
        damages
    }

    #[test]
    fn lookups_find_the_containing_next_and_previous_range() {
        let damages = listed(&[range(0, 50, 60), range(0, 10, 20), range(100, 100, 130)]);
        let bounds = |r: Option<&CorruptRange>| r.map(|r| (r.first.0, r.end.0));
        assert_eq!(bounds(damages.holding(Offset(9))), None);
        assert_eq!(bounds(damages.holding(Offset(10))), Some((10, 20)));
        assert_eq!(bounds(damages.holding(Offset(20))), None);
        assert_eq!(bounds(damages.after(Offset(20))), Some((50, 60)));
        assert_eq!(bounds(damages.before(Offset(20))), Some((10, 20)));
        assert_eq!(bounds(damages.before(Offset(19))), None);
        assert_eq!(bounds(damages.after(Offset(130))), None);
        assert_eq!(bounds(damages.at(Offset(100), 299)), Some((100, 130)));
        assert_eq!(bounds(damages.at(Offset(100), 300)), None);
        assert_eq!(damages.bytes(), 100 + 100 + 300);
    }

    #[test]
    fn overlapping_ranges_in_a_segment_are_merged() {
        let mut damages = listed(&[range(0, 10, 20), range(0, 30, 40)]);
        assert!(!damages.add(range(0, 12, 20)), "it is listed");
        assert!(!damages.add(range(0, 25, 25)), "it is empty");
        assert!(damages.add(range(0, 15, 35)));
        assert_eq!(damages, listed(&[range(0, 10, 40)]));
        assert_eq!(damages.remove(Offset(40)), None);
        assert_eq!(damages.remove(Offset(39)), Some(range(0, 10, 40)));
        assert!(damages.is_empty());
    }

    #[test]
    fn ranges_deleted_by_retention_are_dropped() {
        let mut damages = listed(&[range(0, 10, 20), range(0, 90, 100), range(100, 130, 150)]);
        damages.drop_before(Offset(100));
        assert_eq!(damages, listed(&[range(100, 130, 150)]));
    }

    #[test]
    fn truncation_drops_ranges_that_extend_beyond_the_new_log_end() {
        let mut damages = listed(&[range(0, 10, 20), range(0, 30, 50), range(100, 130, 150)]);
        // The log start offset is 40, and the log is truncated to it.
        damages.truncate_from_end(Offset(40));
        assert_eq!(damages, listed(&[range(0, 10, 20)]));
    }

    #[test]
    fn number_of_ranges_is_bounded() {
        let mut damages = CorruptRanges::new();
        for i in 0..CORRUPT_RANGES_MAX as i64 {
            assert!(damages.add(range(0, 10 * i, 10 * i + 5)));
        }
        assert!(!damages.add(range(0, 1_000_000, 1_000_001)));
        assert!(damages.add(range(0, 0, 25)), "one that takes others in still fits");
    }

    #[test]
    fn ranges_round_trip_and_malformed_encodings_are_rejected() {
        let damages = listed(&[range(0, 10, 20), range(100, 130, 150)]);
        let mut bytes = Vec::new();
        damages.encode(&mut bytes);
        let used = bytes.len();
        bytes.extend([9; 3]);
        assert_eq!(CorruptRanges::decode(&bytes), Ok((damages, used)));
        for cut in 0..used {
            assert!(CorruptRanges::decode(&bytes[..cut]).is_err(), "cut at {cut}");
        }
        for lie in [0, 4 + 40, 4 + 16] {
            let mut lying = bytes.clone();
            lying[lie] = 0x7F;
            assert!(CorruptRanges::decode(&lying).is_err(), "a lie at {lie}");
        }
    }
}
