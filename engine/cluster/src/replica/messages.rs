//! The replication request and response exchanged between a leader's core and a follower's core.
//!
//! Unlike in Kafka, the leader pushes batches. The follower responds with a result for each partition once the batches
//! are durable. Integers are big-endian.
//!
//! | message | fields |
//! |---|---|
//! | request | u64 request ID · list of {topic uuid, i32 partition, i32 leader epoch, u32 attempt, u8 mode, i64 segment end (mode 3 only), i64 start offset, i32 previous epoch, i64 high watermark, i64 log start, u32 length and producer state (if flagged), u32 length, batches} |
//! | response | u64 request ID · list of {topic uuid, i32 partition, u32 attempt, u8 result, i32 epoch, i64 offset} |
//!
//! The top two bits of the mode byte hold [`Tombstones`]. The next
//! bit flags [`LeaderProducers::TieredStart`], and the one after it [`LeaderProducers::LastBatches`].
//! Both bits together flag [`LeaderProducers::LostRange`].

use base::Tombstones;
use base::{LeaderEpoch, Offset, PartitionKey, TopicId};
use bytes::Bytes;
use metadata::bytes::{Malformed, Reader, put_list};

/// How a follower must prepare its log before it appends the leader's batches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplicateMode {
    /// No preparation: the follower's log must already end at the request's start offset.
    Append,
    /// The follower may truncate its log to the request's start offset, or lower if the logs diverge earlier.
    Truncate,
    /// The follower restarts its log at the request's start offset, because the leader has no older records.
    Reset,
    /// Like `Append`, for the batches of a closed segment. The value is the segment's end offset. The follower writes
    /// these batches directly to a separate segment file.
    ClosedSegment(Offset),
}

/// The bit position of [`Tombstones`] in the mode byte.
const TOMBSTONES_SHIFT: u32 = 6;

/// The bits of the mode byte that flag each kind of [`LeaderProducers`]. The mode is in the bits below them.
const HAS_TIERED_START: u8 = 1 << 5;
const HAS_LAST_BATCHES: u8 = 1 << 4;
const HAS_LOST_RANGE: u8 = HAS_TIERED_START | HAS_LAST_BATCHES;

/// The leader's encoded producer state, at a request's start offset unless stated otherwise.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LeaderProducers {
    /// The whole state at the local log start offset of a tiered partition. The follower restarts its log there.
    TieredStart(Bytes),
    /// Each producer's last batches, without transaction state. The mode alone decides which records the follower keeps.
    LastBatches(Bytes),
    /// A description of lost batches at the start offset, with the state after them. The entry has no batches.
    LostRange(Bytes),
}

/// One partition's entry in a [`ReplicateRequest`]. An entry without batches either probes where the follower's log
/// ends, or only updates its high watermark and log start offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicatePartition<Records = Bytes> {
    /// The partition.
    pub key: PartitionKey,
    /// The sender's leader epoch.
    pub epoch: LeaderEpoch,
    /// The leader's attempt number. The follower echoes it, so that the leader can ignore responses to earlier
    /// attempts.
    pub attempt: u32,
    /// How the follower must prepare its log.
    pub mode: ReplicateMode,
    /// The start offset: the leader expects the follower's log to end here.
    pub from: Offset,
    /// The leader epoch of the record before `from`, or −1 if there is none.
    pub previous_epoch: LeaderEpoch,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The leader's log start offset.
    pub log_start: Offset,
    /// Whether compaction may have removed tombstones or transaction markers from the replicated range.
    pub tombstones: Tombstones,
    /// The producer state, for a follower that cannot derive it from its own log. A lost range has the mode `Append`,
    /// and the other kinds have `Truncate` or `Reset`.
    pub producers: Option<LeaderProducers>,
    /// Complete record batches, in offset order.
    pub records: Records,
}

