//! The entries of evicted producers, packed into a tenth of the memory without losing any field.
//!
//! A record is a producer ID (8 bytes), a length (1 byte) and the entry's fields as varints. Records are sorted by ID,
//! and grouped into blocks that are small enough to scan and to copy on every change. This format is never stored.

use std::collections::BTreeMap;
use std::ops::Range;

use base::Offset;
use base::record::varint;

use super::entry::{BatchMetadata, ProducerEntry};
use super::marker::MarkerMetadata;

/// A larger block is split in two.
const BLOCK_BYTES_MAX: usize = 1024;

/// The memory of a block's slot in a half-empty tree node, and of the allocator's rounding.
const BLOCK_OVERHEAD_BYTES: usize = 96;

const RECORD_HEADER_BYTES: usize = 9;

const WHOLE: i64 = 1;
const FORGOTTEN: i64 = 2;
const HAS_MARKER: i64 = 4;

/// A map from producer IDs to entries without an open transaction.
#[derive(Clone, Debug, Default)]
pub(super) struct PackedEntries {
    /// Each block holds the producers from its key up to the next key. No block is empty.
    blocks: BTreeMap<i64, Box<[u8]>>,
    len: usize,
    record_bytes: usize,
    stored_bytes: usize,
    /// An upper bound on the offsets in the entries.
    last_offset: Option<Offset>,
}

impl PackedEntries {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(super) fn memory_bytes(&self) -> usize {
        self.record_bytes + self.blocks.len() * BLOCK_OVERHEAD_BYTES
    }

    /// Returns the size of the entries in a checkpoint.
    #[inline]
    pub(super) fn stored_bytes(&self) -> usize {
        self.stored_bytes
    }

    /// Returns false only if all batches and markers are below `offset`.
    pub(super) fn may_reach(&self, offset: Offset) -> bool {
        self.last_offset >= Some(offset)
    }

    pub(super) fn contains(&self, producer: i64) -> bool {
        self.find(producer).is_some()
    }

    pub(super) fn get(&self, producer: i64) -> Option<ProducerEntry> {
        self.find(producer).map(|(_, block, record)| unpack(&block[record]))
    }

    /// Returns the entries, sorted by producer ID.
    pub(super) fn iter(&self) -> impl Iterator<Item = (i64, ProducerEntry)> {
        self.blocks.values().flat_map(|block| records(block).map(|(id, record)| (id, unpack(&block[record]))))
    }

    /// Adds a producer that the map does not contain.
    pub(super) fn insert(&mut self, producer: i64, entry: &ProducerEntry) {
        let record = pack(producer, entry);
        let (key, block) = self.block_of(producer).unwrap_or((i64::MIN, &[]));
        let next = records(block).find(|(id, _)| *id >= producer);
        assert!(next.as_ref().is_none_or(|(id, _)| *id > producer), "producer {producer} was evicted twice");
        let (before, after) = block.split_at(next.map_or(block.len(), |(_, next)| next.start));
        let block = [before, &record, after].concat();
        if block.len() > BLOCK_BYTES_MAX
            && let Some((id, middle)) = records(&block).find(|(_, record)| 2 * record.start >= block.len())
        {
            self.blocks.insert(key, block[..middle.start].into());
            self.blocks.insert(id, block[middle.start..].into());
        } else {
            self.blocks.insert(key, block.into());
        }
        self.len += 1;
        self.record_bytes += record.len();
        self.stored_bytes += entry.stored_bytes();
        self.last_offset = self.last_offset.max(entry.last_offset());
    }

    pub(super) fn remove(&mut self, producer: i64) -> Option<ProducerEntry> {
        let (key, block, record) = self.find(producer)?;
        let entry = unpack(&block[record.clone()]);
        let rest = [&block[..record.start], &block[record.end..]].concat();
        if rest.is_empty() {
            self.blocks.remove(&key);
        } else {
            self.blocks.insert(key, rest.into());
        }
        self.len -= 1;
        self.record_bytes -= record.len();
        self.stored_bytes -= entry.stored_bytes();
        Some(entry)
    }

    fn block_of(&self, producer: i64) -> Option<(i64, &[u8])> {
        self.blocks.range(..=producer).next_back().map(|(&key, block)| (key, &**block))
    }

    /// Returns the key of a producer's block, the block, and the position of its record.
    fn find(&self, producer: i64) -> Option<(i64, &[u8], Range<usize>)> {
        let (key, block) = self.block_of(producer)?;
        records(block).find(|(id, _)| *id == producer).map(|(_, record)| (key, block, record))
    }
}

/// Returns the producer ID and the position of each record in a block.
fn records(block: &[u8]) -> impl Iterator<Item = (i64, Range<usize>)> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let start = end;
        let [id @ .., len] = *block[start..].first_chunk::<RECORD_HEADER_BYTES>()?;
        end += usize::from(len);
        Some((i64::from_ne_bytes(id), start..end))
    })
}

