//! `ringlog bench versus NAME`: compares Ringlog with another broker in interleaved runs on the same cores.
//!
//! A *row* is one scenario in `perf/versus.toml`. A *slot* is one benchmark run of a row on one broker.
//!
//! | File | Purpose |
//! |---|---|
//! | `suite` | Parses the rules, metrics and rows in `perf/versus.toml` |
//! | `peer` | Parses a broker definition, `perf/peers/NAME.toml` |
//! | `process` | Downloads, starts, pins, pauses and resumes a broker |
//! | `disk_idle` | Waits for the disk to become idle |
//! | `slot` | Runs one `ringlog bench` process |
//! | `footprint` | Measures a broker's startup time and memory use |
//! | `harness` | Starts and warms up both brokers, and keeps one active at a time |
//! | `chain` | Groups rows that share a load, so that they can share its runs |
//! | `row` | Runs each row's slots in the order A B B A and collects the results |
//! | `figures` | Extracts and pairs metric values |
//! | `goals` | Evaluates goals and flags doubtful verdicts |
//! | `document` | `versus.json` |
//! | `sample`, `fixture` | Synthetic data for tests and examples |
//! | `table` | Terminal and Markdown output |
//! | `estimate` | Estimates the total duration |
//! | `run` | The steps of the command |
//!
//! Invariants:
//! - Both brokers use the same CPUs, load generator and disk. The idle broker is paused and has no clients.
//! - A slot warms up until two consecutive windows agree. Between slots, the topic is deleted and the disk becomes
//!   idle. Each wait has a named limit, and the slot records when that limit was reached.
//! - A finished row is never measured again in the same output directory.
//! - Goals are defined in `versus.toml`, never in code.

mod chain;
pub mod disk_idle;
pub mod document;
mod estimate;
mod figures;
#[cfg(test)]
mod fixture;
mod footprint;
mod goals;
mod harness;
mod peer;
mod process;
mod row;
mod run;
#[cfg(feature = "sample-reports")]
pub mod sample;
mod slot;
mod suite;
mod table;

use std::path::PathBuf;

pub use document::{
    GoalDocument, GoalVerdict, ResultDocument, RowDocument, SCHEMA_VERSION, SlotDocument, SlotTime,
    VersusReport,
};
pub use run::{Interrupted, run};

use crate::bench::quantity::DurationArg;
use crate::default_dirs;

/// Arguments of `ringlog bench versus`.
#[derive(clap::Args, Clone, Debug)]
#[command(
    after_help = "The --lab directory defines the scenarios (rows) and brokers. To resume a comparison, pass the same \
         --out directory; finished rows are kept."
)]
pub struct VersusArgs {
    /// Broker to compare with, such as kafka; defined by peers/NAME.toml in the --lab directory
    #[arg(value_name = "NAME")]
    pub peer: String,
    /// Run one scenario, in under ten minutes; the default without --full or --row
    #[arg(long, conflicts_with_all = ["full", "row"])]
    pub quick: bool,
    /// Run every scenario; this takes hours, and an estimate is printed first
    #[arg(long, conflicts_with = "row")]
    pub full: bool,
    /// Run this scenario from versus.toml; may be repeated
    #[arg(long, value_name = "NAME")]
    pub row: Vec<String>,
    /// Output directory [default: ringlog-runs/versus-NAME-DATE-ID, or under perf/runs in a checkout]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Pairs of runs per scenario; a confidence interval needs at least 5
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub pairs: u32,
    /// Add one run of each broker without CPU pinning; implied by --full
    #[arg(long)]
    pub unpinned: bool,
    /// How long to measure in each run [default: 10s]
    #[arg(long, value_name = "TIME")]
    pub duration: Option<DurationArg>,
    /// Directory for both brokers' temporary data; must be on a real disk [default: same as `ringlog bench`]
    #[arg(long, value_name = "DIR", default_value_os_t = default_dirs::data(), hide_default_value = true)]
    pub data: PathBuf,
    /// Directory with versus.toml, peers and workloads [default: perf in a checkout, otherwise the built-in files]
    #[arg(long, value_name = "DIR")]
    pub lab: Option<PathBuf>,
    /// CPUs for the broker under test
    #[arg(long, value_name = "LIST", default_value = "0")]
    pub broker_cores: String,
    /// CPU for the load generator [default: the first CPU outside the broker's physical cores]
    #[arg(long, value_name = "CPU")]
    pub load_core: Option<usize>,
    /// Do not pin the load generator; use this when the broker runs on every CPU
    #[arg(long, conflicts_with = "load_core")]
    pub load_free: bool,
}

impl VersusArgs {
    /// Returns the load generator's CPU, or `None` if it is not pinned.
    fn generator_core(&self) -> Option<usize> {
        let separate = || crate::topology::separate_cpu(&crate::topology::parse_cpus(&self.broker_cores));
        (!self.load_free).then(|| self.load_core.or_else(separate).unwrap_or(1))
    }
}
