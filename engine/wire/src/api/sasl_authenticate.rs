//! SaslAuthenticate (36): carries one step of a SASL exchange (KIP-152).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The client's SASL message.
        0.. => auth_bytes: &'a [u8];
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::SaslAuthenticate;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The broker's SASL message.
        0.. => auth_bytes: Cow<'a, [u8]>;
        /// The time until the client must re-authenticate in ms, or 0 for no limit (KIP-368).
        1.. => session_lifetime_ms: i64;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::SaslAuthenticate;
}
