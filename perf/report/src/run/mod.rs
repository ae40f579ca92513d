//! A single run: its report, its latency samples and its directory.
//!
//! | File | Purpose |
//! |---|---|
//! | [`document`] | `report.json` |
//! | [`data`] | Its verdict, settings, load, broker and machine |
//! | [`cause`], [`limit`] | Why a run is invalid or partial, and which part limited it |
//! | [`numbers`] | The paths of the numbers that an SLO can limit |
//! | `observations` | The list of observed brokers, and the keys that are derived from it |
//! | `samples` | A report together with its histograms |
//! | `files` | Reads and writes a run's directory |

pub mod cause;
pub mod data;
pub mod document;
mod files;
pub mod limit;
pub mod numbers;
mod observations;
mod samples;

pub use files::{ReadRunError, is_run, read};
pub use samples::Run;
