//! Implements `ringlog bench compare A B`, which runs the same load alternately on two settings, binaries or brokers.
//! It gives the same verdict as `ringlog report compare`. With `--vary`, each value is a side.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, bail};
use load::clock;
use render::compare::writer::TextFormat;
use render::compare::{overlay, paired};
use render::page;
use report::compare::overlay::{FailedValue, source_id};
use report::compare::runs::RunSet;
use report::compare::source::Source;
use report::compare::verdict::ComparisonDocument;
use report::compare::{self, CompareOptions, sentence};
use report::folder;
use report::host::machine;
use report::judge::{LimitVerdict, PAIRS_FIRST, PAIRS_MAX, adds_pair};
use text::exit;
use text::quantity::DurationArg;
use text::terminal::{self, Screen};
use text::{calendar, default_dirs, units};

use super::experiment::{self, Experiment, Variation};
use super::side::{BrokerSettingChecks, PLAIN, SideOverrides};
use super::{BenchArgs, describe, faults, input_notes, pair_budget};
use crate::exit_code;
use crate::threshold::ThresholdArgs;

/// Estimated overhead per run in seconds, beyond warm-up and measurement: startup, topic creation, read-back,
/// shutdown and waiting for an idle disk.
const AROUND_A_RUN_S: f64 = 3.0;

/// Text printed after the options in `--help`.
pub(super) const AFTER: &str = "\
A is the baseline and B is the candidate. Quote a side that has several settings:
  ringlog bench compare partitions=6 partitions=600             load, topic or broker settings
  ringlog bench compare default 'linger=5ms batch-size=64KiB'   defaults against two changes
  ringlog bench compare /usr/bin/ringlog target/release/ringlog two broker binaries
  ringlog bench compare localhost:9092 localhost:9093           two running brokers
  ringlog bench compare --vary partitions=10,100,1000           several values of one parameter
Add broker-name=NAME to a side to name its running broker in the reports, and
command-config=FILE to give it its own TLS and SASL settings instead of --command-config and -X.
A single argument is compared with `default`. Flags such as --workload and --rate apply to both sides.

B passes once the runs rule out a loss above --threshold. Unless the workload or a flag sets the duration,
a steady load gets runs as short as 2 s, after 1 s of warm-up.

Exit codes: 0 pass · 5 a data check failed · 6 undecided · 10 regression · 99 an SLO was violated";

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
    /// Run each value of a load option, a topic or broker setting, `cores` or `binary`; separate values that contain
    /// commas with semicolons
    #[arg(long, value_name = "NAME=V1,V2,…", conflicts_with_all = ["sides", "a", "b"], help_heading = "Comparison")]
    pub vary: Option<Variation>,
    /// Run each side or value exactly N times; a verdict needs at least 5 [default: 6, and more while undecided: up to
    /// 40, or up to 10 after five minutes]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=PAIRS_MAX as i64), help_heading = "Comparison")]
    pub pairs: Option<u16>,
    /// Metric that determines the verdict; may be repeated [default: chosen by the load]
    #[arg(long, value_name = "NAME", value_delimiter = ',', help_heading = "Comparison")]
    pub metric: Vec<String>,
    /// Write an extra copy of the HTML report to this file
    #[arg(long, value_name = "FILE", help_heading = "Comparison")]
    pub html: Option<PathBuf>,
    /// Print the result as Markdown
    #[arg(long, conflicts_with = "json", help_heading = "Comparison")]
    pub markdown: bool,
    /// Longest wait between runs for the disk to become idle
    #[arg(long, value_name = "TIME", default_value = "30s", help_heading = "Comparison")]
    pub quiet_max: DurationArg,
    /// The loss that matters.
    #[command(flatten, next_help_heading = "Comparison")]
    pub threshold: ThresholdArgs,
    /// The load that both sides share.
    #[command(flatten, next_help_heading = None::<&str>)]
    pub bench: BenchArgs,
}

