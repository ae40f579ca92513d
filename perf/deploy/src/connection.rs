//! The coordinator's connection to one agent.

use std::fs::File;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, bail};
use serde::de::DeserializeOwned;
use text::exit::{self, RunFailed};
use text::stop::check_interrupt;

use super::protocol::{AgentMessage, AgentRequest};
use crate::ssh::channel::{Liveness, MessageReader, spawn_writer};
use crate::ssh::{HostOptions, SshProcess};

/// The name of this machine in messages.
pub(super) const LOCAL_HOST: &str = "localhost";

/// Polling interval while waiting for an agent. It limits the precision of a broker's start time.
pub(super) const POLL: Duration = Duration::from_millis(2);

#[derive(Debug)]
enum AgentProcess {
    Local(Child),
    Ssh(SshProcess),
}

/// The state that the reading thread updates.
#[derive(Debug, Default)]
struct Inbox {
    response: Option<serde_json::Value>,
    /// The exit code and message of the first failure.
    failure: Option<(u8, String)>,
    log: Option<File>,
}

/// A running agent. Dropping it waits until the agent has stopped its broker and deleted the data, or is unreachable.
#[derive(Debug)]
pub(super) struct AgentConnection {
    host: String,
    requests: Sender<AgentRequest>,
    inbox: Arc<Mutex<Inbox>>,
    /// Finishes when the agent has stopped or the connection has closed.
    reader: JoinHandle<Option<()>>,
    liveness: Liveness,
    timeout: Duration,
    process: Mutex<AgentProcess>,
}

impl AgentConnection {
    pub(super) fn local() -> anyhow::Result<AgentConnection> {
        let mut command =
            Command::new(std::env::current_exe().context("cannot locate the ringlog executable")?);
        // In its own process group, the broker survives Ctrl-C until the load has finished its report.
        command.args(["bench", "host-agent"]).process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().context("cannot start ringlog bench host-agent")?;
        let (input, output) = (child.stdin.take().expect("piped"), child.stdout.take().expect("piped"));
        // A local pipe always closes with its process, so silence only means that the process is suspended.
        AgentConnection::new(LOCAL_HOST, AgentProcess::Local(child), input, output, Duration::MAX)
    }

    /// Starts the login without waiting for it.
    pub(super) fn over_ssh(
        options: &HostOptions,
        host: &str,
        binary: &str,
    ) -> anyhow::Result<AgentConnection> {
        let (ssh, input, output) = SshProcess::spawn_ringlog(options, host, binary, "host-agent")?;
        AgentConnection::new(host, AgentProcess::Ssh(ssh), input, output, options.timeout)
    }

    fn new(
        host: &str,
        process: AgentProcess,
        input: ChildStdin,
        output: ChildStdout,
        timeout: Duration,
    ) -> anyhow::Result<AgentConnection> {
        let (requests, liveness, inbox) = (spawn_writer(input)?, Liveness::new(), Arc::default());
        let (messages, shared) = (MessageReader::new(output, &liveness), Arc::clone(&inbox));
        let is_ssh = matches!(process, AgentProcess::Ssh(_));
        let reader = thread::Builder::new()
            .name("agent-read".to_owned())
            .spawn(move || read(messages, is_ssh, &shared))?;
        let process = Mutex::new(process);
        let agent =
            AgentConnection { host: host.to_owned(), requests, inbox, reader, liveness, timeout, process };
        agent.send(AgentRequest::Timeout(timeout));
        Ok(agent)
    }

    /// Writes the broker's output to `file`.
    pub(super) fn log_to(&self, file: File) {
        lock(&self.inbox).log = Some(file);
    }

    /// Queues a request without blocking. [`AgentConnection::check`] reports a broken connection.
    pub(super) fn send(&self, request: AgentRequest) {
        let _ = self.requests.send(request);
    }

    /// Waits for the response to the last request.
    pub(super) fn response<T: DeserializeOwned>(&self, stop: &AtomicBool) -> anyhow::Result<T> {
        loop {
            check_interrupt(stop)?;
            if let Some(value) = lock(&self.inbox).response.take() {
                return serde_json::from_value(value)
                    .with_context(|| format!("{}: invalid response", self.host));
            }
            self.check()?;
            thread::sleep(POLL);
        }
    }

    pub(super) fn call<T: DeserializeOwned>(
        &self,
        request: AgentRequest,
        stop: &AtomicBool,
    ) -> anyhow::Result<T> {
        self.send(request);
        self.response(stop)
    }

    /// Returns an error that names the host if a request, the broker or the connection has failed.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let mut inbox = lock(&self.inbox);
        if inbox.failure.is_none() {
            inbox.failure = self.connection_failure();
        }
        let Some((code, message)) = &inbox.failure else { return Ok(()) };
        bail!(RunFailed { code: *code, message: format!("{}: {message}", self.host) })
    }

    fn connection_failure(&self) -> Option<(u8, String)> {
        if !self.reader.is_finished() {
            let silent = self.liveness.silence() >= self.timeout;
            return silent.then(|| {
                (exit::CONNECTION, format!("the SSH connection was silent for {:?}", self.timeout))
            });
        }
        Some(match &mut *lock(&self.process) {
            AgentProcess::Local(_) => (exit::FAILED, "ringlog bench host-agent has exited".to_owned()),
            AgentProcess::Ssh(ssh) => ssh.diagnose(),
        })
    }
}

impl Drop for AgentConnection {
    fn drop(&mut self) {
        self.send(AgentRequest::Stop);
        // Heartbeats continue while the agent deletes data, however long that takes.
        while !self.reader.is_finished() && self.liveness.silence() < self.timeout {
            thread::sleep(POLL);
        }
        if let AgentProcess::Local(child) = &mut *lock(&self.process) {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn read(mut messages: MessageReader<ChildStdout>, is_ssh: bool, inbox: &Mutex<Inbox>) -> Option<()> {
    if is_ssh {
        messages.version().ok()??;
    }
    loop {
        let message = messages.message().ok()??;
        let mut inbox = lock(inbox);
        match message {
            AgentMessage::Response(value) => inbox.response = Some(value),
            // An incomplete log is not worth failing a run for.
            AgentMessage::Log(text) => drop(inbox.log.as_mut().map(|log| log.write_all(text.as_bytes()))),
            AgentMessage::Failed { code, message } => _ = inbox.failure.get_or_insert((code, message)),
            AgentMessage::Stopped => return Some(()),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