fn pack(producer: i64, entry: &ProducerEntry) -> Vec<u8> {
    let ProducerEntry {
        epoch,
        ref batches,
        is_whole,
        is_forgotten,
        coordinator_epoch,
        last_timestamp,
        txn_first_offset,
        marker,
    } = *entry;
    assert_eq!(txn_first_offset, None, "producer {producer} was evicted during a transaction");
    let mut out = Vec::with_capacity(u8::MAX.into());
    out.extend_from_slice(&producer.to_ne_bytes());
    out.push(0);
    let mut put = |fields: &[i64]| fields.iter().for_each(|field| varint::put(&mut out, *field));
    let flag = |is_set: bool, flag: i64| i64::from(is_set) * flag;
    let flags = flag(is_whole, WHOLE) | flag(is_forgotten, FORGOTTEN) | flag(marker.is_some(), HAS_MARKER);
    put(&[epoch.into(), flags, coordinator_epoch.into(), last_timestamp, batches.len() as i64]);
    if let Some(MarkerMetadata { offset, epoch, timestamp }) = marker {
        put(&[offset.0, epoch.into(), timestamp.wrapping_sub(last_timestamp)]);
    }
    for &BatchMetadata { epoch, last_sequence, last_offset, offset_delta, timestamp } in batches {
        let time_delta = timestamp.wrapping_sub(last_timestamp);
        put(&[epoch.into(), last_sequence.into(), last_offset.0, offset_delta.into(), time_delta]);
    }
    out[RECORD_HEADER_BYTES - 1] = out.len().try_into().expect("the longest record has 217 bytes");
    out
}

fn unpack(record: &[u8]) -> ProducerEntry {
    let mut fields = &record[RECORD_HEADER_BYTES..];
    let mut next = || varint::take_i64(&mut fields).expect("a packed record is complete");
    let mut entry = ProducerEntry::new(next() as i16);
    let flags = next();
    (entry.is_whole, entry.is_forgotten) = (flags & WHOLE != 0, flags & FORGOTTEN != 0);
    (entry.coordinator_epoch, entry.last_timestamp) = (next() as i32, next());
    let batches = next();
    entry.marker = (flags & HAS_MARKER != 0).then(|| MarkerMetadata {
        offset: Offset(next()),
        epoch: next() as i16,
        timestamp: next().wrapping_add(entry.last_timestamp),
    });
    for _ in 0..batches {
        entry.batches.push(BatchMetadata {
            epoch: next() as i16,
            last_sequence: next() as i32,
            last_offset: Offset(next()),
            offset_delta: next() as i32,
            timestamp: next().wrapping_add(entry.last_timestamp),
        });
    }
    entry
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::log::producers::BATCHES_KEPT;

    /// Builds an entry whose fields all differ, and have any size.
    fn entry(bits: i64) -> ProducerEntry {
        let field = |index: u32| bits.rotate_left(5 * index) >> (bits & 0x38);
        let batch = |index| BatchMetadata {
            epoch: field(index) as i16,
            last_sequence: field(index + 1) as i32,
            last_offset: Offset(field(index + 2)),
            offset_delta: field(index + 3) as i32,
            timestamp: field(index + 4),
        };
        let marker =
            MarkerMetadata { offset: Offset(field(9)), epoch: field(10) as i16, timestamp: field(11) };
        ProducerEntry {
            epoch: field(12) as i16,
            batches: (0..(bits >> 8) as u32 % (BATCHES_KEPT as u32 + 1)).map(batch).collect(),
            is_whole: bits & 1 != 0,
            is_forgotten: bits & 2 != 0,
            coordinator_epoch: field(13) as i32,
            last_timestamp: field(14),
            txn_first_offset: None,
            marker: (bits & 4 != 0).then_some(marker),
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            rng_seed: RngSeed::Fixed(1),
            ..ProptestConfig::with_cases(30)
        })]

        #[test]
        fn behaves_like_a_map(changes in prop::collection::vec((0..150_i64, any::<i64>()), 1..600)) {
            let (mut packed, mut model) = (PackedEntries::default(), BTreeMap::new());
            for (producer, bits) in changes {
                let removed = model.remove(&producer);
                prop_assert_eq!(&packed.get(producer), &removed);
                prop_assert_eq!(&packed.remove(producer), &removed);
                if removed.is_none() {
                    packed.insert(producer, &entry(bits));
                    model.insert(producer, entry(bits));
                }
            }
            prop_assert!(packed.iter().eq(model.clone()));
            prop_assert!(packed.blocks.values().all(|block| block.len() <= BLOCK_BYTES_MAX));
            prop_assert!(model.keys().all(|producer| packed.remove(*producer).is_some()));
            prop_assert_eq!((packed.len(), packed.memory_bytes(), packed.stored_bytes()), (0, 0, 0));
        }
    }
}
