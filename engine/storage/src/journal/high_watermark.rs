//! The on-disk format of the high watermarks of replicated partitions. A restarted broker has no other source for them
//! while the other replicas are down.
//!
//! A journal entry contains a list of these little-endian records. A list for all partitions follows each checkpoint.
//!
//! | bytes | field |
//! |---|---|
//! | 0–15, 16–19 | topic id, partition |
//! | 20–23 | the latest known leader epoch |
//! | 24–31 | the high watermark |
//!
//! The stored value may lag the true high watermark. It never exposes uncommitted records, because it does not apply to
//! records of epochs later than the stored one.

use base::{LeaderEpoch, Offset, PartitionKey, TopicId};
use zerocopy::byteorder::little_endian::{I32, I64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// A partition's high watermark and leader epoch as stored on disk.
#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned, Clone, Copy, PartialEq, Eq, Debug)]
#[repr(C)]
pub struct HighWatermarkEntry {
    topic: [u8; 16],
    partition: I32,
    epoch: I32,
    end: I64,
}

impl HighWatermarkEntry {
    /// Creates a record from the high watermark `end` and the latest known leader epoch.
    #[must_use]
    pub fn new(key: PartitionKey, epoch: LeaderEpoch, end: Offset) -> HighWatermarkEntry {
        HighWatermarkEntry {
            topic: key.topic.0.into_bytes(),
            partition: key.index.into(),
            epoch: epoch.0.into(),
            end: end.0.into(),
        }
    }

    /// The topic id and partition index.
    #[must_use]
    pub fn key(&self) -> PartitionKey {
        PartitionKey { topic: TopicId(uuid::Uuid::from_bytes(self.topic)), index: self.partition.get() }
    }

    /// The latest leader epoch known when the record was written.
    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.epoch.get())
    }

    /// The high watermark.
    #[must_use]
    pub fn end(&self) -> Offset {
        Offset(self.end.get())
    }
}
