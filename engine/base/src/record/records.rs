//! The records inside a batch.
//!
//! | field | encoding |
//! |---|---|
//! | length | varint: bytes after it |
//! | attributes | i8, unused |
//! | timestamp delta | varlong, from the batch's base timestamp |
//! | offset delta | varint, from the batch's base offset |
//! | key | varint length (−1 = null), bytes |
//! | value | varint length (−1 = null), bytes |
//! | headers | varint count; each: key (varint length ≥ 0, bytes), value (as above) |

use std::borrow::Cow;

use super::codec::{InflateError, inflate};
use super::header::{BatchHeader, Codec, HEADER_BYTES, TimestampType};
use super::varint::{self, VarintError};
use crate::Offset;

/// The size of the smallest record header: the lengths of an empty key and value.
pub(super) const HEADER_BYTES_MIN: usize = 2;

/// The size of a record's unused attributes field.
const ATTRIBUTES_BYTES: usize = 1;

/// The last byte of a record without headers: a header count of 0.
const NO_HEADERS: [u8; 1] = [0];

/// The reason that a record is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordFault {
    /// The data ends within the record.
    #[error("the record is truncated")]
    Truncated,
    /// A varint is too long for its type.
    #[error("malformed varint")]
    Varint,
    /// A length is negative where that is not allowed, or exceeds the remaining bytes.
    #[error("invalid length {length} with {left} bytes remaining")]
    Length {
        /// The declared length.
        length: i32,
        /// The number of remaining bytes.
        left: usize,
    },
    /// The header count is negative, or larger than the remaining bytes can hold.
    #[error("invalid header count {count} with {left} bytes remaining")]
    HeaderCount {
        /// The declared count.
        count: i32,
        /// The number of remaining bytes.
        left: usize,
    },
    /// There are extra bytes at the end of the record, or after the batch's last record.
    #[error("{bytes} unexpected trailing bytes")]
    Leftover {
        /// The number of trailing bytes.
        bytes: usize,
    },
    /// The decompressed record exceeds the topic's size limit.
    #[error("the decompressed size of {bytes} bytes exceeds max.decompressed.message.bytes ({max})")]
    TooLong {
        /// The decompressed size in bytes.
        bytes: usize,
        /// The value of `max.decompressed.message.bytes`.
        max: usize,
    },
    /// The record's offset delta does not match its position in the batch.
    #[error("unexpected offset delta {claimed}")]
    OffsetDelta {
        /// The declared offset delta.
        claimed: i32,
    },
}

/// An invalid record and its position in the batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("record {index}: {fault}")]
pub struct RecordError {
    /// The record's zero-based index in the batch.
    pub index: i32,
    /// The reason that the record is invalid.
    pub fault: RecordFault,
}

/// A record that borrows from its batch's uncompressed bytes.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// The record's offset.
    pub offset: Offset,
    /// The offset relative to the batch's base offset.
    pub offset_delta: i32,
    /// The timestamp in milliseconds, according to the batch's timestamp type.
    pub timestamp: i64,
    /// The key, `None` for null.
    pub key: Option<&'a [u8]>,
    /// The value, `None` for null (a tombstone).
    pub value: Option<&'a [u8]>,
    /// The headers, in order.
    pub headers: Headers<'a>,
}

/// The fields of a record that validation needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct RecordSummary {
    pub(super) offset_delta: i32,
    pub(super) timestamp: i64,
    pub(super) has_key: bool,
}

impl RecordSummary {
    pub(super) fn of(record: &Record<'_>) -> RecordSummary {
        let Record { offset_delta, timestamp, key, .. } = *record;
        RecordSummary { offset_delta, timestamp, has_key: key.is_some() }
    }
}

/// A record header. Keys are UTF-8 by convention, but this is not checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header<'a> {
    /// The key's bytes.
    pub key: &'a [u8],
    /// The value, `None` for null.
    pub value: Option<&'a [u8]>,
}

/// An iterator over a parsed record's headers, in order and including duplicates.
#[derive(Clone, Copy, Debug)]
pub struct Headers<'a> {
    left: i32,
    bytes: &'a [u8],
}

