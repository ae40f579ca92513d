//! `ringlog report`: the commands that work on saved runs. Each has its own file.

mod compare;
mod index;
mod input;
mod output;
mod page;
mod trend;

use clap::{Args, Subcommand};
use compare::CompareArgs;
use index::IndexArgs;
use page::PageArgs;
use trend::TrendArgs;

use crate::bench::merge::{self, MergeArgs};

/// Arguments of `ringlog report`.
#[derive(Args, Clone, Debug)]
pub struct ReportArgs {
    #[command(subcommand)]
    command: ReportCommand,
}

#[derive(Subcommand, Clone, Debug)]
enum ReportCommand {
    /// Overlay the latency of saved runs and imported results, and test for a regression
    #[command(after_help = compare::HELP)]
    Compare(CompareArgs),
    /// Plot saved runs over time and mark regressions
    #[command(after_help = trend::HELP)]
    Trend(TrendArgs),
    /// Write one page that lists, filters and links all reports below a directory
    Index(IndexArgs),
    /// Merge the results of workers into one report
    Merge(MergeArgs),
    /// Regenerate an HTML report from its saved data
    Page(PageArgs),
}

/// Runs a `ringlog report` command and returns its exit code.
///
/// # Errors
/// If a directory is not a run, the runs are not comparable, or a file cannot be written.
pub fn run(args: &ReportArgs) -> anyhow::Result<u8> {
    match &args.command {
        ReportCommand::Compare(args) => compare::run(args),
        ReportCommand::Trend(args) => trend::run(args),
        ReportCommand::Index(args) => index::run(args).map(|()| 0),
        ReportCommand::Merge(args) => merge::run(args),
        ReportCommand::Page(args) => page::run(args).map(|()| 0),
    }
}
