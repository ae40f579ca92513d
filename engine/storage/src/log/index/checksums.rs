//! Checksums of the on-disk part of a `.txnindex`.

use base::io::BLOCK;

use super::entry::Check;
use crate::log::Malformed;
use crate::log::cursor::Cursor;

/// The number of index bytes that one checksum covers: the fewest whole blocks that hold a whole number of entries.
pub(super) const GROUP_BYTES: usize = 17 * BLOCK;

/// The number of index entries that one checksum covers.
pub const GROUP_ENTRIES: usize = 2_048;

/// The CRC-32C of each group of 2,048 entries in a `.txnindex`. The last group may be shorter.
///
/// One flipped bit in a producer ID would expose that producer's aborted records. Kafka's format has no field for
/// checksums, so they are stored in the checkpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupChecksums(Option<Vec<u32>>);

impl Default for GroupChecksums {
    fn default() -> GroupChecksums {
        GroupChecksums(Some(Vec::new()))
    }
}

impl GroupChecksums {
    /// The value for an index that was written by a release without checksums. Any contents pass verification.
    pub(super) const UNKNOWN: GroupChecksums = GroupChecksums(None);

    /// Returns whether there is at least one checksum.
    #[must_use]
    pub fn has_any(&self) -> bool {
        self.0.as_ref().is_some_and(|sums| !sums.is_empty())
    }

    /// Returns whether `entries` match the stored checksum with index `group`. Each checksum covers one group of
    /// 2,048 entries.
    #[must_use]
    pub fn holds(&self, group: usize, entries: &[u8]) -> bool {
        self.0.as_ref().is_none_or(|sums| sums.get(group) == Some(&crc32c::crc32c(entries)))
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.0.iter().flatten().flat_map(|sum| sum.to_be_bytes()));
    }

    /// Decodes the checksums of an index with `entries` entries.
    pub(super) fn decode(from: &mut Cursor<'_>, entries: usize) -> Result<GroupChecksums, Malformed> {
        let groups = entries.div_ceil(GROUP_ENTRIES);
        let sums = (0..groups).map(|_| from.u32("transaction index checksums"));
        Ok(GroupChecksums(Some(sums.collect::<Result<_, _>>()?)))
    }
}

impl Check for GroupChecksums {
    fn add(&mut self, at: usize, entries: &[u8]) {
        let Some(sums) = &mut self.0 else { return };
        let (joining, behind) = entries.split_at(entries.len().min(at.next_multiple_of(GROUP_BYTES) - at));
        if let Some(last) = sums.last_mut() {
            *last = crc32c::crc32c_append(*last, joining);
        }
        sums.extend(behind.chunks(GROUP_BYTES).map(crc32c::crc32c));
    }

    fn take_back(&mut self, at: usize, entries: &[u8]) -> bool {
        let Some(sums) = &mut self.0 else { return true };
        let read = entries.chunks(GROUP_BYTES).map(crc32c::crc32c);
        let holds = sums.get(at / GROUP_BYTES..).is_some_and(|behind| behind.iter().copied().eq(read));
        if holds {
            sums.truncate(at / GROUP_BYTES);
        }
        holds
    }
}
