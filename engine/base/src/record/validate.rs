//! Validates produced records, which must be exactly one complete and self-consistent batch per partition.
//!
//! The checks run from cheapest to most expensive: framing, size, checksum, header, and then every record. Where the
//! order decides which error a client gets, it matches Kafka's. Compressed records are checked too, because the
//! broker must not acknowledge data that consumers cannot read.

use super::codec::{InflateError, is_java_compatible_lz4, is_java_compatible_snappy};
use super::header::{BatchHeader, Codec, HEADER_BYTES, MAGIC, TimestampType, crc_matches};
use super::patch::Patch;
use super::records::{RecordError, RecordFault, RecordSummary, Records, bytes_of_next, check_length};
use super::streaming::{DecompressedStream, Scratch, WalkError};
use crate::{ProducerEpoch, ProducerId, WallMs};

/// The position of the magic byte, which is the same in all message formats.
const MAGIC_AT: usize = 16;

/// The first Produce version that allows zstd.
const PRODUCE_VERSION_WITH_ZSTD: i16 = 7;

/// The maximum number of records listed individually in an error for invalid timestamps or missing keys.
const BAD_RECORDS_MAX: usize = 64;

/// The value for "no timestamp", which is exempt from the timestamp limits.
const NO_TIMESTAMP: i64 = -1;

/// The topic settings, request properties and current time that a batch is validated against.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The maximum batch size in bytes (`max.message.bytes`).
    pub max_bytes: u32,
    /// The maximum segment size in bytes (`segment.bytes`).
    pub segment_bytes: u32,
    /// The version of the Produce request.
    pub produce_version: i16,
    /// The topic's `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// How many milliseconds a timestamp may be before `now`. `u64::MAX` means no limit.
    pub timestamp_before_max_ms: u64,
    /// How many milliseconds a timestamp may be after `now`. `u64::MAX` means no limit.
    pub timestamp_after_max_ms: u64,
    /// The broker's current time.
    pub now: WallMs,
    /// Whether every record must have a key, as in a compacted topic.
    pub keys_required: bool,
    /// The maximum decompressed size of all records, in bytes.
    pub inflate_bytes_max: usize,
    /// The maximum decompressed size of one record in bytes, excluding its length prefix
    /// (`max.decompressed.message.bytes`).
    pub inflated_record_bytes_max: usize,
    /// Whether the batch may be transactional. The caller must verify the transaction with the coordinator.
    pub in_transaction: bool,
}

/// The producer fields of an idempotent or transactional batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerFields {
    /// The producer ID.
    pub id: ProducerId,
    /// The producer epoch, at least 0.
    pub epoch: ProducerEpoch,
    /// The first record's sequence number, at least 0.
    pub base_sequence: i32,
}

/// The properties of a batch that passed validation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchSummary {
    /// The number of records, at least 1.
    pub count: i32,
    /// The compression codec.
    pub codec: Codec,
    /// The uncompressed size of the records, in bytes.
    pub plain_bytes: usize,
    /// The maximum timestamp after `patch` is applied, in milliseconds.
    pub max_timestamp: i64,
    /// The producer fields, if the batch has a producer ID.
    pub producer: Option<ProducerFields>,
    /// A header change that must be applied before the batch is appended.
    pub patch: Option<Patch>,
}

/// A record whose timestamp is outside the allowed range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BadTimestamp {
    /// The record's index in the batch.
    pub index: i32,
    /// The record's timestamp in milliseconds.
    pub timestamp: i64,
}

/// The category of a batch error. Each variant corresponds to one Kafka error code.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum BatchErrorKind {
    /// The batch is truncated, fails its checksum or cannot be decompressed.
    Corrupt,
    /// The batch is inconsistent, or contains something that producers may not send.
    InvalidRecord,
    /// The batch exceeds the topic's size limit.
    TooLarge,
    /// The batch is larger than a segment.
    LargerThanSegment,
    /// The codec is unknown, or not allowed in this request version.
    UnsupportedCompression,
    /// A timestamp is outside the topic's allowed range.
    InvalidTimestamp,
    /// The batch is transactional, but was sent outside a transaction.
    Transactional,
}

