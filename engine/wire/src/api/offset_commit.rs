//! OffsetCommit (8): commits a group's offsets.

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

/// The last version that identifies topics by name. Later versions use topic IDs.
pub const NEWEST_BY_NAME: i16 = 9;

message! {
    /// The request.
    pub struct Request<'a> {
        /// The group ID.
        2.. => group_id: &'a str;
        /// The generation (classic protocol) or member epoch (KIP-848), or -1 if the client is not a group member.
        2.. => generation_id_or_member_epoch: i32 = -1;
        /// The member ID, or empty if none is assigned yet.
        2.. => member_id: &'a str;
        /// The instance ID of a static member (KIP-345), or null for a dynamic member.
        7.. => group_instance_id: Option<&'a str>;
        /// How long to retain the offsets in ms, or -1 for the broker's default.
        2..=4 => retention_time_ms: i64 = -1;
        /// The topics.
        2.. => topics: Vec<Topic<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::OffsetCommit;
}

message! {
    /// Offsets of a topic.
    pub struct Topic<'a> {
        /// The topic name.
        2..=9 => name: &'a str;
        /// The topic ID.
        10.. => topic_id: Uuid;
        /// The partitions.
        2.. => partitions: Vec<Partition<'a>>;
    }
}

message! {
    /// The offset of a partition.
    pub struct Partition<'a> {
        /// The partition index.
        2.. => partition_index: i32;
        /// The committed offset, which is the next one to consume, or -1 for none.
        2.. => committed_offset: i64;
        /// The leader epoch of the last consumed record, or -1 if unknown.
        6.. => committed_leader_epoch: i32 = -1;
        /// The client's metadata string to store with the offset.
        2.. => committed_metadata: Option<Cow<'a, str>> = Some(Cow::Borrowed(""));
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        3.. => throttle_time_ms: i32;
        /// The topics.
        2.. => topics: Vec<TopicResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::OffsetCommit;
}

message! {
    /// The results for one topic.
    pub struct TopicResult<'a> {
        /// The topic name.
        2..=9 => name: Cow<'a, str>;
        /// The topic ID.
        10.. => topic_id: Uuid;
        /// The partitions.
        2.. => partitions: Vec<PartitionResult>;
    }
}

message! {
    /// The result for one partition.
    pub struct PartitionResult {
        /// The partition index.
        2.. => partition_index: i32;
        /// The error code, or 0 if there was no error.
        2.. => error_code: ErrorCode;
    }
}
