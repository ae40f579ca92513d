//! DescribeQuorum (55): returns the state of the metadata quorum (KIP-836).

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The topics.
        0.. => topics: Vec<Topic<'a>>;
    }
    tags {
        /// A Ringlog extension that Kafka ignores. It requests the tagged fields of the response.
        10_000, 0.. => ringlog_check_health: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DescribeQuorum;
}

message! {
    /// A topic to describe. Only the metadata topic is valid.
    pub struct Topic<'a> {
        /// The topic name.
        0.. => topic_name: &'a str;
        /// The partitions.
        0.. => partitions: Vec<Partition>;
    }
}

message! {
    /// A partition.
    pub struct Partition {
        /// The partition index.
        0.. => partition_index: i32;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        2.. => error_message: Option<Cow<'a, str>>;
        /// The topics.
        0.. => topics: Vec<TopicResult<'a>>;
        /// The nodes.
        2.. => nodes: Vec<Node<'a>>;
    }
    tags {
        /// The level of `ringlog.metadata.version`, or 0 if it is not reported.
        10_000, 0.. => ringlog_metadata_version: i32;
        /// The quorum's problems, each of which makes it unsafe to stop another node.
        10_001, 0.. => ringlog_problems: Vec<Cow<'a, str>>;
        /// The brokers that slow producers down, each with the cause.
        10_002, 0.. => ringlog_slowdowns: Vec<Cow<'a, str>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DescribeQuorum;
}

message! {
    /// A topic.
    pub struct TopicResult<'a> {
        /// The topic name.
        0.. => topic_name: Cow<'a, str>;
        /// The partitions.
        0.. => partitions: Vec<PartitionResult<'a>>;
    }
}

message! {
    /// A node of the quorum.
    pub struct Node<'a> {
        /// The node ID.
        2.. => node_id: i32;
        /// The node's listeners.
        2.. => listeners: Vec<Listener<'a>>;
    }
}

message! {
    /// The quorum of a partition.
    pub struct PartitionResult<'a> {
        /// The partition index.
        0.. => partition_index: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        2.. => error_message: Option<Cow<'a, str>>;
        /// The leader's node id.
        0.. => leader_id: i32;
        /// The leader epoch.
        0.. => leader_epoch: i32;
        /// The high watermark.
        0.. => high_watermark: i64;
        /// The voters.
        0.. => current_voters: Vec<ReplicaState>;
        /// The observers.
        0.. => observers: Vec<ReplicaState>;
    }
}

message! {
    /// An endpoint of a node.
    pub struct Listener<'a> {
        /// The listener name.
        2.. => name: Cow<'a, str>;
        /// The listener's host.
        2.. => host: Cow<'a, str>;
        /// The listener's port.
        2.. => port: u16;
    }
}

message! {
    /// The replication progress of a voter or observer.
    pub struct ReplicaState {
        /// The replica's node ID.
        0.. => replica_id: i32;
        /// The replica's directory ID.
        2.. => replica_directory_id: Uuid;
        /// The replica's log end offset.
        0.. => log_end_offset: i64;
        /// The time of the replica's last fetch in ms, or -1 for the leader.
        1.. => last_fetch_timestamp: i64 = -1;
        /// The time at which the replica was last caught up with the leader in ms, or -1 if unknown.
        1.. => last_caught_up_timestamp: i64 = -1;
    }
}
