//! The background threads that observe a remote cluster. One describes the cluster, and each broker has its own, so
//! that a slow broker does not delay the others.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::Context;
use client::Client;
use client::connection_config::ConnectionConfig;
use client::security::SecurityArgs;

use super::args::{AdminOverride, RemoteArgs};
use super::sampler::{BrokerSampler, no_metrics};
use super::state::{SharedObservations, Window};
use super::{configs, discovery};
use crate::admin::{AdminEndpoint, BrokerIdentity};
use crate::bench::attribution::StagePollers;
use crate::exit::sentence;
use crate::report::remote::{RemoteBroker, TopicDurability};

/// The time between readings of a broker during the measurement, which are needed for partial reports and in case the
/// broker fails. Each reading wakes the broker's cores, so readings are about as rare as Prometheus scrapes.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);

/// The maximum number of brokers to sample, which limits the number of threads.
const BROKERS_SAMPLED_MAX: usize = 256;

/// Collects the description of a cluster during one load.
#[derive(Debug)]
pub(super) struct Collector {
    pub(super) bootstrap: Vec<String>,
    pub(super) access: ConnectionConfig,
    pub(super) security: SecurityArgs,
    pub(super) args: RemoteArgs,
    pub(super) topics: Vec<String>,
    pub(super) shared: SharedObservations,
    pub(super) stages: Arc<StagePollers>,
}

impl Collector {
    /// Starts the background threads, which exit when the measurement ends. They are never joined, because a DNS
    /// lookup cannot be cancelled.
    pub(super) fn start(self: &Arc<Self>) {
        let collector = Arc::clone(self);
        let spawned = thread::Builder::new().name("observer".to_string()).spawn(move || {
            collector.note_failure(collector.start_samplers().context("cannot observe the brokers"));
            // The topics are known to exist only once the measurement starts.
            if collector.shared.await_window() {
                collector.note_failure(collector.describe_topics().context("cannot read the topic settings"));
            }
            collector.shared.update(|state| state.described = true);
        });
        self.note_failure(spawned.map(drop).context("cannot start a thread to observe the brokers"));
    }

    fn note(&self, note: String) {
        self.shared.update(|state| state.cluster.notes.push(note));
    }

    fn note_failure(&self, result: anyhow::Result<()>) {
        if let Err(error) = result {
            self.note(sentence(&error));
        }
    }

    fn describe_topics(&self) -> anyhow::Result<()> {
        let mut client = Client::connect_any(&self.bootstrap, &self.access)?;
        // Store the replication factor first, because the following DescribeConfigs request needs a permission that
        // the user may lack.
        let replication_factor = configs::replication_factor(&mut client, &self.topics)?;
        self.shared.update(|state| state.cluster.topic.replication_factor = replication_factor);
        let settings = configs::topic_settings(&mut client, &self.topics)?;
        self.shared.update(|state| state.cluster.topic = TopicDurability { replication_factor, ..settings });
        Ok(())
    }

    fn start_samplers(self: &Arc<Self>) -> anyhow::Result<()> {
        let (cluster_id, brokers) =
            configs::members(&mut Client::connect_any(&self.bootstrap, &self.access)?)?;
        for id in self.args.broker_admin.iter().filter_map(AdminOverride::broker_id) {
            if brokers.iter().all(|broker| broker.id != id) {
                self.note(format!("--broker-admin names broker {id}, which the cluster does not list"));
            }
        }
        if brokers.len() > BROKERS_SAMPLED_MAX {
            self.note(format!("only the first {BROKERS_SAMPLED_MAX} brokers were observed"));
        }
        self.shared.update(|state| {
            state.cluster.cluster_id = cluster_id;
            state.cluster.brokers.clone_from(&brokers);
            state.awaited = vec![true; brokers.len().min(BROKERS_SAMPLED_MAX)];
        });
        for (index, broker) in brokers.into_iter().enumerate().take(BROKERS_SAMPLED_MAX) {
            let collector = Arc::clone(self);
            thread::Builder::new()
                .name("observer".to_string())
                .spawn(move || collector.observe(index, broker))?;
        }
        Ok(())
    }

    fn observe(&self, index: usize, mut broker: RemoteBroker) {
        let publish = |broker: &RemoteBroker, awaited| {
            self.shared.update(|state| {
                state.cluster.brokers[index] = broker.clone();
                state.awaited[index] = awaited;
            });
        };
        let settings = discovery::admin_settings(&mut broker, &self.access);
        let backlog = settings.as_ref().ok().and_then(Option::as_ref).map(|settings| settings.backlog);
        let endpoint = self.discover(&mut broker, settings);
        let cluster_id = self.shared.lock().cluster.cluster_id.clone();
        let identity = BrokerIdentity { node_id: broker.id, cluster_id: cluster_id.clone() };
        self.stages.add(broker.id, endpoint.as_ref(), Some(identity));
        let endpoint = match endpoint {
            Ok(endpoint) => endpoint,
            Err(error) => return publish(&RemoteBroker { note: Some(no_metrics(&error)), ..broker }, false),
        };
        publish(&broker, true);
        if !self.shared.await_window() {
            return publish(&broker, false);
        }
        let mut sampler = BrokerSampler::new(broker, cluster_id, backlog.unwrap_or_default());
        let mut is_last = false;
        loop {
            let responds = sampler.sample(&|path| endpoint.request("GET", path));
            publish(sampler.broker(), responds && !is_last);
            if is_last {
                return;
            }
            is_last = self.shared.wait(SAMPLE_INTERVAL, |state| state.window != Window::Open).window
                != Window::Open;
        }
    }

    fn discover(
        &self,
        broker: &mut RemoteBroker,
        settings: anyhow::Result<Option<discovery::AdminSettings>>,
    ) -> anyhow::Result<AdminEndpoint> {
        broker.version = matches!(settings, Ok(Some(_))).then(|| "ringlog".to_string());
        broker.busy_polls = matches!(&settings, Ok(Some(settings)) if settings.busy_polls);
        let address = discovery::admin_address(&broker.address, settings, self.args.override_for(broker.id))?;
        AdminEndpoint::new(broker.admin.insert(address), &self.security)
    }
}
