//! Connections to the other brokers of the cluster, over [`base::io::Network`].
//!
//! | file | responsibility |
//! |---|---|
//! | `queues` | `PeerRpc` and its bounded message queues |
//! | `connection` | the state of one connection, and the limit on received messages |
//! | `handshake` | both sides of the connection handshake |
//! | `dial` | opening and reopening outgoing connections |
//! | `discovery` | the addresses of other brokers |
//! | `accept` | accepting connections and routing each to its core |
//! | `identity` | conflicts between two processes with the same broker id |
//! | `startup_status` | the reason that a starting node is waiting for its peers |
//! | `transport` | framing, acknowledgements and detection of dead connections |
//! | `round_trip` | the round trip to each broker |
//! | `metadata_response` | encoding metadata fetch responses from shared buffers |
//! | `request` | sending a request and waiting for its response |
//! | `pending` | matching responses with requests by id |
//! | `rpc_message` | the inter-broker messages and their format |
//! | `rpc_codec` | encoding and decoding messages |
//! | `quorum_description` | the state of the quorum and its encoding |
//! | `drain_codec` | encoding the requests and reports of a drain |
//! | `log_report` | encoding log reports |
//! | `intact_replicas` | listing the intact replicas for a broker that has lost files |
//! | `aborted_query` | queries for aborted transactions and their encoding |
//! | `lag_query` | consumer lag queries and their encoding |
//!
//! Each connection carries requests in one direction: the connecting broker sends, and the accepting broker
//! acknowledges. Two brokers that connect to each other at the same time therefore need not agree on which connection
//! to keep. Control traffic and data have [separate connections](cluster::peer::PeerChannel) and receive queues.

pub(crate) mod aborted_query;
pub(crate) mod accept;
pub(crate) mod connection;
pub(crate) mod dial;
mod discovery;
mod drain_codec;
pub(crate) mod handshake;
pub(crate) mod identity;
pub(crate) mod intact_replicas;
pub(crate) mod lag_query;
pub(crate) mod log_report;
pub(crate) mod metadata_response;
pub(crate) mod pending;
pub(crate) mod queues;
pub(crate) mod quorum_description;
mod request;
mod round_trip;
mod rpc_codec;
pub(crate) mod rpc_message;
mod share_codec;
pub(in crate::node) mod startup_status;
#[cfg(test)]
mod tests;
pub(crate) mod transport;
