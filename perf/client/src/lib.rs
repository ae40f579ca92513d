//! The Kafka client that the load generator and the command line share. It works with any Kafka-compatible broker.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`address`] | Parsing of broker and admin addresses |
//! | [`security`] | Client TLS and SASL settings |
//! | `connection_config` | A client's TLS configuration and credentials |
//! | `tcp` | Connects to a host name that may have several addresses |
//! | `stream` | Plaintext or TLS byte stream |
//! | `login` | SASL authentication and re-authentication |
//! | `connection` | [`Client`]: a blocking connection to one broker |
//! | [`retry`] | Classifies errors as retriable, and spaces the attempts |
//! | [`metadata`] | Brokers, topics and partition leaders |
//! | [`coordinator`] | Finds the coordinator of a group or transactional ID |
//! | [`controller`] | Sends a request to the controller, and waits for its mutation quota |
//! | [`setup`] | Blocking requests for topic administration, metadata and producer IDs |
//! | [`group`], [`share`] | The protocols of consumer groups and share groups |
//! | [`admin`] | HTTP client for a Ringlog broker's admin endpoint |
//! | [`exit`] | The exit codes of this crate's errors |

pub mod address;
pub mod admin;
mod connection;
pub mod connection_config;
pub mod controller;
pub mod coordinator;
pub mod exit;
pub mod group;
pub mod login;
pub mod metadata;
pub mod retry;
pub mod security;
pub mod setup;
pub mod share;
pub mod stream;
mod tcp;

pub use connection::{CALL_TIMEOUT, Client, ClientError, Versions, granted, host_port, refused};
pub use tcp::connect;
