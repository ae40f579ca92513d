//! UnregisterController (94): removes a controller's registration.

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request {
        /// The node ID.
        0.. => controller_id: i32;
    }
}

impl Message<'_> for Request {
    const KEY: ApiKey = ApiKey::UnregisterController;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error, if any.
        0.. => error_code: ErrorCode;
        /// Details of the error.
        0.. => error_message: Option<Cow<'a, str>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::UnregisterController;
}
