//! DeleteGroups (42): deletes empty groups (KIP-229).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The groups.
        0.. => groups_names: Vec<&'a str>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DeleteGroups;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The result for each item in the request.
        0.. => results: Vec<GroupResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DeleteGroups;
}

message! {
    /// The result for one group.
    pub struct GroupResult<'a> {
        /// The group ID.
        0.. => group_id: Cow<'a, str>;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any (KIP-1331).
        3.. => error_message: Option<Cow<'a, str>>;
    }
}
