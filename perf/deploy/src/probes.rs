//! Checks this host's memory, programs and ports.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, TcpListener, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use report::host::machine;
use rustix::fs::{Access, access};
use text::exit::PreconditionError;

use super::disk_idle;
use super::protocol::HostFacts;
use crate::process::last_output_line;
use crate::scratch;

/// Long enough for two retransmissions of a SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Creates `dir`, deletes the abandoned scratch directories in it, and describes this host.
pub(super) fn inspect(dir: &Path) -> anyhow::Result<HostFacts> {
    fs::create_dir_all(dir)
        .map_err(|e| PreconditionError::new(format!("cannot create {}: {e}", dir.display())))?;
    scratch::remove_abandoned(dir);
    let machine = machine::fingerprint(dir);
    Ok(HostFacts {
        free_bytes: disk_idle::free(dir),
        cpus: std::thread::available_parallelism().map_or(1, usize::from),
        memory_bytes: cgroup_memory_limit().unwrap_or(u64::MAX).min(machine.memory_bytes),
        boot_id: fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default(),
        private_addresses: private_addresses(&fs::read_to_string("/proc/net/fib_trie").unwrap_or_default()),
        machine,
    })
}

fn cgroup_memory_limit() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let hierarchies = [("0::/", "", "memory.max"), (":memory:/", "memory", "memory.limit_in_bytes")];
    let lowest = |(prefix, mount, file): (&str, &str, &str)| {
        let (_, group) = groups.lines().find_map(|line| line.split_once(prefix))?;
        let root = Path::new("/sys/fs/cgroup").join(mount);
        let limit =
            |dir: &Path| fs::read_to_string(root.join(dir).join(file)).ok()?.trim().parse::<u64>().ok();
        Path::new(group).ancestors().filter_map(limit).min()
    };
    hierarchies.into_iter().filter_map(lowest).min()
}

/// Looks up an executable in `PATH`.
pub(super) fn find_program(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    let mut files = std::env::split_paths(&path).map(|dir| dir.join(program));
    files.find(|file| file.is_file() && access(file, Access::EXEC_OK).is_ok())
}

/// Returns a message for each missing program, or for a Java that is older than `java`.
pub(super) fn check_programs(programs: &[String], java: Option<u32>) -> Vec<String> {
    let missing = programs.iter().filter(|program| find_program(program).is_none());
    let describe = |program: &String| match java {
        Some(oldest) if program == "java" => format!("`java` is not in PATH; install Java {oldest} or later"),
        _ => format!("`{program}` is not in PATH; install it"),
    };
    let mut problems: Vec<String> = missing.map(describe).collect();
    if problems.is_empty() {
        problems.extend(java.and_then(|oldest| check_java(oldest).err()).map(|error| format!("{error:#}")));
    }
    problems
}

fn check_java(oldest: u32) -> anyhow::Result<()> {
    let output =
        Command::new("java").args(["-XX:-UsePerfData", "-version"]).output().context("cannot run java")?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let major = java_major(&text)
        .with_context(|| format!("`java -version` printed no version: {}", last_output_line(&text)))?;
    anyhow::ensure!(major >= oldest, "Java {major} is too old; put Java {oldest} or later first in PATH");
    Ok(())
}