impl<'a> Iterator for Headers<'a> {
    type Item = Header<'a>;

    fn next(&mut self) -> Option<Header<'a>> {
        if self.left == 0 {
            return None;
        }
        self.left -= 1;
        Some(take_header(&mut self.bytes).expect("validated when the record was read"))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left as usize, Some(self.left as usize))
    }
}

impl ExactSizeIterator for Headers<'_> {}

/// An iterator over the records of a batch. It ends after the declared count, or at the first error.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    base_offset: Offset,
    base_timestamp: i64,
    append_time: Option<i64>,
    bytes: &'a [u8],
    index: i32,
    count: i32,
    ended: bool,
}

/// Returns a batch's encoded records, decompressed to at most `max_out` bytes. Uncompressed records are borrowed from
/// `batch`.
///
/// # Errors
/// If the batch is shorter than a header, has an unknown codec or corrupt data, or decompresses to more than
/// `max_out` bytes.
#[inline]
pub fn payload(batch: &[u8], max_out: usize) -> Result<Cow<'_, [u8]>, InflateError> {
    let header = BatchHeader::peek(batch).ok_or(InflateError::Damaged)?;
    let records = &batch[HEADER_BYTES..];
    match header.attributes().codec().ok_or(InflateError::UnknownCodec)? {
        Codec::None => Ok(Cow::Borrowed(records)),
        codec => inflate(codec, records, max_out).map(Cow::Owned),
    }
}

impl<'a> Records<'a> {
    /// Creates an iterator over `payload`, the uncompressed records of the batch with this header.
    #[must_use]
    pub fn of(header: &BatchHeader, payload: &'a [u8]) -> Records<'a> {
        let append_time = header.attributes().timestamp_type() == TimestampType::LogAppendTime;
        Records {
            base_offset: header.base_offset(),
            base_timestamp: header.base_timestamp(),
            append_time: append_time.then(|| header.max_timestamp()),
            bytes: payload,
            index: 0,
            count: header.record_count(),
            ended: false,
        }
    }

    /// Returns the number of unparsed bytes. Each call to `next` lowers this number by the size of the returned
    /// record.
    #[must_use]
    pub fn bytes_left(&self) -> usize {
        self.bytes.len()
    }

    /// Parses the next record for validation. The caller must track the record count and check the offset delta.
    #[inline(always)]
    pub(super) fn next_summary(&mut self) -> Result<RecordSummary, RecordFault> {
        match self.next_summary_fast() {
            Some(seen) => Ok(seen),
            None => self.take_record().map(|record| RecordSummary::of(&record)),
        }
    }

    /// Parses a typical record, which has short varints and no headers. For other records, returns `None` and
    /// consumes nothing.
    ///
    /// Parsing is half of the broker's work for small records, so this fast path tracks byte positions and builds no
    /// slices for the key and value.
    #[inline(always)]
    fn next_summary_fast(&mut self) -> Option<RecordSummary> {
        let mut at = 0;
        let length = varint::short_at(self.bytes, &mut at)?;
        let end = at + usize::try_from(length).ok()?;
        let record = self.bytes.get(..end)?;
        at += ATTRIBUTES_BYTES;
        let timestamp_delta = varint::short_at(record, &mut at)?;
        let offset_delta = varint::short_at(record, &mut at)?;
        let key = varint::short_at(record, &mut at).filter(|length| *length >= -1)?;
        at += key.max(0) as usize;
        let value = varint::short_at(record, &mut at).filter(|length| *length >= -1)?;
        at += value.max(0) as usize;
        if record.get(at..) != Some(&NO_HEADERS) {
            return None;
        }
        self.bytes = &self.bytes[end..];
        let timestamp = self.base_timestamp.wrapping_add(timestamp_delta.into());
        Some(RecordSummary {
            offset_delta,
            timestamp: self.append_time.unwrap_or(timestamp),
            has_key: key >= 0,
        })
    }

    #[inline]
    fn take_record(&mut self) -> Result<Record<'a>, RecordFault> {
        let length = varint::take_i32(&mut self.bytes)?;
        let mut body = take_bytes(&mut self.bytes, length)?;
        let (_attributes, rest) = body.split_first().ok_or(RecordFault::Truncated)?;
        body = rest;
        let timestamp_delta = varint::take_i64(&mut body)?;
        let offset_delta = varint::take_i32(&mut body)?;
        let key = take_nullable(&mut body)?;
        let value = take_nullable(&mut body)?;
        let count = varint::take_i32(&mut body)?;
        let headers = Headers { left: count, bytes: body };
        if count != 0 {
            body = skip_headers(body, count)?;
        }
        if !body.is_empty() {
            return Err(RecordFault::Leftover { bytes: body.len() });
        }
        Ok(Record {
            offset: Offset(self.base_offset.0.wrapping_add(offset_delta.into())),
            offset_delta,
            timestamp: self.append_time.unwrap_or(self.base_timestamp.wrapping_add(timestamp_delta)),
            key,
            value,
            headers,
        })
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, RecordError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        let result = if self.index < self.count {
            self.take_record()
        } else if self.bytes.is_empty() {
            self.ended = true;
            return None;
        } else {
            Err(RecordFault::Leftover { bytes: self.bytes.len() })
        };
        let index = self.index;
        match result {
            Ok(record) => {
                self.index += 1;
                Some(Ok(record))
            }
            Err(fault) => {
                self.ended = true;
                Some(Err(RecordError { index, fault }))
            }
        }
    }
}

