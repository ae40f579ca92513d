//! FindCoordinator (10): locates the coordinator of a group or transactional ID.

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

/// Key type of a consumer group.
pub const KEY_GROUP: i8 = 0;
/// Key type of a transactional id.
pub const KEY_TRANSACTION: i8 = 1;
/// Key type of a share group (version 6 on).
pub const KEY_SHARE: i8 = 2;

message! {
    /// The request.
    pub struct Request<'a> {
        /// The coordinator key, such as a group ID or transactional ID.
        0..=3 => key: &'a str;
        /// One of the `KEY_` constants. Version 0 supports only groups.
        1.. => key_type: i8;
        /// The coordinator keys, such as group IDs or transactional IDs.
        4.. => coordinator_keys: Vec<&'a str>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::FindCoordinator;
}

message! {
    /// The response. Up to version 3 it describes one coordinator, and from version 4 a list.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        0..=3 => error_code: ErrorCode;
        /// The error message, if any.
        1..=3 => error_message: Option<Cow<'a, str>>;
        /// The coordinator's node ID, or -1 on error.
        0..=3 => node_id: i32;
        /// The coordinator's host.
        0..=3 => host: Cow<'a, str>;
        /// The coordinator's port, or -1 on error.
        0..=3 => port: i32;
        /// One result for each key of the request.
        4.. => coordinators: Vec<Coordinator<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::FindCoordinator;
}

message! {
    /// The coordinator of a key.
    pub struct Coordinator<'a> {
        /// The requested coordinator key.
        4.. => key: Cow<'a, str>;
        /// The coordinator's node ID, or -1 on error.
        4.. => node_id: i32;
        /// The coordinator's host.
        4.. => host: Cow<'a, str>;
        /// The coordinator's port, or -1 on error.
        4.. => port: i32;
        /// The error code, or 0 if there was no error.
        4.. => error_code: ErrorCode;
        /// The error message, if any.
        4.. => error_message: Option<Cow<'a, str>>;
    }
}
