//! ShareAcknowledge (79): acknowledges records without fetching.

use std::borrow::Cow;

use uuid::Uuid;

pub use super::share_fetch::AcknowledgementBatch;
use crate::{ApiKey, ErrorCode, LeaderIdAndEpoch, Message, NodeEndpoint};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The group ID.
        0.. => group_id: Option<&'a str>;
        /// The member ID, which the client generates.
        0.. => member_id: Option<&'a str>;
        /// 0 opens a session (ShareFetch only), -1 closes it, and other requests count up.
        0.. => share_session_epoch: i32;
        /// Whether the acknowledgements include a lock renewal.
        2.. => is_renew_ack: bool;
        /// One entry per topic.
        0.. => topics: Vec<AcknowledgeTopic>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ShareAcknowledge;
}

message! {
    /// The acknowledgements for a topic.
    pub struct AcknowledgeTopic {
        /// The topic ID.
        0.. => topic_id: Uuid;
        /// The partitions.
        0.. => partitions: Vec<AcknowledgePartition>;
    }
}

message! {
    /// A partition and its acknowledgements.
    pub struct AcknowledgePartition {
        /// The partition number.
        0.. => partition_index: i32;
        /// Acknowledged ranges, ascending and disjoint.
        0.. => acknowledgement_batches: Vec<AcknowledgementBatch>;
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
        /// The lock duration.
        2.. => acquisition_lock_timeout_ms: i32;
        /// One result per topic.
        0.. => responses: Vec<TopicResponse<'a>>;
        /// The addresses of the leaders named in `current_leader`.
        0.. => node_endpoints: Vec<NodeEndpoint<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::ShareAcknowledge;
}

message! {
    /// The results for a topic.
    pub struct TopicResponse<'a> {
        /// The topic ID.
        0.. => topic_id: Uuid;
        /// The partitions.
        0.. => partitions: Vec<PartitionData<'a>>;
    }
}

message! {
    /// The result for a partition.
    pub struct PartitionData<'a> {
        /// The partition number.
        0.. => partition_index: i32;
        /// The error, if any.
        0.. => error_code: ErrorCode;
        /// Details of the error.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The new leader, if leadership has moved.
        0.. => current_leader: LeaderIdAndEpoch;
    }
}
