//! The Metadata request: brokers, topics and partition leaders.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

use uuid::Uuid;
use wire::{ErrorCode, metadata};

use crate::{Client, ClientError, host_port};

/// The leader ID of a partition without a leader.
pub const NO_LEADER: i32 = -1;

/// The leader epoch that Metadata versions before 7 imply. A broker does not check it.
pub const NO_LEADER_EPOCH: i32 = -1;

/// A topic name and a partition index.
pub type NamedPartition = (String, i32);

/// A partition from a Metadata response.
#[derive(Clone, Debug)]
pub struct PartitionInfo {
    /// The partition number.
    pub index: i32,
    /// The leader's node ID, or [`NO_LEADER`].
    pub leader: i32,
    /// The leader epoch.
    pub epoch: i32,
    /// The node IDs of the replicas, with the preferred leader first.
    pub replicas: Vec<i32>,
    /// The node IDs of the in-sync replicas.
    pub isr: Vec<i32>,
}

/// A topic from a Metadata response, with its partitions sorted by index.
#[derive(Clone, Debug)]
pub struct TopicInfo {
    /// The topic's name.
    pub name: String,
    /// The topic ID, or nil if the broker does not support topic IDs.
    pub id: Uuid,
    /// The topic's error code.
    pub error: ErrorCode,
    /// The topic's partitions, sorted by index.
    pub partitions: Vec<PartitionInfo>,
}

/// A broker from a Metadata response.
#[derive(Clone, Debug)]
pub struct BrokerInfo {
    /// The advertised host.
    pub host: String,
    /// The advertised port.
    pub port: i32,
    /// `broker.rack`, if it is set.
    pub rack: Option<String>,
}

impl BrokerInfo {
    /// Returns the broker's address as `host:port`.
    pub fn address(&self) -> String {
        host_port(&self.host, self.port)
    }
}

impl TopicInfo {
    /// The node ID of a partition's leader. [`NO_LEADER`] if it has none or does not exist.
    #[must_use]
    pub fn leader_of(&self, partition: i32) -> i32 {
        self.partitions.iter().find(|p| p.index == partition).map_or(NO_LEADER, |p| p.leader)
    }

    /// Returns the topic name and index of each partition.
    pub fn places(&self) -> impl Iterator<Item = NamedPartition> + '_ {
        self.partitions.iter().map(|p| (self.name.clone(), p.index))
    }
}

/// An owned copy of a Metadata response.
#[derive(Clone, Debug)]
pub struct ClusterMetadata {
    /// The cluster ID, if the broker reports one.
    pub id: Option<String>,
    /// The controller's node ID, or -1.
    pub controller: i32,
    /// The brokers, by node ID.
    pub brokers: BTreeMap<i32, BrokerInfo>,
    /// The topics, sorted by name.
    pub topics: Vec<TopicInfo>,
}

/// Requests the metadata of the named topics, or of all topics. Never creates a topic.
pub fn request_metadata<'a>(
    client: &'a mut Client,
    names: Option<&[String]>,
) -> Result<metadata::Response<'a>, ClientError> {
    let topics = names.map(|names| {
        names.iter().map(|name| metadata::RequestTopic { name: Some(name), ..Default::default() }).collect()
    });
    client.call(&metadata::Request { topics, allow_auto_topic_creation: false, ..Default::default() })
}

impl From<metadata::Response<'_>> for ClusterMetadata {
    fn from(response: metadata::Response<'_>) -> ClusterMetadata {
        let broker = |b: metadata::Broker<'_>| {
            let rack = b.rack.map(Cow::into_owned);
            (b.node_id, BrokerInfo { host: b.host.into_owned(), port: b.port, rack })
        };
        let partition = |p: metadata::Partition| PartitionInfo {
            index: p.partition_index,
            leader: p.leader_id,
            epoch: p.leader_epoch,
            replicas: p.replica_nodes,
            isr: p.isr_nodes,
        };
        let topic = |t: metadata::Topic<'_>| TopicInfo {
            name: t.name.unwrap_or_default().into_owned(),
            id: t.topic_id,
            error: t.error_code,
            partitions: t.partitions.into_iter().map(partition).collect(),
        };
        let mut topics: Vec<TopicInfo> = response.topics.into_iter().map(topic).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        topics.iter_mut().for_each(|t| t.partitions.sort_by_key(|p| p.index));
        ClusterMetadata {
            id: response.cluster_id.map(Cow::into_owned),
            controller: response.controller_id,
            brokers: response.brokers.into_iter().map(broker).collect(),
            topics,
        }
    }
}

/// Groups partitions by leader. A partition without a leader is added to `found` with its error code instead.
pub fn by_leader<T>(
    topics: &[TopicInfo],
    places: &[NamedPartition],
    found: &mut HashMap<NamedPartition, Result<T, ErrorCode>>,
) -> BTreeMap<i32, Vec<NamedPartition>> {
    let mut out: BTreeMap<i32, Vec<NamedPartition>> = BTreeMap::new();
    for place in places {
        let topic = topics.iter().find(|t| t.name == place.0);
        let partition = topic.and_then(|t| t.partitions.iter().find(|p| p.index == place.1));
        match partition {
            Some(p) if p.leader >= 0 => out.entry(p.leader).or_default().push(place.clone()),
            Some(_) => drop(found.insert(place.clone(), Err(ErrorCode::LeaderNotAvailable))),
            None => drop(found.insert(place.clone(), Err(ErrorCode::UnknownTopicOrPartition))),
        }
    }
    out
}
