//! Consumer lag queries, which a group coordinator sends to partition leaders.
//!
//! | item | fields |
//! |---|---|
//! | query | topic uuid, i32 partition, i64 committed offset, first unread record |
//! | result | i64 lag or −1, first unread record |
//! | first unread record | i64 offset or −1, i64 timestamp |

use crate::base::{Offset, PartitionKey};
use crate::metadata::bytes::{Malformed, Reader, put_list};
use crate::replica::{put_key, take_key};

const RESULT_BYTES: usize = 8 + 16;
const QUERY_BYTES: usize = 20 + 8 + 16;

/// The first record that a group has not read.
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
    /// The previous result for this offset, which saves the leader a read.
    pub(crate) cached: Option<FirstUnread>,
}

/// The result of a [`LagQuery`]. The default means that the lag is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LagResult {
    pub(crate) lag: Option<i64>,
    pub(crate) unread: Option<FirstUnread>,
}

pub(super) fn put_lag_queries(out: &mut Vec<u8>, queries: &[LagQuery]) {
    put_list(out, queries, |out, query| {
        put_key(out, query.key);
        out.extend_from_slice(&query.committed.to_be_bytes());
        put_unread(out, query.cached);
    });
}

/// Reads the rest of a message.
pub(super) fn take_lag_queries(mut r: Reader<'_>) -> Result<Vec<LagQuery>, Malformed> {
    let queries = r.list(QUERY_BYTES, |r| {
        Ok(LagQuery { key: take_key(r)?, committed: r.i64()?, cached: take_unread(r)? })
    })?;
    r.end().map(|()| queries)
}

pub(super) fn put_lag_results(out: &mut Vec<u8>, results: &[LagResult]) {
    put_list(out, results, |out, result| {
        out.extend_from_slice(&result.lag.unwrap_or(-1).to_be_bytes());
        put_unread(out, result.unread);
    });
}

/// Reads the rest of a message.
pub(super) fn take_lag_results(mut r: Reader<'_>) -> Result<Vec<LagResult>, Malformed> {
    let results = r.list(RESULT_BYTES, |r| {
        Ok(LagResult { lag: Some(r.i64()?).filter(|lag| *lag >= 0), unread: take_unread(r)? })
    })?;
    r.end().map(|()| results)
}

fn put_unread(out: &mut Vec<u8>, unread: Option<FirstUnread>) {
    let (offset, timestamp_ms) = unread.map_or((-1, 0), |unread| (unread.offset.0, unread.timestamp_ms));
    out.extend_from_slice(&offset.to_be_bytes());
    out.extend_from_slice(&timestamp_ms.to_be_bytes());
}

fn take_unread(r: &mut Reader<'_>) -> Result<Option<FirstUnread>, Malformed> {
    let (offset, timestamp_ms) = (r.i64()?, r.i64()?);
    Ok((offset >= 0).then_some(FirstUnread { offset: Offset(offset), timestamp_ms }))
}
