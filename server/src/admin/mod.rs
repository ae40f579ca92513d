//! The admin HTTP endpoint. It runs on its own threads, and only if `admin.listen` is set.
//!
//! | Path | Response |
//! |---|---|
//! | `/`, `/topics`, `/topic`, `/groups`, `/group` | HTML pages about the whole cluster |
//! | `/metrics` | Metrics in the Prometheus text format |
//! | `/health` | 200 and `ok`, or 503 and a list of faults |
//! | `/health/in-sync` | The same, but also checks this node's replicas, its vote and its contact with the controller |
//! | `/health/ready` | The readiness probe: 503 while the node is isolated or rejoining |
//! | `/histograms` | The histograms at full resolution, as an HdrHistogram interval log |
//! | `/damage`, `/scrub`, `/clock` | Corrupt ranges, scrubber progress and clock status, one JSON object per line |
//! | `/host` | Node id, cluster id, shard count, hardware and disk counters, as one JSON object |
//! | `/stages` | Produce stage latencies, core stalls and CPU throttling, as one JSON object |
//! | `POST /clock/accept` | Confirms that the wall clock is correct after a jump; only for a trusted client |
//!
//! Each core copies its statistics to the [`AdminState`] four times per second, so the admin threads never touch a
//! core's state. `/metrics` and `/histograms` first wake the cores to get fresh values. The pages get theirs from
//! `status`. Until the broker serves clients, every path responds with 503 and the reason.

mod client_metrics;
mod clock;
mod core_metrics;
mod corruption;
mod group_metrics;
mod health;
mod histograms;
mod host;
mod http;
mod listener;
mod log_dirs;
mod memory;
mod pages;
mod process;
mod publisher;
mod readiness;
mod routes;
mod scrape;
mod stages;
mod state;
mod status;
mod tiering;
mod topics;

pub use host::{HostPage, ShardSummary};
pub use listener::AdminListener;
pub use memory::MemoryMetrics;
pub use publisher::start_core_tasks;
pub use routes::Routes;
pub use state::AdminState;
pub(crate) use state::IoSetup;
