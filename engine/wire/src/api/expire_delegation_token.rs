//! ExpireDelegationToken (40): changes the expiry time of a delegation token, or expires it immediately (KIP-48).

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The token's HMAC.
        1.. => hmac: &'a [u8];
        /// The token's remaining lifetime, in ms. A negative value expires it immediately.
        1.. => expiry_time_period_ms: i64;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ExpireDelegationToken;
}

message! {
    /// The response.
    pub struct Response {
        /// The error code, or 0 if there was no error.
        1.. => error_code: ErrorCode;
        /// The token's new expiry time, in Unix milliseconds.
        1.. => expiry_timestamp_ms: i64;
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
    }
}

impl Message<'_> for Response {
    const KEY: ApiKey = ApiKey::ExpireDelegationToken;
}
