//! The hosts on which temporary clusters are started: this machine, or checked SSH hosts.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, Once};
use std::time::Duration;

use anyhow::{Context, ensure};
use report::run::data::MachineFingerprint;
use text::default_dirs;
use text::exit::{PreconditionError, UsageError};

use super::connection::AgentConnection;
use super::disk_idle::DiskIdleWait;
use super::health::HostHealth;
use super::launch::{BrokerPlacement, ClusterSpec};
use super::package::BrokerPackage;
use super::preflight::{self, PreparedHosts};
use super::probes;
use super::protocol::{AgentRequest, HostFacts};
use super::running::RunningCluster;
use super::space;
use crate::certificate::Certificate;
use crate::definition::BrokerDefinition;
use crate::disk_idle::DiskIdleMonitor;
use crate::local_data::{LocalData, scratch_parent};
use crate::ports::ReservedPort;
use crate::scratch::remove_abandoned;
use crate::ssh::{HostOptions, PORTS_PER_BROKER};
use crate::topology::CpuTopology;

const LOOPBACK: &str = "127.0.0.1";

/// The name of this machine in reports.
const LOCAL_HOST: &str = "localhost";

/// Hosts that are ready to run brokers.
#[derive(Debug)]
pub struct Deployment {
    /// `None` on this machine.
    ssh: Option<(HostOptions, PreparedHosts)>,
    /// One for each SSH host, or the disks of this machine.
    disks: Vec<DataDisk>,
}

/// A host's directory for brokers' data. Its disk is watched also while no cluster is running.
#[derive(Debug)]
struct DataDisk {
    dir: PathBuf,
    facts: HostFacts,
    watcher: DiskWatcher,
}

#[derive(Debug)]
enum DiskWatcher {
    Local(Mutex<DiskIdleMonitor>),
    Agent(AgentConnection),
}

impl DataDisk {
    fn open(agent: AgentConnection, dir: PathBuf, stop: &AtomicBool) -> anyhow::Result<DataDisk> {
        let facts = agent.call(AgentRequest::Inspect { dir: dir.clone() }, stop)?;
        agent.call::<()>(AgentRequest::WatchDisk { dir: dir.clone() }, stop)?;
        Ok(DataDisk { dir, facts, watcher: DiskWatcher::Agent(agent) })
    }

    /// Records the free space that the wait for an idle disk expects.
    fn record_free_space(&self, stop: &AtomicBool) -> anyhow::Result<()> {
        match &self.watcher {
            DiskWatcher::Local(monitor) => {
                *monitor.lock().expect("waiting does not panic") =
                    DiskIdleMonitor::new(&self.dir, 0, Duration::ZERO);
                Ok(())
            }
            DiskWatcher::Agent(agent) => agent.call(AgentRequest::WatchDisk { dir: self.dir.clone() }, stop),
        }
    }
}

impl Deployment {
    /// Prepares to run brokers on this machine. `data` is a comma-separated list with a directory on each data disk.
    ///
    /// # Errors
    /// If a directory cannot be created.
    pub fn local(data: &Path) -> anyhow::Result<Deployment> {
        let mut disks = Vec::new();
        for dir in default_dirs::split(data) {
            ensure!(
                dir.to_str().is_some(),
                UsageError::new(format!("the path {} is not UTF-8", dir.display()))
            );
            remove_abandoned(&scratch_parent(dir));
            let facts = probes::inspect(dir)?;

            let watcher = DiskWatcher::Local(Mutex::new(DiskIdleMonitor::new(dir, 0, Duration::ZERO)));
            disks.push(DataDisk { dir: dir.to_path_buf(), facts, watcher });
        }
        Ok(Deployment { ssh: None, disks })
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
        if !definition.is_attached {
            ClusterSpec::check_settings(settings)?;
        }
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
        let started = match &self.ssh {
            None => self.start_here(package, spec, stop),
            Some((options, hosts)) => {
                let placements = self.ssh_placements(package, spec, options, hosts);
                let connect = |index: usize| {
                    let host = &hosts.brokers[index];
                    AgentConnection::over_ssh(options, &host.destination, &host.binary).map(Some)
                };
                RunningCluster::start(
                    &package.definition,
                    spec,
                    placements,
                    LocalData::default(),
                    connect,
                    stop,
                )
            }
        };
        let cluster = started.with_context(|| format!("cannot start {}", package.definition.title))?;

        // Files that a broker preallocates at startup stay when its topics are deleted.
        self.disks.iter().try_for_each(|disk| disk.record_free_space(stop))?;
        Ok(cluster)
    }

