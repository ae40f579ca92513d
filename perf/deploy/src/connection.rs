//! The coordinator's connection to the agent on an SSH host.

use std::fs::File;
use std::io::Write;
use std::process::ChildStdout;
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

/// Polling interval while waiting for an agent. It limits the precision of a broker's start time.
pub(super) const POLL: Duration = Duration::from_millis(2);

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
    ssh: Mutex<SshProcess>,
}

impl AgentConnection {
    /// Starts the login without waiting for it.
    pub(super) fn over_ssh(
        options: &HostOptions,
        host: &str,
        binary: &str,
    ) -> anyhow::Result<AgentConnection> {
        let (ssh, input, output) = SshProcess::spawn_ringlog(options, host, binary, "host-agent")?;
        let liveness = Liveness::new();
        let inbox = Arc::default();

        let messages = MessageReader::new(output, &liveness);
        let shared = Arc::clone(&inbox);
        let reader =
            thread::Builder::new().name("agent-read".to_owned()).spawn(move || read(messages, &shared))?;

        let timeout = options.timeout;
        let requests = spawn_writer(input)?;
        let agent = AgentConnection {
            host: host.to_owned(),
            requests,
            inbox,
            reader,
            liveness,
            timeout,
            ssh: Mutex::new(ssh),
        };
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
            if let Some(response) = self.try_response()? {
                return Ok(response);
            }
            thread::sleep(POLL);
        }
    }

    /// Returns the response to the last request, if it has arrived.
    pub(super) fn try_response<T: DeserializeOwned>(&self) -> anyhow::Result<Option<T>> {
        let response = lock(&self.inbox).response.take();
        let Some(value) = response else { return self.check().map(|()| None) };
        serde_json::from_value(value).map(Some).with_context(|| format!("{}: invalid response", self.host))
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
        Some(lock(&self.ssh).diagnose())
    }
}

impl Drop for AgentConnection {
    fn drop(&mut self) {
        self.send(AgentRequest::Stop);
        // Heartbeats continue while the agent deletes data, however long that takes.
        while !self.reader.is_finished() && self.liveness.silence() < self.timeout {
            thread::sleep(POLL);
        }
    }
}

fn read(mut messages: MessageReader<ChildStdout>, inbox: &Mutex<Inbox>) -> Option<()> {
    messages.version().ok()??;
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
