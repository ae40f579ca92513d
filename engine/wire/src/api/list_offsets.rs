//! ListOffsets (2): looks up offsets by timestamp.

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

/// The special timestamp that requests the high watermark, or the last stable offset for `read_committed`.
pub const LATEST: i64 = -1;
/// The special timestamp that requests the log start offset.
pub const EARLIEST: i64 = -2;
/// The special timestamp that requests the record with the largest timestamp (from version 7).
pub const MAX_TIMESTAMP: i64 = -3;
/// The special timestamp that requests the first offset on local disk (from version 8).
pub const EARLIEST_LOCAL: i64 = -4;
/// The special timestamp that requests the last offset in remote storage (from version 9).
pub const LATEST_TIERED: i64 = -5;
/// The special timestamp that requests the first offset not yet uploaded to remote storage (from version 11,
/// KIP-1023).
pub const EARLIEST_PENDING_UPLOAD: i64 = -6;

message! {
    /// The request.
    pub struct Request<'a> {
        /// Node id of a follower, -1 for a consumer.
        0.. => replica_id: i32;
        /// The isolation level: 0 for `read_uncommitted`, 1 for `read_committed`.
        2.. => isolation_level: i8;
        /// The topics.
        0.. => topics: Vec<Topic<'a>>;
        /// How long the client waits for remote storage, in ms.
        10.. => timeout_ms: i32;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ListOffsets;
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
    /// A partition.
    pub struct Partition {
        /// The partition index.
        0.. => partition_index: i32;
        /// The client's current leader epoch, or -1 to skip the check.
        4.. => current_leader_epoch: i32 = -1;
        /// The timestamp to look up in ms, or one of this module's special timestamps.
        0.. => timestamp: i64;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        2.. => throttle_time_ms: i32;
        /// The topics.
        0.. => topics: Vec<TopicResponse<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::ListOffsets;
}

message! {
    /// Offsets of a topic.
    pub struct TopicResponse<'a> {
        /// The topic name.
        0.. => name: Cow<'a, str>;
        /// The partitions.
        0.. => partitions: Vec<PartitionResponse>;
    }
}

message! {
    /// The result for one partition. If no record is at or after the timestamp, the values are -1 and there is no
    /// error.
    pub struct PartitionResponse {
        /// The partition index.
        0.. => partition_index: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The timestamp of the matching record, in ms.
        1.. => timestamp: i64 = -1;
        /// The offset that was found.
        1.. => offset: i64 = -1;
        /// The leader epoch of the matching record.
        4.. => leader_epoch: i32 = -1;
    }
}
