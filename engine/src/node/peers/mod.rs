//! Connections to the other brokers of the cluster, over [`crate::io::Network`].
//!
//! | file | responsibility |
//! |---|---|
//! | `queues` | bounded message queues to and from other brokers |
//! | `handshake` | both sides of the connection handshake |
//! | `dial` | opening and reopening outgoing connections |
//! | `discovery` | the addresses of other brokers |
//! | `accept` | accepting connections and routing each to its core |
//! | `identity` | conflicts between two processes with the same broker id |
//! | `transport` | framing, acknowledgements and detection of dead connections |
//!
//! Each connection carries messages in one direction: the connecting broker sends, and the accepting broker
//! acknowledges. Two brokers that connect to each other at the same time therefore need not agree on which connection
//! to keep.

pub(crate) mod accept;
pub(crate) mod dial;
mod discovery;
pub(crate) mod handshake;
mod identity;
pub(crate) mod queues;
pub(crate) mod transport;
