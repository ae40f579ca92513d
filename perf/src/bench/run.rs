//! A single benchmark: resolve the options, start the broker, run the load, report and clean up.

use anyhow::Context;
use load::Outcome;

use super::replication::SingleReplicaBaseline;
use super::run_floors::RunFloors;
use super::session::BenchSession;
use super::{BenchArgs, faults, first_run, slo};
use crate::exit;
use crate::exit::sentence;
use crate::report::json::RunReport;
use crate::report::judgement::RunProblem;
use crate::report::print_summary;

/// Runs a benchmark and returns its exit code.
///
/// # Errors
/// The load could not start, or the report could not be written.
pub fn run(args: &BenchArgs) -> anyhow::Result<u8> {
    run_and_conclude(args, |_, code| code)
}

/// Runs `ringlog` without arguments: the default benchmark, except that CPU steal time is only a warning.
///
/// # Errors
/// As for [`run`].
pub fn run_default() -> anyhow::Result<u8> {
    run_and_conclude(&super::Bench::parse(["bench"])?.args, first_run::exit_code)
}

/// Runs a benchmark. `conclude` turns the report and its exit code into the final exit code.
fn run_and_conclude(args: &BenchArgs, conclude: fn(&RunReport, u8) -> u8) -> anyhow::Result<u8> {
    super::experiment::check_options_apply(args, &[args])?;
    let mut session = BenchSession::open(args)?;
    let settled = session.settle(&args.knobs, None)?;
    faults::check(&args.commands, &settled.plan, &settled.slos)?;
    let around = RunFloors::before(args, &settled.plan, &session.broker_cpus(&settled))?;

    super::experiment::saved::move_earlier(session.out(), std::iter::empty())?;
    session.start(&settled)?;
    session.header(&settled);
    let out = session.out().to_path_buf();
    // Skip the single-replica baseline if `--at` injects faults, because their effect would be reported as a cost of
    // replication.
    let mut turns = SingleReplicaBaseline::beside(&settled, &args.knobs).filter(|_| args.commands.is_empty());
    turns.as_mut().map_or(Ok(()), |turns| turns.take(&mut session))?;
    let slos = settled.slos.clone();
    super::measurement::print_live_page(args, &out);
    let measured = session.measure(&args.knobs, settled, None);
    let measured = measured.and_then(|(mut run, outcome)| {
        around.after(args, &mut run.document)?;
        if let Some(turns) = &mut turns {
            let goes_on = run.document.failover.is_none() && !run.document.partial;
            // The report is still useful without the second baseline.
            if goes_on && let Err(e) = turns.take(&mut session) {
                eprintln!("ringlog: the second baseline run with one replica failed: {}", sentence(&e));
            }
            turns.compare(&mut run);
        }
        // Evaluate the SLOs again, because they may refer to metrics that were just added to the report.
        run.document.slo = slo::judge(&slos, &run, &outcome);
        Ok((run, outcome))
    });
    let stopped = session.stop();
    let (run, outcome) = measured?;
    if args.floors.is_some() || turns.is_some() {
        render::save::run(&run, &out)
            .with_context(|| format!("cannot write the report to {}", out.display()))?;
    }
    let mut code = conclude(&run.document, exit_code(&run.document, &outcome));
    if args.json {
        println!("{}", serde_json::to_string_pretty(&run.document)?);
    } else {
        print_summary(&run);
        println!("report  {}", out.join("index.html").display());
    }
    if let Some(dir) = turns.and_then(|turns| turns.broken) {
        eprintln!("ringlog: the data check failed with one replica; see {dir}");
        code = exit::DATA_CHECK;
    }
    match stopped {
        // The run's own failure takes precedence.
        Err(e) if code != 0 => eprintln!("ringlog: cleanup failed after the run: {}", sentence(&e)),
        stopped => stopped.context("cleanup failed after the run")?,
    }
    Ok(code)
}

/// Returns the exit code of a finished run: that of its judgement, refined by what the report does not record.
pub(super) fn exit_code(report: &RunReport, outcome: &Outcome) -> u8 {
    let judgement = report.judgement();
    match (judgement.exit_code, &outcome.failure) {
        (exit::DATA_CHECK, _) => exit::DATA_CHECK,
        (_, Some(failure)) => exit::of_load(failure),
        _ if outcome.interrupted => exit::INTERRUPTED,
        // A single worker ignores SLOs that it cannot measure alone. `report merge` evaluates them later.
        (exit::SLO, _) if !outcome.all_slices && !judgement.has(RunProblem::SloViolated) => {
            report.verdict.exit_code()
        }
        (code, _) => code,
    }
}
