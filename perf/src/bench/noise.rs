//! Implements `ringlog bench noise`, which repeats one load on fresh local brokers and measures how much the runs
//! differ. Comparisons on this machine ignore changes below the resulting A/A noise floor.

use std::path::{Path, PathBuf};

use report::assess::validity;
use report::compare;
use report::compare::noise::counts;
use report::run::document::RunReport;
use text::exit;
use text::quantity::DurationArg;
use text::{default_dirs, terminal};

use super::BenchArgs;
use super::experiment::{self, Experiment};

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
    experiment::check_options_apply(&args.bench, &[&args.bench])?;
    let load = ("identical runs".to_owned(), args.bench.clone());
    let mut experiment = Experiment::open(vec![load], Some(args.quiet_max))?;
    let out = experiment.variants[0].session.out().to_path_buf();

    let measured = measure(args, &mut experiment, &out);
    let stopped = experiment.stop();
    let sets = experiment.results()?;
    let has_enough = measured?;
    experiment::write_page(&out, experiment::page_of(None, &sets, &out, &render::page::Banner::None))?;
    if !has_enough {
        eprintln!("runs    {}", out.display());
        return stopped.map(|()| exit::INVALID);
    }

    let store = args.store.clone().unwrap_or_else(default_dirs::noise);
    let (entry, path) = compare::keep_noise(&sets[0], &store, args.disturbed)?;
    if args.bench.json {
        println!("{}", serde_json::to_string_pretty(&entry)?);
    } else {
        print!("{}", render::compare::paired::noise(&entry, &path));
        experiment::print_limit(&sets[0]);
        println!("runs    {}", out.display());
    }
    stopped.map(|()| 0)
}

/// Repeats the load, and returns whether enough runs were usable.
fn measure(args: &NoiseArgs, experiment: &mut Experiment, out: &Path) -> anyhow::Result<bool> {
    let (mut counted, mut missed, mut noisy) = (0, 0, 0);
    experiment.repeat(None, args.runs as usize, out, |document| {
        if counts(document, args.disturbed) {
            counted += 1;
        } else {
            missed += 1;
            noisy += usize::from(document.is_noisy());
        }
        if missed >= MISSED_MIN && missed >= counted {
            let kind = match noisy {
                0 => "invalid",
                _ if noisy == missed => "noisy",
                _ => "noisy or invalid",
            };
            terminal::note(&given_up(
                document,
                &format!("{missed} of {} runs were {kind}", missed + counted),
            ));
            return false;
        }
        counted < args.runs as usize
    })?;
    Ok(counted == args.runs as usize)
}

/// Returns a message that explains why no noise floor was measured and what to do next.
fn given_up(last: &RunReport, why: &str) -> String {
    let reason = last.validity.reasons.first().map_or("no reason given", String::as_str);
    let next = if last.is_noisy() {
        let why = "include noisy runs, since comparisons on this machine will have them too".to_string();
        Some((why, validity::command(last, "noise --disturbed", &[])))
    } else {
        validity::rest(last).and_then(|rest| rest.next.into_iter().next())
    };

    let next = next.as_ref().map(validity::next_text).unwrap_or_default();
    format!(
        "\nNo noise floor: {why}, so the measurement was abandoned. Last run: {reason}\n{}",
        next.trim_end()
    )
}
