//! Prepares and checks the SSH hosts before any broker starts. One attempt reports the problems of all hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::thread;

use anyhow::{anyhow, bail, ensure};
use client::host_port;
use report::run::data::MachineFingerprint;
use text::exit::{PreconditionError, sentence};
use text::stop::check_interrupt;
use text::{terminal, units};

use super::connection::AgentConnection;
use super::health::HostHealth;
use super::install::{self, Bundle, UnwritableDir};
use super::package::BrokerPackage;
use super::protocol::{AgentRequest, HostFacts};
use super::{probes, space};
use crate::ssh::{BrokerHost, HostOptions, PENDING_LOGINS_MAX, PORTS_PER_BROKER, REMOTE_DIR_DEFAULT};

/// The ports that each kind of host connects to, as offsets from `--broker-port`: 0 is the plaintext listener, 1 the
/// controller or inter-broker listener, 2 the TLS listener and 3 the admin endpoint.
const PORTS_FROM_BROKERS: &[u16] = &[0, 1];
const PORTS_FROM_CLIENTS: &[u16] = &[0, 2];
const PORTS_FROM_COORDINATOR: &[u16] = &[0, 2, 3];

/// Temporary brokers do not authenticate clients, so moving the coordinator is safer than exposing them.
const BASTION_ADVICE: &str =
    "if the hosts are behind a bastion, run this command on a client host; otherwise ";

const MEMORY_FILE_SYSTEMS: [&str; 2] = ["tmpfs", "ramfs"];
const NETWORK_FILE_SYSTEMS: [&str; 14] = [
    "nfs",
    "nfs4",
    "cifs",
    "smb3",
    "afs",
    "ceph",
    "lustre",
    "gpfs",
    "beegfs",
    "panfs",
    "wekafs",
    "fuse.sshfs",
    "fuse.glusterfs",
    "fuse.ceph-fuse",
];

/// Hosts that have passed all checks.
#[derive(Debug)]
pub(super) struct PreparedHosts {
    pub(super) brokers: Vec<PreparedHost>,
    /// The path of `ringlog` on the client hosts.
    pub(super) worker_binary: String,
}

#[derive(Debug)]
pub(super) struct PreparedHost {
    pub(super) destination: String,
    /// The name or IP address that others connect to. An IPv6 address has no brackets.
    pub(super) address: String,
    /// The path of `ringlog`, which may start with `~/`.
    pub(super) binary: String,
    /// The absolute path of `--remote-dir`.
    pub(super) dir: String,
    /// The directory of each copied package, by the name of its definition.
    pub(super) homes: BTreeMap<String, String>,
    pub(super) machine: MachineFingerprint,
    pub(super) health: HostHealth,
}

/// A host whose agent is running.
struct ConnectedHost {
    host: PreparedHost,
    agent: AgentConnection,
    free_bytes: u64,
    /// Whether the user has named the broker's address. Otherwise it is that of the SSH server.
    is_address_named: bool,
    private_addresses: BTreeSet<IpAddr>,
}

/// Problems, each with the hosts that have it.
#[derive(Default)]
struct HostProblems(Vec<(Vec<String>, String)>);

impl HostProblems {
    fn add(&mut self, host: &str, problems: anyhow::Result<Vec<String>>) {
        for problem in problems.unwrap_or_else(|error| vec![sentence(&error)]) {
            // The errors of an agent already name its host.
            let problem = problem.strip_prefix(&format!("{host}: ")).unwrap_or(&problem).to_owned();
            match self.0.iter_mut().find(|(_, known)| *known == problem) {
                Some((hosts, _)) if hosts.iter().any(|known| known == host) => {}
                Some((hosts, _)) => hosts.push(host.to_owned()),
                None => self.0.push((vec![host.to_owned()], problem)),
            }
        }
    }

    /// Records the hosts that failed, and returns the others.
    fn keep_connected(
        &mut self,
        results: Vec<(String, anyhow::Result<ConnectedHost>)>,
    ) -> Vec<ConnectedHost> {
        let results = results.into_iter();
        results
            .filter_map(|(host, result)| result.map_err(|error| self.add(&host, Err(error))).ok())
            .collect()
    }

