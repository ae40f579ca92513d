//! What a producer may send: exactly one whole batch that tells the truth about itself.
//!
//! Checks go from cheap to dear, in Kafka's order where a client can tell: shape, size, checksum,
//! header, then each record, compressed or not: what consumers cannot read must not be acknowledged.

use super::codec::{InflateError, is_lz4_for_all, is_snappy_for_all};
use super::header::{BatchHeader, Codec, HEADER_BYTES, MAGIC, TimestampType, crc_matches};
use super::patch::Patch;
use super::records::{RecordError, RecordFault, RecordSummary, Records, bytes_of_next, check_length};
use super::streaming::{DecompressedStream, Scratch, WalkError};
use crate::{ProducerEpoch, ProducerId, WallMs};

/// Where the magic lies in every format there ever was.
const MAGIC_AT: usize = 16;

/// The first version of Produce whose clients know zstd.
const PRODUCE_VERSION_WITH_ZSTD: i16 = 7;

/// Records that are told one by one (timestamps out of the window, no key); more are only counted as refused.
const BAD_RECORDS_MAX: usize = 64;

/// A timestamp that says "none"; no window applies to it.
const NO_TIMESTAMP: i64 = -1;

/// What a topic, a request and a moment allow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Largest batch, bytes (`max.message.bytes`).
    pub max_bytes: u32,
    /// Largest segment, bytes (`segment.bytes`).
    pub segment_bytes: u32,
    /// The version of the Produce request.
    pub produce_version: i16,
    /// Whose clock stamps the topic's records.
    pub timestamp_type: TimestampType,
    /// How far a timestamp may be behind `now`, ms; `u64::MAX` is no limit.
    pub timestamp_before_max_ms: u64,
    /// How far a timestamp may be ahead of `now`, ms; `u64::MAX` is no limit.
    pub timestamp_after_max_ms: u64,
    /// The broker's clock.
    pub now: WallMs,
    /// Every record must have a key (the topic is compacted).
    pub keys_required: bool,
    /// What compressed records may inflate to, bytes.
    pub inflate_bytes_max: usize,
    /// What a single one of them may, without its length, bytes (`max.decompressed.message.bytes`).
    pub inflated_record_bytes_max: usize,
    /// It may belong to a transaction: somebody has the coordinator confirm it.
    pub in_transaction: bool,
}

/// Who produced a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerFields {
    /// The producer.
    pub id: ProducerId,
    /// Its epoch, at least 0.
    pub epoch: ProducerEpoch,
    /// The first record's sequence number, at least 0.
    pub base_sequence: i32,
}

/// What is known of a batch that passed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchSummary {
    /// Records in it, at least 1.
    pub count: i32,
    /// How they are compressed.
    pub codec: Codec,
    /// What they take uncompressed, bytes.
    pub plain_bytes: usize,
    /// The largest timestamp after `patch`, ms.
    pub max_timestamp: i64,
    /// The idempotent producer, if it has one.
    pub producer: Option<ProducerFields>,
    /// What must change before it is appended.
    pub patch: Option<Patch>,
}

/// A record whose timestamp is outside the window.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BadTimestamp {
    /// Its place in the batch.
    pub index: i32,
    /// Its timestamp, ms.
    pub timestamp: i64,
}

/// What kind of refusal a client is told: one for each of Kafka's error codes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum BatchErrorKind {
    /// The bytes are not what was sent.
    Corrupt,
    /// The batch lies about itself, or holds what a producer may not send.
    InvalidRecord,
    /// Larger than the topic takes.
    TooLarge,
    /// Larger than a segment.
    LargerThanSegment,
    /// A codec that the request's version does not have, or nobody has.
    UnsupportedCompression,
    /// Timestamps outside the topic's window.
    InvalidTimestamp,
    /// It belongs to a transaction.
    Transactional,
}

