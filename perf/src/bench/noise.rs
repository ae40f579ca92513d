//! Implements `ringlog bench noise`, which repeats one load on fresh local brokers and measures how much the runs
//! differ. Comparisons on this machine ignore changes below the resulting A/A noise floor.

use std::path::PathBuf;

use anyhow::{Context, bail};

use super::BenchArgs;
use super::quantity::DurationArg;
use super::series::Series;
use super::session::BenchSession;
use crate::compare::noise::counts;
use crate::compare::{self, runs};
use crate::default_dirs;
use crate::exit;
use crate::report::json::RunReport;
use crate::report::{terminal, validity};

/// Minimum number of unusable runs before the command may stop without measuring a noise floor.
const MISSED_MIN: usize = 2;

/// Arguments of `ringlog bench noise`.
#[derive(clap::Args, Clone, Debug)]
pub struct NoiseArgs {
    /// The benchmark options that define the load.
    #[command(flatten)]
    pub bench: BenchArgs,
    /// Number of valid runs to collect; at least 10
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(10..=1000), help_heading = "Noise")]
    pub runs: u32,
    /// Also accept runs with high CPU steal time or late sends, for machines that always have them
    #[arg(long, help_heading = "Noise")]
    pub disturbed: bool,
    /// Longest wait between runs for the disk to become idle
    #[arg(long, value_name = "TIME", default_value = "30s", help_heading = "Noise")]
    pub quiet_max: DurationArg,
    /// Directory for saved noise floors [default: ~/.local/share/ringlog/noise]
    #[arg(long, value_name = "DIR", help_heading = "Noise")]
    pub store: Option<PathBuf>,
}

/// Measures and stores the noise floor of a load, and returns the exit code. Unusable runs are repeated, unless they
/// make up half of all runs.
///
/// # Errors
/// If a run cannot start or the noise floor cannot be stored.
pub fn run(args: &NoiseArgs) -> anyhow::Result<u8> {
    if args.bench.floors.is_some() {
        bail!(exit::UsageError::new(
            "--floors applies to a single run and cannot be used with `bench noise`"
        ));
    }
    let mut session = BenchSession::open(&args.bench)?;
    let mut series = Series::start(crate::default_dirs::split(&args.bench.data)[0], args.quiet_max)?;
    let (mut counted, mut missed) = (0, 0);
    while counted < args.runs as usize {
        let (document, code) = series.run(&mut session, &args.bench.knobs, &format!(" of {}", args.runs))?;
        if !matches!(code, 0 | exit::INVALID | exit::SLO) {
            return Ok(code);
        }
        if counts(&document, args.disturbed) {
            counted += 1;
        } else {
            missed += 1;
        }
        if missed >= MISSED_MIN && missed >= counted {
            session.stop().context("cleanup failed after the last run")?;
            terminal::note(&given_up(&document, missed, missed + counted));
            eprintln!("runs    {}", session.out().display());
            return Ok(exit::INVALID);
        }
    }
    let stopped = session.stop();
    let store = args.store.clone().unwrap_or_else(default_dirs::noise);
    print!("{}", compare::keep_noise(&runs::read(session.out())?, &store, args.disturbed)?);
    println!("runs    {}", session.out().display());
    stopped.context("cleanup failed after the last run")?;
    Ok(0)
}

/// Returns a message that explains why no noise floor was measured and what to do next.
fn given_up(last: &RunReport, missed: usize, runs: usize) -> String {
    let reason = last.validity.reasons.first().map_or("no reason given", String::as_str);
    let mut next = validity::rest(last).map(|rest| rest.next).unwrap_or_default();
    if validity::is_only_disturbed(last) {
        let why = "include disturbed runs, since comparisons on this machine will have them too".to_string();
        next.insert(0, (why, validity::command(last, "noise --disturbed", &[])));
    }
    format!(
        "\nNo noise floor: {missed} of {runs} runs were invalid, so the measurement was abandoned. Last \
         run: {reason}\n{}",
        validity::next_text(&next).trim_end()
    )
}
