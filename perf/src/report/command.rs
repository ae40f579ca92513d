//! `ringlog report`: runs compared, the machine's noise measured, pages drawn again.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{Args, Subcommand};

use crate::compare::runs::{self, RunSet, RunSetError};
use crate::compare::{self, CompareOptions, text};
use crate::default_dirs;
use crate::exit;
use crate::report::terminal::Screen;
use crate::report::{curve, page, run};
use crate::versus;

const AFTER: &str = "\
The verdict is faster, slower or no change found (with the smallest detectable change). It needs five pairs of runs.
A change is reported if its 95 % confidence interval excludes zero and it exceeds the machine's noise floor.

Exit codes: 0 no regression · 3 runs not comparable · 5 a data check failed · 6 too few pairs · 10 regression";

/// `ringlog report`
#[derive(Args, Clone, Debug)]
pub struct ReportArgs {
    #[command(subcommand)]
    command: ReportCommand,
}

#[derive(Subcommand, Clone, Debug)]
enum ReportCommand {
    /// Compare saved runs and report whether B is significantly faster or slower than A
    #[command(after_help = AFTER)]
    Compare(CompareArgs),
    /// Calculate and save this machine's noise floor from ten or more identical runs
    Noise(NoiseArgs),
    /// Regenerate an HTML report from its saved data
    Page(PageArgs),
}

#[derive(Args, Clone, Debug)]
struct CompareArgs {
    /// Baseline: a run directory, or a directory of runs
    a: PathBuf,
    /// Candidate: its runs are paired with the baseline's in chronological order
    b: PathBuf,
    /// Metric that determines the verdict; may be repeated [default: throughput and produce_p99]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    metric: Vec<String>,
    /// Compare even if machines, loads or durability modes differ, or a data check failed
    #[arg(long)]
    force: bool,
    /// Directory of saved noise floors [default: ~/.local/share/ringlog/noise and perf/noise]
    #[arg(long, value_name = "DIR")]
    noise: Option<PathBuf>,
    /// Print the comparison as JSON
    #[arg(long, conflicts_with = "markdown")]
    json: bool,
    /// Print the comparison as Markdown
    #[arg(long)]
    markdown: bool,
    /// Write the comparison as a self-contained HTML page
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

#[derive(Args, Clone, Debug)]
struct NoiseArgs {
    /// Directory of consecutive runs with identical settings
    dir: PathBuf,
    /// Directory for saved noise floors [default: ~/.local/share/ringlog/noise]
    #[arg(long, value_name = "DIR")]
    store: Option<PathBuf>,
    /// Also accept runs with high CPU steal time
    #[arg(long)]
    disturbed: bool,
}

#[derive(Args, Clone, Debug)]
struct PageArgs {
    /// Output directory of `ringlog bench` or its search, curve, compare or versus subcommand
    dir: PathBuf,
}

/// Runs it; returns the exit code.
///
/// # Errors
/// Folders that are no runs, runs that must not be compared, files that cannot be written.
pub fn run(args: &ReportArgs) -> anyhow::Result<u8> {
    match &args.command {
        ReportCommand::Compare(args) => run_compare(args),
        ReportCommand::Noise(args) => run_noise(args).map(|()| 0),
        ReportCommand::Page(args) => run_page(&args.dir).map(|()| 0),
    }
}

fn run_compare(args: &CompareArgs) -> anyhow::Result<u8> {
    let (a, b) = (side(&args.a)?, side(&args.b)?);
    let question = CompareOptions {
        metrics: args.metric.clone(),
        force: args.force,
        command_line: command_line(args),
        ..CompareOptions::default()
    };
    let stores = args.noise.as_ref().map_or_else(default_dirs::all_noise, |store| vec![store.clone()]);
    let document = compare::answer(&a, &b, &stores, question)?;
    if let Some(file) = &args.html {
        let here = file.parent().unwrap_or(Path::new(""));
        std::fs::write(file, page::comparison(&document, &a, &b, here))
            .with_context(|| format!("cannot write {}", file.display()))?;
    }
    let text = if args.json {
        let mut text = serde_json::to_string_pretty(&document)?;
        text.push('\n');
        text
    } else if args.markdown {
        text::markdown(&document)
    } else {
        text::terminal(&document, Screen::output())
    };
    std::io::stdout().write_all(text.as_bytes())?;
    Ok(document.exit_code())
}

fn command_line(args: &CompareArgs) -> String {
    let mut line = format!("ringlog report compare {} {}", args.a.display(), args.b.display());
    for name in &args.metric {
        line.push_str(&format!(" --metric {name}"));
    }
    if args.force {
        line.push_str(" --force");
    }
    if let Some(store) = &args.noise {
        line.push_str(&format!(" --noise {}", store.display()));
    }
    line
}

/// A folder without runs is the user's slip.
fn side(path: &Path) -> anyhow::Result<RunSet> {
    runs::read(path).map_err(|e| match e {
        RunSetError::NoRun { .. } | RunSetError::List { .. } => exit::UsageError::because(e).into(),
        other => other.into(),
    })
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
    } else if dir.join("curve.json").is_file() {
        page::curve(&curve::read(dir)?)
    } else {
        page::page(&run::read(dir)?)
    };
    super::folder::check_documents(dir).map_err(exit::UsageError::because)?;
    let file = dir.join("index.html");
    std::fs::write(&file, html).with_context(|| format!("cannot write {}", file.display()))?;
    println!("{}", file.display());
    Ok(())
}
