//! The lab's commands that make or compare many runs. Every run takes its real time and both cores, so they run by name only:
//! `cargo test --workspace --test lab`.

mod commands;
mod compare;
#[path = "../../../server/tests/harness/mod.rs"]
mod harness;
mod place;
mod self_check;
mod series;
mod versus;
mod versus_page;
