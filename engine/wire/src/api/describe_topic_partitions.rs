//! DescribeTopicPartitions (75): returns paginated topic metadata, including eligible leader replicas (KIP-966).

use std::borrow::Cow;

use uuid::Uuid;

use super::metadata::OPERATIONS_NOT_ASKED;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The topics to describe, or empty for all.
        0.. => topics: Vec<TopicRequest<'a>>;
        /// The maximum number of partitions in the response.
        0.. => response_partition_limit: i32 = 2000;
        /// The partition to continue from, or null for the first page.
        0.. => cursor: Option<Cursor<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DescribeTopicPartitions;
}

message! {
    /// A topic.
    pub struct TopicRequest<'a> {
        /// The topic name.
        0.. => name: &'a str;
    }
}

message! {
    /// The first partition of the next page.
    pub struct Cursor<'a> {
        /// The topic name.
        0.. => topic_name: Cow<'a, str>;
        /// The partition index.
        0.. => partition_index: i32;
    }
}

nullable!(Cursor<'a>);

message! {
    /// A page of topics.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The topics.
        0.. => topics: Vec<Topic<'a>>;
        /// The start of the next page, or null on the last page.
        0.. => next_cursor: Option<Cursor<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DescribeTopicPartitions;
}

message! {
    /// A topic.
    pub struct Topic<'a> {
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The topic name.
        0.. => name: Option<Cow<'a, str>> = Some(Cow::Borrowed(""));
        /// The topic ID.
        0.. => topic_id: Uuid;
        /// Whether the topic is internal.
        0.. => is_internal: bool;
        /// The topic's partitions.
        0.. => partitions: Vec<Partition>;
        /// A bit field of the client's authorized operations on the topic.
        0.. => topic_authorized_operations: i32 = OPERATIONS_NOT_ASKED;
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
        0.. => leader_epoch: i32 = -1;
        /// Node ids of all replicas.
        0.. => replica_nodes: Vec<i32>;
        /// Node ids of the in-sync replicas.
        0.. => isr_nodes: Vec<i32>;
        /// The node IDs of the eligible leader replicas (ELR), or null if they are not tracked.
        0.. => eligible_leader_replicas: Option<Vec<i32>>;
        /// The node IDs of the last known ELR, or null if it is not tracked.
        0.. => last_known_elr: Option<Vec<i32>>;
        /// Node ids of the offline replicas.
        0.. => offline_replicas: Vec<i32>;
    }
}
