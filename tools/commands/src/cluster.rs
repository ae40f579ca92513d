//! The admin client of the command-line tool. It fetches topic metadata and connects to each broker on demand. It
//! works with any Kafka-compatible broker.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use client::coordinator::{CoordinatorKey, init_transactions};
use client::metadata::{BrokerInfo, ClusterMetadata, NamedPartition, TopicInfo, by_leader, request_metadata};
use client::retry::until_ready;
use client::security::ClientProfile;
use client::{Client, ClientError, controller, granted, refused};
use wire::{ApiKey, ErrorCode, describe_log_dirs, list_offsets, unregister_broker};

use super::connect::ConnectionArgs;
use super::offsets::Offsets;

/// The connections to a cluster's brokers, and its last known metadata.
pub struct Cluster {
    profile: ClientProfile,
    first: Client,
    clients: HashMap<i32, Client>,
    addresses: BTreeMap<i32, String>,
    /// Set by a stop signal, in a command that handles those itself.
    stop: Option<Arc<AtomicBool>>,
    /// The brokers in the most recent Metadata response.
    pub members: BTreeMap<i32, BrokerInfo>,
    /// The cluster ID, which brokers before Kafka 0.10.1 do not report.
    pub id: Option<String>,
    /// The controller's ID, or -1 if there is none or it is not reported.
    pub controller: i32,
    /// The isolation level for ListOffsets. With `read_committed`, a partition ends at its last stable offset.
    pub isolation_level: i8,
}

impl Cluster {
    /// Connects to the first reachable bootstrap broker and discovers the others.
    pub fn connect(brokers: &ConnectionArgs) -> anyhow::Result<Cluster> {
        Cluster::with_profile(brokers.profile()?)
    }

    /// Opens separate connections to the same cluster, for another thread.
    pub fn connect_again(&self) -> anyhow::Result<Cluster> {
        Cluster::with_profile(self.profile.clone())
    }

    fn with_profile(profile: ClientProfile) -> anyhow::Result<Cluster> {
        let first = Client::connect_any(&profile.brokers, &profile.access)?;
        let mut cluster = Cluster {
            profile,
            first,
            clients: HashMap::new(),
            addresses: BTreeMap::new(),
            stop: None,
            members: BTreeMap::new(),
            id: None,
            controller: -1,
            isolation_level: 0,
        };
        cluster.topics(Some(&[]))?;
        Ok(cluster)
    }

    /// Returns the SASL mechanism with which the connections authenticate.
    pub(super) fn mechanism(&self) -> Option<auth::sasl::Mechanism> {
        self.profile.access.sasl.as_ref().map(|sasl| sasl.mechanism)
    }

    /// Returns the bootstrap connection, for requests that any broker can handle.
    pub fn first(&mut self) -> &mut Client {
        &mut self.first
    }

    /// Sends a request that only the controller can handle; see [`controller::request`].
    pub(super) fn ask_controller<T>(
        &mut self,
        send: impl FnMut(&mut Client) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        controller::request(&mut self.first, self.stop.as_deref(), send)
    }

    /// Returns a flag that a stop signal sets instead of ending the process. The signal also ends retries.
    pub(super) fn stop_on_signal(&mut self) -> anyhow::Result<Arc<AtomicBool>> {
        Ok(Arc::clone(self.stop.insert(text::stop::on_signal()?)))
    }

    /// Whether a stop signal has arrived, outside of a cleanup.
    pub(super) fn is_interrupted(&self) -> bool {
        self.stop.as_ref().is_some_and(|stop| stop.load(Ordering::Relaxed))
    }

    /// Runs a cleanup, whose retries continue after a stop signal.
    pub(super) fn despite_interrupt<T>(&mut self, clean_up: impl FnOnce(&mut Cluster) -> T) -> T {
        let stop = self.stop.take();
        let result = clean_up(self);
        self.stop = stop;
        result
    }

    /// Returns the IDs of all brokers, in order.
    pub(super) fn nodes(&self) -> Vec<i32> {
        self.addresses.keys().copied().collect()
    }

