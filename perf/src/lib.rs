//! Benchmarking for Kafka-compatible brokers: load generation, reports and comparisons.
//! `docs/reference/benchmark-method.md` describes the method.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`mod@bench`] | `ringlog bench`: starts a broker, runs a load, verifies the data and writes a report |
//! | [`versus`] | Interleaved comparison of Ringlog with another broker |
//! | [`floors`] | Disk, loopback and CPU limits, measured without a broker |
//! | [`report_command`] | `ringlog report`: the commands that work on saved runs |
//! | [`exit`] | The exit codes of the benchmark's errors and verdicts |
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

use ::deploy; // ALIAS
use ::deploy::{certificate, process, scratch, ssh, topology}; // ALIAS
pub use client::admin; // ALIAS
pub use text::{color, default_dirs, layout, printable, stop}; // ALIAS

pub mod bench;
pub mod exit;
pub mod floors;
pub mod quantity;
pub mod report_command;
pub mod versus;

// ALIAS: the paths from before the crates `report` and `render`.
#[allow(unused_imports, unreachable_pub, reason = "temporary aliases")]
mod report {
    pub use ::render::live::{LiveSample, ProgressLine};
    pub use ::render::summary::print_summary;
    pub use ::report::Run;
    pub use ::report::broker::attribution;
    pub use ::report::broker::backlog;
    pub use ::report::run::cause;
    pub use ::text::{calendar, terminal, units};
    pub mod cluster {
        pub use ::render::cluster::sentences;
        pub use ::report::broker::cluster::*;
    }
    pub use ::report::assess::facts;
    pub use ::report::broker::container;
    pub use ::report::broker::iops;
    pub use ::report::curve;
    pub use ::report::folder;
    pub use ::report::host::disk;
    pub use ::report::host::floors;
    pub use ::report::host::health;
    pub use ::report::host::usage as hosts;
    pub use ::report::identity;
    pub use ::report::index;
    pub use ::report::latency::hlog;
    pub use ::report::run::data;
    pub use ::report::traffic::drain;
    pub use ::report::traffic::events;
    pub use ::report::traffic::faults;
    pub use ::report::traffic::generator;
    pub use ::report::traffic::groups;
    pub mod json {
        pub use ::report::latency::figures::Percentiles;
        pub use ::report::latency::figures::Produce;
        pub use ::report::latency::figures::Rates;
        pub use ::report::run::document::*;
    }
    pub use ::report::assess::judgement;
    pub mod limited_by {
        pub use ::report::assess::limited_by::*;
        pub use ::report::run::limit::LimitedBy;
        pub use ::report::run::limit::LimitingPart;
    }
    pub use ::render::live;
    pub use ::render::page;
    pub use ::report::broker::placement;
    pub use ::report::broker::profile;
    pub use ::report::broker::remote;
    pub use ::report::broker::replicas;
    pub use ::report::host::machine;
    pub use ::report::latency::percentile;
    pub use ::report::latency::quantile;
    pub mod run {
        pub use ::report::Run;
        pub use ::report::run::*;
    }
    #[cfg(test)]
    pub use ::report::sample;
    #[cfg(test)]
    pub use ::report::sample::distributed as sample_distributed;
    #[cfg(test)]
    pub use ::report::sample::hosts as sample_hosts;
    #[cfg(test)]
    pub mod sample_sweep {
        pub use ::render::sample::write_systems;
        pub use ::report::sample::sweep::*;
    }
    pub use ::render::summary;
    pub use ::report::assess::suggestion;
    pub use ::report::broker::sent_bytes;
    pub use ::report::broker::shards;
    pub use ::report::broker::stages;
    pub use ::report::traffic::send_delay;
    pub use ::report::traffic::tail;
    pub mod validity {
        pub use ::report::assess::validity::*;
        pub use ::report::run::data::RATE_TOLERANCE;
    }
    pub use ::report::broker::warm_up;
}
// ALIAS
#[allow(unused_imports, unreachable_pub, reason = "temporary aliases")]
mod compare {
    pub use ::render::compare::{
        capacity as capacity_text, overlay as overlay_text, paired as text, table, writer,
    };
    pub use ::report::compare::*;
}
use ::report::judge; // ALIAS
