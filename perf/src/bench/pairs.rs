//! Implements `ringlog bench compare A B`, which runs the same load alternately on two settings, binaries or brokers.
//! It gives the same verdict as `ringlog report compare`.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use load::clock;

use super::quantity::DurationArg;
use super::series::Series;
use super::session::BenchSession;
use super::side::{BrokerSettingChecks, SideOverrides};
use super::{BenchArgs, describe};
use crate::compare::{self, CompareOptions, runs, text};
use crate::default_dirs;
use crate::exit;
use crate::report::terminal::{self, Screen};
use crate::report::{calendar, folder, machine, page, units, validity};

/// Estimated overhead per run in seconds, beyond warm-up and measurement: startup, topic creation, read-back,
/// shutdown and waiting for an idle disk.
const AROUND_A_RUN_S: f64 = 4.0;

/// Text printed after the options in `--help`.
pub(super) const AFTER: &str = "\
A is the baseline and B is the candidate. Quote a side that has several settings:
  ringlog bench compare partitions=6 partitions=600             load, topic or broker settings
  ringlog bench compare default 'linger=5ms batch-size=64KiB'   defaults against two changes
  ringlog bench compare /usr/bin/ringlog target/release/ringlog two broker binaries
  ringlog bench compare localhost:9092 localhost:9093           two running brokers
Add broker-name=NAME to a side to name its running broker in the reports, and
command-config=FILE to give it its own TLS and SASL settings instead of --command-config and -X.
A single argument is compared with `default`. Flags such as --workload and --rate apply to both sides.

Exit codes: 0 no regression · 5 a data check failed · 6 no verdict · 10 B is slower";

/// Arguments of `ringlog bench compare`.
#[derive(clap::Args, Clone, Debug)]
pub struct CompareArgs {
    /// Baseline (A) and candidate (B): NAME=VALUE, a ringlog binary, HOST:PORT, or `default`
    #[arg(value_names = ["A", "B"], num_args = 0..=2)]
    pub sides: Vec<String>,
    /// Add one setting, binary or address to A without splitting it at spaces; may be repeated
    #[arg(long, value_name = "ITEM", help_heading = "Comparison")]
    pub a: Vec<String>,
    /// Add one setting, binary or address to B without splitting it at spaces; may be repeated
    #[arg(long, value_name = "ITEM", help_heading = "Comparison")]
    pub b: Vec<String>,
    /// Number of A/B pairs to run; a verdict needs at least 5
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=500), help_heading = "Comparison")]
    pub pairs: u32,
    /// Metric that determines the verdict; may be repeated [default: throughput and produce_p99]
    #[arg(long, value_name = "NAME", value_delimiter = ',', help_heading = "Comparison")]
    pub metric: Vec<String>,
    /// Write an extra copy of the HTML report to this file
    #[arg(long, value_name = "FILE", help_heading = "Comparison")]
    pub html: Option<PathBuf>,
    /// Directory of saved noise floors [default: ~/.local/share/ringlog/noise and perf/noise]
    #[arg(long, value_name = "DIR", help_heading = "Comparison")]
    pub noise: Option<PathBuf>,
    /// Longest wait between runs for the disk to become idle
    #[arg(long, value_name = "TIME", default_value = "30s", help_heading = "Comparison")]
    pub quiet_max: DurationArg,
    /// The load that both sides share.
    #[command(flatten)]
    pub bench: BenchArgs,
}

