//! EndTxn (26): commits or aborts a transaction. From version 5, this also bumps the producer epoch (KIP-890).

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
        /// True to commit the transaction, false to abort it.
        0.. => committed: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::EndTxn;
}

message! {
    /// The response.
    pub struct Response {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The producer ID for the next transaction, or -1 on error.
        5.. => producer_id: i64 = -1;
        /// The producer epoch for the next transaction, or -1 on error.
        5.. => producer_epoch: i16 = -1;
    }
}

impl<'a> Message<'a> for Response {
    const KEY: ApiKey = ApiKey::EndTxn;
}
