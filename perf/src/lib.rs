//! Benchmarking for Kafka-compatible brokers: load generation, reports and comparisons.
//! `docs/reference/benchmark-method.md` describes the method.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`mod@bench`] | `ringlog bench`: starts a broker, runs a load, verifies the data and writes a report |
//! | [`judge`] | The rules that turn a run's facts into figures and verdicts |
//! | [`compare`] | Statistical comparison of two sets of runs |
//! | [`versus`] | Interleaved comparison of Ringlog with another broker |
//! | [`deploy`] | Temporary clusters of any broker, on this machine or on SSH hosts |
//! | [`ssh`] | Runs commands on other hosts through the OpenSSH client |
//! | [`floors`] | Disk, loopback and CPU limits, measured without a broker |
//! | [`report`] | Terminal summary, `report.json`, histogram logs and HTML pages |
//! | [`exit`] | The exit codes of the benchmark's errors and verdicts |
//! | `certificate` | A temporary certificate for brokers that a benchmark starts |
//! | `process` | Signalling and waiting for child processes |
//! | [`quantity`] | Parsing of the option values that describe a load |
//! | `scratch` | Temporary data directories and their cleanup |
//! | `topology` | The physical core and NUMA node of each CPU |
//!
//! This crate is a client: it runs brokers as separate processes and talks to them through the Kafka protocol and the
//! admin endpoint. The load generator is the [`load`] crate, and the Kafka client is the [`client`] crate.
//!
//! Release builds optimise this crate only lightly. Code that runs per record, per request or inside a measured loop
//! belongs in `load` or `client`, behind a function without type parameters.
//!
//! The `sample-reports` feature adds synthetic reports for tests and the `sample_report` example.

#[cfg(not(test))]
#[macro_use]
extern crate text;

pub use client::admin; // ALIAS
pub use text::{color, default_dirs, layout, printable, stop}; // ALIAS

pub mod bench;
mod certificate;
pub mod compare;
pub mod deploy;
pub mod exit;
pub mod floors;
pub mod judge;
mod process;
pub mod quantity;
pub mod report;
mod scratch;
pub mod ssh;
mod topology;
pub mod versus;
