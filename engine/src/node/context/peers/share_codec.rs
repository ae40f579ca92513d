//! Encodes the share state requests that partition leaders send to group coordinators, and their results.
//!
//! | item | fields |
//! |---|---|
//! | request | string group, topic uuid, i32 partition, uuid owner, u8 operation |
//! | operation | 0 claim: i32 leader epoch · 1 write: u64 sequence, snapshot |
//! | result | u8: 0 success · 1 stored state: i32 leader epoch or −1, snapshot · 2 to 6: an error |
//! | snapshot | u32 length, an encoded [`ShareSnapshot`] |

use base::LeaderEpoch;
use base::record::{BatchHeader, crc_matches};
use bytes::Bytes;
use cluster::replica::{put_key, take_key};
use coordinator::group::{
    ShareStateError, ShareStateOperation, ShareStateRequest, ShareStateResult, StoredShareState,
};
use coordinator::share::ShareSnapshot;
use metadata::bytes::{Malformed, Reader, put_list, put_string};

const REQUEST_BYTES_MIN: usize = 2 + 20 + 16 + 1;

pub(super) fn put_requests(out: &mut Vec<u8>, requests: &[ShareStateRequest]) {
    put_list(out, requests, |out, request| {
        put_string(out, &request.group);
        put_key(out, request.key);
        out.extend_from_slice(request.owner.as_bytes());
        match &request.operation {
            ShareStateOperation::Claim { leader_epoch } => {
                out.push(0);
                out.extend_from_slice(&leader_epoch.0.to_be_bytes());
            }
            ShareStateOperation::Write { sequence, snapshot } => {
                out.push(1);
                out.extend_from_slice(&sequence.to_be_bytes());
                put_snapshot(out, snapshot);
            }
        }
    });
}

/// Decodes the share state requests that make up the rest of a message.
pub(super) fn take_requests(mut r: Reader<'_>) -> Result<Vec<ShareStateRequest>, Malformed> {
    let requests = r.list(REQUEST_BYTES_MIN, |r| {
        let (group, key, owner) = (r.string()?, take_key(r)?, r.uuid()?);
        let operation = match r.u8()? {
            0 => ShareStateOperation::Claim { leader_epoch: LeaderEpoch(r.i32()?) },
            1 => ShareStateOperation::Write { sequence: r.u64()?, snapshot: take_snapshot(r)? },
            _ => return Err(Malformed::Range),
        };
        Ok(ShareStateRequest { group, key, owner, operation })
    })?;
    r.end().map(|()| requests)
}

pub(super) fn put_results(out: &mut Vec<u8>, results: &[ShareStateResult]) {
    put_list(out, results, |out, result| match result {
        Ok(None) => out.push(0),
        Ok(Some(stored)) => {
            out.push(1);
            out.extend_from_slice(&stored.leader_epoch.map_or(-1, |epoch| epoch.0).to_be_bytes());
            put_snapshot(out, &stored.snapshot);
        }
        Err(ShareStateError::Fenced) => out.push(2),
        Err(ShareStateError::StaleLeaderEpoch) => out.push(3),
        Err(ShareStateError::UnknownGroup) => out.push(4),
        Err(ShareStateError::Full) => out.push(5),
        Err(ShareStateError::Unavailable) => out.push(6),
    });
}

/// Decodes the share state results that make up the rest of a message.
pub(super) fn take_results(mut r: Reader<'_>) -> Result<Vec<ShareStateResult>, Malformed> {
    let results = r.list(1, |r| {
        Ok(match r.u8()? {
            0 => Ok(None),
            1 => {
                let leader_epoch = Some(r.i32()?).filter(|epoch| *epoch >= 0).map(LeaderEpoch);
                Ok(Some(StoredShareState { leader_epoch, snapshot: take_snapshot(r)? }))
            }
            2 => Err(ShareStateError::Fenced),
            3 => Err(ShareStateError::StaleLeaderEpoch),
            4 => Err(ShareStateError::UnknownGroup),
            5 => Err(ShareStateError::Full),
            6 => Err(ShareStateError::Unavailable),
            _ => return Err(Malformed::Range),
        })
    })?;
    r.end().map(|()| results)
}

/// Reads the rest of `message`, which must be one intact record batch.
pub(super) fn take_dead_letters(message: &Bytes, r: Reader<'_>) -> Result<Bytes, Malformed> {
    let is_complete = BatchHeader::peek(r.0).and_then(BatchHeader::total_bytes) == Some(r.0.len());
    (is_complete && crc_matches(r.0)).then(|| message.slice_ref(r.0)).ok_or(Malformed::Range)
}

fn put_snapshot(out: &mut Vec<u8>, snapshot: &ShareSnapshot) {
    out.extend_from_slice(&[0; 4]);
    let start = out.len();
    snapshot.encode(out);
    let length = (out.len() - start) as u32;
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
}

fn take_snapshot(r: &mut Reader<'_>) -> Result<ShareSnapshot, Malformed> {
    let length = r.u32()? as usize;
    ShareSnapshot::decode(r.bytes(length)?).ok_or(Malformed::Range)
}
