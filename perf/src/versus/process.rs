//! Manages a broker process for a comparison: downloading, starting, pinning, pausing, resuming and stopping it.

use std::fs::File;
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use client::Client;
use client::connection_config::ConnectionConfig;
use rustix::process::{Pid, Signal, kill_process_group};
use wire::metadata;

use super::peer::{BrokerDefinition, Placeholders};
use crate::bench::certificate::Certificate;
use crate::bench::child::ResourceUsage;
use crate::exit::PreconditionError;
use crate::process::{end_within, last_output_line};
use crate::scratch::ScratchDir;

/// Polling interval while waiting for a broker to become ready.
const READY_POLL: Duration = Duration::from_millis(5);

/// Timeout for a paused broker to respond after it is resumed.
const AWAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// The directories, CPUs and certificate that brokers run with.
#[derive(Debug, Clone)]
pub(super) struct BrokerEnvironment {
    /// The directory for downloaded packages, which are kept between runs.
    pub(super) homes: PathBuf,
    /// The directory for broker data, which is removed when a broker stops.
    pub(super) data: PathBuf,
    /// The directory for the brokers' log output.
    pub(super) logs: PathBuf,
    /// The brokers' CPUs, as a list such as `0,2-3`.
    pub(super) cores: String,
    /// The certificate for the brokers' TLS listener, if any row needs TLS.
    pub(super) certificate: Option<Arc<Certificate>>,
}

/// Downloads a broker's packages if necessary, and returns their directory.
pub(super) fn fetch(peer: &BrokerDefinition, place: &BrokerEnvironment) -> anyhow::Result<PathBuf> {
    for program in &peer.needs {
        if !on_path(program) {
            bail!(PreconditionError::new(format!("{} needs `{program}` in PATH; install it", peer.title)));
        }
    }
    let home = std::path::absolute(place.homes.join(format!("{}-{}", peer.name, peer.version)))?;
    let Some(fetch) = &peer.fetch else { return Ok(home) };
    if home.join(&fetch.proof).exists() {
        return Ok(home);
    }
    eprintln!("fetch   {} {} into {}", peer.title, peer.version, home.display());
    std::fs::create_dir_all(&home).with_context(|| format!("cannot create {}", home.display()))?;
    let mut words = Placeholders::default();
    words.set("here", peer.here.to_string_lossy());
    words.set("home", home.to_string_lossy());
    for step in &fetch.steps {
        run_setup_step(step, &words, &home)
            .with_context(|| format!("cannot fetch {} {}", peer.title, peer.version))?;
    }
    anyhow::ensure!(
        home.join(&fetch.proof).exists(),
        "the download of {} does not contain {}",
        peer.title,
        fetch.proof
    );
    Ok(home)
}

fn on_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| dir.join(program).is_file())
}

/// Runs one command to completion. If it fails, the error includes the end of its output.
fn run_setup_step(step: &[String], words: &Placeholders, dir: &Path) -> anyhow::Result<()> {
    let [program, arguments @ ..] = step else { bail!("the broker definition has an empty step") };
    let output = Command::new(words.fill(program))
        .args(arguments.iter().map(|argument| words.fill(argument)))
        .current_dir(dir)
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot run {program}"))?;
    if !output.status.success() {
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8_lossy(&said);
        let last: Vec<&str> = said.lines().rev().filter(|line| !line.trim().is_empty()).take(3).collect();
        bail!("`{program}` exited with {}: {}", output.status, last.join(" | "));
    }
    Ok(())
}

/// A running broker process. It is killed and its data is removed on drop.
#[derive(Debug)]
pub(super) struct RunningBroker {
    pub(super) peer: BrokerDefinition,
    pub(super) address: String,
    /// The address of the TLS listener, if the environment has a certificate.
    pub(super) tls_address: String,
    /// Time from process start to the first Metadata response that listed a broker.
    pub(super) ready: Duration,
    child: Child,
    _place: ScratchDir,
    asleep: bool,
}

