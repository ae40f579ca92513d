//! DeleteShareGroupOffsets (92): deletes an empty share group's state for whole topics.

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
    const KEY: ApiKey = ApiKey::DeleteShareGroupOffsets;
}

message! {
    /// A requested topic.
    pub struct RequestTopic<'a> {
        /// The topic name.
        0.. => topic_name: &'a str;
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
    const KEY: ApiKey = ApiKey::DeleteShareGroupOffsets;
}

message! {
    /// The results for a topic.
    pub struct ResponseTopic<'a> {
        /// The topic name.
        0.. => topic_name: Cow<'a, str>;
        /// The topic ID.
        0.. => topic_id: Uuid;
        /// The error, if any.
        0.. => error_code: ErrorCode;
        /// Details of the error.
        0.. => error_message: Option<Cow<'a, str>>;
    }
}
