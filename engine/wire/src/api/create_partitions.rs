//! CreatePartitions (37): adds partitions to topics (KIP-195).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The topics.
        0.. => topics: Vec<Topic<'a>>;
        /// The request timeout, in ms.
        0.. => timeout_ms: i32;
        /// Whether to only validate the request, without applying it.
        0.. => validate_only: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::CreatePartitions;
}

message! {
    /// A topic to add partitions to.
    pub struct Topic<'a> {
        /// The topic name.
        0.. => name: &'a str;
        /// The new total number of partitions.
        0.. => count: i32;
        /// The replica assignments of the new partitions.
        0.. => assignments: Option<Vec<Assignment>> = Some(Vec::new());
    }
}

message! {
    /// The manual replica assignment of a new partition.
    pub struct Assignment {
        /// The broker IDs, starting with the preferred leader.
        0.., with attributes => broker_ids: Vec<i32>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The result for each item in the request.
        0.. => results: Vec<TopicResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::CreatePartitions;
}

message! {
    /// The result for one topic.
    pub struct TopicResult<'a> {
        /// The topic name.
        0.. => name: Cow<'a, str>;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
    }
}
