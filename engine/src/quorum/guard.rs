//! Which messages a voter hears. The crate `raft` ends the process where voters contradict what each of them may count on: after
//! a directory was exchanged or restored from a copy, say. Such messages are refused before it sees them.

use raft::{Raft, StateRole};

use super::message::{Body, Message};
use super::store::Store;
use crate::base::VoterId;
use crate::metadata::Position;

/// Terms and indexes are far below this for ever: what is added to them does not overflow.
const NUMBER_MAX: u64 = u64::MAX / 4;

/// Why a message is not heard. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the fields are in the messages")]
pub enum Refused {
    #[error("a message from voter {from} to voter {to} has reached voter {this}")]
    Misdirected { from: VoterId, to: VoterId, this: VoterId },
    #[error("voter {from} is none of this quorum")]
    Stranger { from: VoterId },
    #[error("voter {from} says what no voter says: a term or an index out of order")]
    Nonsense { from: VoterId },
    #[error(
        "voter {from} has entry {through}, and the leader's log ends with {end}: was a directory exchanged?"
    )]
    Ahead { from: VoterId, through: u64, end: u64 },
    #[error(
        "the leader counts on entry {committed} in this log, which ends with {end}: was its directory restored from a copy?"
    )]
    Lost { committed: u64, end: u64 },
    #[error("committed metadata entry {index} differs from the active controller's")]
    Diverged { index: u64 },
    #[error("this voter writes, and cannot lead yet")]
    Busy,
}

/// Whether something is to be written first: who stands for election before that stands for a log that it may not have.
pub(super) fn has_unwritten(raft: &Raft<Store>) -> bool {
    !raft.raft_log.unstable_entries().is_empty() || raft.snap().is_some()
}

/// Whether a message may go to the crate.
pub(super) fn check(raft: &Raft<Store>, message: &Message) -> Result<(), Refused> {
    let Message { from, to, term, ref body } = *message;
    let this = VoterId(raft.id);
    if to != this || from == this || from.0 == 0 {
        return Err(Refused::Misdirected { from, to, this });
    }
    // A message without a term is the crate's own word to itself.
    let sane = |Position { index, term: of }: Position| {
        index <= NUMBER_MAX && of <= term && (index == 0) == (of == 0)
    };
    let is_sane = (1..=NUMBER_MAX).contains(&term)
        && match body {
            Body::Append { before, committed, entries } => {
                let mut last = *before;
                sane(last)
                    && *committed <= NUMBER_MAX
                    && entries.iter().all(|entry| {
                        let follows =
                            entry.position.index == last.index + 1 && entry.position.term >= last.term;
                        last = entry.position;
                        follows && sane(last)
                    })
            }
            Body::Appended { through } => *through <= NUMBER_MAX,
            Body::Parted { before, hint } => *before <= NUMBER_MAX && hint.index <= NUMBER_MAX,
            Body::VoteRequest { last, .. } => sane(*last),
            Body::Snapshot { position, .. } => sane(*position) && position.index > 0,
            Body::Heartbeat { .. } | Body::HeartbeatAnswer | Body::Vote { .. } | Body::TimeoutNow => true,
        };
    if !is_sane {
        return Err(Refused::Nonsense { from });
    }
    let end = raft.raft_log.last_index();
    match *body {
        Body::Appended { through }
            if raft.state == StateRole::Leader && term == raft.term && through > end =>
        {
            Err(Refused::Ahead { from, through, end })
        }
        // The leader names what this voter has told it that it has.
        Body::Heartbeat { committed } if term >= raft.term && committed > end => {
            Err(Refused::Lost { committed, end })
        }
        // The crate acknowledges anything below its commit index without comparing it.
        Body::Append { before, ref entries, .. } if term >= raft.term => {
            let log = &raft.raft_log;
            let committed = log.first_index() - 1..=log.committed;
            let mut sent = std::iter::once(before).chain(entries.iter().map(|entry| entry.position));
            let differs = sent.find(|at| committed.contains(&at.index) && !log.match_term(at.index, at.term));
            differs.map_or(Ok(()), |at| Err(Refused::Diverged { index: at.index }))
        }
        Body::TimeoutNow if has_unwritten(raft) => Err(Refused::Busy),
        _ => Ok(()),
    }
}