impl RunningBroker {
    /// Starts `peer` in an empty directory named after `role`, and waits until it is ready.
    pub(super) fn start(
        peer: &BrokerDefinition,
        home: &Path,
        place: &BrokerEnvironment,
        role: &str,
    ) -> anyhow::Result<RunningBroker> {
        let scratch = ScratchDir::new(&std::path::absolute(&place.data)?, role)
            .with_context(|| format!("cannot create a data directory for {}", peer.title))?;
        let [run, data] = ["run", "data"].map(|name| scratch.path().join(name));
        for dir in [&run, &data] {
            std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        }
        let (words, port) = words(peer, home, place, &run, &data)?;
        for (name, source) in &peer.start.files {
            let source = peer.here.join(source);
            let text = std::fs::read_to_string(&source).with_context(|| source.display().to_string())?;
            std::fs::write(run.join(name), words.fill(&text))?;
        }
        for step in &peer.start.prepare {
            run_setup_step(step, &words, &run).with_context(|| format!("cannot prepare {}", peer.title))?;
        }
        let log_path = place.logs.join(format!("{role}.log"));
        let log = File::options().create(true).append(true).open(&log_path)?;
        let [program, arguments @ ..] = &peer.start.command[..] else { bail!("start.command is empty") };
        let mut command = Command::new(words.fill(program));
        command
            .args(arguments.iter().map(|argument| words.fill(argument)))
            .args(
                peer.start
                    .tls
                    .iter()
                    .filter(|_| place.certificate.is_some())
                    .map(|argument| words.fill(argument)),
            )
            .envs(peer.start.env.iter().map(|(name, value)| (name, words.fill(value))))
            .current_dir(&run)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            // Use a separate process group, so that Ctrl-C reaches only the benchmark and our signals also reach the
            // broker's children.
            .process_group(0);
        let begun = Instant::now();
        let child = spawn_on(&load::cpus::listed(&place.cores), &mut command)
            .with_context(|| format!("cannot start {}", peer.title))?;
        let mut running = RunningBroker {
            peer: peer.clone(),
            address: format!("127.0.0.1:{port}"),
            tls_address: words.fill("127.0.0.1:{port3}"),
            ready: Duration::ZERO,
            child,
            _place: scratch,
            asleep: false,
        };
        running.await_ready(peer.start.ready_within.0).with_context(|| {
            let said = std::fs::read_to_string(&log_path).unwrap_or_default();
            format!("{} did not become ready; last output: {}", peer.title, last_output_line(&said))
        })?;
        running.ready = begun.elapsed();
        Ok(running)
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the current resident memory in bytes.
    pub(super) fn resident(&self) -> Option<u64> {
        Some(ResourceUsage::of(self.pid()).rss_bytes).filter(|bytes| *bytes > 0)
    }

    fn await_ready(&mut self, within: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + within;
        while !answers(&self.address) {
            if let Some(status) = self.child.try_wait()? {
                bail!("the broker exited with {status}");
            }
            if Instant::now() > deadline {
                bail!("no Metadata response listed a broker within {within:?}");
            }
            std::thread::sleep(READY_POLL);
        }
        Ok(())
    }

    /// Pauses the broker with SIGSTOP.
    pub(super) fn sleep(&mut self) {
        if !self.asleep {
            self.signal(Signal::STOP);
            self.asleep = true;
        }
    }

    /// Resumes the broker and waits until it responds.
    pub(super) fn wake(&mut self) -> anyhow::Result<()> {
        if self.asleep {
            self.signal(Signal::CONT);
            self.asleep = false;
        }
        self.await_ready(AWAKE_TIMEOUT)
            .with_context(|| format!("{} did not respond after SIGCONT", self.peer.title))
    }

    /// Stops the broker gracefully, or kills it after its stop timeout.
    pub(super) fn end(mut self) {
        self.signal(Signal::CONT);
        self.signal(Signal::TERM);
        let _ = end_within(&mut self.child, self.peer.start.stop_within.0);
    }

    fn signal(&self, signal: Signal) {
        // Ignore errors, because the broker may have exited already.
        let _ = kill_process_group(Pid::from_child(&self.child), signal);
    }
}

impl Drop for RunningBroker {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.child.wait();
    }
}

