//! Metadata records and their encoding.
//!
//! | Kind | Record | Version 1 fields, after {u8 kind, u8 version} |
//! |---|---|---|
//! | 1 | cluster created | cluster uuid |
//! | 2 | broker registered | i32 node, u8 has rack, rack string if so, list of {name string, host string, u16 port} |
//! | 3 | topic created | topic uuid, name string |
//! | 4 | partition created | topic uuid, i32 index, state |
//! | 5 | partition changed | as 4 |
//! | 6 | topic deleted | topic uuid |
//! | 7 | config set | resource, name string, value string |
//! | 8 | config removed | resource, name string |
//! | 9 | producer ids allocated | i32 node, i64 first, i64 next |
//! | 10 | group config set | group string, name string, value string |
//! | 11 | group config removed | group string, name string |
//! | 12 | broker session | i32 node, uuid directory, uuid incarnation, u16 cores, u8 is fenced |
//! | 13 | broker address | i32 node, host string, u16 port |
//! | 14 | broker unregistered | i32 node |
//! | 15 | voters changed | two lists of {i32 node, uuid directory}: the voters, and the outgoing voters during a change |
//! | 16 | feature set | name string, u16 level |
//! | 17 | acl added | acl |
//! | 18 | acl removed | acl |
//! | 19 | credential set | key, u32 iterations, {u16 length, bytes} of salt, stored key and server key |
//! | 20 | credential removed | key |
//! | 21 | quota set | entity, name string, f64 amount |
//! | 22 | quota removed | entity, name string |
//! | 23 | delegation token set | strings id, owner, requester, list of string renewers, i64 issue, expiry and maximum expiry time in ms, 32 bytes fingerprint, two credentials as in 19 |
//! | 24 | delegation token removed | id string |
//! | 25 | broker directories | i32 node, list of {uuid directory, path string, u16 cores, u8 health, u8 is metadata only} |
//! | 26 | client metrics config set | subscription string, name string, value string |
//! | 27 | client metrics config removed | subscription string, name string |
//! | 28 | earlier topic deletion, only in snapshots | topic uuid |
//! | 29 to 33, and from 50 | tiered storage | see `remote_storage` |
//! | 57, 58, 60 | unclean shutdowns and history marks | see `history` |
//!
//! | Structure | Encoding |
//! |---|---|
//! | state | list of i32 replicas, list of i32 ISR, i32 leader (−1 = none), i32 leader epoch, i32 partition epoch, u16 core |
//! | resource | {u8 1, topic uuid}, {u8 2, i32 node}, or {u8 3} for all brokers |
//! | acl | u8 resource type, u8 pattern type, u8 operation, u8 is allowed, name string, principal string, host string |
//! | key | u8 1 for SHA-256 or 2 for SHA-512, user string |
//! | entity | user, client ID and IP address, each {u8 0} if absent, {u8 1} for the default, or {u8 2, string} |
//!
//! Kinds 4 and 5 have further versions, each of which appends fields to the previous one. A record uses the lowest
//! version that can represent its state. Unused lists are empty, and unused epochs are −1. Kind 16 has version 2, with
//! the same fields, if it sets the metadata version to 11 or higher. All other kinds are written as version 1.
//!
//! | Version | For a partition with | Appended fields |
//! |---|---|---|
//! | 2 | a reassignment | list of i32 original replicas, list of i32 target replicas |
//! | 3 | a past unclean election | i32 leader epoch |
//! | 4 | eligible leader replicas | list of i32 ELR, list of i32 last known ELR |
//! | 5 | recorded log directories | list of {i32 node, uuid directory, u64 move ID} |
//! | 6 | absent replicas | list of {uuid directory, i32 node, uuid incarnation, u64 metadata index, u8 was eligible} |
//! | 7 | a past doubtful election or DeleteRecords | i32 leader epoch, i64 log start offset |
//! | 8 | replicas with their own core numbers | list of {i32 node, u16 core} |
//!
//! An unknown kind or version is an error. It was written by a newer release, and skipping it would lose metadata.