/// Why a batch was refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the fields are in the messages")]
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
    /// The kind of refusal.
    #[must_use]
    pub fn blame(&self) -> BatchErrorKind {
        match self {
            BatchError::Truncated { .. } | BatchError::Length { .. } | BatchError::Checksum => {
                BatchErrorKind::Corrupt
            }
            // Clients divide a batch that is told to be too large.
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

    /// The records to blame, by their place in the batch; empty where it is the batch.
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

/// Checks the records of one partition of a Produce request.
///
/// # Errors
/// Why they are refused; nothing in `bytes` can make it panic.
pub fn validate(bytes: &[u8], limits: &Limits) -> Result<BatchSummary, BatchError> {
    BatchValidator::default().validate(bytes, limits)
}

/// Checks one batch after the other, with the same memory for those that are compressed.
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
    /// As [`validate()`].
    ///
    /// # Errors
    /// As there.
    pub fn validate(&mut self, bytes: &[u8], limits: &Limits) -> Result<BatchSummary, BatchError> {
        let header = check_shape(bytes, limits)?;
        let (codec, producer) = check_header(header, limits)?;
        let records = &bytes[HEADER_BYTES..];
        let (max, plain_bytes) = match codec {
            Codec::None => (walk(header, records, limits)?, records.len()),
            Codec::Lz4 if !is_lz4_for_all(records) => return Err(BatchError::Lz4Frame),
            Codec::Snappy if !is_snappy_for_all(records) => return Err(InflateError::Damaged.into()),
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

/// One whole batch, of a size that is allowed, as it was sent.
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
    // Its tombstones would go at a time of the producer's choice.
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

/// Timestamps that are accepted, both ends included.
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

/// Looks at one record after the other.
struct RecordValidator {
    window: TimestampWindow,
    keys_required: bool,
    /// How many it has seen.
    index: i32,
    /// Their largest timestamp.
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

    /// The largest timestamp, if all is well.
    fn end(self) -> Result<i64, BatchError> {
        verdict(self.max, self.bad, self.keyless)
    }
}

/// Walks every record; the largest timestamp. It does what a [`RecordValidator`] does, with its state in registers.
fn walk(header: &BatchHeader, records: &[u8], limits: &Limits) -> Result<i64, BatchError> {
    let window = TimestampWindow::of(limits);
    let mut max = i64::MIN;
    let (mut bad, mut keyless) = (Vec::new(), Vec::new());
    let mut records = Records::of(header, records);
    for index in 0..header.record_count() {
        let of = |fault| RecordError { index, fault };
        let RecordSummary { offset_delta, timestamp, has_key } = records.take_seen().map_err(of)?;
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

/// The largest timestamp, if all is well.
fn verdict(max: i64, bad: Vec<BadTimestamp>, keyless: Vec<i32>) -> Result<i64, BatchError> {
    if !keyless.is_empty() {
        return Err(BatchError::Keyless { records: keyless });
    }
    if bad.is_empty() { Ok(max) } else { Err(BatchError::Timestamps { records: bad }) }
}

/// As [`walk`], while they are inflated.
fn walk_plain(
    header: &BatchHeader,
    plain: &mut DecompressedStream<'_>,
    mut judge: RecordValidator,
    record_bytes_max: usize,
) -> Result<i64, BatchError> {
    let blame = |index: i32, stop: WalkError| match stop {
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
            match records.take_seen() {
                Ok(record) => {
                    if left - records.bytes_left() > record_bytes_max {
                        check_length(&ahead[ahead.len() - left..], record_bytes_max)
                            .map_err(|fault| blame(judge.index, fault.into()))?;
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
                .map_err(|fault| blame(judge.index, fault.into()))?;
            judge.see(plain.long_record(header).map_err(|stop| blame(judge.index, stop))?)?;
        } else if next.is_some_and(|bytes| bytes <= there) || !plain.more()? {
            return Err(blame(judge.index, WalkError::Record(fault)));
        }
    }
    // The end of the bytes must be the end of the stream, its checksum included.
    if plain.ahead().is_empty() && !plain.more()? {
        return judge.end();
    }
    Err(blame(judge.index, WalkError::Record(RecordFault::Leftover { bytes: plain.ahead().len() })))
}