    /// Returns a broker's address, or `?` if it is unknown.
    pub(super) fn address(&self, node: i32) -> &str {
        self.addresses.get(&node).map_or("?", String::as_str)
    }

    /// Returns the connection to a broker, opening it if necessary.
    pub fn node(&mut self, node: i32) -> Result<&mut Client, ClientError> {
        if !self.clients.contains_key(&node) {
            let address = self.addresses.get(&node);
            let unknown = || refused(format!("find broker {node}"), ErrorCode::LeaderNotAvailable, None);
            let client = Client::connect(address.ok_or_else(unknown)?, &self.profile.access)?;
            self.clients.insert(node, client);
        }
        Ok(self.clients.get_mut(&node).expect("it was just opened"))
    }

    /// Omits unreachable brokers from [`Cluster::nodes`] until the next metadata request, with a warning. This is
    /// needed because the metadata lists a dead broker until it is fenced. Fails if no broker is reachable, since the
    /// advertised addresses are then probably wrong.
    pub(super) fn skip_unreachable(&mut self) -> Result<(), ClientError> {
        for node in self.nodes() {
            let Err(error) = self.node(node) else { continue };
            if !error.is_connection() || self.addresses.len() == 1 {
                return Err(error);
            }
            eprintln!("warning: skipping broker {node}: {error}");
            self.addresses.remove(&node);
        }
        Ok(())
    }

    /// Closes a broken or idle connection to a broker. The next request reconnects.
    pub fn forget(&mut self, node: i32) {
        self.clients.remove(&node);
    }

    /// Closes all connections except the bootstrap connection.
    pub fn rest(&mut self) {
        self.clients.clear();
    }

    /// Returns the named topics, or all topics, sorted by name. A topic that does not exist has its error code set.
    /// Reconnects if the broker has closed the connection, for example because it was idle.
    pub fn topics(&mut self, names: Option<&[String]>) -> Result<Vec<TopicInfo>, ClientError> {
        match self.ask_for_topics(names) {
            Err(e) if e.is_connection() => {
                let mut known = self.profile.brokers.clone();
                known.extend(self.addresses.values().cloned());
                self.first = Client::connect_any(&known, &self.profile.access)?;
                self.ask_for_topics(names)
            }
            answer => answer,
        }
    }

    fn ask_for_topics(&mut self, names: Option<&[String]>) -> Result<Vec<TopicInfo>, ClientError> {
        let response = request_metadata(&mut self.first, names)?;
        granted("fetch topic metadata", response.error_code, None)?;
        let ClusterMetadata { id, controller, brokers, topics } = response.into();
        self.addresses = brokers.iter().map(|(node, broker)| (*node, broker.address())).collect();
        (self.members, self.id, self.controller) = (brokers, id, controller);
        Ok(topics)
    }

    /// Like `topics`, but fails if a topic does not exist.
    pub fn existing(&mut self, names: &[String]) -> Result<Vec<TopicInfo>, ClientError> {
        let found = self.topics(Some(names))?;
        match found.iter().find(|t| t.error.is_err()) {
            Some(t) => Err(refused(format!("describe topic {}", t.name), t.error, self.meant(t))),
            None => Ok(found),
        }
    }

    /// Returns a "did you mean" hint if an existing topic has a name similar to the missing one.
    fn meant(&mut self, missing: &TopicInfo) -> Option<String> {
        if missing.error != ErrorCode::UnknownTopicOrPartition {
            return None;
        }
        let there = self.topics(None).ok()?;
        let distance = |t: &TopicInfo| strsim::damerau_levenshtein(&missing.name, &t.name);
        let near = there.iter().min_by_key(|t| distance(t)).filter(|t| distance(t) * 3 <= missing.name.len());
        near.map(|t| format!("did you mean {}?", t.name))
    }