use std::sync::Arc;

use auth::scram::Credential;
use base::io::Address;
use base::{CoreId, LeaderEpoch, NodeId, Offset, PartitionKey, ProducerId, TopicId};
use uuid::Uuid;

use super::absent_replica::{put_absent_replicas, take_absent_replicas};
use super::access::{
    Acl, CredentialKey, QuotaEntity, QuotaValue, put_acl, put_amount, put_credential, put_credential_key,
    put_entity, take_acl, take_amount, take_credential, take_credential_key, take_entity,
};
use super::broker::{Broker, BrokerSession, Endpoint};
use super::bytes::{Malformed, Reader, put_list, put_string};
use super::delegation::{DelegationToken, put_token, take_token};
use super::directories::{
    BrokerDirectory, put_broker_directories, put_replica_directories, take_broker_directories,
    take_replica_directories,
};
use super::history::HistoryRecord;
use super::partition_state::{PartitionState, Reassignment};
use super::remote_storage::RemoteRecord;
use super::versions::{METADATA_VERSION, METADATA_VERSION_CURRENT};
use super::voters::{VoterSet, put_replicas, take_replicas};

/// The base version of every record kind.
const VERSION: u8 = 1;

/// The kind of a voter change record. Such a record is alone in its entry, so this byte identifies the entry without
/// decoding it.
pub(super) const KIND_OF_VOTERS: u8 = 15;

/// The record version for a partition with a reassignment in progress.
const VERSION_OF_MOVES: u8 = 2;

/// The record version for a partition that had an unclean election.
const VERSION_OF_LOSSES: u8 = 3;

/// The record version for a partition with an ELR or last known ELR.
const VERSION_OF_ELR: u8 = 4;

/// The record version for a partition with recorded log directories.
const VERSION_OF_DIRECTORIES: u8 = 5;

/// The record version for a partition with absent replicas, whose directories are missing.
const VERSION_OF_ABSENT: u8 = 6;

/// The record version for a partition that had a DeleteRecords or a doubtful election, whose winner may have lost
/// records.
const VERSION_OF_LOG_START: u8 = 7;

/// The record version for a partition whose replicas have different core numbers.
const VERSION_OF_CORES: u8 = 8;

/// The record version for a metadata version of 11 or higher. The releases that lack those versions do not check the
/// level, but refuse to start on an unknown record version.
const VERSION_OF_CHECKED_LEVEL: u8 = 2;
const CHECKED_LEVEL_MIN: u16 = 11;

/// The leader ID that is encoded for a partition without a leader.
const NO_LEADER: i32 = -1;

/// The resource that a dynamic setting applies to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ConfigResource {
    /// One topic.
    Topic(TopicId),
    /// One broker.
    Broker(NodeId),
    /// All brokers.
    AllBrokers,
}

/// One change to the cluster metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the table above describes each record")]
pub enum MetadataRecord {
    ClusterCreated { cluster: Uuid },
    BrokerRegistered { node: NodeId, broker: Broker },
    TopicCreated { id: TopicId, name: String },
    PartitionCreated { key: PartitionKey, state: PartitionState },
    PartitionChanged { key: PartitionKey, state: PartitionState },
    TopicDeleted { id: TopicId },
    ConfigSet { resource: ConfigResource, name: String, value: String },
    ConfigRemoved { resource: ConfigResource, name: String },
    ProducerIdsAllocated { node: NodeId, first: ProducerId, next: ProducerId },
    GroupConfigSet { group: String, name: String, value: String },
    GroupConfigRemoved { group: String, name: String },
    BrokerSession { node: NodeId, session: BrokerSession },
    BrokerAddress { node: NodeId, address: Address },
    BrokerUnregistered { node: NodeId },
    VotersChanged { set: VoterSet },
    FeatureSet { name: String, level: u16 },
    AclAdded { acl: Acl },
    AclRemoved { acl: Acl },
    CredentialSet { key: CredentialKey, credential: Credential },
    CredentialRemoved { key: CredentialKey },
    QuotaSet { entity: QuotaEntity, name: String, amount: QuotaValue },
    QuotaRemoved { entity: QuotaEntity, name: String },
    TokenSet { token: Arc<DelegationToken> },
    TokenRemoved { id: String },
    BrokerDirectories { node: NodeId, directories: Vec<BrokerDirectory> },
    ClientMetricsSet { subscription: String, name: String, value: String },
    ClientMetricsRemoved { subscription: String, name: String },
    EarlierDeletion { id: TopicId },
    Remote(RemoteRecord),
    History(HistoryRecord),
}

