//! Runs `bench versus`: plans the comparison, prepares the hosts, and then measures and saves each run.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::AtomicBool;

use anyhow::Context;
use deploy::topology::parse_cpus;
use load::floors::cores::Cores;
use load::plan::{Pace, Plan};
use render::compare::versus;
use report::folder;
use report::host::machine;
use report::judge::LimitVerdict;
use report::versus::document::{Side, VersusReport};
use text::exit;
use text::shell::quoted;
use text::stop::check_interrupt;
use text::{calendar, units};

use super::args::{VersusArgs, texts};
use super::comparison::ComparisonPlan;
use super::estimate::TimeEstimator;
use super::measure::VersusExperiment;
use super::outcome::FAILED;
use super::results::{ComparisonResults, now_unix_ms};
use super::schedule::{self, ScheduledRun};
use super::suite::Kind;
use super::variants::BrokerHosts;
use super::workload_rows;
use crate::bench::{BrokerSettingChecks, builtin, experiment, generator_ceiling};

/// Runs a comparison and returns its exit code.
///
/// # Errors
/// If the comparison cannot start or a broker cannot run. Runs that have already finished are kept.
pub fn run(args: &VersusArgs, known: BrokerSettingChecks) -> anyhow::Result<u8> {
    let plan = ComparisonPlan::read(args.clone(), &builtin::lab(args.lab.as_ref())?, known.is_of_topics)?;
    std::fs::create_dir_all(&args.data).with_context(|| format!("cannot create {}", args.data.display()))?;
    let machine = machine::fingerprint(&args.data);
    let run_id = calendar::run_id(now_unix_ms(), &machine.hardware_id);
    let out = folder::create(args.out.as_deref(), &format!("versus-{}-{run_id}", args.peer))?;
    let _lock = folder::lock(&out)?;
    let mut results = ComparisonResults::open(&plan, &out, machine)?;
    if experiment::saved::has_results(&out) {
        experiment::saved::move_earlier(&out, std::iter::empty())?;
    }

    let runs = remaining(&plan, &results);
    announce(&plan, &results.report, &runs, &out);
    let is_pending = |name: &str| runs.iter().flat_map(|run| &run.rows).any(|(it, _)| it.row.name == name);
    results.report.rows.iter().filter(|row| !is_pending(&row.name)).for_each(versus::print);
    let stop = text::stop::on_signal_or_hangup()?;
    let measured = if runs.is_empty() { Ok(()) } else { measure(&plan, &mut results, &out, &stop) };
    let measured = measured.and_then(|()| results.save(&render::page::Banner::None));
    if out.join("versus.json").exists() {
        println!("report  {}", out.join("index.html").display());
        println!("table   {}", out.join("table.md").display());
    }
    if measured.is_err() && check_interrupt(&stop).is_err() {
        eprintln!("note    to resume, repeat the command with --out {}", quoted(&out.to_string_lossy()));
    }
    // An interruption makes other steps fail too, but it is the cause.
    let measured = measured.or_else(|error| check_interrupt(&stop).and(Err(error)));
    if let Err(error) = &measured
        && out.join("versus.json").exists()
    {
        // The error is the cause to report, even if the page cannot be written.
        let page = render::page::versus(&results.report, &out, &experiment::unfinished_banner(error));
        let _ = experiment::write_page(&out, page);
    }

    measured?;
    Ok(exit_code(&results.report))
}

fn remaining<'a>(plan: &'a ComparisonPlan, results: &ComparisonResults<'_>) -> Vec<ScheduledRun<'a>> {
    schedule::runs(plan, |row, pair, side| results.is_done(row, pair, side))
}

fn announce(plan: &ComparisonPlan, earlier: &VersusReport, runs: &[ScheduledRun<'_>], out: &Path) {
    let theirs = plan.systems[&Side::Theirs].title();
    let (pairs, limit) = plan.args.pairs().into_inner();
    let more = if limit > pairs { format!(", and up to {limit} while undecided") } else { String::new() };
    eprintln!("versus  {theirs} · {pairs} × each row{more} · into {}", out.display());
    eprintln!("rows    {}", texts(plan.rows.iter().map(|resolved| &resolved.row.name)).join(", "));
    let setups: BTreeSet<String> =
        plan.rows.iter().map(|row| workload_rows::setup(row, &plan.args)).collect();
    eprintln!("setup   {}", texts(setups).join("; "));
    plan.notes().iter().for_each(|note| eprintln!("note    {note}"));
    let slots = earlier.rows.iter().flat_map(|row| row.slots.iter().chain(&row.unpinned));
    let kept = slots.map(|slot| &slot.folder).collect::<BTreeSet<_>>().len();
    if kept > 0 {
        eprintln!("kept    {kept} of {} runs", kept + runs.len());
    }
    if !runs.is_empty() {
        let time = units::about(TimeEstimator::default().seconds(runs, &plan.systems, false));
        eprintln!("time    about {time}, or longer if the warm-up or the disk is slow");
    }
}

fn measure<'a>(
    plan: &ComparisonPlan,
    results: &mut ComparisonResults<'a>,
    out: &Path,
    stop: &AtomicBool,
) -> anyhow::Result<()> {
    let hosts = BrokerHosts::prepare(plan, stop)?;
    results.set_hosts(hosts.documents(plan))?;
    let mut runs = remaining(plan, results);
    let mut experiment = VersusExperiment::open(plan, &hosts, &runs, out, stop)?;
    let ceilings = generator_ceilings(plan, results, stop)?;

    let finished = Cell::new(0);
    let mut estimator = TimeEstimator::default();

    let run_next = |results: &mut ComparisonResults<'a>| {
        let Some(on_cluster) = runs.chunk_by(ScheduledRun::shares_cluster).next() else { return Ok(false) };
        let run = &on_cluster[0];
        let is_started = experiment.is_started(run);
        eprintln!(
            "run     {} of {}, about {} left: {}, {} {}",
            finished.get() + 1,
            finished.get() + runs.len(),
            units::about(estimator.seconds(&runs, &plan.systems, is_started)),
            run.folder(),
            run.load.document.broker,
            run.load.document.mode
        );

        let outcome = experiment.measure(on_cluster)?;
        estimator.record(run.load, &plan.systems, &outcome.time, !is_started);
        results.set_brokers(&experiment.brokers);
        results.add(run, &outcome, &ceilings);

        let next = remaining(plan, results);
        print_finished_rows(run, &next, results);
        runs = next;
        finished.set(finished.get() + 1);
        Ok(true)
    };
    let measured = experiment::run_all(results, run_next, |results, banner| {
        if finished.get() > 0 { results.save(banner) } else { Ok(()) }
    });

    // The results are complete even if a topic remains on an existing cluster.
    if let Err(error) = experiment.stop() {
        eprintln!("ringlog: {}", exit::sentence(&error));
    }
    measured
}