    /// Returns each partition's size on disk, summed over its replicas. Skips brokers that do not support
    /// DescribeLogDirs.
    pub(super) fn sizes(&mut self) -> Result<HashMap<NamedPartition, i64>, ClientError> {
        let mut found = HashMap::new();
        for node in self.nodes() {
            let client = self.node(node)?;
            if client.versions().of(ApiKey::DescribeLogDirs).is_none() {
                continue;
            }
            let answer: describe_log_dirs::Response<'_> =
                client.call(&describe_log_dirs::Request { topics: None })?;
            // Check only the top-level error. An offline directory has its own error code and simply lists no
            // partitions.
            granted(format!("describe the log directories of broker {node}"), answer.error_code, None)?;
            for topic in answer.results.into_iter().flat_map(|dir| dir.topics) {
                for p in topic.partitions {
                    *found.entry((topic.name.to_string(), p.partition_index)).or_default() +=
                        p.partition_size;
                }
            }
        }
        Ok(found)
    }

    /// Unregisters a broker from the cluster.
    pub(super) fn unregister(&mut self, node: i32) -> Result<(), ClientError> {
        let request = unregister_broker::Request { broker_id: node };
        self.ask_controller(|client| {
            let response: unregister_broker::Response<'_> = client.call(&request)?;
            granted(format!("remove broker {node}"), response.error_code, response.error_message)
        })
    }

    /// Asks the leaders for each partition's offset at `timestamp`, which can also be a constant from
    /// [`wire::list_offsets`]. The offset is -1 if no record is at or after that time.
    pub fn offsets(
        &mut self,
        topics: &[TopicInfo],
        places: &[NamedPartition],
        timestamp: i64,
    ) -> Result<Offsets, ClientError> {
        let (mut found, isolation_level) = (HashMap::new(), self.isolation_level);
        for (leader, places) in by_leader(topics, places, &mut found) {
            let mut by_topic: BTreeMap<&str, Vec<list_offsets::Partition>> = BTreeMap::new();
            for (topic, partition_index) in &places {
                let partition_index = *partition_index;
                let partition = list_offsets::Partition {
                    partition_index,
                    timestamp,
                    ..list_offsets::Partition::default()
                };
                by_topic.entry(topic).or_default().push(partition);
            }
            let topics = by_topic
                .into_iter()
                .map(|(name, partitions)| list_offsets::Topic { name, partitions })
                .collect();
            let request =
                list_offsets::Request { replica_id: -1, isolation_level, topics, ..Default::default() };
            let answer: list_offsets::Response<'_> = self.node(leader)?.call(&request)?;
            for topic in answer.topics {
                for p in topic.partitions {
                    let offset = if p.error_code.is_err() { Err(p.error_code) } else { Ok(p.offset) };
                    found.insert((topic.name.to_string(), p.partition_index), offset);
                }
            }
        }
        Ok(found.into())
    }

    /// Returns the ID of a group's coordinator.
    pub fn coordinator(&mut self, group: &str) -> Result<i32, ClientError> {
        self.coordinator_of(&CoordinatorKey::Group(group.to_owned()))
    }

    /// The broker that coordinates a transactional ID.
    pub fn transaction_coordinator(&mut self, id: &str) -> Result<i32, ClientError> {
        self.coordinator_of(&CoordinatorKey::Transaction(id.to_owned()))
    }

    fn coordinator_of(&mut self, key: &CoordinatorKey) -> Result<i32, ClientError> {
        let (code, node) = until_ready(|| key.find(&mut self.first))?;
        granted(format!("find the coordinator of {key}"), code, None)?;
        self.addresses.insert(node.id, node.address);
        Ok(node.id)
    }

    /// Calls [`init_transactions`] on the coordinator, and retries until an open transaction has been aborted.
    pub fn take_over_transactional_id(
        &mut self,
        id: &str,
        timeout_ms: i32,
    ) -> Result<(ErrorCode, (i64, i16)), ClientError> {
        let node = self.transaction_coordinator(id)?;
        until_ready(|| {
            let (code, producer) = init_transactions(self.node(node)?, id, timeout_ms)?;
            let is_aborting = code == ErrorCode::ConcurrentTransactions;
            Ok((if is_aborting { ErrorCode::CoordinatorLoadInProgress } else { code }, producer))
        })
    }
}
