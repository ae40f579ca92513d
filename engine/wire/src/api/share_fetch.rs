//! ShareFetch (78): acknowledges records and acquires more for a share group member.

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, LeaderIdAndEpoch, Message, NodeEndpoint, Records};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The group ID.
        0.. => group_id: Option<&'a str>;
        /// The member ID, which the client generates.
        0.. => member_id: Option<&'a str>;
        /// 0 opens a session (ShareFetch only), -1 closes it, and other requests count up.
        0.. => share_session_epoch: i32;
        /// The longest wait for records.
        0.. => max_wait_ms: i32;
        /// The response size that ends the wait.
        0.. => min_bytes: i32;
        /// The response size limit.
        0.. => max_bytes: i32 = i32::MAX;
        /// The number of records to acquire; see `share_acquire_mode`.
        1.. => max_records: i32;
        /// The preferred length of an acquired range.
        1.. => batch_size: i32;
        /// 0 rounds `max_records` up to a batch boundary; 1 never exceeds it.
        2.. => share_acquire_mode: i8;
        /// Whether the acknowledgements include a lock renewal.
        2.. => is_renew_ack: bool;
        /// One entry per topic.
        0.. => topics: Vec<FetchTopic>;
        /// Partitions to remove from the session.
        0.. => forgotten_topics_data: Vec<ForgottenTopic>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ShareFetch;
}

message! {
    /// Partitions of a topic to add to the session or to acknowledge.
    pub struct FetchTopic {
        /// The topic ID.
        0.. => topic_id: Uuid;
        /// The partitions.
        0.. => partitions: Vec<FetchPartition>;
    }
}

message! {
    /// A partition and its acknowledgements.
    pub struct FetchPartition {
        /// The partition number.
        0.. => partition_index: i32;
        /// Acknowledged ranges, ascending and disjoint.
        0.. => acknowledgement_batches: Vec<AcknowledgementBatch>;
    }
}

message! {
    /// The acknowledgement of an offset range.
    pub struct AcknowledgementBatch {
        /// The first offset.
        0.. => first_offset: i64;
        /// The last offset, inclusive.
        0.. => last_offset: i64;
        /// One type for the range, or one per offset: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
        0.. => acknowledge_types: Vec<i8>;
    }
}

message! {
    /// Partitions of a topic that leave the session.
    pub struct ForgottenTopic {
        /// The topic ID.
        0.. => topic_id: Uuid;
        /// The partitions.
        0.. => partitions: Vec<i32>;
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
        1.. => acquisition_lock_timeout_ms: i32;
        /// One result per topic.
        0.. => responses: Vec<TopicResponse<'a>>;
        /// The addresses of the leaders named in `current_leader`.
        0.. => node_endpoints: Vec<NodeEndpoint<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::ShareFetch;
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
        /// The result of this partition's acknowledgements.
        0.. => acknowledge_error_code: ErrorCode;
        /// Details of the acknowledgement error.
        0.. => acknowledge_error_message: Option<Cow<'a, str>>;
        /// The new leader, if leadership has moved.
        0.. => current_leader: LeaderIdAndEpoch;
        /// Whole batches, which may include records that were not acquired; never null.
        0.. => records: Records<'a>;
        /// The ranges now locked for the member, ascending.
        0.. => acquired_records: Vec<AcquiredRecords>;
    }
}

message! {
    /// An offset range with one delivery count.
    pub struct AcquiredRecords {
        /// The first offset.
        0.. => first_offset: i64;
        /// The last offset, inclusive.
        0.. => last_offset: i64;
        /// The number of deliveries, including this one.
        0.. => delivery_count: i16;
    }
}
