//! SaslHandshake (17): selects the SASL mechanism (KIP-43).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The registered name of the mechanism.
        0.. => mechanism: &'a str;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::SaslHandshake;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The mechanisms that the broker has enabled.
        0.. => mechanisms: Vec<Cow<'a, str>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::SaslHandshake;
}
