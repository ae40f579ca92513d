//! The `swap` file, which records a compaction in progress. After a crash at any step, recovery uses it to keep
//! either the old segments or the new one, and to delete the leftover files.
//!
//! The file is `cores/<core>/swap`. It is big-endian and replaced atomically.
//!
//! | Bytes | Field |
//! |---|---|
//! | 0–7 | Magic `RLSWAP01` |
//! | 8–11 | CRC-32C of the rest |
//! | 12 | State: 0 while the new files are being written, 1 once they are committed |
//! | 13–28, 29–32 | Topic ID, partition |
//! | 33–40, 41–48 | Base offsets of the group and of the next segment |
//! | 49–52 | In state 1: length of the new segment |
//! | 53–60, 61–68 | In state 1: its maximum timestamp, and the offset of that timestamp |
//! | 69–76 | In state 1: the group's last append time in milliseconds |

use base::{Offset, PartitionKey, TopicId, WallMs};
use uuid::Uuid;

use crate::log::Malformed;
use crate::log::cursor::Cursor;
use crate::log::index::TimestampOffset;
use crate::log::segments::Segment;

const MAGIC: [u8; 8] = *b"RLSWAP01";
const CRC_AT: usize = 8;
const BODY_AT: usize = 12;

/// The maximum size of a `swap` file in bytes.
pub const SWAP_BYTES_MAX: usize = 77;

/// The progress of replacing a group of segments with one compacted segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Swap {
    /// The partition being compacted.
    pub key: PartitionKey,
    /// The base offset of the group's first segment, and of the new segment.
    pub base: Offset,
    /// The base offset of the segment after the group.
    pub end: Offset,
    /// The new segment, once its files are complete. From then on it replaces the group.
    pub segment: Option<Segment>,
}

impl Swap {
    /// Encodes the `swap` file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(SWAP_BYTES_MAX);
        out.extend(MAGIC);
        out.extend([0; 4]);
        out.push(u8::from(self.segment.is_some()));
        out.extend(self.key.topic.0.as_bytes());
        out.extend(self.key.index.to_be_bytes());
        out.extend(self.base.0.to_be_bytes());
        out.extend(self.end.0.to_be_bytes());
        if let Some(segment) = &self.segment {
            out.extend(segment.bytes.to_be_bytes());
            out.extend(segment.max.timestamp.to_be_bytes());
            out.extend(segment.max.offset.0.to_be_bytes());
            out.extend(segment.last_append.0.to_be_bytes());
        }
        let crc = crc32c::crc32c(&out[BODY_AT..]);
        out[CRC_AT..BODY_AT].copy_from_slice(&crc.to_be_bytes());
        out
    }

    /// Decodes a `swap` file.
    ///
    /// # Errors
    /// If the magic or checksum is wrong, or the fields are inconsistent.
    pub fn decode(bytes: &[u8]) -> Result<Swap, Malformed> {
        const WHAT: &str = "swap";
        let mut from = Cursor::new(bytes);
        let malformed = from.malformed(WHAT);
        let magic = from.take(MAGIC.len(), WHAT)?;
        let crc = from.u32(WHAT)?;
        if magic != MAGIC || crc != crc32c::crc32c(&bytes[BODY_AT..]) {
            return Err(malformed);
        }
        let whole = from.u8(WHAT)?;
        let topic = Uuid::from_slice(from.take(16, WHAT)?).map_err(|_| malformed)?;
        let key = PartitionKey { topic: TopicId(topic), index: from.i32(WHAT)? };
        let (base, end) = (Offset(from.i64(WHAT)?), Offset(from.i64(WHAT)?));
        let segment = if whole == 0 {
            None
        } else {
            Some(Segment {
                base,
                bytes: from.u32(WHAT)?,
                max: TimestampOffset { timestamp: from.i64(WHAT)?, offset: Offset(from.i64(WHAT)?) },
                last_append: WallMs(from.i64(WHAT)?),
            })
        };
        let sized = segment.as_ref().is_none_or(|s| s.bytes <= i32::MAX as u32);
        if whole > 1 || base.0 < 0 || end <= base || !sized || from.left() > 0 {
            return Err(malformed);
        }
        Ok(Swap { key, base, end, segment })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn swap(segment: Option<Segment>) -> Swap {
        let key = PartitionKey { topic: TopicId(Uuid::from_u128(7)), index: 3 };
        Swap { key, base: Offset(10), end: Offset(50), segment }
    }

    fn segment() -> Segment {
        Segment {
            base: Offset(10),
            bytes: 4711,
            max: TimestampOffset { timestamp: 99, offset: Offset(49) },
            last_append: WallMs(100),
        }
    }

    #[test]
    fn swap_file_round_trips_before_and_after_the_commit() {
        for swap in [swap(None), swap(Some(segment()))] {
            let bytes = swap.encode();
            assert!(bytes.len() <= SWAP_BYTES_MAX);
            assert_eq!(Swap::decode(&bytes), Ok(swap));
        }
    }

    #[test]
    fn truncated_corrupt_or_inconsistent_swap_is_rejected() {
        let bytes = swap(Some(segment())).encode();
        for at in 0..bytes.len() {
            assert!(Swap::decode(&bytes[..at]).is_err(), "cut at {at}");
            for bit in 0..8 {
                let mut rotten = bytes.clone();
                rotten[at] ^= 1 << bit;
                assert!(Swap::decode(&rotten).is_err(), "bit {bit} of byte {at}");
            }
        }
        let backwards = Swap { end: Offset(10), ..swap(None) };
        assert!(Swap::decode(&backwards.encode()).is_err());
    }
}
