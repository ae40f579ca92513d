//! DeleteTopics (20).

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// Topics to delete.
    pub struct Request<'a> {
        /// The topics, by name or by id.
        6.. => topics: Vec<Topic<'a>>;
        /// The names of the topics.
        0..=5 => topic_names: Vec<&'a str>;
        /// The request timeout, in ms.
        0.. => timeout_ms: i32;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DeleteTopics;
}

message! {
    /// A topic to delete.
    pub struct Topic<'a> {
        /// The topic name, or null if the topic is identified by ID.
        6.. => name: Option<&'a str>;
        /// The topic ID, or zero if the topic is identified by name.
        6.. => topic_id: Uuid;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// One result for each topic of the request.
        0.. => responses: Vec<TopicResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DeleteTopics;
}

message! {
    /// The result for one topic.
    pub struct TopicResult<'a> {
        /// The topic name, or null if the requested topic ID is unknown.
        0.., null 6.. => name: Option<Cow<'a, str>> = Some(Cow::Borrowed(""));
        /// The topic ID.
        6.. => topic_id: Uuid;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        5.. => error_message: Option<Cow<'a, str>>;
    }
}