impl MetadataRecord {
    /// Appends the record's encoding to `out`.
    ///
    /// # Panics
    /// If a string is longer than 65,535 bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&[self.kind(), self.version()]);
        match self {
            MetadataRecord::ClusterCreated { cluster } => out.extend_from_slice(cluster.as_bytes()),
            MetadataRecord::BrokerRegistered { node, broker } => {
                out.extend_from_slice(&node.0.to_be_bytes());
                out.push(broker.rack.is_some().into());
                if let Some(rack) = &broker.rack {
                    put_string(out, rack);
                }
                put_list(out, &broker.endpoints, |out, endpoint| {
                    put_string(out, &endpoint.name);
                    put_string(out, &endpoint.host);
                    out.extend_from_slice(&endpoint.port.to_be_bytes());
                });
            }
            MetadataRecord::TopicCreated { id, name } => {
                out.extend_from_slice(id.0.as_bytes());
                put_string(out, name);
            }
            MetadataRecord::PartitionCreated { key, state }
            | MetadataRecord::PartitionChanged { key, state } => {
                out.extend_from_slice(key.topic.0.as_bytes());
                out.extend_from_slice(&key.index.to_be_bytes());
                put_state(out, state, self.version());
            }
            MetadataRecord::TopicDeleted { id } | MetadataRecord::EarlierDeletion { id } => {
                out.extend_from_slice(id.0.as_bytes())
            }
            MetadataRecord::ConfigSet { resource, name, value } => {
                put_resource(out, *resource);
                put_string(out, name);
                put_string(out, value);
            }
            MetadataRecord::ConfigRemoved { resource, name } => {
                put_resource(out, *resource);
                put_string(out, name);
            }
            MetadataRecord::ProducerIdsAllocated { node, first, next } => {
                out.extend_from_slice(&node.0.to_be_bytes());
                out.extend_from_slice(&first.0.to_be_bytes());
                out.extend_from_slice(&next.0.to_be_bytes());
            }
            MetadataRecord::GroupConfigSet { group: resource, name, value }
            | MetadataRecord::ClientMetricsSet { subscription: resource, name, value } => {
                [resource, name, value].into_iter().for_each(|text| put_string(out, text));
            }
            MetadataRecord::GroupConfigRemoved { group: resource, name }
            | MetadataRecord::ClientMetricsRemoved { subscription: resource, name } => {
                [resource, name].into_iter().for_each(|text| put_string(out, text));
            }
            MetadataRecord::BrokerSession { node, session } => {
                out.extend_from_slice(&node.0.to_be_bytes());
                out.extend_from_slice(session.directory.as_bytes());
                out.extend_from_slice(session.incarnation.as_bytes());
                out.extend_from_slice(&session.cores.to_be_bytes());
                out.push(session.is_fenced.into());
            }
            MetadataRecord::BrokerAddress { node, address } => {
                out.extend_from_slice(&node.0.to_be_bytes());
                put_string(out, &address.host);
                out.extend_from_slice(&address.port.to_be_bytes());
            }
            MetadataRecord::BrokerUnregistered { node } => out.extend_from_slice(&node.0.to_be_bytes()),
            MetadataRecord::VotersChanged { set } => {
                put_replicas(out, &set.voters);
                put_replicas(out, &set.outgoing);
            }
            MetadataRecord::FeatureSet { name, level } => {
                put_string(out, name);
                out.extend_from_slice(&level.to_be_bytes());
            }
            MetadataRecord::AclAdded { acl } | MetadataRecord::AclRemoved { acl } => put_acl(out, acl),
            MetadataRecord::CredentialSet { key, credential } => {
                put_credential_key(out, key);
                put_credential(out, credential);
            }
            MetadataRecord::CredentialRemoved { key } => put_credential_key(out, key),
            MetadataRecord::QuotaSet { entity, name, amount } => {
                put_entity(out, entity);
                put_string(out, name);
                put_amount(out, *amount);
            }
            MetadataRecord::BrokerDirectories { node, directories } => {
                out.extend_from_slice(&node.0.to_be_bytes());
                put_broker_directories(out, directories);
            }
            MetadataRecord::Remote(record) => record.encode(out),
            MetadataRecord::History(record) => record.encode(out),
            MetadataRecord::TokenSet { token } => put_token(out, token),
            MetadataRecord::TokenRemoved { id } => put_string(out, id),
            MetadataRecord::QuotaRemoved { entity, name } => {
                put_entity(out, entity);
                put_string(out, name);
            }
        }
    }

    /// Decodes the output of [`MetadataRecord::encode`], which must fill all of `bytes`.
    ///
    /// # Errors
    /// If `bytes` is not exactly one record of a known kind and version.
    pub fn decode(bytes: &[u8]) -> Result<MetadataRecord, Malformed> {
        let mut r = Reader(bytes);
        let (kind, version) = (r.u8()?, r.u8()?);
        let is_of_partition = matches!(kind, 4 | 5) && matches!(version, VERSION_OF_MOVES..=VERSION_OF_CORES);
        if version != VERSION && !is_of_partition && (kind, version) != (16, VERSION_OF_CHECKED_LEVEL) {
            return Err(Malformed::UnknownRecord { kind, version });
        }
        let record = match kind {
            1 => MetadataRecord::ClusterCreated { cluster: r.uuid()? },
            2 => MetadataRecord::BrokerRegistered { node: NodeId(r.i32()?), broker: take_broker(&mut r)? },
            3 => MetadataRecord::TopicCreated { id: TopicId(r.uuid()?), name: r.string()? },
            4 => MetadataRecord::PartitionCreated {
                key: take_key(&mut r)?,
                state: take_state(&mut r, version)?,
            },
            5 => MetadataRecord::PartitionChanged {
                key: take_key(&mut r)?,
                state: take_state(&mut r, version)?,
            },
            6 => MetadataRecord::TopicDeleted { id: TopicId(r.uuid()?) },
            7 => MetadataRecord::ConfigSet {
                resource: take_resource(&mut r)?,
                name: r.string()?,
                value: r.string()?,
            },
            8 => MetadataRecord::ConfigRemoved { resource: take_resource(&mut r)?, name: r.string()? },
            9 => MetadataRecord::ProducerIdsAllocated {
                node: NodeId(r.i32()?),
                first: ProducerId(r.i64()?),
                next: ProducerId(r.i64()?),
            },
            10 => {
                MetadataRecord::GroupConfigSet { group: r.string()?, name: r.string()?, value: r.string()? }
            }
            11 => MetadataRecord::GroupConfigRemoved { group: r.string()?, name: r.string()? },
            12 => MetadataRecord::BrokerSession { node: NodeId(r.i32()?), session: take_session(&mut r)? },
            13 => MetadataRecord::BrokerAddress {
                node: NodeId(r.i32()?),
                address: Address { host: r.string()?, port: r.u16()? },
            },
            14 => MetadataRecord::BrokerUnregistered { node: NodeId(r.i32()?) },
            KIND_OF_VOTERS => MetadataRecord::VotersChanged {
                set: VoterSet { voters: take_replicas(&mut r)?, outgoing: take_replicas(&mut r)? },
            },
            16 => take_feature(&mut r)?,
            17 => MetadataRecord::AclAdded { acl: take_acl(&mut r)? },
            18 => MetadataRecord::AclRemoved { acl: take_acl(&mut r)? },
            19 => MetadataRecord::CredentialSet {
                key: take_credential_key(&mut r)?,
                credential: take_credential(&mut r)?,
            },
            20 => MetadataRecord::CredentialRemoved { key: take_credential_key(&mut r)? },
            21 => MetadataRecord::QuotaSet {
                entity: take_entity(&mut r)?,
                name: r.string()?,
                amount: take_amount(&mut r)?,
            },
            22 => MetadataRecord::QuotaRemoved { entity: take_entity(&mut r)?, name: r.string()? },
            23 => MetadataRecord::TokenSet { token: Arc::new(take_token(&mut r)?) },
            24 => MetadataRecord::TokenRemoved { id: r.string()? },
            25 => MetadataRecord::BrokerDirectories {
                node: NodeId(r.i32()?),
                directories: take_broker_directories(&mut r)?,
            },
            26 => MetadataRecord::ClientMetricsSet {
                subscription: r.string()?,
                name: r.string()?,
                value: r.string()?,
            },
            27 => MetadataRecord::ClientMetricsRemoved { subscription: r.string()?, name: r.string()? },
            28 => MetadataRecord::EarlierDeletion { id: TopicId(r.uuid()?) },
            57 | 58 | 60 => MetadataRecord::History(HistoryRecord::decode(kind, &mut r)?),
            _ => MetadataRecord::Remote(
                RemoteRecord::decode(kind, &mut r)?.ok_or(Malformed::UnknownRecord { kind, version })?,
            ),
        };
        r.end()?;
        Ok(record)
    }

    fn version(&self) -> u8 {
        match self {
            MetadataRecord::PartitionCreated { state, .. }
            | MetadataRecord::PartitionChanged { state, .. } => match state {
                _ if !state.cores.is_empty() => VERSION_OF_CORES,
                _ if state.doubtful_epoch.is_some() || state.log_start > Offset::ZERO => VERSION_OF_LOG_START,
                _ if !state.absent.is_empty() => VERSION_OF_ABSENT,
                _ if !state.directories.is_empty() => VERSION_OF_DIRECTORIES,
                _ if state.holds_high_watermark() => VERSION_OF_ELR,
                PartitionState { unclean_epoch: Some(_), .. } => VERSION_OF_LOSSES,
                PartitionState { reassignment: Some(_), .. } => VERSION_OF_MOVES,
                _ => VERSION,
            },
            MetadataRecord::FeatureSet { name, level }
                if name == METADATA_VERSION && *level >= CHECKED_LEVEL_MIN =>
            {
                VERSION_OF_CHECKED_LEVEL
            }
            _ => VERSION,
        }
    }

    fn kind(&self) -> u8 {
        match self {
            MetadataRecord::ClusterCreated { .. } => 1,
            MetadataRecord::BrokerRegistered { .. } => 2,
            MetadataRecord::TopicCreated { .. } => 3,
            MetadataRecord::PartitionCreated { .. } => 4,
            MetadataRecord::PartitionChanged { .. } => 5,
            MetadataRecord::TopicDeleted { .. } => 6,
            MetadataRecord::ConfigSet { .. } => 7,
            MetadataRecord::ConfigRemoved { .. } => 8,
            MetadataRecord::ProducerIdsAllocated { .. } => 9,
            MetadataRecord::GroupConfigSet { .. } => 10,
            MetadataRecord::GroupConfigRemoved { .. } => 11,
            MetadataRecord::BrokerSession { .. } => 12,
            MetadataRecord::BrokerAddress { .. } => 13,
            MetadataRecord::BrokerUnregistered { .. } => 14,
            MetadataRecord::VotersChanged { .. } => KIND_OF_VOTERS,
            MetadataRecord::FeatureSet { .. } => 16,
            MetadataRecord::AclAdded { .. } => 17,
            MetadataRecord::AclRemoved { .. } => 18,
            MetadataRecord::CredentialSet { .. } => 19,
            MetadataRecord::CredentialRemoved { .. } => 20,
            MetadataRecord::QuotaSet { .. } => 21,
            MetadataRecord::QuotaRemoved { .. } => 22,
            MetadataRecord::TokenSet { .. } => 23,
            MetadataRecord::TokenRemoved { .. } => 24,
            MetadataRecord::BrokerDirectories { .. } => 25,
            MetadataRecord::ClientMetricsSet { .. } => 26,
            MetadataRecord::ClientMetricsRemoved { .. } => 27,
            MetadataRecord::EarlierDeletion { .. } => 28,
            MetadataRecord::Remote(record) => record.kind(),
            MetadataRecord::History(record) => record.kind(),
        }
    }
}

