//! Remembers the only batch of evicted one-time producers, so that its retry is still recognized as a duplicate.
//!
//! A broker assigns consecutive producer IDs, so a bitmap describes many one-time producers in the memory of one
//! producer entry. It lacks the offsets of their batches, and checkpoints do not store it.

use std::collections::BTreeMap;

use base::Offset;

/// The number of consecutive producer IDs in one bitmap.
const IDS_PER_BITMAP: i64 = 64;

/// The number of bitmaps that fit into the memory of one producer entry, even if the tree's nodes are half empty.
const BITMAPS_PER_ENTRY: usize = 4;

/// Identifies a producer's batch that starts at sequence number 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct FirstBatch {
    pub(super) producer: i64,
    pub(super) epoch: i16,
    pub(super) last_sequence: i32,
}

impl FirstBatch {
    /// Returns the key of this batch's bitmap, and its bit there.
    fn locate(self) -> (FirstBatch, u64) {
        let index = self.producer.rem_euclid(IDS_PER_BITMAP);
        (FirstBatch { producer: self.producer - index, ..self }, 1 << index)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ProducerBitmap {
    bits: u64,
    /// The highest last offset of the batches.
    last_offset: Offset,
}

/// A set of first batches that are in the log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct FirstBatches {
    bitmaps: BTreeMap<FirstBatch, ProducerBitmap>,
}

impl FirstBatches {
    pub(super) fn insert(&mut self, batch: FirstBatch, last_offset: Offset) {
        let (key, bit) = batch.locate();
        let bitmap = self.bitmaps.entry(key).or_insert(ProducerBitmap { bits: 0, last_offset });
        bitmap.bits |= bit;
        bitmap.last_offset = bitmap.last_offset.max(last_offset);
    }

    /// If the set contains `batch`, returns an upper bound on its end offset.
    pub(super) fn end_of(&self, batch: FirstBatch) -> Option<Offset> {
        let (key, bit) = batch.locate();
        let bitmap = self.bitmaps.get(&key).filter(|bitmap| bitmap.bits & bit != 0)?;
        Some(bitmap.last_offset.plus(1))
    }

    /// Returns the batches that certainly remain in a log that is truncated to `offset`. A batch that is wrongly
    /// reported as a duplicate would be lost.
    pub(super) fn below(&self, offset: Offset) -> FirstBatches {
        self.filtered(|last_offset| last_offset < offset)
    }

    /// Drops the bitmaps whose batches are all below `offset`.
    pub(super) fn forget_below(&mut self, offset: Offset) {
        *self = self.filtered(|last_offset| last_offset >= offset);
    }

    fn filtered(&self, keeps: impl Fn(Offset) -> bool) -> FirstBatches {
        let kept = self.bitmaps.iter().filter(|(_, bitmap)| keeps(bitmap.last_offset));
        FirstBatches { bitmaps: kept.map(|(&key, &bitmap)| (key, bitmap)).collect() }
    }

    /// Returns the memory of the set, as a number of producer entries.
    pub(super) fn charged_entries(&self) -> usize {
        self.bitmaps.len().div_ceil(BITMAPS_PER_ENTRY)
    }
}
