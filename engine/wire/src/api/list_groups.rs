//! ListGroups (16): lists the groups that this broker coordinates.

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The group states to list, or empty for all.
        4.. => states_filter: Vec<&'a str>;
        /// The group types to list, or empty for all.
        5.. => types_filter: Vec<&'a str>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ListGroups;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The groups.
        0.. => groups: Vec<ListedGroup<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::ListGroups;
}

message! {
    /// A group.
    pub struct ListedGroup<'a> {
        /// The group ID.
        0.. => group_id: Cow<'a, str>;
        /// The protocol type, which is `consumer` for consumers.
        0.. => protocol_type: Cow<'a, str>;
        /// The group state, such as `Stable`.
        4.. => group_state: Cow<'a, str>;
        /// The group type, such as `classic` or `consumer`.
        5.. => group_type: Cow<'a, str>;
    }
}
