//! Validates incoming Raft messages.
//!
//! The `raft` crate panics on messages that violate Raft's assumptions, as can happen after a data directory is
//! replaced or restored from a backup. Such messages are rejected before they reach the crate.

use base::VoterId;
use metadata::Position;
use raft::{Raft, StateRole};

use super::message::{RaftMessage, RaftMessageBody};
use super::store::RaftStore;

/// The largest accepted term or index. Real values stay far below it, and the headroom prevents overflow.
const TERM_OR_INDEX_MAX: u64 = u64::MAX / 4;

/// The reason a Raft message was rejected. The voter's log, term and vote are unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the variants and fields")]
pub enum RaftMessageError {
    #[error("voter {this} received a Raft message from voter {from} addressed to voter {to}")]
    Misdirected { from: VoterId, to: VoterId, this: VoterId },
    #[error("voter {from} is not a member of the metadata quorum")]
    UnknownVoter { from: VoterId },
    #[error("voter {from} sent a Raft message with an invalid term or index")]
    InvalidPosition { from: VoterId },
    #[error(
        "voter {from} acknowledged metadata entry {through}, but the active controller's log ends at {end}; \
         check whether a data directory was replaced"
    )]
    FollowerAhead { from: VoterId, through: u64, end: u64 },
    #[error(
        "this voter previously acknowledged metadata entry {committed}, but its log ends at {end}; \
         check whether its data directory was restored from a copy"
    )]
    EntriesLost { committed: u64, end: u64 },
    #[error("committed metadata entry {index} differs from the active controller's")]
    Diverged { index: u64 },
    #[error("this voter cannot become the active controller until its pending metadata writes finish")]
    WritePending,
}

/// Whether entries or a snapshot are waiting to be written. The voter must not start an election until they are,
/// because it would advertise a log that it could still lose.
pub(super) fn has_unwritten(raft: &Raft<RaftStore>) -> bool {
    !raft.raft_log.unstable_entries().is_empty() || raft.snap().is_some()
}

/// Checks that a message is safe to pass to the `raft` crate.
pub(super) fn check(raft: &Raft<RaftStore>, message: &RaftMessage) -> Result<(), RaftMessageError> {
    let RaftMessage { from, to, term, ref body } = *message;
    let this = VoterId(raft.id);
    if to != this || from == this || from.0 == 0 {
        return Err(RaftMessageError::Misdirected { from, to, this });
    }
    // Term 0 is rejected because the `raft` crate reserves it for local messages.
    let is_valid_position = |Position { index, term: entry_term }: Position| {
        index <= TERM_OR_INDEX_MAX && entry_term <= term && (index == 0) == (entry_term == 0)
    };
    let is_valid = (1..=TERM_OR_INDEX_MAX).contains(&term)
        && match body {
            RaftMessageBody::Append { before, committed, entries } => {
                let mut last = *before;
                is_valid_position(last)
                    && *committed <= TERM_OR_INDEX_MAX
                    && entries.iter().all(|entry| {
                        let follows =
                            entry.position.index == last.index + 1 && entry.position.term >= last.term;
                        last = entry.position;
                        follows && is_valid_position(last)
                    })
            }
            RaftMessageBody::AppendAccepted { through } => *through <= TERM_OR_INDEX_MAX,
            RaftMessageBody::AppendRejected { before, hint } => {
                *before <= TERM_OR_INDEX_MAX && hint.index <= TERM_OR_INDEX_MAX
            }
            RaftMessageBody::VoteRequest { last, .. } => is_valid_position(*last),
            RaftMessageBody::Snapshot { position, .. } => is_valid_position(*position) && position.index > 0,
            RaftMessageBody::Heartbeat { .. }
            | RaftMessageBody::HeartbeatResponse
            | RaftMessageBody::Vote { .. }
            | RaftMessageBody::TimeoutNow => true,
        };
    if !is_valid {
        return Err(RaftMessageError::InvalidPosition { from });
    }
    let end = raft.raft_log.last_index();
    match *body {
        RaftMessageBody::AppendAccepted { through }
            if raft.state == StateRole::Leader && term == raft.term && through > end =>
        {
            Err(RaftMessageError::FollowerAhead { from, through, end })
        }
        // A heartbeat's commit index never exceeds the index that this voter has acknowledged. If it is beyond the
        // log end, this voter has lost entries.
        RaftMessageBody::Heartbeat { committed } if term >= raft.term && committed > end => {
            Err(RaftMessageError::EntriesLost { committed, end })
        }
        // The `raft` crate acknowledges entries below its commit index without comparing them, so check here that
        // they match the local log.
        RaftMessageBody::Append { before, ref entries, .. } if term >= raft.term => {
            let log = &raft.raft_log;
            let committed = log.first_index() - 1..=log.committed;
            let mut sent = std::iter::once(before).chain(entries.iter().map(|entry| entry.position));
            let differs = sent.find(|at| committed.contains(&at.index) && !log.match_term(at.index, at.term));
            differs.map_or(Ok(()), |at| Err(RaftMessageError::Diverged { index: at.index }))
        }
        RaftMessageBody::TimeoutNow if has_unwritten(raft) => Err(RaftMessageError::WritePending),
        _ => Ok(()),
    }
}
