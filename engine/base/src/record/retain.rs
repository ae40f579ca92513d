//! Rewrites a batch with the subset of its records that compaction keeps.
//!
//! The base offset, last offset, leader epoch and producer fields are preserved. Records therefore keep their
//! offsets, and the producer's last sequence number survives even if its record is removed.

use zerocopy::IntoBytes;

use super::header::{Attributes, BatchHeader, Body, Codec, Fields, HEADER_BYTES, TimestampType, seal_crc};
use super::reusable_codecs::Deflater;
use super::varint;
use crate::{LeaderEpoch, Offset};

/// The timestamp of a batch without records.
const NO_TIMESTAMP: i64 = -1;

/// A record to keep, identified by its byte range in the batch's uncompressed records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RetainedRecord {
    /// The position of the record's first byte, which is its length prefix.
    pub start: usize,
    /// The position after the record's last byte.
    pub end: usize,
    /// The record's timestamp in milliseconds.
    pub timestamp: i64,
}

/// A batch to rewrite with fewer records, or with a delete horizon.
#[derive(Clone, Copy, Debug)]
pub struct Retained<'a> {
    /// The original header.
    pub header: &'a BatchHeader,
    /// The original uncompressed records, which must have parsed without errors.
    pub payload: &'a [u8],
    /// The records to keep, in order. Must not be empty.
    pub records: &'a [RetainedRecord],
    /// The new delete horizon in milliseconds, or `None` to keep the one in the original header.
    pub delete_horizon: Option<i64>,
}

impl Retained<'_> {
    /// Appends the rewritten batch to `out`, compressed with its original codec. `scratch` and `deflater` are
    /// reusable working memory.
    ///
    /// # Panics
    /// If `records` is empty, or a record is outside the payload.
    pub fn encode(&self, scratch: &mut Vec<u8>, deflater: &mut Deflater, out: &mut Vec<u8>) {
        let first = self.records.first().expect("at least one record is retained");
        let header = self.header;
        let append_time = header.attributes().timestamp_type() == TimestampType::LogAppendTime;
        let horizon = self.delete_horizon.or(header.delete_horizon());
        // With `LogAppendTime`, the records' timestamp deltas are ignored, so the base timestamp need not change.
        let base = horizon.unwrap_or(if append_time { header.base_timestamp() } else { first.timestamp });
        let shift = header.base_timestamp().wrapping_sub(base);
        let codec = header.attributes().codec().unwrap_or(Codec::None);
        let at = out.len();
        out.resize(at + HEADER_BYTES, 0);
        if codec == Codec::None {
            self.copy_records(shift, out);
        } else {
            scratch.clear();
            self.copy_records(shift, scratch);
            deflater.compress(codec, scratch, out);
        }
        let max = self.records.iter().map(|r| r.timestamp).max().unwrap_or(NO_TIMESTAMP);
        let horizon_bit = if horizon.is_some() { Attributes::DELETE_HORIZON } else { 0 };
        let body = Body {
            bytes: out.len() - at - HEADER_BYTES,
            attributes: header.attributes().0 | horizon_bit,
            count: self.records.len() as i32,
            base_timestamp: base,
            max_timestamp: if append_time { header.max_timestamp() } else { max },
        };
        out[at..at + HEADER_BYTES].copy_from_slice(header.around(&body).as_bytes());
        seal_crc(&mut out[at..]);
    }

    /// Appends the kept records, adding `shift` to their timestamp deltas. Without a shift, adjacent records are
    /// copied together.
    fn copy_records(&self, shift: i64, out: &mut Vec<u8>) {
        if shift != 0 {
            for record in self.records {
                copy_shifted(&self.payload[record.start..record.end], shift, out);
            }
            return;
        }
        for run in self.records.chunk_by(|a, b| a.end == b.start) {
            out.extend_from_slice(&self.payload[run[0].start..run[run.len() - 1].end]);
        }
    }
}

/// Appends an empty version of the batch with this header to `out`. It preserves the last offset and the producer's
/// last sequence number.
pub fn empty_batch(header: &BatchHeader, out: &mut Vec<u8>) {
    const STAYS: i16 = Attributes::LOG_APPEND_TIME | Attributes::TRANSACTIONAL | Attributes::CONTROL;
    let body = Body {
        bytes: 0,
        attributes: header.attributes().0 & STAYS,
        count: 0,
        base_timestamp: NO_TIMESTAMP,
        max_timestamp: header.max_timestamp(),
    };
    let at = out.len();
    out.extend_from_slice(header.around(&body).as_bytes());
    seal_crc(&mut out[at..]);
}

/// Builds an empty batch that stands in for the offsets `first..end`, whose records compaction has removed. The range
/// may have at most 2^31 − 1 offsets.
#[must_use]
pub fn gap_batch(first: Offset, end: Offset, epoch: LeaderEpoch) -> Vec<u8> {
    let count = i32::try_from(end.0 - first.0).expect("the gap fits in one batch");
    let mut header = BatchHeader::compose(&Fields {
        total_bytes: HEADER_BYTES,
        attributes: 0,
        count,
        base_timestamp: NO_TIMESTAMP,
        max_timestamp: NO_TIMESTAMP,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
    });
    header.stamp(first, epoch);
    let mut out = Vec::with_capacity(HEADER_BYTES);
    empty_batch(&header, &mut out);
    out
}

/// Appends a record with `shift` added to its timestamp delta.
fn copy_shifted(record: &[u8], shift: i64, out: &mut Vec<u8>) {
    const WALKED: &str = "the record was walked";
    let mut rest = record;
    varint::take_i32(&mut rest).expect(WALKED);
    let (attributes, after) = rest.split_first().expect(WALKED);
    rest = after;
    let delta = varint::take_i64(&mut rest).expect(WALKED).wrapping_add(shift);
    varint::put(out, (1 + varint::len(delta) + rest.len()) as i64);
    out.push(*attributes);
    varint::put(out, delta);
    out.extend_from_slice(rest);
}
