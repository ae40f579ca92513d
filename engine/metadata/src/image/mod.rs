//! The metadata image: the cluster's state as of one position in the metadata log.

mod history;
mod to_records;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::io::Address;
use base::{NodeId, PartitionKey, ProducerId, TopicId};
use uuid::Uuid;

use super::access::{Acl, Credentials, Quotas};
use super::broker::{Broker, BrokerSession};
use super::delegation::DelegationTokens;
use super::deleted_topics::DeletedTopics;
use super::directories::BrokerDirectory;
use super::history::HistoryMark;
use super::record::{ConfigResource, MetadataRecord};
use super::remote_release::TopicGeneration;
use super::remote_storage::{RemotePartition, RemoteRecord, RemoteStorage};
use super::topics::{BrokerPartitionCounts, Partition, Topic, Topics};
use super::voters::VoterSet;

/// A position in the metadata log. Positions are ordered by index, and terms never decrease.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Position {
    /// The entry's index, starting at 1. Index 0 is before the first entry.
    pub index: u64,
    /// The Raft term in which the entry was proposed.
    pub term: u64,
}

/// An error for a record that is inconsistent with the image that it is applied to.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the fields")]
pub enum ApplyError {
    #[error("the cluster already exists")]
    ClusterExists,
    #[error("topic {name} ({id}) already exists")]
    TopicExists { id: TopicId, name: String },
    #[error("unknown topic {id}")]
    NoTopic { id: TopicId },
    #[error("partition {key} was created out of order: the topic has {partitions} partitions")]
    PartitionOrder { key: PartitionKey, partitions: usize },
    #[error("unknown partition {key}")]
    NoPartition { key: PartitionKey },
    #[error(
        "partition {key} cannot change from epoch {old} (leader epoch {old_leader}) to epoch {epoch} \
         (leader epoch {leader_epoch})"
    )]
    Epoch { key: PartitionKey, epoch: i32, leader_epoch: i32, old: i32, old_leader: i32 },
    #[error("producer ID block {first}..{next} does not start at the next free ID {expected}")]
    ProducerIds { first: i64, next: i64, expected: i64 },
    #[error("the voter set does not match the previous voter change")]
    Voters,
    #[error("the record does not match the state of tiered storage")]
    Remote,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct State {
    position: Position,
    cluster: Option<Uuid>,
    topics: Topics,
    history: History,
    remote: Arc<RemoteStorage>,
    brokers: BTreeMap<NodeId, Broker>,
    sessions: BTreeMap<NodeId, BrokerSession>,
    unchecked: BTreeSet<NodeId>,
    addresses: BTreeMap<NodeId, Address>,
    directories: BTreeMap<NodeId, Arc<[BrokerDirectory]>>,
    node_configs: BTreeMap<NodeId, BTreeMap<String, String>>,
    cluster_configs: BTreeMap<String, String>,
    group_configs: Arc<NamedConfigs>,
    client_metrics: Arc<NamedConfigs>,
    next_producer_id: i64,
    voters: Option<VoterSet>,
    features: BTreeMap<String, u16>,
    acls: Arc<BTreeSet<Acl>>,
    credentials: Arc<Credentials>,
    quotas: Arc<Quotas>,
    tokens: Arc<DelegationTokens>,
}

/// The changes that led to an image, as far as this node knows them.
#[derive(Clone, Debug, Default)]
struct History {
    deleted_topics: Arc<DeletedTopics>,
    /// The index of the snapshot that the image was loaded from.
    snapshot_index: u64,
    /// The entries after which the term or the fingerprint changed, oldest first.
    marks: Arc<Vec<HistoryMark>>,
    /// The fingerprint at the image's position, without the records of an entry that is being applied.
    fingerprint: u32,
}

/// The history takes no part in comparing images, because two nodes at the same position may know different parts.
impl PartialEq for History {
    fn eq(&self, _: &History) -> bool {
        true
    }
}

impl Eq for History {}

/// The feature that selects the transaction protocol (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// The highest supported `transaction.version`. At this level, ending a transaction bumps the producer epoch.
pub const TRANSACTION_VERSION_MAX: u16 = 2;

/// The settings of groups or client metrics subscriptions, by resource name and setting name.
pub type NamedConfigs = BTreeMap<String, BTreeMap<String, String>>;

/// An immutable snapshot of the cluster metadata, which is cheap to clone and to send to other cores.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Image(Arc<State>);

impl Image {
    /// Returns the position of the last applied entry.
    #[must_use]
    pub fn position(&self) -> Position {
        self.0.position
    }

