//! DescribeShareGroupOffsets (90): returns the start offsets and lag of share groups.

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// One entry per group.
        0.. => groups: Vec<RequestGroup<'a>>;
    }
    tags {
        /// A Ringlog extension that Kafka ignores. It asks the leader of the listed partitions why their dead letters
        /// are waiting, instead of asking the group coordinator for offsets.
        10_000, 0.. => ringlog_dead_letter_stalls: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DescribeShareGroupOffsets;
}

message! {
    /// A requested group.
    pub struct RequestGroup<'a> {
        /// The group ID.
        0.. => group_id: &'a str;
        /// The topics; null selects all that have state.
        0.. => topics: Option<Vec<RequestTopic<'a>>>;
    }
}

message! {
    /// A requested topic.
    pub struct RequestTopic<'a> {
        /// The topic name.
        0.. => topic_name: &'a str;
        /// The partitions.
        0.. => partitions: Vec<i32>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// One entry per group.
        0.. => groups: Vec<ResponseGroup<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DescribeShareGroupOffsets;
}

message! {
    /// The results for a group.
    pub struct ResponseGroup<'a> {
        /// The group ID.
        0.. => group_id: Cow<'a, str>;
        /// One entry per topic.
        0.. => topics: Vec<ResponseTopic<'a>>;
        /// The error, if any.
        0.. => error_code: ErrorCode;
        /// Details of the error.
        0.. => error_message: Option<Cow<'a, str>>;
    }
    tags {
        /// The requested partitions whose dead letters this broker cannot write.
        10_000, 0.. => ringlog_dead_letter_stalls: Vec<DeadLetterStall<'a>>;
    }
}

message! {
    /// A partition whose dead letters are waiting.
    pub struct DeadLetterStall<'a> {
        /// The name of the source topic.
        0.. => topic_name: Cow<'a, str>;
        /// The source partition.
        0.. => partition_index: i32;
        /// The number of waiting records.
        0.. => records: i64;
        /// Why the latest attempt to write them failed.
        0.. => reason: Cow<'a, str>;
    }
}

message! {
    /// The results for a topic.
    pub struct ResponseTopic<'a> {
        /// The topic name.
        0.. => topic_name: Cow<'a, str>;
        /// The topic ID.
        0.. => topic_id: Uuid;
        /// The partitions.
        0.. => partitions: Vec<ResponsePartition<'a>>;
    }
}

message! {
    /// The result for a partition.
    pub struct ResponsePartition<'a> {
        /// The partition number.
        0.. => partition_index: i32;
        /// The share-partition start offset.
        0.. => start_offset: i64;
        /// The partition's leader epoch.
        0.. => leader_epoch: i32;
        /// The number of records still to be processed; -1 if unknown.
        1.. => lag: i64 = -1;
        /// The error, if any.
        0.. => error_code: ErrorCode;
        /// Details of the error.
        0.. => error_message: Option<Cow<'a, str>>;
    }
}
