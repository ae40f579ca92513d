//! The messages with which a corrupt replica finds an intact replica to rebuild from.
//!
//! | message | fields |
//! |---|---|
//! | request | topic uuid · i32 partition · i32 leader epoch · i64 first corrupt offset · i64 high watermark · u8 1, only if lost ranges are accepted |
//! | response | u8 condition (0 intact, 1 has the range, 2 lacks the range, 3 intact outside the list of {i64 first, i64 end} that follows, 4 has a batch, followed by i64 base offset and u8 1 if beyond repair) · the request |

use std::ops::Range;

use base::{LeaderEpoch, Offset, PartitionKey};
use metadata::bytes::{Malformed, Reader, put_list};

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
    /// Whether the sender accepts [`LogCondition::IntactOutside`].
    pub accepts_lost: bool,
}

/// Whether a peer's replica can be the source for repairing or rebuilding a corrupt replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogCondition {
    /// The peer is in the ISR or may take over from the ELR, and every batch on its disk passed its checks.
    Intact,
    /// The peer can read the corrupt offset, but is outside the ISR or corrupt elsewhere.
    HasRange,
    /// The peer cannot read the corrupt offset either.
    LacksRange,
    /// The peer leads, and is intact except for these ranges, which no replica can repair.
    IntactOutside(Vec<Range<Offset>>),
    /// Like [`Self::HasRange`], which only 0.3.0 sends, with details.
    HasBatch {
        /// The base offset of the peer's first batch that ends after the corrupt offset.
        base: Offset,
        /// Whether the peer lacks files, or has a corrupt range that no replica can repair in place.
        is_beyond_repair: bool,
    },
}

/// The result of a [`VerifyLogRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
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
        if self.accepts_lost {
            out.push(1);
        }
    }

    /// Decodes a request.
    pub fn decode(mut reader: Reader<'_>) -> Result<VerifyLogRequest, Malformed> {
        let request = VerifyLogRequest {
            key: take_key(&mut reader)?,
            epoch: LeaderEpoch(reader.i32()?),
            corrupt_offset: take_offset(&mut reader)?,
            high_watermark: take_offset(&mut reader)?,
            accepts_lost: matches!(reader.0, [1]) && reader.u8().is_ok(),
        };
        reader.end().map(|()| request)
    }
}

impl VerifyLogResponse {
    /// Appends the encoding to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match &self.condition {
            LogCondition::Intact => out.push(0),
            LogCondition::HasRange => out.push(1),
            LogCondition::LacksRange => out.push(2),
            LogCondition::IntactOutside(lost) => {
                out.push(3);
                put_list(out, lost, |out, range| {
                    out.extend(range.start.0.to_be_bytes());
                    out.extend(range.end.0.to_be_bytes());
                });
            }
            LogCondition::HasBatch { base, is_beyond_repair } => {
                out.push(4);
                out.extend(base.0.to_be_bytes());
                out.push(u8::from(*is_beyond_repair));
            }
        }
        self.request.encode(out);
    }

    /// Decodes a response.
    pub fn decode(mut reader: Reader<'_>) -> Result<VerifyLogResponse, Malformed> {
        let condition = match reader.u8()? {
            0 => LogCondition::Intact,
            1 => LogCondition::HasRange,
            2 => LogCondition::LacksRange,
            3 => LogCondition::IntactOutside(reader.list(16, |r| Ok(take_offset(r)?..take_offset(r)?))?),
            4 => LogCondition::HasBatch {
                base: take_offset(&mut reader)?,
                is_beyond_repair: reader.u8()? == 1,
            },
            _ => return Err(Malformed::Range),
        };
        Ok(VerifyLogResponse { condition, request: VerifyLogRequest::decode(reader)? })
    }
}
