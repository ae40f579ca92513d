//! InitProducerId (22): allocates an ID for an idempotent or transactional producer.

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// Transactional id; null for an idempotent producer.
        0.. => transactional_id: Option<&'a str>;
        /// The time after which the coordinator aborts an idle transaction, in ms.
        0.. => transaction_timeout_ms: i32;
        /// The producer's current ID, or -1 for none.
        3.. => producer_id: i64 = -1;
        /// The producer's current epoch, or -1 for none.
        3.. => producer_epoch: i16 = -1;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::InitProducerId;
}

message! {
    /// The response.
    pub struct Response {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The assigned producer ID, or -1 on error.
        0.. => producer_id: i64 = -1;
        /// The assigned producer epoch, or -1 on error.
        0.. => producer_epoch: i16;
    }
}

impl<'a> Message<'a> for Response {
    const KEY: ApiKey = ApiKey::InitProducerId;
}
