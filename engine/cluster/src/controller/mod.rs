//! Controller logic without I/O: topics, replica placement, elections, configuration and producer IDs.
//!
//! Each function takes a metadata image and a request and returns the metadata records that carry it out. For client
//! requests it returns a [`Decision`], which adds a response for each item. The caller commits the records before it
//! sends the responses. Decisions are serialized, so each sees an image that includes the previous one.
//!
//! | Files | Responsibility |
//! |---|---|
//! | `create`, `create_partitions`, `delete`, `names`, `configs` | topics and dynamic configuration |
//! | `replica_placer` | assignment of partitions to brokers |
//! | `core_load`, `core_placer`, `core_rebalance`, `move_to_core` | assignment of replicas to cores |
//! | `directory_placer`, `directories` | assignment of replicas to log directories, and directory failures |
//! | `cordon` | log directories and brokers that get no new replicas |
//! | `controller_defaults` | settings that brokers inherit from dedicated controllers |
//! | `published` | static settings that nodes store in the metadata |
//! | `reassign`, `balance` | partition reassignments and rebalance plans |
//! | `start`, `membership`, `unregister` | broker registration, fencing and removal |
//! | `absent` | replicas whose directory was replaced or rolled back, and their return |
//! | `isr`, `eligible` | the ISR and the eligible leader replicas (ELR) |
//! | `elect`, `successors`, `longest_log`, `unclean` | partition leader elections |
//! | `drains` | which replicas may replace a running leader |
//! | `bootstrap_users` | SCRAM users that are created at startup |
//! | `maintenance` | brokers that avoid leadership |
//! | `tiering` | enabling and disabling tiered storage for a topic |
//! | `data_loss`, `quarantine`, `rebuild` | replicas that are incomplete or corrupt |
//! | `last_copy` | whether a log may be the last copy of acknowledged records |
//! | `voters`, `lost_quorum`, `migration` | the voter set, quorum recovery and the migration of old metadata |
//!
//! Invariants:
//! - A decision's records apply cleanly, in order, to the image that it was based on.
//! - A rejected item produces no records.
//! - Names and settings in records are validated and limited in length.

mod absent;
pub mod balance;
mod bootstrap_users;
mod configs;
mod controller_defaults;
mod cordon;
mod core_load;
mod core_placer;
mod core_rebalance;
mod create;
mod create_partitions;
mod data_loss;
mod delete;
mod directories;
mod directory_placer;
mod drains;
mod elect;
mod eligible;
mod isr;
mod last_copy;
mod longest_log;
mod lost_quorum;
mod maintenance;
mod membership;
mod migration;
mod move_to_core;
mod names;
mod published;
mod quarantine;
mod reassign;
mod rebuild;
mod replica_placer;
mod start;
mod successors;
#[cfg(test)]
mod tests;
mod tiering;
mod unclean;
mod unregister;
mod voters;

use std::collections::BTreeSet;

pub use absent::{StartingDirectory, absent_replica_records, returned_replica_records};
use base::{NodeId, ProducerId};
pub use bootstrap_users::BootstrapUsers;
pub use configs::{AlterConfigs, AlterTarget, Alteration, alter_configs};
pub use controller_defaults::{controller_default_records, with_controller_defaults};
pub use cordon::{LocalCordon, is_cordoned, is_directory_cordoned};
pub use core_rebalance::{CoreRebalance, is_even_after_deletions, may_unbalance_cores};
pub use create::{CreateTopic, CreatedTopic, create_topics};
pub use create_partitions::{NewPartitions, add_partitions};
pub use data_loss::{accept_loss_record, deletion_record, doubtful_leader_record, resign_record};
pub use delete::{DeleteTopic, DeletedTopic, delete_topics, split_duplicates};
pub use directories::{DirectoryReport, directory_records, move_to_directory};
pub use directory_placer::assign_directories;
pub use drains::{DrainReport, DrainReports, DrainRequest};
pub use elect::elect_preferred;
pub use eligible::prune_elr;
pub use isr::{IsrChange, isr_records};
pub use last_copy::{checked_logs_record, leader_may_lack, unchecked_logs_record};
pub use longest_log::{ElectionInput, LogReport, elect_longest_log, pending_elections};
pub use lost_quorum::{
    QuorumRecovery, RecoveryRefused, dropped_topics, is_quorum_recovery, plan_quorum_recovery,
    prepare_adoption, read_only_image, spans_quorum_recovery,
};
pub use maintenance::is_in_maintenance;
pub use membership::{
    BrokerRegistration, PARTITIONS_AT_ONCE, completes_fencing, fence_records, handover_records,
    preferred_leader_records, register_records, returning_leader_records, shutdown_records,
    undrained_leader_records, unwritable_leader_records,
};
use metadata::config::{BrokerSettings, ConfigError};
use metadata::{Image, MetadataRecord};
pub use migration::{
    may_have_unlisted_starts, may_have_unrecorded_elections, metadata_version, migration_records,
    needs_migration,
};
pub use move_to_core::{move_to_core, with_core_number};
pub use names::{TOPIC_NAME_BYTES_MAX, check_topic_name};
pub use quarantine::{decline_leadership, quarantine_records, withhold_leadership};
pub use reassign::{ReassignPartition, complete_reassignments, raise_replication, reassign};
pub use rebuild::ReplicaRebuild;
pub use start::{BrokerStart, start_records};
pub use unclean::{
    EpochAndLogEnd, UncleanCandidates, UncleanElectionInput, UncleanElectionResult,
    automatic_unclean_candidates, elect_unclean, requested_unclean_candidates, unclean_records,
};
pub use unregister::unregister;
pub use voters::{VoterReadiness, next_voters};

