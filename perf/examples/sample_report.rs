//! Writes each kind of benchmark report from synthetic data: runs for each question, a noisy run, comparisons, a trend, a
//! sweep, a capacity search and a `versus` comparison.
//!
//! Usage: `cargo run -p perf --example sample_report -- DIR [--one-run]`. The flag writes only the valid run.

use std::path::{Path, PathBuf};

use render::page;
use report::compare::capacity::CapacityDocument;
use report::compare::import::{self, InputArgument, TimeUnit};
use report::compare::trend::entry::HistoryEntry;
use report::compare::trend::history::RunHistory;
use report::compare::trend::series::{TrendDocument, TrendOptions};
use report::compare::{self, CompareOptions, runs};
use report::run::cause::InvalidCause;
use report::run::data::Arrivals;
use report::{Run, sample};

/// Milliseconds between the starts of consecutive runs.
const STEP_MS: u64 = 40_000;

fn main() -> anyhow::Result<()> {
    let dir = PathBuf::from(std::env::args().nth(1).unwrap_or_else(|| "sample-report".to_string()));
    let run = sample_run(7, 1.0);
    render::save::run(&run, &dir)?;
    render::summary::print_summary(&run);
    // The report page links to this file.
    std::fs::write(dir.join("perf.data"), "")?;
    println!("report  {}", dir.join("index.html").display());
    if std::env::args().any(|argument| argument == "--one-run") {
        return Ok(());
    }

    for pair in 0..5_u64 {
        for (side, slowness, position) in [("a", 1.0, 2 * pair), ("b", 0.9, 2 * pair + 1)] {
            let unrest = 1.0 + 0.01 * (position * 7 % 5) as f64;
            let mut run = sample_run(100 + position, slowness * unrest);
            run.document.started_unix_ms += position * STEP_MS;
            run.document.run_id = format!("{side}-{pair}");
            render::save::run(&run, &dir.join(side).join(&run.document.run_id))?;
        }
    }
    let (a, b) = (runs::read(&dir.join("a"))?, runs::read(&dir.join("b"))?);
    let command_line = "ringlog report compare a b".to_string();
    let options = CompareOptions { command_line, ..CompareOptions::default() };
    let document = compare::compare_sets(&a, &b, options)?;
    let file = dir.join("comparison.html");
    std::fs::write(dir.join("comparison.json"), serde_json::to_string_pretty(&document)?)?;
    std::fs::write(&file, page::comparison(&document, &a, &b, &dir))?;
    println!("compare {}", file.display());

    let mut distributed = report::sample::distributed::run(7);
    distributed.document.profile = None;
    render::save::run(&distributed, &dir.join("distributed"))?;
    write_other_questions(&dir, &run)?;
    write_overlay(&dir)?;
    write_sweep(&dir)?;
    write_trend(&dir, &run)?;

    let Run { mut document, latency, intervals } = run.clone();
    document.validity.steal_share = Some(0.06);
    document.validity.add(InvalidCause::Steal, "6.0 % of CPU time was taken by the hypervisor (steal)");
    document.profile = None;
    let noisy = Run { document, latency, intervals }.with_derived_fields();
    render::save::run(&noisy, &dir.join("noisy"))?;
    render::summary::print_summary(&noisy);

    write_capacity(&dir)?;

    let versus = dir.join("versus");
    let document =
        render::sample::write_versus(&versus, |position, slowness| sample_run(200 + position, slowness))?;
    std::fs::write(versus.join("versus.json"), serde_json::to_string_pretty(&document)?)?;
    std::fs::write(versus.join("index.html"), page::versus(&document, &versus, &page::Banner::None))?;
    println!("versus  {}", versus.join("index.html").display());
    write_index(&dir)
}

/// Returns a run without faults, whose latencies are multiplied by `slowness`.
fn sample_run(seed: u64, slowness: f64) -> Run {
    let mut run = sample::slowed(seed, slowness);
    run.document.failover = None;
    run.with_derived_fields()
}

/// Writes a closed loop, a drain and a failover, each of which opens with another answer than `run`.
fn write_other_questions(dir: &Path, run: &Run) -> anyhow::Result<()> {
    let mut closed_loop = run.clone();
    closed_loop.document.load.arrivals = Arrivals::Closed { depth: 5 };

    let runs = [
        ("closed-loop", closed_loop),
        ("drain", sample::with_drain(run.clone())),
        ("failover", sample::run(7)),
    ];
    for (name, mut run) in runs {
        run.document.profile = None;
        render::save::run(&run.with_derived_fields(), &dir.join(name))?;
    }
    Ok(())
}