impl CompareArgs {
    fn options(&self) -> CompareOptions {
        CompareOptions {
            metrics: self.metric.clone(),
            thresholds: self.threshold.thresholds(),
            deliberate: true,
            command_line: describe::as_typed(),
            ..CompareOptions::default()
        }
    }
}

/// Runs both sides alternately and compares them. Returns the same exit code as `ringlog report compare`.
///
/// # Errors
/// If a side is invalid or a run fails.
pub(super) fn run(args: &CompareArgs, known: BrokerSettingChecks) -> anyhow::Result<u8> {
    compare::check_metrics(&args.metric)?;
    let mut loads = variants(args, known)?;
    super::workload::check_metric_scopes(&args.bench, &args.metric)?;
    experiment::check_options_apply(&args.bench, &loads.iter().map(|(_, load)| load).collect::<Vec<_>>())?;
    input_notes::print_for_settings(loads.iter().map(|(_, load)| load), known);

    let hardware_id = machine::fingerprint(default_dirs::split(&args.bench.data)[0]).hardware_id;
    let run_id = calendar::run_id(u64::try_from(clock::wall_ms()).unwrap_or(0), &hardware_id);
    let out = folder::create(args.bench.out.as_deref(), &format!("compare-{run_id}"))?;
    for (index, (_, load)) in loads.iter_mut().enumerate() {
        load.out = Some(experiment::saved::variant_dir(&out, index));
    }
    let mut experiment = Experiment::open(loads, Some(args.quiet_max))?;
    shorten_runs(args, &mut experiment)?;
    announce(args, &experiment, &out)?;
    if args.vary.is_some() {
        folder::check_json(&out.join("sweep.json")).map_err(exit::UsageError::because)?;
    }

    let measured = measure(args, &mut experiment, &out);
    let stopped = experiment.stop();
    measured?;

    let sets = experiment.results()?;
    let failures: Vec<_> =
        experiment.variants.into_iter().filter_map(|it| Some((it.label, it.failure?))).collect();
    if sets.is_empty() {
        let (_, error) = failures.into_iter().next().expect("a variant without runs has failed");
        return Err(error.context("every value failed"));
    }

    let code = judge(args, &sets, &failures, &out)?;
    stopped.map(|()| code)
}

/// Returns the label and the options of each side or value.
fn variants(args: &CompareArgs, known: BrokerSettingChecks) -> anyhow::Result<Vec<(String, BenchArgs)>> {
    let mut loads = Vec::new();
    if let Some(vary @ Variation { name, values }) = &args.vary {
        vary.check_not_fixed(&args.bench.load_options, &args.bench.set)?;
        vary.check_topic_profiles(&args.bench.load_options)?;
        let has_flag = match name.as_str() {
            "binary" | "broker-binary" => args.bench.broker_binary.is_some(),
            "broker-cores" | "server.cores" => args.bench.broker_cores.is_some(),
            _ => false,
        };
        anyhow::ensure!(!has_flag, vary.conflict());

        for (value, assignment) in values.iter().zip(vary.assignments()) {
            let side = SideOverrides::read(&[assignment], known)?;
            loads.push((value.clone(), side.of(&args.bench, known)?));
        }
    } else {
        for side in sides(args, known)? {
            loads.push((side.name(), side.of(&args.bench, known)?));
        }
    }

    let any_external = loads.iter().any(|(_, load)| !load.is_local());
    let any_started = loads.iter().any(|(_, load)| load.brokers.is_empty());
    for (_, load) in &mut loads {
        // Idempotence is the default only for external brokers, but all sides must run the same load.
        load.load_options.prefer_idempotence = any_external;
        if any_started && !load.brokers.is_empty() {
            // --set is for the other side's brokers.
            load.set.clear();
        }
        if let Some(binary) = &load.broker_binary {
            anyhow::ensure!(!load.null, exit::UsageError::new("the null broker has no binary; drop --null"));
            deploy::version_of(binary).map_err(exit::UsageError::because)?;
        }
    }
    Ok(loads)
}