/// Runs both sides alternately and compares them. Returns the same exit code as `ringlog report compare`.
///
/// # Errors
/// If a side is invalid or a run fails.
pub fn run(args: &CompareArgs, known: BrokerSettingChecks) -> anyhow::Result<u8> {
    if args.bench.floors.is_some() {
        bail!(exit::UsageError::new(
            "--floors applies to a single run and cannot be used with `bench compare`"
        ));
    }
    compare::check_metrics(&args.metric)?;
    let sides = sides(args, known)?;
    let mut loads = [sides[0].of(&args.bench, known)?, sides[1].of(&args.bench, known)?];
    // Idempotence is the default only for external brokers, but both sides must run the same load.
    let external = loads.iter().any(|load| !load.is_local());
    loads.iter_mut().for_each(|load| load.knobs.prefer_idempotence = external);
    let hardware_id = machine::fingerprint(crate::default_dirs::split(&args.bench.data)[0]).hardware_id;
    let run_id = calendar::run_id(u64::try_from(clock::wall_ms()).unwrap_or(0), &hardware_id);
    let out = folder::create(args.bench.out.as_deref(), &format!("compare-{run_id}"))?;
    let dirs = ["a", "b"].map(|side| out.join(side));
    let side_args = |side: usize| BenchArgs { out: Some(dirs[side].clone()), ..loads[side].clone() };
    let first = BenchSession::open(&side_args(0))?;
    let second = first.open_alternate(side_args(1))?;
    let mut sessions = [first, second];
    let mut seconds = 0.0;
    for (session, load) in sessions.iter().zip(&loads) {
        let plan = session.settle(&load.knobs, None)?.plan;
        seconds += (session.broker_warm_up() + plan.warm_up + plan.duration).as_secs_f64() + AROUND_A_RUN_S;
    }
    announce(&sides, args.pairs, seconds * f64::from(args.pairs));
    let mut series = Series::start(crate::default_dirs::split(&args.bench.data)[0], args.quiet_max)?;
    let mut taken = 0;
    for pair in 0..args.pairs {
        // Run in the order A B B A, so that drift affects both sides equally.
        for side in if pair % 2 == 0 { [0, 1] } else { [1, 0] } {
            let word = format!(" of {} {}", 2 * args.pairs, ["A", "B"][side]);
            let (document, code) = series.run(&mut sessions[side], &loads[side].knobs, &word)?;
            if !matches!(code, 0 | exit::INVALID | exit::SLO) {
                return Ok(code);
            }
            taken += usize::from(validity::is_invalid_only_from_steal(&document));
        }
        if pair == 0 && taken > 0 {
            terminal::note(
                "note    CPU steal time is high. It affects both sides equally, so the verdict is valid, \
                 but a small change may go undetected",
            );
        }
    }
    let stopped = sessions.iter_mut().try_for_each(BenchSession::stop);
    let code = judge(args, &sides, &dirs, &out)?;
    stopped.context("cleanup failed after the last run")?;
    Ok(code)
}

/// Parses the two sides. If only one is given, it is compared with the unmodified load.
fn sides(args: &CompareArgs, known: BrokerSettingChecks) -> anyhow::Result<[SideOverrides; 2]> {
    let words = |typed: Option<&String>, more: &[String]| -> Vec<String> {
        let typed = typed.into_iter().flat_map(|words| words.split_whitespace()).map(str::to_string);
        typed.chain(more.iter().cloned()).collect()
    };
    let (a, b) = match &args.sides[..] {
        [b] if args.a.is_empty() && args.b.is_empty() => (None, Some(b)),
        typed => (typed.first(), typed.get(1)),
    };
    let sides =
        [SideOverrides::read(&words(a, &args.a), known)?, SideOverrides::read(&words(b, &args.b), known)?];
    if sides[0] == sides[1] {
        bail!(exit::UsageError::new(
            "A and B are the same: specify a difference, such as `ringlog bench compare partitions=6 \
             partitions=600`; `ringlog bench noise` measures the variation between identical runs"
        ));
    }
    Ok(sides)
}

fn announce(sides: &[SideOverrides; 2], pairs: u32, seconds: f64) {
    for (name, side) in ["A", "B"].into_iter().zip(sides) {
        terminal::note(&format!("{name}       {}", side.name()));
    }
    terminal::note(&format!(
        "time    about {}: {pairs} pairs of runs, A B B A …; --duration makes them shorter",
        units::about(seconds)
    ));
}

/// Compares the runs of both sides, prints the result and writes it to `out`.
fn judge(
    args: &CompareArgs,
    sides: &[SideOverrides; 2],
    dirs: &[PathBuf; 2],
    out: &Path,
) -> anyhow::Result<u8> {
    let read = |side: usize| -> anyhow::Result<runs::RunSet> {
        Ok(runs::RunSet { label: Some(sides[side].name()), ..runs::read(&dirs[side])? })
    };
    let (a, b) = (read(0)?, read(1)?);
    let question = CompareOptions {
        metrics: args.metric.clone(),
        deliberate: true,
        command_line: describe::as_typed(),
        ..CompareOptions::default()
    };
    let stores = args.noise.as_ref().map_or_else(default_dirs::all_noise, |store| vec![store.clone()]);
    let document = compare::answer(&a, &b, &stores, question)?;
    let json = format!("{}\n", serde_json::to_string_pretty(&document)?);
    let write = |file: &Path, text: &str| {
        std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
    };
    // Write the JSON first, because the HTML page links to it.
    write(&out.join("comparison.json"), &json)?;
    let index = out.join("index.html");
    for file in std::iter::once(&index).chain(&args.html) {
        let here = file.parent().unwrap_or(Path::new(""));
        write(file, &page::comparison(&document, &a, &b, here))?;
    }
    if args.bench.json {
        print!("{json}");
    } else {
        print!("{}", text::terminal(&document, Screen::output()));
        println!("report  {}", index.display());
    }
    Ok(document.exit_code())
}
