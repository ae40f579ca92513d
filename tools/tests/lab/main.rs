//! Tests of the benchmark commands that make or compare many runs. They run in real time and need two cores, so they
//! must be selected by name: `cargo test --workspace --test lab`.

mod bench_dir;
mod calibration;
mod capacity;
mod commands;
mod compare;
#[path = "../../../server/tests/harness/mod.rs"]
mod harness;
mod limited_by;
mod self_check;
mod series;
mod trend;
mod versus;
mod versus_durability;
mod versus_page;
