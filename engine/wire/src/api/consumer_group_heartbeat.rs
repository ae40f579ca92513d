//! ConsumerGroupHeartbeat (68): handles joining, leaving and assignment in the consumer protocol of KIP-848.

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The group ID.
        0.. => group_id: &'a str;
        /// The member ID, or empty if none is assigned yet.
        0.. => member_id: &'a str;
        /// The member epoch: 0 to join, -1 to leave, or -2 for a static member that leaves temporarily.
        0.. => member_epoch: i32;
        /// The instance ID of a static member, or null if the member is dynamic or the ID is unchanged.
        0.. => instance_id: Option<&'a str>;
        /// The member's rack, or null if unknown or unchanged.
        0.. => rack_id: Option<&'a str>;
        /// The time that the member may take to rejoin or revoke partitions in ms, or -1 if unspecified.
        0.. => rebalance_timeout_ms: i32 = -1;
        /// The subscribed topic names.
        0.. => subscribed_topic_names: Option<Vec<&'a str>>;
        /// The subscribed topic regex (RE2), or null if unchanged.
        1.. => subscribed_topic_regex: Option<&'a str>;
        /// The preferred server-side assignor, or null to use the group's.
        0.. => server_assignor: Option<&'a str>;
        /// The partitions that the member owns, by topic.
        0.. => topic_partitions: Option<Vec<TopicPartitions>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ConsumerGroupHeartbeat;
}

message! {
    /// Partitions of a topic.
    pub struct TopicPartitions {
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
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The member ID.
        0.. => member_id: Option<Cow<'a, str>>;
        /// The member's new epoch.
        0.. => member_epoch: i32;
        /// The heartbeat interval, in ms.
        0.. => heartbeat_interval_ms: i32;
        /// The member's assignment.
        0.. => assignment: Option<Assignment>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::ConsumerGroupHeartbeat;
}

message! {
    /// A member's assignment.
    pub struct Assignment {
        /// The partitions that the member should own, by topic.
        0.. => topic_partitions: Vec<TopicPartitions>;
    }
}

nullable!(Assignment);