/// Parses the output of `java -version`. Java 8 calls itself 1.8.
fn java_major(output: &str) -> Option<u32> {
    let (_, version) = output.split_once(" version \"")?;
    version.strip_prefix("1.").unwrap_or(version).split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

/// Returns the IP address on which to accept connections to `address`, or `None` if no interface has it. That happens
/// behind NAT, and if the host resolves its own name to loopback, as Debian does.
///
/// Temporary brokers do not authenticate clients, so they never listen on all interfaces.
pub(super) fn bind_address(address: &str) -> Option<IpAddr> {
    let wants_loopback = address == "localhost" || address.parse::<IpAddr>().is_ok();
    let ip = resolve(address).filter(|ip| !ip.is_unspecified() && (wants_loopback || !ip.is_loopback()))?;
    TcpListener::bind((ip, 0)).is_ok().then_some(ip)
}

/// Like [`bind_address`], for an address that the host must have.
pub(super) fn require_bind_address(address: &str) -> Result<IpAddr, PreconditionError> {
    bind_address(address)
        .ok_or_else(|| PreconditionError::new(format!("no interface has the address {address}")))
}

/// Returns whether the internet cannot route to `ip`.
pub(super) fn is_private(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            // Kubernetes networks and VPNs use the shared address space, 100.64.0.0/10.
            let is_shared = matches!(ip.octets(), [100, 64..=127, ..]);
            ip.is_private() || is_shared || ip.is_loopback() || ip.is_link_local()
        }
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_loopback() || ip.is_unicast_link_local(),
    }
}

/// Finds the host's private IPv4 addresses in the kernel's routing table, where a `host LOCAL` line follows each.
fn private_addresses(fib_trie: &str) -> BTreeSet<IpAddr> {
    let mut addresses = BTreeSet::new();
    for entry in fib_trie.split("|-- ").filter(|entry| entry.contains("/32 host LOCAL")) {
        let Some(Ok(ip)) = entry.lines().next().map(str::parse::<IpAddr>) else { continue };

        if is_private(ip) && !ip.is_loopback() {
            addresses.insert(ip);
        }
    }
    addresses
}

/// Resolves `address` as Java does, which tries only the first IPv4 address of a name.
pub(super) fn resolve(address: &str) -> Option<IpAddr> {
    (address, 0).to_socket_addrs().ok()?.map(|at| at.ip()).min_by_key(IpAddr::is_ipv6)
}

pub(super) fn listen(ip: IpAddr, port: u16) -> Result<TcpListener, PreconditionError> {
    TcpListener::bind((ip, port)).map_err(|e| {
        PreconditionError::new(format!(
            "cannot listen on port {port}: {e}; choose other ports with --broker-port"
        ))
    })
}

/// Connects to all `addresses` concurrently, and returns the error for each.
pub(super) fn connect(addresses: &[String]) -> Vec<Option<String>> {
    let attempt = |address: &str| client::connect(address, CONNECT_TIMEOUT).err().map(|e| e.to_string());
    std::thread::scope(|scope| {
        let threads: Vec<_> = addresses.iter().map(|address| scope.spawn(move || attempt(address))).collect();
        threads.into_iter().map(|thread| thread.join().expect("connecting does not panic")).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_hosts_own_private_addresses_are_suggested() {
        let entry = |ip, kind| format!("   |-- {ip}\n      /32 {kind}\n");
        let table = [
            entry("10.0.0.7", "host LOCAL"),
            entry("10.0.0.255", "link BROADCAST"),
            entry("127.0.0.1", "host LOCAL"),
            entry("203.0.113.7", "host LOCAL"),
        ];
        assert_eq!(private_addresses(&table.concat()), BTreeSet::from([IpAddr::from([10, 0, 0, 7])]));
    }

    #[test]
    fn a_broker_never_listens_on_all_interfaces() {
        assert_eq!(bind_address("127.0.0.1"), Some(IpAddr::from([127, 0, 0, 1])));
        assert_eq!(bind_address("0.0.0.0"), None);
    }

    #[test]
    fn java_versions_of_both_numbering_schemes_are_parsed() {
        assert_eq!(java_major("java version \"1.8.0_402\""), Some(8));
        assert_eq!(java_major("Picked up JAVA_TOOL_OPTIONS: -Xss1m\nopenjdk version \"17.0.15\""), Some(17));
        assert_eq!(java_major("openjdk version \"25-ea\" 2025-09-16"), Some(25));
        assert_eq!(java_major("Error: could not open jvm.cfg"), None);
    }
}
