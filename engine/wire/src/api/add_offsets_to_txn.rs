//! AddOffsetsToTxn (25): adds a consumer group's offsets to a producer's transaction.

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The transactional id.
        0.. => transactional_id: &'a str;
        /// The producer ID.
        0.. => producer_id: i64;
        /// The producer epoch.
        0.. => producer_epoch: i16;
        /// The group ID.
        0.. => group_id: &'a str;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::AddOffsetsToTxn;
}

message! {
    /// The response.
    pub struct Response {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
    }
}

impl<'a> Message<'a> for Response {
    const KEY: ApiKey = ApiKey::AddOffsetsToTxn;
}