/// Gives the variants short runs, unless the workload or a flag sets their times.
fn shorten_runs(args: &CompareArgs, experiment: &mut Experiment) -> anyhow::Result<()> {
    // Starting processes over SSH takes so long that short runs would save little.
    if !args.bench.ssh.broker_hosts.is_empty() || !args.bench.ssh.hosts.is_empty() {
        return Ok(());
    }

    let loads =
        experiment.variants.iter().map(|variant| variant.session.resolve_load(&variant.load_options, None));
    let loads = loads.collect::<anyhow::Result<Vec<_>>>()?;
    let Some(window) = pair_budget::short_window(&loads, &args.metric) else { return Ok(()) };

    for variant in &mut experiment.variants {
        variant.session.default_times(&mut variant.load_options, window, pair_budget::WARM_UP);
    }
    Ok(())
}

fn measure(args: &CompareArgs, experiment: &mut Experiment, out: &Path) -> anyhow::Result<()> {
    let parameter = args.vary.as_ref().map(|vary| vary.name.as_str());
    let planned = args.pairs.map(usize::from);
    let began = Instant::now();

    experiment.repeat(parameter, planned, out, |experiment, done| match planned {
        Some(pairs) => Ok(done < pairs),
        None => adds_pair(done, pair_budget::limit(done, began.elapsed()), || awaits_pairs(args, experiment)),
    })
}

/// Judges each variant against the first, and says why the comparison continues.
fn awaits_pairs(args: &CompareArgs, experiment: &Experiment) -> anyhow::Result<bool> {
    let is_running = |set: &RunSet| {
        experiment
            .variants
            .iter()
            .any(|variant| variant.failure.is_none() && variant.session.out() == set.path)
    };
    let sets = experiment.results()?;
    let Some((baseline, candidates)) = sets.split_first().filter(|(first, _)| is_running(first)) else {
        return Ok(false);
    };

    // More pairs do not help runs that cannot be compared, and the final verdict gives the reason.
    let candidates = candidates.iter().filter(|set| is_running(set));
    let mut verdicts = candidates.filter_map(|set| compare::compare_sets(baseline, set, args.options()).ok());
    let Some(undecided) = verdicts.find(ComparisonDocument::awaits_pairs) else { return Ok(false) };

    terminal::note(&format!("so far  {} is {}", undecided.b.name(), sentence::verdict(&undecided)));
    Ok(true)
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
    let is_self_test = args.sides == [PLAIN, PLAIN];
    if sides[0] == sides[1] && !is_self_test {
        bail!(exit::UsageError::new(
            "A and B are the same: specify a difference, such as `ringlog bench compare partitions=6 \
             partitions=600`; `ringlog bench compare default default` shows how much identical runs differ"
        ));
    }
    Ok(sides)
}

/// Validates every load, and prints the variants and their total time.
fn announce(args: &CompareArgs, experiment: &Experiment, out: &Path) -> anyhow::Result<()> {
    let (mut seconds, mut first_notes) = (0.0, None);
    for (index, variant) in experiment.variants.iter().enumerate() {
        let load = variant.session.resolve_load(&variant.load_options, None)?;
        faults::check_figures(&load, &args.metric)?;

        let plan = load.plan;
        seconds += (*variant.session.broker_warm_up().start() + plan.warm_up + plan.duration).as_secs_f64()
            + AROUND_A_RUN_S;
        terminal::note(&format!("{:<8}{}", source_id(index), variant.label));

        // The header of the first run has the notes of the first variant.
        let notes = input_notes::of_unused_flags(&variant.load_options, &plan);
        let in_header = first_notes.get_or_insert_with(|| notes.clone());
        for note in notes.iter().filter(|note| !in_header.contains(note)) {
            terminal::note(&format!("note    {note}"));
        }
    }

    let first = args.pairs.map_or(PAIRS_FIRST, usize::from);
    let time = units::about(seconds * first as f64);
    let more = match args.pairs {
        Some(_) => String::new(),
        None => format!("; more while undecided, {}", pair_budget::limit_words()),
    };
    terminal::note(&format!("time    about {time}: {first} × each, A B B A …{more}"));
    terminal::note(&format!("live    {}, updated between runs", out.join("index.html").display()));
    Ok(())
}

