//! Integration tests of the `ringlog` binary, built as one test program with one module per subject.

mod bench;
mod bench_cleanup;
#[path = "../lab/bench_dir.rs"]
mod bench_dir;
mod bench_existing;
mod bench_faults;
mod bench_groups;
mod bench_inputs;
mod bench_remote;
mod bench_sections;
mod bench_soak;
mod bench_variants;
mod bench_verdicts;
mod brokers;
mod client_matrix;
mod cluster_resize;
mod commands;
mod commands_page;
mod data_dir;
mod environment;
#[path = "../../../server/tests/harness/mod.rs"]
mod harness;
mod log;
mod lost_quorum;
#[path = "../faults/process.rs"]
mod process;
mod process_limits;
mod refusals;
mod ringlog;
mod seccomp;
mod secured_brokers;
mod serve;
mod serve_settings;
mod splice;
#[path = "../../../engine/runtime/tests/common/splicing.rs"]
mod splicing;
mod without_io_uring;
mod zero_copy;
