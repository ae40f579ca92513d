//! `ringlog report compare`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use render::compare::writer::TextFormat;
use render::compare::{capacity, overlay, paired};
use render::page::{self, Banner};
use report::compare::capacity::{CapacityDocument, SweepInput};
use report::compare::import::{self, InputArgument, TimeUnit};
use report::compare::overlay::{OverlayDocument, SOURCES_MAX};
use report::compare::source::Source;
use report::compare::{self, CompareError, CompareOptions};
use text::exit::{self, UsageError};
use text::shell::quoted;
use text::terminal::Screen;

use super::input::input_error;
use super::output::OutputArgs;
use crate::threshold::ThresholdArgs;

pub(super) const HELP: &str = "\
Name an input with NAME=PATH. Options for one log follow its path: FILE#tag=READ,unit=us,as=end_to_end.

Two directories get a verdict from five or more pairs of runs, in chronological order.
B passes if the runs rule out a loss above --threshold.
More inputs, imported files or --overlay give an overlay, which never exits with 3 or 6.
Results of `bench curve` and `bench search` give a capacity comparison, which never exits with 3, 6 or 10.

Exit codes: 0 pass · 3 runs not comparable · 5 a data check failed · 6 undecided · 10 regression · 99 SLO violated";

#[derive(Args, Clone, Debug)]
pub(super) struct CompareArgs {
    /// Baseline: a run directory, a directory of runs, a curve or search, an HdrHistogram log or percentile table, or an OpenMessaging Benchmark result
    a: PathBuf,
    /// Inputs to compare with the baseline
    b: Vec<PathBuf>,
    /// Metric that determines the verdict; may be repeated [default: chosen by the load]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    metric: Vec<String>,
    #[command(flatten)]
    threshold: ThresholdArgs,
    /// Compare even if machines, loads or durability modes differ, or a data check failed
    #[arg(long)]
    force: bool,
    /// Show one or two inputs as an overlay, without requiring a verdict
    #[arg(long)]
    overlay: bool,
    /// Unit of the values in HdrHistogram logs from other tools
    #[arg(long, value_name = "UNIT")]
    hlog_unit: Option<TimeUnit>,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) fn run(args: &CompareArgs) -> anyhow::Result<u8> {
    if let Some(sweeps) = sweep_inputs(args) {
        return show_capacity(args, &sweeps);
    }
    if args.b.is_empty() && !args.overlay {
        return Err(UsageError::new("name a second input, or add --overlay to show only one").into());
    }
    let sources = read_sources(args)?;
    let options = CompareOptions {
        metrics: args.metric.clone(),
        thresholds: args.threshold.thresholds(),
        force: args.force,
        deliberate: false,
        command_line: command_line(args),
    };
    let ([Source { runs: Some(a), .. }, Source { runs: Some(b), .. }], false) = (&sources[..], args.overlay)
    else {
        return show_overlay(args, &sources, &compare::compare_sources(&sources, &options)?);
    };
    let document = match compare::compare_sets(a, b, options) {
        Err(error)
            if matches!(error.downcast_ref(), Some(CompareError::Unlike(_) | CompareError::Broken(_))) =>
        {
            let overlay = OverlayDocument::new(&sources, command_line(args));
            args.output.write_page(|here| page::overlay(&overlay, &sources, here, &Banner::None))?;
            match &args.output.html {
                Some(file) => eprintln!("charts without a verdict: {}", file.display()),
                None => eprintln!("Add --overlay to see these runs side by side without a verdict."),
            }
            return Err(error);
        }
        result => result?,
    };
    args.output.write_page(|here| page::comparison(&document, a, b, here))?;
    args.output.print(&document, |format| match format {
        TextFormat::Markdown => paired::markdown(&document),
        TextFormat::Plain => paired::terminal(&document, Screen::output()),
    })?;
    Ok(document.exit_code())
}

/// Returns the inputs for a capacity comparison, if all are searches or curves. Returns `None` with `--overlay`, or
/// with `--metric`, because only sets of runs get a verdict.
fn sweep_inputs(args: &CompareArgs) -> Option<Vec<SweepInput>> {
    let arguments = [&args.a].into_iter().chain(&args.b);
    let sweeps: Vec<_> =
        arguments.filter_map(|argument| import::sweep(&InputArgument::parse(argument).ok()?)).collect();
    if sweeps.len() == 1 + args.b.len() && args.metric.is_empty() && !args.overlay {
        return Some(sweeps);
    }
    eprintln!(
        "note    the rates of {} are pooled; for a capacity comparison, pass only curves and searches, without --metric or --overlay",
        sweeps.first()?.dir.display()
    );
    None
}

fn show_capacity(args: &CompareArgs, sweeps: &[SweepInput]) -> anyhow::Result<u8> {
    let document = CapacityDocument::read(sweeps, command_line(args)).map_err(UsageError::because)?;
    args.output.write_page(|here| page::capacity(&document, here))?;
    args.output.print(&document, |format| capacity::render(&document, format))?;
    args.output.mention_page();
    Ok(if document.data_check_failed() && !args.force { exit::DATA_CHECK } else { 0 })
}

fn show_overlay(args: &CompareArgs, sources: &[Source], document: &OverlayDocument) -> anyhow::Result<u8> {
    args.output.write_page(|here| page::overlay(document, sources, here, &Banner::None))?;
    args.output.print(document, |format| overlay::render(document, sources, format))?;
    args.output.mention_page();
    if document.data_check_failed() && !args.force {
        return Ok(exit::DATA_CHECK);
    }

    let slos = sources.iter().skip(1).filter_map(|source| Some(source.runs.as_ref()?.slos_verdict())).max();
    let code = slos.map_or(0, report::judge::LimitVerdict::exit_code);
    Ok(if document.regressed() && code != exit::SLO { exit::REGRESSION } else { code })
}

fn read_sources(args: &CompareArgs) -> anyhow::Result<Vec<Source>> {
    let mut sources = Vec::new();
    for argument in [&args.a].into_iter().chain(&args.b) {
        let read = InputArgument::parse(argument).and_then(|input| import::read(&input, args.hlog_unit));
        sources.extend(read.map_err(input_error)?);
        if sources.len() > SOURCES_MAX {
            let message = format!(
                "at most {SOURCES_MAX} inputs and log tags can be compared; for more runs, use `ringlog report trend`"
            );
            return Err(UsageError::new(message).into());
        }
    }
    Ok(sources)
}

fn command_line(args: &CompareArgs) -> String {
    let path = |path: &PathBuf| quoted(&path.to_string_lossy());
    let mut words = vec!["ringlog report compare".to_string(), path(&args.a)];
    words.extend(args.b.iter().map(path));
    words.extend(args.metric.iter().map(|name| format!("--metric {name}")));
    words.extend(
        args.threshold.threshold.iter().map(|loss| format!("--threshold {}", quoted(&loss.to_string()))),
    );
    words.extend(args.force.then(|| "--force".to_string()));
    words.extend(args.overlay.then(|| "--overlay".to_string()));
    words.extend(
        args.hlog_unit.and_then(|unit| Some(format!("--hlog-unit {}", unit.to_possible_value()?.get_name()))),
    );
    words.join(" ")
}