    /// Returns the cluster ID, once the cluster has been created.
    #[must_use]
    pub fn cluster(&self) -> Option<Uuid> {
        self.0.cluster
    }

    /// Looks up a topic by name.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.0.topics.by_name(name)
    }

    /// Looks up a topic by ID.
    #[must_use]
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.0.topics.by_id(id)
    }

    /// Returns whether the topic is known to have been deleted. A topic can also be missing because the metadata that
    /// created it was lost.
    #[must_use]
    pub fn was_deleted(&self, id: TopicId) -> bool {
        self.0.history.deleted_topics.contains(id) && self.topic_by_id(id).is_none()
    }

    /// Returns the topics whose files may be deleted at startup: those that this image remembers as deleted, and those
    /// that the local metadata log deletes (`logged`). A topic that exists is never returned.
    #[must_use]
    pub fn known_deletions(&self, logged: Vec<TopicId>) -> Vec<TopicId> {
        let all: BTreeSet<_> = self.0.history.deleted_topics.iter().chain(logged).collect();
        all.into_iter().filter(|&id| self.topic_by_id(id).is_none()).collect()
    }

    /// Returns all topics, sorted by name.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &Arc<Topic>> {
        self.0.topics.unsettled_or(true)
    }

    /// Returns the topics with a partition that is being reassigned or is not led by its preferred leader, sorted by
    /// name.
    pub fn unsettled_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.0.topics.unsettled_or(false)
    }

    /// Returns the topics that may have a partition without a live leader, sorted by name. The result includes every
    /// such topic, and may include others.
    pub fn unled_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.0.topics.unsettled_or(self.shares().any(|(node, share)| share.leads > 0 && !self.is_live(node)))
    }

    /// Returns the topics that are new or changed compared with `other`, and possibly a few unchanged topics, in no
    /// particular order. Returns all topics if `other` is `None`.
    pub fn topics_unlike<'a>(&'a self, other: Option<&'a Image>) -> impl Iterator<Item = &'a Arc<Topic>> {
        self.0.topics.unshared(other.map(|other| &other.0.topics))
    }

    /// Returns the number of partitions that a broker leads.
    #[must_use]
    pub fn led_by(&self, node: NodeId) -> usize {
        self.0.topics.shares().get(&node).map_or(0, |share| share.leads)
    }

    /// Returns the partition counts of every broker that has replicas, sorted by ID.
    pub fn shares(&self) -> impl Iterator<Item = (NodeId, &BrokerPartitionCounts)> {
        self.0.topics.shares().iter().map(|(node, share)| (*node, &**share))
    }

    /// Returns the topic whose name equals `name` when `.` and `_` are [treated as equal](super::folded).
    #[must_use]
    pub fn topic_spelled_like(&self, name: &str) -> Option<&Arc<Topic>> {
        self.0.topics.spelled_like(name)
    }

    /// Returns the topics whose names sort after `name`, in order.
    pub fn topics_after<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<Topic>> + use<'a> {
        self.0.topics.after(name)
    }

    /// Looks up a partition's state.
    #[must_use]
    pub fn partition(&self, key: PartitionKey) -> Option<&Partition> {
        self.topic_by_id(key.topic)?.partitions.get(usize::try_from(key.index).ok()?)
    }

    /// Returns the state of tiered storage.
    #[must_use]
    pub fn remote(&self) -> &RemoteStorage {
        &self.0.remote
    }

    /// Looks up the uploaded part of a partition. Returns `None` if the topic is not tiered, and before the first
    /// upload.
    #[must_use]
    #[inline]
    pub fn remote_partition(&self, key: PartitionKey) -> Option<RemotePartition> {
        let remote = self.remote();
        let log = *remote.log(key)?;
        let (store, generation) = (remote.store()?.id, remote.generation(key.topic)?);
        Some(RemotePartition { store, key, generation, log, deleted_below: self.partition(key)?.log_start })
    }

    /// Looks up a registered broker.
    #[must_use]
    pub fn broker(&self, node: NodeId) -> Option<&Broker> {
        self.0.brokers.get(&node)
    }

    /// Returns all brokers, sorted by ID.
    pub fn brokers(&self) -> impl ExactSizeIterator<Item = (NodeId, &Broker)> {
        self.0.brokers.iter().map(|(node, broker)| (*node, broker))
    }

    /// Returns the session of a broker's latest incarnation, or `None` if it has always been standalone.
    #[must_use]
    pub fn session(&self, node: NodeId) -> Option<&BrokerSession> {
        self.0.sessions.get(&node)
    }

    /// The incarnation that a broker registered last.
    #[must_use]
    pub fn incarnation(&self, node: NodeId) -> Option<Uuid> {
        self.session(node).map(|session| session.incarnation)
    }

    /// Returns the latest session of every broker that has one, sorted by ID.
    pub fn sessions(&self) -> impl ExactSizeIterator<Item = (NodeId, &BrokerSession)> {
        self.0.sessions.iter().map(|(node, session)| (*node, session))
    }

    /// Returns a broker's inter-broker address, or `None` if it has always been standalone.
    #[must_use]
    pub fn address(&self, node: NodeId) -> Option<&Address> {
        self.0.addresses.get(&node)
    }

    /// Returns a broker's log directories, the metadata directory first. The slice is empty if the broker has only
    /// the metadata directory.
    #[must_use]
    pub fn directories(&self, node: NodeId) -> &[BrokerDirectory] {
        self.0.directories.get(&node).map_or(&[], |directories| directories)
    }

    /// A broker's partition counts, or `None` if it has no replicas.
    #[must_use]
    pub fn share(&self, node: NodeId) -> Option<&BrokerPartitionCounts> {
        self.0.topics.shares().get(&node).map(|share| &**share)
    }

    /// Returns whether a broker is registered and not fenced.
    #[must_use]
    pub fn is_live(&self, node: NodeId) -> bool {
        self.0.brokers.contains_key(&node) && self.session(node).is_none_or(|session| !session.is_fenced)
    }

    /// Returns a resource's dynamic configuration, or `None` for a topic that does not exist.
    #[must_use]
    pub fn configs(&self, resource: ConfigResource) -> Option<&BTreeMap<String, String>> {
        const NOTHING: &BTreeMap<String, String> = &BTreeMap::new();
        match resource {
            ConfigResource::Topic(id) => self.topic_by_id(id).map(|t| &t.configs),
            ConfigResource::Broker(node) => Some(self.0.node_configs.get(&node).unwrap_or(NOTHING)),
            ConfigResource::AllBrokers => Some(&self.0.cluster_configs),
        }
    }

    /// Returns the overrides of every group that has any. The `Arc` is replaced on every change, so callers can
    /// compare pointers.
    #[must_use]
    pub fn group_configs(&self) -> &Arc<NamedConfigs> {
        &self.0.group_configs
    }

    /// Returns the client metrics subscriptions (KIP-714). A subscription exists as long as it has at least one
    /// setting.
    #[must_use]
    pub fn client_metrics(&self) -> &Arc<NamedConfigs> {
        &self.0.client_metrics
    }

    /// Returns the level of `transaction.version` (KIP-890), which defaults to the highest supported one.
    #[must_use]
    pub fn transaction_version(&self) -> i16 {
        let level = self.0.features.get(TRANSACTION_VERSION).copied().unwrap_or(TRANSACTION_VERSION_MAX);
        level.min(TRANSACTION_VERSION_MAX) as i16
    }

    /// Returns all ACLs. The `Arc` is replaced on every change, so callers can compare pointers.
    #[must_use]
    pub fn acls(&self) -> &Arc<BTreeSet<Acl>> {
        &self.0.acls
    }

    /// Returns all SCRAM credentials.
    #[must_use]
    pub fn credentials(&self) -> &Credentials {
        &self.0.credentials
    }

    /// Returns all client quotas. The `Arc` is replaced on every change, so callers can compare pointers.
    #[must_use]
    pub fn quotas(&self) -> &Arc<Quotas> {
        &self.0.quotas
    }

    /// Returns all delegation tokens, including expired ones that have not been removed yet.
    #[must_use]
    pub fn tokens(&self) -> &DelegationTokens {
        &self.0.tokens
    }

    /// Returns a feature's level, if it has been set.
    #[must_use]
    pub fn feature(&self, name: &str) -> Option<u16> {
        self.0.features.get(name).copied()
    }

    /// Returns the first unallocated producer ID.
    #[must_use]
    pub fn next_producer_id(&self) -> ProducerId {
        ProducerId(self.0.next_producer_id)
    }

    /// Returns the metadata voters, or `None` if they have not changed since the cluster was bootstrapped.
    #[must_use]
    pub fn voters(&self) -> Option<&VoterSet> {
        self.0.voters.as_ref()
    }

    /// Applies one record. The image is copied first if it is shared.
    ///
    /// # Errors
    /// If the record is inconsistent with the image, in which case nothing is changed.
    pub fn apply(&mut self, record: &MetadataRecord) -> Result<(), ApplyError> {
        self.check(record)?;
        let state = Arc::make_mut(&mut self.0);
        match record {
            MetadataRecord::ClusterCreated { cluster } => state.cluster = Some(*cluster),
            MetadataRecord::BrokerRegistered { node, broker } => {
                state.brokers.insert(*node, broker.clone());
            }
            MetadataRecord::BrokerSession { node, session } => {
                state.sessions.insert(*node, *session);
            }
            MetadataRecord::BrokerAddress { node, address } => {
                state.addresses.insert(*node, address.clone());
            }
            MetadataRecord::BrokerUnregistered { node } => {
                state.brokers.remove(node);
                state.sessions.remove(node);
                state.unchecked.remove(node);
                state.addresses.remove(node);
                state.directories.remove(node);
            }
            MetadataRecord::BrokerDirectories { node, directories } if directories.is_empty() => {
                state.directories.remove(node);
            }
            MetadataRecord::BrokerDirectories { node, directories } => {
                state.directories.insert(*node, directories.as_slice().into());
            }
            MetadataRecord::TopicCreated { id, name } => state.topics.create(*id, name),
            MetadataRecord::PartitionCreated { key, state: partition }
            | MetadataRecord::PartitionChanged { key, state: partition } => state.topics.set(*key, partition),
            MetadataRecord::TopicDeleted { id } => {
                if let Some(generation) = state.remote.generation(*id) {
                    state.apply_remote(&RemoteRecord::TopicRetired(TopicGeneration {
                        topic: *id,
                        generation,
                    }));
                }
                state.topics.delete(*id);
                Arc::make_mut(&mut state.history.deleted_topics).insert(*id);
            }
            MetadataRecord::Remote(record) => state.apply_remote(record),
            MetadataRecord::History(record) => state.apply_history(*record),
            MetadataRecord::EarlierDeletion { id } => {
                Arc::make_mut(&mut state.history.deleted_topics).insert(*id)
            }
            MetadataRecord::ConfigSet { resource, name, value } => {
                state.configs_mut(*resource).insert(name.clone(), value.clone());
            }
            MetadataRecord::ConfigRemoved { resource, name } => {
                state.configs_mut(*resource).remove(name);
                if let ConfigResource::Broker(node) = resource
                    && state.node_configs.get(node).is_some_and(BTreeMap::is_empty)
                {
                    state.node_configs.remove(node);
                }
            }
            MetadataRecord::ProducerIdsAllocated { next, .. } => state.next_producer_id = next.0,
            MetadataRecord::VotersChanged { set } => state.voters = Some(set.clone()),
            MetadataRecord::FeatureSet { name, level } => {
                state.features.insert(name.clone(), *level);
            }
            MetadataRecord::GroupConfigSet { group, name, value } => {
                set_named(&mut state.group_configs, group, name, value);
            }
            MetadataRecord::GroupConfigRemoved { group, name } => {
                remove_named(&mut state.group_configs, group, name);
            }
            MetadataRecord::ClientMetricsSet { subscription, name, value } => {
                set_named(&mut state.client_metrics, subscription, name, value);
            }
            MetadataRecord::ClientMetricsRemoved { subscription, name } => {
                remove_named(&mut state.client_metrics, subscription, name);
            }
            MetadataRecord::AclAdded { acl } => {
                Arc::make_mut(&mut state.acls).insert(acl.clone());
            }
            MetadataRecord::AclRemoved { acl } => {
                Arc::make_mut(&mut state.acls).remove(acl);
            }
            MetadataRecord::CredentialSet { key, credential } => {
                Arc::make_mut(&mut state.credentials).insert(key.clone(), credential.clone());
            }
            MetadataRecord::CredentialRemoved { key } => {
                Arc::make_mut(&mut state.credentials).remove(key);
            }
            MetadataRecord::TokenSet { token } => {
                Arc::make_mut(&mut state.tokens).insert(token.id.clone(), token.clone());
            }
            MetadataRecord::TokenRemoved { id } => {
                Arc::make_mut(&mut state.tokens).remove(id);
            }
            MetadataRecord::QuotaSet { entity, name, amount } => {
                let quotas = Arc::make_mut(&mut state.quotas);
                quotas.entry(entity.clone()).or_default().insert(name.clone(), *amount);
            }
            MetadataRecord::QuotaRemoved { entity, name } => {
                let quotas = Arc::make_mut(&mut state.quotas);
                if let Some(amounts) = quotas.get_mut(entity) {
                    amounts.remove(name);
                    if amounts.is_empty() {
                        quotas.remove(entity);
                    }
                }
            }
        }
        Ok(())
    }

    /// Replaces the state of an existing partition without applying a metadata record. The resulting image is local,
    /// and must never be stored or replicated.
    pub fn override_partition(&mut self, key: PartitionKey, state: &Partition) {
        Arc::make_mut(&mut self.0).topics.set(key, state);
    }

    /// Records that all entries up to `position` have been applied.
    pub fn advance(&mut self, position: Position) {
        Arc::make_mut(&mut self.0).advance(position);
    }

    /// Like [`Image::advance`], for an image that was loaded from a snapshot.
    pub(super) fn advance_to_snapshot(&mut self, position: Position) {
        self.advance(position);
        Arc::make_mut(&mut self.0).history.snapshot_index = position.index;
    }

    /// Returns whether a snapshot replaced `older` on the way to this image. The two may then be of different
    /// histories.
    #[must_use]
    pub fn replaces(&self, older: &Image) -> bool {
        self.0.history.snapshot_index > older.position().index
    }

    fn check(&self, record: &MetadataRecord) -> Result<(), ApplyError> {
        let topic = |id: TopicId| self.topic_by_id(id).ok_or(ApplyError::NoTopic { id });
        match record {
            MetadataRecord::ClusterCreated { .. } if self.0.cluster.is_some() => {
                Err(ApplyError::ClusterExists)
            }
            MetadataRecord::TopicCreated { id, name }
                if self.topic(name).is_some() || self.topic_by_id(*id).is_some() =>
            {
                Err(ApplyError::TopicExists { id: *id, name: name.clone() })
            }
            MetadataRecord::PartitionCreated { key, .. } => {
                let partitions = topic(key.topic)?.partitions.len();
                let fits = usize::try_from(key.index) == Ok(partitions);
                if fits { Ok(()) } else { Err(ApplyError::PartitionOrder { key: *key, partitions }) }
            }
            MetadataRecord::PartitionChanged { key, state: new } => {
                let old = self.partition(*key).ok_or(ApplyError::NoPartition { key: *key })?;
                let follows = old.partition_epoch.checked_add(1) == Some(new.partition_epoch);
                if follows && new.leader_epoch >= old.leader_epoch {
                    return Ok(());
                }
                Err(ApplyError::Epoch {
                    key: *key,
                    epoch: new.partition_epoch,
                    leader_epoch: new.leader_epoch.0,
                    old: old.partition_epoch,
                    old_leader: old.leader_epoch.0,
                })
            }
            MetadataRecord::TopicDeleted { id } => topic(*id).map(|_| ()),
            MetadataRecord::ConfigSet { resource: ConfigResource::Topic(id), .. }
            | MetadataRecord::ConfigRemoved { resource: ConfigResource::Topic(id), .. } => {
                topic(*id).map(|_| ())
            }
            MetadataRecord::ProducerIdsAllocated { first, next, .. } => {
                let expected = self.0.next_producer_id;
                let fits = first.0 == expected && next.0 > first.0;
                if fits {
                    Ok(())
                } else {
                    Err(ApplyError::ProducerIds { first: first.0, next: next.0, expected })
                }
            }
            MetadataRecord::VotersChanged { set } if !set.follows(self.voters()) => Err(ApplyError::Voters),
            MetadataRecord::Remote(record) if !self.remote().accepts(record) => Err(ApplyError::Remote),
            MetadataRecord::Remote(RemoteRecord::TopicEnabled(id)) => topic(id.topic).map(|_| ()),
            MetadataRecord::Remote(RemoteRecord::LogSet(key, _) | RemoteRecord::InitialStartSet(key, _)) => {
                self.partition(*key).map(|_| ()).ok_or(ApplyError::NoPartition { key: *key })
            }
            _ => Ok(()),
        }
    }
}

fn set_named(all: &mut Arc<NamedConfigs>, resource: &str, name: &str, value: &str) {
    Arc::make_mut(all).entry(resource.to_owned()).or_default().insert(name.to_owned(), value.to_owned());
}

fn remove_named(all: &mut Arc<NamedConfigs>, resource: &str, name: &str) {
    let all = Arc::make_mut(all);
    if let Some(configs) = all.get_mut(resource) {
        configs.remove(name);
        if configs.is_empty() {
            all.remove(resource);
        }
    }
}

impl State {
    fn apply_remote(&mut self, record: &RemoteRecord) {
        let partitions = |id| self.topics.by_id(id).map_or(0, |topic| topic.partitions.len());
        Arc::make_mut(&mut self.remote).apply(record, partitions);
    }

    fn configs_mut(&mut self, resource: ConfigResource) -> &mut BTreeMap<String, String> {
        match resource {
            ConfigResource::Topic(id) => self.topics.configs_mut(id),
            ConfigResource::Broker(node) => self.node_configs.entry(node).or_default(),
            ConfigResource::AllBrokers => &mut self.cluster_configs,
        }
    }
}
