//! The 61-byte header of a record batch.
//!
//! | bytes | field | note |
//! |---|---|---|
//! | 0–7 | base offset | set by the broker; outside the CRC |
//! | 8–11 | batch length | bytes after this field: total − 12 |
//! | 12–15 | partition leader epoch | set by the leader; outside the CRC |
//! | 16 | magic | 2 |
//! | 17–20 | CRC-32C | over bytes 21 to the end |
//! | 21–22 | attributes | codec 0–2, append time 3, transactional 4, control 5, delete horizon 6 |
//! | 23–26 | last offset delta | last offset = base + delta |
//! | 27–34 | base timestamp | ms; the delete horizon where attribute 6 is set |
//! | 35–42 | max timestamp | ms |
//! | 43–50 | producer id | −1 = none |
//! | 51–52 | producer epoch | −1 = none |
//! | 53–56 | base sequence | −1 = none |
//! | 57–60 | record count | records follow; if compressed, one blob of all of them |

use zerocopy::byteorder::big_endian::{I16, I32, I64, U32};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

use crate::{LeaderEpoch, Offset};

/// Length of the header, in bytes.
pub const HEADER_BYTES: usize = 61;

/// The size of the base offset and batch length fields. A batch's total size is its length field plus this number.
pub const LOG_OVERHEAD: usize = 12;

/// The only batch format version (magic) that Ringlog reads or writes.
pub const MAGIC: i8 = 2;

/// A batch header, with the same layout in memory and on disk.
#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned, Clone, Copy, Debug)]
#[repr(C)]
pub struct BatchHeader {
    base_offset: I64,
    batch_length: I32,
    leader_epoch: I32,
    magic: i8,
    crc: U32,
    attributes: I16,
    last_offset_delta: I32,
    base_timestamp: I64,
    max_timestamp: I64,
    producer_id: I64,
    producer_epoch: I16,
    base_sequence: I32,
    record_count: I32,
}

const _: () = assert!(size_of::<BatchHeader>() == HEADER_BYTES);

/// How the records of a batch are compressed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[expect(missing_docs, reason = "the variants are the codec names")]
pub enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// The source of a batch's timestamps.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum TimestampType {
    /// The producer set the timestamps.
    #[default]
    CreateTime,
    /// The broker set the timestamp when it appended the batch.
    LogAppendTime,
}

/// The attribute bits of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Attributes(pub i16);

impl Attributes {
    /// Bit 3: the timestamp type is `LogAppendTime`.
    pub const LOG_APPEND_TIME: i16 = 1 << 3;
    /// Bit 4: the batch is part of a transaction.
    pub const TRANSACTIONAL: i16 = 1 << 4;
    /// Bit 5: the batch is a control batch, such as a transaction marker.
    pub const CONTROL: i16 = 1 << 5;
    /// Bit 6: the base timestamp field holds the delete horizon, after which compaction may remove the batch's
    /// tombstones and markers (KIP-534).
    pub const DELETE_HORIZON: i16 = 1 << 6;

    /// Returns the codec, or `None` for the undefined IDs 5–7.
    #[must_use]
    pub fn codec(self) -> Option<Codec> {
        match self.0 & 7 {
            0 => Some(Codec::None),
            1 => Some(Codec::Gzip),
            2 => Some(Codec::Snappy),
            3 => Some(Codec::Lz4),
            4 => Some(Codec::Zstd),
            _ => None,
        }
    }

    /// Returns these attributes with the codec replaced.
    #[must_use]
    pub fn with_codec(self, codec: Codec) -> Attributes {
        let id = match codec {
            Codec::None => 0,
            Codec::Gzip => 1,
            Codec::Snappy => 2,
            Codec::Lz4 => 3,
            Codec::Zstd => 4,
        };
        Attributes(self.0 & !7 | id)
    }

    /// Returns the batch's timestamp type.
    #[must_use]
    pub fn timestamp_type(self) -> TimestampType {
        if self.0 & Self::LOG_APPEND_TIME != 0 {
            TimestampType::LogAppendTime
        } else {
            TimestampType::CreateTime
        }
    }

    /// Returns whether the batch belongs to a transaction.
    #[must_use]
    pub fn is_transactional(self) -> bool {
        self.0 & Self::TRANSACTIONAL != 0
    }

