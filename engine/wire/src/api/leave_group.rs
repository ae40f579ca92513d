//! LeaveGroup (13): removes members from a classic group.

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The group ID.
        0.. => group_id: &'a str;
        /// The member ID.
        0..=2 => member_id: &'a str;
        /// The members.
        3.. => members: Vec<Member<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::LeaveGroup;
}

message! {
    /// A member that leaves.
    pub struct Member<'a> {
        /// The member ID, or empty if none is assigned yet.
        3.. => member_id: &'a str;
        /// The instance ID of a static member (KIP-345), or null for a dynamic member.
        3.. => group_instance_id: Option<&'a str>;
        /// The reason for leaving (KIP-800).
        5.. => reason: Option<Cow<'a, str>>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The members.
        3.. => members: Vec<MemberResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::LeaveGroup;
}

message! {
    /// The result for one member.
    pub struct MemberResult<'a> {
        /// The member ID, or empty if none is assigned yet.
        3.. => member_id: Cow<'a, str>;
        /// The instance ID of a static member (KIP-345), or null for a dynamic member.
        3.. => group_instance_id: Option<Cow<'a, str>> = Some(Cow::Borrowed(""));
        /// The error code, or 0 if there was no error.
        3.. => error_code: ErrorCode;
    }
}
