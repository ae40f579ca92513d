//! The cluster's topics, with their settings resolved for the data path.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use base::{Bug, PartitionKey, SharedMap, TopicId, planted};
use cluster::controller::{TOPIC_NAME_BYTES_MAX, with_controller_defaults};
use coordinator::group::partition_of;
use metadata::config::{BrokerSettings, ConfigError, ShareGroupConfig, TopicSettings, topic};
use metadata::security::Authorizer;
use metadata::{ConfigResource, Image, Partition, Topic};
use storage::partition::HostedPartition;
use storage::shard::AppendPurpose;
use uuid::Uuid;

use super::partition_route::PartitionRoute;
use super::process::Node;

/// A topic and its effective settings.
#[derive(Debug)]
pub struct TopicEntry {
    /// The topic's metadata.
    pub topic: Arc<Topic>,
    /// The effective settings: topic overrides, then broker settings, then Kafka's defaults. Topics without overrides
    /// share one allocation, because every core has an entry for every topic in the cluster.
    pub settings: Rc<TopicSettings>,
    /// Whether this is an internal topic, which clients may read but not write.
    pub internal: bool,
    /// The number of stored overrides that are no longer valid and are ignored.
    pub ignored: usize,
    /// Built on first use, because a core may never see a batch of this version of the topic.
    routes: OnceCell<Box<[PartitionRoute]>>,
}

impl TopicEntry {
    /// Returns the route of a partition, or `None` if the topic has no such partition.
    #[inline]
    pub(crate) fn route(&self, node: &Node, index: i32) -> Option<&PartitionRoute> {
        let route = |partition| PartitionRoute::new(node, partition, self.min_isr(partition));
        let routes = self.routes.get_or_init(|| self.topic.partitions.iter().map(route).collect());
        routes.get(usize::try_from(index).ok()?)
    }

    /// Whether the partition's ISR satisfies `min.insync.replicas`. As in Kafka, the minimum is capped at the
    /// replication factor.
    #[must_use]
    #[inline]
    pub fn has_enough_in_sync(&self, partition: &Partition) -> bool {
        partition.isr.len() >= self.min_isr(partition)
    }

    /// Returns `min.insync.replicas`, capped at the partition's replication factor.
    pub(crate) fn min_isr(&self, partition: &Partition) -> usize {
        usize::from(self.settings.min_insync_replicas).min(partition.replication_factor())
    }
}

/// An immutable index over one metadata image. Successive catalogs share their unchanged entries.
#[derive(Debug)]
pub struct Catalog {
    image: Image,
    broker: BrokerSettings,
    /// Errors for the dynamic broker settings that are no longer valid and are ignored.
    ignored: Vec<ConfigError>,
    authorizer: Option<Rc<Authorizer>>,
    /// The settings of a topic without overrides.
    default_settings: Rc<TopicSettings>,
    by_name: SharedMap<Rc<str>, Rc<TopicEntry>>,
    by_id: SharedMap<TopicId, Rc<TopicEntry>>,
}

impl Catalog {
    /// Builds the catalog for a metadata image.
    #[must_use]
    pub fn new(image: Image, node: &Node) -> Catalog {
        Catalog::build(image, node, None)
    }

    /// Indexes a newer image, reusing this catalog's entries for unchanged topics.
    #[must_use]
    pub fn with_image(&self, image: Image, node: &Node) -> Catalog {
        Catalog::build(image, node, Some(self))
    }

    fn build(image: Image, node: &Node, old: Option<&Catalog>) -> Catalog {
        const EMPTY: &BTreeMap<String, String> = &BTreeMap::new();
        let all = image.configs(ConfigResource::AllBrokers).unwrap_or(EMPTY);
        let this = image.configs(ConfigResource::Broker(node.id)).unwrap_or(EMPTY);
        // Settings are validated when they are set, so only a release with different rules can reject one here.
        let (broker, ignored) = with_controller_defaults(&image, &node.settings).with_stored(all, this);
        if old.is_none_or(|old| old.ignored != ignored) {
            for error in &ignored {
                tracing::error!(%error, "ignoring a dynamic broker setting that is no longer valid; change or delete it");
            }
        }
        let authorizer = match old.filter(|old| Arc::ptr_eq(old.image.acls(), image.acls())) {
            Some(old) => old.authorizer.clone(),
            None => {
                let security = &broker.security;
                let rules =
                    || Authorizer::new(&**image.acls(), security.super_users.clone(), security.is_open);
                security.authorizes.then(|| Rc::new(rules()))
            }
        };
        let old = old.filter(|o| o.broker == broker);
        let (mut by_name, mut by_id) = old.map(|o| (o.by_name.clone(), o.by_id.clone())).unwrap_or_default();
        // Remove deleted topics first, because a new topic may reuse the name of a deleted one.
        let changed = old.into_iter().flat_map(|old| old.image.topics_unlike(Some(&image)));
        for deleted in changed.filter(|topic| image.topic_by_id(topic.id).is_none()) {
            by_name.remove(deleted.name.as_str());
            by_id.remove(&deleted.id);
        }
        let default_settings =
            old.map_or_else(|| Rc::new(topic::stored(EMPTY, &broker).0), |old| old.default_settings.clone());
        for topic in image.topics_unlike(old.map(|old| &old.image)) {
            if by_id.get(&topic.id).is_none_or(|known| !Arc::ptr_eq(&known.topic, topic)) {
                let entry = Rc::new(resolve(topic, &broker, &default_settings));
                by_name.insert(Rc::from(topic.name.as_str()), entry.clone());
                by_id.insert(topic.id, entry);
            }
        }
        Catalog { image, broker, ignored, authorizer, default_settings, by_name, by_id }
    }

