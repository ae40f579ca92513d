//! DescribeProducers (61): lists the active producers of partitions (KIP-664).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The topics.
        0.. => topics: Vec<Topic<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DescribeProducers;
}

message! {
    /// A topic.
    pub struct Topic<'a> {
        /// The topic name.
        0.. => name: &'a str;
        /// The partition indexes.
        0.. => partition_indexes: Vec<i32>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The topics.
        0.. => topics: Vec<TopicResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DescribeProducers;
}

message! {
    /// Producers of a topic.
    pub struct TopicResult<'a> {
        /// The topic name.
        0.. => name: Cow<'a, str>;
        /// The partitions.
        0.. => partitions: Vec<PartitionResult<'a>>;
    }
}

message! {
    /// Producers of a partition.
    pub struct PartitionResult<'a> {
        /// The partition index.
        0.. => partition_index: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The producers.
        0.. => active_producers: Vec<ProducerState>;
    }
}

message! {
    /// The state of one producer in a partition.
    pub struct ProducerState {
        /// The producer ID.
        0.. => producer_id: i64;
        /// The producer epoch.
        0.. => producer_epoch: i32;
        /// The producer's last sequence number, or -1 if there is none.
        0.. => last_sequence: i32 = -1;
        /// The timestamp of the producer's last write in ms, or -1 if unknown.
        0.. => last_timestamp: i64 = -1;
        /// The epoch of the producer's transaction coordinator, or -1 if unknown.
        0.. => coordinator_epoch: i32;
        /// The first offset of the producer's open transaction, or -1 if there is none.
        0.. => current_txn_start_offset: i64 = -1;
    }
}
