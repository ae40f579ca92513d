//! A single benchmark, in five steps: resolve, deploy, load while observing, judge and render.

use std::path::Path;

use anyhow::Context;
use load::Outcome;
use render::summary::print_summary;
use report::Run;
use report::assess::judgement::RunProblem;
use report::run::document::RunReport;
use text::exit::{self, sentence};

use super::replication::SingleReplicaBaseline;
use super::resolve::ResolvedLoad;
use super::run_floors::RunFloors;
use super::session::BenchSession;
use super::{BenchArgs, experiment, measurement, slo};
use crate::exit_code;

/// Runs a benchmark and returns its exit code.
///
/// # Errors
/// The load could not start, or the report could not be written.
pub fn run(args: &BenchArgs) -> anyhow::Result<u8> {
    // 1. Resolve the options into a load.
    experiment::check_options_apply(args, &[args])?;
    let mut session = BenchSession::open(args)?;
    let load = session.resolve_load(&args.load_options, None)?;

    // 2. Deploy the brokers, after measuring the limits of the machine while it is still idle.
    let floors = RunFloors::before(args, &load.plan, &session.broker_cpus(&load))?;
    experiment::saved::move_earlier(session.out(), std::iter::empty())?;
    session.start(&load)?;
    session.header(&load);

    // 3. Run the load while observing the cluster.
    let mut baseline = SingleReplicaBaseline::beside(&load, &args.load_options);
    let measured = measure(args, &mut session, &load, floors, baseline.as_mut());
    let stopped = session.stop();
    let (mut run, outcome) = measured?;

    // 4. Judge the run. The SLOs may refer to the floors and the baseline, which the saved report still lacks.
    run.document.slo = slo::judge(&load.slos, &run, &outcome);
    let mut code = exit_code(&run.document, &outcome);

    // 5. Render the results.
    let out = session.out();
    if args.floors.is_some() || baseline.is_some() {
        render::save::run(&run, out)
            .with_context(|| format!("cannot write the report to {}", out.display()))?;
    }
    print(args, &run, out)?;

    if let Some(dir) = baseline.and_then(|baseline| baseline.broken) {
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

/// Measures `load` between the two halves of its `baseline`, and adds the floors. A first report is saved at once.
fn measure(
    args: &BenchArgs,
    session: &mut BenchSession,
    load: &ResolvedLoad,
    floors: RunFloors,
    mut baseline: Option<&mut SingleReplicaBaseline>,
) -> anyhow::Result<(Run, Outcome)> {
    if let Some(baseline) = &mut baseline {
        baseline.take(session)?;
    }

    measurement::print_live_page(args, session.out());
    let (mut run, outcome) = session.measure(&args.load_options, load.clone(), None)?;
    floors.after(args, &mut run.document)?;

    if let Some(baseline) = baseline {
        let goes_on = run.document.failover.is_none() && !run.document.partial;
        // The report is still useful without the second half.
        if goes_on && let Err(e) = baseline.take(session) {
            eprintln!("ringlog: the second baseline run with one replica failed: {}", sentence(&e));
        }
        baseline.compare(&mut run);
    }
    Ok((run, outcome))
}

fn print(args: &BenchArgs, run: &Run, out: &Path) -> anyhow::Result<()> {
    if args.json {
        println!("{}", serde_json::to_string_pretty(&run.document)?);
    } else {
        print_summary(run);
        println!("report  {}", out.join("index.html").display());
    }
    Ok(())
}

/// Returns the exit code of a finished run: that of its judgement, refined by what the report does not record.
pub(super) fn exit_code(report: &RunReport, outcome: &Outcome) -> u8 {
    let judgement = report.judgement();
    match (judgement.exit_code, &outcome.failure) {
        (exit::DATA_CHECK, _) => exit::DATA_CHECK,
        (_, Some(failure)) => exit_code::of_load(failure),
        _ if outcome.interrupted => exit::INTERRUPTED,
        // A single worker ignores SLOs that it cannot measure alone. `report merge` evaluates them later.
        (exit::SLO, _) if !outcome.all_slices && !judgement.has(RunProblem::SloViolated) => {
            report.verdict.exit_code()
        }
        (code, _) => code,
    }
}
