//! The processes of a temporary cluster, from their start to their end.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use client::Client;
use client::connection_config::ConnectionConfig;
use client::metadata::request_metadata;
use client::security::SecurityArgs;
use text::exit::{self, RunFailed};
use text::stop::check_interrupt;
use text::terminal;
use wire::describe_configs::{self, ConfigType, RESOURCE_BROKER};

use crate::admin_override::{AdminOverride, RemoteArgs};
use crate::affinity;
use crate::certificate::Certificate;
use crate::cluster::Cluster;
use crate::connection::{AgentConnection, POLL};
use crate::definition::BrokerDefinition;
use crate::discovery::{self, ADMIN_LISTEN};
use crate::launch::{self, ADMIN_PORT, BrokerPlacement, CLIENT_PORT, ClusterSpec, TLS_PORT};
use crate::local_data::LocalData;
use crate::member::ClusterMember;
use crate::process::poll_until;
use crate::protocol::ProcessAction;
use crate::ssh::PENDING_LOGINS_MAX;

/// How long a broker may take to stop before it is killed. As in the packaged service, this covers the part of
/// the journal backlog that a stop copies by default, on a slow disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

/// How often a broker is checked while a failure test waits for it to exit or start.
const CONTROL_POLL: Duration = Duration::from_millis(50);

/// The brokers are killed and their data is deleted on drop.
#[derive(Debug)]
pub struct RunningCluster {
    /// Each broker's plaintext `HOST:PORT`, in the order of their IDs.
    pub addresses: Vec<String>,
    /// The TLS listeners, which are open if the cluster has a certificate.
    tls_addresses: Vec<String>,
    /// Time from the start of the last broker's process until every broker listed all brokers.
    pub ready: Duration,
    /// The first broker's command line for the report, with placeholders and without the user's settings.
    pub command: Vec<String>,
    /// The definition's description, followed by the first broker's tuning.
    pub about: String,
    /// The values of the definition's `failover-settings`, as `NAME=VALUE`.
    pub failover_settings: Vec<String>,
    /// Whether the admin endpoints listen on the ports that the definition gives them.
    has_admin_ports: bool,
    is_attached: bool,
    is_unpinned: bool,
    certificate: Option<Arc<Certificate>>,
    // Declared before `_data`, so that the brokers are gone when their directories are deleted.
    members: Vec<ClusterMember>,
    _data: LocalData,
}

impl RunningCluster {
    /// Starts a broker at each placement and waits for the cluster to form. `connect` starts the agent for an index, or
    /// returns `None` on this machine.
    pub(crate) fn start(
        definition: &BrokerDefinition,
        spec: &ClusterSpec,
        placements: Vec<BrokerPlacement>,
        data: LocalData,
        connect: impl Fn(usize) -> anyhow::Result<Option<AgentConnection>>,
        stop: &AtomicBool,
    ) -> anyhow::Result<RunningCluster> {
        let launches = launch::launches(definition, spec, &placements)?;
        let mut about = definition.about.clone();
        if let Some(tuning) = &definition.tuning {
            let tuning = format!("{}, unless a setting changes them", launches[0].placeholders.fill(tuning));
            terminal::note(&format!("tuning  {tuning}"));
            about = format!("{about}; {tuning}");
        }

        let endpoints = |port| placements.iter().map(|broker| broker.endpoint(port)).collect();
        let heap = placements[0].heap();
        let mut cluster = RunningCluster {
            addresses: endpoints(CLIENT_PORT),
            tls_addresses: endpoints(TLS_PORT),
            ready: Duration::ZERO,
            command: launches[0].command.iter().map(|word| word.replace("{heap}", &heap)).collect(),
            about,
            failover_settings: Vec::new(),
            has_admin_ports: definition.start.admin && spec.setting(ADMIN_LISTEN).is_none(),
            is_attached: definition.is_attached,
            is_unpinned: false,
            certificate: spec.certificate.clone(),
            members: Vec::new(),
            _data: data,
        };

        for (index, (placement, launch)) in placements.into_iter().zip(launches).enumerate() {
            if index % PENDING_LOGINS_MAX == 0 {
                cluster.await_processes(stop)?;
            }
            let log = spec.logs[index].clone();
            cluster.members.push(ClusterMember::start(placement, launch, connect(index)?, log)?);
        }
        cluster.await_processes(stop)?;
        cluster.ready = cluster.await_metadata(definition.start.ready_within.0, stop)?;

        // Not an error, because a plug-in may read such a setting.
        for name in unknown_settings(&cluster.addresses[0], &spec.settings) {
            eprintln!("note    {} does not know the setting {name}; check its spelling", definition.title);
        }

        let names = definition.failover_settings.iter().map(String::as_str).collect();
        let value = |config: describe_configs::Config<'_>| Some(format!("{}={}", config.name, config.value?));
        cluster.failover_settings = describe_settings(&cluster.addresses[0], names, value);
        Ok(cluster)
    }

