//! Starts, warms up and stops the clusters of a comparison, and runs loads on them. At most one temporary cluster
//! exists at a time, so the idle system holds no memory, page cache or disk space.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::Value;

use super::args::texts;
use super::comparison::ComparisonPlan;
use super::document::{BrokerDocument, HostDocument, Side, SlotTime};
use super::loads::BrokerLoad;
use super::outcome::RunOutcome;
use super::schedule::ScheduledRun;
use super::slot::BenchProcess;
use super::suite::Kind;
use super::{flags, footprint, warm_up};
use crate::bench::disk;
use crate::bench::experiment::warm_up::in_steps;
use crate::certificate::Certificate;
use crate::deploy::disk_idle::DiskIdleWait;
use crate::deploy::{BrokerPackage, ClusterSpec, Deployment, RunningCluster};
use crate::exit::{PreconditionError, sentence};
use crate::report::units;
use crate::stop::check_interrupt;

/// Maximum number of attempts for a run that produces no report.
const TRIES_MAX: u32 = 2;

/// Disk space that a run leaves free. On a small disk, it leaves half.
const RESERVE: u64 = 6 << 30;

/// A run is worthwhile only if it may write at least this many bytes to each disk.
const BYTES_MIN: u64 = 1 << 30;

/// The system that is being measured.
struct ActiveSystem {
    /// `None` for an existing cluster.
    cluster: Option<RunningCluster>,
    is_pinned: bool,
    is_cold_jvm: bool,
    /// For each load, the report of its last run on this cluster, if that run's warm-up converged.
    warm_references: BTreeMap<String, PathBuf>,
}

/// The hosts and brokers of a comparison.
pub(super) struct Harness<'a> {
    plan: &'a ComparisonPlan,
    out: &'a Path,
    stop: &'a AtomicBool,
    active: Option<ActiveSystem>,
    /// `None` if both sides are existing clusters.
    deployment: Option<Deployment>,
    /// The package of each system, and of each binary in `--vary`.
    packages: BTreeMap<(Side, Option<PathBuf>), BrokerPackage>,
    certificate: Option<Arc<Certificate>>,
    /// The latest start of each system.
    pub(super) brokers: BTreeMap<Side, BrokerDocument>,
}

impl<'a> Harness<'a> {
    /// Downloads the brokers, checks the hosts and copies what they lack.
    pub(super) fn prepare(
        plan: &'a ComparisonPlan,
        out: &'a Path,
        stop: &'a AtomicBool,
    ) -> anyhow::Result<Self> {
        let args = &plan.args;
        let per_disk = |load: &BrokerLoad| (load.planned_bytes() as f64 * copies_per_disk(plan, load)) as u64;
        let bytes = plan.loads().map(per_disk).max().unwrap_or(0);
        if args.has_local_brokers() {
            disk::check(&args.data, bytes)?;
        }
        let mut packages = BTreeMap::new();
        let builds: BTreeSet<_> =
            plan.loads().map(|load| (load.cluster.system, load.cluster.binary.clone())).collect();
        for (side, binary) in builds.into_iter().filter(|(side, _)| plan.systems[side].existing.is_none()) {
            let definition = plan.systems[&side].definition.clone().with_binary(binary.as_deref())?;
            packages.insert((side, binary), BrokerPackage::fetch(definition, &args.data.join("peers"))?);
        }
        let deployment = if args.has_local_brokers() {
            Some(Deployment::local(&args.data.join("versus"))?)
        } else if args.starts_brokers() {
            let packages: Vec<&BrokerPackage> = packages.values().collect();
            Some(Deployment::over_ssh(&args.ssh.options(), &packages, bytes.max(BYTES_MIN), stop)?)
        } else {
            None
        };
        for key in plan.loads().map(|load| &load.cluster).collect::<BTreeSet<_>>() {
            if let Some((deployment, package)) =
                deployment.as_ref().zip(packages.get(&(key.system, key.binary.clone())))
            {
                deployment.check(package, key.nodes, &key.settings)?;

                // Journals outlive topics, and a cluster runs each load twice. A load of unknown size fills them.
                let sizes = plan.loads().filter(|load| load.cluster == *key).map(per_disk);
                let written = sizes.map(|size| if size == 0 { u64::MAX } else { size.saturating_mul(2) });
                let written = written.fold(0, u64::saturating_add);
                deployment.check_space(package, &key.settings, bytes.max(BYTES_MIN), written)?;
            }
        }
        let with_tls = deployment.as_ref().filter(|_| plan.loads().any(|load| load.tls));
        let certificate = with_tls.map(Deployment::certificate).transpose()?.map(Arc::new);
        Ok(Harness {
            plan,
            out,
            stop,
            active: None,
            deployment,
            packages,
            certificate,
            brokers: BTreeMap::new(),
        })
    }

