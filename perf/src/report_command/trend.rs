//! `ringlog report trend`.

use std::path::PathBuf;

use clap::Args;
use render::page;
use report::compare;
use report::compare::trend::history::RunHistory;
use report::compare::trend::series::{TrendDocument, TrendOptions, TrendStatus};
use text::exit::{self, UsageError};
use text::quantity::Fraction;

use super::output::OutputArgs;

pub(super) const HELP: &str = "\
Comparable runs form a series. From its fourth run on, a run is marked if it lies outside the range expected from earlier runs.

Exit codes, for the latest run of each series: 0 no regression found · 5 a data check failed · 6 earlier runs were assessed, \
but the newest was not · 10 regression";

#[derive(Args, Clone, Debug)]
pub(super) struct TrendArgs {
    /// Directory of runs; it is searched four levels deep
    dir: PathBuf,
    /// Metric that determines the verdict; may be repeated [default: chosen by the load]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    metric: Vec<String>,
    /// Smallest change that is marked
    #[arg(long, value_name = "SHARE", default_value = "10%")]
    threshold: Fraction,
    /// Put all runs of a workload in one series, even if machines, targets or loads differ
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) fn run(args: &TrendArgs) -> anyhow::Result<u8> {
    compare::check_metrics(&args.metric)?;
    let mut history = RunHistory::read(&args.dir).map_err(UsageError::because)?;
    history.read_percentiles(&args.metric);
    let options =
        TrendOptions { metrics: args.metric.clone(), threshold: args.threshold.0, force: args.force };
    let document = TrendDocument::new(&args.dir, &history, &options);
    args.output.write_page(|here| page::trend(&document, here))?;
    args.output.print(&document, |format| render::compare::trend::render(&document, format))?;
    args.output.mention_page();
    Ok(match document.status {
        TrendStatus::DataCheckFailed => exit::DATA_CHECK,
        TrendStatus::Regression => exit::REGRESSION,
        TrendStatus::NoVerdict if document.newest_run_is_unassessed() => exit::INVALID,
        TrendStatus::NoVerdict | TrendStatus::NoRegression => 0,
    })
}
