//! Runs several loads on a variant's brokers before they make way for those of another variant. This saves most starts
//! of a JVM, each of which needs minutes of warm-up. Only one variant's brokers run at a time, so the others hold no
//! memory, page cache or disk space.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use anyhow::Context;
use deploy::RunningCluster;
use load::Outcome;
use load::warm::WarmWindow;
use report::Run;
use text::exit;
use text::stop::check_interrupt;
use text::terminal;

use super::Experiment;
use super::warm_up::BrokerWarmUp;
use crate::bench::load_options::LoadOptions;
use crate::bench::resolve::ResolvedLoad;
use crate::bench::run_floors::RunFloors;
use crate::bench::session::BenchSession;
use crate::bench::{BenchArgs, faults, slo};

/// A load that brings its own workload to a variant's brokers.
#[derive(Clone, Debug)]
pub(crate) struct VariantLoad {
    /// The options that override the workload.
    pub(crate) options: LoadOptions,
    pub(crate) workload: LoadOptions,
    /// As in [`BenchArgs`].
    pub(crate) floors: Option<Option<PathBuf>>,
    pub(crate) share_of_limit: bool,
}

impl VariantLoad {
    fn resolve(&self, session: &BenchSession, step: Option<usize>) -> anyhow::Result<ResolvedLoad> {
        session.resolve_workload(&self.options, &self.workload, step)
    }
}

impl Experiment {
    /// Fails if variant `index` cannot run `load`.
    pub(crate) fn check_load(&self, index: usize, load: &VariantLoad) -> anyhow::Result<()> {
        let load = load.resolve(&self.variants[index].session, None)?;
        Ok(faults::check_figures(&load, &[])?)
    }

    /// Returns whether the brokers of variant `index` were started last, and have not been stopped.
    pub(crate) fn is_running(&self, index: usize) -> bool {
        self.running == Some(index)
    }

    /// Stops the running brokers, and starts those of variant `index` for `load`, without warming them up. Only a signal
    /// may set `stop`.
    pub(crate) fn switch_to(
        &mut self,
        index: usize,
        load: &VariantLoad,
        stop: &AtomicBool,
    ) -> anyhow::Result<()> {
        self.pause();

        // A session also stops itself when it loses a broker, which must not keep it from starting new ones.
        let session = &mut self.variants[index].session;
        session.clear_stop();
        check_interrupt(stop)?;

        session.launch(&load.resolve(session, None)?)?;
        self.running = Some(index);
        Ok(())
    }

    /// Stops the running brokers, if any, and deletes their data. Their results remain valid if that fails.
    pub(crate) fn pause(&mut self) {
        let Some(index) = self.running.take() else { return };
        if let Err(error) = self.variants[index].session.pause() {
            terminal::note(&format!("note    cleanup failed: {}", exit::sentence(&error)));
        }
    }

    /// Returns the temporary cluster of variant `index`, if it is running.
    pub(crate) fn cluster(&self, index: usize) -> Option<&RunningCluster> {
        self.variants[index].session.running()
    }

    /// Warms up the running brokers of variant `index` for `loads`, and runs those in `rehearsed` meanwhile.
    pub(crate) fn warm_up(
        &mut self,
        index: usize,
        loads: &[&VariantLoad],
        rehearsed: &[&VariantLoad],
        tolerance: f64,
    ) -> anyhow::Result<BrokerWarmUp> {
        let session = &mut self.variants[index].session;
        let resolve = |loads: &[&VariantLoad]| -> anyhow::Result<Vec<_>> {
            loads.iter().map(|load| load.resolve(session, None)).collect()
        };

        let loads = resolve(loads)?;
        let rehearsed = resolve(rehearsed)?;
        session.warm_up(&loads, &rehearsed, tolerance)
    }

    /// Measures `load` on the running brokers of variant `index`, and writes its report to `dir`. An adaptive warm-up
    /// can end as soon as it matches `reference`.
    pub(crate) fn measure_load(
        &mut self,
        index: usize,
        load: &VariantLoad,
        reference: Option<WarmWindow>,
        dir: &Path,
    ) -> anyhow::Result<(Run, Outcome)> {
        self.attempts += 1;
        let session = &mut self.variants[index].session;
        let args = BenchArgs {
            load_options: load.options.clone(),
            floors: load.floors.clone(),
            share_of_limit: load.share_of_limit,
            ..session.args().clone()
        };

        let mut resolved = load.resolve(session, Some(self.attempts))?;
        if let Some(rule) = &mut resolved.plan.warm_rule {
            rule.before = rule.before.or(reference);
        }
        let slos = resolved.slos.clone();
        let floors = RunFloors::before(&args, &resolved.plan, &session.broker_cpus(&resolved))?;

        let run_id = format!("{}-{:02}", session.run_id(), self.attempts);
        let (mut run, outcome) = session.measure_into(&args, resolved, &run_id, dir)?;

        if args.floors.is_some() && !run.document.partial {
            floors.after(&args, &mut run.document)?;
            // An SLO may refer to a ratio that was just added.
            run.document.slo = slo::judge(&slos, &run, &outcome);
            render::save::run(&run, dir)
                .with_context(|| format!("cannot write the report to {}", dir.display()))?;
        }
        Ok((run, outcome))
    }
}
