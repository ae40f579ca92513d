//! The order of things: settle, check the disk, start the broker, drive, check, report, clean up.

use anyhow::Context;

use super::BenchArgs;
use super::replication::SingleReplicaBaseline;
use super::run_floors::RunFloors;
use super::session::BenchSession;
use crate::exit;
use crate::exit::sentence;
use crate::load::Outcome;
use crate::report::json::RunReport;
use crate::report::{print_summary, validity};

/// Runs a bench; returns its exit code.
///
/// # Errors
/// Whatever kept the load from starting, or the report from being written.
pub fn run(args: &BenchArgs) -> anyhow::Result<u8> {
    let mut session = BenchSession::open(args)?;
    let settled = session.settle(&args.knobs, None)?;
    let around = RunFloors::before(args, &settled.plan)?;
    session.start(&settled)?;
    session.header(&settled);
    let out = session.out().to_path_buf();
    let run_id = session.run_id().to_string();
    let mut turns = SingleReplicaBaseline::beside(&settled, &args.knobs);
    turns.as_mut().map_or(Ok(()), |turns| turns.take(&mut session))?;
    let measured = session.measure(settled, run_id);
    let measured = measured.and_then(|(mut run, outcome)| {
        around.after(args, &mut run.document)?;
        if let Some(turns) = &mut turns {
            let goes_on = run.document.failover.is_none() && !run.document.partial;
            // The run is worth its report without the last turn too.
            if goes_on && let Err(e) = turns.take(&mut session) {
                eprintln!("ringlog: the second baseline run with one replica failed: {}", sentence(&e));
            }
            turns.compare(&mut run);
        }
        Ok((run, outcome))
    });
    let stopped = session.stop();
    let (run, outcome) = measured?;
    run.write(&out).with_context(|| format!("cannot write the report to {}", out.display()))?;
    if args.json {
        println!("{}", serde_json::to_string_pretty(&run.document)?);
    } else {
        print_summary(&run);
        println!("report  {}", out.join("index.html").display());
    }
    let mut code = exit_code(&run.document, &outcome);
    if let Some(dir) = turns.and_then(|turns| turns.broken) {
        eprintln!("ringlog: the data check failed with one replica; see {dir}");
        code = exit::DATA_CHECK;
    }
    match stopped {
        // The run has something worse to say already.
        Err(e) if code != 0 => eprintln!("ringlog: cleanup failed after the run: {}", sentence(&e)),
        stopped => stopped.context("cleanup failed after the run")?,
    }
    Ok(code)
}

/// What a finished run exits with. Broken data outranks everything, a broken connection a late generator, and that a broken
/// limit, of which it may be the cause. A broker that could not keep up breaks its limits by itself.
pub(super) fn exit_code(report: &RunReport, outcome: &Outcome) -> u8 {
    let verdict = report.verdict.exit_code();
    let broken = report.slo.iter().any(|slo| !slo.held);
    match &outcome.failure {
        _ if verdict == exit::DATA_CHECK => verdict,
        Some(failure) => exit::of_load(failure),
        None if outcome.interrupted => exit::INTERRUPTED,
        None if broken && !validity::is_late(report.validity.late_share) => exit::SLO,
        None => verdict,
    }
}
