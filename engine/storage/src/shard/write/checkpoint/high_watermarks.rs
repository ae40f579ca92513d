//! The checkpoint trailer that stores the high watermarks of replicated partitions. A checkpoint is valid
//! without one.
//!
//! | bytes | field |
//! |---|---|
//! | 0–7 | magic `RLSHOWN1` |
//! | 8–15 | checkpoint generation, to detect a trailer left by an earlier checkpoint |
//! | 16–19 | number of partitions |
//! | 20–23 | CRC-32C of bytes 0–19 and of the list |
//! | … | the list, encoded as in the journal's high watermark entries |

use zerocopy::{FromBytes, IntoBytes};

use crate::journal::HighWatermarkEntry;

pub(crate) const HEADER_BYTES: usize = 24;

const MAGIC: [u8; 8] = *b"RLSHOWN1";

const CRC_AT: usize = 20;

/// Appends the trailer for checkpoint `generation`, unless there are no high watermarks.
pub(crate) fn add(out: &mut Vec<u8>, generation: u64, watermarks: &[HighWatermarkEntry]) {
    if watermarks.is_empty() {
        return;
    }
    let mut header = [0; HEADER_BYTES];
    header[..8].copy_from_slice(&MAGIC);
    header[8..16].copy_from_slice(&generation.to_be_bytes());
    header[16..CRC_AT].copy_from_slice(&(watermarks.len() as u32).to_be_bytes());
    let crc = crc32c::crc32c_append(crc32c::crc32c(&header[..CRC_AT]), watermarks.as_bytes());
    header[CRC_AT..].copy_from_slice(&crc.to_be_bytes());
    out.extend(header);
    out.extend(watermarks.as_bytes());
}

/// The trailer's length according to its unverified header, or 0 if `bytes` does not start with a trailer.
pub(crate) fn claimed_bytes(bytes: &[u8]) -> u64 {
    let count = bytes.get(16..CRC_AT).filter(|_| bytes.starts_with(&MAGIC));
    let count = count.map_or(0, |count| u32::from_be_bytes(count.try_into().expect("four bytes")));
    if count == 0 {
        0
    } else {
        HEADER_BYTES as u64 + u64::from(count) * size_of::<HighWatermarkEntry>() as u64
    }
}

/// Decodes the trailer. Returns an empty list if it is missing, corrupt or from another generation.
pub(crate) fn read(bytes: &[u8], generation: u64) -> Vec<HighWatermarkEntry> {
    let claimed = usize::try_from(claimed_bytes(bytes)).unwrap_or(usize::MAX);
    let Some((header, list)) = bytes.get(..claimed).and_then(|bytes| bytes.split_at_checked(HEADER_BYTES))
    else {
        return Vec::new();
    };
    let crc = crc32c::crc32c_append(crc32c::crc32c(&header[..CRC_AT]), list);
    let is_valid = header[8..16] == generation.to_be_bytes() && header[CRC_AT..] == crc.to_be_bytes();
    <[HighWatermarkEntry]>::ref_from_bytes(list)
        .ok()
        .filter(|_| is_valid)
        .map(<[HighWatermarkEntry]>::to_vec)
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use base::{LeaderEpoch, Offset, PartitionKey};

    use super::*;

    #[test]
    fn trailer_is_ignored_if_stale_truncated_or_corrupt() {
        let watermarks: Vec<HighWatermarkEntry> = (1..4)
            .map(|n| HighWatermarkEntry::new(PartitionKey::default(), LeaderEpoch(n), Offset(70)))
            .collect();
        let mut bytes = Vec::new();
        add(&mut bytes, 7, &watermarks);
        assert_eq!(claimed_bytes(&bytes), bytes.len() as u64);
        // Trailing bytes in the file are ignored.
        bytes.extend([9; 100]);
        assert_eq!(read(&bytes, 7), watermarks);
        assert_eq!(read(&bytes, 5), []);
        assert_eq!(read(&bytes[..100], 7), []);
        bytes[40] ^= 1;
        assert_eq!(read(&bytes, 7), []);
        assert_eq!(read(&[], 7), []);
    }
}
