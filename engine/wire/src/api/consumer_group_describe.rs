//! ConsumerGroupDescribe (69): describes groups that use the consumer protocol of KIP-848.

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The groups.
        0.. => group_ids: Vec<&'a str>;
        /// Whether to include the client's authorized operations.
        0.. => include_authorized_operations: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ConsumerGroupDescribe;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The groups.
        0.. => groups: Vec<DescribedGroup<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::ConsumerGroupDescribe;
}

message! {
    /// A group.
    pub struct DescribedGroup<'a> {
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The group ID.
        0.. => group_id: Cow<'a, str>;
        /// The group state, such as `Stable`.
        0.. => group_state: Cow<'a, str>;
        /// The group epoch, which increases with each change of members or subscriptions.
        0.. => group_epoch: i32;
        /// The group epoch for which the target assignment was computed.
        0.. => assignment_epoch: i32;
        /// The assignor in use.
        0.. => assignor_name: Cow<'a, str>;
        /// The members.
        0.. => members: Vec<Member<'a>>;
        /// A bit field of the client's authorized operations, or `i32::MIN` if not requested.
        0.. => authorized_operations: i32 = i32::MIN;
    }
}

message! {
    /// A member.
    pub struct Member<'a> {
        /// The member ID.
        0.. => member_id: Cow<'a, str>;
        /// The instance ID of a static member, or null for a dynamic member.
        0.. => instance_id: Option<Cow<'a, str>>;
        /// The member's rack, or null if unknown.
        0.. => rack_id: Option<Cow<'a, str>>;
        /// The member's current epoch.
        0.. => member_epoch: i32;
        /// Client id of the member.
        0.. => client_id: Cow<'a, str>;
        /// Address of the member.
        0.. => client_host: Cow<'a, str>;
        /// The subscribed topic names.
        0.. => subscribed_topic_names: Vec<Cow<'a, str>>;
        /// The subscribed topic regex (RE2), if any.
        0.. => subscribed_topic_regex: Option<Cow<'a, str>>;
        /// The member's current assignment.
        0.. => assignment: Assignment<'a>;
        /// The member's target assignment.
        0.. => target_assignment: Assignment<'a>;
        /// The member's protocol: 0 for classic, 1 for consumer (KIP-848), or -1 if unknown.
        1.. => member_type: i8 = -1;
    }
}

message! {
    /// A member's assignment.
    pub struct Assignment<'a> {
        /// The partitions that the member should own, by topic.
        0.. => topic_partitions: Vec<TopicPartitions<'a>>;
    }
}

message! {
    /// Partitions of a topic.
    pub struct TopicPartitions<'a> {
        /// The topic ID.
        0.. => topic_id: Uuid;
        /// The topic name.
        0.. => topic_name: Cow<'a, str>;
        /// The partitions.
        0.. => partitions: Vec<i32>;
    }
}