/// The reason that a batch was rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the fields")]
pub enum BatchError {
    #[error("the request contains no record batch")]
    Empty,
    #[error("the record batch is truncated to {got} bytes")]
    Truncated { got: usize },
    #[error("the batch header declares {claimed} bytes, but {got} were received")]
    Length { claimed: i64, got: usize },
    #[error("{bytes} bytes follow the record batch; exactly one batch is allowed per partition")]
    Trailing { bytes: usize },
    #[error("unsupported message format {magic}; only format 2 is accepted")]
    Magic { magic: i8 },
    #[error("the batch is {got} bytes, which exceeds the topic's max.message.bytes ({max})")]
    TooLarge { got: usize, max: u32 },
    #[error("the batch is {got} bytes, which exceeds the topic's segment.bytes ({max})")]
    LargerThanSegment { got: usize, max: u32 },
    #[error("after recompression as {codec:?}, the batch exceeds the topic's size limit of {max} bytes")]
    RecompressedTooLarge { codec: Codec, max: u32 },
    #[error("the batch checksum does not match its contents")]
    Checksum,
    #[error("invalid base offset {got}, expected 0")]
    BaseOffset { got: i64 },
    #[error("record count {count} is invalid for last offset delta {last_offset_delta}")]
    Count { count: i32, last_offset_delta: i32 },
    #[error("producers may not send control batches")]
    Control,
    #[error("producers may not set a delete horizon")]
    DeleteHorizon,
    #[error("a transactional batch was sent outside a transaction")]
    Transactional,
    #[error("invalid producer fields: ID {id}, epoch {epoch}, sequence number {sequence}")]
    Sequence { id: i64, epoch: i16, sequence: i32 },
    #[error("unknown codec {id}")]
    UnknownCodec { id: i16 },
    #[error(
        "zstd requires Produce version {PRODUCE_VERSION_WITH_ZSTD} or later, but the request has version \
        {version}"
    )]
    ZstdTooEarly { version: i16 },
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error("failed to decompress the records: {0}")]
    Inflate(#[from] InflateError),
    #[error("the records must be an LZ4 frame with independent blocks, which Java consumers require")]
    Lz4Frame,
    #[error("producers may not set LogAppendTime")]
    AppendTimeByProducer,
    #[error("at least {} records have no key, but a compacted topic requires keys", .records.len())]
    Keyless { records: Vec<i32> },
    #[error("at least {} records have a timestamp outside the range allowed by \
        message.timestamp.before.max.ms and message.timestamp.after.max.ms", .records.len())]
    Timestamps { records: Vec<BadTimestamp> },
}

impl BatchError {
    /// Returns the error's category, which determines the Kafka error code.
    #[must_use]
    pub fn error_kind_for_client(&self) -> BatchErrorKind {
        match self {
            BatchError::Truncated { .. } | BatchError::Length { .. } | BatchError::Checksum => {
                BatchErrorKind::Corrupt
            }
            // Report a batch that decompresses beyond the limit as too large, so that the client splits it.
            BatchError::Inflate(InflateError::TooLarge { .. }) => BatchErrorKind::TooLarge,
            BatchError::Inflate(_) | BatchError::Lz4Frame => BatchErrorKind::Corrupt,
            BatchError::Magic { magic } if !(0..=2).contains(magic) => BatchErrorKind::Corrupt,
            BatchError::Empty
            | BatchError::Trailing { .. }
            | BatchError::Magic { .. }
            | BatchError::BaseOffset { .. }
            | BatchError::Count { .. }
            | BatchError::Control
            | BatchError::DeleteHorizon
            | BatchError::Sequence { .. }
            | BatchError::Keyless { .. }
            | BatchError::Record(_) => BatchErrorKind::InvalidRecord,
            BatchError::TooLarge { .. } | BatchError::RecompressedTooLarge { .. } => BatchErrorKind::TooLarge,
            BatchError::LargerThanSegment { .. } => BatchErrorKind::LargerThanSegment,
            BatchError::Transactional => BatchErrorKind::Transactional,
            BatchError::UnknownCodec { .. } | BatchError::ZstdTooEarly { .. } => {
                BatchErrorKind::UnsupportedCompression
            }
            BatchError::AppendTimeByProducer | BatchError::Timestamps { .. } => {
                BatchErrorKind::InvalidTimestamp
            }
        }
    }

