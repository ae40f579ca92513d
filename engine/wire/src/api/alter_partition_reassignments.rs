//! AlterPartitionReassignments (45): moves replicas between brokers (KIP-455).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The request timeout, in ms.
        0.. => timeout_ms: i32 = 60_000;
        /// Whether the number of replicas may change (KIP-860).
        1.. => allow_replication_factor_change: bool = true;
        /// The topics.
        0.. => topics: Vec<Topic<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::AlterPartitionReassignments;
}

message! {
    /// A topic.
    pub struct Topic<'a> {
        /// The topic name.
        0.. => name: &'a str;
        /// The partitions.
        0.. => partitions: Vec<Partition>;
    }
}

message! {
    /// The target replicas of a partition. Null cancels its reassignment.
    pub struct Partition {
        /// The partition index.
        0.. => partition_index: i32;
        /// The replicas, starting with the preferred leader.
        0.., with attributes => replicas: Option<Vec<i32>>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// Whether the number of replicas may change (KIP-860).
        1.. => allow_replication_factor_change: bool = true;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The result for each item in the request.
        0.. => responses: Vec<TopicResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::AlterPartitionReassignments;
}

message! {
    /// The result for one topic.
    pub struct TopicResult<'a> {
        /// The topic name.
        0.. => name: Cow<'a, str>;
        /// The partitions.
        0.. => partitions: Vec<PartitionResult<'a>>;
    }
}

message! {
    /// The result for one partition.
    pub struct PartitionResult<'a> {
        /// The partition index.
        0.. => partition_index: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
    }
}
