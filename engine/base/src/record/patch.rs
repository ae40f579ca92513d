//! In-place changes to a batch's header that require a new checksum.

use super::header::{Attributes, BatchHeader, seal_crc};
use crate::{ProducerEpoch, ProducerId, WallMs};

/// A header change that the broker must make before it appends a batch. Such changes are rare, and require copying
/// the batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Patch {
    /// Sets the broker's time as the timestamp of every record (`message.timestamp.type=LogAppendTime`).
    AppendTime(WallMs),
    /// Corrects a maximum timestamp in the header that does not match the records.
    MaxTimestamp(i64),
}

impl Patch {
    /// Applies the change and updates the checksum.
    ///
    /// # Panics
    /// If `batch` is shorter than a header.
    pub fn apply(self, batch: &mut [u8]) {
        match self {
            Patch::AppendTime(now) => stamp_append_time(batch, now),
            Patch::MaxTimestamp(max) => {
                BatchHeader::peek_mut(batch).expect("the batch is complete").set_max_timestamp(max);
                seal_crc(batch);
            }
        }
    }
}

/// Sets a batch's timestamp type to `LogAppendTime`, and its maximum timestamp to `now`.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn stamp_append_time(batch: &mut [u8], now: WallMs) {
    let header = BatchHeader::peek_mut(batch).expect("the batch is complete");
    header.add_attributes(Attributes::LOG_APPEND_TIME);
    header.set_max_timestamp(now.0);
    seal_crc(batch);
}

/// The fields that a load generator changes when it reuses a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stamp {
    /// The first record's new timestamp in milliseconds. The other records keep their deltas.
    pub base_timestamp: i64,
    /// The producer ID, epoch and base sequence, or `None` for a non-idempotent batch.
    pub producer: Option<(ProducerId, ProducerEpoch, i32)>,
}

/// Updates a prebuilt batch's timestamps and producer fields for reuse, without changing its records.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn restamp(batch: &mut [u8], stamp: &Stamp) {
    let header = BatchHeader::peek_mut(batch).expect("the batch is complete");
    header.shift_timestamps(stamp.base_timestamp);
    match stamp.producer {
        Some((id, epoch, sequence)) => header.set_producer(id.0, epoch.0, sequence),
        None => header.set_producer(-1, -1, -1),
    }
    seal_crc(batch);
}
