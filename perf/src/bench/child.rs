//! Manages the local broker of a benchmark, which runs `ringlog serve` as a child process.
//!
//! This does not use the definition in `perf/peers`, because settings may have paths that are relative to the user's
//! directory.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Once;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use load::cpus::cpus_of;
use rustix::process::{Pid, Signal};
use rustix::thread::{sched_getaffinity, sched_setaffinity};

use crate::certificate::Certificate;
use crate::default_dirs;
use crate::process::{SupervisedProcess, end_within, last_output_line, poll_until, signal};
use crate::report::machine;
use crate::stop::check_interrupt;

/// Timeout for a broker to print its `ready` line, as on SSH hosts.
const READY_TIMEOUT: Duration = Duration::from_secs(90);

/// Polling interval while waiting for a broker to become ready.
const READY_LOOK: Duration = Duration::from_millis(1);

/// How long a broker may take to stop before it is killed. As in the packaged service, this covers the part of
/// the journal backlog that a stop copies by default, on a slow disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

/// Clock ticks per second in `/proc/stat` and `/proc/PID/stat`. The kernel ABI fixes this value.
pub(super) const TICKS_PER_S: f64 = 100.0;

/// A running broker process.
#[derive(Debug)]
pub struct BrokerProcess {
    process: SupervisedProcess,
    /// Whether the benchmark killed the broker, in which case an unsuccessful exit is expected.
    killed: bool,
    /// The client `host:port` from the broker's `ready` line.
    pub address: String,
    /// The `host:port` of the broker's admin endpoint.
    pub admin: Option<String>,
    /// Time from process start to the `ready` line.
    pub ready: Duration,
    log: PathBuf,
}

/// CPU and memory usage of a process, or the sum over several.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct ResourceUsage {
    /// User and system CPU time since the process started, in seconds.
    pub cpu_seconds: f64,
    /// Current resident memory in bytes. The kernel's peak value is not used, because it includes earlier benchmark
    /// runs against the same process.
    pub rss_bytes: u64,
}

impl ResourceUsage {
    /// Returns the usage of process `pid` so far, or zero if it does not exist.
    #[must_use]
    pub fn of(pid: u32) -> ResourceUsage {
        let read = |file| std::fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
        usage(&read("stat"), &read("status"))
    }
}

impl std::iter::Sum for ResourceUsage {
    fn sum<I: Iterator<Item = ResourceUsage>>(all: I) -> ResourceUsage {
        all.fold(ResourceUsage::default(), |sum, usage| ResourceUsage {
            cpu_seconds: sum.cpu_seconds + usage.cpu_seconds,
            rss_bytes: sum.rss_bytes + usage.rss_bytes,
        })
    }
}

/// Lets the broker start in a container whose engine discards flushes, as `podman run --rm` does.
fn allow_volatile_container(broker: &mut Command, data: &Path) {
    static WARNING: Once = Once::new();

    let is_volatile = |dir: &&Path| {
        let options = machine::fingerprint(dir).mount_options;
        options.split(',').any(|option| matches!(option, "volatile" | "fsync=volatile"))
    };
    let Some(dir) = default_dirs::split(data).into_iter().find(is_volatile) else { return };

    // This is `disk.allow_volatile`, in the only form that a release without the setting ignores.
    broker.env("KAFKA_DISK_ALLOW__VOLATILE", "true");
    WARNING.call_once(|| {
        eprintln!(
            "warning the container discards flushes in {}, so the results are not those of durable topics; use a \
             volume with --data",
            dir.display()
        );
    });
}

impl BrokerProcess {
    /// Starts `ringlog serve` on a free port and waits for its `ready` line. All its output goes to `log`.
    pub fn start(data: &Path, cores: &str, log: &Path, stop: &AtomicBool) -> anyhow::Result<BrokerProcess> {
        let exe = std::env::current_exe().context("cannot locate the ringlog executable")?;
        Ok(all_ready(vec![BrokerProcess::launch(&exe, data, cores, &[], None, log)?], stop)?.remove(0))
    }

    /// Starts a broker without waiting for it, because the brokers of a cluster only become ready together.
    pub(super) fn launch(
        exe: &Path,
        data: &Path,
        cores: &str,
        sets: &[String],
        certificate: Option<&Certificate>,
        log: &Path,
    ) -> anyhow::Result<BrokerProcess> {
        let log_file = File::create(log).with_context(|| format!("cannot create {}", log.display()))?;
        let mut command = Command::new(exe);
        command.args(["serve", "--stop-at-eof", "--cores", cores]);
        match certificate {
            None => command.args(["--listen", "127.0.0.1:0"]),
            Some(certificate) => command
                .args(["--listen", "SSL://127.0.0.1:0", "--set"])
                .arg(format!("ssl.keystore.location={}", certificate.path().display())),
        };
        command.arg("--data").arg(data);
        allow_volatile_container(&mut command, data);
        // The default comes first, so that the user's settings override it.
        for set in std::iter::once("admin.listen=127.0.0.1:0").chain(sets.iter().map(String::as_str)) {
            command.args(["--set", set]);
        }

        // However the benchmark exits, the pipe closes and the broker then stops. In its own process group, the broker
        // survives Ctrl-C until the benchmark stops it gracefully.
        let process = SupervisedProcess::spawn(command.stdin(Stdio::piped()).process_group(0), log_file)
            .with_context(|| format!("cannot start the broker {}", exe.display()))?;
        let (address, log) = (String::new(), log.to_path_buf());
        Ok(BrokerProcess { process, killed: false, address, admin: None, ready: Duration::ZERO, log })
    }