    /// Returns the indexes of the invalid records. The list is empty if the error concerns the whole batch.
    #[must_use]
    pub fn records(&self) -> Vec<i32> {
        match self {
            BatchError::Record(e) => vec![e.index],
            BatchError::Keyless { records } => records.clone(),
            BatchError::Timestamps { records } => records.iter().map(|r| r.index).collect(),
            _ => Vec::new(),
        }
    }
}

/// Validates the records of one partition in a Produce request. Never panics, whatever `bytes` contains.
///
/// # Errors
/// The reason that the batch must be rejected.
pub fn validate(bytes: &[u8], limits: &Limits) -> Result<BatchSummary, BatchError> {
    BatchValidator::default().validate(bytes, limits)
}

/// Validates batches, reusing its decompression buffers between them.
#[derive(Default)]
pub struct BatchValidator {
    pub(super) scratch: Scratch,
}

impl std::fmt::Debug for BatchValidator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Inspector").finish_non_exhaustive()
    }
}

impl BatchValidator {
    /// Like [`validate()`], but reuses this validator's buffers.
    ///
    /// # Errors
    /// The reason that the batch must be rejected.
    pub fn validate(&mut self, bytes: &[u8], limits: &Limits) -> Result<BatchSummary, BatchError> {
        let header = check_shape(bytes, limits)?;
        let (codec, producer) = check_header(header, limits)?;
        let records = &bytes[HEADER_BYTES..];
        let (max, plain_bytes) = match codec {
            Codec::None => (walk(header, records, limits)?, records.len()),
            Codec::Lz4 if !is_java_compatible_lz4(records) => return Err(BatchError::Lz4Frame),
            Codec::Snappy if !is_java_compatible_snappy(records) => return Err(InflateError::Damaged.into()),
            codec => {
                let mut plain =
                    DecompressedStream::of(codec, records, limits.inflate_bytes_max, &mut self.scratch)?;
                let walked = walk_plain(
                    header,
                    &mut plain,
                    RecordValidator::new(limits),
                    limits.inflated_record_bytes_max,
                );
                let (max, plain_bytes) = (walked, plain.total());
                self.scratch.let_go(plain_bytes);
                (max?, plain_bytes)
            }
        };
        if limits.segment_bytes < bytes.len() as u32 {
            return Err(BatchError::LargerThanSegment { got: bytes.len(), max: limits.segment_bytes });
        }
        let (max_timestamp, patch) = match limits.timestamp_type {
            TimestampType::LogAppendTime => (limits.now.0, Some(Patch::AppendTime(limits.now))),
            TimestampType::CreateTime => {
                (max, (max != header.max_timestamp()).then_some(Patch::MaxTimestamp(max)))
            }
        };
        let count = header.record_count();
        Ok(BatchSummary { count, codec, plain_bytes, max_timestamp, producer, patch })
    }
}

/// Checks that `bytes` is exactly one batch, within the size limit and with a valid checksum.
fn check_shape<'a>(bytes: &'a [u8], limits: &Limits) -> Result<&'a BatchHeader, BatchError> {
    let Some(&magic) = bytes.get(MAGIC_AT) else {
        return Err(if bytes.is_empty() {
            BatchError::Empty
        } else {
            BatchError::Truncated { got: bytes.len() }
        });
    };
    if magic as i8 != MAGIC {
        return Err(BatchError::Magic { magic: magic as i8 });
    }
    let header = BatchHeader::peek(bytes).ok_or(BatchError::Truncated { got: bytes.len() })?;
    let claimed = i64::from(header.batch_length()) + super::LOG_OVERHEAD as i64;
    let total = header.total_bytes().ok_or(BatchError::Length { claimed, got: bytes.len() })?;
    if total > bytes.len() {
        return Err(BatchError::Length { claimed, got: bytes.len() });
    }
    if total < bytes.len() {
        return Err(BatchError::Trailing { bytes: bytes.len() - total });
    }
    if header.base_offset().0 != 0 {
        return Err(BatchError::BaseOffset { got: header.base_offset().0 });
    }
    if total > limits.max_bytes as usize {
        return Err(BatchError::TooLarge { got: total, max: limits.max_bytes });
    }
    if !crc_matches(bytes) {
        return Err(BatchError::Checksum);
    }
    Ok(header)
}

