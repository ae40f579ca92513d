//! OffsetFetch (9): returns a group's committed offsets.

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The group ID.
        1..=7 => group_id: &'a str;
        /// The topics.
        1..=7, null 2.. => topics: Option<Vec<Topic<'a>>> = Some(Vec::new());
        /// The groups.
        8.. => groups: Vec<Group<'a>>;
        /// Whether to withhold offsets that have pending transactional commits (KIP-447).
        7.. => require_stable: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::OffsetFetch;
}

message! {
    /// A topic, up to version 7.
    pub struct Topic<'a> {
        /// The topic name.
        1..=7 => name: &'a str;
        /// The partition indexes.
        1..=7 => partition_indexes: Vec<i32>;
    }
}

message! {
    /// A group and the offsets to fetch for it.
    pub struct Group<'a> {
        /// The group ID.
        8.. => group_id: &'a str;
        /// The member ID, if the client is a group member.
        9.. => member_id: Option<&'a str>;
        /// The member epoch, or -1 if the client sends none.
        9.. => member_epoch: i32 = -1;
        /// The topics.
        8.. => topics: Option<Vec<GroupTopic<'a>>> = Some(Vec::new());
    }
}

message! {
    /// A topic of a group, from version 8.
    pub struct GroupTopic<'a> {
        /// The topic name.
        8..=9 => name: &'a str;
        /// The topic ID.
        10.. => topic_id: Uuid;
        /// The partition indexes.
        8.. => partition_indexes: Vec<i32>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        3.. => throttle_time_ms: i32;
        /// The topics.
        1..=7 => topics: Vec<TopicOffsets<'a>>;
        /// The error code, or 0 if there was no error.
        2..=7 => error_code: ErrorCode;
        /// The groups.
        8.. => groups: Vec<GroupResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::OffsetFetch;
}

message! {
    /// Offsets of a topic, up to version 7.
    pub struct TopicOffsets<'a> {
        /// The topic name.
        1..=7 => name: Cow<'a, str>;
        /// The partitions.
        1..=7 => partitions: Vec<PartitionOffset<'a>>;
    }
}

message! {
    /// The offsets of a group.
    pub struct GroupResult<'a> {
        /// The group ID.
        8.. => group_id: Cow<'a, str>;
        /// The topics.
        8.. => topics: Vec<GroupTopicOffsets<'a>>;
        /// The error code, or 0 if there was no error.
        8.. => error_code: ErrorCode;
    }
}

message! {
    /// The offset of a partition, up to version 7.
    pub struct PartitionOffset<'a> {
        /// The partition index.
        1..=7 => partition_index: i32;
        /// The committed offset, which is the next one to consume, or -1 for none.
        1..=7 => committed_offset: i64;
        /// The leader epoch of the last consumed record, or -1 if unknown.
        5..=7 => committed_leader_epoch: i32 = -1;
        /// The metadata string that was committed with the offset.
        1..=7 => metadata: Option<Cow<'a, str>> = Some(Cow::Borrowed(""));
        /// The error code, or 0 if there was no error.
        1..=7 => error_code: ErrorCode;
    }
}

message! {
    /// Offsets of a topic, from version 8.
    pub struct GroupTopicOffsets<'a> {
        /// The topic name.
        8..=9 => name: Cow<'a, str>;
        /// The topic ID.
        10.. => topic_id: Uuid;
        /// The partitions.
        8.. => partitions: Vec<GroupPartitionOffset<'a>>;
    }
}

message! {
    /// The offset of a partition, from version 8.
    pub struct GroupPartitionOffset<'a> {
        /// The partition index.
        8.. => partition_index: i32;
        /// The committed offset, which is the next one to consume, or -1 for none.
        8.. => committed_offset: i64;
        /// The leader epoch of the last consumed record, or -1 if unknown.
        8.. => committed_leader_epoch: i32 = -1;
        /// The metadata string that was committed with the offset.
        8.. => metadata: Option<Cow<'a, str>> = Some(Cow::Borrowed(""));
        /// The error code, or 0 if there was no error.
        8.. => error_code: ErrorCode;
    }
}
