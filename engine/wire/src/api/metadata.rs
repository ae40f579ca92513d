//! Metadata (3): returns the brokers, topics, partitions and their leaders.

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

/// The value of an authorized operations field that the client did not request.
pub const OPERATIONS_NOT_ASKED: i32 = i32::MIN;

message! {
    /// The request.
    pub struct Request<'a> {
        /// The topics to describe. Null selects all topics. An empty list selects none, except in version 0, where it
        /// selects all.
        0.., null 1.. => topics: Option<Vec<RequestTopic<'a>>> = Some(Vec::new());
        /// Whether missing topics may be created automatically. Always true below version 4.
        4.. => allow_auto_topic_creation: bool = true;
        /// Whether to include the client's authorized operations on the cluster.
        8..=10 => include_cluster_authorized_operations: bool;
        /// Whether to include the client's authorized operations on each topic.
        8.. => include_topic_authorized_operations: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::Metadata;
}

message! {
    /// A topic, identified by name or ID.
    pub struct RequestTopic<'a> {
        /// The topic ID, or zero if the topic is identified by name. Must not be used below version 12.
        10.. => topic_id: Uuid;
        /// The topic name, or null if the topic is identified by ID.
        0.., null 10.. => name: Option<&'a str> = Some("");
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        3.. => throttle_time_ms: i32;
        /// The brokers of the cluster, including all that the partitions refer to.
        0.. => brokers: Vec<Broker<'a>>;
        /// The cluster ID.
        2.. => cluster_id: Option<Cow<'a, str>>;
        /// Node id of the controller, -1 if unknown.
        1.. => controller_id: i32 = -1;
        /// The topics.
        0.. => topics: Vec<Topic<'a>>;
        /// A bit field of the client's authorized operations on the cluster.
        8..=10 => cluster_authorized_operations: i32 = OPERATIONS_NOT_ASKED;
        /// The top-level error code, which can for example make the client bootstrap again (KIP-1102).
        13.. => error_code: ErrorCode;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::Metadata;
}

message! {
    /// A broker.
    pub struct Broker<'a> {
        /// The broker's node ID.
        0.. => node_id: i32;
        /// The broker's host on the listener that received the request.
        0.. => host: Cow<'a, str>;
        /// The broker's port.
        0.. => port: i32;
        /// The broker's rack, if any.
        1.. => rack: Option<Cow<'a, str>>;
    }
}

message! {
    /// A topic.
    pub struct Topic<'a> {
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The topic name, or null if the requested topic ID is unknown.
        0.., null 12.. => name: Option<Cow<'a, str>> = Some(Cow::Borrowed(""));
        /// The topic ID.
        10.. => topic_id: Uuid;
        /// Whether the topic is internal.
        1.. => is_internal: bool;
        /// The topic's partitions.
        0.. => partitions: Vec<Partition>;
        /// A bit field of the client's authorized operations on the topic.
        8.. => topic_authorized_operations: i32 = OPERATIONS_NOT_ASKED;
    }
}

message! {
    /// A partition.
    pub struct Partition {
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The partition index.
        0.. => partition_index: i32;
        /// Node id of the leader, -1 if there is none.
        0.. => leader_id: i32;
        /// Epoch of the leader, -1 if unknown.
        7.. => leader_epoch: i32 = -1;
        /// Node ids of all replicas.
        0.. => replica_nodes: Vec<i32>;
        /// Node ids of the in-sync replicas.
        0.. => isr_nodes: Vec<i32>;
        /// Node ids of the offline replicas.
        5.. => offline_replicas: Vec<i32>;
    }
}
