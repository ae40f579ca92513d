//! The metadata quorum: usually 1, 3 or 5 voters that replicate the metadata log with Raft, like KRaft (KIP-595).
//!
//! | File | Responsibility |
//! |---|---|
//! | `machine` | Raft without I/O: elections, commits, and the writes that must precede each message |
//! | `store` | the durable log entries that are cached in memory for followers |
//! | `message` | Raft messages and their wire format |
//! | `guard` | validation of incoming messages |
//! | `election_gate` | which candidates a restarted voter supports |
//! | `convert` | conversion to and from the types of the `raft` crate |
//! | `reconfigure` | joint consensus, and catching up without a leader |
//! | `voter` | the state machine combined with its on-disk log and the committed metadata image |
//! | `voter_changes` | voter set changes, promotion of observers and demotion of voters |
//! | `observer` | a non-voting broker's copy of the committed log |
//! | `member` | a broker's current role, voter or observer |
//!
//! The `raft` crate implements the algorithm. This module replaces its random timeouts with a function of voter ID and
//! term, rejects messages that would make it panic, and decodes all network input for it. A standalone broker runs the
//! same code as a quorum of one.
//!
//! Invariants:
//! - Each term has at most one leader.
//! - A term and vote are durable before they are sent to another voter.
//! - A voter counts towards an entry's majority only once its copy is durable.
//! - Only committed entries are applied, in log order.
//! - A voter set takes effect when it is committed, and any two majorities in use at the same time overlap.

mod convert;
mod election_gate;
mod guard;
mod machine;
mod member;
mod message;
mod observer;
mod reconfigure;
mod store;
#[cfg(test)]
mod tests;
mod voter;
mod voter_changes;

pub use election_gate::{ElectionGate, RestartedVoter};
pub use guard::RaftMessageError;
pub use machine::{
    ELECTION_TIMEOUT_MAX, HEARTBEAT_INTERVAL, QuorumStatus, RaftInitialState, RaftMachine, RaftRole,
    RaftWork, VoterLogEnd,
};
pub use member::QuorumMember;
pub use message::{ElectionKind, MESSAGE_BYTES_MAX, RaftMessage, RaftMessageBody};
pub use observer::{CommittedMetadata, MetadataCatchUpError, Observer};
pub use voter::{ProposalOutcome, Voter, VoterChangeError, VoterError};