fn take_feature(r: &mut Reader<'_>) -> Result<MetadataRecord, Malformed> {
    let (name, level) = (r.string()?, r.u16()?);
    if name == METADATA_VERSION && level > METADATA_VERSION_CURRENT {
        return Err(Malformed::NewerMetadataVersion(level));
    }
    Ok(MetadataRecord::FeatureSet { name, level })
}

fn put_state(out: &mut Vec<u8>, state: &PartitionState, version: u8) {
    let put_nodes = |out: &mut Vec<u8>, nodes: &[NodeId]| {
        put_list(out, nodes, |out, node| out.extend_from_slice(&node.0.to_be_bytes()));
    };
    put_nodes(out, &state.replicas);
    put_nodes(out, &state.isr);
    out.extend_from_slice(&state.leader.map_or(NO_LEADER, |node| node.0).to_be_bytes());
    out.extend_from_slice(&state.leader_epoch.0.to_be_bytes());
    out.extend_from_slice(&state.partition_epoch.to_be_bytes());
    out.extend_from_slice(&state.core.0.to_be_bytes());
    let moves = state.reassignment.as_ref().map(|moves| (&moves.from[..], &moves.to[..]));
    if version >= VERSION_OF_MOVES {
        let (from, to) = moves.unwrap_or_default();
        put_nodes(out, from);
        put_nodes(out, to);
    }
    if version >= VERSION_OF_LOSSES {
        out.extend_from_slice(&state.unclean_epoch.map_or(-1, |epoch| epoch.0).to_be_bytes());
    }
    if version >= VERSION_OF_ELR {
        put_nodes(out, &state.elr);
        put_nodes(out, &state.last_known_elr);
    }
    if version >= VERSION_OF_DIRECTORIES {
        put_replica_directories(out, &state.directories);
    }
    if version >= VERSION_OF_ABSENT {
        put_absent_replicas(out, &state.absent);
    }
    if version >= VERSION_OF_LOG_START {
        out.extend_from_slice(&state.doubtful_epoch.map_or(-1, |epoch| epoch.0).to_be_bytes());
        out.extend_from_slice(&state.log_start.0.to_be_bytes());
    }
    if version >= VERSION_OF_CORES {
        put_list(out, &state.cores, |out, (node, core)| {
            out.extend_from_slice(&node.0.to_be_bytes());
            out.extend_from_slice(&core.0.to_be_bytes());
        });
    }
}

