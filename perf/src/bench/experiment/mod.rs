//! An experiment is a list of *variants*, which run in interleaved repeats on local brokers, SSH hosts or existing
//! clusters. `compare` has one variant for each side or value, and `curve` and `search` have a single one.
//!
//! `versus` has a variant for each cluster, and runs several loads on it; see `switching`. All are driven by [`run_all`].

pub(crate) mod saved;
mod switching;
mod variation;
pub(crate) mod warm_up;
mod warm_up_loads;

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use anyhow::{Context, bail, ensure};
use deploy::disk_idle::DiskIdleMonitor;
use load::Outcome;
use render::page::{self, Banner};
use report::compare::overlay::{OverlayDocument, source_id};
use report::compare::runs::{self, RunSet};
use report::compare::source::Source;
use report::run::document::RunReport;
use report::run::limit::LimitingPart;
use report::{Run, folder};
use text::exit::{self, RunFailed, UsageError};
use text::quantity::DurationArg;
use text::stop::{self, check_interrupt};
use text::{default_dirs, terminal, units};

use super::BenchArgs;
use super::load_options::LoadOptions;
use super::session::BenchSession;
use crate::exit_code;
pub(crate) use switching::VariantLoad;
pub use variation::Variation;
pub(crate) use variation::{Parameter, core_count, first_cpus};

/// The next run waits until dirty memory is below this size, the disk is idle and the previous run's space has been
/// freed.
pub(super) const DIRTY_MAX: u64 = 16 << 20;

/// After an update of the live page, the next one waits this many times as long as it took. An update reads every run,
/// so it would otherwise take longer than a short run.
const PAGE_PAUSE: u32 = 20;

/// The loop of every experiment. `run_next` chooses and measures a run, and returns whether to continue. `save`
/// writes the results, with the banner for their page, after each run and after a failure. The caller writes the final results.
pub(crate) fn run_all<S>(
    state: &mut S,
    mut run_next: impl FnMut(&mut S) -> anyhow::Result<bool>,
    mut save: impl FnMut(&mut S, &Banner) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    loop {
        let step = run_next(state).and_then(|has_more| save(state, &Banner::Running).map(|()| has_more));

        // A failed run is the cause to report, even if saving fails too.
        let has_more = step.inspect_err(|error| drop(save(state, &unfinished_banner(error))))?;
        if !has_more {
            return Ok(());
        }
    }
}

/// One configuration of the load and the brokers.
#[derive(Debug)]
pub(super) struct Variant {
    pub(super) label: String,
    pub(super) session: BenchSession,
    pub(super) load_options: LoadOptions,
    /// The directories of this experiment's runs. A reused `--out` may contain others.
    runs: Vec<PathBuf>,
    /// Why a sweep stopped running this variant.
    pub(super) failure: Option<anyhow::Error>,
}

/// The runs of one command.
#[derive(Debug)]
pub(crate) struct Experiment {
    pub(super) variants: Vec<Variant>,
    /// Present if every run gets new brokers and an idle disk.
    disk: Option<DiskIdleMonitor>,
    /// The number of runs so far, including those that failed without a report.
    attempts: usize,
    /// The variant whose brokers [`Experiment::switch_to`] has started.
    running: Option<usize>,
}

impl Experiment {
    /// Opens one or more labelled variants. With `quiet_max`, each run starts its own brokers, after waiting that long
    /// at most for an idle disk. Otherwise the caller starts the brokers once.
    pub(crate) fn open(
        loads: Vec<(String, BenchArgs)>,
        quiet_max: Option<DurationArg>,
    ) -> anyhow::Result<Experiment> {
        let shared = &loads[0].1;
        ensure!(
            shared.floors.is_none(),
            UsageError::new("--floors applies to a single run; use it with plain `ringlog bench`")
        );

        let mut disk = None;
        if let Some(max) = quiet_max {
            let data = default_dirs::split(&shared.data)[0];
            std::fs::create_dir_all(data).with_context(|| format!("cannot create {}", data.display()))?;
            disk = Some(DiskIdleMonitor::new(data, DIRTY_MAX, max.0));
        }

        let mut variants: Vec<Variant> = Vec::new();
        for (label, args) in loads {
            let load_options = args.load_options.clone();
            let session = match variants.first() {
                Some(first) => first.session.open_alternate(args)?,
                None => BenchSession::open(&args)?,
            };
            variants.push(Variant { label, session, load_options, runs: Vec::new(), failure: None });
        }
        Ok(Experiment { variants, disk, attempts: 0, running: None })
    }

