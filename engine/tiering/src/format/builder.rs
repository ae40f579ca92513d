//! Cuts batches into blocks, and completes an object.

use std::collections::BTreeMap;

use base::record::{MAGIC, gap_batch};
use base::{LeaderEpoch, Offset, WallMs};
use bytes::Bytes;
use metadata::RemoteObject;
use uuid::Uuid;

use super::block::{BlockInfo, RemoteAborted, batches};
use super::index::ObjectIndex;
use super::spine::{Spine, SpineEntry};
use crate::sizes::TieringSizes;

/// The bytes given to an [`ObjectBuilder`] do not continue the object.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("cannot upload the batches from offset {offset}: {reason}")]
pub struct InvalidBatches {
    /// The offset after the last valid batch.
    pub offset: Offset,
    /// The check that failed.
    pub reason: &'static str,
}

/// An object that is ready to be uploaded.
#[derive(Clone, Debug)]
pub struct BuiltObject {
    /// The description for the metadata.
    pub object: RemoteObject,
    /// The leader epoch of the last batch.
    pub last_epoch: LeaderEpoch,
    /// The contents: the batches, the index, and any producer snapshot.
    pub parts: Vec<Bytes>,
}

/// Collects consecutive batches of a partition into an object, without copying them.
#[derive(Debug)]
pub struct ObjectBuilder {
    base: Offset,
    position: u64,
    sizes: TieringSizes,
    parts: Vec<Bytes>,
    blocks: Vec<BlockInfo>,
    /// Keyed by marker offset and producer, because every read that overlaps a transaction reports it again.
    aborted: BTreeMap<(Offset, i64), RemoteAborted>,
    last_epoch: LeaderEpoch,
    /// Whether the next batch must start a new block.
    is_block_closed: bool,
    producers: Option<Vec<u8>>,
}

impl ObjectBuilder {
    /// Starts an object that covers the offsets from `base`, and follows `position` bytes of earlier objects.
    #[must_use]
    pub fn new(base: Offset, position: u64, sizes: &TieringSizes) -> ObjectBuilder {
        ObjectBuilder {
            base,
            position,
            sizes: *sizes,
            parts: Vec::new(),
            blocks: Vec::new(),
            aborted: BTreeMap::new(),
            last_epoch: LeaderEpoch::default(),
            is_block_closed: false,
            producers: None,
        }
    }

    /// Appends whole batches, even beyond the object's target size, and the aborted transactions that overlap them.
    /// The object's first batch may begin below the base offset, and compaction may have left gaps between batches.
    ///
    /// # Errors
    /// If a batch is incomplete or out of order. The builder is then unchanged.
    pub fn push(
        &mut self,
        batches: impl Into<Bytes>,
        aborted: impl IntoIterator<Item = RemoteAborted>,
    ) -> Result<(), InvalidBatches> {
        self.append(batches.into(), false)?;
        self.aborted.extend(aborted.into_iter().map(|txn| ((txn.last, txn.producer), txn)));
        Ok(())
    }

    /// Like [`Self::push`], for batches whose aborted transactions are unknown. They share no block with other batches.
    ///
    ///
    /// # Errors
    /// See [`Self::push`].
    pub fn push_with_unknown_outcomes(&mut self, batches: Vec<u8>) -> Result<(), InvalidBatches> {
        self.append(batches.into(), true)
    }

    fn append(&mut self, bytes: Bytes, has_unknown_outcomes: bool) -> Result<(), InvalidBatches> {
        self.validate(&bytes)?;
        if !bytes.is_empty() {
            self.add_to_blocks(&bytes, has_unknown_outcomes);
            self.parts.push(bytes);
        }
        Ok(())
    }

    /// Appends a block that stands for the lost records up to `end`, and fails every read. `epoch` is the leader epoch of
    /// the last one, and `max_timestamp` is an upper bound on their timestamps.
    ///
    /// # Panics
    /// If `end` is not above the end of the object.
    pub fn push_lost(&mut self, end: Offset, epoch: LeaderEpoch, max_timestamp: i64) {
        assert!(self.end() < end, "the lost range ends at {end}, inside the object");
        let placeholder = gap_batch(end.plus(-1), end, epoch);
        self.is_block_closed = true;
        self.add_to_blocks(&placeholder, false);
        self.is_block_closed = true;
        self.parts.push(placeholder.into());
        let block = self.blocks.last_mut().expect("the placeholder has a block");
        (block.crc, block.max_timestamp) = (!block.crc, max_timestamp.max(-1));
    }

    /// Adds the encoded producer state at the base offset.
    pub fn set_producers(&mut self, snapshot: Vec<u8>) {
        self.producers = Some(snapshot);
    }

