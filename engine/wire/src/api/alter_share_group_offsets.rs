//! AlterShareGroupOffsets (91): resets the start offsets of an empty share group.

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The group ID.
        0.. => group_id: &'a str;
        /// One entry per topic.
        0.. => topics: Vec<RequestTopic<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::AlterShareGroupOffsets;
}

message! {
    /// A requested topic.
    pub struct RequestTopic<'a> {
        /// The topic name.
        0.. => topic_name: &'a str;
        /// The partitions.
        0.. => partitions: Vec<RequestPartition>;
    }
}

message! {
    /// A partition and its new start offset.
    pub struct RequestPartition {
        /// The partition number.
        0.. => partition_index: i32;
        /// The share-partition start offset.
        0.. => start_offset: i64;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error, if any.
        0.. => error_code: ErrorCode;
        /// Details of the error.
        0.. => error_message: Option<Cow<'a, str>>;
        /// One result per topic.
        0.. => responses: Vec<ResponseTopic<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::AlterShareGroupOffsets;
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
        /// The error, if any.
        0.. => error_code: ErrorCode;
        /// Details of the error.
        0.. => error_message: Option<Cow<'a, str>>;
    }
}