    /// Runs the load of `load_options` on the brokers of variant `index`. Also returns the name of the run's directory.
    pub(super) fn measure(
        &mut self,
        index: usize,
        load_options: &LoadOptions,
    ) -> anyhow::Result<(String, Run, Outcome)> {
        self.attempts += 1;
        let (number, is_first) = (self.attempts, self.variants.iter().all(|variant| variant.runs.is_empty()));
        let Variant { session, runs, .. } = &mut self.variants[index];
        let resolved_load = session.resolve_load(load_options, Some(number))?;
        if let Some(disk) = &mut self.disk {
            let waited = disk.await_space();
            disk.wait(waited);
            session.start(&resolved_load)?;
            if is_first {
                session.header(&resolved_load);
            }
        }

        let name = format!("{number:02}");
        let measured = session.measure(load_options, resolved_load, Some(&name));
        let paused = if self.disk.is_some() { session.pause() } else { Ok(()) };
        let (run, outcome) = measured?;
        runs.push(session.out().join(&name));
        paused.context("cleanup failed after a run")?;
        Ok((name, run, outcome))
    }

    /// Runs the variants in interleaved repeats, and keeps the page in `out` current. After each repeat, `wants_more` gets
    /// their number so far. `planned` is their final number, if it is known.
    ///
    /// A sweep has a `parameter`. It skips the remaining runs of a value that fails.
    pub(super) fn repeat(
        &mut self,
        parameter: Option<&str>,
        planned: Option<usize>,
        out: &Path,
        mut wants_more: impl FnMut(&Self, usize) -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        saved::move_earlier(out, self.variants.iter().map(|variant| variant.session.out()))?;
        let stop = stop::on_signal_or_hangup()?;

        let count = self.variants.len();
        let mut repeats = 1;
        let mut order = 0..count;
        let run_next = |this: &mut Self| {
            let variants = interleaved((0..count).collect(), repeats);
            let index = order.by_ref().map(|at| variants[at]).find(|at| this.variants[*at].failure.is_none());

            if let Some(index) = index {
                match this.run_variant(index, planned.map(|repeats| repeats * count)) {
                    Err(error) if parameter.is_some() => this.give_up(index, error, &stop)?,
                    result => result?,
                }
            }
            if !order.is_empty() {
                return Ok(true);
            }

            let has_variants = this.variants.iter().any(|variant| variant.failure.is_none());
            let has_more = has_variants && wants_more(this, repeats as usize)?;
            repeats += 1;
            order = 0..count;
            Ok(has_more)
        };

        let mut next_page = Instant::now();
        let save = |this: &mut Self, banner: &Banner| {
            let began = Instant::now();
            if matches!(banner, Banner::Running) && began < next_page {
                return Ok(());
            }

            let sets = this.results()?;
            if !sets.is_empty() {
                write_page(out, page_of(parameter, &sets, out, banner))?;
            }
            next_page = Instant::now() + began.elapsed() * PAGE_PAUSE;
            Ok(())
        };
        run_all(self, run_next, save)
    }

    fn run_variant(&mut self, index: usize, planned: Option<usize>) -> anyhow::Result<()> {
        let load_options = self.variants[index].load_options.clone();
        let (name, run, outcome) = self.measure(index, &load_options)?;

        let id = if self.variants.len() > 1 { format!(" {}", source_id(index)) } else { String::new() };
        let of = planned.map(|runs| format!(" of {runs}")).unwrap_or_default();
        terminal::note(&format!("run {name}{of}{id}  {}", line(&run.document)));
        check_run(&run.document, outcome)
            .with_context(|| format!("run {name} ({})", self.variants[index].label))
    }

    /// Records the failure of a sweep's value. An interruption makes a run fail too, but it ends the sweep.
    fn give_up(&mut self, index: usize, error: anyhow::Error, stop: &AtomicBool) -> anyhow::Result<()> {
        check_interrupt(stop)?;

        let variant = &mut self.variants[index];
        let reason = exit::sentence(&error);
        terminal::note(&format!("failed  the value {} is skipped from now on: {reason}", variant.label));
        variant.failure = Some(error);
        Ok(())
    }

    /// Reads the runs of each variant that has any.
    pub(super) fn results(&self) -> anyhow::Result<Vec<RunSet>> {
        let read = |variant: &Variant| -> anyhow::Result<RunSet> {
            let set = runs::side_of(variant.session.out(), &variant.runs)?;
            Ok(RunSet { label: Some(variant.label.clone()), ..set })
        };
        self.variants.iter().filter(|variant| !variant.runs.is_empty()).map(read).collect()
    }

    /// Stops the brokers and deletes their data.
    pub(crate) fn stop(&mut self) -> anyhow::Result<()> {
        let mut stopped = Ok(());
        for variant in &mut self.variants {
            stopped = stopped.and(variant.session.stop());
        }
        stopped.context("cleanup failed after the last run")
    }
}

