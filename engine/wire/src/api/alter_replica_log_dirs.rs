//! AlterReplicaLogDirs (34): moves replicas between log directories (KIP-113).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The directories.
        1.. => dirs: Vec<Dir<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::AlterReplicaLogDirs;
}

message! {
    /// A log directory and the partitions to move there.
    pub struct Dir<'a> {
        /// The path of the log directory.
        1.. => path: &'a str;
        /// The topics.
        1.. => topics: Vec<Topic<'a>>;
    }
}

message! {
    /// A topic.
    pub struct Topic<'a> {
        /// The topic name.
        1.. => name: &'a str;
        /// The partitions.
        1.. => partitions: Vec<i32>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// The result for each item in the request.
        1.. => results: Vec<TopicResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::AlterReplicaLogDirs;
}

message! {
    /// The result for one topic.
    pub struct TopicResult<'a> {
        /// The topic name.
        1.. => topic_name: Cow<'a, str>;
        /// The partitions.
        1.. => partitions: Vec<PartitionResult>;
    }
}

message! {
    /// The result for one partition.
    pub struct PartitionResult {
        /// The partition index.
        1.. => partition_index: i32;
        /// The error code, or 0 if there was no error.
        1.. => error_code: ErrorCode;
    }
}
