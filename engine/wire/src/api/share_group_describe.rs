//! ShareGroupDescribe (77): returns the state and members of share groups.

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The groups to describe.
        0.. => group_ids: Vec<&'a str>;
        /// Whether to return the caller's permissions.
        0.. => include_authorized_operations: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ShareGroupDescribe;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// One entry per group.
        0.. => groups: Vec<DescribedGroup<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::ShareGroupDescribe;
}

message! {
    /// A group.
    pub struct DescribedGroup<'a> {
        /// The error, if any.
        0.. => error_code: ErrorCode;
        /// Details of the error.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The group ID.
        0.. => group_id: Cow<'a, str>;
        /// The name of the group's state.
        0.. => group_state: Cow<'a, str>;
        /// The group epoch.
        0.. => group_epoch: i32;
        /// The group epoch that the target assignment was computed for.
        0.. => assignment_epoch: i32;
        /// The assignor.
        0.. => assignor_name: Cow<'a, str>;
        /// The members.
        0.. => members: Vec<Member<'a>>;
        /// The caller's permissions as a bit set; `i32::MIN` unless requested.
        0.. => authorized_operations: i32 = i32::MIN;
    }
}

message! {
    /// A group member.
    pub struct Member<'a> {
        /// The member ID, which the client generates.
        0.. => member_id: Cow<'a, str>;
        /// The member's rack.
        0.. => rack_id: Option<Cow<'a, str>>;
        /// The member epoch.
        0.. => member_epoch: i32;
        /// The client ID.
        0.. => client_id: Cow<'a, str>;
        /// The client's address.
        0.. => client_host: Cow<'a, str>;
        /// The subscription.
        0.. => subscribed_topic_names: Vec<Cow<'a, str>>;
        /// The current assignment.
        0.. => assignment: Assignment<'a>;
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