    /// Describes the brokers' SSH hosts.
    pub(super) fn hosts(&self) -> Vec<HostDocument> {
        let remote = self.deployment.iter().filter(|_| !self.plan.args.has_local_brokers());
        remote
            .flat_map(Deployment::machines)
            .map(|(host, machine, health)| HostDocument { host, machine, health })
            .collect()
    }

    pub(super) fn is_started(&self) -> bool {
        self.active.is_some()
    }

    /// Stops the temporary cluster, if there is one, and deletes its data.
    pub(super) fn stop_cluster(&mut self) {
        self.active = None;
    }

    /// Measures the first of `runs`, which all share a cluster. Starts that cluster unless it is running.
    pub(super) fn measure(&mut self, runs: &[ScheduledRun<'_>]) -> anyhow::Result<RunOutcome> {
        let (load, folder) = (runs[0].load, runs[0].folder());
        let (mut tries, began, mut start_s) = (0, Instant::now(), 0.0);
        loop {
            tries += 1;
            let starting = Instant::now();
            let mut active = self.active.take().map_or_else(|| self.start(runs), Ok)?;
            start_s += starting.elapsed().as_secs_f64();
            let (quiet, bytes_max) = self.await_disks(&active, load, self.plan.suite.rule.quiet_max.0)?;
            let out = self.out.join(&folder);
            let run = || self.process(&active, load, bytes_max).run(&out);
            let report = match &active.cluster {
                Some(cluster) if load.cluster.kind == Kind::Footprint => {
                    footprint::measure(cluster, self.stop, run)
                }
                _ => run(),
            };
            match &report {
                Ok(report) => {
                    active.warm_references.remove(&load.identity);
                    if report["warm_up"]["end"] == "agreed" && report["verdict"] == "valid" {
                        active.warm_references.insert(load.identity.clone(), out.join("report.json"));
                    }
                    self.active = Some(active);
                }
                // The cluster is dropped, because a failed run may leave it with a dead broker or a full topic.
                Err(error) => {
                    check_interrupt(self.stop)?;
                    eprintln!("note    {folder}, attempt {tries} of {TRIES_MAX}: {}", sentence(error));
                    if tries < TRIES_MAX {
                        continue;
                    }
                }
            }
            let settle_s = quiet.map_or(0.0, |quiet| quiet.seconds);
            let time = SlotTime::of(began.elapsed().as_secs_f64(), start_s, settle_s, report.as_ref().ok());
            return Ok(RunOutcome {
                tries,
                report: report.map_err(|error| sentence(&error)),
                quiet,
                bytes_max,
                time,
            });
        }
    }

    fn start(&mut self, runs: &[ScheduledRun<'_>]) -> anyhow::Result<ActiveSystem> {
        let (key, is_pinned) = (&runs[0].load.cluster, runs[0].is_pinned());
        let system = &self.plan.systems[&key.system];
        let loads: Vec<&BrokerLoad> = runs.iter().map(|run| run.load).collect();
        let mut cluster = None;
        if let Some((deployment, package)) =
            self.deployment.as_ref().zip(self.packages.get(&(key.system, key.binary.clone())))
        {
            let spec = ClusterSpec {
                nodes: key.nodes,
                cores: self.broker_cores(runs[0].load, is_pinned),
                settings: key.settings.clone(),
                certificate: self.certificate.clone().filter(|_| loads.iter().any(|load| load.tls)),
                log_prefix: self.out.join(key.system.word()),
            };
            let cores = spec.cores.as_ref().map(|cores| format!(" on CPU {cores}")).unwrap_or_default();
            eprintln!("start   {} × {}{cores}", key.nodes, system.title());
            cluster = Some(deployment.start(package, &spec, self.stop)?);
        }
        let mut document = BrokerDocument {
            side: key.system,
            peer: system.definition.name.clone(),
            title: system.definition.title.clone(),
            version: system.definition.version.clone(),
            about: cluster.as_ref().map_or(&system.definition.about, |cluster| &cluster.about).clone(),
            command: cluster.as_ref().map(|cluster| cluster.command.clone()).unwrap_or_default(),
            ready_ms: cluster.as_ref().map_or(0.0, |cluster| cluster.ready.as_secs_f64() * 1e3),
            warm_runs_mb_per_s: Vec::new(),
            warm_s: 0.0,
            warm_agreed: true,
        };
        let mut active =
            ActiveSystem { cluster, is_pinned, is_cold_jvm: false, warm_references: BTreeMap::new() };
        if key.kind == Kind::Load {
            if let Some(cluster) = &active.cluster {
                crate::bench::journal_fill::wait(&cluster.admin_addresses(), self.stop);
            }

            self.warm_up(&active, &loads, &mut document)
                .with_context(|| format!("cannot warm up {}", system.title()))?;
            active.is_cold_jvm = document.is_warming_up();
            self.brokers.extend(is_pinned.then_some((key.system, document)));
        }
        Ok(active)
    }

    /// Warms up a new cluster for as long as its definition asks, and records that in `document`.
    fn warm_up(
        &self,
        active: &ActiveSystem,
        loads: &[&BrokerLoad],
        document: &mut BrokerDocument,
    ) -> anyhow::Result<()> {
        let (plan, side) = (self.plan, document.side);
        let mut step = 0;
        let mut run = |load: &BrokerLoad| -> anyhow::Result<Value> {
            step += 1;
            let (_, bytes_max) = self.await_disks(active, load, Duration::ZERO)?;
            self.process(active, load, bytes_max)
                .run(&self.out.join(format!("warm/{}-{step:02}", side.word())))
        };
        let mut spent = Duration::ZERO;
        for load in warm_up::rehearsals(loads, plan.systems[&side].rehearsal(loads[0].plan.duration)) {
            eprintln!("warm    {}: {}, {}", document.title, load.document.workload, load.document.mode);
            // A load that the broker cannot run fails its own row, not the whole comparison.
            if let Err(error) = run(&load) {
                eprintln!("note    {}", sentence(&error));
                break;
            }
            spent += load.plan.duration;
        }

        let (at_least, at_most) = plan.systems[&side].definition.warm.time().into_inner();
        let left = at_least.saturating_sub(spent)..=at_most.saturating_sub(spent);
        let steps = in_steps(&document.title, left, plan.suite.rule.tolerance, |duration| {
            let report = run(&warm_up::saturating(plan, loads, duration))?;
            Ok(report["throughput"]["mb_per_s"].as_f64().unwrap_or(0.0))
        })?;

        document.warm_s = (spent + steps.spent).as_secs_f64();
        (document.warm_runs_mb_per_s, document.warm_agreed) = (steps.mb_per_s, steps.is_warm);
        if let Some(caveat) = document.warm_up_caveat() {
            eprintln!("note    {caveat}");
        }
        Ok(())
    }

    /// Waits up to `max` for the disks of a temporary cluster to be idle. Also returns the bytes that `load` may write.
    fn await_disks(
        &self,
        active: &ActiveSystem,
        load: &BrokerLoad,
        max: Duration,
    ) -> anyhow::Result<(Option<DiskIdleWait>, u64)> {
        let Some(deployment) = self.deployment.as_ref().filter(|_| active.cluster.is_some()) else {
            return Ok((None, load.plan.bytes_max));
        };
        let quiet = deployment.await_idle_disks(self.plan.suite.rule.dirty_max.0, max, self.stop)?;
        let usable = quiet.free_bytes - RESERVE.min(quiet.free_bytes / 2);
        ensure!(
            usable >= BYTES_MIN,
            PreconditionError::new(format!(
                "a broker's disk has {} free, too little for a run; free some space or choose another disk with {}",
                units::bytes(quiet.free_bytes),
                if self.plan.args.has_local_brokers() { "--data" } else { "--remote-dir" }
            ))
        );
        let fitting = if load.fills_disk {
            (usable as f64 / copies_per_disk(self.plan, load)) as u64
        } else {
            u64::MAX
        };
        Ok((Some(quiet), fitting.min(load.plan.bytes_max)))
    }

    /// Returns the CPUs of the brokers, or `None` if they have their hosts to themselves.
    fn broker_cores(&self, measured: &BrokerLoad, is_pinned: bool) -> Option<String> {
        let args = &self.plan.args;
        let local = || if is_pinned { args.broker_cores() } else { load::cpus::all_cpus() };
        measured.cluster.cores.clone().filter(|_| is_pinned).or_else(|| args.has_local_brokers().then(local))
    }

    fn process<'b>(
        &'b self,
        active: &'b ActiveSystem,
        load: &BrokerLoad,
        bytes_max: u64,
    ) -> BenchProcess<'b> {
        let args = &self.plan.args;
        let mut all = self.target_flags(active, load);
        all.extend([
            format!("--workload={}", load.workload.display()),
            format!("--broker-name={}", load.document.broker),
            format!("--data={}", args.data.display()),
        ]);
        all.extend(texts(["--no-read-back", "--json"]));
        all.extend(active.is_cold_jvm.then(|| "--broker-cold-jvm".to_string()));
        let core = args.generator_core().filter(|_| active.is_pinned);
        if args.load_free || args.load_sleeps || !active.is_pinned {
            all.push("--unpinned".to_string());
        } else {
            all.extend(core.map(|core| format!("--load-core={core}")));
        }
        let is_adaptive = load.flags.iter().any(|flag| flag.starts_with("--warmup-tolerance"));
        let reference = active.warm_references.get(&load.identity).filter(|_| is_adaptive);
        all.extend(reference.map(|report| format!("--warmup-like={}", report.display())));
        let limit = texts((bytes_max < u64::MAX).then(|| format!("--bytes={bytes_max}")));
        let plan = &load.plan;
        BenchProcess {
            flags: flags::merged(&flags::merged(&all, &load.flags), &limit),
            duration: plan.duration
                + plan.warm_up
                + plan.warm_rule.as_ref().map_or(Duration::ZERO, |rule| rule.max),
            confined_to: core.filter(|_| args.load_sleeps),
            cluster: active.cluster.as_ref(),
            stop: self.stop,
        }
    }

