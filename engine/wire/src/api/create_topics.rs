//! CreateTopics (19).

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// Topics to create.
    pub struct Request<'a> {
        /// The topics.
        0.. => topics: Vec<Topic<'a>>;
        /// The request timeout, in ms.
        0.. => timeout_ms: i32 = 60_000;
        /// Whether to only validate the request, without applying it.
        1.. => validate_only: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::CreateTopics;
}

message! {
    /// A topic to create.
    pub struct Topic<'a> {
        /// The topic name.
        0.. => name: &'a str;
        /// The number of partitions, or -1 if `assignments` is given. From version 4, -1 also selects the broker's
        /// default.
        0.. => num_partitions: i32;
        /// The replication factor, or -1 if `assignments` is given. From version 4, -1 also selects the broker's
        /// default.
        0.. => replication_factor: i16;
        /// The manual replica assignments, or empty for automatic placement.
        0.. => assignments: Vec<ReplicaAssignment>;
        /// The topic's settings.
        0.. => configs: Vec<TopicConfig<'a>>;
    }
}

message! {
    /// The manual replica assignment of a partition.
    pub struct ReplicaAssignment {
        /// The partition.
        0.. => partition_index: i32;
        /// The broker IDs, starting with the preferred leader.
        0.., with attributes => broker_ids: Vec<i32>;
    }
}

message! {
    /// A config override of the new topic.
    pub struct TopicConfig<'a> {
        /// The setting name.
        0.. => name: &'a str;
        /// The setting's value.
        0.. => value: Option<&'a str>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        2.. => throttle_time_ms: i32;
        /// One result for each topic of the request.
        0.. => topics: Vec<TopicResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::CreateTopics;
}

message! {
    /// The result for one topic.
    pub struct TopicResult<'a> {
        /// The topic name.
        0.. => name: Cow<'a, str>;
        /// The topic ID.
        7.. => topic_id: Uuid;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        1.. => error_message: Option<Cow<'a, str>>;
        /// The number of partitions, or -1 on error.
        5.. => num_partitions: i32 = -1;
        /// The replication factor, or -1 on error.
        5.. => replication_factor: i16 = -1;
        /// The topic's effective configs, or null if the client may not describe them.
        5.. => configs: Option<Vec<TopicConfigResult<'a>>> = Some(Vec::new());
    }
    tags {
        /// The error that explains why `configs` is null.
        0, 5.. => topic_config_error_code: ErrorCode;
    }
}

message! {
    /// An effective config of the new topic.
    pub struct TopicConfigResult<'a> {
        /// The setting name.
        5.. => name: Cow<'a, str>;
        /// The setting's value.
        5.. => value: Option<Cow<'a, str>>;
        /// Whether the config is read-only.
        5.. => read_only: bool;
        /// The config source, as in DescribeConfigs.
        5.. => config_source: i8 = -1;
        /// Whether the value is sensitive and therefore withheld.
        5.. => is_sensitive: bool;
    }
}