    fn into_result(self) -> Result<(), PreconditionError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let lines: Vec<String> =
            self.0.iter().map(|(hosts, text)| format!("  {}: {text}", hosts.join(", "))).collect();
        Err(PreconditionError::new(format!("the hosts are not ready:\n{}", lines.join("\n"))))
    }
}

/// Installs Ringlog on all hosts and `packages` on the broker hosts, and checks disks, programs and ports.
pub(super) fn prepare(
    options: &HostOptions,
    packages: &[&BrokerPackage],
    bytes_per_host: u64,
    stop: &AtomicBool,
) -> anyhow::Result<PreparedHosts> {
    let count = options.broker_hosts.len() + options.client_hosts.len();
    terminal::note(&format!("check   {}", units::counted(count as u64, "SSH host")));
    let with_files = packages.iter().filter(|package| package.has_files());
    let bundles = with_files.map(|package| Bundle::directory(&package.definition.name, &package.home));
    let bundles = bundles.collect::<anyhow::Result<Vec<_>>>()?;
    let preflight = Preflight { options, executable: &Bundle::executable()?, stop };
    let mut problems = HostProblems::default();
    let mut brokers = problems.keep_connected(preflight.connect_all(&options.broker_hosts, &bundles));
    let mut clients = problems.keep_connected(preflight.connect_clients());
    let check = |broker: &mut ConnectedHost| {
        (broker.host.destination.clone(), preflight.check_broker(broker, packages, bytes_per_host))
    };
    in_parallel(&mut brokers, check).into_iter().for_each(|(host, found)| problems.add(&host, found));
    brokers.retain_mut(|broker| {
        let chosen = preflight.choose_address(broker);
        chosen.map_err(|error| problems.add(&broker.host.destination, Err(error))).is_ok()
    });
    preflight.check_network(&mut brokers, &mut clients, &mut problems);
    check_interrupt(stop)?;
    problems.into_result()?;

    let check_health = |broker: &mut ConnectedHost| {
        let dir = Path::new(&broker.host.dir).join("data");
        broker.host.health = broker.agent.call(AgentRequest::CheckHealth { dir }, stop)?;
        anyhow::Ok(())
    };
    in_parallel(&mut brokers, check_health).into_iter().collect::<anyhow::Result<()>>()?;
    describe(&brokers, &clients);

    let worker_binary = clients.first().or(brokers.first()).map(|first| first.host.binary.clone());
    let brokers = brokers.into_iter().map(|each| each.host).collect();
    Ok(PreparedHosts { brokers, worker_binary: worker_binary.unwrap_or_default() })
}

#[derive(Clone, Copy)]
struct Preflight<'a> {
    options: &'a HostOptions,
    executable: &'a Bundle,
    stop: &'a AtomicBool,
}