fn take_nodes(r: &mut Reader<'_>) -> Result<Vec<NodeId>, Malformed> {
    r.list(4, |r| r.i32().map(NodeId))
}

fn take_state(r: &mut Reader<'_>, version: u8) -> Result<PartitionState, Malformed> {
    Ok(PartitionState {
        replicas: take_nodes(r)?,
        isr: take_nodes(r)?,
        leader: Some(r.i32()?).filter(|&n| n != NO_LEADER).map(NodeId),
        leader_epoch: LeaderEpoch(r.i32()?),
        partition_epoch: r.i32()?,
        core: CoreId(r.u16()?),
        reassignment: match version {
            VERSION => None,
            _ => Some(Reassignment { from: take_nodes(r)?, to: take_nodes(r)? }).filter(|moves| {
                version == VERSION_OF_MOVES || !moves.from.is_empty() || !moves.to.is_empty()
            }),
        },
        unclean_epoch: match version {
            VERSION_OF_LOSSES => Some(LeaderEpoch(r.i32()?)),
            VERSION_OF_ELR.. => Some(LeaderEpoch(r.i32()?)).filter(|epoch| epoch.0 != -1),
            _ => None,
        },
        elr: if version >= VERSION_OF_ELR { take_nodes(r)? } else { Vec::new() },
        last_known_elr: if version >= VERSION_OF_ELR { take_nodes(r)? } else { Vec::new() },
        directories: if version >= VERSION_OF_DIRECTORIES {
            take_replica_directories(r)?
        } else {
            Vec::new()
        },
        absent: if version >= VERSION_OF_ABSENT { take_absent_replicas(r)? } else { Vec::new() },
        doubtful_epoch: match version {
            VERSION_OF_LOG_START.. => Some(LeaderEpoch(r.i32()?)).filter(|epoch| epoch.0 != -1),
            _ => None,
        },
        log_start: match version {
            VERSION_OF_LOG_START.. => {
                Some(Offset(r.i64()?)).filter(|start| start.0 >= 0).ok_or(Malformed::Range)?
            }
            _ => Offset::ZERO,
        },
        cores: match version {
            VERSION_OF_CORES.. => r.list(4 + 2, |r| Ok((NodeId(r.i32()?), CoreId(r.u16()?))))?,
            _ => Vec::new(),
        },
    })
}

