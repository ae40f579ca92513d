//! Measures one scheduled run in the experiment, under the suite's rules for idle disks and repeated attempts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use anyhow::{Context, bail, ensure};
use load::warm::{WarmEnd, WarmWindow};
use report::RunReport;
use report::host::health::DiskIdleWait;
use report::run::data::Verdict;
use report::versus::document::{BrokerDocument, Side, SlotTime};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use text::exit::{PreconditionError, sentence};
use text::quantity::Bytes;
use text::stop::check_interrupt;
use text::units;

use super::comparison::ComparisonPlan;
use super::footprint::Footprint;
use super::loads::BrokerLoad;
use super::outcome::RunOutcome;
use super::schedule::ScheduledRun;
use super::suite::Kind;
use super::variants::{self, BYTES_MIN, BrokerHosts, VariantIndex, copies_per_disk};
use crate::bench::disk;
use crate::bench::experiment::Experiment;
use crate::bench::experiment::warm_up::measured_window;
use crate::bench::faults::request_timeout_setting;

/// Maximum number of attempts for a run that produces no complete report.
const TRIES_MAX: u32 = 2;

/// A comparison's experiment, and what its runs need to know about the earlier ones.
pub(super) struct VersusExperiment<'a> {
    plan: &'a ComparisonPlan,
    hosts: &'a BrokerHosts,
    out: &'a Path,
    stop: &'a AtomicBool,
    experiment: Experiment,
    index: VariantIndex,
    /// For each load, the result of its last run on the running brokers, if that run's warm-up converged.
    warm_references: BTreeMap<String, WarmWindow>,
    /// The latest start of each system.
    pub(super) brokers: BTreeMap<Side, BrokerDocument>,
}

