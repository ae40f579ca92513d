//! Kafka request handlers, one file per API key. Fetch is in `client::fetch`. A handler decodes its request, routes the work to the owning core,
//! awaits the result and encodes the response.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `handler`, `served` | Dispatch by API key; the list of supported APIs |
//! | `common` | Code that most handlers use |
//! | `records` | Produce, offset lookups and DeleteRecords |
//! | `topics` | Metadata requests and topic administration |
//! | `configs` | Settings and client quotas |
//! | `groups` | Classic, consumer and streams groups, and their offsets |
//! | `share_groups` | Share groups (KIP-932) |
//! | `transactions` | Producer IDs and transactions |
//! | `security` | ACLs, delegation tokens and SCRAM credentials |
//! | `clients` | Connection setup and client telemetry: ApiVersions, SASL and KIP-714 |
//! | `cluster_admin` | Brokers, voters, features, elections, reassignments and log directories |
//!
//! Invariants:
//!
//! - A handler authorizes a resource through `permit` before accessing it.
//! - Produce appends batches in arrival order, before the connection's next request is processed.
//! - The response to acks=1 or acks=all is sent only after the request's journal tickets are durable.
//! - A Produce with acks=0 gets no response. If it fails, the connection is closed.
//! - Produce never returns UNKNOWN_SERVER_ERROR, which clients treat as a lost sequence number.

pub(crate) mod clients;
pub(crate) mod cluster_admin;
pub(crate) mod common;
pub(crate) mod configs;
pub(crate) mod groups;
pub(crate) mod handler;
pub(crate) mod records;
pub(crate) mod security;
pub(crate) mod served;
pub(crate) mod share_groups;
pub(crate) mod topics;
pub(crate) mod transactions;
