//! What a leader's core and a follower's core say to each other.
//!
//! A leader sends copies, and a follower tells what became of each once that is durable. Integers are big-endian.
//!
//! | message | fields |
//! |---|---|
//! | copies | u64 number · list of {topic uuid, i32 partition, i32 leader epoch, u32 turn, u8 manner, with manner 3 i64 end of the segment, i64 offset, i32 epoch of the record before it, i64 high watermark, i64 log start, u32 length, batches} |
//! | copied | u64 number · list of {topic uuid, i32 partition, u32 turn, u8 what, i32 epoch, i64 offset} |
//!
//! From protocol version 4 on, the top two bits of the manner hold [`Tombstones`].

use bytes::Bytes;

use crate::base::{LeaderEpoch, Offset, PartitionKey, TopicId};
use crate::metadata::bytes::{Malformed, Reader, put_list};

/// What a follower does before it takes a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Manner {
    /// Nothing: its log must end there.
    Follow,
    /// It may cut what it has behind that.
    Cut,
    /// It begins its log anew there: the leader has nothing older.
    Anew,
    /// As `Follow`, for batches of a closed segment that ends at this offset: they go into a file of their own.
    Closed(Offset),
}

/// Whether offsets that compaction removed from a copy may have held tombstones or transaction markers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tombstones {
    /// They did not. Leaders before protocol version 4 always send this.
    Complete = 0,
    /// They may have.
    MayBeMissing = 1,
}

/// The position of [`Tombstones`] in the manner byte.
const TOMBSTONES_SHIFT: u32 = 6;

/// Batches for a follower; none where it is only asked how far it is, or told of the high watermark and the log start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Copy<Records = Bytes> {
    /// The partition.
    pub key: PartitionKey,
    /// Under which the sender leads it.
    pub epoch: LeaderEpoch,
    /// Which attempt: answers to earlier ones count no more.
    pub turn: u32,
    /// What may happen first.
    pub manner: Manner,
    /// Where the batches begin.
    pub from: Offset,
    /// The epoch of the record before, −1 if there is none.
    pub before: LeaderEpoch,
    /// Every in-sync replica has what is below.
    pub high_watermark: Offset,
    /// What is below is deleted.
    pub log_start: Offset,
    /// What compaction may have removed from the batches.
    pub tombstones: Tombstones,
    /// Whole batches, in order.
    pub records: Records,
}

/// Copies for partitions of one core.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Copies {
    /// The answer names it.
    pub number: u64,
    /// In the order in which they are taken.
    pub copies: Vec<Copy>,
}

/// What became of a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum What {
    /// The follower's log is the leader's, and durable up to here.
    Taken(Offset),
    /// Nothing was taken: the follower's log ends elsewhere, with a record of that epoch.
    Parted(LeaderEpoch, Offset),
    /// It does not take copies of that leader, or not now.
    Refused,
    /// The follower did not truncate: it has committed records from this offset on that the leader lacks.
    Ahead(Offset),
}

/// The answer to one copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Told {
    /// The partition.
    pub key: PartitionKey,
    /// The turn of the copy.
    pub turn: u32,
    /// What became of it.
    pub what: What,
}

/// The answer to all of them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Copied {
    /// The number of the copies.
    pub number: u64,
    /// One for each.
    pub told: Vec<Told>,
}

/// What a copy takes beside its batches.
const COPY_BYTES_MIN: usize = 16 + 4 + 4 + 4 + 1 + 8 + 4 + 8 + 8 + 4;
/// With the end of its segment.
pub const COPY_BYTES_MAX: usize = COPY_BYTES_MIN + 8;
const TOLD_BYTES: usize = 16 + 4 + 4 + 1 + 4 + 8;

impl<Records> Copy<Records> {
    /// Appends what goes before its batches, which have `length` bytes.
    ///
    /// # Panics
    /// If they have 4 GiB.
    pub(super) fn encode_head(&self, length: usize, out: &mut Vec<u8>) {
        put_key(out, self.key);
        out.extend_from_slice(&self.epoch.0.to_be_bytes());
        out.extend_from_slice(&self.turn.to_be_bytes());
        let manner_at = out.len();
        match self.manner {
            Manner::Follow => out.push(0),
            Manner::Cut => out.push(1),
            Manner::Anew => out.push(2),
            Manner::Closed(end) => out.extend([3].into_iter().chain(end.0.to_be_bytes())),
        }
        out[manner_at] |= (self.tombstones as u8) << TOMBSTONES_SHIFT;
        out.extend_from_slice(&self.from.0.to_be_bytes());
        out.extend_from_slice(&self.before.0.to_be_bytes());
        out.extend_from_slice(&self.high_watermark.0.to_be_bytes());
        out.extend_from_slice(&self.log_start.0.to_be_bytes());
        out.extend_from_slice(&u32::try_from(length).expect("a message is far below 4 GiB").to_be_bytes());
    }
}

