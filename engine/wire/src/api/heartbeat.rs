//! Heartbeat (12): keeps a member of a classic group alive.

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
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::Heartbeat;
}

message! {
    /// The response.
    pub struct Response {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
    }
}

impl<'a> Message<'a> for Response {
    const KEY: ApiKey = ApiKey::Heartbeat;
}