    /// Returns whether the batch holds a control record.
    #[must_use]
    pub fn is_control(self) -> bool {
        self.0 & Self::CONTROL != 0
    }
}

impl BatchHeader {
    /// Returns the header at the start of `bytes`, or `None` if there are fewer than 61 bytes. The fields are not
    /// validated.
    #[must_use]
    #[inline]
    pub fn peek(bytes: &[u8]) -> Option<&BatchHeader> {
        BatchHeader::ref_from_prefix(bytes).ok().map(|(header, _)| header)
    }

    /// Like [`BatchHeader::peek`], but allows modifying the header in place.
    #[must_use]
    #[inline]
    pub fn peek_mut(bytes: &mut [u8]) -> Option<&mut BatchHeader> {
        BatchHeader::mut_from_prefix(bytes).ok().map(|(header, _)| header)
    }

    /// Sets the base offset and leader epoch. The CRC does not cover them, so it stays valid.
    pub fn stamp(&mut self, base_offset: Offset, epoch: LeaderEpoch) {
        self.base_offset.set(base_offset.0);
        self.leader_epoch.set(epoch.0);
    }

    /// Returns the first record's offset.
    #[must_use]
    pub fn base_offset(&self) -> Offset {
        Offset(self.base_offset.get())
    }

    /// Returns the last record's offset.
    #[must_use]
    pub fn last_offset(&self) -> Offset {
        Offset(self.base_offset.get().wrapping_add(i64::from(self.last_offset_delta.get())))
    }

    /// Returns the offset after the last record.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        Offset(self.last_offset().0.wrapping_add(1))
    }

    /// Returns whether the batch spans more offsets than it has records, which happens only after compaction.
    #[must_use]
    pub fn is_compacted(&self) -> bool {
        self.record_count() <= self.last_offset_delta()
    }

    /// Returns the raw batch length field, which is the total size minus 12. It is unvalidated and may be negative.
    #[must_use]
    pub fn batch_length(&self) -> i32 {
        self.batch_length.get()
    }

    /// Returns the batch's total size, or `None` if the length field makes it shorter than a header.
    #[must_use]
    #[inline]
    pub fn total_bytes(&self) -> Option<usize> {
        let total = i64::from(self.batch_length.get()) + LOG_OVERHEAD as i64;
        usize::try_from(total).ok().filter(|&n| n >= HEADER_BYTES)
    }

    /// Returns the epoch of the leader that appended the batch.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.leader_epoch.get())
    }

    /// Returns the format version. Only 2 is supported.
    #[must_use]
    pub fn magic(&self) -> i8 {
        self.magic
    }

    /// Returns the stored CRC-32C.
    #[must_use]
    pub fn crc(&self) -> u32 {
        self.crc.get()
    }

    /// Returns the attribute bits.
    #[must_use]
    pub fn attributes(&self) -> Attributes {
        Attributes(self.attributes.get())
    }

    /// Returns the last offset minus the base offset.
    #[must_use]
    pub fn last_offset_delta(&self) -> i32 {
        self.last_offset_delta.get()
    }

    /// Returns the time in milliseconds after which compaction may remove the batch's tombstones or marker, or `None`
    /// if compaction has not set it yet.
    #[must_use]
    pub fn delete_horizon(&self) -> Option<i64> {
        (self.attributes().0 & Attributes::DELETE_HORIZON != 0).then(|| self.base_timestamp())
    }

    /// Returns the timestamp that the records' deltas are relative to, in milliseconds. It is the first record's
    /// timestamp, or the delete horizon if that is set.
    #[must_use]
    pub fn base_timestamp(&self) -> i64 {
        self.base_timestamp.get()
    }

    /// Returns the maximum timestamp, in milliseconds.
    #[must_use]
    pub fn max_timestamp(&self) -> i64 {
        self.max_timestamp.get()
    }

    /// Returns the producer ID, or −1 if there is none.
    #[must_use]
    pub fn producer_id(&self) -> i64 {
        self.producer_id.get()
    }

    /// Returns the producer epoch, or −1 if there is none.
    #[must_use]
    pub fn producer_epoch(&self) -> i16 {
        self.producer_epoch.get()
    }

    /// Returns the first record's sequence number, or −1 if there is none.
    #[must_use]
    pub fn base_sequence(&self) -> i32 {
        self.base_sequence.get()
    }

    /// Returns the declared number of records.
    #[must_use]
    pub fn record_count(&self) -> i32 {
        self.record_count.get()
    }
}

