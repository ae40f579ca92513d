//! JoinGroup (11): a member joins a consumer group (KIP-394, 345, 814).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The group ID.
        0.. => group_id: &'a str;
        /// The time without heartbeats after which the member is removed, in ms.
        0.. => session_timeout_ms: i32;
        /// The time that the member may take to rejoin or revoke partitions in ms, or -1 if unspecified.
        1.. => rebalance_timeout_ms: i32 = -1;
        /// The member ID, or empty if none is assigned yet.
        0.. => member_id: &'a str;
        /// The instance ID of a static member (KIP-345), or null for a dynamic member.
        5.. => group_instance_id: Option<&'a str>;
        /// The protocol type, which is `consumer` for consumers.
        0.. => protocol_type: &'a str;
        /// The protocols that the member supports, in order of preference.
        0.. => protocols: Vec<Protocol<'a>>;
        /// The reason for joining (KIP-800).
        8.. => reason: Option<Cow<'a, str>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::JoinGroup;
}

message! {
    /// A protocol that the member supports.
    pub struct Protocol<'a> {
        /// The protocol name.
        0.. => name: &'a str;
        /// The member's opaque protocol metadata.
        0.. => metadata: &'a [u8];
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        2.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The generation of the group.
        0.. => generation_id: i32 = -1;
        /// The protocol type, which is `consumer` for consumers.
        7.. => protocol_type: Option<Cow<'a, str>>;
        /// The protocol that the group agreed on.
        0.., null 7.. => protocol_name: Option<Cow<'a, str>> = Some(Cow::Borrowed(""));
        /// The member ID of the group leader, which computes the assignment.
        0.. => leader: Cow<'a, str>;
        /// Whether the leader should skip the assignment, because the current one remains valid (KIP-814).
        9.. => skip_assignment: bool;
        /// The member ID that the coordinator assigned.
        0.. => member_id: Cow<'a, str>;
        /// The members.
        0.. => members: Vec<Member<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::JoinGroup;
}

message! {
    /// A group member. Only the leader receives the member list.
    pub struct Member<'a> {
        /// The member ID.
        0.. => member_id: Cow<'a, str>;
        /// The instance ID of a static member (KIP-345), or null for a dynamic member.
        5.. => group_instance_id: Option<Cow<'a, str>>;
        /// The member's opaque protocol metadata.
        0.. => metadata: Cow<'a, [u8]>;
    }
}
