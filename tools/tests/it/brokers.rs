//! Starts and stops the `ringlog serve` processes of a local cluster.

#![allow(dead_code, reason = "each test binary uses only part of this module")]

use std::io::Write;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use crate::harness::until;

pub(crate) const SECRET: &str = "known to all of them";

/// A broker process with its own data directory.
pub(crate) struct Broker {
    id: usize,
    log: PathBuf,
    arguments: Vec<String>,
    process: Child,
}

impl Broker {
    /// Starts a broker. `ports` lists the inter-broker ports of brokers 1, 2 and so on, and `listen` is this broker's
    /// client port.
    pub(crate) fn start(dir: &Path, id: usize, ports: &[u16], listen: u16, secret: &str) -> Broker {
        let voters: Vec<String> =
            (1..).zip(ports).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
        let talks = [
            format!("interbroker.listen={}", ports[id - 1]),
            format!("interbroker.secret={secret}"),
            format!("controller.quorum.voters={}", voters.join(",")),
        ];
        Broker::start_with(dir, id, listen, &talks)
    }

    /// Starts a broker with the inter-broker port `own`. If `known` is set, the broker joins the cluster through that
    /// inter-broker port.
    pub(crate) fn join(dir: &Path, id: usize, (own, known): (u16, Option<u16>), listen: u16) -> Broker {
        let known = known.map(|port| format!("127.0.0.1:{port}")).unwrap_or_default();
        let talks = [
            format!("interbroker.listen={own}"),
            format!("interbroker.secret={SECRET}"),
            format!("controller.quorum.bootstrap.servers={known}"),
        ];
        Broker::start_with(dir, id, listen, &talks)
    }

    pub(crate) fn start_with(dir: &Path, id: usize, listen: u16, settings: &[String]) -> Broker {
        let mut command = vec!["serve".to_owned()];
        for setting in settings.iter().chain([&format!("node.id={id}")]) {
            command.extend(["--set".to_owned(), setting.clone()]);
        }
        Broker::start_by(command, dir, id, listen)
    }

    /// Like [`Broker::join`], but uses `ringlog cluster join`.
    pub(crate) fn join_by_command(dir: &Path, id: usize, (own, known): (u16, u16), listen: u16) -> Broker {
        let command = format!("cluster join 127.0.0.1:{known} --id {id} --interbroker {own} --set");
        let command = command.split(' ').map(str::to_owned).chain([format!("interbroker.secret={SECRET}")]);
        Broker::start_by(command.collect(), dir, id, listen)
    }

    pub(crate) fn start_by(mut arguments: Vec<String>, dir: &Path, id: usize, listen: u16) -> Broker {
        let data = dir.join(format!("broker-{id}"));
        arguments.extend(["--data".to_owned(), data.display().to_string()]);
        arguments.extend(["--listen".to_owned(), format!("127.0.0.1:{listen}")]);
        let log = data.with_extension("log");
        let process = run(&arguments, &log);
        Broker { id, log, arguments, process }
    }

    pub(crate) fn said(&self, what: &str) -> usize {
        std::fs::read_to_string(&self.log).expect("a log").matches(what).count()
    }

    #[track_caller]
    pub(crate) fn until_said(&self, what: &str, times: usize) {
        until(&format!("broker {} says {what:?} {times} times", self.id), || self.said(what) >= times);
    }

    pub(crate) fn pid(&self) -> rustix::process::Pid {
        rustix::process::Pid::from_child(&self.process)
    }

    pub(crate) fn kill(&mut self) {
        self.process.kill().expect("it runs");
        self.process.wait().expect("it ends");
    }

    pub(crate) fn stop(mut self) {
        rustix::process::kill_process(self.pid(), rustix::process::Signal::TERM).expect("it runs");
        assert!(self.process.wait().expect("it ends").success());
    }

    pub(crate) fn start_again(&mut self) {
        self.process = run(&self.arguments, &self.log);
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            eprintln!(
                "log of broker {}:\n{}",
                self.id,
                std::fs::read_to_string(&self.log).unwrap_or_default()
            );
        }
    }
}

fn run(arguments: &[String], log: &Path) -> Child {
    let log = std::fs::OpenOptions::new().create(true).append(true).open(log).expect("a log");
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.args(arguments).args(["--cores", "0"]);
    command.env("RINGLOG_MEMORY__POOL_BYTES", "33554432").env("RINGLOG_JOURNAL__FIRST_FILE_BYTES", "4194304");
    // The build directory may be in a container that discards flushes.
    command.env("RINGLOG_DISK_ALLOW_VOLATILE", "true");
    // Short-lived brokers would each write 200 MiB of zeros per shard.
    command.env("RINGLOG_JOURNAL_FILL_BYTES", "0");
    command.stdout(log.try_clone().expect("a log")).stderr(log).spawn().expect("the binary runs")
}

/// Returns free ports below the ephemeral range, so that no other socket takes one of them before a broker binds it
/// or while a broker restarts.
pub(crate) fn ports<const N: usize>() -> [u16; N] {
    const FIRST: u32 = 10_000;
    const COUNT: u32 = 20_000;
    static ISSUED: AtomicU32 = AtomicU32::new(0);
    // Concurrent test runs start at different ports.
    let start = std::process::id() * 200;
    let candidates =
        (0..COUNT).map(|_| (FIRST + (start + ISSUED.fetch_add(1, Ordering::Relaxed)) % COUNT) as u16);
    let mut free = candidates.filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok());
    [(); N].map(|()| free.next().expect("a free port"))
}

/// Runs a `ringlog` command against `brokers` with `input` on stdin, and returns its standard output.
#[track_caller]
pub(crate) fn ringlog(brokers: &str, arguments: &str, input: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.args(arguments.split(' ')).args(["--brokers", brokers]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the binary runs");
    child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("it reads");
    let output = child.wait_with_output().expect("it ends");
    assert!(output.status.success(), "ringlog {arguments}: {:?}", output.status);
    String::from_utf8(output.stdout).expect("text")
}
