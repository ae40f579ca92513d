//! ElectLeaders (43): elects leaders of partitions (KIP-460).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The election type: 0 for preferred, 1 for unclean.
        1.. => election_type: i8;
        /// Partitions by topic.
        0.. => topic_partitions: Option<Vec<Topic<'a>>> = Some(Vec::new());
        /// The request timeout, in ms.
        0.. => timeout_ms: i32 = 60_000;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ElectLeaders;
}

message! {
    /// A topic.
    pub struct Topic<'a> {
        /// The topic name.
        0.. => topic: &'a str;
        /// The partitions.
        0.. => partitions: Vec<i32>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        1.. => error_code: ErrorCode;
        /// The results for each topic.
        0.. => replica_election_results: Vec<TopicResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::ElectLeaders;
}

message! {
    /// The result for one topic.
    pub struct TopicResult<'a> {
        /// The topic name.
        0.. => topic: Cow<'a, str>;
        /// One result for each partition.
        0.. => partition_result: Vec<PartitionResult<'a>>;
    }
}

message! {
    /// The result for one partition.
    pub struct PartitionResult<'a> {
        /// The partition index.
        0.. => partition_id: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
    }
}
