//! SyncGroup (14): distributes the group leader's assignments to the members.

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The group ID.
        0.. => group_id: &'a str;
        /// The generation of the group.
        0.. => generation_id: i32;
        /// The member ID.
        0.. => member_id: &'a str;
        /// The instance ID of a static member (KIP-345), or null for a dynamic member.
        3.. => group_instance_id: Option<&'a str>;
        /// The protocol type, which is `consumer` for consumers.
        5.. => protocol_type: Option<&'a str>;
        /// The protocol that the group agreed on.
        5.. => protocol_name: Option<&'a str>;
        /// The assignments.
        0.. => assignments: Vec<Assignment<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::SyncGroup;
}

message! {
    /// The leader's assignment for one member.
    pub struct Assignment<'a> {
        /// The member ID.
        0.. => member_id: &'a str;
        /// The member's assignment.
        0.. => assignment: &'a [u8];
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The protocol type, which is `consumer` for consumers.
        5.. => protocol_type: Option<Cow<'a, str>>;
        /// The protocol that the group agreed on.
        5.. => protocol_name: Option<Cow<'a, str>>;
        /// The member's assignment.
        0.. => assignment: Cow<'a, [u8]>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::SyncGroup;
}
