//! Raft messages and their wire format.
//!
//! | bytes | field |
//! |---|---|
//! | 0 | version, 1 |
//! | 1 | kind |
//! | 2–9, 10–17 | u64 sender ID, u64 recipient ID |
//! | 18–25 | u64 term |
//! | … | fields that depend on the kind |
//!
//! | kind | message | fields |
//! |---|---|---|
//! | 1 | append | u64 previous index, u64 previous term, u64 committed index, list of entries |
//! | 2 | append accepted | u64 index up to which the logs match |
//! | 3 | append rejected | u64 previous index of the append; u64 index, u64 term to probe next |
//! | 4 | heartbeat | u64 committed index |
//! | 5 | heartbeat response | |
//! | 6 | vote request | u8 election; u64 index, u64 term of the last entry |
//! | 7 | vote | u8 election, u8 granted |
//! | 8 | snapshot | u32 length, bytes as in `meta/snapshot` |
//! | 9 | timeout now | |
//!
//! A list begins with a u32 count. An entry consists of u64 index, u64 term, u32 length and the records. An unknown
//! kind or version is an error.

use base::VoterId;
use bytes::Bytes;
use metadata::bytes::{Malformed, Reader, put_list};
use metadata::storage::decode_snapshot;
use metadata::{EncodedEntry, Position, SNAPSHOT_BYTES_MAX};

const VERSION: u8 = 1;

/// The maximum size of an encoded message: the largest snapshot plus the header.
pub const MESSAGE_BYTES_MAX: usize = SNAPSHOT_BYTES_MAX + 64;

const ENTRY_BYTES_MIN: usize = 24;

/// A Raft message from one voter to another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RaftMessage {
    /// The sender.
    pub from: VoterId,
    /// The recipient.
    pub to: VoterId,
    /// The sender's term. For a pre-vote, this is the term that the election would start.
    pub term: u64,
    /// The message type and its fields.
    pub body: RaftMessageBody,
}

/// The type and payload of a Raft message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RaftMessageBody {
    /// The leader replicates entries and its commit index (Raft's AppendEntries).
    Append {
        /// The position immediately before the first of `entries`.
        before: Position,
        /// The leader's commit index.
        committed: u64,
        /// Consecutive log entries.
        entries: Vec<EncodedEntry>,
    },
    /// The follower acknowledges an append or a snapshot.
    AppendAccepted {
        /// The index up to which the follower's log is durable and matches the leader's.
        through: u64,
    },
    /// The follower rejects an append because its log does not contain the preceding entry.
    AppendRejected {
        /// The index of the preceding entry, as sent by the leader.
        before: u64,
        /// The latest position at which the two logs may match.
        hint: Position,
    },
    /// The leader's periodic heartbeat.
    Heartbeat {
        /// The commit index, capped at the last index that the follower has acknowledged.
        committed: u64,
    },
    /// The follower's response to a heartbeat.
    HeartbeatResponse,
    /// A candidate asks for a vote.
    VoteRequest {
        /// The kind of election.
        election: ElectionKind,
        /// The position of the candidate's last entry.
        last: Position,
    },
    /// The response to a vote request.
    Vote {
        /// The kind of election, never [`ElectionKind::Transfer`].
        election: ElectionKind,
        /// Whether the vote is granted.
        is_granted: bool,
    },
    /// The leader sends all committed metadata, because it no longer holds the entries that the follower needs.
    Snapshot {
        /// The position of the last entry included in the snapshot.
        position: Position,
        /// The snapshot in its on-disk format.
        image: Bytes,
    },
    /// The leader transfers leadership by asking the recipient to start an election immediately.
    TimeoutNow,
}

/// The kind of Raft election that a vote belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ElectionKind {
    /// A pre-vote, which tests whether the candidate could win without raising any voter's term.
    PreVote,
    /// A regular election for a new term.
    Regular,
    /// An election for a new term that the previous leader requested.
    Transfer,
}

