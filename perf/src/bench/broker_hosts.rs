//! The temporary cluster that a benchmark starts on `--broker-hosts`.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anyhow::ensure;
use client::security::SecurityArgs;

use super::load_options::LoadOptions;
use super::resolve::ResolvedLoad;
use super::target::Target;
use super::{BenchArgs, builtin, disk};
use crate::certificate::Certificate;
use crate::default_dirs;
use crate::deploy::{BrokerDefinition, BrokerPackage, ClusterSpec, Deployment, health};
use crate::exit::UsageError;
use crate::report::{identity, terminal};

const RINGLOG: &str = "ringlog";
const MIN_ISR: &str = "min.insync.replicas";

/// A broker that is installed on its hosts. Several sessions can share the hosts.
#[derive(Clone, Debug)]
pub(crate) struct PreparedBroker {
    pub(crate) package: Arc<BrokerPackage>,
    pub(crate) deployment: Arc<Deployment>,
}

/// Starts the chosen broker on the hosts, once or repeatedly.
#[derive(Debug)]
pub(super) struct ClusterLauncher {
    pub(super) definition: BrokerDefinition,
    tls: bool,
    /// `None` until the first start, so that an invalid load is refused before any host is contacted.
    installed: Option<PreparedBroker>,
    certificate: Option<Arc<Certificate>>,
}

impl ClusterLauncher {
    /// Adapts `workload` to the cluster. Returns `None` without `--broker-hosts`.
    pub(super) fn new(
        args: &BenchArgs,
        workload: &mut LoadOptions,
    ) -> anyhow::Result<Option<ClusterLauncher>> {
        if let Some(prepared) = &args.prepared {
            let tls = args.knobs.tls == Some(true);
            let certificate = tls.then(|| prepared.deployment.certificate().map(Arc::new)).transpose()?;
            let definition = prepared.package.definition.clone();
            return Ok(Some(ClusterLauncher {
                definition,
                tls,
                installed: args.prepared.clone(),
                certificate,
            }));
        }

        let nodes = args.ssh.broker_hosts.len();
        if nodes == 0 {
            return Ok(None);
        }
        let name = args.broker.as_deref().unwrap_or(RINGLOG);
        let definition =
            BrokerDefinition::read(&builtin::lab(None)?.join("peers"), name).map_err(UsageError::because)?;
        ensure!(
            args.broker_binary.is_none() || args.starts_ringlog(),
            UsageError::new(format!("a ringlog binary cannot run as {name}; drop --broker"))
        );
        let definition = definition.with_binary(args.broker_binary.as_deref())?;
        definition.check(nodes, !args.set.is_empty(), true)?;
        let tls = args.knobs.tls.or(workload.tls) == Some(true);
        ensure!(
            !tls || !definition.start.tls.is_empty(),
            UsageError::new(format!("the definition of {name} has no TLS listener; drop --tls"))
        );
        if !args.starts_ringlog() && !workload.broker_config.is_empty() {
            let names: Vec<String> = workload.broker_config.drain(..).map(|setting| setting.name).collect();
            terminal::note(&format!(
                "note    the workload's broker-config is for Ringlog and was ignored: {}; configure {name} with --set",
                names.join(", ")
            ));
        }
        if workload.nodes.take().is_some_and(|wanted| wanted != nodes) {
            terminal::note("note    the workload's nodes key is ignored, because each host runs one broker");
        }
        default_replication(args, workload);
        definition.topic.iter().for_each(|(name, value)| workload.default_topic_config(name, value));
        Ok(Some(ClusterLauncher { definition, tls, installed: None, certificate: None }))
    }

    pub(super) fn deployment(&self) -> Option<&Deployment> {
        Some(&self.installed.as_ref()?.deployment)
    }

