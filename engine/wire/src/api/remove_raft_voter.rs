//! RemoveRaftVoter (81): removes a voter from the metadata quorum (KIP-853).

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The expected cluster ID, or null to skip the check.
        0.. => cluster_id: Option<&'a str>;
        /// The broker ID of the voter.
        0.. => voter_id: i32;
        /// The voter's directory ID.
        0.. => voter_directory_id: Uuid;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::RemoveRaftVoter;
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
    const KEY: ApiKey = ApiKey::RemoveRaftVoter;
}