    /// The number of stored topic and broker settings that are no longer valid and are ignored.
    #[must_use]
    pub fn ignored_setting_count(&self) -> usize {
        self.ignored.len() + self.topics().map(|e| e.ignored).sum::<usize>()
    }

    /// The ACL authorizer, or `None` if authorization is disabled.
    #[must_use]
    pub fn authorizer(&self) -> Option<&Rc<Authorizer>> {
        self.authorizer.as_ref()
    }

    /// The metadata image that this catalog indexes.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// This broker's settings, including dynamic overrides and the dedicated controllers' defaults.
    #[must_use]
    pub fn broker(&self) -> &BrokerSettings {
        &self.broker
    }

    /// The index and state of the internal topic partition that stores a group or transactional id. It uses Kafka's
    /// hash, which Kafka's tools rely on. Returns `None` if the topic does not exist yet.
    pub(crate) fn coordinator_partition(&self, topic: &str, id: &str) -> Option<(i32, &Partition)> {
        let partitions = &self.topic(topic)?.topic.partitions;
        let partition = partition_of(id, partitions.len() as i32);
        Some((partition, &partitions[partition as usize]))
    }

    /// The effective settings of a share group.
    #[must_use]
    pub fn share_config(&self, group: &str) -> ShareGroupConfig {
        self.broker.groups.share.resolve(self.image.group_configs().get(group))
    }

    /// Looks up a topic by name.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Rc<TopicEntry>> {
        // Handlers look a name up once per partition, so an overlong name must not be hashed.
        if name.len() > TOPIC_NAME_BYTES_MAX {
            return None;
        }
        self.by_name.get(name)
    }

    /// Looks up a topic by ID.
    #[must_use]
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Rc<TopicEntry>> {
        self.by_id.get(&id)
    }

    /// All topics, in no particular order.
    pub fn topics(&self) -> impl Iterator<Item = &Rc<TopicEntry>> {
        self.by_id.values()
    }

    /// The topics that are new or changed compared with `other`, in no particular order. The result may include some
    /// unchanged topics, and includes all topics if `other` is `None`.
    pub fn topics_changed_from<'a>(
        &'a self,
        other: Option<&'a Catalog>,
    ) -> impl Iterator<Item = &'a Rc<TopicEntry>> {
        self.by_id.unshared(other.map(|other| &other.by_id))
    }

    /// Every partition with a replica in one of this broker's log directories. Journal recovery takes this list as input.
    pub fn hosted(&self, node: &Node, directory: Uuid) -> impl Iterator<Item = HostedPartition> {
        self.topics().flat_map(move |e| {
            let held = e.topic.keyed().filter(move |(_, partition)| {
                node.has_replica(partition) && node.directory_of(partition) == directory
            });
            held.map(move |(key, _)| hosted(node, e, key))
        })
    }
}

fn resolve(topic: &Arc<Topic>, broker: &BrokerSettings, default_settings: &Rc<TopicSettings>) -> TopicEntry {
    let (mut settings, ignored) = match topic.configs.is_empty() {
        true => (default_settings.clone(), Vec::new()),
        false => {
            let (settings, ignored) = topic::stored(&topic.configs, broker);
            (Rc::new(settings), ignored)
        }
    };
    for error in &ignored {
        tracing::error!(
            topic = topic.name,
            %error,
            "ignoring a topic setting that is no longer valid; change or delete it"
        );
    }
    // Always flush the transaction log. A coordinator that lost a transaction in a power loss would never end it, or
    // would end it with another outcome.
    if topic.name == TRANSACTIONS_TOPIC && settings.is_relaxed() && !planted(Bug::RelaxTransactionLog) {
        Rc::make_mut(&mut settings).flush_messages = 1;
    }
    let internal = INTERNAL_TOPICS.contains(&&*topic.name);
    if !internal && let Err(error) = broker.check_durability(&settings) {
        tracing::error!(topic = topic.name, %error, "this broker rejects produce requests for a durable topic");
    }
    TopicEntry { topic: topic.clone(), settings, internal, ignored: ignored.len(), routes: OnceCell::new() }
}

/// Describes a partition in the form that the shard needs to host it.
pub(crate) fn hosted(node: &Node, entry: &TopicEntry, key: PartitionKey) -> HostedPartition {
    let partition = &entry.topic.partitions[key.index as usize];
    HostedPartition {
        topic_name: entry.topic.name.clone(),
        key,
        core: node.log_dirs.local_core(node.core_of(partition)),
        leader_epoch: partition.leader_epoch,
        settings: TopicSettings::clone(&entry.settings),
    }
}

/// The internal topic that stores group metadata and committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The internal topic that stores transaction state.
pub(crate) const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// Returns which reserve of disk space the records of an internal topic may use.
pub(crate) fn internal_append_purpose(topic: &str) -> AppendPurpose {
    if topic == TRANSACTIONS_TOPIC { AppendPurpose::Transaction } else { AppendPurpose::Commit }
}

/// The topics whose partitions determine coordinators. Their partition count never changes, and clients cannot produce
/// to them.
pub(crate) const INTERNAL_TOPICS: [&str; 2] = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC];
