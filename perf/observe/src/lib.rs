//! Observes a [`deploy::Cluster`] during a load, and adds what it saw to the report.
//!
//! | Module | Purpose |
//! |---|---|
//! | `observer` | [`ClusterObserver`], which starts all probes and combines their results |
//! | `broker` | A probe for each admin endpoint: stage latencies, events, CPU, disk and journal backlog |
//! | `attribution` | Causes of the worst intervals, and container limits, from the same endpoints |
//! | `host` | A probe for each machine: the kernel's CPU, memory, disk and network counters |
//! | `replicas` | The ISR and the high watermarks of any Kafka-compatible cluster |
//! | `topics` | The effective settings of the run's topics |
//! | `link` | Tells a probe's thread when the measurement starts and ends, and holds its results |
//!
//! Invariants:
//! - No probe knows who started a broker. It reads whatever the cluster's description gives it access to.
//! - The load never waits for a probe. A failure becomes a note in the report and does not change the verdict.

mod attribution;
mod broker;
mod host;
mod link;
mod observer;
mod replicas;
mod topics;

pub use broker::io_setup::fallback_warning;
pub use broker::journal_fill;
pub use host::cpu::cpus_available;
pub use host::page::probe_host;
pub use host::process::ResourceUsage;
pub use observer::ClusterObserver;
