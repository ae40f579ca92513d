//! DescribeLogDirs (35): lists the log directories and their replicas (KIP-113, KIP-827, KIP-1066).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The topics.
        1.. => topics: Option<Vec<Topic<'a>>> = Some(Vec::new());
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DescribeLogDirs;
}

message! {
    /// A topic.
    pub struct Topic<'a> {
        /// The topic name.
        1.. => topic: &'a str;
        /// The partitions.
        1.. => partitions: Vec<i32>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        3.. => error_code: ErrorCode;
        /// The result for each log directory.
        1.. => results: Vec<LogDir<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DescribeLogDirs;
}

message! {
    /// A log directory.
    pub struct LogDir<'a> {
        /// The error code, or 0 if there was no error.
        1.. => error_code: ErrorCode;
        /// Path of the directory.
        1.. => log_dir: Cow<'a, str>;
        /// The topics.
        1.. => topics: Vec<DirTopic<'a>>;
        /// The size of the directory's volume in bytes, or -1 if unknown.
        4.. => total_bytes: i64 = -1;
        /// The free space of the directory's volume in bytes, or -1 if unknown.
        4.. => usable_bytes: i64 = -1;
        /// Whether the directory is cordoned, so that it receives no new partitions (KIP-1066).
        5.. => is_cordoned: bool;
    }
}

message! {
    /// A topic in a directory.
    pub struct DirTopic<'a> {
        /// The topic name.
        1.. => name: Cow<'a, str>;
        /// The partitions.
        1.. => partitions: Vec<DirPartition>;
    }
}

message! {
    /// A partition in a directory.
    pub struct DirPartition {
        /// The partition index.
        1.. => partition_index: i32;
        /// The total size of the replica's segments, in bytes.
        1.. => partition_size: i64;
        /// The number of offsets by which this log lags behind the end of the partition.
        1.. => offset_lag: i64;
        /// Whether this is a future replica, which will replace the one in another directory.
        1.. => is_future_key: bool;
    }
}
