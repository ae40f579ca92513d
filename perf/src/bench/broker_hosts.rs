//! The temporary cluster that a benchmark starts on `--broker-hosts`.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::ensure;
use client::security::SecurityArgs;
use load::plan::{Mode, Pace};

use super::distributed::LoadSpec;
use super::load_options::LoadOptions;
use super::quantity::{DurationArg, SettingArg};
use super::resolve::{ResolvedLoad, settle};
use super::target::Target;
use super::{BenchArgs, builtin, disk};
use crate::certificate::Certificate;
use crate::default_dirs;
use crate::deploy::{BrokerDefinition, BrokerPackage, ClusterSpec, Deployment, health};
use crate::exit::UsageError;
use crate::report::{identity, terminal};

const RINGLOG: &str = "ringlog";
const MIN_ISR: &str = "min.insync.replicas";

/// Starts the chosen broker on the hosts, once or repeatedly.
#[derive(Debug)]
pub(super) struct ClusterLauncher {
    pub(super) definition: BrokerDefinition,
    tls: bool,
    /// `None` until the first start, so that an invalid load is refused before any host is contacted.
    installed: Option<(BrokerPackage, Deployment)>,
    certificate: Option<Arc<Certificate>>,
}

impl ClusterLauncher {
    /// Adapts `workload` to the cluster. Returns `None` without `--broker-hosts`.
    pub(super) fn new(
        args: &BenchArgs,
        workload: &mut LoadOptions,
    ) -> anyhow::Result<Option<ClusterLauncher>> {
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
        definition.topic.iter().for_each(|(name, value)| default_topic_config(workload, name, value));
        Ok(Some(ClusterLauncher { definition, tls, installed: None, certificate: None }))
    }

    /// Starts the brokers and points `args` at them, as if the user had named them with `--brokers`.
    pub(super) fn start(
        &mut self,
        args: &mut BenchArgs,
        settled: &ResolvedLoad,
        out: &Path,
        stop: &AtomicBool,
    ) -> anyhow::Result<Target> {
        let nodes = args.ssh.broker_hosts.len();
        let (package, deployment) = match &mut self.installed {
            Some(installed) => installed,
            empty => {
                let cache = default_dirs::split(&args.data)[0].join("peers");
                let package = BrokerPackage::fetch(self.definition.clone(), &cache)?;
                let bytes = disk::cluster_bytes(args, &settled.plan) / nodes as u64;
                let deployment = Deployment::over_ssh(&args.ssh.options(), &[&package], bytes, stop)?;
                deployment.check_space(&package, &args.set, bytes, bytes)?;
                self.certificate = self.tls.then(|| deployment.certificate().map(Arc::new)).transpose()?;
                empty.insert((package, deployment))
            }
        };
        let name = match self.definition.name.as_str() {
            RINGLOG => format!("{RINGLOG} {}", identity::build()),
            _ => format!("{} {}", self.definition.title, self.definition.version),
        };
        terminal::note(&format!("start   {name}"));
        let spec = ClusterSpec {
            nodes,
            cores: None,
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
        default_topic_config(workload, MIN_ISR, "2");
    }
}

fn default_topic_config(workload: &mut LoadOptions, name: &str, value: &str) {
    if workload.topic_config.iter().all(|setting| setting.name != name) {
        workload.topic_config.push(SettingArg { name: name.to_owned(), value: value.to_owned() });
    }
}

/// A steady version of the `measured` load, which makes a JVM compile the code that the measurement will use.
pub(super) fn warm_up_load(
    measured: &ResolvedLoad,
    duration: Duration,
    topic: String,
) -> anyhow::Result<ResolvedLoad> {
    let plan = &measured.plan;
    let mut options = LoadOptions {
        mode: Some(if plan.mode.produces() { plan.mode } else { Mode::Both }),
        rate: Some(if let Pace::Open { records_per_s, .. } = plan.pace { records_per_s } else { 0.0 }),
        duration: Some(DurationArg(duration)),
        warmup: Some(DurationArg(Duration::ZERO)),
        warmup_tolerance: None,
        preload: None,
        preload_remote: None,
        catch_up: None,
        catch_up_after: None,
        catch_up_once: None,
        // Slow consumers would take hours to drain the records of an unlimited rate.
        processing_time: None,
        topic: None,
        ..LoadSpec::of(measured).options()?.unpaced()
    };
    if options.rate == Some(0.0) {
        // These options need a fixed rate.
        (options.batch_records, options.key_spread) = (None, None);
    }
    let mut load = settle(&options, &LoadOptions::default(), topic);
    load.plan.read_back = false;
    Ok(load)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::{Bench, workload};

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

    #[test]
    fn every_workload_has_a_valid_warm_up_on_its_own_topic() {
        for (name, _) in builtin::workloads() {
            let args = args(&format!("--workload {name} --topic mine"));
            let measured = settle(&args.knobs, &workload::of(&args).expect(name), String::new());
            let plan = warm_up_load(&measured, Duration::from_secs(1), "warm".to_owned()).expect(name).plan;
            assert_eq!(plan.check(), Ok(()), "{name}");
            assert_eq!(
                (plan.topic.as_str(), plan.preload_bytes, plan.duration.as_secs()),
                ("warm", 0, 1),
                "{name}"
            );
        }
    }
}
