//! Turns a benchmark's options into a temporary cluster, on this machine or on `--broker-hosts`.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Once};

use deploy::certificate::Certificate;
use deploy::topology::CpuTopology;
use deploy::{BrokerDefinition, BrokerPackage, ClusterSpec, Deployment, RunningCluster};
use load::cpus::usable_cpus;
use observe::journal_fill;
use report::folder;
use report::host::health;
use text::exit::UsageError;
use text::{default_dirs, terminal};

use super::load_options::LoadOptions;
use super::resolve::ResolvedLoad;
use super::target::Target;
use super::{BenchArgs, broker_hosts, disk, placement};

/// A broker that is installed on its hosts. Several sessions can share the hosts.
#[derive(Debug, Clone)]
pub(crate) struct PreparedBroker {
    pub(crate) package: Arc<BrokerPackage>,
    pub(crate) deployment: Arc<Deployment>,
}

/// Starts the chosen broker, once or repeatedly.
#[derive(Debug)]
pub(super) struct ClusterLauncher {
    pub(super) definition: BrokerDefinition,
    tls: bool,
    /// `None` until the first start, so that an invalid load is refused before any host is contacted.
    prepared: Option<PreparedBroker>,
}

/// What a start needs from its session.
pub(super) struct LaunchContext<'a> {
    pub(super) args: &'a BenchArgs,
    /// The largest load that the brokers will get.
    pub(super) load: &'a ResolvedLoad,
    /// A CPU for each local broker, or none if they are not to be pinned.
    pub(super) cpus: &'a [usize],
    /// The name of the data directories with `--keep-data`.
    pub(super) run_id: &'a str,
    pub(super) out: &'a Path,
    pub(super) stop: &'a AtomicBool,
}

impl ClusterLauncher {
    /// Chooses the broker, and adapts `workload` to it. Returns `None` for `--brokers` and the null broker.
    pub(super) fn new(
        args: &BenchArgs,
        workload: &mut LoadOptions,
    ) -> anyhow::Result<Option<ClusterLauncher>> {
        if args.null || !args.brokers.is_empty() {
            return Ok(None);
        }

        let tls = args.load_options.tls.or(workload.tls) == Some(true);
        let definition = match &args.prepared {
            Some(prepared) => prepared.package.definition.clone(),
            None if args.is_local() => BrokerDefinition::attached_ringlog(args.broker_binary.as_deref())?,
            None => broker_hosts::choose_broker(args, workload, tls)?,
        };
        Ok(Some(ClusterLauncher { definition, tls, prepared: args.prepared.clone() }))
    }

    /// Returns the hosts, once they have been prepared.
    pub(super) fn deployment(&self) -> Option<&Deployment> {
        Some(&self.prepared.as_ref()?.deployment)
    }

    /// Starts the brokers, and waits until they are ready for a load.
    pub(super) fn start(&mut self, context: &LaunchContext<'_>) -> anyhow::Result<Target> {
        let LaunchContext { args, load, cpus, stop, .. } = *context;
        let PreparedBroker { package, deployment } = self.prepare(context)?;
        if self.definition.is_attached {
            disk::SpaceGuard::of(args).admit(args, load)?;
        } else {
            terminal::note(&format!("start   {}", self.name()));
        }

        let certificate = self.tls.then(|| deployment.certificate().map(Arc::new)).transpose()?;
        let mut running = deployment.start(&package, &self.spec(context, certificate)?, stop)?;
        if self.definition.is_attached && cpus.is_empty() && args.broker_cores.is_none() && !args.unpinned {
            running.unpin();
        }

        let mut target = self.describe(running, &deployment, stop)?;
        if let Some(warning) = observe::fallback_warning(&target.cluster) {
            static SHOWN: Once = Once::new();
            SHOWN.call_once(|| eprintln!("warning {warning}"));
        }

        let fill = journal_fill::wait(&target.cluster, stop);
        target.facts.journal_fill_wait_s = fill.map(|fill| fill.waited.as_secs_f64());
        target.facts.journal_unfilled_bytes = fill.map(|fill| fill.unfilled_bytes);
        Ok(target)
    }