/// The maximum number of partitions in a topic.
pub const PARTITIONS_PER_TOPIC_MAX: usize = 10_000;

/// The maximum number of partitions that one request creates or changes. Its records must fit in one metadata append.
pub const PARTITIONS_PER_REQUEST_MAX: usize = 20_000;

/// The maximum number of partitions per core. Even an idle partition uses memory, file descriptors and disk space.
pub const PARTITIONS_PER_CORE_MAX: usize = 20_000;

/// The number of producer IDs allocated to a broker at a time.
pub const PRODUCER_ID_BLOCK: i64 = 1000;

/// The metadata and local settings on which a controller decision is based.
#[derive(Clone, Copy, Debug)]
pub struct ControllerContext<'a> {
    /// The current cluster metadata.
    pub image: &'a Image,
    /// This broker's settings, including dynamic overrides.
    pub settings: &'a BrokerSettings,
    /// The number of cores of this broker, at least 1.
    pub cores: u16,
}

impl ControllerContext<'_> {
    fn node(&self) -> NodeId {
        self.settings.node_id
    }

    fn cores_of(&self, node: NodeId) -> u16 {
        self.image.session(node).filter(|_| node != self.node()).map_or(self.cores, |session| session.cores)
    }

    /// The nodes that can host replicas, including fenced ones. This broker counts even before it has registered.
    fn brokers(&self) -> BTreeSet<NodeId> {
        let registered = self.image.brokers().filter(|(_, broker)| !broker.is_dedicated_controller());
        let own = self.settings.roles.is_broker() && self.image.session(self.node()).is_none();
        registered.map(|(node, _)| node).chain(own.then_some(self.node())).collect()
    }

    /// The highest possible replication factor for a new partition: the number of uncordoned brokers.
    fn replicas_max(&self) -> usize {
        self.brokers().into_iter().filter(|node| !is_cordoned(self.image, *node)).count()
    }

    /// The replication factor for an internal topic: `wanted`, capped at the number of uncordoned brokers. The cap lets
    /// Kafka's default of three work on a single broker.
    #[must_use]
    pub fn internal_replication(&self, wanted: i16) -> i16 {
        wanted.min(self.replicas_max().max(1) as i16)
    }
}

/// The unfenced nodes that can host replicas, sorted by ID. Dedicated controllers are left out.
pub fn live_brokers(image: &Image) -> impl Iterator<Item = NodeId> {
    let live =
        image.brokers().filter(|(node, broker)| image.is_live(*node) && !broker.is_dedicated_controller());
    live.map(|(node, _)| node)
}

/// Whether any replica is assigned to a node.
#[must_use]
pub fn has_replicas(image: &Image, node: NodeId) -> bool {
    image.topics().flat_map(|topic| &topic.partitions).any(|partition| partition.replicas.contains(&node))
}

/// The controller's result for a request: metadata records to commit, and a response for each item.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decision<T> {
    /// The records to commit. Empty if nothing changes.
    pub records: Vec<MetadataRecord>,
    /// The responses in request order, to be sent once the records are durable.
    pub replies: Vec<Result<T, ControllerError>>,
}

/// The reason the controller rejected a request item. Each variant corresponds to a Kafka error code.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[expect(missing_docs, reason = "the variants are named after Kafka's error codes")]
pub enum ControllerErrorKind {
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

/// The error for a request item that the controller rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct ControllerError {
    /// Determines the Kafka error code.
    pub kind: ControllerErrorKind,
    /// The error message returned to the client.
    pub message: String,
}

impl ControllerError {
    fn new(why: ControllerErrorKind, message: impl Into<String>) -> ControllerError {
        ControllerError { kind: why, message: message.into() }
    }
}

impl From<ConfigError> for ControllerError {
    fn from(error: ConfigError) -> ControllerError {
        ControllerError::new(ControllerErrorKind::InvalidConfig, error.to_string())
    }
}

/// The block of producer IDs `first..next`, allocated to one broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerIds {
    /// The first ID in the block.
    pub first: ProducerId,
    /// The exclusive end of the block.
    pub next: ProducerId,
}

/// Allocates the next block of producer IDs to a broker, which may use them once the record is durable. Returns `None`
/// when all 2^63 IDs are exhausted.
#[must_use]
pub fn allocate_producer_ids(image: &Image, node: NodeId) -> Option<(MetadataRecord, ProducerIds)> {
    let first = image.next_producer_id();
    let next = ProducerId(first.0.checked_add(PRODUCER_ID_BLOCK)?);
    Some((MetadataRecord::ProducerIdsAllocated { node, first, next }, ProducerIds { first, next }))
}