    fn validate(&self, bytes: &[u8]) -> Result<(), InvalidBatches> {
        let (mut offset, mut checked) = (self.end(), 0);
        for (range, header) in batches(bytes) {
            let is_first = self.is_empty() && checked == 0;
            let overlaps = header.base_offset() < offset && !is_first;
            if header.magic() != MAGIC || overlaps || header.next_offset() <= offset {
                return Err(InvalidBatches { offset, reason: "a batch is invalid or out of order" });
            }
            (offset, checked) = (header.next_offset(), range.end);
        }
        if checked != bytes.len() {
            return Err(InvalidBatches { offset, reason: "a batch is incomplete" });
        }
        if u32::try_from(self.bytes() + bytes.len()).is_err() {
            return Err(InvalidBatches { offset: self.end(), reason: "the object would exceed 4 GiB" });
        }
        Ok(())
    }

    fn add_to_blocks(&mut self, bytes: &[u8], has_unknown_outcomes: bool) {
        // Checksums are computed over whole runs of batches, which is much faster if the batches are small.
        let mut summed = 0;
        for (range, header) in batches(bytes) {
            let limit = self.sizes.block_bytes;
            if std::mem::take(&mut self.is_block_closed)
                || self.blocks.last().is_none_or(|block| {
                    block.bytes as usize + range.len() > limit
                        || block.has_unknown_outcomes != has_unknown_outcomes
                })
            {
                self.extend_checksum(&bytes[summed..range.start]);
                summed = range.start;
                let (base, start) = (self.end(), self.bytes() as u32);
                self.blocks.push(BlockInfo {
                    base,
                    end: base,
                    start,
                    bytes: 0,
                    max_timestamp: -1,
                    crc: 0,
                    has_unknown_outcomes,
                });
            }
            let block = self.blocks.last_mut().expect("a block is open");
            block.end = header.next_offset();
            block.bytes += range.len() as u32;
            block.max_timestamp = block.max_timestamp.max(header.max_timestamp());
            self.last_epoch = header.leader_epoch();
        }
        self.extend_checksum(&bytes[summed..]);
    }

    fn extend_checksum(&mut self, bytes: &[u8]) {
        if let Some(block) = self.blocks.last_mut() {
            block.crc = crc32c::crc32c_append(block.crc, bytes);
        }
    }

    /// Returns whether the object has no batch yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Returns whether the object has reached its target size.
    #[must_use]
    pub fn is_full(&self) -> bool {
        !self.is_empty() && self.remaining_bytes() == 0
    }

    /// The size of the batches so far.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.blocks.last().map_or(0, |block| block.range().end as usize)
    }

    /// The number of bytes up to the target size.
    #[must_use]
    pub fn remaining_bytes(&self) -> usize {
        self.sizes.object_bytes.saturating_sub(self.bytes())
    }

    /// The offset after the last batch, or the base offset if there is none.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.blocks.last().map_or(self.base, |block| block.end)
    }

    /// Completes the object with an index that holds `spine`, and then adds the object to `spine`. If the upload
    /// fails, the caller must discard that spine. `now` is the retention time if no batch has a timestamp.
    ///
    /// # Panics
    /// If the object is empty, or overlaps an object of the spine.
    #[must_use]
    pub fn finish(self, id: Uuid, now: WallMs, spine: &mut Spine) -> BuiltObject {
        assert!(!self.is_empty(), "an object has at least one batch");
        let (base, end) = (self.base, self.end());
        let max_timestamp = self.blocks.iter().map(|block| block.max_timestamp).fold(-1, i64::max);
        let mut object = RemoteObject {
            id,
            base,
            end,
            position: self.position,
            data_bytes: self.bytes() as u32,
            index_bytes: 0,
            index_crc: 0,
            max_timestamp,
            retention_time: if max_timestamp < 0 { now } else { WallMs(max_timestamp) },
        };
        let index = ObjectIndex {
            blocks: self.blocks.into(),
            aborted: self.aborted.into_values().filter(|txn| txn.overlaps(base, end)).collect(),
            spine: spine.entries().into(),
            producers: self.producers.as_ref().map(|bytes| (bytes.len() as u32, crc32c::crc32c(bytes))),
        };
        assert!(index.is_consistent(&object), "readers would reject the index of offsets {base} to {end}");
        assert_eq!(
            self.parts.iter().map(Bytes::len).sum::<usize>(),
            object.data_bytes as usize,
            "the blocks do not cover the batches"
        );
        let encoded = index.encode(&object);
        (object.index_bytes, object.index_crc) = (encoded.len() as u32, crc32c::crc32c(&encoded));
        spine.push(SpineEntry::single(object), self.sizes.fanout);
        let mut parts = self.parts;
        parts.push(encoded.into());
        if let Some(mut snapshot) = self.producers {
            let from_index = object.index_bytes + (snapshot.len() + size_of::<u32>()) as u32;
            snapshot.extend_from_slice(&from_index.to_be_bytes());
            parts.push(snapshot.into());
        }
        BuiltObject { object, last_epoch: self.last_epoch, parts }
    }
}