/// Compares the runs of all variants, prints the result and writes it to `out`. Only a sweep can have `failures`.
fn judge(
    args: &CompareArgs,
    sets: &[RunSet],
    failures: &[(String, anyhow::Error)],
    out: &Path,
) -> anyhow::Result<u8> {
    let options = args.options();
    let publish =
        |name: &str, json: String, table: String, html: &dyn Fn(&Path) -> String| -> anyhow::Result<()> {
            let write = |file: &Path, text: String| {
                std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
            };
            // Write the JSON first, because the HTML page links to it.
            write(&out.join(name), format!("{json}\n"))?;
            experiment::write_page(out, html(out))?;
            if let Some(file) = &args.html {
                write(file, html(file.parent().unwrap_or(Path::new(""))))?;
            }

            if args.bench.json {
                println!("{json}");
            } else if args.markdown {
                println!("{}", table.trim_end());
                terminal::note(&format!("report  {}", out.join("index.html").display()));
            } else {
                print!("{table}");
                sets.iter().for_each(experiment::print_limit);
                println!("report  {}", out.join("index.html").display());
            }
            Ok(())
        };

    let Some(Variation { name: parameter, .. }) = &args.vary else {
        let (a, b) = (&sets[0], &sets[1]);
        let document = compare::compare_sets(a, b, options)?;
        let json = serde_json::to_string_pretty(&document)?;
        let table = if args.markdown {
            paired::markdown(&document)
        } else {
            paired::terminal(&document, Screen::output())
        };
        publish("comparison.json", json, table, &|here: &Path| page::comparison(&document, a, b, here))?;
        return Ok(document.exit_code());
    };

    let sources: Vec<Source> = sets.iter().cloned().map(Source::from).collect();
    let mut document = compare::compare_sources(&sources, &options)?;
    // The variants differ on purpose.
    document.warnings.clear();
    let code = sweep_exit_code(sets, failures);
    (document.parameter, document.exit_code) = (Some(parameter.clone()), Some(code));
    let failed = failures
        .iter()
        .map(|(value, error)| FailedValue { value: value.clone(), error: exit::sentence(error) });
    document.failures = failed.collect();

    let (json, notice) =
        (serde_json::to_string_pretty(&document)?, FailedValue::notice(parameter, &document.failures));
    let table = if args.markdown {
        overlay::render(&document, &sources, TextFormat::Markdown)
    } else {
        Screen::output().shown(&overlay::render(&document, &sources, TextFormat::Plain))
    };
    publish("sweep.json", json, table, &|here: &Path| {
        let banner = page::Banner::for_failures(parameter, &document.failures);
        let verdicts: Vec<_> = document.sources.iter().map(|entry| entry.verdict.clone()).collect();
        page::sweep_by(&document.metrics, parameter, sets, &verdicts, here, &banner)
    })?;

    if !notice.is_empty() {
        terminal::note(&format!("ringlog: {notice}"));
    }
    for set in sets {
        let value = set.label.as_deref().unwrap_or_default();
        match set.slos_verdict() {
            LimitVerdict::Met => {}
            LimitVerdict::Open => {
                eprintln!("ringlog: noise leaves an SLO undecided for the value {value}")
            }
            LimitVerdict::Unmet => eprintln!("ringlog: the value {value} violated an SLO"),
        }
    }
    Ok(code)
}

/// A slower value is the result of a sweep, so only a failed value or an SLO fails it. A failed data check comes first.
fn sweep_exit_code(sets: &[RunSet], failures: &[(String, anyhow::Error)]) -> u8 {
    let failed = failures
        .iter()
        .map(|(_, error)| exit_code::of_error(error))
        .min_by_key(|code| *code != exit::DATA_CHECK);
    failed
        .or_else(|| sets.iter().map(RunSet::slos_verdict).max().map(report::judge::LimitVerdict::exit_code))
        .unwrap_or(0)
}
