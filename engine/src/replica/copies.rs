//! The replication request and response exchanged between a leader's core and a follower's core.
//!
//! Unlike in Kafka, the leader pushes batches. The follower responds with a result for each partition once the batches
//! are durable. Integers are big-endian.
//!
//! | message | fields |
//! |---|---|
//! | request | u64 request ID · list of {topic uuid, i32 partition, i32 leader epoch, u32 attempt, u8 mode, i64 segment end (mode 3 only), i64 start offset, i32 previous epoch, i64 high watermark, i64 log start, u32 length, batches} |
//! | response | u64 request ID · list of {topic uuid, i32 partition, u32 attempt, u8 result, i32 epoch, i64 offset} |
//!
//! From protocol version 4 on, the top two bits of the mode byte hold [`Tombstones`].

use bytes::Bytes;

use crate::base::{LeaderEpoch, Offset, PartitionKey, TopicId};
use crate::metadata::bytes::{Malformed, Reader, put_list};

/// How a follower must prepare its log before it appends the leader's batches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Manner {
    /// No preparation: the follower's log must already end at the request's start offset.
    Follow,
    /// The follower may truncate its log to the request's start offset, or lower if the logs diverge earlier.
    Cut,
    /// The follower restarts its log at the request's start offset, because the leader has no older records.
    Anew,
    /// Like `Append`, for batches of a closed segment that ends at this offset. The follower writes them directly to a
    /// separate segment file.
    Closed(Offset),
}

/// Whether offsets that compaction removed from the replicated range may have held tombstones or transaction markers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tombstones {
    /// No tombstone or marker is missing. Leaders before protocol version 4 always send this.
    Complete = 0,
    /// Compaction may have removed tombstones or markers.
    MayBeMissing = 1,
}

/// The bit position of [`Tombstones`] in the mode byte.
const TOMBSTONES_SHIFT: u32 = 6;

/// One partition's entry in a [`ReplicateRequest`]. An entry without batches either probes where the follower's log
/// ends, or only updates its high watermark and log start offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Copy<Records = Bytes> {
    /// The partition.
    pub key: PartitionKey,
    /// The sender's leader epoch.
    pub epoch: LeaderEpoch,
    /// Echoed in the response, so that the leader can ignore responses to earlier attempts.
    pub turn: u32,
    /// How the follower must prepare its log.
    pub manner: Manner,
    /// The start offset: the leader expects the follower's log to end here.
    pub from: Offset,
    /// The leader epoch of the record before `from`, or −1 if there is none.
    pub before: LeaderEpoch,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The leader's log start offset.
    pub log_start: Offset,
    /// What compaction may have removed from the batches.
    pub tombstones: Tombstones,
    /// Whole batches, in order.
    pub records: Records,
}

/// A request that pushes batches to the follower replicas on one core of another broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Copies {
    /// The correlation ID, which the response echoes.
    pub number: u64,
    /// The partition entries, in the order in which the follower applies them.
    pub copies: Vec<Copy>,
}

/// The outcome of one [`ReplicatePartition`] on the follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum What {
    /// The follower's log matches the leader's and is durable up to this offset.
    Taken(Offset),
    /// Nothing was appended because the logs do not match. Holds the follower's last leader epoch and log end offset.
    Parted(LeaderEpoch, Offset),
    /// The follower does not accept this leader, or cannot append at the moment. The leader backs off and probes again.
    Refused,
    /// The follower did not truncate: it has committed records from this offset on that the leader lacks.
    Ahead(Offset),
}

/// One partition's entry in a [`ReplicateResponse`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Told {
    /// The partition.
    pub key: PartitionKey,
    /// The attempt number from the request.
    pub turn: u32,
    /// The outcome on the follower.
    pub what: What,
}

/// A follower's response to a [`ReplicateRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Copied {
    /// The correlation ID of the request.
    pub number: u64,
    /// One entry for each partition entry of the request.
    pub told: Vec<Told>,
}

/// The minimum encoded size of a [`ReplicatePartition`], excluding its batches.
const COPY_BYTES_MIN: usize = 16 + 4 + 4 + 4 + 1 + 8 + 4 + 8 + 8 + 4;
/// The maximum encoded size of a [`ReplicatePartition`], excluding its batches. Includes the optional segment end.
pub const COPY_BYTES_MAX: usize = COPY_BYTES_MIN + 8;
const TOLD_BYTES: usize = 16 + 4 + 4 + 1 + 4 + 8;

impl<Records> Copy<Records> {
    /// Encodes the fields that precede the batches. `length` is the size of the batches in bytes.
    ///
    /// # Panics
    /// If `length` is 4 GiB or more.
    pub(super) fn encode_head(&self, length: usize, out: &mut Vec<u8>) {
        put_key(out, self.key);
        out.extend_from_slice(&self.epoch.0.to_be_bytes());
        out.extend_from_slice(&self.turn.to_be_bytes());
        let mode_at = out.len();
        match self.manner {
            Manner::Follow => out.push(0),
            Manner::Cut => out.push(1),
            Manner::Anew => out.push(2),
            Manner::Closed(end) => out.extend([3].into_iter().chain(end.0.to_be_bytes())),
        }
        out[mode_at] |= (self.tombstones as u8) << TOMBSTONES_SHIFT;
        out.extend_from_slice(&self.from.0.to_be_bytes());
        out.extend_from_slice(&self.before.0.to_be_bytes());
        out.extend_from_slice(&self.high_watermark.0.to_be_bytes());
        out.extend_from_slice(&self.log_start.0.to_be_bytes());
        out.extend_from_slice(&u32::try_from(length).expect("a message is far below 4 GiB").to_be_bytes());
    }
}