/// A request that pushes batches to the follower replicas on one core of another broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicateRequest {
    /// The correlation ID, which the response echoes.
    pub request_id: u64,
    /// The partition entries, in the order in which the follower applies them.
    pub partitions: Vec<ReplicatePartition>,
}

/// The outcome of one [`ReplicatePartition`] on the follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplicateResult {
    /// The follower's log matches the leader's and is durable up to this offset.
    Appended(Offset),
    /// Nothing was appended because the logs do not match. Holds the follower's last leader epoch and log end offset.
    Diverged(LeaderEpoch, Offset),
    /// The follower does not accept this leader, or cannot append at the moment. The leader backs off and probes again.
    Refused,
    /// The follower refused to truncate, because it has committed records that the leader lacks. The value is the
    /// offset at which those records begin.
    Ahead(Offset),
}

/// One partition's entry in a [`ReplicateResponse`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicatePartitionResponse {
    /// The partition.
    pub key: PartitionKey,
    /// The attempt number from the request.
    pub attempt: u32,
    /// The outcome on the follower.
    pub result: ReplicateResult,
}

/// A follower's response to a [`ReplicateRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicateResponse {
    /// The correlation ID of the request.
    pub request_id: u64,
    /// One entry for each partition entry of the request.
    pub partitions: Vec<ReplicatePartitionResponse>,
}

/// The minimum encoded size of a [`ReplicatePartition`], excluding its batches.
const ENTRY_HEADER_BYTES_MIN: usize = 16 + 4 + 4 + 4 + 1 + 8 + 4 + 8 + 8 + 4;
/// The maximum encoded size of a [`ReplicatePartition`], excluding its batches and producer state. Includes the
/// optional segment end.
pub const ENTRY_HEADER_BYTES_MAX: usize = ENTRY_HEADER_BYTES_MIN + 8;
const RESPONSE_ENTRY_BYTES: usize = 16 + 4 + 4 + 1 + 4 + 8;

impl<Records> ReplicatePartition<Records> {
    /// Encodes the fields that precede the batches. `length` is the size of the batches in bytes.
    ///
    /// # Panics
    /// If `length` is 4 GiB or more.
    pub(super) fn encode_header(&self, length: usize, out: &mut Vec<u8>) {
        put_key(out, self.key);
        out.extend_from_slice(&self.epoch.0.to_be_bytes());
        out.extend_from_slice(&self.attempt.to_be_bytes());
        let mode_at = out.len();
        match self.mode {
            ReplicateMode::Append => out.push(0),
            ReplicateMode::Truncate => out.push(1),
            ReplicateMode::Reset => out.push(2),
            ReplicateMode::ClosedSegment(end) => out.extend([3].into_iter().chain(end.0.to_be_bytes())),
        }
        out[mode_at] |= (self.tombstones as u8) << TOMBSTONES_SHIFT;
        out.extend_from_slice(&self.from.0.to_be_bytes());
        out.extend_from_slice(&self.previous_epoch.0.to_be_bytes());
        out.extend_from_slice(&self.high_watermark.0.to_be_bytes());
        out.extend_from_slice(&self.log_start.0.to_be_bytes());
        let length_bytes =
            |length| u32::try_from(length).expect("a message is far below 4 GiB").to_be_bytes();
        if let Some(producers) = &self.producers {
            let (flag, producers) = match producers {
                LeaderProducers::TieredStart(bytes) => (HAS_TIERED_START, bytes),
                LeaderProducers::LastBatches(bytes) => (HAS_LAST_BATCHES, bytes),
                LeaderProducers::LostRange(bytes) => (HAS_LOST_RANGE, bytes),
            };
            out[mode_at] |= flag;
            out.extend_from_slice(&length_bytes(producers.len()));
            out.extend_from_slice(producers);
        }
        out.extend_from_slice(&length_bytes(length));
    }
}

