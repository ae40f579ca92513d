//! Turns the clusters of a comparison into the variants of an experiment, on hosts that they all share.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anyhow::Context;
use deploy::{BrokerPackage, Deployment};
use report::versus::document::{HostDocument, Side};
use text::exit::UsageError;

use super::comparison::ComparisonPlan;
use super::loads::{BrokerLoad, ClusterKey};
use super::schedule::ScheduledRun;
use super::suite::Kind;
use crate::bench::experiment::Experiment;
use crate::bench::load_options::LoadOptions;
use crate::bench::{BenchArgs, PreparedBroker, disk};

/// A run is worthwhile only if it may write at least this many bytes to each disk.
pub(super) const BYTES_MIN: u64 = 1 << 30;

/// The hosts of the temporary clusters, and the brokers that are installed on them.
pub(super) struct BrokerHosts {
    /// `None` if both sides are existing clusters.
    pub(super) deployment: Option<Arc<Deployment>>,
    /// The package of each system, and of each binary in `--vary`.
    packages: BTreeMap<(Side, Option<PathBuf>), Arc<BrokerPackage>>,
}

impl BrokerHosts {
    /// Downloads the brokers, checks the hosts and copies what they lack.
    pub(super) fn prepare(plan: &ComparisonPlan, stop: &AtomicBool) -> anyhow::Result<BrokerHosts> {
        let args = &plan.args;
        let largest = plan.loads().map(|load| bytes_per_disk(plan, load)).max().unwrap_or(0);
        if args.has_local_brokers() {
            disk::check(&args.data, largest)?;
        }

        let mut packages = BTreeMap::new();
        for cluster in plan.loads().map(|load| &load.cluster) {
            let system = &plan.systems[&cluster.system];
            let key = (cluster.system, cluster.binary.clone());
            if system.existing.is_none() && !packages.contains_key(&key) {
                let definition = system.definition.clone().with_binary(cluster.binary.as_deref())?;
                packages.insert(key, Arc::new(BrokerPackage::fetch(definition, &args.data.join("peers"))?));
            }
        }

        let stored = largest.max(BYTES_MIN);
        let deployment = if args.has_local_brokers() {
            Some(Deployment::local(&args.data.join("versus"))?)
        } else if args.starts_brokers() {
            let packages: Vec<&BrokerPackage> = packages.values().map(Arc::as_ref).collect();
            Some(Deployment::over_ssh(&args.ssh.options(), &packages, stored, stop)?)
        } else {
            None
        };

        let hosts = BrokerHosts { deployment: deployment.map(Arc::new), packages };
        for cluster in plan.loads().map(|load| &load.cluster).collect::<BTreeSet<_>>() {
            hosts.check(plan, cluster, stored)?;
        }
        Ok(hosts)
    }

    /// Checks that `cluster` can start, and that its disks have space for `stored` bytes of records and for its journals.
    fn check(&self, plan: &ComparisonPlan, cluster: &ClusterKey, stored: u64) -> anyhow::Result<()> {
        let Some(PreparedBroker { package, deployment }) = self.broker(cluster) else { return Ok(()) };
        deployment.check(&package, cluster.nodes, &cluster.settings)?;

        // Journals outlive topics, and a cluster runs each load twice. A load of unknown size fills them.
        let loads = plan.loads().filter(|load| load.cluster == *cluster);
        let sizes = loads.map(|load| bytes_per_disk(plan, load));
        let written = sizes.map(|size| if size == 0 { u64::MAX } else { size.saturating_mul(2) });
        deployment.check_space(&package, &cluster.settings, stored, written.fold(0, u64::saturating_add))
    }

    /// Returns `None` for an existing cluster.
    fn broker(&self, cluster: &ClusterKey) -> Option<PreparedBroker> {
        let package = self.packages.get(&(cluster.system, cluster.binary.clone()))?;
        Some(PreparedBroker { package: Arc::clone(package), deployment: self.deployment.clone()? })
    }

    /// Describes the brokers' SSH hosts.
    pub(super) fn documents(&self, plan: &ComparisonPlan) -> Vec<HostDocument> {
        let remote = self.deployment.iter().filter(|_| !plan.args.has_local_brokers());
        let machines = remote.flat_map(|deployment| deployment.machines());
        machines.map(|(host, machine, health)| HostDocument { host, machine, health }).collect()
    }
}

