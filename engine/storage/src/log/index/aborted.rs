//! A segment's `.txnindex` file, which lists aborted transactions in Kafka's format, version 0.
//!
//! | Bytes | Field |
//! |---|---|
//! | 0–1 | Version, 0 |
//! | 2–9 | Producer ID |
//! | 10–17 | Offset of the transaction's first record |
//! | 18–25 | Offset of the abort marker, which is in this segment. Entries are sorted by it. |
//! | 26–33 | Last stable offset at the time of the abort. No transaction aborted later starts below it. |
//!
//! A segment without aborted transactions has no such file.

use std::collections::BTreeMap;

use base::Offset;

use super::checksums::{GROUP_BYTES, GROUP_ENTRIES, GroupChecksums};
use super::entry::Entry;
use crate::log::Malformed;
use crate::log::cursor::Cursor;

/// An aborted transaction, whose records `read_committed` consumers must skip.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbortedTxn {
    /// The producer ID.
    pub producer: i64,
    /// The offset of the transaction's first record.
    pub first: Offset,
    /// The offset of the transaction's abort marker.
    pub last: Offset,
    /// The last stable offset at the time of the abort.
    pub last_stable: Offset,
}

impl AbortedTxn {
    /// Returns whether the transaction, from its first record to its marker, overlaps `from..end`.
    #[must_use]
    pub fn touches(&self, from: Offset, end: Offset) -> bool {
        self.last >= from && self.first < end
    }
}

impl Entry for AbortedTxn {
    const BYTES: usize = 34;
    const GROUP_BYTES: usize = GROUP_BYTES;
    type Key = i64;
    type Check = GroupChecksums;

    fn read(bytes: &[u8]) -> AbortedTxn {
        let at = |at: usize| i64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        AbortedTxn {
            producer: at(2),
            first: Offset(at(10)),
            last: Offset(at(18)),
            last_stable: Offset(at(26)),
        }
    }

    fn write(self, out: &mut Vec<u8>) {
        out.extend([0, 0]);
        for field in [self.producer, self.first.0, self.last.0, self.last_stable.0] {
            out.extend(field.to_be_bytes());
        }
    }

    fn key(self) -> i64 {
        self.last.0
    }

    fn last_offset(self, _base: Offset) -> Offset {
        self.last
    }
}

const _: () = assert!(GROUP_BYTES == GROUP_ENTRIES * AbortedTxn::BYTES);

/// The expected length and checksums of a `.txnindex`. They are verified because a missing, truncated or corrupt
/// index would expose aborted records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AbortedIndex {
    /// The number of entries.
    pub entries: usize,
    /// The checksums of the index entries.
    pub sums: GroupChecksums,
}

/// A flag in the encoded entry count, set if checksums follow.
const HAS_SUMS: u32 = 1 << 31;

/// The closed segments that have a `.txnindex`.
///
/// The checkpoint encoding is big-endian: a count (4), then each segment's base offset (8) and entry count (4), in
/// ascending order. If the top bit of the entry count is set, the [`GroupChecksums`] follow, at 4 bytes each.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AbortedIndexes(BTreeMap<Offset, AbortedIndex>);

impl AbortedIndexes {
    /// Returns whether no closed segment has a `.txnindex`.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records the index of the newly closed segment at `base`.
    pub fn close(&mut self, base: Offset, index: AbortedIndex) {
        match index.entries {
            0 => self.0.remove(&base),
            _ => self.0.insert(base, index),
        };
    }

    /// Returns the index of the segment at `base`.
    #[must_use]
    pub fn of(&self, base: Offset) -> Option<&AbortedIndex> {
        self.0.get(&base)
    }

    /// Returns the indexes of the segments with a base offset in `from..end`, in ascending order.
    pub fn range(&self, from: Offset, end: Offset) -> impl Iterator<Item = (Offset, &AbortedIndex)> {
        self.0.range(from..end.max(from)).map(|(base, index)| (*base, index))
    }

    /// Removes the transaction indexes of the segments with a base offset in `from..end`. Call this when those
    /// segments were deleted or no longer have a `.txnindex`.
    pub fn forget(&mut self, from: Offset, end: Offset) {
        self.0.retain(|base, _| *base < from || *base >= end);
    }

    /// Appends the checkpoint encoding to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend((self.0.len() as u32).to_be_bytes());
        for (base, AbortedIndex { entries, sums }) in &self.0 {
            out.extend(base.0.to_be_bytes());
            out.extend((*entries as u32 | if sums.has_any() { HAS_SUMS } else { 0 }).to_be_bytes());
            sums.encode(out);
        }
    }

    /// Decodes the output of [`AbortedIndexes::encode`] from the start of `bytes`. Also returns the number of bytes
    /// consumed.
    ///
    /// # Errors
    /// If the input is truncated or inconsistent.
    pub fn decode(bytes: &[u8]) -> Result<(AbortedIndexes, usize), Malformed> {
        const WHAT: &str = "segments with aborted transactions";
        let mut from = Cursor::new(bytes);
        let mut read = BTreeMap::new();
        for _ in 0..from.count(12, WHAT)? {
            let malformed = from.malformed(WHAT);
            let (base, word) = (Offset(from.i64(WHAT)?), from.u32(WHAT)?);
            let entries = (word & !HAS_SUMS) as usize;
            let rises = read.last_key_value().is_none_or(|(last, _)| *last < base);
            if base.0 < 0 || entries == 0 || !rises {
                return Err(malformed);
            }
            let sums = if word & HAS_SUMS == 0 {
                GroupChecksums::UNKNOWN
            } else {
                GroupChecksums::decode(&mut from, entries)?
            };
            read.insert(base, AbortedIndex { entries, sums });
        }
        Ok((AbortedIndexes(read), from.at()))
    }
}

