//! `ringlog bench versus NAME`: compares Ringlog with another broker in interleaved runs, on this machine or on SSH
//! hosts.
//!
//! A *row* is one scenario, from a suite such as `perf/versus.toml` or from `--workload`. A *slot* is one benchmark run
//! of a row on one system. The results are the documents of [`report::versus`].
//!
//! | File | Purpose |
//! |---|---|
//! | `args`, `client_settings` | The command line, and its client properties |
//! | `suite`, `workload_rows` | Rules, metrics and rows, from a file or for `--workload` |
//! | `system` | The two systems: temporary or existing clusters |
//! | `loads`, `options` | Resolves a row into each side's load and broker settings |
//! | `comparison` | Reads and validates all of the above |
//! | `schedule`, `estimate` | The order of the runs, and their duration |
//! | `variants` | Prepares the hosts, and makes each cluster a variant of a [`crate::bench::experiment`] |
//! | `measure` | Measures one run in that experiment |
//! | `footprint` | Measures a broker's startup time and memory use |
//! | `outcome` | A run's entry in its rows |
//! | `figures` | Extracts metric values |
//! | `durability` | Labels a row with the durability that its brokers reported |
//! | `results`, `resume` | Saves every run, and checks that a resumed comparison is the same |
//! | `fixture` | Synthetic data for tests |
//! | `run` | The steps of the command |
//!
//! Invariants:
//! - Temporary clusters use the same CPUs, disks and load generator. The idle one is stopped and its data deleted.
//! - An existing cluster receives only the measured loads, on topics that the runs create and delete.
//! - Between slots, the topic is deleted and a temporary cluster's disks become idle. Each wait has a named limit, and
//!   the slot records when that limit was reached.
//! - A run that produced a report is never repeated in the same output directory.

mod args;
mod client_settings;
mod comparison;
mod durability;
mod estimate;
mod figures;
#[cfg(test)]
mod fixture;
mod footprint;
#[cfg(test)]
mod judgement_tests;
mod loads;
mod measure;
mod options;
mod outcome;
mod results;
mod resume;
mod run;
mod schedule;
mod suite;
mod system;
mod variants;
mod workload_rows;

pub use args::VersusArgs;
pub use run::run;