    /// Returns the flags with which a run reaches and observes the brokers.
    fn target_flags(&self, active: &ActiveSystem, load: &BrokerLoad) -> Vec<String> {
        let (mut all, mut monitored) = (Vec::new(), Vec::new());
        if let Some(cluster) = &active.cluster {
            let addresses = if load.tls { &cluster.tls_addresses } else { &cluster.addresses };
            all.push(format!("--brokers={}", addresses.join(",")));
            all.extend(cluster.local_pids().iter().map(|pid| format!("--broker-pid={pid}")));
            all.extend(cluster.admin_overrides().iter().map(|admin| format!("--broker-admin={admin}")));
            let cores =
                self.broker_cores(load, active.is_pinned).filter(|_| self.plan.args.has_local_brokers());
            all.extend(cores.map(|cores| format!("--broker-cores={cores}")));
            let certificate = self.certificate.as_ref().filter(|_| load.tls);
            all.extend(certificate.map(|certificate| format!("--command-property={}", certificate.trust())));
            monitored = cluster.monitored_hosts();
        } else if let Some(existing) = &self.plan.systems[&load.cluster.system].existing {
            all.push(format!("--brokers={}", existing.addresses.join(",")));
            all.extend(super::clients::flags(&existing.security));
            monitored.clone_from(&existing.hosts);
        }
        let worker_binary = self.deployment.as_ref().and_then(Deployment::worker_binary);
        all.extend(self.plan.args.ssh.child_flags(worker_binary, &monitored));
        all
    }
}

/// Returns the bytes that one disk stores for each byte produced. Local brokers share a disk.
fn copies_per_disk(plan: &ComparisonPlan, load: &BrokerLoad) -> f64 {
    let disks = if plan.args.has_local_brokers() { 1 } else { load.cluster.nodes };
    load.replicas() as f64 / disks as f64
}