/// Returns the placeholder values for one broker start, and the value of `{port}`.
fn words(
    peer: &BrokerDefinition,
    home: &Path,
    place: &BrokerEnvironment,
    run: &Path,
    data: &Path,
) -> anyhow::Result<(Placeholders, u16)> {
    // Keep all listeners open until every port is known, so that no port is chosen twice.
    let held: Vec<TcpListener> = (0..3)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<Result<_, _>>()
        .context("cannot find a free port")?;
    let ports: Vec<u16> = held.iter().map(|l| Ok(l.local_addr()?.port())).collect::<std::io::Result<_>>()?;
    let exe = std::env::current_exe().context("cannot locate the ringlog executable")?;
    let mut words = Placeholders::default();
    words.set("here", peer.here.to_string_lossy());
    words.set("home", home.to_string_lossy());
    words.set("run", run.to_string_lossy());
    words.set("data", data.to_string_lossy());
    words.set("ringlog", exe.to_string_lossy());
    words.set("cores", place.cores.clone());
    if let Some(certificate) = &place.certificate {
        words.set("keystore", certificate.path().to_string_lossy());
    }
    for (word, port) in ["port", "port2", "port3"].into_iter().zip(&ports) {
        words.set(word, port.to_string());
    }
    Ok((words, ports[0]))
}

/// Spawns a command with all its threads pinned to `cpus`. It is spawned from a pinned thread, because a child
/// inherits that thread's affinity.
fn spawn_on(cpus: &[u32], command: &mut Command) -> anyhow::Result<Child> {
    let mut set = rustix::thread::CpuSet::new();
    cpus.iter().for_each(|cpu| set.set(*cpu as usize));
    std::thread::scope(|scope| {
        let starter = scope.spawn(|| -> anyhow::Result<Child> {
            rustix::thread::sched_setaffinity(None, &set)
                .context("cannot pin the broker to the CPUs in --broker-cores")?;
            Ok(command.spawn()?)
        });
        starter.join().map_err(|_| anyhow::anyhow!("the thread that starts the broker panicked"))?
    })
}

/// Returns whether `address` responds to a Metadata request with at least one broker.
fn answers(address: &str) -> bool {
    let Ok(mut client) = Client::connect(address, &ConnectionConfig::default()) else { return false };
    let request = metadata::Request { topics: Some(Vec::new()), ..metadata::Request::default() };
    client.call::<_, metadata::Response<'_>>(&request).is_ok_and(|answer| !answer.brokers.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(command: &str) -> BrokerDefinition {
        let text = format!(
            "title = 'T'\nversion = '1'\n[start]\ncommand = {command}\nready-within = '2s'\nstop-within = '1s'\n\
             [[mode]]\nname = 'm'\nflushed = false\nmeaning = ''\n"
        );
        toml::from_str(&text).expect("a description")
    }

    fn place(dir: &Path) -> BrokerEnvironment {
        let cpu = load::cpus::usable_cpus()[0].to_string();
        BrokerEnvironment {
            homes: dir.join("homes"),
            data: dir.join("data"),
            logs: dir.to_path_buf(),
            cores: cpu,
            certificate: None,
        }
    }

    #[test]
    fn broker_that_exits_at_startup_reports_its_output_and_leaves_no_data() {
        let dir = tempfile::tempdir().expect("a directory");
        let place = place(dir.path());
        let peer = peer("['sh', '-c', 'echo no such luck; exit 3']");
        let error = RunningBroker::start(&peer, dir.path(), &place, "theirs").expect_err("it ends");
        let said = format!("{error:#}");
        assert!(said.contains("no such luck") && said.contains("exit status: 3"), "{said}");
        assert_eq!(std::fs::read_dir(&place.data).expect("a folder").count(), 0);
    }

    #[test]
    fn packages_are_downloaded_once_and_a_missing_program_is_reported() {
        let dir = tempfile::tempdir().expect("a directory");
        let place = place(dir.path());
        let mut peer = peer("['true']");
        peer.name = "p".to_string();
        let steps = vec![vec!["sh".to_string(), "-c".to_string(), "echo x >> {home}/count".to_string()]];
        peer.fetch = Some(super::super::peer::DownloadSpec { steps, proof: "count".to_string() });
        let home = fetch(&peer, &place).expect("fetched");
        assert_eq!(fetch(&peer, &place).expect("there already"), home);
        assert_eq!(std::fs::read_to_string(home.join("count")).expect("the proof"), "x\n");
        peer.needs = vec!["no-such-program-anywhere".to_string()];
        let error = fetch(&peer, &place).expect_err("it is missing").to_string();
        assert!(error.contains("no-such-program-anywhere"), "{error}");
    }
}
