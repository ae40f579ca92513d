//! Describes the cluster behind `--brokers` in the report.
//!
//! | File | Purpose |
//! |---|---|
//! | `args` | `--broker-admin` |
//! | `observer` | The handle that a run uses |
//! | `collector`, `state` | Background threads and their results |
//! | `configs` | Brokers and topic settings, from any Kafka-compatible broker |
//! | `discovery` | The address of a Ringlog broker's admin endpoint |
//! | `sampler`, `host` | Version, hardware, CPU, disk and stage latencies from that endpoint |
//!
//! Invariants:
//! - Only addresses given by the user or by a broker's own configuration are contacted.
//! - The load never waits for an observation. A failure becomes a note in the report and does not change the verdict.

mod args;
mod collector;
mod configs;
mod discovery;
mod host;
mod observer;
mod sampler;
mod state;

pub use args::{AdminOverride, RemoteArgs};
pub use host::probe_host;
pub(crate) use observer::RemoteObserver;
