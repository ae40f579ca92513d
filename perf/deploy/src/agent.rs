//! `ringlog bench host-agent`: serves a coordinator's requests on standard input and output.

use std::net::TcpListener;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{io, thread};

use anyhow::Context;
use serde::Serialize;
use text::exit;

use super::disk_idle::DiskIdleMonitor;
use super::protocol::{AgentMessage, AgentRequest};
use super::supervisor::SupervisedBroker;
use super::{health, probes};
use crate::ssh::TIMEOUT_DEFAULT;
use crate::ssh::channel::{Liveness, MessageReader, spawn_writer};

/// How often the agent checks its broker, the free space and the coordinator's heartbeats.
const POLL: Duration = Duration::from_millis(100);

struct Agent {
    output: Sender<AgentMessage>,
    timeout: Duration,
    broker: Option<SupervisedBroker>,
    listeners: Vec<TcpListener>,
    disk: Option<Arc<Mutex<DiskIdleMonitor>>>,
}

/// Serves requests until the coordinator is lost or a signal arrives. Returns the exit code.
pub fn run_agent() -> anyhow::Result<u8> {
    let stop = text::stop::on_signal_or_hangup()?;
    let (liveness, (received, requests)) = (Liveness::new(), channel());
    let mut reader = MessageReader::new(io::stdin(), &liveness);
    thread::Builder::new().name("agent-read".to_owned()).spawn(move || {
        // A decoding error is not printed, because it may quote a secret.
        while let Ok(Some(request)) = reader.message::<AgentRequest>() {
            let _ = received.send(request);
        }
    })?;
    let output = spawn_writer(io::stdout())?;
    let mut agent =
        Agent { output, timeout: TIMEOUT_DEFAULT, broker: None, listeners: Vec::new(), disk: None };
    while !stop.load(Ordering::Relaxed) {
        let handled = match requests.recv_timeout(POLL) {
            Ok(request) => agent.handle(request),
            Err(RecvTimeoutError::Timeout) if liveness.silence() < agent.timeout => Ok(()),
            Err(RecvTimeoutError::Timeout) => {
                eprintln!("the coordinator was silent for {:?}", agent.timeout);
                return Ok(exit::CONNECTION);
            }
            Err(RecvTimeoutError::Disconnected) => return Ok(0),
        };
        let result = handled.and_then(|()| agent.poll_broker());
        agent.forward_log();
        if let Err(error) = result {
            agent.send(failure(&error));
            agent.broker = None;
        }
    }
    Ok(exit::INTERRUPTED)
}

impl Agent {
    fn handle(&mut self, request: AgentRequest) -> anyhow::Result<()> {
        match request {
            AgentRequest::Timeout(timeout) => self.timeout = timeout,
            AgentRequest::Inspect { dir } => self.send(response(probes::inspect(&dir)?)),
            AgentRequest::CheckHealth { dir } => self.respond_later(move || health::check(&dir))?,
            AgentRequest::CheckPrograms { programs, java } => {
                self.respond_later(move || probes::check_programs(&programs, java))?;
            }
            AgentRequest::BindAddress { address } => {
                self.respond_later(move || probes::bind_address(&address))?;
            }
            AgentRequest::Listen { address, ports } => {
                let ip = probes::require_bind_address(&address)?;
                let hold =
                    |port| probes::listen(ip, port).map(|listener| self.listeners.push(listener)).err();
                let problems: Vec<String> =
                    ports.into_iter().filter_map(hold).map(|e| e.to_string()).collect();
                self.send(response(problems));
            }
            AgentRequest::Connect { addresses } => self.respond_later(move || probes::connect(&addresses))?,
            AgentRequest::WatchDisk { dir } => {
                self.disk = Some(Arc::new(Mutex::new(DiskIdleMonitor::new(&dir, 0, Duration::ZERO))));
                self.send(response(()));
            }
            AgentRequest::AwaitIdleDisk { dirty_max, max } => {
                let disk = self.disk.clone().context("the agent is not watching a disk")?;
                self.respond_later(move || {
                    disk.lock().expect("waiting does not panic").await_idle(dirty_max, max)
                })?;
            }
            AgentRequest::Start(launch) => self.broker = Some(SupervisedBroker::new(*launch, None)?),
            AgentRequest::Control(action) => {
                self.running_broker()?.control(action)?;
                self.send(response(()));
            }
            AgentRequest::HasExited => {
                let has_exited = self.running_broker()?.has_exited()?;
                self.send(response(has_exited));
            }
            AgentRequest::Stop => {
                self.forward_log();
                self.broker = None;
                self.listeners.clear();
                self.send(AgentMessage::Stopped);
            }
        }
        Ok(())
    }

    fn running_broker(&mut self) -> anyhow::Result<&mut SupervisedBroker> {
        self.broker.as_mut().context("the agent has no broker")
    }

    /// Runs a slow request on another thread, so that the agent still notices a lost coordinator.
    fn respond_later<T: Serialize>(&self, work: impl FnOnce() -> T + Send + 'static) -> io::Result<()> {
        let output = self.output.clone();
        thread::Builder::new()
            .name("agent-request".to_owned())
            .spawn(move || output.send(response(work())))
            .map(drop)
    }

    fn poll_broker(&mut self) -> anyhow::Result<()> {
        if let Some(started) = self.broker.as_mut().map_or(Ok(None), SupervisedBroker::poll)? {
            self.send(response(started));
        }
        Ok(())
    }

    fn forward_log(&mut self) {
        if let Some(text) = self.broker.as_mut().and_then(SupervisedBroker::new_output) {
            self.send(AgentMessage::Log(text));
        }
    }

    fn send(&self, message: AgentMessage) {
        // The request loop notices a broken connection.
        let _ = self.output.send(message);
    }
}

fn response(value: impl Serialize) -> AgentMessage {
    serde_json::to_value(value).map_or_else(|error| failure(&error.into()), AgentMessage::Response)
}

fn failure(error: &anyhow::Error) -> AgentMessage {
    AgentMessage::Failed { code: client::exit::code(error), message: exit::sentence(error) }
}
