//! Produce (0): the hot path for producers. Neither direction allocates: a decoded request is a view of its frame,
//! and the response is streamed through [`ResponseWriter`].
//!
//! ```
//! use wire::{produce, List, Message, Reader, Records, Writer};
//!
//! // A client encodes a request for an existing batch without copying the batch.
//! let batch = [7u8; 100];
//! let partitions = [produce::PartitionData { index: 3, records: Records::Splice { bytes: batch.len() } }];
//! let topics = [produce::TopicData { name: "orders", partition_data: List::of(&partitions), ..Default::default() }];
//! let request = produce::Request { acks: -1, timeout_ms: 1000, topic_data: List::of(&topics), ..Default::default() };
//! let mut w = Writer::new();
//! request.encode(9, &mut w);
//! assert_eq!(w.splices()[0].bytes, 100);
//!
//! // The broker locates the batch in the received frame.
//! let mut frame = w.head()[..w.splices()[0].at].to_vec();
//! frame.extend_from_slice(&batch);
//! frame.extend_from_slice(&w.head()[w.splices()[0].at..]);
//! let request = produce::Request::decode(9, &mut Reader::new(&frame)).unwrap();
//! let partition = request.topic_data.iter().next().unwrap().partition_data.iter().next().unwrap();
//! assert_eq!(&frame[partition.records.range().unwrap()], &batch);
//! ```

use std::borrow::Cow;

use uuid::Uuid;

use super::topics::Topics;
use super::{LeaderIdAndEpoch, NodeEndpoint};
use crate::codec::{Field, List, Records, Shape, Writer};
use crate::{ApiKey, ErrorCode, Message};

message! {
    /// Record batches to append.
    pub struct Request<'a> {
        /// Transactional id, if the producer has one.
        3.. => transactional_id: Option<&'a str>;
        /// The required acknowledgements: -1 for all in-sync replicas, 1 for the leader, or 0 for no response.
        0.. => acks: i16;
        /// How long the client waits for the replicas, in ms.
        0.. => timeout_ms: i32;
        /// The topics.
        0.. => topic_data: List<'a, TopicData<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::Produce;
}

message! {
    /// Batches for a topic.
    pub struct TopicData<'a> {
        /// The topic name.
        0..=12 => name: &'a str;
        /// The topic ID.
        13.. => topic_id: Uuid;
        /// The partitions.
        0.. => partition_data: List<'a, PartitionData<'a>>;
    }
}

message! {
    /// Batches for a partition.
    pub struct PartitionData<'a> {
        /// The partition index.
        0.. => index: i32;
        /// One record batch.
        0.. => records: Records<'a>;
    }
}

message! {
    /// The response. When decoded, it is a view of the frame.
    pub struct Response<'a> {
        /// The topics, in the order of the request.
        0.. => responses: List<'a, TopicResponse<'a>>;
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
    }
    tags {
        /// The addresses of the leaders named in the partitions' `current_leader` fields.
        0, 10.. => node_endpoints: Vec<NodeEndpoint<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::Produce;
}

message! {
    /// The results for one topic.
    pub struct TopicResponse<'a> {
        /// The topic name.
        0..=12 => name: Cow<'a, str>;
        /// The topic ID.
        13.. => topic_id: Uuid;
        /// The partitions.
        0.. => partition_responses: List<'a, PartitionResponse<'a>>;
    }
}

message! {
    /// The result for one partition.
    pub struct PartitionResponse<'a> {
        /// The partition index.
        0.. => index: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// Offset of the first record, -1 on error.
        0.. => base_offset: i64;
        /// The broker's timestamp if the topic uses `LogAppendTime`, otherwise -1.
        2.. => log_append_time_ms: i64 = -1;
        /// The log start offset, or -1 on error.
        5.. => log_start_offset: i64 = -1;
        /// The records that caused the batch to be rejected.
        8.. => record_errors: Vec<BatchIndexAndErrorMessage<'a>>;
        /// The error message, if any.
        8.. => error_message: Option<Cow<'a, str>>;
    }
    tags {
        /// The current leader, set with NOT_LEADER_OR_FOLLOWER.
        0, 10.. => current_leader: LeaderIdAndEpoch;
    }
}

message! {
    /// A record that was rejected.
    pub struct BatchIndexAndErrorMessage<'a> {
        /// The record's index in the batch.
        8.. => batch_index: i32;
        /// Why the record was rejected.
        8.. => batch_index_error_message: Option<Cow<'a, str>>;
    }
}

/// Streams a response body. Write each topic in request order, followed by its partitions, then call
/// [`finish`](Self::finish).
///
/// # Panics
/// Any method panics if the number of topics or partitions differs from the declared count.
#[derive(Debug)]
#[must_use = "the response ends with `finish`"]
pub struct ResponseWriter<'w> {
    w: &'w mut Writer,
    shape: Shape,
    nesting: Topics,
}

impl<'w> ResponseWriter<'w> {
    /// Starts a response body with `topics` topics. `version` must be supported.
    pub fn new(version: i16, topics: usize, w: &'w mut Writer) -> Self {
        let shape = ApiKey::Produce.shape(version).expect("the API version is supported");
        let nesting = Topics::begin(topics, shape, w);
        Self { w, shape, nesting }
    }

    /// Starts a topic. It is identified by name below version 13, and by ID from version 13.
    pub fn topic(&mut self, name: &str, topic_id: Uuid, partitions: usize) {
        if self.shape.version >= 13 {
            self.w.uuid(topic_id);
        } else {
            self.w.string(Some(name), self.shape);
        }
        self.nesting.topic(partitions, self.w);
    }

    /// Returns the buffer position of the next partition, so that its result can be filled in later. The layout is
    /// index (i32), error code (i16), base offset (i64), append time (i64, from version 2) and log start offset (i64,
    /// from version 5).
    pub fn position(&self) -> usize {
        self.w.head().len()
    }

    /// Writes the result of a partition.
    #[inline]
    pub fn partition(&mut self, partition: &PartitionResponse<'_>) {
        partition.write(self.w, self.shape);
        self.nesting.partition(self.w);
    }

    /// Ends the body.
    pub fn finish(self, end: &ResponseEnd<'_>) {
        self.nesting.end();
        end.write(self.w, self.shape);
    }
}

message! {
    /// The response fields that follow the topics.
    pub struct ResponseEnd<'a> {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
    }
    tags {
        /// The addresses of the leaders named in the partitions' `current_leader` fields.
        0, 10.. => node_endpoints: Vec<NodeEndpoint<'a>>;
    }
}