/// The header fields that the caller of `BatchHeader::compose` supplies. The remaining fields are derived or set
/// later.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fields {
    pub(super) total_bytes: usize,
    pub(super) attributes: i16,
    pub(super) count: i32,
    pub(super) base_timestamp: i64,
    pub(super) max_timestamp: i64,
    pub(super) producer_id: i64,
    pub(super) producer_epoch: i16,
    pub(super) base_sequence: i32,
}

/// The header fields that change when a batch's records are rewritten.
#[derive(Clone, Copy, Debug)]
pub(super) struct Body {
    /// The size of the records after the header.
    pub(super) bytes: usize,
    pub(super) attributes: i16,
    pub(super) count: i32,
    pub(super) base_timestamp: i64,
    pub(super) max_timestamp: i64,
}

impl BatchHeader {
    /// Creates a header with base offset 0, and without a leader epoch or checksum.
    pub(super) fn compose(fields: &Fields) -> BatchHeader {
        let length = i32::try_from(fields.total_bytes - LOG_OVERHEAD).expect("a batch is far below 2 GiB");
        BatchHeader {
            base_offset: 0.into(),
            batch_length: length.into(),
            leader_epoch: (-1).into(),
            magic: MAGIC,
            crc: 0.into(),
            attributes: fields.attributes.into(),
            last_offset_delta: (fields.count - 1).into(),
            base_timestamp: fields.base_timestamp.into(),
            max_timestamp: fields.max_timestamp.into(),
            producer_id: fields.producer_id.into(),
            producer_epoch: fields.producer_epoch.into(),
            base_sequence: fields.base_sequence.into(),
            record_count: fields.count.into(),
        }
    }

    /// Returns a header for this batch after its records were rewritten as `body`. The offsets, leader epoch and
    /// producer fields are kept. The caller must recompute the checksum.
    pub(super) fn around(&self, body: &Body) -> BatchHeader {
        let length =
            i32::try_from(HEADER_BYTES - LOG_OVERHEAD + body.bytes).expect("a batch is far below 2 GiB");
        BatchHeader {
            batch_length: length.into(),
            attributes: body.attributes.into(),
            base_timestamp: body.base_timestamp.into(),
            max_timestamp: body.max_timestamp.into(),
            record_count: body.count.into(),
            ..*self
        }
    }

    /// Shifts the batch's timestamps so that the first record has the timestamp `base`.
    pub(super) fn shift_timestamps(&mut self, base: i64) {
        let span = self.max_timestamp.get().wrapping_sub(self.base_timestamp.get());
        self.base_timestamp.set(base);
        self.max_timestamp.set(base.wrapping_add(span));
    }

    pub(super) fn set_max_timestamp(&mut self, max: i64) {
        self.max_timestamp.set(max);
    }

    pub(super) fn add_attributes(&mut self, bits: i16) {
        self.attributes.set(self.attributes.get() | bits);
    }

    pub(super) fn set_producer(&mut self, id: i64, epoch: i16, sequence: i32) {
        self.producer_id.set(id);
        self.producer_epoch.set(epoch);
        self.base_sequence.set(sequence);
    }
}

/// Computes and stores the checksum of a whole batch.
///
/// # Panics
/// If `batch` is shorter than a header.
pub(super) fn seal_crc(batch: &mut [u8]) {
    let crc = crc32c::crc32c(&batch[CRC_FROM..]);
    BatchHeader::peek_mut(batch).expect("the batch is complete").crc.set(crc);
}

/// The position of the first byte that the checksum covers.
pub const CRC_FROM: usize = 21;

/// Returns whether the stored CRC matches the batch's contents from byte 21 on.
#[must_use]
#[inline]
pub fn crc_matches(batch: &[u8]) -> bool {
    BatchHeader::peek(batch).is_some_and(|h| h.crc() == crc32c::crc32c(&batch[CRC_FROM..]))
}