impl RaftMessage {
    /// Encodes the message in its wire format.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION, self.body.kind()];
        put_numbers(&mut out, &[self.from.0, self.to.0, self.term]);
        match &self.body {
            RaftMessageBody::Append { before, committed, entries } => {
                put_numbers(&mut out, &[before.index, before.term, *committed]);
                put_list(&mut out, entries, |out, entry| {
                    put_numbers(out, &[entry.position.index, entry.position.term]);
                    put_bytes(out, &entry.records);
                });
            }
            RaftMessageBody::AppendAccepted { through } => put_numbers(&mut out, &[*through]),
            RaftMessageBody::AppendRejected { before, hint } => {
                put_numbers(&mut out, &[*before, hint.index, hint.term])
            }
            RaftMessageBody::Heartbeat { committed } => put_numbers(&mut out, &[*committed]),
            RaftMessageBody::HeartbeatResponse | RaftMessageBody::TimeoutNow => {}
            RaftMessageBody::VoteRequest { election, last } => {
                out.push(election.number());
                put_numbers(&mut out, &[last.index, last.term]);
            }
            RaftMessageBody::Vote { election, is_granted } => {
                out.extend_from_slice(&[election.number(), (*is_granted).into()]);
            }
            RaftMessageBody::Snapshot { position: _, image } => put_bytes(&mut out, image),
        }
        out
    }

    /// Decodes a message and checks that the entries or snapshot in it can be decoded too.
    ///
    /// # Errors
    /// The bytes are malformed, or have an unknown version or kind.
    pub fn decode(bytes: &[u8]) -> Result<RaftMessage, Malformed> {
        let mut r = Reader(bytes);
        let (version, kind) = (r.u8()?, r.u8()?);
        if version != VERSION {
            return Err(Malformed::UnknownRecord { kind, version });
        }
        let (from, to, term) = (VoterId(r.u64()?), VoterId(r.u64()?), r.u64()?);
        let body = match kind {
            1 => RaftMessageBody::Append {
                before: take_position(&mut r)?,
                committed: r.u64()?,
                entries: r.list(ENTRY_BYTES_MIN, |r| {
                    let entry = EncodedEntry { position: take_position(r)?, records: take_bytes(r)? };
                    entry.decode()?;
                    Ok(entry)
                })?,
            },
            2 => RaftMessageBody::AppendAccepted { through: r.u64()? },
            3 => RaftMessageBody::AppendRejected { before: r.u64()?, hint: take_position(&mut r)? },
            4 => RaftMessageBody::Heartbeat { committed: r.u64()? },
            5 => RaftMessageBody::HeartbeatResponse,
            6 => RaftMessageBody::VoteRequest {
                election: ElectionKind::take(&mut r)?,
                last: take_position(&mut r)?,
            },
            7 => RaftMessageBody::Vote {
                election: ElectionKind::take(&mut r)?,
                is_granted: take_flag(&mut r)?,
            },
            8 => {
                let image = take_bytes(&mut r)?;
                let position = decode_snapshot(&image).map_err(|_| Malformed::Range)?.position();
                RaftMessageBody::Snapshot { position, image }
            }
            9 => RaftMessageBody::TimeoutNow,
            _ => return Err(Malformed::UnknownRecord { kind, version }),
        };
        r.end()?;
        Ok(RaftMessage { from, to, term, body })
    }
}

impl RaftMessageBody {
    fn kind(&self) -> u8 {
        match self {
            RaftMessageBody::Append { .. } => 1,
            RaftMessageBody::AppendAccepted { .. } => 2,
            RaftMessageBody::AppendRejected { .. } => 3,
            RaftMessageBody::Heartbeat { .. } => 4,
            RaftMessageBody::HeartbeatResponse => 5,
            RaftMessageBody::VoteRequest { .. } => 6,
            RaftMessageBody::Vote { .. } => 7,
            RaftMessageBody::Snapshot { .. } => 8,
            RaftMessageBody::TimeoutNow => 9,
        }
    }
}

impl ElectionKind {
    fn number(self) -> u8 {
        match self {
            ElectionKind::PreVote => 0,
            ElectionKind::Regular => 1,
            ElectionKind::Transfer => 2,
        }
    }

    fn take(r: &mut Reader<'_>) -> Result<ElectionKind, Malformed> {
        match r.u8()? {
            0 => Ok(ElectionKind::PreVote),
            1 => Ok(ElectionKind::Regular),
            2 => Ok(ElectionKind::Transfer),
            _ => Err(Malformed::Range),
        }
    }
}

fn put_numbers(out: &mut Vec<u8>, numbers: &[u64]) {
    numbers.iter().for_each(|number| out.extend_from_slice(&number.to_be_bytes()));
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    let len = u32::try_from(bytes.len()).expect("no field exceeds the maximum snapshot size");
    out.extend_from_slice(&len.to_be_bytes());
    out.extend_from_slice(bytes);
}

fn take_position(r: &mut Reader<'_>) -> Result<Position, Malformed> {
    Ok(Position { index: r.u64()?, term: r.u64()? })
}

fn take_bytes(r: &mut Reader<'_>) -> Result<Bytes, Malformed> {
    let len = r.u32()? as usize;
    r.bytes(len).map(Bytes::copy_from_slice)
}

fn take_flag(r: &mut Reader<'_>) -> Result<bool, Malformed> {
    match r.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Malformed::Range),
    }
}