fn take_key(r: &mut Reader<'_>) -> Result<PartitionKey, Malformed> {
    Ok(PartitionKey { topic: TopicId(r.uuid()?), index: r.i32()? })
}

fn take_broker(r: &mut Reader<'_>) -> Result<Broker, Malformed> {
    const ENDPOINT_BYTES_MIN: usize = 2 + 2 + 2;
    let rack = match r.u8()? {
        0 => None,
        1 => Some(r.string()?),
        _ => return Err(Malformed::Range),
    };
    let endpoints = r.list(ENDPOINT_BYTES_MIN, |r| {
        Ok(Endpoint { name: r.string()?, host: r.string()?, port: r.u16()? })
    })?;
    Ok(Broker { rack, endpoints })
}

fn take_session(r: &mut Reader<'_>) -> Result<BrokerSession, Malformed> {
    Ok(BrokerSession {
        directory: r.uuid()?,
        incarnation: r.uuid()?,
        cores: Some(r.u16()?).filter(|&cores| cores > 0).ok_or(Malformed::Range)?,
        is_fenced: match r.u8()? {
            0 => false,
            1 => true,
            _ => return Err(Malformed::Range),
        },
    })
}

fn put_resource(out: &mut Vec<u8>, resource: ConfigResource) {
    match resource {
        ConfigResource::Topic(id) => {
            out.push(1);
            out.extend_from_slice(id.0.as_bytes());
        }
        ConfigResource::Broker(node) => {
            out.push(2);
            out.extend_from_slice(&node.0.to_be_bytes());
        }
        ConfigResource::AllBrokers => out.push(3),
    }
}

fn take_resource(r: &mut Reader<'_>) -> Result<ConfigResource, Malformed> {
    match r.u8()? {
        1 => Ok(ConfigResource::Topic(TopicId(r.uuid()?))),
        2 => Ok(ConfigResource::Broker(NodeId(r.i32()?))),
        3 => Ok(ConfigResource::AllBrokers),
        _ => Err(Malformed::Range),
    }
}