/// Fails with a usage error that names each option in `given` that applies to none of the `variants`.
pub(super) fn check_options_apply(given: &BenchArgs, variants: &[&BenchArgs]) -> Result<(), UsageError> {
    let mut reasons = Vec::new();
    let mut check = |flag: &str, is_given: bool, needs: &str, applies: fn(&BenchArgs) -> bool| {
        if is_given && !variants.iter().copied().any(applies) {
            reasons.push(format!("remove {flag}, which has no effect without {needs}"));
        }
    };

    check("--keep-data", given.keep_data, "a local broker", |args| args.is_local() && !args.null);
    check("--min-free", given.min_free.is_some(), "a local broker", BenchArgs::is_local);
    check("--profile", given.profile, "a local broker or --broker-pid", |args| {
        args.is_local() || !args.broker_pid.is_empty()
    });

    let side = "a side that has no HOST:PORT of its own";
    check("--broker-hosts", !given.ssh.broker_hosts.is_empty(), side, |args| args.brokers.is_empty());
    check("--broker-warmup", given.broker_warmup.is_some(), side, |args| args.brokers.is_empty());
    check("--broker-pid", !given.broker_pid.is_empty(), side, |args| !args.broker_pid.is_empty());
    check("--monitor-hosts", !given.monitor_hosts.is_empty(), side, |args| !args.monitor_hosts.is_empty());

    if reasons.is_empty() { Ok(()) } else { Err(UsageError::new(reasons.join("; "))) }
}

/// Fails with the reason and its exit code if a run ends its experiment.
pub(super) fn check_run(report: &RunReport, outcome: Outcome) -> anyhow::Result<()> {
    let (code, message) = match (report.judgement().stops_experiment(), outcome.failure) {
        (Some((exit::DATA_CHECK, reason)), _) => (exit::DATA_CHECK, reason),
        (_, Some(failure)) => return Err(failure.into()),
        _ if outcome.interrupted => (exit::INTERRUPTED, "interrupted".to_owned()),
        (Some(stop), None) => stop,
        (None, None) => return Ok(()),
    };
    bail!(RunFailed { message, code })
}

/// Orders the variants of a repeat, which counts from 1. In the order A B B A, drift affects all variants equally.
pub(crate) fn interleaved<T>(mut variants: Vec<T>, repeat: u32) -> Vec<T> {
    if repeat.is_multiple_of(2) {
        variants.reverse();
    }
    variants
}

/// Replaces the page in `out`.
pub(crate) fn write_page(out: &Path, html: String) -> anyhow::Result<()> {
    let file = out.join("index.html");
    folder::write_atomically(&file, html).with_context(|| format!("cannot write {}", file.display()))
}

/// Renders the page of a sweep over `parameter`, or else overlays the variants under their labels.
fn page_of(parameter: Option<&str>, sets: &[RunSet], here: &Path, banner: &Banner) -> String {
    if let Some(parameter) = parameter {
        return page::sweep(parameter, sets, here, banner);
    }

    let sources: Vec<Source> = sets.iter().cloned().map(Source::from).collect();
    // The variants differ on purpose.
    let document = OverlayDocument {
        warnings: Vec::new(),
        ..OverlayDocument::new(&sources, super::describe::as_typed())
    };
    page::overlay(&document, &sources, here, banner)
}

/// The banner for the page of an experiment that `error` ended.
pub(crate) fn unfinished_banner(error: &anyhow::Error) -> Banner {
    let cause =
        if exit_code::of_error(error) == exit::INTERRUPTED { "Interrupted" } else { "Stopped by an error" };
    Banner::Incomplete(format!("{cause}: this page shows only the runs until then."))
}

/// Prints the part that limited most of a variant's runs, with the evidence from the last such run.
pub(crate) fn print_limit(set: &RunSet) {
    let limits: Vec<_> = set.runs.iter().map(|run| run.document.limited_by()).collect();
    let usual =
        limits.iter().max_by_key(|limit| limits.iter().filter(|other| other.part == limit.part).count());
    if let Some((label, limit)) = set.label.as_ref().zip(usual)
        && limit.part != LimitingPart::Nothing
    {
        terminal::print(&format!("{label}: {limit}\n"));
    }
}

fn line(document: &RunReport) -> String {
    let ms =
        |us: Option<f64>| us.map_or_else(|| "-".to_string(), |us| units::milliseconds((us * 1e3) as u64));
    let latency = document.produce.response_us.or(document.fetch_us);
    let [p50, _, p99, p999, _] = latency.map(|l| l.ladder()).unwrap_or_default().map(ms);
    let moved = document.throughput_read.filter(|_| document.throughput.records == 0);
    format!(
        "{:>7.1} MB/s  p50 {p50:>5}  p99 {p99:>5}  p99.9 {p999:>5} ms  {}",
        moved.unwrap_or(document.throughput).mb_per_s,
        document.verdict_word()
    )
}
