//! Records about the cluster's past, which decide whether a log or a snapshot can be trusted.
//!
//! | Kind | Record | Fields |
//! |---|---|---|
//! | 57 | unchecked logs | i32 node, u8 is unchecked |
//! | 58 | end of a Raft term, only in snapshots | u64 index, u64 term |

use base::NodeId;

use super::bytes::{Malformed, Reader};

/// A fact about the cluster's past.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum HistoryRecord {
    /// Whether `node` has logs that no leader or election has checked since its last unclean shutdown.
    UncheckedLogs { node: NodeId, is_unchecked: bool },
    /// The entry at `index` was the last one of `term`.
    TermEnd { index: u64, term: u64 },
}

impl HistoryRecord {
    pub(super) fn kind(&self) -> u8 {
        match self {
            HistoryRecord::UncheckedLogs { .. } => 57,
            HistoryRecord::TermEnd { .. } => 58,
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            HistoryRecord::UncheckedLogs { node, is_unchecked } => {
                out.extend_from_slice(&node.0.to_be_bytes());
                out.push(is_unchecked.into());
            }
            HistoryRecord::TermEnd { index, term } => {
                out.extend_from_slice(&index.to_be_bytes());
                out.extend_from_slice(&term.to_be_bytes());
            }
        }
    }

    pub(super) fn decode(kind: u8, r: &mut Reader<'_>) -> Result<HistoryRecord, Malformed> {
        if kind == 58 {
            return Ok(HistoryRecord::TermEnd { index: r.u64()?, term: r.u64()? });
        }
        match (NodeId(r.i32()?), r.u8()?) {
            (node, flag @ 0..=1) => Ok(HistoryRecord::UncheckedLogs { node, is_unchecked: flag == 1 }),
            _ => Err(Malformed::Range),
        }
    }
}
