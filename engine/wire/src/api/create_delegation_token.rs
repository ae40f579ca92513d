//! CreateDelegationToken (38): a token that stands for a user (KIP-48), who may be another than the one that asks (KIP-373).

use std::borrow::Cow;

use super::describe_delegation_token::Renewer;
use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// Kind of the owner.
        3.. => owner_principal_type: Option<&'a str> = Some("");
        /// Name of the owner; null or empty is who asks.
        3.. => owner_principal_name: Option<&'a str> = Some("");
        /// Who else may renew it.
        1.. => renewers: Vec<Renewer<'a>>;
        /// How long it may be renewed, in ms; −1 is the broker's default.
        1.. => max_lifetime_ms: i64;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::CreateDelegationToken;
}

message! {
    /// The answer.
    pub struct Response<'a> {
        /// Zero, or what went wrong.
        1.. => error_code: ErrorCode;
        /// Kind of the owner.
        1.. => principal_type: Cow<'a, str>;
        /// Name of the owner.
        1.. => principal_name: Cow<'a, str>;
        /// Kind of who asked.
        3.. => token_requester_principal_type: Cow<'a, str>;
        /// Name of who asked.
        3.. => token_requester_principal_name: Cow<'a, str>;
        /// When it was given, in ms since 1970.
        1.. => issue_timestamp_ms: i64;
        /// When it ends unless it is renewed.
        1.. => expiry_timestamp_ms: i64;
        /// When it ends for good.
        1.. => max_timestamp_ms: i64;
        /// Its id.
        1.. => token_id: Cow<'a, str>;
        /// Its secret.
        1.. => hmac: Cow<'a, [u8]>;
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::CreateDelegationToken;
}
