//! A cluster as its administrator sees it: topics and leaders, and a connection to each broker that is
//! opened when it is first needed. Any broker that speaks Kafka's protocol will do.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

use client::coordinator::{CoordinatorKey, init_transactions};
use client::metadata::{BrokerInfo, ClusterMetadata, NamedPartition, TopicInfo, by_leader, request_metadata};
use client::retry::until_ready;
use client::security::ClientProfile;
use client::{Client, ClientError, granted, refused};
use wire::{ApiKey, ErrorCode, describe_log_dirs, list_offsets, unregister_broker};

use super::connect::ConnectionArgs;
use super::offsets::Offsets;

/// The connections.
pub(super) struct Cluster {
    profile: ClientProfile,
    first: Client,
    clients: HashMap<i32, Client>,
    addresses: BTreeMap<i32, String>,
    /// As of the last look at the metadata.
    pub(super) members: BTreeMap<i32, BrokerInfo>,
    /// None from brokers before Kafka 0.10.1.
    pub(super) id: Option<String>,
    /// −1 where there is none, or none is told.
    pub(super) controller: i32,
    /// Whether partitions end where open transactions begin: Kafka's number of an isolation level.
    pub(super) isolation_level: i8,
}

impl Cluster {
    /// Connects to the first broker that answers and learns of the others.
    pub(super) fn connect(brokers: &ConnectionArgs) -> anyhow::Result<Cluster> {
        let profile = brokers.profile()?;
        let first = Client::connect_any(&profile.brokers, &profile.access)?;
        let mut cluster = Cluster {
            profile,
            first,
            clients: HashMap::new(),
            addresses: BTreeMap::new(),
            members: BTreeMap::new(),
            id: None,
            controller: -1,
            isolation_level: 0,
        };
        cluster.topics(Some(&[]))?;
        Ok(cluster)
    }

    /// The broker that was connected to first: good for all that any broker answers.
    pub(super) fn first(&mut self) -> &mut Client {
        &mut self.first
    }

    /// Every broker, by id.
    pub(super) fn nodes(&self) -> Vec<i32> {
        self.addresses.keys().copied().collect()
    }

    /// Where a broker is.
    pub(super) fn address(&self, node: i32) -> &str {
        self.addresses.get(&node).map_or("?", String::as_str)
    }

    /// The connection to a broker.
    pub(super) fn node(&mut self, node: i32) -> Result<&mut Client, ClientError> {
        if !self.clients.contains_key(&node) {
            let address = self.addresses.get(&node);
            let unknown = || refused(format!("find broker {node}"), ErrorCode::LeaderNotAvailable, None);
            let client = Client::connect(address.ok_or_else(unknown)?, &self.profile.access)?;
            self.clients.insert(node, client);
        }
        Ok(self.clients.get_mut(&node).expect("it was just opened"))
    }

    /// Omits unreachable brokers from [`Cluster::nodes`] until the next metadata request, with a warning. The metadata
    /// lists a dead broker until it is fenced. If no broker is reachable, the advertised addresses are probably wrong,
    /// which is an error.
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

    /// Closes the connection to a broker: it broke, or rests. The next call opens another.
    pub(super) fn forget(&mut self, node: i32) {
        self.clients.remove(&node);
    }

    /// Closes all of them but the first.
    pub(super) fn rest(&mut self) {
        self.clients.clear();
    }

    /// Topics by name, or all of them, sorted. One that does not exist has its error. A connection that was closed
    /// meanwhile, as brokers do with one that rests, is opened anew.
    pub(super) fn topics(&mut self, names: Option<&[String]>) -> Result<Vec<TopicInfo>, ClientError> {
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

    /// The same, where every topic must exist.
    pub(super) fn existing(&mut self, names: &[String]) -> Result<Vec<TopicInfo>, ClientError> {
        let found = self.topics(Some(names))?;
        match found.iter().find(|t| t.error.is_err()) {
            Some(t) => Err(refused(format!("describe topic {}", t.name), t.error, self.meant(t))),
            None => Ok(found),
        }
    }

    /// The topic whose name is all but that of one that is not there.
    fn meant(&mut self, missing: &TopicInfo) -> Option<String> {
        if missing.error != ErrorCode::UnknownTopicOrPartition {
            return None;
        }
        let there = self.topics(None).ok()?;
        let distance = |t: &TopicInfo| strsim::damerau_levenshtein(&missing.name, &t.name);
        let near = there.iter().min_by_key(|t| distance(t)).filter(|t| distance(t) * 3 <= missing.name.len());
        near.map(|t| format!("did you mean {}?", t.name))
    }

    /// Bytes on disk of each partition, all replicas together; none from brokers that do not tell.
    pub(super) fn sizes(&mut self) -> Result<HashMap<NamedPartition, i64>, ClientError> {
        let mut found = HashMap::new();
        for node in self.nodes() {
            let client = self.node(node)?;
            if client.versions().of(ApiKey::DescribeLogDirs).is_none() {
                continue;
            }
            let answer: describe_log_dirs::Response<'_> =
                client.call(&describe_log_dirs::Request { topics: None })?;
            // An offline directory has an error of its own and lists no partitions.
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

    /// Has the cluster forget a broker.
    pub(super) fn unregister(&mut self, node: i32) -> Result<(), ClientError> {
        let request = unregister_broker::Request { broker_id: node };
        let answer: unregister_broker::Response<'_> = self.first.call(&request)?;
        if answer.error_code.is_err() {
            let detail = answer.error_message.map(Cow::into_owned);
            return Err(refused(format!("remove broker {node}"), answer.error_code, detail));
        }
        Ok(())
    }

    /// The offset of each partition at `timestamp`, or at one of the constants of
    /// [`wire::list_offsets`]; −1 where no record is that late. Asked of the leaders.
    pub(super) fn offsets(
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

    /// The broker that coordinates a group.
    pub(super) fn coordinator(&mut self, group: &str) -> Result<i32, ClientError> {
        self.coordinator_of(&CoordinatorKey::Group(group.to_owned()))
    }

    /// The broker that coordinates a transactional ID.
    pub(super) fn transaction_coordinator(&mut self, id: &str) -> Result<i32, ClientError> {
        self.coordinator_of(&CoordinatorKey::Transaction(id.to_owned()))
    }

    fn coordinator_of(&mut self, key: &CoordinatorKey) -> Result<i32, ClientError> {
        let (code, node) = until_ready(|| key.find(&mut self.first))?;
        granted(format!("find the coordinator of {key}"), code, None)?;
        self.addresses.insert(node.id, node.address);
        Ok(node.id)
    }

    /// Calls [`init_transactions`] on the coordinator, and retries until an open transaction has been aborted.
    pub(super) fn take_over_transactional_id(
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