    fn describe(
        &self,
        running: RunningCluster,
        deployment: &Deployment,
        stop: &AtomicBool,
    ) -> anyhow::Result<Target> {
        let cluster = running.describe(stop)?;
        let ready_ms = running.ready.as_secs_f64() * 1e3;
        let about = running.about.clone();

        let mut target = Target::new(cluster, self.name(), Some(running));
        if self.definition.is_attached {
            target.facts.ready_ms = Some(ready_ms);
            target.remote = None;
            placement::add_brokers(&mut target.facts, &target.cluster.local_pids());
            return Ok(target);
        }

        let hosts = deployment.machines();
        target.facts.host_warnings =
            health::warnings_of(hosts.iter().map(|(host, _, health)| (host.as_str(), health)));
        target.facts.tuning = Some(about);
        Ok(target)
    }

    fn name(&self) -> String {
        let BrokerDefinition { name, title, version, is_attached, .. } = &self.definition;
        match name.as_str() {
            _ if *is_attached => format!("{name} {version}"),
            broker_hosts::RINGLOG => format!("{name} {}", text::version::build()),
            _ => format!("{title} {version}"),
        }
    }

    /// Fetches the broker and checks its hosts, on the first start.
    fn prepare(&mut self, context: &LaunchContext<'_>) -> anyhow::Result<PreparedBroker> {
        if let Some(prepared) = &self.prepared {
            return Ok(prepared.clone());
        }

        let LaunchContext { args, load, stop, .. } = *context;
        let cache = default_dirs::split(&args.data)[0].join("peers");
        let package = BrokerPackage::fetch(self.definition.clone(), &cache)?;

        let deployment = if args.is_local() {
            Deployment::local(&args.data)?
        } else {
            let bytes = disk::cluster_bytes(args, &load.plan) / args.ssh.broker_hosts.len() as u64;
            let deployment = Deployment::over_ssh(&args.ssh.options(), &[&package], bytes, stop)?;
            deployment.check_space(&package, &args.set, bytes, bytes)?;
            deployment
        };

        let prepared = PreparedBroker { package: Arc::new(package), deployment: Arc::new(deployment) };
        Ok(self.prepared.insert(prepared).clone())
    }

    fn spec(
        &self,
        context: &LaunchContext<'_>,
        certificate: Option<Arc<Certificate>>,
    ) -> anyhow::Result<ClusterSpec> {
        let LaunchContext { args, load, cpus, run_id, out, .. } = *context;
        let nodes = if args.is_local() { load.nodes } else { args.ssh.broker_hosts.len() };
        let logs = (1..=nodes).map(|id| self.claim_log(out, id, nodes)).collect::<Result<_, _>>()?;

        let mut spec =
            ClusterSpec { nodes, settings: args.set.clone(), certificate, logs, ..ClusterSpec::default() };
        if !self.definition.is_attached {
            return Ok(ClusterSpec { cores: args.broker_cores.clone(), ..spec });
        }

        // The definition already picks a free port, and only that one is known to the benchmark.
        spec.settings.retain(|setting| !(setting.starts_with("admin.listen=") && setting.ends_with(":0")));
        spec.server_cores = server_cores(args, nodes, cpus);
        spec.kept_name = args.keep_data.then(|| run_id.to_owned());
        spec.has_bucket = load.plan.preload_remote && spec.setting("tiering.url").is_none();
        Ok(spec)
    }

    fn claim_log(&self, out: &Path, id: usize, nodes: usize) -> Result<PathBuf, UsageError> {
        let has_number = if self.definition.is_attached { id > 1 } else { nodes > 1 };
        let name = if has_number { format!("broker-{id}.log") } else { "broker.log".to_owned() };
        folder::claim(out, &name).map_err(UsageError::because)
    }
}

/// Returns the `server.cores` of each local broker. Without `cpus`, each starts on the first CPU and is then unpinned.
fn server_cores(args: &BenchArgs, nodes: usize, cpus: &[usize]) -> Vec<String> {
    match &args.broker_cores {
        Some(list) => CpuTopology::read().divide(list, nodes),
        None if args.unpinned => vec!["auto".to_owned(); nodes],
        None if cpus.is_empty() => vec![usable_cpus().first().copied().unwrap_or(0).to_string(); nodes],
        None => cpus.iter().cycle().take(nodes).map(usize::to_string).collect(),
    }
}
