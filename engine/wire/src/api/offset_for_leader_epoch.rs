//! OffsetForLeaderEpoch (23): returns the end offset of a leader epoch (KIP-101, KIP-320).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The follower's node ID, or -1 or -2 for a client.
        3.. => replica_id: i32 = -2;
        /// The topics.
        2.. => topics: Vec<Topic<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::OffsetForLeaderEpoch;
}

message! {
    /// A topic.
    pub struct Topic<'a> {
        /// The topic name.
        2.. => topic: &'a str;
        /// The partitions.
        2.. => partitions: Vec<Partition>;
    }
}

message! {
    /// A partition and the leader epoch to look up.
    pub struct Partition {
        /// The partition index.
        2.. => partition: i32;
        /// The client's current leader epoch, or -1 to skip the check.
        2.. => current_leader_epoch: i32 = -1;
        /// The leader epoch to look up.
        2.. => leader_epoch: i32;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        2.. => throttle_time_ms: i32;
        /// The topics.
        2.. => topics: Vec<TopicResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::OffsetForLeaderEpoch;
}

message! {
    /// The results for one topic.
    pub struct TopicResult<'a> {
        /// The topic name.
        2.. => topic: Cow<'a, str>;
        /// The partitions.
        2.. => partitions: Vec<EpochEndOffset>;
    }
}

message! {
    /// The end offset of the largest leader epoch that does not exceed the requested one.
    pub struct EpochEndOffset {
        /// The error code, or 0 if there was no error.
        2.. => error_code: ErrorCode;
        /// The partition index.
        2.. => partition: i32;
        /// The leader epoch.
        2.. => leader_epoch: i32 = -1;
        /// The end offset of the epoch, or -1 if unknown.
        2.. => end_offset: i64 = -1;
    }
}
