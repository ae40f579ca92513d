//! A running temporary cluster.

use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use client::Client;
use client::connection_config::ConnectionConfig;
use text::exit::{self, RunFailed};
use text::stop::check_interrupt;
use wire::describe_configs::{self, ConfigType, RESOURCE_BROKER};
use wire::metadata;

use super::connection::{AgentConnection, POLL};
use super::definition::BrokerDefinition;
use super::launch::{self, ADMIN_PORT, BrokerPlacement, CLIENT_PORT, ClusterSpec, TLS_PORT};
use super::protocol::{AgentRequest, StartedBroker};
use crate::process::{last_output_line, poll_until};
use crate::ssh::{MonitoredHost, PENDING_LOGINS_MAX};

/// The brokers are killed and their data is deleted on drop.
#[derive(Debug)]
pub struct RunningCluster {
    /// Each broker's `HOST:PORT`, in the order of their IDs.
    pub addresses: Vec<String>,
    /// The TLS listeners, which are open if the cluster has a certificate.
    pub tls_addresses: Vec<String>,
    /// Time from the start of the last broker's process until every broker listed all brokers.
    pub ready: Duration,
    /// The first broker's command line for the report, with placeholders and without the user's settings.
    pub command: Vec<String>,
    /// The definition's description, followed by the first broker's tuning.
    pub about: String,
    has_admin: bool,
    members: Vec<ClusterMember>,
}

#[derive(Debug)]
struct ClusterMember {
    placement: BrokerPlacement,
    agent: AgentConnection,
    process: Option<StartedBroker>,
    log: PathBuf,
    /// The length of the log before this broker started.
    log_start: usize,
}

impl RunningCluster {
    /// Starts a broker at each placement and waits for the cluster to form. `connect` starts the agent for an index.
    pub(super) fn start(
        definition: &BrokerDefinition,
        spec: &ClusterSpec,
        placements: Vec<BrokerPlacement>,
        connect: impl Fn(usize) -> anyhow::Result<AgentConnection>,
        stop: &AtomicBool,
    ) -> anyhow::Result<RunningCluster> {
        let launches = launch::launches(definition, spec, &placements)?;
        let mut about = definition.about.clone();
        if let Some(tuning) = &definition.tuning {
            let tuning = format!("{}, unless a setting changes them", launches[0].placeholders.fill(tuning));
            text::terminal::note(&format!("tuning  {tuning}"));
            about = format!("{about}; {tuning}");
        }

        let endpoints = |port| placements.iter().map(|broker| broker.endpoint(port)).collect();
        let mut cluster = RunningCluster {
            addresses: endpoints(CLIENT_PORT),
            tls_addresses: endpoints(TLS_PORT),
            ready: Duration::ZERO,
            command: launches[0]
                .command
                .iter()
                .map(|word| word.replace("{heap}", &placements[0].heap()))
                .collect(),
            about,
            has_admin: definition.start.admin,
            members: Vec::new(),
        };
        for (index, (placement, launch)) in placements.into_iter().zip(launches).enumerate() {
            if index % PENDING_LOGINS_MAX == 0 {
                cluster.await_processes(stop)?;
            }
            let member = ClusterMember::new(placement, connect(index)?, spec.log_path(index + 1))?;
            member.agent.send(AgentRequest::Start(Box::new(launch)));
            cluster.members.push(member);
        }
        cluster.await_processes(stop)?;
        cluster.ready = cluster.await_metadata(definition.start.ready_within.0, stop)?;
        // Not an error, because a plug-in may read such a setting.
        for name in unknown_settings(&cluster.addresses[0], &spec.settings).unwrap_or_default() {
            eprintln!("note    {} does not know the setting {name}; check its spelling", definition.title);
        }
        Ok(cluster)
    }

    fn await_processes(&mut self, stop: &AtomicBool) -> anyhow::Result<()> {
        for member in self.members.iter_mut().filter(|member| member.process.is_none()) {
            member.process = Some(member.agent.response(stop).map_err(|error| member.add_log(error))?);
        }
        Ok(())
    }

    /// Waits until every broker lists all brokers, and returns the time that this took.
    fn await_metadata(&self, timeout: Duration, stop: &AtomicBool) -> anyhow::Result<Duration> {
        let (began, wanted) = (Instant::now(), self.members.len());
        for (member, address) in self.members.iter().zip(&self.addresses) {
            let mut request = None;
            let listed = poll_until(timeout.saturating_sub(began.elapsed()), POLL, || {
                check_interrupt(stop)?;
                self.check()?;

                if request.is_none() {
                    // A starting broker can accept a connection long before it responds, so a thread sends the request.
                    let target = address.clone();
                    request = Some(thread::Builder::new().spawn(move || listed_brokers(&target))?);
                } else if let Some(finished) = request.take_if(|request| request.is_finished()) {
                    if finished.join().is_ok_and(|listed| listed >= Some(wanted)) {
                        return anyhow::Ok(Some(()));
                    }
                    // This keeps the error of the result near 2 % without flooding a slow broker with connections.
                    thread::sleep((began.elapsed() / 50).saturating_sub(POLL));
                }
                Ok(None)
            })?;
            listed.ok_or_else(|| {
                member.add_log(anyhow!("{address} did not list all brokers within {timeout:?}"))
            })?;
        }
        Ok(began.elapsed())
    }