impl Copies {
    /// Appends the encoded request to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.number.to_be_bytes());
        put_list(out, &self.copies, |out, entry| {
            entry.encode_head(entry.records.len(), out);
            out.extend_from_slice(&entry.records);
        });
    }

    /// Decodes a request that starts `skip` bytes into `bytes`, without copying the batches.
    ///
    /// # Errors
    /// If the bytes are not a valid request.
    pub fn decode(bytes: &Bytes, skip: usize) -> Result<Copies, Malformed> {
        let mut r = Reader(bytes.get(skip..).unwrap_or_default());
        let request_id = r.u64()?;
        let partitions = r.list(COPY_BYTES_MIN, |r| {
            let (key, epoch, attempt, mode) = (take_key(r)?, LeaderEpoch(r.i32()?), r.u32()?, r.u8()?);
            Ok(Copy {
                key,
                epoch,
                turn: attempt,
                tombstones: match mode >> TOMBSTONES_SHIFT {
                    0 => Tombstones::Complete,
                    1 => Tombstones::MayBeMissing,
                    _ => return Err(Malformed::Range),
                },
                manner: match mode & ((1 << TOMBSTONES_SHIFT) - 1) {
                    0 => Manner::Follow,
                    1 => Manner::Cut,
                    2 => Manner::Anew,
                    3 => Manner::Closed(take_offset(r)?),
                    _ => return Err(Malformed::Range),
                },
                from: take_offset(r)?,
                before: LeaderEpoch(r.i32()?),
                high_watermark: take_offset(r)?,
                log_start: take_offset(r)?,
                records: {
                    let length = r.u32()? as usize;
                    bytes.slice_ref(r.bytes(length)?)
                },
            })
        })?;
        r.end()?;
        Ok(Copies { number: request_id, copies: partitions })
    }
}

impl Copied {
    /// Appends the encoded response to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.number.to_be_bytes());
        put_list(out, &self.told, |out, entry| {
            put_key(out, entry.key);
            out.extend_from_slice(&entry.turn.to_be_bytes());
            let (result, epoch, offset) = match entry.what {
                What::Taken(end) => (1, LeaderEpoch(-1), end),
                What::Parted(last, end) => (2, last, end),
                What::Refused => (3, LeaderEpoch(-1), Offset::ZERO),
                What::Ahead(from) => (4, LeaderEpoch(-1), from),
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
    pub fn decode(bytes: &[u8]) -> Result<Copied, Malformed> {
        let mut r = Reader(bytes);
        let request_id = r.u64()?;
        let partitions = r.list(TOLD_BYTES, |r| {
            let (key, attempt, result) = (take_key(r)?, r.u32()?, r.u8()?);
            let (epoch, offset) = (LeaderEpoch(r.i32()?), take_offset(r)?);
            let result = match result {
                1 => What::Taken(offset),
                2 => What::Parted(epoch, offset),
                3 => What::Refused,
                4 => What::Ahead(offset),
                _ => return Err(Malformed::Range),
            };
            Ok(Told { key, turn: attempt, what: result })
        })?;
        r.end()?;
        Ok(Copied { number: request_id, told: partitions })
    }
}

/// Appends a topic ID and partition index to `out`.
pub(crate) fn put_key(out: &mut Vec<u8>, key: PartitionKey) {
    out.extend_from_slice(key.topic.0.as_bytes());
    out.extend_from_slice(&key.index.to_be_bytes());
}

/// Reads a topic ID and partition index.
pub(crate) fn take_key(r: &mut Reader<'_>) -> Result<PartitionKey, Malformed> {
    Ok(PartitionKey { topic: TopicId(r.uuid()?), index: r.i32()? })
}

/// Reads an offset, rejecting negative and implausibly large values.
pub(crate) fn take_offset(r: &mut Reader<'_>) -> Result<Offset, Malformed> {
    // The upper bound keeps later offset arithmetic from overflowing.
    Some(r.i64()?).filter(|offset| (0..i64::MAX / 2).contains(offset)).map(Offset).ok_or(Malformed::Range)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn messages_round_trip_and_truncated_input_is_rejected() {
        let key = PartitionKey { topic: TopicId(Uuid::from_u128(5)), index: 3 };
        let entry = |mode| Copy {
            key,
            epoch: LeaderEpoch(4),
            turn: 2,
            manner: mode,
            from: Offset(70),
            before: LeaderEpoch(-1),
            high_watermark: Offset(60),
            log_start: Offset(10),
            tombstones: match mode {
                Manner::Follow | Manner::Closed(_) => Tombstones::MayBeMissing,
                _ => Tombstones::Complete,
            },
            records: Bytes::from_static(b"batches"),
        };
        let modes = [Manner::Follow, Manner::Cut, Manner::Anew, Manner::Closed(Offset(90))];
        let request = Copies { number: 9, copies: modes.map(entry).into() };
        let mut bytes = vec![77];
        request.encode(&mut bytes);
        let bytes = Bytes::from(bytes);
        assert_eq!(Copies::decode(&bytes, 1), Ok(request));
        let results = [
            What::Taken(Offset(5)),
            What::Parted(LeaderEpoch(3), Offset(4)),
            What::Refused,
            What::Ahead(Offset(2)),
        ];
        let response =
            Copied { number: 9, told: results.map(|result| Told { key, turn: 2, what: result }).into() };
        let mut encoded = Vec::new();
        response.encode(&mut encoded);
        assert_eq!(Copied::decode(&encoded), Ok(response));
        for length in 0..bytes.len() {
            Copies::decode(&bytes.slice(..length), 1).expect_err("truncated input is rejected");
            Copied::decode(&encoded[..length.min(encoded.len() - 1)])
                .expect_err("truncated input is rejected");
        }
    }
}