impl Preflight<'_> {
    fn connect_all(
        self,
        hosts: &[BrokerHost],
        packages: &[Bundle],
    ) -> Vec<(String, anyhow::Result<ConnectedHost>)> {
        in_parallel(&mut hosts.to_vec(), |host| (host.destination.clone(), self.connect(host, packages)))
    }

    /// `--remote-dir` often names a data disk that only the broker hosts have. The client hosts then use the default.
    fn connect_clients(self) -> Vec<(String, anyhow::Result<ConnectedHost>)> {
        let hosts = self.options.client_hosts.iter().cloned();
        let hosts: Vec<_> = hosts.map(|destination| BrokerHost { destination, address: None }).collect();
        let results = self.connect_all(&hosts, &[]);
        let dir = &self.options.remote_dir;
        match results
            .iter()
            .find(|(_, result)| result.as_ref().is_err_and(anyhow::Error::is::<UnwritableDir>))
        {
            Some((host, _)) if dir != REMOTE_DIR_DEFAULT => {
                terminal::note(&format!(
                    "note    {dir} is not writable on {host}, so the client hosts use {REMOTE_DIR_DEFAULT}"
                ));
                let options =
                    &HostOptions { remote_dir: REMOTE_DIR_DEFAULT.to_owned(), ..self.options.clone() };
                Preflight { options, ..self }.connect_all(&hosts, &[])
            }
            _ => results,
        }
    }

    fn connect(self, host: &BrokerHost, packages: &[Bundle]) -> anyhow::Result<ConnectedHost> {
        let Preflight { options, executable, stop } = self;
        let installed = install::install(options, &host.destination, executable, packages, stop)?;
        let binary = install::binary_path(options, executable);
        let agent = AgentConnection::over_ssh(options, &host.destination, &binary)?;
        let facts: HostFacts =
            agent.call(AgentRequest::Inspect { dir: Path::new(&installed.dir).join("data") }, stop)?;
        let is_address_named = host.address.is_some();
        let host = PreparedHost {
            destination: host.destination.clone(),
            address: host.address.clone().unwrap_or(installed.ssh_address),
            binary,
            homes: packages
                .iter()
                .map(|package| (package.name.clone(), package.home(&installed.dir)))
                .collect(),
            dir: installed.dir,
            machine: facts.machine,
            health: HostHealth::default(),
        };
        Ok(ConnectedHost {
            host,
            agent,
            free_bytes: facts.free_bytes,
            is_address_named,
            private_addresses: facts.private_addresses,
        })
    }

    fn check_broker(
        self,
        broker: &ConnectedHost,
        packages: &[&BrokerPackage],
        bytes: u64,
    ) -> anyhow::Result<Vec<String>> {
        let ConnectedHost { host, agent, free_bytes, .. } = broker;
        let mut problems =
            Vec::from_iter(disk_problem(&host.dir, &host.machine.filesystem, *free_bytes, bytes));
        for definition in packages.iter().map(|package| &package.definition) {
            let programs = definition.host_programs().into_iter().map(str::to_owned).collect();
            let request = AgentRequest::CheckPrograms { programs, java: definition.start.java };
            problems.extend(agent.call::<Vec<String>>(request, self.stop)?);
        }
        Ok(problems)
    }

    /// Keeps the broker on one interface, which must be private unless the user has named it.
    fn choose_address(self, broker: &mut ConnectedHost) -> anyhow::Result<()> {
        let ConnectedHost { host, agent, is_address_named, private_addresses, .. } = broker;
        ensure!(
            !host.address.is_empty(),
            "the SSH server does not report its address; use --broker-hosts HOST=ADDRESS"
        );

        let bind = |address| agent.call::<Option<IpAddr>>(AgentRequest::BindAddress { address }, self.stop);
        let found = single_interface_address(&host.address, probes::resolve(&host.address), bind)?;

        host.address = check_exposure(&host.address, found, *is_address_named).map_err(|problem| {
            anyhow!("{problem}; {}", address_advice(&host.destination, private_addresses))
        })?;
        Ok(())
    }

    /// Listens on the brokers' ports, and connects to them from every host that will do so during the benchmark.
    fn check_network(
        self,
        brokers: &mut [ConnectedHost],
        clients: &mut [ConnectedHost],
        problems: &mut HostProblems,
    ) {
        let mut listening = Vec::new();
        for (index, broker) in brokers.iter().enumerate() {
            match self.listen(broker, &brokers[..index]) {
                Ok(found) if found.is_empty() => {
                    listening.push((broker.host.destination.clone(), broker.host.address.clone()));
                }
                found => problems.add(&broker.host.destination, found),
            }
        }
        let local = self.blocked_ports(&listening, PORTS_FROM_COORDINATOR, BASTION_ADVICE, |addresses| {
            Ok(probes::connect(&addresses))
        });
        problems.add("this machine", local);
        for (sources, offsets) in [(brokers, PORTS_FROM_BROKERS), (clients, PORTS_FROM_CLIENTS)] {
            let probe = |source: &mut ConnectedHost| {
                let connect = |addresses| source.agent.call(AgentRequest::Connect { addresses }, self.stop);
                (source.host.destination.clone(), self.blocked_ports(&listening, offsets, "", connect))
            };
            in_parallel(sources, probe).into_iter().for_each(|(host, found)| problems.add(&host, found));
        }
    }

    fn listen(self, broker: &ConnectedHost, earlier: &[ConnectedHost]) -> anyhow::Result<Vec<String>> {
        let address = broker.host.address.clone();
        if let Some(twin) = earlier.iter().find(|other| other.host.address == address) {
            bail!(
                "the address {address} is listed twice, first for {}; list each host once, or use --broker-hosts \
                 HOST=ADDRESS",
                twin.host.destination
            );
        }
        let ports = (0..PORTS_PER_BROKER).map(|offset| self.options.first_port + offset).collect();
        broker.agent.call(AgentRequest::Listen { address, ports }, self.stop)
    }

    /// Returns a problem for each of `brokers`, given as destination and address, with ports that `connect` cannot reach.
    fn blocked_ports(
        self,
        brokers: &[(String, String)],
        offsets: &[u16],
        first_advice: &str,
        connect: impl FnOnce(Vec<String>) -> anyhow::Result<Vec<Option<String>>>,
    ) -> anyhow::Result<Vec<String>> {
        let ports = || offsets.iter().map(|offset| i32::from(self.options.first_port + offset));
        let endpoints =
            brokers.iter().flat_map(|(_, address)| ports().map(move |port| host_port(address, port)));
        let errors = connect(endpoints.collect())?;
        let problems = brokers.iter().zip(errors.chunks(offsets.len())).filter_map(|((host, address), errors)| {
            let reason = errors.iter().flatten().next()?;
            let blocked = ports().zip(errors).filter(|(_, error)| error.is_some());
            let blocked: Vec<String> = blocked.map(|(port, _)| host_port(address, port)).collect();
            Some(format!(
                "cannot connect to {host} at {}: {reason}; {first_advice}open the firewall for this source only, or \
                 change --broker-port or the address (--broker-hosts {host}=ADDRESS)",
                blocked.join(", ")
            ))
        });
        Ok(problems.collect())
    }
}

