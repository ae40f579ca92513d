//! Client telemetry (KIP-714): clients push their metrics, and the broker keeps the latest values for `/metrics`.
//!
//! | Module | Purpose |
//! |---|---|
//! | `subscriptions` | which metrics a client should push, and how often |
//! | `protobuf` | a reader for the Protocol Buffers wire format |
//! | `series` | converting an OpenTelemetry payload to Prometheus series |
//! | `store` | validating pushes and keeping each client's latest series |
//!
//! Invariants:
//! - A subscription ID depends only on the metadata and the client, so a client can push to any broker.
//! - Clients send cumulative values, so each push replaces the previous one and a lost push loses no counts.
//! - Only worker threads and the admin endpoint take the locks. A core never waits for them.

mod protobuf;
mod series;
mod store;
mod subscriptions;
#[cfg(test)]
mod tests;

pub use series::{Series, escape_label};
pub use store::{ACCEPTED_CODECS, ClientTelemetry, Push, TelemetrySnapshot};
pub use subscriptions::{ClientInstance, ClientSoftware, ClientSubscription};
