//! One broker of a temporary cluster. This process supervises it on this machine, and an agent does on an SSH host.

use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::Context;
use text::exit::{self, RunFailed};

use crate::cluster::BrokerHost;
use crate::connection::AgentConnection;
use crate::launch::BrokerPlacement;
use crate::process::last_output_line;
use crate::protocol::{AgentRequest, BrokerLaunch, ProcessAction, StartedBroker};
use crate::ssh::MonitoredHost;
use crate::supervisor::SupervisedBroker;

#[derive(Debug)]
enum Supervisor {
    Local(Box<Mutex<SupervisedBroker>>),
    Agent(Box<AgentConnection>),
}

/// The broker is killed on drop.
#[derive(Debug)]
pub(crate) struct ClusterMember {
    pub(crate) placement: BrokerPlacement,
    supervisor: Supervisor,
    process: Option<StartedBroker>,
    log: PathBuf,
    /// The length of the log before this broker started.
    log_start: usize,
}

impl ClusterMember {
    /// Begins to start the broker, through `agent` or else on this machine. Its output is appended to `log`.
    pub(crate) fn start(
        placement: BrokerPlacement,
        launch: BrokerLaunch,
        agent: Option<AgentConnection>,
        log: PathBuf,
    ) -> anyhow::Result<ClusterMember> {
        let file = (log.parent().map_or(Ok(()), fs::create_dir_all))
            .and_then(|()| File::options().create(true).append(true).open(&log))
            .with_context(|| format!("cannot create {}", log.display()))?;
        let log_start = file.metadata()?.len() as usize;

        let supervisor = match agent {
            None => Supervisor::Local(Box::new(Mutex::new(SupervisedBroker::new(launch, Some(file))?))),
            Some(agent) => {
                agent.log_to(file);
                agent.send(AgentRequest::Start(Box::new(launch)));
                Supervisor::Agent(Box::new(agent))
            }
        };
        Ok(ClusterMember { placement, supervisor, process: None, log, log_start })
    }

    /// Advances the start, and returns whether the broker's process exists.
    pub(crate) fn poll_start(&mut self) -> anyhow::Result<bool> {
        if self.process.is_none() {
            let started = match &self.supervisor {
                Supervisor::Local(broker) => lock(broker).poll(),
                Supervisor::Agent(agent) => agent.try_response(),
            };
            self.process = started.map_err(|error| self.add_log(error))?;
        }
        Ok(self.process.is_some())
    }

    /// Fails if the broker has exited, its disk is nearly full, or the connection to its agent is lost.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        let checked = match &self.supervisor {
            Supervisor::Local(broker) => lock(broker).poll().map(drop),
            Supervisor::Agent(agent) => agent.check(),
        };
        checked.map_err(|error| self.add_log(error))
    }

    /// Applies `action` to the broker's process, without waiting for its effect.
    pub(crate) fn control(&self, action: ProcessAction, stop: &AtomicBool) -> anyhow::Result<()> {
        match &self.supervisor {
            Supervisor::Local(broker) => lock(broker).control(action),
            Supervisor::Agent(agent) => agent.call(AgentRequest::Control(action), stop),
        }
    }

    pub(crate) fn has_exited(&self, stop: &AtomicBool) -> anyhow::Result<bool> {
        match &self.supervisor {
            Supervisor::Local(broker) => lock(broker).has_exited(),
            Supervisor::Agent(agent) => agent.call(AgentRequest::HasExited, stop),
        }
    }

    /// Returns the broker if it runs on this machine.
    pub(crate) fn local(&self) -> Option<MutexGuard<'_, SupervisedBroker>> {
        match &self.supervisor {
            Supervisor::Local(broker) => Some(lock(broker)),
            Supervisor::Agent(_) => None,
        }
    }

    /// Makes the agent kill the broker and delete its data. Dropping the member waits for that.
    pub(crate) fn release_host(&self) {
        if let Supervisor::Agent(agent) = &self.supervisor {
            agent.send(AgentRequest::Stop);
        }
    }

    /// Returns where the broker runs, once it has started.
    pub(crate) fn host(&self) -> Option<BrokerHost> {
        let StartedBroker { pid, dir } = self.process.as_ref()?;
        Some(match self.placement.destination.clone() {
            None => BrokerHost::Local { pid: *pid, data_dirs: self.placement.data_dirs.clone() },
            Some(destination) => {
                BrokerHost::Ssh(MonitoredHost { destination, pid: Some(*pid), data_dir: Some(dir.clone()) })
            }
        })
    }

    /// Returns the last line of the broker's output that is not a frame of a Java stack trace.
    pub(crate) fn last_output(&self) -> String {
        let log = fs::read(&self.log).unwrap_or_default();
        let log = String::from_utf8_lossy(log.get(self.log_start..).unwrap_or_default());

        let line = log.lines().rfind(|line| !line.trim().is_empty() && !line.starts_with('\t'));
        line.unwrap_or_else(|| last_output_line(&log)).replace(char::is_control, " ")
    }

    /// Adds the broker's last message to an error that has no more specific cause.
    pub(crate) fn add_log(&self, error: anyhow::Error) -> anyhow::Error {
        if client::exit::code(&error) != exit::FAILED {
            return error;
        }

        let message = format!(
            "{}; last output: {} (see {})",
            exit::sentence(&error),
            self.last_output(),
            self.log.display()
        );
        RunFailed { code: exit::FAILED, message }.into()
    }
}

fn lock(broker: &Mutex<SupervisedBroker>) -> MutexGuard<'_, SupervisedBroker> {
    broker.lock().unwrap_or_else(PoisonError::into_inner)
}
