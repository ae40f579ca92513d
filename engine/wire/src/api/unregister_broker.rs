//! UnregisterBroker (64): removes the registration of a decommissioned broker.

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request {
        /// The broker's node ID.
        0.. => broker_id: i32;
    }
}

impl<'a> Message<'a> for Request {
    const KEY: ApiKey = ApiKey::UnregisterBroker;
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
    const KEY: ApiKey = ApiKey::UnregisterBroker;
}
