//! Benchmark output: the terminal summary, `report.json`, `.hlog` and `.hgrm` histogram files, and an HTML page.
//!
//! The main type is [`Run`]. A benchmark fills it in, then calls [`print_summary`] and [`Run::write`].
//!
//! Invariants:
//! - Latencies come from merged histograms and throughput from bytes divided by elapsed time, never from averages of
//!   averages.
//! - A percentile with too few samples is omitted.
//! - Every output is rendered from the same [`json`] document, so the values always agree.

pub use text::{calendar, terminal, units}; // ALIAS

pub mod assessment;
pub mod attribution;
pub mod backlog;
pub mod cause;
pub mod cluster;
pub mod command;
mod compare_command;
pub mod container;
pub mod curve;
pub mod data;
pub mod disk;
pub mod drain;
pub mod events;
pub mod facts;
pub mod faults;
pub mod floors;
pub(crate) mod folder;
pub mod generator;
pub mod groups;
pub mod hlog;
pub mod hosts;
pub mod identity;
pub mod index;
pub mod iops;
pub mod json;
pub mod judgement;
pub mod limited_by;
pub mod live;
pub mod machine;
pub mod page;
pub mod percentile;
pub mod placement;
pub mod profile;
pub mod quantile;
pub mod remote;
pub mod replicas;
pub mod run;
#[cfg(feature = "sample-reports")]
pub mod sample;
#[cfg(feature = "sample-reports")]
pub mod sample_distributed;
#[cfg(feature = "sample-reports")]
pub mod sample_hosts;
#[cfg(feature = "sample-reports")]
pub mod sample_sweep;
mod saturation;
pub mod send_delay;
pub mod sent_bytes;
pub mod shards;
mod slowest_leader;
pub mod stages;
mod status;
pub mod suggestion;
pub mod summary;
pub mod tail;
mod throttling;
pub mod validity;

pub use live::{LiveSample, ProgressLine};
pub use run::Run;
pub use summary::print_summary;