    fn start_here(
        &self,
        package: &BrokerPackage,
        spec: &ClusterSpec,
        stop: &AtomicBool,
    ) -> anyhow::Result<RunningCluster> {
        let mut definition = package.definition.clone();
        if definition.start.admin {
            self.allow_volatile_container(&mut definition);
        }

        // An attached broker keeps the user's directory, whose path may have a comma that would split `log.dirs`.
        let resolve = |disk: &DataDisk| match definition.is_attached {
            true => Ok(disk.dir.clone()),
            false => std::path::absolute(&disk.dir),
        };
        let disks = self.disks.iter().map(resolve).collect::<Result<_, _>>()?;
        let mut data = LocalData::new(disks, spec.kept_name.clone());

        let mut spec = spec.clone();
        if spec.has_bucket {
            spec.settings.push(format!("tiering.url={}", data.create_bucket()?));
        }

        let placements = self.local_placements(package, &spec, &mut data)?;
        RunningCluster::start(&definition, &spec, placements, data, |_| Ok(None), stop)
    }

    /// Lets Ringlog start in a container whose engine discards flushes, as `podman run --rm` does.
    fn allow_volatile_container(&self, definition: &mut BrokerDefinition) {
        static WARNING: Once = Once::new();

        let is_volatile = |disk: &&DataDisk| {
            let mut options = disk.facts.machine.mount_options.split(',');
            options.any(|option| matches!(option, "volatile" | "fsync=volatile"))
        };
        let Some(disk) = self.disks.iter().find(is_volatile) else { return };

        // This is `disk.allow_volatile`, in the only form that a release without the setting ignores.
        definition.start.env.insert("KAFKA_DISK_ALLOW__VOLATILE".to_owned(), "true".to_owned());
        WARNING.call_once(|| {
            eprintln!(
                "warning the container discards flushes in {}, so the results are not those of durable topics; use a \
                 volume with --data",
                disk.dir.display()
            );
        });
    }

    /// Waits up to `max` until deleted data has freed its space and the disks are idle. Returns the worst result.
    pub fn await_idle_disks(
        &self,
        dirty_max: u64,
        max: Duration,
        stop: &AtomicBool,
    ) -> anyhow::Result<DiskIdleWait> {
        // The hosts wait concurrently.
        for disk in &self.disks {
            if let DiskWatcher::Agent(agent) = &disk.watcher {
                agent.send(AgentRequest::AwaitIdleDisk { dirty_max, max });
            }
        }

        let mut waits = Vec::new();
        for disk in &self.disks {
            waits.push(match &disk.watcher {
                DiskWatcher::Local(monitor) => {
                    monitor.lock().expect("waiting does not panic").await_idle(dirty_max, max)
                }
                DiskWatcher::Agent(agent) => agent.response(stop)?,
            });
        }
        waits.into_iter().reduce(DiskIdleWait::worst).context("there are no broker hosts")
    }

    fn local_placements(
        &self,
        package: &BrokerPackage,
        spec: &ClusterSpec,
        data: &mut LocalData,
    ) -> anyhow::Result<Vec<BrokerPlacement>> {
        let disk = &self.disks[0];
        let cores = spec.cores.as_ref().map(|list| CpuTopology::read().divide(list, spec.nodes));

        let mut placements = Vec::new();
        for index in 0..spec.nodes {
            let reserved: Result<Arc<[_]>, _> = (0..PORTS_PER_BROKER).map(|_| ReservedPort::new()).collect();
            let reserved = reserved.context("cannot find free ports")?;

            placements.push(BrokerPlacement {
                destination: None,
                address: LOOPBACK.to_owned(),
                ports: reserved.iter().map(|port| port.number).collect(),
                _reserved_ports: reserved,
                cores: cores.as_ref().map(|lists| lists[index].clone()),
                host_cpus: disk.facts.cpus / spec.nodes,
                memory_bytes: disk.facts.memory_bytes / spec.nodes as u64,
                scratch_parent: std::path::absolute(scratch_parent(&disk.dir))?,
                data_dirs: data.create_for_broker(index + 1)?,
                home: package.home.display().to_string(),
            });
        }
        Ok(placements)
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
                _reserved_ports: Arc::default(),
                host_cpus: facts.cpus,
                cores: spec.cores.clone(),
                memory_bytes: facts.memory_bytes.min(facts.machine.memory_bytes / sharing as u64),
                scratch_parent: dir.clone(),
                data_dirs: Vec::new(),
                home: host.homes.get(&package.definition.name).cloned().unwrap_or_default(),
            }
        });
        placements.collect()
    }
}
