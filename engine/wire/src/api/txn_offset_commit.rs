//! TxnOffsetCommit (28): commits a group's offsets as part of a transaction.

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The transactional id.
        0.. => transactional_id: &'a str;
        /// The group ID.
        0.. => group_id: &'a str;
        /// The producer ID.
        0.. => producer_id: i64;
        /// The producer epoch.
        0.. => producer_epoch: i16;
        /// The consumer's generation or member epoch, or -1 for none (KIP-447).
        3.. => generation_id: i32 = -1;
        /// The consumer's member id.
        3.. => member_id: &'a str;
        /// The instance ID of a static member, or null for a dynamic member.
        3.. => group_instance_id: Option<&'a str>;
        /// The offsets.
        0.. => topics: Vec<Topic<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::TxnOffsetCommit;
}

message! {
    /// Offsets of a topic.
    pub struct Topic<'a> {
        /// The topic name.
        0..=5 => name: &'a str;
        /// The topic ID (KIP-1319).
        6.. => topic_id: Uuid;
        /// The partitions.
        0.. => partitions: Vec<Partition<'a>>;
    }
}

message! {
    /// The offset of a partition.
    pub struct Partition<'a> {
        /// The partition index.
        0.. => partition_index: i32;
        /// The offset of the next record to read.
        0.. => committed_offset: i64;
        /// The leader epoch of the last consumed record, or -1 if unknown.
        2.. => committed_leader_epoch: i32 = -1;
        /// The client's metadata string to store with the offset.
        0.. => committed_metadata: Option<Cow<'a, str>>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The topics.
        0.. => topics: Vec<TopicResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::TxnOffsetCommit;
}

message! {
    /// The results for one topic.
    pub struct TopicResult<'a> {
        /// The topic name.
        0..=5 => name: Cow<'a, str>;
        /// The topic ID.
        6.. => topic_id: Uuid;
        /// The partitions.
        0.. => partitions: Vec<PartitionResult>;
    }
}

message! {
    /// The result for one partition.
    pub struct PartitionResult {
        /// The partition index.
        0.. => partition_index: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
    }
}