/// Returns an address that the host can `bind` to one interface: the `given` one, or else the IP address that the
/// coordinator `resolved` it to. That must replace the name, or the broker would connect to itself on loopback.
fn single_interface_address(
    given: &str,
    resolved: Option<IpAddr>,
    bind: impl Fn(String) -> anyhow::Result<Option<IpAddr>>,
) -> anyhow::Result<Option<(String, IpAddr)>> {
    let resolved = resolved.filter(|ip| !ip.is_loopback()).map(|ip| ip.to_string());
    for address in std::iter::once(given.to_owned()).chain(resolved) {
        if let Some(ip) = bind(address.clone())? {
            return Ok(Some((address, ip)));
        }
    }
    Ok(None)
}

/// Returns the address that was `found` for the `given` one, or the reason why a broker must not listen there.
fn check_exposure(given: &str, found: Option<(String, IpAddr)>, is_named: bool) -> Result<String, String> {
    match found {
        Some((address, ip)) if is_named || probes::is_private(ip) => Ok(address),
        Some(_) => {
            Err(format!("{given} is a public address, and a temporary broker does not authenticate clients"))
        }
        None => Err(format!(
            "no interface has the address {given}, and a temporary broker must not listen on all interfaces, because \
             it does not authenticate clients"
        )),
    }
}

fn address_advice(destination: &str, private_addresses: &BTreeSet<IpAddr>) -> String {
    let flag = format!("--broker-hosts {destination}=ADDRESS");
    if private_addresses.is_empty() {
        return format!(
            "restrict the broker's ports with a firewall, and name one of the host's addresses with {flag}"
        );
    }

    let addresses: Vec<String> = private_addresses.iter().map(IpAddr::to_string).collect();
    format!(
        "name one of the host's private addresses ({}) with {flag}, and run this command in that network",
        addresses.join(", ")
    )
}

fn disk_problem(dir: &str, filesystem: &str, free_bytes: u64, data_bytes: u64) -> Option<String> {
    let problem = if MEMORY_FILE_SYSTEMS.contains(&filesystem) {
        format!("is in memory ({filesystem}), where flushes have no effect; choose a disk")
    } else if NETWORK_FILE_SYSTEMS.contains(&filesystem) {
        format!("is on {filesystem}, so the benchmark would measure the file server; choose a local disk")
    } else {
        return space::shortage(dir, free_bytes, data_bytes, 0);
    };
    Some(format!("{dir} {problem} with --remote-dir"))
}

