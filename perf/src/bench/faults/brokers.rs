//! Takes the brokers of a temporary cluster down and up. It uses only signals and Kafka's protocol, so every system
//! gets the same fault.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::Context;
use client::Client;
use client::connection_config::ConnectionConfig;
use client::metadata::{ClusterMetadata, request_metadata};
use deploy::process::poll_until;
use deploy::{ProcessAction, RunningCluster};
use report::traffic::faults::{AffectedBroker, FaultAction};
use text::stop::check_interrupt;
use wire::describe_quorum;

use super::list::Victim;
use super::victim::BrokerRoles;

const METADATA_TOPIC: &str = "__cluster_metadata";

/// How often the brokers are asked while a step waits for them.
const POLL: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// How long an election or the fencing of a stopped broker may take.
const METADATA_TIMEOUT: Duration = Duration::from_secs(30);

/// Controls the brokers, and remembers which of them it has taken down.
pub(super) struct BrokerControl<'a> {
    cluster: &'a RunningCluster,
    /// The topics of the load.
    topics: Vec<String>,
    /// These brokers get no requests, because a frozen one would not respond.
    down: BTreeSet<i32>,
    /// These restarted brokers cannot serve until a majority is running.
    starting: Vec<i32>,
    /// Ends every wait.
    stop: &'a AtomicBool,
}

impl<'a> BrokerControl<'a> {
    pub(super) fn new(
        cluster: &'a RunningCluster,
        topics: Vec<String>,
        down: Option<i32>,
        stop: &'a AtomicBool,
    ) -> Self {
        BrokerControl { cluster, topics, down: down.into_iter().collect(), starting: Vec::new(), stop }
    }

    /// Applies `action` to broker `id`, and waits until it has taken effect.
    pub(super) fn apply(&mut self, action: FaultAction, id: i32) -> anyhow::Result<()> {
        let control = |action| self.cluster.control(id, action, self.stop);
        match action {
            FaultAction::Kill => control(ProcessAction::Kill)?,
            FaultAction::Stop | FaultAction::Down => control(ProcessAction::Terminate)?,
            FaultAction::Freeze => control(ProcessAction::Freeze)?,
            FaultAction::Restart => {
                self.cluster.begin(id, ProcessAction::Start, self.stop)?;
                self.starting.push(id);
            }
            FaultAction::Resume => control(ProcessAction::Resume)?,
            FaultAction::RollingRestart => {
                control(ProcessAction::Terminate)?;
                control(ProcessAction::Start)?;
                self.await_full_isrs()?;
            }
        }

        if action.takes_broker_down() {
            self.down.insert(id);
            self.starting.retain(|other| *other != id);
        } else {
            self.down.remove(&id);
        }

        // Without a quorum, this wait would keep the later repairs from ever running.
        if 2 * self.up().count() > self.cluster.addresses.len() {
            for id in self.starting.drain(..) {
                self.cluster.await_effect(id, ProcessAction::Start, self.stop)?;
            }
        }
        Ok(())
    }

    /// Finds `victim`. It waits for an election only if the victim is the controller.
    pub(super) fn find(&self, victim: Victim) -> anyhow::Result<AffectedBroker> {
        if victim == Victim::Controller {
            let found = self.poll(METADATA_TIMEOUT, || self.roles().choose(victim))?;
            return found.context("the cluster has no active controller");
        }
        self.roles().choose(victim).context("the broker is already down")
    }

    pub(super) fn roles(&self) -> BrokerRoles {
        let mut roles = BrokerRoles { led: self.up().map(|(id, _)| (id, 0)).collect(), controller: None };
        roles.controller = self.clients().find_map(|mut client| active_controller(&mut client));

        let view = self.clients().find_map(|mut client| metadata(&mut client, Some(&self.topics)));
        for partition in view.iter().flat_map(|view| &view.topics).flat_map(|topic| &topic.partitions) {
            roles.led.entry(partition.leader).and_modify(|led| *led += 1);
        }
        roles
    }

    /// Waits until every partition, also of the internal topics, has all its replicas in the ISR.
    pub(super) fn await_full_isrs(&self) -> anyhow::Result<()> {
        let is_full = |view: &ClusterMetadata| {
            let mut partitions = view.topics.iter().flat_map(|topic| &topic.partitions);
            view.brokers.len() >= self.cluster.addresses.len()
                && partitions.all(|it| it.isr.len() >= it.replicas.len())
        };
        self.poll(Duration::MAX, || self.all_agree(is_full).then_some(())).map(drop)
    }

    /// Waits until the other brokers no longer list broker `id`, so that it cannot lead a new partition.
    pub(super) fn await_fenced(&self, id: i32) -> anyhow::Result<()> {
        let is_fenced = || self.all_agree(|view| !view.brokers.contains_key(&id)).then_some(());
        self.poll(METADATA_TIMEOUT, is_fenced)?.with_context(|| format!("broker {id} is still listed"))
    }

    /// Asks every running broker, because one that has just restarted may have stale metadata.
    fn all_agree(&self, holds: impl Fn(&ClusterMetadata) -> bool) -> bool {
        self.up().all(|(_, address)| {
            connect(address)
                .and_then(|mut client| metadata(&mut client, None))
                .is_some_and(|view| holds(&view))
        })
    }

    fn poll<T>(&self, timeout: Duration, probe: impl Fn() -> Option<T>) -> anyhow::Result<Option<T>> {
        poll_until(timeout, POLL, || check_interrupt(self.stop).map(|()| probe()))
    }

    fn up(&self) -> impl Iterator<Item = (i32, &String)> {
        (1..).zip(&self.cluster.addresses).filter(|(id, _)| !self.down.contains(id))
    }

    fn clients(&self) -> impl Iterator<Item = Client> {
        self.up().filter_map(|(_, address)| connect(address))
    }
}

fn connect(address: &str) -> Option<Client> {
    let mut client = Client::connect(address, &ConnectionConfig::default()).ok()?;
    client.set_patience(REQUEST_TIMEOUT).ok()?;
    Some(client)
}

fn metadata(client: &mut Client, topics: Option<&[String]>) -> Option<ClusterMetadata> {
    request_metadata(client, topics).ok().map(ClusterMetadata::from)
}

/// Metadata cannot tell, because a KRaft broker names a random broker as the controller.
fn active_controller(client: &mut Client) -> Option<i32> {
    let partitions = vec![describe_quorum::Partition { partition_index: 0 }];
    let topics = vec![describe_quorum::Topic { topic_name: METADATA_TOPIC, partitions }];
    let request = describe_quorum::Request { topics, ..Default::default() };

    let response: describe_quorum::Response<'_> = client.call(&request).ok()?;
    let quorum = response.topics.first()?.partitions.first()?;
    (!quorum.error_code.is_err()).then_some(quorum.leader_id)
}
