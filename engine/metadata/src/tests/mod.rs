//! Tests that records and images round-trip and that malformed input is rejected. The simulator covers the
//! metadata log under disk faults.

mod formats;
mod images;

use auth::scram::{Credential, Hash};
use base::io::Address;
use base::{CoreId, LeaderEpoch, NodeId, PartitionKey, ProducerId, TopicId};
use uuid::Uuid;

use super::*;

fn topic_id(n: u128) -> TopicId {
    TopicId(Uuid::from_u128(n))
}

fn key(topic: u128, index: i32) -> PartitionKey {
    PartitionKey { topic: topic_id(topic), index }
}

fn state(partition_epoch: i32) -> PartitionState {
    PartitionState {
        replicas: vec![NodeId(1), NodeId(2)],
        isr: vec![NodeId(1)],
        leader: Some(NodeId(1)),
        leader_epoch: LeaderEpoch(4),
        partition_epoch,
        core: CoreId(3),
        reassignment: None,
        unclean_epoch: None,
        doubtful_epoch: None,
        log_start: Default::default(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        absent: Vec::new(),
        directories: Vec::new(),
        cores: Vec::new(),
    }
}

fn created(topic: u128, name: &str) -> MetadataRecord {
    MetadataRecord::TopicCreated { id: topic_id(topic), name: name.into() }
}

fn set(resource: ConfigResource, name: &str, value: &str) -> MetadataRecord {
    MetadataRecord::ConfigSet { resource, name: name.into(), value: value.into() }
}

fn replicas(nodes: std::ops::Range<i32>) -> Vec<ReplicaKey> {
    nodes.map(|n| ReplicaKey { node: NodeId(n), directory: Uuid::from_u128(n as u128) }).collect()
}

fn acl(name: &str) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        name: name.into(),
        pattern: PatternType::Prefixed,
        principal: "User:alice".into(),
        host: WILDCARD.into(),
        operation: Operation::Read,
        is_allowed: true,
    }
}

fn credential_key(user: &str) -> CredentialKey {
    CredentialKey { user: user.into(), hash: Hash::Sha512 }
}

fn credential() -> Credential {
    Credential { salt: vec![1], iterations: 4096, stored_key: vec![2; 64], server_key: vec![3; 64] }
}

fn token(id: &str) -> MetadataRecord {
    let token = DelegationToken {
        id: id.into(),
        owner: "User:alice".into(),
        requester: "User:bob".into(),
        renewers: vec!["User:carol".into()],
        issued_ms: 1,
        expires_ms: 2,
        expires_ms_max: 3,
        fingerprint: [4; 32],
        credentials: [credential(), credential()],
    };
    MetadataRecord::TokenSet { token: token.into() }
}

fn entity(user: &str) -> QuotaEntity {
    QuotaEntity {
        user: Some(QuotaEntityName::Name(user.into())),
        client_id: Some(QuotaEntityName::Default),
        ip: None,
    }
}

fn quota(user: &str, name: &str) -> MetadataRecord {
    MetadataRecord::QuotaSet { entity: entity(user), name: name.into(), amount: QuotaValue::new(1e6) }
}

