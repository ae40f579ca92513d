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
//! | [`admin`] | HTTP client for a broker's admin endpoint |
//! | [`exit`] | Exit codes and the errors that map to them |
//! | `certificate` | A temporary certificate for brokers that a benchmark starts |
//! | `color` | Coloured terminal output |
//! | `default_dirs` | Default directories for reports, data and noise floors |
//! | [`layout`] | Aligned columns and wrapped lines for the terminal |
//! | [`printable`] | Escaping of untrusted text for the terminal |
//! | `process` | Signalling and waiting for child processes |
//! | [`quantity`] | Parsing of durations, sizes and other option values |
//! | `scratch` | Temporary data directories and their cleanup |
//! | `stdio` | `println!` and related macros that escape control characters and tolerate a closed terminal |
//! | [`stop`] | Ctrl-C, SIGTERM and SIGHUP handling |
//! | [`text`] | Reading of text files |
//! | `topology` | The physical core and NUMA node of each CPU |
//!
//! This crate is a client: it runs brokers as separate processes and talks to them through the Kafka protocol and the
//! admin endpoint. The load generator is the [`load`] crate, and the Kafka client is the [`client`] crate.
//!
//! Release builds optimise this crate only lightly. Code that runs per record, per request or inside a measured loop
//! belongs in `load` or `client`, behind a function without type parameters.
//!
//! The `sample-reports` feature adds synthetic reports for tests and the `sample_report` example.

// Declared first, so that its printing macros apply to all other modules. Unit tests keep the standard macros, so
// that the test harness captures their output.
#[cfg(not(test))]
#[macro_use]
mod stdio;

pub mod admin;
pub mod bench;
mod certificate;
pub mod color;
pub mod compare;
pub mod default_dirs;
pub mod deploy;
pub mod exit;
pub mod floors;
pub mod judge;
pub mod layout;
pub mod printable;
mod process;
pub mod quantity;
pub mod report;
mod scratch;
pub mod ssh;
pub mod stop;
pub mod text;
mod topology;
pub mod versus;