fn check_header(
    header: &BatchHeader,
    limits: &Limits,
) -> Result<(Codec, Option<ProducerFields>), BatchError> {
    let attributes = header.attributes();
    let (count, last_offset_delta) = (header.record_count(), header.last_offset_delta());
    if count <= 0 || last_offset_delta != count - 1 {
        return Err(BatchError::Count { count, last_offset_delta });
    }
    if attributes.is_control() {
        return Err(BatchError::Control);
    }
    // Reject a delete horizon from a producer, which could otherwise choose when compaction removes its tombstones.
    if header.delete_horizon().is_some() {
        return Err(BatchError::DeleteHorizon);
    }
    if attributes.is_transactional() && !limits.in_transaction {
        return Err(BatchError::Transactional);
    }
    let (id, epoch, sequence) = (header.producer_id(), header.producer_epoch(), header.base_sequence());
    let producer = (id >= 0).then_some(ProducerFields {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
        base_sequence: sequence,
    });
    if producer.is_some() && (sequence < 0 || epoch < 0)
        || producer.is_none() && attributes.is_transactional()
    {
        return Err(BatchError::Sequence { id, epoch, sequence });
    }
    let codec = attributes.codec().ok_or(BatchError::UnknownCodec { id: attributes.0 & 7 })?;
    if codec == Codec::Zstd && limits.produce_version < PRODUCE_VERSION_WITH_ZSTD {
        return Err(BatchError::ZstdTooEarly { version: limits.produce_version });
    }
    if attributes.timestamp_type() == TimestampType::LogAppendTime {
        return Err(BatchError::AppendTimeByProducer);
    }
    Ok((codec, producer))
}

/// The inclusive range of accepted timestamps.
struct TimestampWindow {
    earliest: i64,
    latest: i64,
}

impl TimestampWindow {
    fn of(limits: &Limits) -> TimestampWindow {
        let now = limits.now.0;
        if limits.timestamp_type == TimestampType::LogAppendTime {
            return TimestampWindow { earliest: i64::MIN, latest: i64::MAX };
        }
        let ms = |limit: u64| i64::try_from(limit).unwrap_or(i64::MAX);
        let earliest = match limits.timestamp_before_max_ms {
            u64::MAX => i64::MIN,
            limit => now.saturating_sub(ms(limit)),
        };
        let latest = match limits.timestamp_after_max_ms {
            u64::MAX => i64::MAX,
            limit => now.saturating_add(ms(limit)),
        };
        TimestampWindow { earliest, latest }
    }

    fn holds(&self, timestamp: i64) -> bool {
        timestamp == NO_TIMESTAMP || (self.earliest..=self.latest).contains(&timestamp)
    }
}

/// Validates the records of one batch in order.
struct RecordValidator {
    window: TimestampWindow,
    keys_required: bool,
    /// The number of records seen so far.
    index: i32,
    /// The maximum timestamp so far.
    max: i64,
    bad: Vec<BadTimestamp>,
    keyless: Vec<i32>,
}

impl RecordValidator {
    fn new(limits: &Limits) -> RecordValidator {
        let window = TimestampWindow::of(limits);
        let (bad, keyless) = (Vec::new(), Vec::new());
        RecordValidator { window, keys_required: limits.keys_required, index: 0, max: i64::MIN, bad, keyless }
    }

    #[inline]
    fn see(&mut self, record: RecordSummary) -> Result<(), RecordError> {
        let RecordSummary { offset_delta, timestamp, has_key } = record;
        let index = self.index;
        if offset_delta != index {
            return Err(RecordError { index, fault: RecordFault::OffsetDelta { claimed: offset_delta } });
        }
        self.index += 1;
        self.max = self.max.max(timestamp);
        if self.keys_required && !has_key && self.keyless.len() < BAD_RECORDS_MAX {
            self.keyless.push(index);
        }
        if !self.window.holds(timestamp) && self.bad.len() < BAD_RECORDS_MAX {
            self.bad.push(BadTimestamp { index, timestamp });
        }
        Ok(())
    }

