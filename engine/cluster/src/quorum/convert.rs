//! Converts messages and entries to and from the types of the `raft` crate.
//!
//! Ringlog does not use the crate's proposal forwarding, read index, priorities or follower-requested snapshots.

use base::VoterId;
use bytes::Bytes;
use metadata::storage::decode_snapshot;
use metadata::{EncodedEntry, Position, encode_records};
use raft::eraftpb::{self, EntryType, MessageType};

use super::message::{ElectionKind, RaftMessage, RaftMessageBody};
use super::store::RaftStore;

/// The message context with which the `raft` crate marks a vote request as part of a leadership transfer.
const TRANSFER: &[u8] = raft::CAMPAIGN_TRANSFER;

/// Converts a log entry for the `raft` crate. The crate ignores the entry's data but needs its type, because a voter
/// with an unapplied voter set change must not start an election.
pub(super) fn to_raft_entry(entry: &EncodedEntry) -> eraftpb::Entry {
    let Position { index, term } = entry.position;
    let entry_type =
        if entry.changes_voters() { EntryType::EntryConfChangeV2 } else { EntryType::EntryNormal };
    eraftpb::Entry { index, term, entry_type, data: entry.records.clone(), ..eraftpb::Entry::default() }
}

/// Converts an entry from the `raft` crate. A new leader's empty first entry becomes an empty list of records.
pub(super) fn from_raft_entry(entry: &eraftpb::Entry) -> EncodedEntry {
    let records = if entry.data.is_empty() { encode_records(&[]) } else { entry.data.clone() };
    EncodedEntry { position: Position { index: entry.index, term: entry.term }, records }
}

/// Converts an incoming message for the `raft` crate.
pub(super) fn to_raft_message(message: RaftMessage, store: &RaftStore) -> eraftpb::Message {
    let RaftMessage { from, to, term, body } = message;
    let mut out = eraftpb::Message { from: from.0, to: to.0, term, ..eraftpb::Message::default() };
    let kind = match body {
        RaftMessageBody::Append { before, committed, entries } => {
            (out.index, out.log_term, out.commit) = (before.index, before.term, committed);
            out.set_entries(entries.iter().map(to_raft_entry).collect::<Vec<_>>().into());
            MessageType::MsgAppend
        }
        RaftMessageBody::AppendAccepted { through } => {
            out.index = through;
            MessageType::MsgAppendResponse
        }
        RaftMessageBody::AppendRejected { before, hint } => {
            (out.index, out.reject_hint, out.log_term) = (before, hint.index, hint.term);
            out.reject = true;
            MessageType::MsgAppendResponse
        }
        RaftMessageBody::Heartbeat { committed } => {
            out.commit = committed;
            MessageType::MsgHeartbeat
        }
        RaftMessageBody::HeartbeatResponse => MessageType::MsgHeartbeatResponse,
        RaftMessageBody::VoteRequest { election, last } => {
            (out.index, out.log_term) = (last.index, last.term);
            if election == ElectionKind::Transfer {
                out.context = Bytes::from_static(TRANSFER);
            }
            match election {
                ElectionKind::PreVote => MessageType::MsgRequestPreVote,
                ElectionKind::Regular | ElectionKind::Transfer => MessageType::MsgRequestVote,
            }
        }
        RaftMessageBody::Vote { election, is_granted } => {
            out.reject = !is_granted;
            match election {
                ElectionKind::PreVote => MessageType::MsgRequestPreVoteResponse,
                ElectionKind::Regular | ElectionKind::Transfer => MessageType::MsgRequestVoteResponse,
            }
        }
        RaftMessageBody::Snapshot { position, image } => {
            let voters =
                store.voters_of(&decode_snapshot(&image).expect("the snapshot was validated on receipt"));
            let snapshot = out.mut_snapshot();
            snapshot.data = image;
            let metadata = snapshot.mut_metadata();
            (metadata.index, metadata.term) = (position.index, position.term);
            metadata.set_conf_state(voters);
            MessageType::MsgSnapshot
        }
        RaftMessageBody::TimeoutNow => MessageType::MsgTimeoutNow,
    };
    out.set_msg_type(kind);
    out
}

/// Converts an outgoing message from the `raft` crate.
///
/// # Panics
/// If the message belongs to a Raft feature that Ringlog does not use.
pub(super) fn from_raft_message(mut message: eraftpb::Message) -> RaftMessage {
    let position = Position { index: message.index, term: message.log_term };
    let body = match message.get_msg_type() {
        MessageType::MsgAppend => RaftMessageBody::Append {
            before: position,
            committed: message.commit,
            entries: message.entries.iter().map(from_raft_entry).collect(),
        },
        MessageType::MsgAppendResponse if message.reject => RaftMessageBody::AppendRejected {
            before: message.index,
            hint: Position { index: message.reject_hint, term: message.log_term },
        },
        MessageType::MsgAppendResponse => RaftMessageBody::AppendAccepted { through: message.index },
        MessageType::MsgHeartbeat => RaftMessageBody::Heartbeat { committed: message.commit },
        MessageType::MsgHeartbeatResponse => RaftMessageBody::HeartbeatResponse,
        MessageType::MsgRequestPreVote => {
            RaftMessageBody::VoteRequest { election: ElectionKind::PreVote, last: position }
        }
        MessageType::MsgRequestVote => {
            let is_transfer = message.context == TRANSFER;
            let election = if is_transfer { ElectionKind::Transfer } else { ElectionKind::Regular };
            RaftMessageBody::VoteRequest { election, last: position }
        }
        MessageType::MsgRequestPreVoteResponse => {
            RaftMessageBody::Vote { election: ElectionKind::PreVote, is_granted: !message.reject }
        }
        MessageType::MsgRequestVoteResponse => {
            RaftMessageBody::Vote { election: ElectionKind::Regular, is_granted: !message.reject }
        }
        MessageType::MsgSnapshot => {
            let mut snapshot = message.take_snapshot();
            let metadata = snapshot.take_metadata();
            RaftMessageBody::Snapshot {
                position: Position { index: metadata.index, term: metadata.term },
                image: snapshot.data,
            }
        }
        MessageType::MsgTimeoutNow => RaftMessageBody::TimeoutNow,
        other => unreachable!("unexpected outgoing Raft message type {other:?}"),
    };
    RaftMessage { from: VoterId(message.from), to: VoterId(message.to), term: message.term, body }
}
