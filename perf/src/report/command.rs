//! `ringlog report`: the commands that work on saved runs.

use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{Args, Subcommand};

use super::compare_command::{self, COMPARE_HELP, CompareArgs, TREND_HELP, TrendArgs};
use super::index::{self, command::IndexArgs};
use crate::bench::experiment::saved;
use crate::bench::merge::{self, MergeArgs};
use crate::compare;
use crate::compare::overlay::FailedValue;
use crate::compare::runs::{self, RunSet};
use crate::default_dirs;
use crate::exit;
use crate::report::{curve, page, run};
use crate::versus;

/// Arguments of `ringlog report`.
#[derive(Args, Clone, Debug)]
pub struct ReportArgs {
    #[command(subcommand)]
    command: ReportCommand,
}

#[derive(Subcommand, Clone, Debug)]
enum ReportCommand {
    /// Overlay the latency of saved runs and imported results, and test for significant differences
    #[command(after_help = COMPARE_HELP)]
    Compare(CompareArgs),
    /// Plot saved runs over time and mark regressions
    #[command(after_help = TREND_HELP)]
    Trend(TrendArgs),
    /// Write one page that lists, filters and links all reports below a directory
    Index(IndexArgs),
    /// Merge the results of workers into one report
    Merge(MergeArgs),
    /// Calculate and save this machine's noise floor from ten or more identical runs
    Noise(NoiseArgs),
    /// Regenerate an HTML report from its saved data
    Page(PageArgs),
}

#[derive(Args, Clone, Debug)]
struct NoiseArgs {
    /// Directory of consecutive runs with identical settings
    dir: PathBuf,
    /// Directory for saved noise floors [default: ~/.local/share/ringlog/noise]
    #[arg(long, value_name = "DIR")]
    store: Option<PathBuf>,
    /// Also accept runs with high CPU steal time or late sends
    #[arg(long)]
    disturbed: bool,
}

#[derive(Args, Clone, Debug)]
struct PageArgs {
    /// Output directory of `ringlog bench` or its search, curve, compare or versus subcommand
    dir: PathBuf,
}

/// Runs a `ringlog report` command and returns its exit code.
///
/// # Errors
/// If a directory is not a run, the runs are not comparable, or a file cannot be written.
pub fn run(args: &ReportArgs) -> anyhow::Result<u8> {
    match &args.command {
        ReportCommand::Compare(args) => compare_command::run_compare(args),
        ReportCommand::Trend(args) => compare_command::run_trend(args),
        ReportCommand::Index(args) => index::command::run(args).map(|()| 0),
        ReportCommand::Merge(args) => merge::run(args),
        ReportCommand::Noise(args) => run_noise(args).map(|()| 0),
        ReportCommand::Page(args) => run_page(&args.dir).map(|()| 0),
    }
}

fn side(path: &Path) -> anyhow::Result<RunSet> {
    runs::read(path).map_err(|error| compare_command::input_error(error.into()))
}

fn run_noise(args: &NoiseArgs) -> anyhow::Result<()> {
    let store = args.store.clone().unwrap_or_else(default_dirs::noise);
    print!("{}", compare::keep_noise(&side(&args.dir)?, &store, args.disturbed)?);
    Ok(())
}

fn run_page(dir: &Path) -> anyhow::Result<()> {
    let html = if dir.join("versus.json").is_file() {
        page::versus(&versus::document::read(dir)?, dir)
    } else if dir.join("comparison.json").is_file() {
        let text = std::fs::read_to_string(dir.join("comparison.json"))?;
        let document = serde_json::from_str(&text).with_context(|| {
            format!("{} is not a valid comparison", dir.join("comparison.json").display())
        })?;
        page::comparison(&document, &side(&dir.join("a"))?, &side(&dir.join("b"))?, dir)
    } else if let Some(sweep) = saved::sweep(dir) {
        let mut sets = Vec::new();
        for value in &sweep.sources {
            sets.push(RunSet { label: Some(value.name.clone()), ..side(&value.dir(dir))? });
        }
        let notice = FailedValue::notice(&sweep.parameter, &sweep.failures);
        page::with_notice(&page::sweep_by(&sweep.metrics, &sweep.parameter, &sets, dir), &notice)
    } else if dir.join("curve.json").is_file() {
        page::curve_in(&curve::read(dir)?, dir)
    } else {
        page::page(&run::read(dir)?)
    };
    super::folder::check_documents(dir).map_err(exit::UsageError::because)?;
    let file = dir.join("index.html");
    std::fs::write(&file, html).with_context(|| format!("cannot write {}", file.display()))?;
    println!("{}", file.display());
    Ok(())
}
