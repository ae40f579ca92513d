//! The state machines that make several brokers one cluster. The `engine` crate drives them and sends their messages.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`quorum`] | the Raft quorum that replicates the metadata log |
//! | [`controller`] | replica placement, leader elections and reassignments |
//! | [`replica`] | partition replication: the ISR, the high watermark and log divergence |
//! | [`flow`] | flow control for producers and replication |
//! | [`peer`] | the handshake and framing of inter-broker connections |

pub mod controller;
pub mod flow;
pub mod peer;
pub mod quorum;
pub mod replica;
