//! The hosts on which temporary clusters are started: this machine, or checked SSH hosts.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, ensure};
use report::run::data::MachineFingerprint;
use serde::de::DeserializeOwned;
use text::exit::{PreconditionError, UsageError};

use super::cluster::RunningCluster;
use super::connection::{AgentConnection, LOCAL_HOST};
use super::disk_idle::DiskIdleWait;
use super::health::HostHealth;
use super::launch::{BrokerPlacement, ClusterSpec};
use super::package::BrokerPackage;
use super::preflight::{self, PreparedHosts};
use super::probes;
use super::protocol::{AgentRequest, HostFacts};
use super::space;
use crate::certificate::Certificate;
use crate::ssh::{HostOptions, PORTS_PER_BROKER};
use crate::topology::CpuTopology;

const LOOPBACK: &str = "127.0.0.1";

/// Hosts that are ready to run brokers.
#[derive(Debug)]
pub struct Deployment {
    /// `None` on this machine.
    ssh: Option<(HostOptions, PreparedHosts)>,
    /// One for each broker host.
    disks: Vec<DataDisk>,
}

/// A directory for scratch directories, and the agent that watches its disk, also while no cluster is running.
#[derive(Debug)]
struct DataDisk {
    dir: PathBuf,
    facts: HostFacts,
    agent: AgentConnection,
}

impl DataDisk {
    fn open(agent: AgentConnection, dir: PathBuf, stop: &AtomicBool) -> anyhow::Result<DataDisk> {
        let facts = agent.call(AgentRequest::Inspect { dir: dir.clone() }, stop)?;
        agent.call::<()>(AgentRequest::WatchDisk { dir: dir.clone() }, stop)?;
        Ok(DataDisk { dir, facts, agent })
    }
}

impl Deployment {
    /// Prepares to run brokers on this machine, with their data in `data`.
    pub fn local(data: &Path) -> anyhow::Result<Deployment> {
        let dir = std::path::absolute(data)?;
        ensure!(dir.to_str().is_some(), UsageError::new(format!("the path {} is not UTF-8", dir.display())));
        let disk = DataDisk::open(AgentConnection::local()?, dir, &AtomicBool::new(false))?;
        Ok(Deployment { ssh: None, disks: vec![disk] })
    }

    /// Checks all hosts, and copies this binary and `packages` to those that lack them.
    pub fn over_ssh(
        options: &HostOptions,
        packages: &[&BrokerPackage],
        bytes_per_host: u64,
        stop: &AtomicBool,
    ) -> anyhow::Result<Deployment> {
        packages.iter().try_for_each(|package| package.definition.check(1, false, true))?;
        let hosts = preflight::prepare(options, packages, bytes_per_host, stop)?;
        let mut disks = Vec::new();
        for host in &hosts.brokers {
            let agent = AgentConnection::over_ssh(options, &host.destination, &host.binary)?;
            disks.push(DataDisk::open(agent, Path::new(&host.dir).join("data"), stop)?);
        }
        Ok(Deployment { ssh: Some((options.clone(), hosts)), disks })
    }

    /// Returns the number of broker hosts, or `None` on this machine, which runs any number of brokers.
    pub fn broker_count(&self) -> Option<usize> {
        self.ssh.as_ref().map(|(_, hosts)| hosts.brokers.len())
    }

    /// Returns the name, fingerprint and health of each broker host.
    pub fn machines(&self) -> Vec<(String, MachineFingerprint, HostHealth)> {
        let Some((_, hosts)) = &self.ssh else {
            return vec![(LOCAL_HOST.to_owned(), self.disks[0].facts.machine.clone(), HostHealth::default())];
        };
        hosts
            .brokers
            .iter()
            .map(|host| (host.destination.clone(), host.machine.clone(), host.health.clone()))
            .collect()
    }

    /// Returns the value of `--remote-binary` for the client hosts.
    pub fn worker_binary(&self) -> Option<String> {
        self.ssh.as_ref().map(|(_, hosts)| hosts.worker_binary.clone())
    }

    /// Generates a certificate for the brokers' addresses.
    pub fn certificate(&self) -> anyhow::Result<Certificate> {
        let Some((_, hosts)) = &self.ssh else { return Certificate::new() };
        Certificate::for_hosts(hosts.brokers.iter().map(|host| host.address.clone()).collect())
    }

    /// Checks that `nodes` brokers of `package` can be started with `settings`, without starting them.
    pub fn check(&self, package: &BrokerPackage, nodes: usize, settings: &[String]) -> anyhow::Result<()> {
        let definition = &package.definition;
        definition.check(nodes, !settings.is_empty(), self.ssh.is_some())?;
        ClusterSpec::check_settings(settings)?;
        ensure!(nodes > 0, UsageError::new("a cluster needs at least one broker"));
        if let Some(hosts) = self.broker_count() {
            ensure!(
                nodes <= hosts,
                UsageError::new(format!("{nodes} brokers need {nodes} --broker-hosts, not {hosts}"))
            );
        } else {
            let problems = probes::check_programs(&definition.needs, definition.start.java).join("; ");
            ensure!(
                problems.is_empty(),
                PreconditionError::new(format!("cannot run {}: {problems}", definition.title))
            );
        }
        Ok(())
    }

