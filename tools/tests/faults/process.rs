//! Runs `ringlog serve` as a child process, so that tests can signal, kill, pause or limit it.

#![allow(dead_code, reason = "each test file uses only part of this module")]

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::harness::{Client, page, samples};

/// Default timeout when waiting for a condition.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// A broker process. It is killed on drop.
pub(crate) struct Process {
    child: Child,
    pub(crate) addr: SocketAddr,
    pub(crate) admin: SocketAddr,
    log: tempfile::NamedTempFile,
    stdout: BufReader<ChildStdout>,
}

/// A broker process that exited before it became ready.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) status: ExitStatus,
    pub(crate) said: String,
}

/// Returns the `ringlog` arguments that start a broker on the CPUs in `cores`.
pub(crate) fn serve(data: &Path, cores: &str, set: &[&str]) -> Vec<String> {
    let mut args: Vec<String> =
        ["serve", "--listen", "127.0.0.1:0", "--cores", cores, "--data"].map(str::to_owned).to_vec();
    args.push(data.display().to_string());

    // Short-lived brokers would each write 200 MiB of zeros per shard. A later setting overrides this one.
    args.extend(["--set".to_owned(), "journal.fill_bytes=0".to_owned()]);
    for set in set.iter().chain(&["admin.listen=127.0.0.1:0"]) {
        args.extend(["--set".to_owned(), (*set).to_owned()]);
    }
    args
}

/// Reads the client and admin addresses from a broker's `ready` line.
fn read_addresses(stdout: &mut impl BufRead) -> Option<(SocketAddr, SocketAddr)> {
    let mut ready = String::new();
    stdout.read_line(&mut ready).expect("text");
    let at = |name: &str| ready.split_whitespace().find_map(|word| word.strip_prefix(name)?.parse().ok());
    at("BROKERS=").zip(at("ADMIN="))
}

impl Process {
    /// Starts a broker, and panics if it does not become ready.
    #[track_caller]
    pub(crate) fn start(data: &Path, cores: &str, set: &[&str]) -> Process {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        command.args(serve(data, cores, set));
        match Process::run(&mut command) {
            Ok(process) => process,
            Err(ended) => panic!("it did not start: {} {}", ended.status, ended.said),
        }
    }

    /// Runs a command that eventually executes a broker, and waits until the broker is ready or exits.
    pub(crate) fn run(command: &mut Command) -> Result<Process, Ended> {
        let log = tempfile::NamedTempFile::new().expect("a temporary file");
        let said = Stdio::from(log.reopen().expect("the same file"));
        let mut child = command.stdout(Stdio::piped()).stderr(said).spawn().expect("the command runs");
        let mut stdout = BufReader::new(child.stdout.take().expect("piped"));
        let Some((addr, admin)) = read_addresses(&mut stdout) else {
            let status = child.wait().expect("its end");
            return Err(Ended { status, said: std::fs::read_to_string(log.path()).unwrap_or_default() });
        };
        Ok(Process { child, addr, admin, log, stdout })
    }

    /// Waits until a broker that restarts by itself is ready again, on new ports.
    pub(crate) fn await_restart(&mut self) {
        crate::harness::until("the restart", || self.said().contains("restarting"));
        (self.addr, self.admin) =
            read_addresses(&mut self.stdout).unwrap_or_else(|| panic!("{}", self.said()));
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(self.addr)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the broker's log output so far.
    pub(crate) fn said(&self) -> String {
        std::fs::read_to_string(self.log.path()).unwrap_or_default()
    }

    /// Returns the HTTP response body for `path` on the admin endpoint.
    pub(crate) fn text(&self, path: &str) -> String {
        self.page(path).split_once("\r\n\r\n").expect("HTTP").1.to_owned()
    }

    /// Returns the full HTTP response for `path` on the admin endpoint.
    pub(crate) fn page(&self, path: &str) -> String {
        page(self.admin, path)
    }

    /// A metric, summed over the cores.
    pub(crate) fn metric(&self, name: &str) -> u64 {
        self.metric_of_cores(name).iter().sum()
    }

    /// Returns the per-core values of a metric.
    pub(crate) fn metric_of_cores(&self, name: &str) -> Vec<u64> {
        samples(&self.page("/metrics"), name).into_iter().map(|value| value as u64).collect()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("a process");
    }

    /// Waits for the process to exit and returns its status, or `None` if it is still running after `limit`.
    pub(crate) fn ended_within(&mut self, limit: Duration) -> Option<ExitStatus> {
        let end = Instant::now() + limit;
        while Instant::now() < end {
            if let Some(status) = self.child.try_wait().expect("its status") {
                return Some(status);
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        None
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(mut self) {
        self.child.kill().expect("SIGKILL");
        self.child.wait().expect("its end");
    }

    /// Sends SIGTERM and asserts that the broker exits successfully.
    #[track_caller]
    pub(crate) fn stop(mut self) {
        self.signal(Signal::TERM);
        let status = self.ended_within(PATIENCE);
        assert!(status.is_some_and(|status| status.success()), "{status:?} {}", self.said());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns a command that runs `program` as root, through `sudo -n` if necessary.
pub(crate) fn as_root(program: &str) -> Command {
    if rustix::process::geteuid().is_root() {
        return Command::new(program);
    }
    let mut sudo = Command::new("sudo");
    sudo.args(["-n", program]);
    sudo
}
