//! One system under several rates: `ringlog bench search` and `ringlog bench curve`.
//!
//! Each rate is a whole run with its own topics and subdirectory. [`report::curve`] decides whether it passed.
//!
//! | File | Purpose |
//! |---|---|
//! | `runner` | Runs the rates and saves the results |
//! | `bisection` | Chooses the next rate of a search, and the rates to repeat |
//! | `summary` | Terminal output |

mod bisection;
mod runner;
mod summary;

use anyhow::bail;
use report::curve::{CurveKind, POINTS_MAX};
use runner::{Rate, Sweep};
use text::exit;
use text::quantity::Fraction;

use super::BenchArgs;
use super::load_options::rate;

/// The default of `--steps`.
const STEPS: usize = 16;

/// The limit of a search if neither `--slo` nor the workload has one.
const DEFAULT_SLO: &str = "p99.9 <= 10ms";

/// The same for a search that an OMB workload requests.
const OMB_SLO: &str = "p99 <= 1s";

/// Arguments of `ringlog bench search`.
#[derive(clap::Args, Clone, Debug)]
pub struct SearchArgs {
    /// The benchmark options that define the load. A rate flag adds one point.
    #[command(flatten)]
    pub bench: BenchArgs,
    /// Stop when the highest passing rate and the lowest failing rate differ by at most this fraction
    #[arg(long, value_name = "SHARE", default_value = "5%", help_heading = "Search")]
    pub tolerance: Fraction,
    /// Maximum number of rates to try
    #[arg(long, value_name = "N", default_value_t = STEPS, help_heading = "Search")]
    pub steps: usize,
    /// Trials of the highest passing rate and of the next rate; the majority decides
    /// [default: 3, or 1 if only one rate is tested]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=15), help_heading = "Search")]
    pub repeats: Option<u8>,
}

/// Arguments of `ringlog bench curve`.
#[derive(clap::Args, Clone, Debug)]
pub struct CurveArgs {
    /// The benchmark options that define the load. A rate flag adds one point.
    #[command(flatten)]
    pub bench: BenchArgs,
    /// Rates to try, in records per second
    #[arg(
        long,
        value_name = "N,…",
        value_delimiter = ',',
        value_parser = rate,
        conflicts_with = "shares",
        help_heading = "Curve"
    )]
    pub rates: Vec<f64>,
    /// Rates to try, as fractions of the maximum rate, which is measured first
    #[arg(
        long,
        value_name = "SHARE,…",
        value_delimiter = ',',
        default_value = "10%,25%,50%,70%,80%,90%,95%",
        help_heading = "Curve"
    )]
    pub shares: Vec<Fraction>,
    /// Trials of the highest passing rate and of the next rate; the majority decides
    /// [default: 3, or 1 if only one rate is tested]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=15), help_heading = "Curve")]
    pub repeats: Option<u8>,
}

/// Searches for the highest sustainable rate, and returns the exit code.
///
/// # Errors
/// If a run cannot start or a report cannot be written.
pub fn search(args: &SearchArgs) -> anyhow::Result<u8> {
    search_with_default(args, DEFAULT_SLO)
}

fn search_with_default(args: &SearchArgs, default_slo: &str) -> anyhow::Result<u8> {
    let most = points_max(&args.bench);
    if args.tolerance.0 <= 0.0 || !(1..=most).contains(&args.steps) {
        bail!(exit::UsageError::new(format!(
            "--tolerance must be above 0 % and --steps between 1 and {most}"
        )));
    }

    let mut sweep = Sweep::open(&args.bench, CurveKind::Search, Some(default_slo), Rate::OfMax(1.0))?;
    let result = sweep.bisect(args.steps, args.tolerance.0, trials(args.repeats, args.steps));
    sweep.close(result)
}

/// Runs the search that `producerRate: 0` in an OMB workload requests.
///
/// # Errors
/// The same as for [`search`].
pub fn search_for(args: &BenchArgs) -> anyhow::Result<u8> {
    eprintln!("note    producerRate 0: searching for the highest rate");
    let args = SearchArgs { bench: args.clone(), tolerance: Fraction(0.05), steps: STEPS, repeats: None };
    search_with_default(&args, OMB_SLO)
}

/// Measures latency at each rate, and returns the exit code.
///
/// # Errors
/// If a run cannot start or a report cannot be written.
pub fn curve(args: &CurveArgs) -> anyhow::Result<u8> {
    let asked = if args.rates.is_empty() { args.shares.len() } else { args.rates.len() };
    let most = points_max(&args.bench);
    if !(1..=most).contains(&asked) {
        bail!(exit::UsageError::new(format!("a curve needs between 1 and {most} rates")));
    }
    let largest = args.rates.iter().copied().reduce(f64::max).map_or(Rate::OfMax(1.0), Rate::Records);
    let mut sweep = Sweep::open(&args.bench, CurveKind::Curve, None, largest)?;
    let trials = trials(args.repeats, asked);
    let result = if args.rates.is_empty() {
        sweep.walk(args.shares.iter().map(|share| Rate::OfMax(share.0)), trials, None)
    } else {
        sweep.walk(args.rates.iter().copied().map(Rate::Records), trials, None)
    };
    sweep.close(result)
}

/// The maximum number of rates, apart from the one that a rate flag adds.
fn points_max(args: &BenchArgs) -> usize {
    POINTS_MAX - usize::from(args.load_options.is_paced())
}

/// The number of trials of each deciding rate. A single rate is a spot check and cannot locate the capacity.
fn trials(repeats: Option<u8>, rates: usize) -> usize {
    repeats.map_or(if rates > 1 { 3 } else { 1 }, usize::from)
}
