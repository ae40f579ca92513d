//! Calibrates `ringlog bench` against three brokers whose delays, stalls, throttles and leader changes are known.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | What a script can change, and the brokers' own counts |
//! | `cluster` | The brokers' connections |
//! | `run` | Runs the binary and reads its report |
//! | `attribution` | Tests of counts, latency per broker and pauses |
//! | `verdicts` | Tests of limits, exit codes and sustainable rates |
//!
//! Scripts react to record counts. No record is sent before its scheduled time, so a fault that lasts for a number of
//! records has a known minimum duration on any machine.

mod attribution;
mod cluster;
mod run;
mod state;
mod verdicts;
