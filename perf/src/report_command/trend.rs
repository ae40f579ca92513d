//! `ringlog report trend`.

use std::path::PathBuf;

use anyhow::ensure;
use clap::Args;
use render::page;
use report::compare;
use report::compare::trend::entry::CAPACITY;
use report::compare::trend::history::RunHistory;
use report::compare::trend::series::{TrendDocument, TrendOptions};
use text::exit::UsageError;

use super::output::OutputArgs;
use crate::threshold::ThresholdArgs;

pub(super) const HELP: &str = "\
The latest run of each series is judged against the earlier ones. Name runs with `ringlog bench --label commit=ID`.

Exit codes: 0 pass, or no baseline yet · 5 data check failed · 6 undecided · 10 regression · 99 SLO violated";

#[derive(Args, Clone, Debug)]
pub(super) struct TrendArgs {
    /// Directory of runs, searches and comparisons; it is searched four levels deep
    dir: PathBuf,
    /// Metric that decides, or capacity for searches; may be repeated [default: chosen by the load]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    metric: Vec<String>,
    #[command(flatten)]
    threshold: ThresholdArgs,
    /// Accept the loss in this run, which becomes the baseline; may be repeated
    #[arg(long, value_name = "COMMIT|DIR")]
    accept: Vec<String>,
    /// Put all runs of a workload in one series, even if machines, targets or loads differ
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) fn run(args: &TrendArgs) -> anyhow::Result<u8> {
    let of_runs: Vec<String> = args.metric.iter().filter(|name| *name != CAPACITY).cloned().collect();
    compare::check_metrics(&of_runs)?;

    let history = RunHistory::read(&args.dir, &of_runs).map_err(UsageError::because)?;
    let options = TrendOptions {
        metrics: args.metric.clone(),
        thresholds: args.threshold.thresholds(),
        accepted: args.accept.clone(),
        force: args.force,
    };
    let document = TrendDocument::new(&args.dir, &history, &options);
    ensure!(
        !document.series.is_empty(),
        UsageError::new(format!(
            "nothing in {} has this metric; searches and curves have only {CAPACITY}, and runs have the others",
            args.dir.display()
        ))
    );

    args.output.write_page(|here| page::trend(&document, here))?;
    args.output.print(&document, |format| render::compare::trend::render(&document, format))?;
    args.output.mention_page();
    Ok(document.status.exit_code())
}