/// Returns the bytes that one disk stores for each byte produced. Local brokers share a disk.
pub(super) fn copies_per_disk(plan: &ComparisonPlan, load: &BrokerLoad) -> f64 {
    let disks = if plan.args.has_local_brokers() { 1 } else { load.cluster.nodes };
    load.replicas() as f64 / disks as f64
}

fn bytes_per_disk(plan: &ComparisonPlan, load: &BrokerLoad) -> u64 {
    (load.planned_bytes() as f64 * copies_per_disk(plan, load)) as u64
}

/// The index of each cluster's variant, with and without CPU pinning.
pub(super) struct VariantIndex(BTreeMap<(ClusterKey, bool), usize>);

impl VariantIndex {
    pub(super) fn of(&self, run: &ScheduledRun<'_>) -> usize {
        self.0[&(run.load.cluster.clone(), run.is_pinned())]
    }
}

/// Opens an experiment with a variant for each cluster of `runs`, and checks their loads. The brokers' logs go to
/// `brokers` in `out`.
pub(super) fn open(
    plan: &ComparisonPlan,
    hosts: &BrokerHosts,
    runs: &[ScheduledRun<'_>],
    out: &Path,
) -> anyhow::Result<(Experiment, VariantIndex)> {
    let mut index = BTreeMap::new();
    let mut variants = Vec::new();
    for run in runs {
        let key = (run.load.cluster.clone(), run.is_pinned());
        if index.contains_key(&key) {
            continue;
        }

        let side = run.load.cluster.system;
        let label =
            match index.keys().filter(|(cluster, _): &&(ClusterKey, bool)| cluster.system == side).count() {
                0 => side.word().to_owned(),
                earlier => format!("{}-{}", side.word(), earlier + 1),
            };
        let out = Some(out.join("brokers").join(&label));
        index.insert(key, variants.len());
        variants.push((label, BenchArgs { out, ..variant(plan, hosts, run) }));
    }

    let experiment = Experiment::open(variants, None)?;
    let index = VariantIndex(index);
    for run in runs {
        let checked = experiment.check_load(index.of(run), &run.load.run);
        checked.with_context(|| format!("row {}", run.rows[0].0.row.name)).map_err(UsageError::because)?;
    }
    Ok((experiment, index))
}

/// Returns the options that select the brokers and the load generator's CPUs for `first` and the runs like it.
fn variant(plan: &ComparisonPlan, hosts: &BrokerHosts, first: &ScheduledRun<'_>) -> BenchArgs {
    let args = &plan.args;
    let cluster = &first.load.cluster;
    let system = &plan.systems[&cluster.system];

    let spins = first.is_pinned() && !args.load_free && !args.load_sleeps;
    let mut variant = BenchArgs {
        load_options: LoadOptions {
            nodes: first.load.run.options.nodes,
            tls: cluster.tls.then_some(true),
            ..LoadOptions::default()
        },
        data: args.data.clone(),
        labels: args.labels.clone(),
        ssh: args.ssh.clone(),
        worker_binary: hosts.deployment.as_ref().and_then(|deployment| deployment.worker_binary()),
        load_core: args.generator_core().filter(|_| spins),
        unpinned: !spins,
        no_read_back: plan.loads().all(|load| !load.faults.list.has_timed()),
        ..BenchArgs::default()
    };

    if let Some(existing) = &system.existing {
        variant.brokers.clone_from(&existing.addresses);
        variant.broker_name = Some(system.title());
        variant.security = existing.security.clone();
        variant.monitor_hosts.clone_from(&existing.hosts);
        variant.ssh.broker_hosts.clear();
        variant.ssh.remote_dir = None;
        variant.ssh.broker_port = None;
        return variant;
    }

    variant.prepared = hosts.broker(cluster);
    variant.broker = Some(system.definition.name.clone());
    variant.ssh.broker_hosts.truncate(cluster.nodes);
    variant.set.clone_from(&cluster.settings);
    variant.broker_warmup = system.warm_up(first.load.plan.duration).filter(|_| cluster.kind == Kind::Load);

    // Brokers on SSH hosts have all CPUs, unless --vary says otherwise.
    variant.broker_cores = match &cluster.cores {
        _ if !first.is_pinned() => Some(load::cpus::all_cpus()),
        Some(cores) => Some(cores.clone()),
        None => args.has_local_brokers().then(|| args.broker_cores()),
    };
    variant
}