impl<'a> VersusExperiment<'a> {
    pub(super) fn open(
        plan: &'a ComparisonPlan,
        hosts: &'a BrokerHosts,
        runs: &[ScheduledRun<'_>],
        out: &'a Path,
        stop: &'a AtomicBool,
    ) -> anyhow::Result<Self> {
        let (experiment, index) = variants::open(plan, hosts, runs, out)?;
        Ok(VersusExperiment {
            plan,
            hosts,
            out,
            stop,
            experiment,
            index,
            warm_references: BTreeMap::new(),
            brokers: BTreeMap::new(),
        })
    }

    /// Returns whether `run` can use the running brokers.
    pub(super) fn is_started(&self, run: &ScheduledRun<'_>) -> bool {
        run.load.cluster.kind == Kind::Load && self.experiment.is_running(self.index.of(run))
    }

    /// Measures the first of `runs`, which all share a cluster. Starts that cluster unless it is running.
    pub(super) fn measure(&mut self, runs: &[ScheduledRun<'_>]) -> anyhow::Result<RunOutcome> {
        let run = &runs[0];
        let began = Instant::now();
        let mut start_s = 0.0;
        let mut tries = 0;

        loop {
            tries += 1;
            let mut outage = None;
            if !self.is_started(run) {
                let starting = Instant::now();
                match self.start(runs) {
                    // An existing cluster may be unreachable only briefly, which must not end the comparison.
                    Err(error) if self.plan.systems[&run.load.cluster.system].existing.is_some() => {
                        outage = Some(error)
                    }
                    started => started?,
                }
                start_s += starting.elapsed().as_secs_f64();
            }

            let (quiet, bytes_max) = self.await_disks(run)?;
            let cluster = self.experiment.cluster(self.index.of(run));
            let idle = cluster.filter(|_| run.load.cluster.kind == Kind::Footprint);
            let footprint = idle.map(|cluster| Footprint::when_idle(cluster, self.stop));
            let report = outage.map_or_else(|| self.attempt(run, bytes_max), Err);

            if let Err(error) = &report {
                check_interrupt(self.stop)?;
                eprintln!("note    {}, attempt {tries} of {TRIES_MAX}: {}", run.folder(), sentence(error));

                // A failed run may leave its cluster with a dead broker or a full topic.
                self.experiment.pause();
                if tries < TRIES_MAX {
                    continue;
                }
            }

            if run.load.faults.list.has_timed() {
                self.experiment.pause();
            }

            let settle_s = quiet.map_or(0.0, |quiet| quiet.seconds);
            return Ok(RunOutcome {
                tries,
                time: SlotTime::of(began.elapsed().as_secs_f64(), start_s, settle_s, report.as_ref().ok()),
                footprint: footprint.zip(report.as_ref().ok()).map(|(idle, report)| idle.with_load(report)),
                report: report.map_err(|error| sentence(&error)),
                quiet,
                bytes_max,
            });
        }
    }

    /// Stops the brokers and deletes their data.
    pub(super) fn stop(&mut self) -> anyhow::Result<()> {
        self.experiment.stop()
    }

    /// Starts the cluster of `runs`, and warms it up for their loads.
    fn start(&mut self, runs: &[ScheduledRun<'_>]) -> anyhow::Result<()> {
        let first = &runs[0];
        let index = self.index.of(first);
        let side = first.load.cluster.system;
        let system = &self.plan.systems[&side];

        self.warm_references.clear();
        self.experiment.switch_to(index, &first.load.run, self.stop)?;
        if first.load.cluster.kind == Kind::Footprint {
            return Ok(());
        }

        let mut seen = BTreeSet::new();
        let to_rehearse =
            runs.iter().map(|run| run.load).filter(|load| load.warm && seen.insert(&load.identity));
        let rehearsed: Vec<_> = to_rehearse.map(|load| &load.run).collect();
        let loads: Vec<_> = runs.iter().map(|run| &run.load.run).collect();

        let tolerance = self.plan.suite.rule.tolerance;
        let warm_up =
            on_cpu(self.only_cpu(first), || self.experiment.warm_up(index, &loads, &rehearsed, tolerance));
        let warm_up = warm_up.with_context(|| format!("cannot warm up {}", system.title()))?;

        let cluster = self.experiment.cluster(index);
        let mut about = cluster.map_or(&system.definition.about, |cluster| &cluster.about).clone();
        let faulted =
            self.plan.loads().filter(|load| load.cluster.system == side && load.faults.list.has_timed());
        let request_timeouts: BTreeSet<_> = faulted.map(|load| load.plan.limits.request_timeout).collect();
        if let Some(cluster) = cluster.filter(|_| !request_timeouts.is_empty()) {
            let mut timeouts = cluster.failover_settings.clone();
            timeouts.extend(request_timeouts.into_iter().map(request_timeout_setting));
            about = format!("{about}; failover timeouts: {}", timeouts.join(", "));
        }

        let document = BrokerDocument {
            side,
            peer: system.definition.name.clone(),
            title: system.definition.title.clone(),
            version: system.definition.version.clone(),
            about,
            command: cluster.map(|cluster| cluster.command.clone()).unwrap_or_default(),
            ready_ms: cluster.map_or(0.0, |cluster| cluster.ready.as_secs_f64() * 1e3),
            warm_runs_mb_per_s: warm_up.mb_per_s,
            warm_s: warm_up.spent.as_secs_f64(),
            warm_agreed: warm_up.is_warm,
        };
        if first.is_pinned() {
            self.brokers.insert(side, document);
        }
        Ok(())
    }

    /// Waits for the disks of a temporary cluster to be idle. Also returns the bytes that the run may write.
    fn await_disks(&self, run: &ScheduledRun<'_>) -> anyhow::Result<(Option<DiskIdleWait>, u64)> {
        let BrokerLoad { cluster, plan, fills_disk, .. } = run.load;
        let is_temporary = self.plan.systems[&cluster.system].existing.is_none();
        let Some(deployment) = self.hosts.deployment.as_ref().filter(|_| is_temporary) else {
            return Ok((None, plan.bytes_max));
        };

        let rule = &self.plan.suite.rule;
        let quiet = deployment.await_idle_disks(rule.dirty_max.0, rule.quiet_max.0, self.stop)?;
        let usable = disk::usable_bytes(quiet.free_bytes);
        ensure!(
            usable >= BYTES_MIN,
            PreconditionError::new(format!(
                "a broker's disk has {} free, too little for a run; free some space or choose another disk with {}",
                units::bytes(quiet.free_bytes),
                if self.plan.args.has_local_brokers() { "--data" } else { "--remote-dir" }
            ))
        );

        let fitting = (usable as f64 / copies_per_disk(self.plan, run.load)) as u64;
        Ok((Some(quiet), if *fills_disk { fitting.min(plan.bytes_max) } else { plan.bytes_max }))
    }

    /// Returns the CPU to which `--load-sleeps` confines the generator, which is then not pinned otherwise.
    fn only_cpu(&self, run: &ScheduledRun<'_>) -> Option<usize> {
        let args = &self.plan.args;
        args.generator_core().filter(|_| args.load_sleeps && run.is_pinned())
    }

    /// Runs the load once. An invalid run is still a result, but one that ended early is an error.
    fn attempt(&mut self, run: &ScheduledRun<'_>, bytes_max: u64) -> anyhow::Result<RunReport> {
        check_interrupt(self.stop)?;
        let mut load = run.load.run.clone();
        if bytes_max < u64::MAX {
            load.options.bytes = Some(Bytes(bytes_max));
        }

        let only_cpu = self.only_cpu(run);
        let reference = self.warm_references.remove(&run.load.identity);
        let dir = self.out.join(run.folder());
        let measure = || self.experiment.measure_load(self.index.of(run), &load, reference, &dir);
        let report = on_cpu(only_cpu, measure)?.0.document;

        // A failed data check counts as a result even if the run ended early.
        if report.partial && report.verdict != Verdict::DataCheckFailed {
            let reason = report.validity.reasons.last().map_or("it was interrupted", String::as_str);
            bail!("the benchmark run ended early: {reason}");
        }

        let has_converged = report.warm_up.as_ref().is_some_and(|warm_up| warm_up.end == WarmEnd::Agreed);
        if has_converged && report.verdict == Verdict::Valid {
            self.warm_references.insert(run.load.identity.clone(), measured_window(&report)?);
        }
        Ok(report)
    }
}

/// Confines `work`, and the threads that it starts, to `cpu` if there is one.
fn on_cpu<T>(cpu: Option<usize>, work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let Some(cpu) = cpu else { return work() };
    ensure!(cpu < CpuSet::MAX_CPU, "there is no CPU {cpu}");
    let mut only = CpuSet::new();
    only.set(cpu);

    let before = sched_getaffinity(None)?;
    sched_setaffinity(None, &only).with_context(|| format!("cannot use CPU {cpu}"))?;
    let result = work();
    sched_setaffinity(None, &before)?;
    result
}
