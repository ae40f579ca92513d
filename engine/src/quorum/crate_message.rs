//! Converts messages and entries to and from the types of the `raft` crate.
//!
//! Ringlog does not use the crate's proposal forwarding, read index, priorities or follower-requested snapshots.

use bytes::Bytes;
use raft::eraftpb::{self, EntryType, MessageType};

use super::message::{Body, Election, Message};
use super::store::Store;
use crate::base::VoterId;
use crate::metadata::storage::decode_snapshot;
use crate::metadata::{EncodedEntry, Position, encode_records};

/// The message context with which the `raft` crate marks a vote request as part of a leadership transfer.
const TRANSFER: &[u8] = raft::CAMPAIGN_TRANSFER;

/// Converts an entry for the `raft` crate. The crate ignores the data but needs the entry type, because a voter with an
/// unapplied voter set change must not start an election.
pub(super) fn to_entry(entry: &EncodedEntry) -> eraftpb::Entry {
    let Position { index, term } = entry.position;
    let entry_type =
        if entry.changes_voters() { EntryType::EntryConfChangeV2 } else { EntryType::EntryNormal };
    eraftpb::Entry { index, term, entry_type, data: entry.records.clone(), ..eraftpb::Entry::default() }
}

/// Converts an entry from the `raft` crate. A new leader's empty first entry becomes an empty list of records.
pub(super) fn of_entry(entry: &eraftpb::Entry) -> EncodedEntry {
    let records = if entry.data.is_empty() { encode_records(&[]) } else { entry.data.clone() };
    EncodedEntry { position: Position { index: entry.index, term: entry.term }, records }
}

/// Converts an incoming message for the `raft` crate.
pub(super) fn to_crate(message: Message, store: &Store) -> eraftpb::Message {
    let Message { from, to, term, body } = message;
    let mut out = eraftpb::Message { from: from.0, to: to.0, term, ..eraftpb::Message::default() };
    let kind = match body {
        Body::Append { before, committed, entries } => {
            (out.index, out.log_term, out.commit) = (before.index, before.term, committed);
            out.set_entries(entries.iter().map(to_entry).collect::<Vec<_>>().into());
            MessageType::MsgAppend
        }
        Body::Appended { through } => {
            out.index = through;
            MessageType::MsgAppendResponse
        }
        Body::Parted { before, hint } => {
            (out.index, out.reject_hint, out.log_term) = (before, hint.index, hint.term);
            out.reject = true;
            MessageType::MsgAppendResponse
        }
        Body::Heartbeat { committed } => {
            out.commit = committed;
            MessageType::MsgHeartbeat
        }
        Body::HeartbeatAnswer => MessageType::MsgHeartbeatResponse,
        Body::VoteRequest { election, last } => {
            (out.index, out.log_term) = (last.index, last.term);
            if election == Election::Transfer {
                out.context = Bytes::from_static(TRANSFER);
            }
            match election {
                Election::Pre => MessageType::MsgRequestPreVote,
                Election::Term | Election::Transfer => MessageType::MsgRequestVote,
            }
        }
        Body::Vote { election, is_granted } => {
            out.reject = !is_granted;
            match election {
                Election::Pre => MessageType::MsgRequestPreVoteResponse,
                Election::Term | Election::Transfer => MessageType::MsgRequestVoteResponse,
            }
        }
        Body::Snapshot { position, image } => {
            let voters =
                store.voters_of(&decode_snapshot(&image).expect("the snapshot was validated on receipt"));
            let snapshot = out.mut_snapshot();
            snapshot.data = image;
            let metadata = snapshot.mut_metadata();
            (metadata.index, metadata.term) = (position.index, position.term);
            metadata.set_conf_state(voters);
            MessageType::MsgSnapshot
        }
        Body::TimeoutNow => MessageType::MsgTimeoutNow,
    };
    out.set_msg_type(kind);
    out
}

/// Converts an outgoing message from the `raft` crate.
///
/// # Panics
/// If the message belongs to a Raft feature that Ringlog does not use.
pub(super) fn of_crate(mut message: eraftpb::Message) -> Message {
    let position = Position { index: message.index, term: message.log_term };
    let body = match message.get_msg_type() {
        MessageType::MsgAppend => Body::Append {
            before: position,
            committed: message.commit,
            entries: message.entries.iter().map(of_entry).collect(),
        },
        MessageType::MsgAppendResponse if message.reject => Body::Parted {
            before: message.index,
            hint: Position { index: message.reject_hint, term: message.log_term },
        },
        MessageType::MsgAppendResponse => Body::Appended { through: message.index },
        MessageType::MsgHeartbeat => Body::Heartbeat { committed: message.commit },
        MessageType::MsgHeartbeatResponse => Body::HeartbeatAnswer,
        MessageType::MsgRequestPreVote => Body::VoteRequest { election: Election::Pre, last: position },
        MessageType::MsgRequestVote => {
            let is_transfer = message.context == TRANSFER;
            let election = if is_transfer { Election::Transfer } else { Election::Term };
            Body::VoteRequest { election, last: position }
        }
        MessageType::MsgRequestPreVoteResponse => {
            Body::Vote { election: Election::Pre, is_granted: !message.reject }
        }
        MessageType::MsgRequestVoteResponse => {
            Body::Vote { election: Election::Term, is_granted: !message.reject }
        }
        MessageType::MsgSnapshot => {
            let mut snapshot = message.take_snapshot();
            let metadata = snapshot.take_metadata();
            Body::Snapshot {
                position: Position { index: metadata.index, term: metadata.term },
                image: snapshot.data,
            }
        }
        MessageType::MsgTimeoutNow => Body::TimeoutNow,
        other => unreachable!("unexpected outgoing Raft message type {other:?}"),
    };
    Message { from: VoterId(message.from), to: VoterId(message.to), term: message.term, body }
}
