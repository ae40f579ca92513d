//! Consumer lag queries, which a group coordinator sends to partition leaders.
//!
//! | item | fields |
//! |---|---|
//! | query | topic uuid, i32 partition, i64 committed offset, first unread record |
//! | result | i64 lag or −1, first unread record |
//! | first unread record | i64 offset, i64 timestamp; or without a timestamp: −1, i64 offset (0 if unknown) |

use std::ops::Range;

use base::{Offset, PartitionKey};
use cluster::replica::{put_key, take_key};
use metadata::bytes::{Malformed, Reader, put_list};

const RESULT_BYTES: usize = 8 + 16;
const QUERY_BYTES: usize = 20 + 8 + 16;

/// The first record that a consumer group has not yet consumed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FirstUnread {
    pub(crate) offset: Offset,
    /// The record's timestamp in Unix milliseconds.
    pub(crate) timestamp_ms: i64,
}

/// Asks for the lag of a committed offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LagQuery {
    pub(crate) key: PartitionKey,
    pub(crate) committed: i64,
    /// The first unread record that an earlier query found for this committed offset. It saves the leader from
    /// reading that record again.
    pub(crate) cached: Option<FirstUnread>,
}

/// The result of a [`LagQuery`]. The default means that the lag is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LagResult {
    pub(crate) lag: Option<i64>,
    /// Where the lag begins: the committed offset, or the log start offset if that is higher.
    pub(crate) from: Offset,
    /// The timestamp of the record at `from`, in Unix milliseconds.
    pub(crate) timestamp_ms: Option<i64>,
}

impl LagResult {
    /// Returns the range of offsets that the group has not consumed, or `None` if the lag is unknown.
    pub(crate) fn offsets(&self) -> Option<Range<Offset>> {
        Some(self.from..Offset(self.from.0.saturating_add(self.lag?)))
    }
}

pub(super) fn put_lag_queries(out: &mut Vec<u8>, queries: &[LagQuery]) {
    put_list(out, queries, |out, query| {
        put_key(out, query.key);
        out.extend_from_slice(&query.committed.to_be_bytes());
        let offset = query.cached.map_or(Offset::ZERO, |cached| cached.offset);
        put_unread(out, offset, query.cached.map(|cached| cached.timestamp_ms));
    });
}

/// Decodes the lag queries that make up the rest of a message.
pub(super) fn take_lag_queries(mut r: Reader<'_>) -> Result<Vec<LagQuery>, Malformed> {
    let queries = r.list(QUERY_BYTES, |r| {
        let (key, committed, (offset, timestamp_ms)) = (take_key(r)?, r.i64()?, take_unread(r)?);
        Ok(LagQuery {
            key,
            committed,
            cached: timestamp_ms.map(|timestamp_ms| FirstUnread { offset, timestamp_ms }),
        })
    })?;
    r.end().map(|()| queries)
}

pub(super) fn put_lag_results(out: &mut Vec<u8>, results: &[LagResult]) {
    put_list(out, results, |out, result| {
        out.extend_from_slice(&result.lag.unwrap_or(-1).to_be_bytes());
        put_unread(out, result.from, result.timestamp_ms);
    });
}

/// Decodes the lag results that make up the rest of a message.
pub(super) fn take_lag_results(mut r: Reader<'_>) -> Result<Vec<LagResult>, Malformed> {
    let results = r.list(RESULT_BYTES, |r| {
        let (lag, (from, timestamp_ms)) = (r.i64()?, take_unread(r)?);
        Ok(LagResult { lag: (lag >= 0).then_some(lag), from, timestamp_ms })
    })?;
    r.end().map(|()| results)
}

fn put_unread(out: &mut Vec<u8>, offset: Offset, timestamp_ms: Option<i64>) {
    let fields = timestamp_ms.map_or([-1, offset.0], |timestamp_ms| [offset.0, timestamp_ms]);
    out.extend(fields.into_iter().flat_map(i64::to_be_bytes));
}

fn take_unread(r: &mut Reader<'_>) -> Result<(Offset, Option<i64>), Malformed> {
    Ok(match (r.i64()?, r.i64()?) {
        (..0, offset) => (Offset(offset), None),
        (offset, timestamp_ms) => (Offset(offset), Some(timestamp_ms)),
    })
}
