//! Records about the cluster's past, which decide whether a log or a snapshot can be trusted.
//!
//! | Kind | Record | Fields |
//! |---|---|---|
//! | 57 | unchecked logs | i32 node, u8 is unchecked |
//! | 58 | history mark, only in snapshots | u64 index, u64 term, u32 fingerprint |
//! | 60 | base of an entry, as its first record | u32 fingerprint |

use base::NodeId;

use super::bytes::{Malformed, Reader};

pub(super) const KIND_OF_BASE: u8 = 60;

/// Identifies an entry across metadata histories. Restored voters reuse indexes and can reuse terms, but they register
/// with other incarnations.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HistoryMark {
    /// The entry's index.
    pub index: u64,
    /// The entry's Raft term.
    pub term: u64,
    /// A checksum of the incarnations that were registered after the entry.
    pub fingerprint: u32,
}

impl HistoryMark {
    /// Appends the mark to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.index.to_be_bytes());
        out.extend_from_slice(&self.term.to_be_bytes());
        out.extend_from_slice(&self.fingerprint.to_be_bytes());
    }

    /// Reads a mark.
    ///
    /// # Errors
    /// Fails if the input is too short.
    pub fn decode(r: &mut Reader<'_>) -> Result<HistoryMark, Malformed> {
        Ok(HistoryMark { index: r.u64()?, term: r.u64()?, fingerprint: r.u32()? })
    }
}

/// A fact about the cluster's past.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum HistoryRecord {
    /// Whether `node` has logs that no leader or election has checked since its last unclean shutdown.
    UncheckedLogs { node: NodeId, is_unchecked: bool },
    /// The last of consecutive entries with the same term and fingerprint.
    Mark(HistoryMark),
    /// The `fingerprint` of the image that this record's entry continues.
    Base { fingerprint: u32 },
}

impl HistoryRecord {
    pub(super) fn kind(&self) -> u8 {
        match self {
            HistoryRecord::UncheckedLogs { .. } => 57,
            HistoryRecord::Mark(_) => 58,
            HistoryRecord::Base { .. } => KIND_OF_BASE,
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            HistoryRecord::UncheckedLogs { node, is_unchecked } => {
                out.extend_from_slice(&node.0.to_be_bytes());
                out.push(is_unchecked.into());
            }
            HistoryRecord::Mark(mark) => mark.encode(out),
            HistoryRecord::Base { fingerprint } => out.extend_from_slice(&fingerprint.to_be_bytes()),
        }
    }

    pub(super) fn decode(kind: u8, r: &mut Reader<'_>) -> Result<HistoryRecord, Malformed> {
        if kind == 58 {
            return Ok(HistoryRecord::Mark(HistoryMark::decode(r)?));
        }
        if kind == KIND_OF_BASE {
            return Ok(HistoryRecord::Base { fingerprint: r.u32()? });
        }
        match (NodeId(r.i32()?), r.u8()?) {
            (node, flag @ 0..=1) => Ok(HistoryRecord::UncheckedLogs { node, is_unchecked: flag == 1 }),
            _ => Err(Malformed::Range),
        }
    }
}
