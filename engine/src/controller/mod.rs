//! What the cluster shall become: topics, placement, settings, producer ids. Pure decisions.
//!
//! Each function looks at an image and a request and gives a [`Decision`]: the records that make it
//! so, and a reply for each item of the request. It writes nothing: the caller appends the records,
//! and only then sends the replies. Decisions are made one after another, each on the image that
//! holds the one before.
//!
//! Invariants: the records of a decision fit the image that it was made on, in their order; an item
//! that is refused leaves no record; names and settings in records are checked and short.

pub mod balance;
mod configs;
mod create;
mod data_loss;
mod delete;
mod elect;
mod eligible;
mod grow;
mod isr;
mod level;
mod longest_log;
mod lost_quorum;
mod membership;
mod move_to_core;
mod names;
mod placement;
mod quarantine;
mod reassign;
mod rebuild;
mod room;
mod start;
#[cfg(test)]
mod tests;
mod unclean;
mod unregister;
mod voters;

pub use configs::{AlterConfigs, AlterTarget, Alteration, alter_configs};
pub use create::{CreateTopic, CreatedTopic, create_topics};
pub use data_loss::{accept_loss_record, demote_elr_record, resign_record};
pub use delete::{DeleteTopic, DeletedTopic, delete_topics, part_repeated};
pub use elect::elect_preferred;
pub use eligible::prune_elr;
pub use grow::{GrowTopic, grow_topics};
pub use isr::{IsrChange, isr_records};
pub use level::{METADATA_VERSION_MAX, metadata_version, raise_level, upgrade_record};
pub use longest_log::{ElectionInput, LogReport, elect_longest_log, pending_elections};
pub use lost_quorum::{
    QuorumRecovery, RecoveryRefused, is_quorum_recovery, plan_quorum_recovery, read_only_image,
};
pub use membership::{
    Life, ends_life, fence_records, give_up_records, prefer_records, register_records, relieve_records,
};
pub use move_to_core::move_to_core;
pub use names::{TOPIC_NAME_BYTES_MAX, check_topic_name};
pub use quarantine::quarantine_records;
pub use reassign::{Reassign, finish_moves, raise_replication, reassign};
pub use rebuild::ReplicaRebuild;
pub use start::{Start, start_records};
pub use unclean::{Loss, Reach, Survivors, Unled, elect_unclean, unclean_records, uncleanly, unled_of};
pub use unregister::unregister;
pub use voters::{Candidate, next_voters};

use crate::base::{NodeId, ProducerId};
use crate::config::{BrokerSettings, ConfigError};
use crate::metadata::{ConfigResource, Image, MetadataRecord};

/// The most partitions of one topic.
pub const PARTITIONS_PER_TOPIC_MAX: usize = 10_000;

/// The most partitions that one request creates: its records must fit one append of the metadata
/// log.
pub const PARTITIONS_PER_REQUEST_MAX: usize = 20_000;

/// The most partitions that one core owns: each takes memory, descriptors and disk even when idle.
pub const PARTITIONS_PER_CORE_MAX: usize = 20_000;

/// The setting that keeps new replicas off a broker. It has one directory: whichever is named, it is that.
const CORDONED: &str = "cordoned.log.dirs";

/// Producer ids that a node is given at a time.
pub const PRODUCER_ID_BLOCK: i64 = 1000;

/// What decisions are based on.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The cluster.
    pub image: &'a Image,
    /// This broker's settings, altered ones included.
    pub settings: &'a BrokerSettings,
    /// Cores of this broker, at least 1.
    pub cores: u16,
}

impl Context<'_> {
    fn node(&self) -> NodeId {
        self.settings.node_id
    }

    /// Brokers that can have partitions, by id. This one too, unless it is fenced: it would lead none of them.
    fn live_brokers(&self) -> Vec<NodeId> {
        let mut live: Vec<NodeId> =
            self.image.brokers().map(|(node, _)| node).filter(|&node| self.image.is_live(node)).collect();
        if self.image.session(self.node()).is_none()
            && let Err(at) = live.binary_search(&self.node())
        {
            live.insert(at, self.node());
        }
        live
    }

    /// Replicas that a new partition may have.
    fn replicas_max(&self) -> usize {
        self.live_brokers().into_iter().filter(|node| !is_cordoned(self.image, *node)).count()
    }

    /// How many replicas an internal topic gets: as many as were asked for and can be. So Kafka's
    /// default of three works on one node.
    #[must_use]
    pub fn internal_replication(&self, wanted: i16) -> i16 {
        wanted.min(self.replicas_max().max(1) as i16)
    }
}

/// Whether a broker gets no new replicas unless somebody names it for them (KIP-1066).
#[must_use]
pub fn is_cordoned(image: &Image, node: NodeId) -> bool {
    let set = |resource| image.configs(resource)?.get(CORDONED);
    let value = set(ConfigResource::Broker(node)).or_else(|| set(ConfigResource::AllBrokers));
    value.is_some_and(|directories| !directories.is_empty())
}

/// Records to append, then a reply for each item, in the request's order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decision<T> {
    /// The changes; empty if nothing changes.
    pub records: Vec<MetadataRecord>,
    /// What to tell the client, once the changes are durable.
    pub replies: Vec<Result<T, Refused>>,
}

/// Why an item is refused: one for each of Kafka's error codes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[expect(missing_docs, reason = "Kafka's own names")]
pub enum Why {
    UnknownTopicOrPartition,
    UnknownTopicId,
    InvalidTopic,
    TopicAlreadyExists,
    InvalidPartitions,
    InvalidReplicationFactor,
    InvalidReplicaAssignment,
    InvalidConfig,
    InvalidRequest,
    PolicyViolation,
    TopicDeletionDisabled,
    NoReassignmentInProgress,
    ElectionNotNeeded,
    PreferredLeaderNotAvailable,
    EligibleLeadersNotAvailable,
    UnknownBroker,
}

/// A refused item.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Refused {
    /// The kind of refusal.
    pub why: Why,
    /// A sentence for the client's user.
    pub message: String,
}

impl Refused {
    fn new(why: Why, message: impl Into<String>) -> Refused {
        Refused { why, message: message.into() }
    }
}

impl From<ConfigError> for Refused {
    fn from(error: ConfigError) -> Refused {
        Refused::new(Why::InvalidConfig, error.to_string())
    }
}

/// A block of producer ids for one node: `first..next`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerIds {
    /// The first.
    pub first: ProducerId,
    /// The one after the last.
    pub next: ProducerId,
}

/// Gives a node its next block of producer ids, to use once the record is durable. `None` when
/// there are no more, after 2^63.
#[must_use]
pub fn allocate_producer_ids(image: &Image, node: NodeId) -> Option<(MetadataRecord, ProducerIds)> {
    let first = image.next_producer_id();
    let next = ProducerId(first.0.checked_add(PRODUCER_ID_BLOCK)?);
    Some((MetadataRecord::ProducerIdsAllocated { node, first, next }, ProducerIds { first, next }))
}
