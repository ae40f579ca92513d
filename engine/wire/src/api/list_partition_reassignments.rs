//! ListPartitionReassignments (46): lists the ongoing reassignments (KIP-455).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The request timeout, in ms.
        0.. => timeout_ms: i32 = 60_000;
        /// The topics.
        0.. => topics: Option<Vec<Topic<'a>>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ListPartitionReassignments;
}

message! {
    /// A topic.
    pub struct Topic<'a> {
        /// The topic name.
        0.. => name: &'a str;
        /// The partition indexes.
        0.. => partition_indexes: Vec<i32>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The topics.
        0.. => topics: Vec<OngoingTopic<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::ListPartitionReassignments;
}

message! {
    /// The ongoing reassignments of one topic.
    pub struct OngoingTopic<'a> {
        /// The topic name.
        0.. => name: Cow<'a, str>;
        /// The partitions.
        0.. => partitions: Vec<OngoingPartition>;
    }
}

message! {
    /// An ongoing reassignment of one partition.
    pub struct OngoingPartition {
        /// The partition index.
        0.. => partition_index: i32;
        /// The replicas, starting with the preferred leader.
        0.. => replicas: Vec<i32>;
        /// Replicas being added.
        0.. => adding_replicas: Vec<i32>;
        /// Replicas being removed.
        0.. => removing_replicas: Vec<i32>;
    }
}
