//! The metadata quorum: voters, mostly 1, 3 or 5, that agree on one log of changes (Raft, as KIP-595 has it in Kafka).
//!
//! | file | what it decides |
//! |---|---|
//! | `machine` | who leads, what is committed, what must be durable before which message may leave |
//! | `store` | the entries that a voter has written, as far as others may ask for them |
//! | `message` | what voters say to each other, and its bytes |
//! | `guard` | which messages a voter hears |
//! | `election_gate` | which candidates a restarted voter supports |
//! | `crate_message` | the same messages in the words of the crate `raft` |
//! | `reconfigure` | from when on other voters count, and what is learnt without a leader |
//! | `voter` | the machine with its log on a disk, and the image of what is committed |
//! | `voters` | who may be made a voter, and how a broker becomes one or is none any more |
//! | `observer` | the same for a broker without a vote, which is told what is committed |
//! | `member` | whichever of the two a broker is |
//!
//! The crate `raft` decides. Three things are kept from it: chance (time-outs follow from voter and term), messages that would
//! end the process, and bytes from outside. A node that is alone is a quorum of one, by the same code.
//!
//! Invariants: one leader a term at most; a term and a vote are durable before anybody is told of them; an entry counts
//! for this voter once it is durable; only committed entries are applied, in their order; other voters count once that is committed,
//! and any two majorities that count at a time have a voter in common.

mod crate_message;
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
mod voters;

pub use election_gate::{ElectionGate, RestartedVoter};
pub use guard::Refused;
pub use machine::{ELECTION_MAX, Machine, QuorumStatus, Role, Start, VoterEnd, Work};
pub use member::Member;
pub use message::{Body, Election, MESSAGE_BYTES_MAX, Message};
pub use observer::{Committed, NotTaken, Observer};
pub use voter::{NotChanged, Outcome, Voter, VoterError};
