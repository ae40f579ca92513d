//! Cluster metadata: an immutable image, the records that change it, and the log that stores the records.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`config`] | broker and topic settings: their definitions, parsing and validation |
//! | [`security`] | logins, authorization and quotas, decided from the image |
//! | `image` | topics, partitions, brokers, settings and producer IDs at one log position |
//! | `topics` | the image's topics, with structural sharing and indexes of pending work |
//! | `deleted_topics` | the IDs of recently deleted topics |
//! | `remote_storage`, `remote_log` | the tiered topics, and the uploaded part of each partition |
//! | `remote_release` | the objects that await their deletion from the bucket |
//! | `broker` | broker registrations |
//! | `partition_state` | a partition's replicas, leader and epochs |
//! | `directories`, `replica_location` | the log directories of brokers and replicas |
//! | `absent_replica` | a replica whose broker has started without its directory |
//! | `move_intent` | the local commit point of a move between log directories |
//! | `cluster_name` | the cluster ID that clients see |
//! | `access` | ACLs, SCRAM credentials and quotas |
//! | `delegation` | delegation tokens |
//! | `voters` | the quorum's voter set after membership changes |
//! | `record` | metadata records and their encoding |
//! | `versions` | the metadata version |
//! | `bytes` | the encoding of numbers, strings and lists |
//! | `entry` | a log entry, whose records apply atomically |
//! | `storage` | the log and snapshot file formats |
//! | `ballot` | a voter's persisted Raft term and vote |
//! | `paths` | the directory that holds the metadata files |
//! | `log` | reads and writes the metadata files |
//! | `offline` | verifies and replaces these files before a broker starts |
//! | `history` | the records of unclean shutdowns and the marks that identify a history |
//! | `starts` | the broker incarnations that ran on this data directory |
//! | `progress` | how much metadata the other brokers have reported as durable |
//! | `unflushed` | the topics that may have unflushed records in this data directory |
//! | `bootstrap` | the quorum that a data directory belongs to |
//!
//! Invariants:
//! - An image changes only through [`Image::apply`], so the same records in the same order produce the same
//!   image. The only exception is a core's private copy, which can override a local replica's directory.
//! - A record that is invalid for the image is rejected and changes nothing.
//! - The [quorum](cluster::quorum) replicates and commits whole entries, identified by term and index. A standalone
//!   broker is a quorum of one.

pub mod config;
pub mod security;

mod absent_replica;
mod access;
mod ballot;
mod bootstrap;
mod broker;
pub mod bytes;
pub mod cluster_name;
mod delegation;
mod deleted_topics;
mod directories;
mod entry;
mod history;
mod image;
mod log;
mod move_intent;
mod offline;
mod partition_state;
mod paths;
mod progress;
mod record;
mod remote_log;
mod remote_release;
mod remote_storage;
mod replica_location;
mod starts;
pub mod storage;
#[cfg(test)]
mod tests;
mod topics;
mod unflushed;
mod versions;
mod voters;

pub use absent_replica::AbsentReplica;
pub use access::{
    Acl, CLUSTER_NAME, CredentialKey, Credentials, Operation, PatternType, QuotaEntity, QuotaEntityName,
    QuotaValue, Quotas, ResourceType, WILDCARD,
};
pub use ballot::{Ballot, decode_ballot, encode_ballot};
pub use bootstrap::{QuorumMembership, bind, cluster_of, is_offered, offer, read_quorum_membership};
pub use broker::{Broker, BrokerSession, Endpoint};
pub use bytes::Malformed;
pub use delegation::{DelegationToken, DelegationTokens};
pub use directories::locate;
pub use directories::{
    BrokerDirectory, DirectoryHealth, METADATA_DIRECTORY, ReplicaDirectory, UNCOMMITTED_DIRECTORY,
};
pub use entry::{EncodedEntry, Entry, encode_records};
pub use history::{HistoryMark, HistoryRecord};
pub use image::{ApplyError, Image, NamedConfigs, Position, TRANSACTION_VERSION, TRANSACTION_VERSION_MAX};
pub use log::{AppendError, LOG_BYTES_MAX, MetadataLog, OpenError, RecoveredMetadataLog, SNAPSHOT_BYTES_MAX};
pub use log::{ballot_name, deleted_topics};
pub use move_intent::MoveIntent;
pub use offline::{StoredMetadata, has_journals, has_metadata_files, peek_image, replace_metadata};
pub use partition_state::{PartitionState, Reassignment};
pub use progress::{MetadataProgress, ProgressFile};
pub use record::{ConfigResource, MetadataRecord};
pub use remote_log::{RemoteLog, RemoteObject};
pub use remote_release::{AbandonedUploads, DelayChange, DeletionDelay, Release, TopicGeneration};
pub use remote_storage::{InitialStart, RemotePartition, RemoteRecord, RemoteStorage, RemoteStore};
pub use starts::StartHistory;
pub use topics::{BrokerPartitionCounts, Partition, Topic, folded};
pub use unflushed::{read_unflushed, write_unflushed};
pub use versions::{METADATA_VERSION, METADATA_VERSION_CURRENT};
pub use voters::{ReplicaKey, VOTERS_MAX, VoterSet};