impl ReplicateRequest {
    /// Appends the encoded request to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.request_id.to_be_bytes());
        put_list(out, &self.partitions, |out, entry| {
            entry.encode_header(entry.records.len(), out);
            out.extend_from_slice(&entry.records);
        });
    }

    /// Decodes a request that starts `skip` bytes into `bytes`, without copying the batches.
    ///
    /// # Errors
    /// If the bytes are not a valid request.
    pub fn decode(bytes: &Bytes, skip: usize) -> Result<ReplicateRequest, Malformed> {
        let mut r = Reader(bytes.get(skip..).unwrap_or_default());
        let request_id = r.u64()?;
        let partitions = r.list(ENTRY_HEADER_BYTES_MIN, |r| {
            let (key, epoch, attempt, mode) = (take_key(r)?, LeaderEpoch(r.i32()?), r.u32()?, r.u8()?);
            Ok(ReplicatePartition {
                key,
                epoch,
                attempt,
                tombstones: match mode >> TOMBSTONES_SHIFT {
                    0 => Tombstones::Complete,
                    1 => Tombstones::MayBeMissing,
                    _ => return Err(Malformed::Range),
                },
                mode: match mode & (HAS_LAST_BATCHES - 1) {
                    0 => ReplicateMode::Append,
                    1 => ReplicateMode::Truncate,
                    2 => ReplicateMode::Reset,
                    3 => ReplicateMode::ClosedSegment(take_offset(r)?),
                    _ => return Err(Malformed::Range),
                },
                from: take_offset(r)?,
                previous_epoch: LeaderEpoch(r.i32()?),
                high_watermark: take_offset(r)?,
                log_start: take_offset(r)?,
                producers: match mode & (HAS_TIERED_START | HAS_LAST_BATCHES) {
                    0 => None,
                    HAS_TIERED_START => Some(LeaderProducers::TieredStart(take_bytes(r, bytes)?)),
                    HAS_LAST_BATCHES => Some(LeaderProducers::LastBatches(take_bytes(r, bytes)?)),
                    _ => Some(LeaderProducers::LostRange(take_bytes(r, bytes)?)),
                },
                records: take_bytes(r, bytes)?,
            })
        })?;
        r.end()?;
        Ok(ReplicateRequest { request_id, partitions })
    }
}

impl ReplicateResponse {
    /// Appends the encoded response to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.reserve(8 + 4 + self.partitions.len() * RESPONSE_ENTRY_BYTES);
        out.extend_from_slice(&self.request_id.to_be_bytes());
        put_list(out, &self.partitions, |out, entry| {
            put_key(out, entry.key);
            out.extend_from_slice(&entry.attempt.to_be_bytes());
            let (result, epoch, offset) = match entry.result {
                ReplicateResult::Appended(end) => (1, LeaderEpoch(-1), end),
                ReplicateResult::Diverged(last, end) => (2, last, end),
                ReplicateResult::Refused => (3, LeaderEpoch(-1), Offset::ZERO),
                ReplicateResult::Ahead(from) => (4, LeaderEpoch(-1), from),
            };
            out.push(result);
            out.extend_from_slice(&epoch.0.to_be_bytes());
            out.extend_from_slice(&offset.0.to_be_bytes());
        });
    }

    /// Decodes a response.
    ///
    /// # Errors
    /// If the bytes are not a valid response.
    pub fn decode(bytes: &[u8]) -> Result<ReplicateResponse, Malformed> {
        let mut r = Reader(bytes);
        let request_id = r.u64()?;
        let partitions = r.list(RESPONSE_ENTRY_BYTES, |r| {
            let (key, attempt, result) = (take_key(r)?, r.u32()?, r.u8()?);
            let (epoch, offset) = (LeaderEpoch(r.i32()?), take_offset(r)?);
            let result = match result {
                1 => ReplicateResult::Appended(offset),
                2 => ReplicateResult::Diverged(epoch, offset),
                3 => ReplicateResult::Refused,
                4 => ReplicateResult::Ahead(offset),
                _ => return Err(Malformed::Range),
            };
            Ok(ReplicatePartitionResponse { key, attempt, result })
        })?;
        r.end()?;
        Ok(ReplicateResponse { request_id, partitions })
    }
}