    fn await_processes(&mut self, stop: &AtomicBool) -> anyhow::Result<()> {
        poll_until(Duration::MAX, POLL, || {
            check_interrupt(stop)?;

            let mut have_all_started = true;
            for member in &mut self.members {
                have_all_started &= member.poll_start()?;
            }
            anyhow::Ok(have_all_started.then_some(()))
        })?;
        Ok(())
    }

    /// Waits until every broker lists all brokers, and returns the time that this took.
    fn await_metadata(&self, timeout: Duration, stop: &AtomicBool) -> anyhow::Result<Duration> {
        let began = Instant::now();
        for (member, address) in self.members.iter().zip(&self.addresses) {
            let mut request = None;
            let listed = poll_until(timeout.saturating_sub(began.elapsed()), POLL, || {
                check_interrupt(stop)?;
                self.check_starting()?;

                if request.is_none() {
                    // A starting broker can accept a connection long before it responds, so a thread sends the request.
                    let target = address.clone();
                    request = Some(thread::Builder::new().spawn(move || listed_brokers(&target))?);
                } else if let Some(finished) = request.take_if(|request| request.is_finished()) {
                    if finished.join().is_ok_and(|listed| listed >= Some(self.members.len())) {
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

    /// Fails as soon as one broker has failed, because the others may be waiting for it.
    fn check_starting(&self) -> anyhow::Result<()> {
        for member in &self.members {
            let Err(error) = member.check() else { continue };

            // `ringlog serve` has the benchmark's exit codes, such as that for an invalid setting.
            let status =
                member.local().filter(|_| self.is_attached).and_then(|mut broker| broker.exit_status());
            let code = status.and_then(|status| u8::try_from(status.code()?).ok());
            let Some(code) = code.filter(|code| *code != 0) else { return Err(error) };
            bail!(RunFailed { code, message: format!("the broker did not start: {}", member.last_output()) });
        }
        Ok(())
    }

    /// Describes the brokers for their clients, which use TLS if the cluster has a certificate.
    ///
    /// # Errors
    /// If no broker responds, or `stop` is set.
    pub fn describe(&self, stop: &AtomicBool) -> anyhow::Result<Cluster> {
        let addresses = if self.certificate.is_some() { &self.tls_addresses } else { &self.addresses };
        let properties = self.certificate.iter().map(|certificate| certificate.trust()).collect();
        let mut cluster =
            discovery::list_brokers(addresses.clone(), SecurityArgs { command_config: None, properties })?;

        // A core-direct listener also lists each further core as a broker. A single broker may have any `node.id`.
        let is_single = self.members.len() == 1;
        cluster.brokers.retain(|broker| is_single || self.member(broker.id).is_some());
        cluster.brokers.truncate(self.members.len());

        let mut admin = RemoteArgs::default();
        for broker in &mut cluster.brokers {
            let member = self.member(broker.id).unwrap_or(&self.members[0]);
            broker.host = member.host();
            if self.has_admin_ports {
                admin
                    .broker_admin
                    .push(AdminOverride::Broker(broker.id, member.placement.endpoint(ADMIN_PORT)));
            }
        }

        discovery::describe_brokers(&mut cluster, &admin, stop)?;
        Ok(cluster)
    }

    fn member(&self, id: i32) -> Option<&ClusterMember> {
        self.members.get(usize::try_from(id).ok()?.checked_sub(1)?)
    }

    /// Fails if a broker has stopped or the connection to its agent is lost. The error names the host. Attached brokers
    /// may crash, because the report shows the failover.
    pub fn check(&self) -> anyhow::Result<()> {
        if self.is_attached {
            return Ok(());
        }
        self.members.iter().try_for_each(ClusterMember::check).map_err(|error| match self.members.len() {
            1 => as_lost_cluster(error),
            _ => error,
        })
    }

    /// Returns an error if every broker ran on this machine and has exited, so that reconnecting is pointless.
    pub fn exit_of_all(&self) -> Option<anyhow::Error> {
        if !self
            .members
            .iter()
            .all(|member| member.local().is_some_and(|mut broker| broker.exit_status().is_some()))
        {
            return None;
        }
        self.members.first()?.check().err().map(as_lost_cluster)
    }

    /// Returns the process IDs of the brokers on this machine.
    pub fn local_pids(&self) -> Vec<u32> {
        self.members.iter().filter_map(|member| member.host()?.local_pid()).collect()
    }

    /// Lets the local brokers use every CPU, also after a restart.
    pub fn unpin(&mut self) {
        self.is_unpinned = true;
        self.local_pids().into_iter().for_each(affinity::unpin);
    }

    /// Applies `action` to broker `id`. Waits until a killed or stopped broker has exited, or a started one responds.
    ///
    /// # Errors
    /// If the broker or its host has failed, the action takes too long, or `stop` is set.
    pub fn control(&self, id: i32, action: ProcessAction, stop: &AtomicBool) -> anyhow::Result<()> {
        self.begin(id, action, stop)?;
        self.await_effect(id, action, stop)
    }

    /// The first half of [`Self::control`], which does not wait.
    pub fn begin(&self, id: i32, action: ProcessAction, stop: &AtomicBool) -> anyhow::Result<()> {
        self.member(id).with_context(|| format!("there is no broker {id}"))?.control(action, stop)
    }

    /// The second half of [`Self::control`].
    pub fn await_effect(&self, id: i32, action: ProcessAction, stop: &AtomicBool) -> anyhow::Result<()> {
        let member = self.member(id).with_context(|| format!("there is no broker {id}"))?;

        let is_done = || match action {
            ProcessAction::Kill | ProcessAction::Terminate => member.has_exited(stop),
            ProcessAction::Freeze | ProcessAction::Resume => Ok(true),
            ProcessAction::Start => {
                member.check()?;
                Ok(listed_brokers(&member.placement.endpoint(CLIENT_PORT)).is_some())
            }
        };
        let done = poll_until(STOP_TIMEOUT, CONTROL_POLL, || {
            check_interrupt(stop)?;
            anyhow::Ok(is_done()?.then_some(()))
        })?;
        done.ok_or_else(|| member.add_log(anyhow!("broker {id} took more than {STOP_TIMEOUT:?}")))?;

        if action == ProcessAction::Start
            && self.is_unpinned
            && let Some(pid) = member.local().and_then(|broker| broker.pid())
        {
            affinity::unpin(pid);
        }
        Ok(())
    }

    /// Stops the brokers and deletes their data. Attached brokers shut down gracefully.
    ///
    /// # Errors
    /// If an attached broker failed, or had to be killed.
    pub fn stop(self) -> anyhow::Result<()> {
        let attached = || self.members.iter().filter(|_| self.is_attached).filter_map(ClusterMember::local);

        // All are signalled at once, because one broker's shutdown may wait for the others.
        attached().for_each(|mut broker| broker.terminate());

        // Collect first, to wait for every broker even if an earlier one failed.
        let exits: Vec<_> = attached().map(|mut broker| broker.await_exit(STOP_TIMEOUT)).collect();
        exits.into_iter().collect()
    }
}

impl Drop for RunningCluster {
    fn drop(&mut self) {
        // Let all hosts clean up concurrently.
        self.members.iter().for_each(ClusterMember::release_host);
    }
}

/// Gives the exit of the last broker the code of a lost connection, which is what its clients see.
fn as_lost_cluster(error: anyhow::Error) -> anyhow::Error {
    if client::exit::code(&error) != exit::FAILED {
        return error;
    }
    RunFailed { code: exit::CONNECTION, message: exit::sentence(&error) }.into()
}

/// Returns the names among `settings` that broker 1 does not define. Kafka starts with a misspelt setting, and
/// describes it as a sensitive one without a type.
fn unknown_settings(address: &str, settings: &[String]) -> Vec<String> {
    let names = settings.iter().filter_map(|setting| Some(setting.split_once('=')?.0.trim())).collect();
    describe_settings(address, names, |config| {
        let is_unknown = config.is_sensitive && config.config_type == ConfigType::Unknown as i8;
        is_unknown.then(|| config.name.into_owned())
    })
}

/// Applies `select` to each of the settings `names` of broker 1. Returns nothing if the broker does not describe them.
fn describe_settings<T>(
    address: &str,
    names: Vec<&str>,
    select: impl FnMut(describe_configs::Config<'_>) -> Option<T>,
) -> Vec<T> {
    if names.is_empty() {
        return Vec::new();
    }
    let resource = describe_configs::Resource {
        resource_type: RESOURCE_BROKER,
        resource_name: "1",
        configuration_keys: Some(names),
    };
    let request = describe_configs::Request { resources: vec![resource], ..Default::default() };

    let Ok(mut client) = Client::connect(address, &ConnectionConfig::default()) else { return Vec::new() };
    let Ok(response) = client.call::<_, describe_configs::Response<'_>>(&request) else { return Vec::new() };
    response.results.into_iter().flat_map(|result| result.configs).filter_map(select).collect()
}

fn listed_brokers(address: &str) -> Option<usize> {
    let mut client = Client::connect(address, &ConnectionConfig::default()).ok()?;
    Some(request_metadata(&mut client, Some(&[])).ok()?.brokers.len())
}
