//! Integration tests of files, buffers and I/O backends on a real disk. `huge_pages` and `power_loss` are separate
//! binaries, because they change process-wide or machine-wide state.

mod cache_memory;
#[path = "../common/mod.rs"]
mod common;
mod contract;
mod flushes;
mod pool;
mod readiness;
mod splice;
#[path = "../common/splicing.rs"]
mod splicing;
mod stress;
mod time_slices;