fn print_finished_rows(run: &ScheduledRun<'_>, next: &[ScheduledRun<'_>], results: &ComparisonResults<'_>) {
    let print = if run.is_pinned() { versus::print } else { versus::print_unpinned };
    let pending =
        || next.iter().filter(|next| next.is_pinned() == run.is_pinned()).flat_map(|next| &next.rows);
    let rows = run.rows.iter().filter_map(|(resolved, _)| results.row(&resolved.row.name));
    rows.filter(|row| pending().all(|(resolved, _)| resolved.row.name != row.name)).for_each(print);
}

/// Measures the local load generator's maximum in MB/s against a null broker, for each new row. A fixed rate from
/// `--workload` or `--suite` is skipped, because the run's own send delay shows whether the generator kept up.
fn generator_ceilings(
    plan: &ComparisonPlan,
    results: &ComparisonResults<'_>,
    stop: &AtomicBool,
) -> anyhow::Result<BTreeMap<String, f64>> {
    let (mut by_row, mut by_load) = (BTreeMap::new(), BTreeMap::new());
    for resolved in
        plan.rows.iter().filter(|it| plan.args.is_all_local() && results.row(&it.row.name).is_none())
    {
        let load = &resolved.ours;
        let has_fixed_rate = load.plan.mode.produces() && matches!(load.plan.pace, Pace::Open { .. });
        // The null broker has no TLS, and a plaintext maximum would be too high.
        if (has_fixed_rate && !plan.args.uses_lab_rows())
            || resolved.row.kind != Kind::Load
            || !load.warm
            || load.cluster.tls
            || load.run.share_of_limit
        {
            continue;
        }

        // Rows that differ only in their topic settings have the same maximum.
        let cpus = Vec::from_iter(plan.args.generator_core());
        let on_null = Plan { cpus, topic_configs: Vec::new(), replication: -1, ..load.plan.clone() };
        let key = format!("{on_null:?}");
        if !by_load.contains_key(&key) {
            check_interrupt(stop)?;
            let server = parse_cpus(&plan.args.broker_cores()).first().copied();
            by_load
                .insert(key.clone(), generator_ceiling(&on_null, Cores { server, client: on_null.core() })?);
        }
        by_row.insert(resolved.row.name.clone(), by_load[&key]);
    }
    Ok(by_row)
}

pub(super) fn exit_code(report: &VersusReport) -> u8 {
    let slots = || report.rows.iter().flat_map(|row| row.slots.iter().chain(&row.unpinned));
    let lossy: Vec<&str> = slots().filter(|slot| slot.failed_check()).map(|slot| &*slot.folder).collect();
    if !lossy.is_empty() {
        eprintln!("ringlog: the data check failed in {}", lossy.join(", "));
        return exit::DATA_CHECK;
    }
    let failed = slots().filter(|slot| slot.verdict == FAILED).count();
    if failed > 0 {
        eprintln!("ringlog: {failed} runs produced no report; see their notes in versus.json");
        return exit::FAILED;
    }

    let mut worst = LimitVerdict::Met;
    for row in &report.rows {
        let ours = row.slots.iter().filter(|slot| slot.side == Side::Ours);
        let verdict = LimitVerdict::of_runs(ours.map(|slot| slot.conditions.slos_verdict()));
        match verdict {
            LimitVerdict::Met => {}
            LimitVerdict::Open => {
                eprintln!("ringlog: noise leaves an SLO undecided in row {}", row.name)
            }
            LimitVerdict::Unmet => eprintln!("ringlog: Ringlog violated an SLO in row {}", row.name),
        }
        worst = worst.max(verdict);
    }
    worst.exit_code()
}
