//! The messages with which a corrupt replica finds an intact replica to rebuild from.
//!
//! | message | fields |
//! |---|---|
//! | request | topic uuid · i32 partition · i32 leader epoch · i64 first corrupt offset · i64 high watermark |
//! | response | u8 condition (0 intact, 1 has the range, 2 lacks the range) · the request |

use base::{LeaderEpoch, Offset, PartitionKey};
use metadata::bytes::{Malformed, Reader};

use super::messages::{put_key, take_key, take_offset};

/// Asks a peer to check its whole replica of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VerifyLogRequest {
    /// The partition.
    pub key: PartitionKey,
    /// The leader epoch. The result of the verification is valid only in this epoch.
    pub epoch: LeaderEpoch,
    /// The start of a range that the sender cannot read.
    pub corrupt_offset: Offset,
    /// The sender's high watermark. A peer whose log ends below it cannot be the source of a rebuild.
    pub high_watermark: Offset,
}

/// Whether a peer's replica can be the source for repairing or rebuilding a corrupt replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogCondition {
    /// The peer is in the ISR or may take over from the ELR, and every batch on its disk passed its checks.
    Intact = 0,
    /// The peer can read the corrupt offset, but is outside the ISR or corrupt elsewhere.
    HasRange = 1,
    /// The peer cannot read the corrupt offset either.
    LacksRange = 2,
}

/// The result of a [`VerifyLogRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VerifyLogResponse {
    /// The request that this responds to.
    pub request: VerifyLogRequest,
    /// The condition of the peer's replica.
    pub condition: LogCondition,
}

impl VerifyLogRequest {
    /// Appends the encoding to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_key(out, self.key);
        out.extend(self.epoch.0.to_be_bytes());
        out.extend(self.corrupt_offset.0.to_be_bytes());
        out.extend(self.high_watermark.0.to_be_bytes());
    }

    /// Decodes a request.
    pub fn decode(mut reader: Reader<'_>) -> Result<VerifyLogRequest, Malformed> {
        let request = VerifyLogRequest {
            key: take_key(&mut reader)?,
            epoch: LeaderEpoch(reader.i32()?),
            corrupt_offset: take_offset(&mut reader)?,
            high_watermark: take_offset(&mut reader)?,
        };
        reader.end().map(|()| request)
    }
}

impl VerifyLogResponse {
    /// Appends the encoding to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.condition as u8);
        self.request.encode(out);
    }

    /// Decodes a response.
    pub fn decode(mut reader: Reader<'_>) -> Result<VerifyLogResponse, Malformed> {
        let condition = match reader.u8()? {
            0 => LogCondition::Intact,
            1 => LogCondition::HasRange,
            2 => LogCondition::LacksRange,
            _ => return Err(Malformed::Range),
        };
        Ok(VerifyLogResponse { condition, request: VerifyLogRequest::decode(reader)? })
    }
}
