//! AddPartitionsToTxn (24): adds partitions to a producer's transaction. From version 4, brokers send it for several
//! transactions at once (KIP-890).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The transactions.
        4.. => transactions: Vec<Transaction<'a>>;
        /// The transactional id.
        0..=3 => v3_and_below_transactional_id: &'a str;
        /// The producer ID.
        0..=3 => v3_and_below_producer_id: i64;
        /// The producer epoch.
        0..=3 => v3_and_below_producer_epoch: i16;
        /// The partitions.
        0..=3 => v3_and_below_topics: Vec<Topic<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::AddPartitionsToTxn;
}

message! {
    /// A transaction.
    pub struct Transaction<'a> {
        /// The transactional ID.
        4.. => transactional_id: &'a str;
        /// The producer ID.
        4.. => producer_id: i64;
        /// The producer epoch.
        4.. => producer_epoch: i16;
        /// Whether to only verify that the partitions are in the transaction, without adding them.
        4.. => verify_only: bool;
        /// The partitions.
        4.. => topics: Vec<Topic<'a>>;
    }
}

message! {
    /// Partitions of a topic.
    pub struct Topic<'a> {
        /// The topic name.
        0.. => name: &'a str;
        /// The partitions.
        0.. => partitions: Vec<i32>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The top-level error code, or 0 if there was no error.
        4.. => error_code: ErrorCode;
        /// The result for each transaction.
        4.. => results_by_transaction: Vec<TransactionResult<'a>>;
        /// The result for each topic of the single transaction.
        0..=3 => results_by_topic_v3_and_below: Vec<TopicResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::AddPartitionsToTxn;
}

message! {
    /// The results for one transaction.
    pub struct TransactionResult<'a> {
        /// The transactional ID.
        4.. => transactional_id: Cow<'a, str>;
        /// The topics.
        4.. => topic_results: Vec<TopicResult<'a>>;
    }
}

message! {
    /// The results for one topic.
    pub struct TopicResult<'a> {
        /// The topic name.
        0.. => name: Cow<'a, str>;
        /// The partitions.
        0.. => results_by_partition: Vec<PartitionResult>;
    }
}

message! {
    /// The result for one partition.
    pub struct PartitionResult {
        /// The partition index.
        0.. => partition_index: i32;
        /// The error code, or 0 if there was no error.
        0.. => partition_error_code: ErrorCode;
    }
}