/// Reads a length and that many bytes, without copying them out of `message`.
fn take_bytes(r: &mut Reader<'_>, message: &Bytes) -> Result<Bytes, Malformed> {
    let length = r.u32()? as usize;
    Ok(message.slice_ref(r.bytes(length)?))
}

/// Appends a topic ID and partition index to `out`.
#[inline]
pub fn put_key(out: &mut Vec<u8>, key: PartitionKey) {
    out.extend_from_slice(key.topic.0.as_bytes());
    out.extend_from_slice(&key.index.to_be_bytes());
}

/// Reads a topic ID and partition index.
#[inline]
pub fn take_key(r: &mut Reader<'_>) -> Result<PartitionKey, Malformed> {
    Ok(PartitionKey { topic: TopicId(r.uuid()?), index: r.i32()? })
}

/// The largest offset that brokers accept in each other's messages. It keeps offset arithmetic from overflowing.
pub const OFFSET_MAX: Offset = Offset(i64::MAX / 2 - 1);

/// Reads an offset, rejecting negative and implausibly large values.
#[inline]
pub fn take_offset(r: &mut Reader<'_>) -> Result<Offset, Malformed> {
    Some(r.i64()?).filter(|offset| (0..=OFFSET_MAX.0).contains(offset)).map(Offset).ok_or(Malformed::Range)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn messages_round_trip_and_truncated_input_is_rejected() {
        let key = PartitionKey { topic: TopicId(Uuid::from_u128(5)), index: 3 };
        let entry = |mode| ReplicatePartition {
            key,
            epoch: LeaderEpoch(4),
            attempt: 2,
            mode,
            from: Offset(70),
            previous_epoch: LeaderEpoch(-1),
            high_watermark: Offset(60),
            log_start: Offset(10),
            tombstones: match mode {
                ReplicateMode::Append | ReplicateMode::ClosedSegment(_) => Tombstones::MayBeMissing,
                _ => Tombstones::Complete,
            },
            producers: match mode {
                ReplicateMode::Reset => Some(LeaderProducers::TieredStart(Bytes::from_static(b"producers"))),
                ReplicateMode::Truncate => Some(LeaderProducers::LastBatches(Bytes::from_static(b"last"))),
                _ => None,
            },
            records: Bytes::from_static(b"batches"),
        };
        let modes = [
            ReplicateMode::Append,
            ReplicateMode::Truncate,
            ReplicateMode::Reset,
            ReplicateMode::ClosedSegment(Offset(90)),
        ];
        let request = ReplicateRequest { request_id: 9, partitions: modes.map(entry).into() };
        let mut bytes = vec![77];
        request.encode(&mut bytes);
        let bytes = Bytes::from(bytes);
        assert_eq!(ReplicateRequest::decode(&bytes, 1), Ok(request));
        let results = [
            ReplicateResult::Appended(Offset(5)),
            ReplicateResult::Diverged(LeaderEpoch(3), Offset(4)),
            ReplicateResult::Refused,
            ReplicateResult::Ahead(Offset(2)),
        ];
        let response = ReplicateResponse {
            request_id: 9,
            partitions: results.map(|result| ReplicatePartitionResponse { key, attempt: 2, result }).into(),
        };
        let mut encoded = Vec::new();
        response.encode(&mut encoded);
        assert_eq!(ReplicateResponse::decode(&encoded), Ok(response));
        for length in 0..bytes.len() {
            ReplicateRequest::decode(&bytes.slice(..length), 1).expect_err("truncated input is rejected");
            ReplicateResponse::decode(&encoded[..length.min(encoded.len() - 1)])
                .expect_err("truncated input is rejected");
        }
    }
}