/// Writes an index page that lists one report of each kind, and an unreadable report whose name needs escaping.
fn write_index(dir: &Path) -> anyhow::Result<()> {
    let runs = dir.canonicalize()?.join("runs");
    let (broken, pairs) = (runs.join("50% <full> #2"), runs.join("pairs"));
    [&broken, &pairs].into_iter().try_for_each(std::fs::create_dir_all)?;
    std::fs::write(broken.join("report.json"), "{")?;
    for (from, up, names) in [
        (&runs, "..", &["curve", "distributed", "noisy", "versus"][..]),
        (&pairs, "../..", &["a", "b", "comparison.json"][..]),
    ] {
        for name in names.iter().filter(|name| !from.join(name).exists()) {
            std::os::unix::fs::symlink(Path::new(up).join(name), from.join(name))?;
        }
    }
    let index = report::index::RunIndex::read(&runs)?;
    std::fs::write(runs.join("index.json"), serde_json::to_string_pretty(&index)?)?;
    std::fs::write(runs.join("index.html"), page::index(&index, &runs))?;
    println!("index   {}", runs.join("index.html").display());
    Ok(())
}

/// Writes the sample reports of a capacity search and two load curves, and the page that compares them.
fn write_capacity(dir: &Path) -> anyhow::Result<()> {
    let command_line = "ringlog report compare curve small-disks large-disks".to_string();
    let document = CapacityDocument::read(&render::sample::write_systems(dir)?, command_line)?;
    std::fs::write(dir.join("capacity.json"), serde_json::to_string_pretty(&document)?)?;
    std::fs::write(dir.join("capacity.html"), page::capacity(&document, dir))?;
    println!("curves  {}", dir.join("capacity.html").display());
    Ok(())
}

/// Writes a sweep over the partition count. The figures on its page have the keys of an overlay.
fn write_sweep(dir: &Path) -> anyhow::Result<()> {
    let mut sets = Vec::new();
    for (seed, partitions, slowness) in [(300, 10, 1.0), (301, 100, 1.3), (302, 1_000, 2.6)] {
        let (mut run, folder) = (sample_run(seed, slowness), dir.join(format!("sweep/{partitions}")));
        run.document.load.partitions = partitions;
        render::save::run(&run, &folder)?;
        sets.push(runs::RunSet { label: Some(format!("{partitions}")), ..runs::read(&folder)? });
    }
    std::fs::write(dir.join("sweep.html"), page::sweep("partitions", &sets, dir, &page::Banner::None))?;

    let sources: Vec<_> = sets.into_iter().map(compare::source::Source::from).collect();
    let document = compare::overlay::OverlayDocument::new(&sources, String::new());
    std::fs::write(dir.join("sweep.json"), serde_json::to_string_pretty(&document)?)?;
    println!("sweep   {}", dir.join("sweep.html").display());
    Ok(())
}

/// Writes an overlay report with enough inputs to use every colour.
fn write_overlay(dir: &Path) -> anyhow::Result<()> {
    let mut paths = [runs::folders(&dir.join("a"))?, runs::folders(&dir.join("b"))?].concat();
    for (name, text) in
        [("java.hlog", include_str!("data/java.hlog")), ("omb.json", include_str!("data/omb.json"))]
    {
        std::fs::write(dir.join(name), text)?;
        paths.push(dir.join(name));
    }
    let mut sources = Vec::new();
    for path in paths {
        sources.extend(import::read(&InputArgument::parse(&path)?, Some(TimeUnit::Us))?);
    }
    let command_line = "ringlog report compare a/* b/* java.hlog omb.json --hlog-unit us".to_string();
    let document =
        compare::compare_sources(&sources, &CompareOptions { command_line, ..CompareOptions::default() })?;
    std::fs::write(dir.join("overlay.json"), serde_json::to_string_pretty(&document)?)?;
    std::fs::write(dir.join("overlay.html"), page::overlay(&document, &sources, dir, &page::Banner::None))?;
    println!("overlay {}", dir.join("overlay.html").display());
    Ok(())
}

/// Writes a trend report for a month of nightly runs, with an improvement, a partial run and a regression.
fn write_trend(dir: &Path, run: &Run) -> anyhow::Result<()> {
    let nightly = |day: u64| {
        let mut report = run.document.clone();
        report.started_unix_ms += day * 86_400_000;
        report.partial = day == 22;
        report.labels.insert("commit".to_string(), format!("{:07x}", (day + 1) * 0x9e3_779b % 0x1000_0000));
        let level = match day {
            0..12 => 1.0,
            12..28 => 0.75,
            _ => 1.8,
        };
        for latency in report.produce.response_us.iter_mut().chain(&mut report.end_to_end_us) {
            latency.p99 = latency.p99.map(|us| (us * (level + 0.015 * (day * 7 % 5) as f64)).round());
        }
        HistoryEntry::of_runs(dir.join(format!("nightly-{day}")), None, &[(report, None)], &[])
    };
    let history = RunHistory { entries: (0..30).filter_map(nightly).collect(), ..RunHistory::default() };
    let document = TrendDocument::new(dir, &history, &TrendOptions::default());
    std::fs::write(dir.join("trend.json"), serde_json::to_string_pretty(&document)?)?;
    std::fs::write(dir.join("trend.html"), page::trend(&document, dir))?;
    println!("trend   {}", dir.join("trend.html").display());
    Ok(())
}