impl From<VarintError> for RecordFault {
    fn from(e: VarintError) -> RecordFault {
        match e {
            VarintError::Truncated => RecordFault::Truncated,
            VarintError::TooLong => RecordFault::Varint,
        }
    }
}

#[inline]
fn take_bytes<'a>(bytes: &mut &'a [u8], length: i32) -> Result<&'a [u8], RecordFault> {
    let taken = usize::try_from(length).ok().and_then(|n| bytes.split_at_checked(n));
    let (head, rest) = taken.ok_or(RecordFault::Length { length, left: bytes.len() })?;
    *bytes = rest;
    Ok(head)
}

#[inline]
fn take_nullable<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>, RecordFault> {
    match varint::take_i32(bytes)? {
        -1 => Ok(None),
        length => take_bytes(bytes, length).map(Some),
    }
}

/// Returns the size of the record at the start of `bytes`, including its length prefix. The size may exceed
/// `bytes.len()`. Returns `None` if the prefix is incomplete.
pub(super) fn bytes_of_next(mut bytes: &[u8]) -> Option<usize> {
    let before = bytes.len();
    let length = varint::take_i32(&mut bytes);
    let prefix = before - bytes.len();
    match length {
        Ok(length) => Some(prefix + usize::try_from(length).unwrap_or(0)),
        Err(VarintError::TooLong) => Some(0),
        Err(VarintError::Truncated) => None,
    }
}

/// Rejects the record at the start of `bytes` if it is longer than `max`. As in Kafka, the length prefix does not
/// count.
pub(super) fn check_length(mut bytes: &[u8], max: usize) -> Result<(), RecordFault> {
    match varint::take_i32(&mut bytes).map(usize::try_from) {
        Ok(Ok(bytes)) if bytes > max => Err(RecordFault::TooLong { bytes, max }),
        _ => Ok(()),
    }
}

/// Skips `count` headers and returns the remaining bytes. Not inlined, because most records have no headers.
#[inline(never)]
fn skip_headers(mut body: &[u8], count: i32) -> Result<&[u8], RecordFault> {
    let possible = body.len() / HEADER_BYTES_MIN;
    if usize::try_from(count).map_or(true, |n| n > possible) {
        return Err(RecordFault::HeaderCount { count, left: body.len() });
    }
    for _ in 0..count {
        take_header(&mut body)?;
    }
    Ok(body)
}

fn take_header<'a>(bytes: &mut &'a [u8]) -> Result<Header<'a>, RecordFault> {
    let length = varint::take_i32(bytes)?;
    let key = take_bytes(bytes, length)?;
    let value = take_nullable(bytes)?;
    Ok(Header { key, value })
}