#[cfg(test)]
mod tests {
    use base::io::BLOCK;

    use super::*;
    use crate::log::IndexTail;
    use crate::log::index::FileTail;

    /// Creates an index tail with `entries` unwritten entries.
    fn tail_of(entries: i64) -> FileTail<AbortedTxn> {
        let mut tail = FileTail::new();
        for n in 0..entries {
            tail.push(AbortedTxn {
                producer: n,
                first: Offset(2 * n),
                last: Offset(2 * n + 1),
                last_stable: Offset(2 * n + 2),
            });
        }
        tail
    }

    #[test]
    fn checksums_ignore_write_boundaries_and_detect_a_bit_flip_in_any_group() {
        let unwritten = tail_of(5_000);
        let (file, whole) = (unwritten.unwritten().1.to_vec(), unwritten.whole());
        for blocks in [1, 5, 17, 40] {
            let mut index = IndexTail::begun(Offset::ZERO, unwritten.clone());
            for end in (0..file.len()).step_by(blocks * BLOCK) {
                index.aborted.written_to(end as u64);
                let mut bytes = Vec::new();
                index.encode(&mut bytes);
                assert_eq!(IndexTail::decode(&bytes), Ok((index.clone(), bytes.len())));
                assert_eq!(index.aborted.whole(), whole, "{blocks} blocks at a time");
            }
        }
        // Truncates the index at offset 200. Returns `None` if the file fails verification.
        let cut = |file: &[u8]| {
            let last = FileTail::<AbortedTxn>::last_group(file.len() as u64) as usize;
            let mut tail =
                FileTail::<AbortedTxn>::of_file(file.len() as u64, &file[last..], whole.sums.clone())?;
            while let Err((at, bytes)) = tail.cut(Offset::ZERO, Offset(200)) {
                tail.take_back(at, &file[at as usize..][..bytes]).then_some(())?;
            }
            Some(tail.whole())
        };
        assert_eq!(cut(&file), Some(tail_of(100).whole()));
        for shorter in [AbortedTxn::GROUP_BYTES, 2 * AbortedTxn::GROUP_BYTES, file.len() - AbortedTxn::BYTES]
        {
            assert_eq!(cut(&file[..shorter]), None, "{shorter} bytes");
        }
        for at in [9, AbortedTxn::GROUP_BYTES + 9, file.len() - 1] {
            let mut rotten = file.clone();
            rotten[at] ^= 1;
            assert_eq!(cut(&rotten), None, "byte {at}");
        }
    }

    #[test]
    fn index_stored_without_checksums_is_trusted_and_never_gains_checksums() {
        let stored = [&1u32.to_be_bytes()[..], &40i64.to_be_bytes(), &3u32.to_be_bytes()].concat();
        let (indexes, _) = AbortedIndexes::decode(&stored).expect("whole");
        let index = indexes.of(Offset(40)).expect("named");
        assert!(index.entries == 3 && index.sums.holds(0, b"any"));
        let mut again = Vec::new();
        indexes.encode(&mut again);
        assert_eq!(again, stored);

        // Build the version 2 encoding, which has no checksums, of an active segment's index with one block on disk.
        // To do so, remove the only checksum from the end of the current encoding and change the version byte.
        let mut index = IndexTail::begun(Offset::ZERO, tail_of(200));
        index.aborted.written_to(BLOCK as u64);
        let mut stored = Vec::new();
        index.encode(&mut stored);
        stored.truncate(stored.len() - 4);
        stored[0] = 2;
        let (index, used) = IndexTail::decode(&stored).expect("whole");
        assert_eq!(
            (used, index.aborted.whole()),
            (stored.len(), AbortedIndex { entries: 200, sums: GroupChecksums::UNKNOWN })
        );
    }

    #[test]
    fn entry_uses_kafka_format() {
        let entry = AbortedTxn { producer: 7, first: Offset(10), last: Offset(20), last_stable: Offset(9) };
        let mut bytes = Vec::new();
        entry.write(&mut bytes);
        assert_eq!(bytes.len(), AbortedTxn::BYTES);
        assert_eq!((&bytes[..2], bytes[9], bytes[17], bytes[25], bytes[33]), (&[0, 0][..], 7, 10, 20, 9));
        assert_eq!(AbortedTxn::read(&bytes), entry);
        let touched = [(0, 10), (0, 11), (20, 30), (21, 30)]
            .map(|(from, end)| entry.touches(Offset(from), Offset(end)));
        assert_eq!(touched, [false, true, true, false]);
    }

    #[test]
    fn closed_segment_indexes_round_trip() {
        let mut indexes = AbortedIndexes::default();
        for (base, entries) in [(0, 3), (40, 0), (80, 5_000), (90, 7)] {
            indexes.close(Offset(base), tail_of(entries).whole());
        }
        indexes.forget(Offset(85), Offset(91));
        let mut bytes = Vec::new();
        indexes.encode(&mut bytes);
        assert_eq!(AbortedIndexes::decode(&bytes), Ok((indexes.clone(), bytes.len())));
        let below: Vec<_> =
            indexes.range(Offset(0), Offset(80)).map(|(base, index)| (base, index.entries)).collect();
        assert_eq!(below, [(Offset(0), 3)]);
        assert_eq!(
            [80, 40].map(|base| indexes.of(Offset(base)).map(|index| index.entries)),
            [Some(5_000), None]
        );
        for cut in 0..bytes.len() {
            assert!(AbortedIndexes::decode(&bytes[..cut]).is_err(), "cut at {cut}");
        }
    }
}