impl Copies {
    /// Appends its bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.number.to_be_bytes());
        put_list(out, &self.copies, |out, copy| {
            copy.encode_head(copy.records.len(), out);
            out.extend_from_slice(&copy.records);
        });
    }

    /// Reads what [`Copies::encode`] wrote, behind `skip` other bytes; the batches stay where they are.
    ///
    /// # Errors
    /// Other bytes.
    pub fn decode(bytes: &Bytes, skip: usize) -> Result<Copies, Malformed> {
        let mut r = Reader(bytes.get(skip..).unwrap_or_default());
        let number = r.u64()?;
        let copies = r.list(COPY_BYTES_MIN, |r| {
            let (key, epoch, turn, manner) = (take_key(r)?, LeaderEpoch(r.i32()?), r.u32()?, r.u8()?);
            Ok(Copy {
                key,
                epoch,
                turn,
                tombstones: match manner >> TOMBSTONES_SHIFT {
                    0 => Tombstones::Complete,
                    1 => Tombstones::MayBeMissing,
                    _ => return Err(Malformed::Range),
                },
                manner: match manner & ((1 << TOMBSTONES_SHIFT) - 1) {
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
        Ok(Copies { number, copies })
    }
}

impl Copied {
    /// Appends its bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.number.to_be_bytes());
        put_list(out, &self.told, |out, told| {
            put_key(out, told.key);
            out.extend_from_slice(&told.turn.to_be_bytes());
            let (what, epoch, offset) = match told.what {
                What::Taken(end) => (1, LeaderEpoch(-1), end),
                What::Parted(last, end) => (2, last, end),
                What::Refused => (3, LeaderEpoch(-1), Offset::ZERO),
                What::Ahead(from) => (4, LeaderEpoch(-1), from),
            };
            out.push(what);
            out.extend_from_slice(&epoch.0.to_be_bytes());
            out.extend_from_slice(&offset.0.to_be_bytes());
        });
    }

    /// Reads what [`Copied::encode`] wrote.
    ///
    /// # Errors
    /// Other bytes.
    pub fn decode(bytes: &[u8]) -> Result<Copied, Malformed> {
        let mut r = Reader(bytes);
        let number = r.u64()?;
        let told = r.list(TOLD_BYTES, |r| {
            let (key, turn, what) = (take_key(r)?, r.u32()?, r.u8()?);
            let (epoch, offset) = (LeaderEpoch(r.i32()?), take_offset(r)?);
            let what = match what {
                1 => What::Taken(offset),
                2 => What::Parted(epoch, offset),
                3 => What::Refused,
                4 => What::Ahead(offset),
                _ => return Err(Malformed::Range),
            };
            Ok(Told { key, turn, what })
        })?;
        r.end()?;
        Ok(Copied { number, told })
    }
}

/// Appends the bytes of a partition's name.
pub(crate) fn put_key(out: &mut Vec<u8>, key: PartitionKey) {
    out.extend_from_slice(key.topic.0.as_bytes());
    out.extend_from_slice(&key.index.to_be_bytes());
}

/// Reads them.
pub(crate) fn take_key(r: &mut Reader<'_>) -> Result<PartitionKey, Malformed> {
    Ok(PartitionKey { topic: TopicId(r.uuid()?), index: r.i32()? })
}

/// Reads an offset that more can be added to.
pub(crate) fn take_offset(r: &mut Reader<'_>) -> Result<Offset, Malformed> {
    // Far below its end, so that what is added does not overflow.
    Some(r.i64()?).filter(|offset| (0..i64::MAX / 2).contains(offset)).map(Offset).ok_or(Malformed::Range)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn copies_and_answers_read_back_and_no_part_of_them_does() {
        let key = PartitionKey { topic: TopicId(Uuid::from_u128(5)), index: 3 };
        let copy = |manner| Copy {
            key,
            epoch: LeaderEpoch(4),
            turn: 2,
            manner,
            from: Offset(70),
            before: LeaderEpoch(-1),
            high_watermark: Offset(60),
            log_start: Offset(10),
            tombstones: match manner {
                Manner::Follow | Manner::Closed(_) => Tombstones::MayBeMissing,
                _ => Tombstones::Complete,
            },
            records: Bytes::from_static(b"batches"),
        };
        let manners = [Manner::Follow, Manner::Cut, Manner::Anew, Manner::Closed(Offset(90))];
        let copies = Copies { number: 9, copies: manners.map(copy).into() };
        let mut bytes = vec![77];
        copies.encode(&mut bytes);
        let bytes = Bytes::from(bytes);
        assert_eq!(Copies::decode(&bytes, 1), Ok(copies));
        let whats = [
            What::Taken(Offset(5)),
            What::Parted(LeaderEpoch(3), Offset(4)),
            What::Refused,
            What::Ahead(Offset(2)),
        ];
        let copied = Copied { number: 9, told: whats.map(|what| Told { key, turn: 2, what }).into() };
        let mut answer = Vec::new();
        copied.encode(&mut answer);
        assert_eq!(Copied::decode(&answer), Ok(copied));
        for cut in 0..bytes.len() {
            Copies::decode(&bytes.slice(..cut), 1).expect_err("a part");
            Copied::decode(&answer[..cut.min(answer.len() - 1)]).expect_err("a part");
        }
    }
}