    /// Starts the brokers and points `args` at them, as if the user had named them with `--brokers`.
    pub(super) fn start(
        &mut self,
        args: &mut BenchArgs,
        settled: &ResolvedLoad,
        out: &Path,
        stop: &AtomicBool,
    ) -> anyhow::Result<Target> {
        let nodes = args.ssh.broker_hosts.len().max(settled.nodes);
        let PreparedBroker { package, deployment } = match &mut self.installed {
            Some(installed) => installed,
            empty => {
                let cache = default_dirs::split(&args.data)[0].join("peers");
                let package = BrokerPackage::fetch(self.definition.clone(), &cache)?;
                let bytes = disk::cluster_bytes(args, &settled.plan) / nodes as u64;
                let deployment = Deployment::over_ssh(&args.ssh.options(), &[&package], bytes, stop)?;
                deployment.check_space(&package, &args.set, bytes, bytes)?;
                self.certificate = self.tls.then(|| deployment.certificate().map(Arc::new)).transpose()?;
                empty.insert(PreparedBroker { package: Arc::new(package), deployment: Arc::new(deployment) })
            }
        };
        let name = match self.definition.name.as_str() {
            RINGLOG => format!("{RINGLOG} {}", identity::build()),
            _ => format!("{} {}", self.definition.title, self.definition.version),
        };
        terminal::note(&format!("start   {name}"));
        let spec = ClusterSpec {
            nodes,
            cores: args.broker_cores.clone(),
            settings: args.set.clone(),
            certificate: self.certificate.clone(),
            log_prefix: out.join("broker"),
        };
        let cluster = deployment.start(package, &spec, stop)?;
        args.brokers.clone_from(if self.tls { &cluster.tls_addresses } else { &cluster.addresses });
        let properties = self.certificate.iter().map(|certificate| certificate.trust()).collect();
        args.security = SecurityArgs { command_config: None, properties };
        args.monitor_hosts = cluster.monitored_hosts();
        args.worker_binary = deployment.worker_binary();
        let admin: Result<_, String> = cluster.admin_overrides().iter().map(|value| value.parse()).collect();
        args.remote.broker_admin = admin.map_err(anyhow::Error::msg)?;

        let hosts = deployment.machines();
        let host_warnings =
            health::warnings_of(hosts.iter().map(|(host, _, health)| (host.as_str(), health)));
        Ok(Target::Temporary { name, cluster: Box::new(cluster), host_warnings })
    }
}

/// Applies the usual production settings where the user chose none: three replicas, two of them in sync.
fn default_replication(args: &BenchArgs, workload: &mut LoadOptions) {
    let default = *workload.replication_factor.get_or_insert(args.ssh.broker_hosts.len().min(3) as i16);
    let is_set_on_brokers = args.set.iter().any(|set| set.split('=').next() == Some(MIN_ISR))
        || workload.broker_config.iter().any(|setting| setting.name == MIN_ISR);
    if args.knobs.replication_factor.unwrap_or(default) >= 3 && !is_set_on_brokers {
        workload.default_topic_config(MIN_ISR, "2");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::Bench;
    use crate::bench::resolve::settle;

    fn args(line: &str) -> BenchArgs {
        Bench::parse(format!("bench {line}").split(' ')).expect(line).args
    }

    #[test]
    fn replication_follows_the_hosts_unless_the_user_chose_it() {
        for (line, replicas, min_isr) in [
            ("a,b", 2, None),
            ("a,b,c,d", 3, Some("2")),
            ("a,b,c --replication-factor 1", 1, None),
            ("a,b,c --topic-config min.insync.replicas=3", 3, Some("3")),
            ("a,b,c --set min.insync.replicas=3", 3, None),
        ] {
            let (args, mut file) = (args(&format!("--broker-hosts {line}")), LoadOptions::default());
            default_replication(&args, &mut file);
            let plan = settle(&args.knobs, &file, String::new()).plan;
            let found = plan.topic_configs.iter().find(|(name, _)| name == MIN_ISR);
            assert_eq!(
                (plan.replication, found.map(|(_, value)| value.as_str())),
                (replicas, min_isr),
                "{line}"
            );
        }
    }
}
