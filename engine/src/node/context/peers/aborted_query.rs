//! Queries for aborted transactions, which a leader sends to its followers if it cannot read its own.
//!
//! | item | fields |
//! |---|---|
//! | query | topic uuid, i32 partition, i32 leader epoch, i64 from, i64 end, i64 end of the corrupt range, u32 size, u32 CRC-32C |
//! | result | u8: 0 unavailable, 1 missing, 2 corrupt, 3 known · if 2: i64 offset · if 3: list of {i64 producer id, i64 first offset, i64 marker offset} |

use base::{LeaderEpoch, Offset, PartitionKey};
use cluster::replica::{put_key, take_key, take_offset};
use metadata::bytes::{Malformed, Reader, put_list};
use tiering::RemoteAborted;

const TRANSACTION_BYTES: usize = 24;

/// Asks for the aborted transactions that overlap the batches in `from..end`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbortedQuery {
    pub(crate) key: PartitionKey,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) from: Offset,
    pub(crate) end: Offset,
    /// The end of the range that keeps the leader from rebuilding its transaction index.
    pub(crate) corrupt_end: Offset,
    /// The size of the batches.
    pub(crate) bytes: u32,
    /// The checksum of the batches. Compaction may have removed aborted ones from a follower's log and index.
    pub(crate) crc: u32,
}

/// The result of an [`AbortedQuery`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AbortedResult {
    /// The replica may know the transactions later.
    Unavailable,
    /// The replica lacks the batches or their markers.
    Missing,
    /// The replica would need its corrupt batch at this offset.
    Corrupt(Offset),
    /// All aborted transactions that overlap the batches.
    Known(Vec<RemoteAborted>),
}

impl AbortedQuery {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_key(out, self.key);
        out.extend_from_slice(&self.epoch.0.to_be_bytes());
        out.extend([self.from.0, self.end.0, self.corrupt_end.0].into_iter().flat_map(i64::to_be_bytes));
        out.extend([self.bytes, self.crc].into_iter().flat_map(u32::to_be_bytes));
    }

    pub(super) fn decode(mut r: Reader<'_>) -> Result<AbortedQuery, Malformed> {
        let query = AbortedQuery {
            key: take_key(&mut r)?,
            epoch: LeaderEpoch(r.i32()?),
            from: take_offset(&mut r)?,
            end: take_offset(&mut r)?,
            corrupt_end: take_offset(&mut r)?,
            bytes: r.u32()?,
            crc: r.u32()?,
        };
        r.end().map(|()| query)
    }
}

impl AbortedResult {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            AbortedResult::Unavailable => out.push(0),
            AbortedResult::Missing => out.push(1),
            AbortedResult::Corrupt(offset) => {
                out.push(2);
                out.extend_from_slice(&offset.0.to_be_bytes());
            }
            AbortedResult::Known(aborted) => {
                out.push(3);
                put_list(out, aborted, |out, txn| {
                    out.extend(
                        [txn.producer, txn.first.0, txn.last.0].into_iter().flat_map(i64::to_be_bytes),
                    );
                });
            }
        }
    }

    pub(super) fn decode(mut r: Reader<'_>) -> Result<AbortedResult, Malformed> {
        let result = match r.u8()? {
            0 => AbortedResult::Unavailable,
            1 => AbortedResult::Missing,
            2 => AbortedResult::Corrupt(take_offset(&mut r)?),
            3 => AbortedResult::Known(r.list(TRANSACTION_BYTES, |r| {
                Ok(RemoteAborted { producer: r.i64()?, first: take_offset(r)?, last: take_offset(r)? })
            })?),
            _ => return Err(Malformed::Range),
        };
        r.end().map(|()| result)
    }
}
