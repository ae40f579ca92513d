//! The messages with which a replica fetches a corrupt range from another replica.
//!
//! | message | fields |
//! |---|---|
//! | request | topic uuid · i32 partition · i64 first offset · i64 end offset (exclusive) |
//! | response | topic uuid · i32 partition · batches |

use base::{Offset, PartitionKey};
use bytes::Bytes;
use metadata::bytes::{Malformed, Reader};

use super::messages::{put_key, take_key, take_offset};

/// Asks another replica for an offset range that the sender can no longer read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RepairRequest {
    /// The partition.
    pub key: PartitionKey,
    /// The first offset of the range.
    pub first: Offset,
    /// The end offset of the range, exclusive.
    pub end: Offset,
}

/// The leading batches of the range that a [`RepairRequest`] asked for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RepairResponse {
    /// The partition.
    pub key: PartitionKey,
    /// Complete record batches, in offset order.
    pub records: Bytes,
}

impl RepairRequest {
    /// Appends the encoded request to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_key(out, self.key);
        out.extend_from_slice(&self.first.0.to_be_bytes());
        out.extend_from_slice(&self.end.0.to_be_bytes());
    }

    /// Decodes a request.
    ///
    /// # Errors
    /// If the bytes are not a valid request.
    pub fn decode(bytes: &[u8]) -> Result<RepairRequest, Malformed> {
        let mut r = Reader(bytes);
        let request =
            RepairRequest { key: take_key(&mut r)?, first: take_offset(&mut r)?, end: take_offset(&mut r)? };
        r.end().map(|()| request)
    }
}

impl RepairResponse {
    /// Appends the encoded response to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_key(out, self.key);
        out.extend_from_slice(&self.records);
    }

    /// Decodes a response that starts `skip` bytes into `bytes`, without copying the batches.
    ///
    /// # Errors
    /// If the bytes are not a valid response.
    pub fn decode(bytes: &Bytes, skip: usize) -> Result<RepairResponse, Malformed> {
        let mut r = Reader(bytes.get(skip..).unwrap_or_default());
        Ok(RepairResponse { key: take_key(&mut r)?, records: bytes.slice_ref(r.0) })
    }
}