    /// Checks that each SSH host has space for `stored` bytes of records, and for the journals of a Ringlog broker that
    /// receives `written` bytes in total.
    pub fn check_space(
        &self,
        package: &BrokerPackage,
        settings: &[String],
        stored: u64,
        written: u64,
    ) -> anyhow::Result<()> {
        let with_journals = self.ssh.iter().filter(|_| package.definition.start.admin);
        for (host, disk) in with_journals.flat_map(|(_, hosts)| &hosts.brokers).zip(&self.disks) {
            let journals = space::journal_bytes(settings, disk.facts.cpus, written);
            if let Some(problem) = space::shortage(&host.dir, disk.facts.free_bytes, stored, journals) {
                return Err(PreconditionError::new(format!("{}: {problem}", host.destination)).into());
            }
        }
        Ok(())
    }

    /// Starts a cluster, on the first `spec.nodes` hosts, and waits until every broker lists all brokers.
    pub fn start(
        &self,
        package: &BrokerPackage,
        spec: &ClusterSpec,
        stop: &AtomicBool,
    ) -> anyhow::Result<RunningCluster> {
        self.check(package, spec.nodes, &spec.settings)?;
        let placements = match &self.ssh {
            None => self.local_placements(package, spec)?,
            Some((options, hosts)) => self.ssh_placements(package, spec, options, hosts),
        };
        let connect = |index: usize| {
            let Some((options, hosts)) = &self.ssh else { return AgentConnection::local() };
            AgentConnection::over_ssh(
                options,
                &hosts.brokers[index].destination,
                &hosts.brokers[index].binary,
            )
        };
        let cluster = RunningCluster::start(&package.definition, spec, placements, connect, stop)
            .with_context(|| format!("cannot start {}", package.definition.title))?;
        // Files that a broker preallocates at startup stay when its topics are deleted.
        self.call_all::<()>(|disk| AgentRequest::WatchDisk { dir: disk.dir.clone() }, stop)?;
        Ok(cluster)
    }

    /// Waits up to `max` until deleted data has freed its space and the disks are idle. Returns the worst result.
    pub fn await_idle_disks(
        &self,
        dirty_max: u64,
        max: Duration,
        stop: &AtomicBool,
    ) -> anyhow::Result<DiskIdleWait> {
        let waits = self.call_all(|_| AgentRequest::AwaitIdleDisk { dirty_max, max }, stop)?;
        waits.into_iter().reduce(DiskIdleWait::worst).context("there are no broker hosts")
    }

    fn call_all<T: DeserializeOwned>(
        &self,
        request: impl Fn(&DataDisk) -> AgentRequest,
        stop: &AtomicBool,
    ) -> anyhow::Result<Vec<T>> {
        self.disks.iter().for_each(|disk| disk.agent.send(request(disk)));
        self.disks.iter().map(|disk| disk.agent.response(stop)).collect()
    }

    fn local_placements(
        &self,
        package: &BrokerPackage,
        spec: &ClusterSpec,
    ) -> anyhow::Result<Vec<BrokerPlacement>> {
        let (disk, per_broker) = (&self.disks[0], usize::from(PORTS_PER_BROKER));
        let ports = free_ports(spec.nodes * per_broker).context("cannot find free ports")?;
        let cores = spec.cores.as_ref().map(|list| CpuTopology::read().divide(list, spec.nodes));
        let placement = |(index, ports): (usize, &[u16])| BrokerPlacement {
            destination: None,
            address: LOOPBACK.to_owned(),
            ports: ports.to_vec(),
            cores: cores.as_ref().map(|lists| lists[index].clone()),
            host_cpus: disk.facts.cpus / spec.nodes,
            memory_bytes: disk.facts.memory_bytes / spec.nodes as u64,
            data_dir: disk.dir.clone(),
            home: package.home.display().to_string(),
        };
        Ok(ports.chunks(per_broker).enumerate().map(placement).collect())
    }

    fn ssh_placements(
        &self,
        package: &BrokerPackage,
        spec: &ClusterSpec,
        options: &HostOptions,
        hosts: &PreparedHosts,
    ) -> Vec<BrokerPlacement> {
        let disks = &self.disks[..spec.nodes];
        let placements = hosts.brokers.iter().zip(disks).map(|(host, DataDisk { dir, facts, .. })| {
            let sharing = disks.iter().filter(|other| other.facts.boot_id == facts.boot_id).count();
            BrokerPlacement {
                destination: Some(host.destination.clone()),
                address: host.address.clone(),
                ports: (0..PORTS_PER_BROKER).map(|offset| options.first_port + offset).collect(),
                host_cpus: facts.cpus,
                cores: spec.cores.clone(),
                memory_bytes: facts.memory_bytes.min(facts.machine.memory_bytes / sharing as u64),
                data_dir: dir.clone(),
                home: host.homes.get(&package.definition.name).cloned().unwrap_or_default(),
            }
        });
        placements.collect()
    }
}

/// Returns `count` different TCP ports that are free on loopback.
pub fn free_ports(count: usize) -> std::io::Result<Vec<u16>> {
    // Keep all listeners open until every port is known, so that no port is chosen twice.
    let held: Vec<TcpListener> =
        (0..count).map(|_| TcpListener::bind((LOOPBACK, 0))).collect::<Result<_, _>>()?;
    held.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}