    /// Returns the maximum timestamp, or the error for any invalid records.
    fn end(self) -> Result<i64, BatchError> {
        verdict(self.max, self.bad, self.keyless)
    }
}

/// Validates every uncompressed record and returns the largest timestamp. This does the same checks as
/// [`RecordValidator`], but is faster because its state stays in CPU registers.
fn walk(header: &BatchHeader, records: &[u8], limits: &Limits) -> Result<i64, BatchError> {
    let window = TimestampWindow::of(limits);
    let mut max = i64::MIN;
    let (mut bad, mut keyless) = (Vec::new(), Vec::new());
    let mut records = Records::of(header, records);
    for index in 0..header.record_count() {
        let of = |fault| RecordError { index, fault };
        let RecordSummary { offset_delta, timestamp, has_key } = records.next_summary().map_err(of)?;
        if offset_delta != index {
            return Err(of(RecordFault::OffsetDelta { claimed: offset_delta }).into());
        }
        max = max.max(timestamp);
        if limits.keys_required && !has_key && keyless.len() < BAD_RECORDS_MAX {
            keyless.push(index);
        }
        if !window.holds(timestamp) && bad.len() < BAD_RECORDS_MAX {
            bad.push(BadTimestamp { index, timestamp });
        }
    }
    if records.bytes_left() > 0 {
        let fault = RecordFault::Leftover { bytes: records.bytes_left() };
        return Err(RecordError { index: header.record_count(), fault }.into());
    }
    verdict(max, bad, keyless)
}

/// Returns the maximum timestamp `max`, or an error if any record lacked a required key or had an invalid timestamp.
#[inline]
fn verdict(max: i64, bad: Vec<BadTimestamp>, keyless: Vec<i32>) -> Result<i64, BatchError> {
    if !keyless.is_empty() {
        return Err(BatchError::Keyless { records: keyless });
    }
    if bad.is_empty() { Ok(max) } else { Err(BatchError::Timestamps { records: bad }) }
}

/// Like [`walk`], but for compressed records, which are validated as they are decompressed.
fn walk_plain(
    header: &BatchHeader,
    plain: &mut DecompressedStream<'_>,
    mut judge: RecordValidator,
    record_bytes_max: usize,
) -> Result<i64, BatchError> {
    let to_batch_error = |index: i32, stop: WalkError| match stop {
        WalkError::Inflate(error) => BatchError::Inflate(error),
        WalkError::Record(fault) => BatchError::Record(RecordError { index, fault }),
    };
    while judge.index < header.record_count() {
        let ahead = plain.ahead();
        let mut records = Records::of(header, ahead);
        let mut walked = 0;
        let mut stopped = None;
        while judge.index < header.record_count() {
            let left = records.bytes_left();
            match records.next_summary() {
                Ok(record) => {
                    if left - records.bytes_left() > record_bytes_max {
                        check_length(&ahead[ahead.len() - left..], record_bytes_max)
                            .map_err(|fault| to_batch_error(judge.index, fault.into()))?;
                    }
                    judge.see(record)?;
                }
                Err(fault) => {
                    stopped = Some(fault);
                    break;
                }
            }
            walked = ahead.len() - records.bytes_left();
        }
        let next = bytes_of_next(&ahead[walked..]);
        let there = ahead.len() - walked;
        plain.consume(walked);
        let Some(fault) = stopped else { break };
        if next.is_some_and(|bytes| plain.is_long(bytes)) {
            check_length(plain.ahead(), record_bytes_max)
                .map_err(|fault| to_batch_error(judge.index, fault.into()))?;
            judge.see(plain.long_record(header).map_err(|stop| to_batch_error(judge.index, stop))?)?;
        } else if next.is_some_and(|bytes| bytes <= there) || !plain.more()? {
            return Err(to_batch_error(judge.index, WalkError::Record(fault)));
        }
    }
    // The compressed stream must end here. Reading to its end also verifies its checksum.
    if plain.ahead().is_empty() && !plain.more()? {
        return judge.end();
    }
    Err(to_batch_error(judge.index, WalkError::Record(RecordFault::Leftover { bytes: plain.ahead().len() })))
}
