//! AddRaftVoter (80): adds a voter to the metadata quorum (KIP-853).

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The expected cluster ID, or null to skip the check.
        0.. => cluster_id: Option<&'a str>;
        /// The request timeout, in ms.
        0.. => timeout_ms: i32;
        /// The broker ID of the new voter.
        0.. => voter_id: i32;
        /// The voter's directory ID.
        0.. => voter_directory_id: Uuid;
        /// The endpoints at which other voters can reach the new voter.
        0.. => listeners: Vec<Listener<'a>>;
        /// Whether to delay the response until the change is committed.
        1.. => ack_when_committed: bool = true;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::AddRaftVoter;
}

message! {
    /// An endpoint of a voter.
    pub struct Listener<'a> {
        /// The listener name.
        0.. => name: &'a str;
        /// The listener's host.
        0.. => host: &'a str;
        /// The listener's port.
        0.. => port: u16;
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
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::AddRaftVoter;
}