    /// Returns an error that names the host if a broker has stopped or the connection to its agent is lost.
    pub fn check(&self) -> anyhow::Result<()> {
        self.members.iter().try_for_each(|member| member.agent.check().map_err(|error| member.add_log(error)))
    }

    /// Returns the process IDs of the brokers on this machine.
    pub fn local_pids(&self) -> Vec<u32> {
        let local = self.members.iter().filter(|member| member.placement.destination.is_none());
        local.filter_map(|member| Some(member.process.as_ref()?.pid)).collect()
    }

    /// Returns the brokers on SSH hosts.
    pub fn monitored_hosts(&self) -> Vec<MonitoredHost> {
        let host = |member: &ClusterMember| {
            let (destination, process) = (member.placement.destination.clone()?, member.process.as_ref()?);
            Some(MonitoredHost { destination, pid: Some(process.pid), data_dir: Some(process.dir.clone()) })
        };
        self.members.iter().filter_map(host).collect()
    }

    /// Returns the addresses of the brokers' admin endpoints, if they have any.
    pub fn admin_addresses(&self) -> Vec<String> {
        if !self.has_admin {
            return Vec::new();
        }
        self.members.iter().map(|member| member.placement.endpoint(ADMIN_PORT)).collect()
    }

    /// Returns the values of `--broker-admin` for a run against this cluster.
    pub fn admin_overrides(&self) -> Vec<String> {
        if !self.has_admin {
            return vec!["none".to_owned()];
        }
        (1..)
            .zip(&self.members)
            .map(|(id, member)| format!("{id}={}", member.placement.endpoint(ADMIN_PORT)))
            .collect()
    }
}

impl Drop for RunningCluster {
    fn drop(&mut self) {
        // Let all hosts clean up concurrently. Dropping each connection then waits for its host.
        self.members.iter().for_each(|member| member.agent.send(AgentRequest::Stop));
    }
}

impl ClusterMember {
    fn new(
        placement: BrokerPlacement,
        agent: AgentConnection,
        log: PathBuf,
    ) -> anyhow::Result<ClusterMember> {
        let file = (log.parent().map_or(Ok(()), fs::create_dir_all))
            .and_then(|()| File::options().create(true).append(true).open(&log))
            .with_context(|| format!("cannot create {}", log.display()))?;
        let log_start = file.metadata()?.len() as usize;
        agent.log_to(file);
        Ok(ClusterMember { placement, agent, process: None, log, log_start })
    }

    /// Adds the broker's last message to an error that has no more specific cause.
    fn add_log(&self, error: anyhow::Error) -> anyhow::Error {
        if client::exit::code(&error) != exit::FAILED {
            return error;
        }
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let last = last_message(log.get(self.log_start..).unwrap_or_default());
        let message = format!("{error}; last output: {last} (see {})", self.log.display());
        RunFailed { code: exit::FAILED, message }.into()
    }
}

/// Returns the last line of a log that is not a frame of a Java stack trace.
fn last_message(log: &str) -> String {
    let line = log.lines().rfind(|line| !line.trim().is_empty() && !line.starts_with('\t'));
    line.unwrap_or_else(|| last_output_line(log)).replace(char::is_control, " ")
}

/// Returns the names among `settings` that broker 1 does not define. Kafka starts with a misspelt setting, and
/// describes it as a sensitive one without a type.
fn unknown_settings(address: &str, settings: &[String]) -> Option<Vec<String>> {
    let names: Vec<_> =
        settings.iter().filter_map(|setting| Some(setting.split_once('=')?.0.trim())).collect();
    if names.is_empty() {
        return None;
    }
    let resource = describe_configs::Resource {
        resource_type: RESOURCE_BROKER,
        resource_name: "1",
        configuration_keys: Some(names),
    };
    let request = describe_configs::Request { resources: vec![resource], ..Default::default() };
    let mut client = Client::connect(address, &ConnectionConfig::default()).ok()?;
    let response: describe_configs::Response<'_> = client.call(&request).ok()?;
    let configs = response.results.into_iter().flat_map(|result| result.configs);
    let unknown =
        configs.filter(|config| config.is_sensitive && config.config_type == ConfigType::Unknown as i8);
    Some(unknown.map(|config| config.name.into_owned()).collect())
}

fn listed_brokers(address: &str) -> Option<usize> {
    let mut client = Client::connect(address, &ConnectionConfig::default()).ok()?;
    let request = metadata::Request { topics: Some(Vec::new()), ..metadata::Request::default() };
    Some(client.call::<_, metadata::Response<'_>>(&request).ok()?.brokers.len())
}
