//! WriteTxnMarkers (27): writes commit or abort markers to partitions. Coordinators send it to brokers, and
//! administrators use it to abort hanging transactions (KIP-664).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The transaction markers to write.
        1.. => markers: Vec<Marker<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::WriteTxnMarkers;
}

message! {
    /// The marker for one producer's transaction.
    pub struct Marker<'a> {
        /// The producer ID.
        1.. => producer_id: i64;
        /// The producer epoch.
        1.. => producer_epoch: i16;
        /// True for a commit marker, false for an abort marker.
        1.. => transaction_result: bool;
        /// The partitions to write the marker to, by topic.
        1.. => topics: Vec<Topic<'a>>;
        /// The epoch of the transaction coordinator.
        1.. => coordinator_epoch: i32;
        /// The transaction version. With version 2, ending a transaction bumps the producer epoch, and the marker
        /// carries the new epoch (KIP-1228).
        2.. => transaction_version: i8;
    }
}

message! {
    /// Partitions of a topic.
    pub struct Topic<'a> {
        /// The topic name.
        1.. => name: &'a str;
        /// The partitions.
        1.. => partition_indexes: Vec<i32>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// The result for each marker.
        1.. => markers: Vec<MarkerResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::WriteTxnMarkers;
}

message! {
    /// The result for one marker.
    pub struct MarkerResult<'a> {
        /// The producer ID.
        1.. => producer_id: i64;
        /// The topics.
        1.. => topics: Vec<TopicResult<'a>>;
    }
}

message! {
    /// The results for one topic.
    pub struct TopicResult<'a> {
        /// The topic name.
        1.. => name: Cow<'a, str>;
        /// The partitions.
        1.. => partitions: Vec<PartitionResult>;
    }
}

message! {
    /// The result for one partition.
    pub struct PartitionResult {
        /// The partition index.
        1.. => partition_index: i32;
        /// The error code, or 0 if there was no error.
        1.. => error_code: ErrorCode;
    }
}
