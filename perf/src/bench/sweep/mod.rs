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
use report::latency::quantile::{P99, PercentileSpec};
use runner::{Rate, Sweep};
use text::exit;
use text::quantity::Fraction;

use super::BenchArgs;
use super::limit::{LatencyLimit, SearchLimit};
use super::load_options::rate;

/// The default of `--steps`.
const STEPS: usize = 16;

/// The percentile to limit in a search from an OMB workload, which specifies no latency limit.
const OMB_LIMIT: PercentileSpec = P99;

/// Arguments of `ringlog bench search`.
#[derive(clap::Args, Clone, Debug)]
pub struct SearchArgs {
    /// The benchmark options that define the load. A rate flag adds one point.
    #[command(flatten)]
    pub bench: BenchArgs,
    /// Upper limit on a metric, such as end_to_end_p99=50ms; a percentile alone is the produce response time
    #[arg(long, value_name = "METRIC=LIMIT", default_value = "p99.9=10ms", help_heading = "Search")]
    pub limit: SearchLimit,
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
    let most = points_max(&args.bench);
    if args.tolerance.0 <= 0.0 || !(1..=most).contains(&args.steps) {
        bail!(exit::UsageError::new(format!(
            "--tolerance must be above 0 % and --steps between 1 and {most}"
        )));
    }
    let mut bench = args.bench.clone();
    let limit = match &args.limit {
        SearchLimit::Response(limit) => Some(*limit),
        SearchLimit::Other(slo) => {
            bench.load_options.slo.insert(0, slo.clone());
            None
        }
    };
    let mut sweep = Sweep::open(&bench, CurveKind::Search, limit, Rate::OfMax(1.0))?;
    let result = sweep.bisect(args.steps, args.tolerance.0, trials(args.repeats, args.steps));
    sweep.close(result)
}

/// Runs the search that `producerRate: 0` in an OMB workload requests, with a p99 limit of one second.
///
/// # Errors
/// The same as for [`search`].
pub fn search_for(args: &BenchArgs) -> anyhow::Result<u8> {
    let limit = LatencyLimit { percentile: OMB_LIMIT.into(), us: 1e6 };
    eprintln!(
        "note    producerRate 0: searching for the highest rate with {limit}; use `ringlog bench search` \
         to set another limit"
    );
    let limit = SearchLimit::Response(limit);
    search(&SearchArgs { bench: args.clone(), limit, tolerance: Fraction(0.05), steps: STEPS, repeats: None })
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