/// Returns a record of each kind, in an order that can be applied to an empty image.
fn every_kind() -> Vec<MetadataRecord> {
    let endpoint = |name: &str| Endpoint { name: name.into(), host: "h.example".into(), port: 9092 };
    let address = Address { host: "b.example".into(), port: 9094 };
    let leaderless = PartitionState { leader: None, isr: vec![], ..state(1) };
    vec![
        MetadataRecord::ClusterCreated { cluster: Uuid::from_u128(77) },
        MetadataRecord::BrokerRegistered {
            node: NodeId(1),
            broker: Broker { rack: Some("r1".into()), endpoints: vec![endpoint("PLAINTEXT"), endpoint("X")] },
        },
        MetadataRecord::BrokerRegistered {
            node: NodeId(2),
            broker: Broker { rack: None, endpoints: vec![] },
        },
        MetadataRecord::BrokerSession {
            node: NodeId(2),
            session: BrokerSession {
                directory: Uuid::from_u128(78),
                incarnation: Uuid::from_u128(79),
                cores: 4,
                is_fenced: true,
            },
        },
        MetadataRecord::BrokerAddress { node: NodeId(2), address: address.clone() },
        MetadataRecord::BrokerDirectories {
            node: NodeId(2),
            directories: vec![BrokerDirectory {
                id: Uuid::from_u128(80),
                path: "/disk".into(),
                cores: 4,
                health: DirectoryHealth::Degraded,
                is_metadata_only: true,
            }],
        },
        MetadataRecord::BrokerRegistered {
            node: NodeId(3),
            broker: Broker { rack: None, endpoints: vec![] },
        },
        MetadataRecord::BrokerAddress { node: NodeId(3), address },
        MetadataRecord::BrokerUnregistered { node: NodeId(3) },
        MetadataRecord::FeatureSet { name: "transaction.version".into(), level: 1 },
        MetadataRecord::AclAdded { acl: acl("orders") },
        MetadataRecord::AclAdded { acl: acl("gone") },
        MetadataRecord::AclRemoved { acl: acl("gone") },
        MetadataRecord::CredentialSet { key: credential_key("alice"), credential: credential() },
        MetadataRecord::CredentialSet { key: credential_key("gone"), credential: credential() },
        MetadataRecord::CredentialRemoved { key: credential_key("gone") },
        token("kept"),
        token("gone"),
        MetadataRecord::TokenRemoved { id: "gone".into() },
        quota("alice", "producer_byte_rate"),
        quota("alice", "gone"),
        MetadataRecord::QuotaRemoved { entity: entity("alice"), name: "gone".into() },
        created(1, "orders"),
        MetadataRecord::PartitionCreated { key: key(1, 0), state: state(0) },
        MetadataRecord::PartitionCreated { key: key(1, 1), state: state(0) },
        MetadataRecord::PartitionChanged { key: key(1, 1), state: leaderless },
        created(2, "gone"),
        MetadataRecord::TopicDeleted { id: topic_id(2) },
        set(ConfigResource::Topic(topic_id(1)), "retention.ms", "5"),
        set(ConfigResource::Broker(NodeId(2)), "log.retention.ms", "6"),
        set(ConfigResource::Broker(NodeId(1)), "log.retention.ms", "7"),
        MetadataRecord::ConfigRemoved {
            resource: ConfigResource::Broker(NodeId(1)),
            name: "log.retention.ms".into(),
        },
        set(ConfigResource::AllBrokers, "log.retention.ms", "8"),
        MetadataRecord::ProducerIdsAllocated {
            node: NodeId(1),
            first: ProducerId(0),
            next: ProducerId(1000),
        },
        MetadataRecord::GroupConfigSet { group: "g".into(), name: "a".into(), value: "9".into() },
        MetadataRecord::GroupConfigSet { group: "g".into(), name: "b".into(), value: "10".into() },
        MetadataRecord::GroupConfigSet { group: "h".into(), name: "a".into(), value: "11".into() },
        MetadataRecord::GroupConfigRemoved { group: "g".into(), name: "b".into() },
        MetadataRecord::GroupConfigRemoved { group: "h".into(), name: "a".into() },
        MetadataRecord::ClientMetricsSet { subscription: "s".into(), name: "a".into(), value: "1".into() },
        MetadataRecord::ClientMetricsRemoved { subscription: "s".into(), name: "b".into() },
        MetadataRecord::VotersChanged { set: VoterSet { voters: replicas(1..4), outgoing: replicas(1..2) } },
    ]
}

fn image_of(records: &[MetadataRecord]) -> Image {
    let mut image = Image::default();
    for record in records {
        image.apply(record).unwrap();
    }
    image
}