    /// Reads the addresses from the `ready` line, if the broker has printed it.
    fn poll_ready(&mut self) -> anyhow::Result<()> {
        let (status, output) = (self.process.child.try_wait()?, self.said());
        let Some((line, _)) = output.split_once("ready BROKERS=").and_then(|(_, rest)| rest.split_once('\n'))
        else {
            let (code, said) = (status.and_then(|status| status.code()), last_output_line(&output).into());
            let is_starting = status.is_none() && self.process.started.elapsed() < READY_TIMEOUT;
            ensure!(is_starting, BrokerStartError { code, said });
            return Ok(());
        };

        let mut words = line.split_ascii_whitespace();
        self.address = words.next().context("the broker's ready line has no address")?.to_string();
        self.admin = words.find_map(|word| word.strip_prefix("ADMIN=")).map(str::to_string);
        self.ready = self.process.started.elapsed();
        super::io_backend::show_fallback_warning(&output);
        Ok(())
    }

    /// Returns the broker's output so far.
    #[must_use]
    pub fn said(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// Returns the broker's process ID.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.process.child.id()
    }

    /// Returns the CPU that each broker core is pinned to, in core order. Unpinned cores are omitted.
    #[must_use]
    pub fn cpus(&self) -> Vec<u32> {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.pid())).into_iter().flatten().flatten();
        let core = |thread: std::fs::DirEntry| {
            let name = std::fs::read_to_string(thread.path().join("comm")).ok()?;
            let core: u32 = name.trim_end().strip_prefix("core-")?.parse().ok()?;
            let thread = thread.file_name().to_str()?.parse().ok().and_then(Pid::from_raw)?;
            let [cpu] = cpus_of(Some(thread))[..] else { return None };
            Some((core, u32::try_from(cpu).ok()?))
        };
        threads.filter_map(core).collect::<BTreeMap<_, _>>().into_values().collect()
    }

    /// Lets the kernel move the broker's threads among the CPUs of this process.
    pub(super) fn unpin(&self) {
        let Ok(usable) = sched_getaffinity(None) else { return };
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.pid())).into_iter().flatten().flatten();
        for thread in threads.filter_map(|thread| Pid::from_raw(thread.file_name().to_str()?.parse().ok()?)) {
            // Fails for threads that have exited and for io_uring workers.
            let _ = sched_setaffinity(Some(thread), &usable);
        }
    }

    /// Kills the broker with SIGKILL, to simulate a crash.
    pub(super) fn kill(&mut self) {
        self.killed = true;
        signal(&self.process.child, Signal::KILL);
    }

    /// Shuts the broker down gracefully and waits for it to exit. Kills it after a timeout.
    pub fn stop(self) -> anyhow::Result<()> {
        self.drain();
        self.end()
    }

    /// Sends SIGTERM to start a graceful shutdown.
    pub(super) fn drain(&self) {
        signal(&self.process.child, Signal::TERM);
    }

    /// Waits for the broker to exit after `drain`. Kills it after a timeout.
    pub(super) fn end(mut self) -> anyhow::Result<()> {
        match end_within(&mut self.process.child, STOP_TIMEOUT)? {
            Some(status) if status.success() || self.killed => Ok(()),
            Some(status) => bail!("the broker exited with {status}"),
            None => bail!("the broker did not stop within {STOP_TIMEOUT:?} and was killed"),
        }
    }
}

/// Waits until all brokers are ready.
///
/// # Errors
/// Returns the [`BrokerStartError`] of the first broker that exits, because the others may be waiting for it.
pub(super) fn all_ready(
    mut brokers: Vec<BrokerProcess>,
    stop: &AtomicBool,
) -> anyhow::Result<Vec<BrokerProcess>> {
    let is_starting = |broker: &BrokerProcess| broker.address.is_empty();
    poll_until(Duration::MAX, READY_LOOK, || {
        check_interrupt(stop)?;
        brokers.iter_mut().filter(|broker| is_starting(broker)).try_for_each(BrokerProcess::poll_ready)?;
        anyhow::Ok((!brokers.iter().any(is_starting)).then_some(()))
    })?;
    Ok(brokers)
}

/// Error returned when a broker exits or times out before it is ready.
#[derive(Debug, thiserror::Error)]
#[error("the broker did not start: {said}")]
pub struct BrokerStartError {
    /// The broker's exit code, if it exited by itself.
    pub code: Option<i32>,
    /// The last line of the broker's output.
    pub said: String,
}

/// Parses the contents of `/proc/PID/stat` and `/proc/PID/status`. Missing values are zero.
pub(super) fn usage(stat: &str, status: &str) -> ResourceUsage {
    // The process name may contain spaces and parentheses, so skip to the last `)`. Field 3 comes next.
    let fields = stat.rsplit_once(')').map(|(_, rest)| rest.split_ascii_whitespace()).into_iter().flatten();
    let ticks: f64 = fields.skip(11).take(2).filter_map(|t| t.parse::<f64>().ok()).sum();
    let resident_kib = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))
        .and_then(|rest| rest.split_ascii_whitespace().next()?.parse::<u64>().ok())
        .unwrap_or(0);
    ResourceUsage { cpu_seconds: ticks / TICKS_PER_S, rss_bytes: resident_kib.saturating_mul(1024) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_usage_is_parsed_from_proc_files() {
        let stat = "41 (ring) log) S 1 41 41 0 -1 4194560 900 0 0 0 250 150 0 0 20 0 3 0 77 1 2";
        let got = usage(stat, "Name:\tringlog\nVmHWM:\t   4096 kB\nVmRSS:\t 2048 kB\n");
        assert_eq!(got, ResourceUsage { cpu_seconds: 4.0, rss_bytes: 2 << 20 });
        assert_eq!(usage("", ""), ResourceUsage::default());
    }
}
