//! The lab's commands that are many runs each. Every run takes its real time and both cores, so they run by name only:
//! `cargo test --workspace --test lab`.

mod commands;
#[path = "../../../server/tests/harness/mod.rs"]
mod harness;
mod place;
mod self_check;
mod series;
mod versus;