fn describe(brokers: &[ConnectedHost], clients: &[ConnectedHost]) {
    for ConnectedHost { host, free_bytes, .. } in brokers {
        let PreparedHost { destination, address, dir, machine, health, .. } = host;
        let iops = health.write_iops.map_or("unknown".to_owned(), units::grouped);
        terminal::note(&format!(
            "host    {destination} at {address} · {} · {} · {} free in {dir} ({}) · {} · {iops} write IOPS",
            units::counted(machine.cores.into(), "CPU"),
            units::bytes(machine.memory_bytes),
            units::bytes(*free_bytes),
            machine.filesystem,
            format!("{} {}", machine.device, machine.device_model).trim_end()
        ));
        for warning in &health.warnings {
            terminal::note(&format!("warning {destination}: {warning}"));
        }

        if clients
            .iter()
            .any(|client| client.host.destination == *destination || client.host.address == *address)
        {
            terminal::note(&format!(
                "note    {destination} also generates load, which competes with its broker"
            ));
        }
    }
}

/// Applies `task` to a few hosts at a time, and returns the results in order.
fn in_parallel<H: Send, T: Send>(hosts: &mut [H], task: impl Fn(&mut H) -> T + Sync) -> Vec<T> {
    let (mut results, task) = (Vec::new(), &task);
    for batch in hosts.chunks_mut(PENDING_LOGINS_MAX) {
        thread::scope(|scope| {
            let threads: Vec<_> = batch.iter_mut().map(|host| scope.spawn(move || task(host))).collect();
            results.extend(threads.into_iter().map(|thread| thread.join().expect("a host check panicked")));
        });
    }
    results
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scratch::MARGIN_BYTES;

    #[test]
    fn broker_data_needs_a_local_disk_with_a_margin() {
        assert_eq!(disk_problem("/d", "xfs", MARGIN_BYTES + 5, 5), None);
        for (filesystem, bytes, expected) in
            [("xfs", 6, "free"), ("nfs4", 0, "file server"), ("tmpfs", 0, "memory")]
        {
            assert!(disk_problem("/d", filesystem, MARGIN_BYTES + 5, bytes).unwrap().contains(expected));
        }
    }

    #[test]
    fn a_problem_is_listed_once_with_all_its_hosts() {
        let mut problems = HostProblems::default();
        for (host, problem) in [("a", "no java"), ("b", "full"), ("c", "c: no java"), ("c", "no java")] {
            problems.add(host, Ok(vec![problem.to_owned()]));
        }
        assert!(problems.into_result().unwrap_err().to_string().ends_with(":\n  a, c: no java\n  b: full"));
    }

    #[test]
    fn a_name_is_replaced_only_to_keep_the_broker_on_one_interface() {
        let bind = |address: String| {
            let is_own = ["own", "192.0.2.1", "127.0.1.1"].contains(&address.as_str());
            anyhow::Ok(is_own.then_some(IpAddr::from([192_u8, 0, 2, 1])))
        };
        for (given, resolved, expected) in [
            ("own", "192.0.2.1", Some("own")),
            ("debian", "192.0.2.1", Some("192.0.2.1")),
            ("debian", "127.0.1.1", None),
            ("nat", "192.0.2.2", None),
        ] {
            let chosen = single_interface_address(given, resolved.parse().ok(), bind).unwrap();
            assert_eq!(chosen.map(|(address, _)| address).as_deref(), expected, "{given} at {resolved}");
        }
    }

    #[test]
    fn a_public_address_must_be_named_and_a_foreign_one_is_refused() {
        let is_allowed = |ip: &str, is_named| {
            check_exposure(ip, Some((ip.to_owned(), ip.parse().unwrap())), is_named).is_ok()
        };

        for private in ["10.1.0.1", "172.31.0.1", "100.127.0.1", "127.0.0.1", "fd00::1", "::ffff:192.168.0.1"]
        {
            assert!(is_allowed(private, false), "{private}");
        }
        for public in ["203.0.113.7", "172.32.0.1", "100.128.0.1", "2001:db8::1", "::ffff:203.0.113.7"] {
            assert!(!is_allowed(public, false) && is_allowed(public, true), "{public}");
        }
        assert!(check_exposure("10.1.0.1", None, true).is_err());
    }
}
