//! The results of benchmarks: their documents, and the rules that judge and compare them. Nothing here starts a broker
//! or renders a page.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`run`] | A single run: `report.json` and its histograms |
//! | [`broker`], [`host`], [`traffic`], [`latency`] | The sections of `report.json` |
//! | [`assess`] | A run's validity, limit and exit code |
//! | [`judge`] | The rules that turn a run's facts into figures and verdicts |
//! | [`curve`] | Searches and curves |
//! | [`compare`] | Statistics, comparisons, trends and the files of other tools |
//! | [`versus`] | Comparisons with another broker |
//! | [`index`] | A list of all reports below a directory |
//! | [`upgrade`] | Parses saved documents, including those of earlier releases |
//! | [`saved`], `rejudge` | Reads saved comparisons, and judges those of earlier releases again |
//! | [`folder`] | Protects the user's files in an output directory |
//! | [`identity`] | How reports name a run and its target |
//!
//! Invariants:
//! - Latencies come from merged histograms and throughput from bytes divided by elapsed time, never from averages of
//!   averages.
//! - A percentile with too few samples is omitted.
//!
//! The `sample-reports` feature adds synthetic reports for tests and the `sample_report` example.

pub mod assess;
pub mod broker;
pub mod compare;
pub mod curve;
pub mod folder;
pub mod host;
pub mod identity;
pub mod index;
pub mod judge;
pub mod latency;
mod rejudge;
pub mod run;
#[cfg(feature = "sample-reports")]
pub mod sample;
pub mod saved;
pub mod traffic;
pub mod upgrade;
pub mod versus;

pub use run::Run;
pub use run::document::RunReport;
