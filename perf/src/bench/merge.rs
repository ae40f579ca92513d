//! `ringlog report merge`: joins the results of workers into one report.

use std::path::PathBuf;

use anyhow::Context;
use load::Outcome;
use render::summary::print_summary;
use report::broker::attribution::Attribution;
use report::run::document::RunReport;
use report::{Run, folder};
use text::calendar;
use text::exit::{self, UsageError};

use super::assemble;
use super::distributed::results::{self, WorkerFile};
use super::experiment::saved;
use super::load_options::LoadOptions;
use super::resolve::resolve_load;
use super::run::exit_code;

/// Arguments of `ringlog report merge`.
#[derive(clap::Args, Clone, Debug)]
pub struct MergeArgs {
    /// Output directories of `ringlog bench --worker`, their parent directory, or worker.json files
    #[arg(value_name = "PATH", required = true)]
    paths: Vec<PathBuf>,
    /// Report directory [default: ringlog-runs/DATE-ID, or perf/runs/DATE-ID in a checkout]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Print report.json instead of the table
    #[arg(long)]
    json: bool,
}

/// Writes the merged report, and returns the exit code that `ringlog bench --hosts` would.
///
/// # Errors
/// The results are unreadable or do not form one run, or the report cannot be written.
pub fn run(args: &MergeArgs) -> anyhow::Result<u8> {
    let (run, outcome) = results::read_all(&args.paths).and_then(merge).map_err(UsageError::because)?;
    // The name comes from the local clock, so that nothing in the input files can choose a path.
    let name = calendar::run_id(load::clock::wall_ms().cast_unsigned(), "merged");
    let out = folder::create(args.out.as_deref(), &name)?;
    let _lock = folder::lock(&out)?;

    // A worker's result is an input, which a repeated merge needs in the same place.
    let mut earlier = saved::earlier_files(&out, std::iter::empty())?;
    earlier.retain(|file| !file.ends_with(results::FILE_NAME));
    folder::move_aside(&out, &earlier)?;

    render::save::run(&run, &out).with_context(|| format!("cannot write the report to {}", out.display()))?;
    if args.json {
        println!("{}", serde_json::to_string_pretty(&run.document)?);
    } else {
        print_summary(&run);
        println!("report  {}", out.join("index.html").display());
    }
    let code = exit_code(&run.document, &outcome);
    Ok(if code == exit::DATA_CHECK || outcome.missing_workers.is_empty() { code } else { exit::CONNECTION })
}

fn merge(files: Vec<WorkerFile>) -> anyhow::Result<(Run, Outcome)> {
    // Base the report on a worker that finished, because such a worker observed the cluster for the whole run.
    let best = files.iter().min_by_key(|file| (!file.result.finished, file.report.remote.is_none()));
    let best =
        best.context("found no worker.json; pass the --out directories of `ringlog bench --worker`")?;
    let resolved_load = resolve_load(&best.load.options()?, &LoadOptions::default(), String::new());
    let attribution = Attribution::merged(files.iter().filter_map(|file| file.report.attribution.as_ref()));
    let base = RunReport { run_id: best.run_id.clone(), attribution, ..best.report.clone() };
    let (summaries, slices): (Vec<_>, Vec<_>) =
        files.into_iter().map(|file| (file.summary, file.result)).unzip();
    let outcome = load::merge(slices)?;
    let mut run = assemble::measured(base, &resolved_load.plan, &outcome);
    results::annotate(&mut run.document, &summaries, outcome.result.slice.count);
    Ok((assemble::judged(run, &outcome, &resolved_load.slos), outcome))
}
