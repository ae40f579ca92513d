//! The end-to-end tests that `cargo test` runs by default: the command line, and clusters of real brokers.

#[path = "../it/brokers.rs"]
mod brokers;
mod cli;
mod cluster;
#[path = "../../../server/tests/harness/mod.rs"]
mod harness;
