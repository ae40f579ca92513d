//! Runs `bench versus`: plans the comparison, prepares the hosts, and then measures and saves each run.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::AtomicBool;

use anyhow::Context;
use load::plan::Pace;
use text::shell::quoted;

use super::args::{VersusArgs, texts};
use super::comparison::ComparisonPlan;
use super::document::{Side, VersusReport};
use super::estimate::TimeEstimator;
use super::harness::Harness;
use super::outcome::FAILED;
use super::results::{ComparisonResults, now_unix_ms};
use super::schedule::{self, ScheduledRun};
use super::suite::Kind;
use super::{flags, table, workload_rows};
use crate::bench::{Bench, BrokerSettingChecks, builtin, experiment, generator_ceiling};
use crate::exit;
use crate::judge::LimitVerdict;
use crate::report::{calendar, folder, machine, units};
use crate::stop::check_interrupt;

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
    results.report.rows.iter().filter(|row| !is_pending(&row.name)).for_each(table::print);
    let stop = crate::stop::on_signal_or_hangup()?;
    let measured = if runs.is_empty() { Ok(()) } else { measure(&plan, &mut results, &out, &stop) };
    let measured = measured.and_then(|()| results.save(false));
    if out.join("versus.json").exists() {
        println!("report  {}", out.join("index.html").display());
        println!("table   {}", out.join("table.md").display());
    }
    if measured.is_err() && check_interrupt(&stop).is_err() {
        eprintln!("note    to resume, repeat the command with --out {}", quoted(&out.to_string_lossy()));
    }
    // An interruption makes other steps fail too, but it is the cause.
    let measured = measured.or_else(|error| check_interrupt(&stop).and(Err(error)));
    measured.inspect_err(|error| experiment::mark_unfinished(&out, error))?;
    Ok(exit_code(&results.report))
}

fn remaining<'a>(plan: &'a ComparisonPlan, results: &ComparisonResults<'_>) -> Vec<ScheduledRun<'a>> {
    schedule::runs(plan, |row, pair, side| results.is_done(row, pair, side))
}

fn announce(plan: &ComparisonPlan, earlier: &VersusReport, runs: &[ScheduledRun<'_>], out: &Path) {
    let (theirs, pairs) = (plan.systems[&Side::Theirs].title(), plan.args.pairs);
    eprintln!("versus  {theirs} · {pairs} × each row · into {}", out.display());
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
    let mut harness = Harness::prepare(plan, out, stop)?;
    results.set_hosts(harness.hosts())?;
    let ceilings = generator_ceilings(plan, results, stop)?;
    let (mut runs, mut finished) = (remaining(plan, results), 0);
    let planned = runs.len();
    let (mut estimator, mut needs_new_cluster) = (TimeEstimator::default(), false);

    let run_next = |results: &mut ComparisonResults<'a>| {
        let Some(on_cluster) = runs.chunk_by(ScheduledRun::shares_cluster).next() else { return Ok(false) };
        // Stopping can take long, so it happens after the previous run was saved.
        if needs_new_cluster {
            harness.stop_cluster();
        }
        let (run, is_started) = (&on_cluster[0], harness.is_started());
        eprintln!(
            "run     {} of {}, about {} left: {}, {} {}",
            finished + 1,
            finished + runs.len(),
            units::about(estimator.seconds(&runs, &plan.systems, is_started)),
            run.folder(),
            run.load.document.broker,
            run.load.document.mode
        );
        let outcome = harness.measure(on_cluster)?;
        estimator.record(run.load, &plan.systems, &outcome.time, !is_started);
        results.set_brokers(&harness.brokers);
        results.add(run, &outcome, &ceilings);

        let next = remaining(plan, results);
        needs_new_cluster = !next.first().is_some_and(|next| run.shares_cluster(next));
        print_finished_rows(run, &next, results);
        (runs, finished) = (next, finished + 1);
        Ok(true)
    };
    experiment::run_all(results, run_next, |results, is_running| {
        if remaining(plan, results).len() < planned { results.save(is_running) } else { Ok(()) }
    })
}

fn print_finished_rows(run: &ScheduledRun<'_>, next: &[ScheduledRun<'_>], results: &ComparisonResults<'_>) {
    let print = if run.is_pinned() { table::print } else { table::print_unpinned };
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
            || load.tls
            || load.flags.iter().any(|flag| flag == "--share-of-limit")
        {
            continue;
        }
        let mut line = texts(["bench", "--brokers=127.0.0.1:0", "--broker-cores", &plan.args.broker_cores()]);
        line.push(format!("--workload={}", load.workload.display()));
        line.push(
            plan.args.generator_core().map_or("--unpinned".to_string(), |cpu| format!("--load-core={cpu}")),
        );
        line.extend(flags::without(&load.flags, &["topic-config", "replication-factor"]));
        if !by_load.contains_key(&line) {
            check_interrupt(stop)?;
            by_load.insert(line.clone(), generator_ceiling(&Bench::parse(&line)?.args)?);
        }
        by_row.insert(resolved.row.name.clone(), by_load[&line]);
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
                eprintln!("ringlog: row {} has no verdict on an SLO, which lies within its bounds", row.name)
            }
            LimitVerdict::Unmet => eprintln!("ringlog: Ringlog violated an SLO in row {}", row.name),
        }
        worst = worst.max(verdict);
    }
    worst.exit_code()
}
