//! ExpireDelegationToken (40): a token ends sooner (KIP-48).

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The token's secret.
        1.. => hmac: &'a [u8];
        /// For how long it still holds, in ms; negative ends it at once.
        1.. => expiry_time_period_ms: i64;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ExpireDelegationToken;
}

message! {
    /// The answer.
    pub struct Response {
        /// Zero, or what went wrong.
        1.. => error_code: ErrorCode;
        /// When the token ends now, in ms since 1970.
        1.. => expiry_timestamp_ms: i64;
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
    }
}

impl Message<'_> for Response {
    const KEY: ApiKey = ApiKey::ExpireDelegationToken;
}
