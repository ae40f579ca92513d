//! Benchmarking for Kafka-compatible brokers: load generation, reports and comparisons.
//! `docs/reference/benchmark-method.md` describes the method.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`mod@bench`] | `ringlog bench`: starts a broker, runs a load, verifies the data and writes a report |
//! | [`versus`] | Interleaved comparison of Ringlog with another broker |
//! | [`floors`] | Disk, loopback and CPU limits, measured without a broker |
//! | [`report_command`] | `ringlog report`: the commands that work on saved runs |
//! | [`exit_code`] | The exit codes of the benchmark's errors and verdicts |
//! | [`threshold`] | The `--threshold` option |
//! | [`quantity`] | Parsing of the option values that describe a load |
//!
//! This crate is a client: it runs brokers as separate processes and talks to them through the Kafka protocol and the
//! admin endpoint. The load generator is the [`load`] crate, and the Kafka client is the [`client`] crate. The
//! `report` crate has the results and judges them, and the [`render`] crate shows them. The [`deploy`] crate
//! starts brokers.
//!
//! Release builds optimise this crate only lightly. Code that runs per record, per request or inside a measured loop
//! belongs in `load` or `client`, behind a function without type parameters.

#[cfg(not(test))]
#[macro_use]
extern crate text;

pub mod bench;
pub mod exit_code;
pub mod floors;
pub mod quantity;
pub mod report_command;
pub mod threshold;
pub mod versus;
