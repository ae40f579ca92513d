//! DescribeDelegationToken (41): lists delegation tokens (KIP-48, KIP-373).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The owners whose tokens to describe, or null for all.
        1.. => owners: Option<Vec<Owner<'a>>> = Some(Vec::new());
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DescribeDelegationToken;
}

message! {
    /// A token owner.
    pub struct Owner<'a> {
        /// The principal type, such as `User`.
        1.. => principal_type: &'a str;
        /// The owner's principal name.
        1.. => principal_name: &'a str;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// The error code, or 0 if there was no error.
        1.. => error_code: ErrorCode;
        /// The tokens.
        1.. => tokens: Vec<Token<'a>>;
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DescribeDelegationToken;
}

message! {
    /// A token.
    pub struct Token<'a> {
        /// The owner's principal type.
        1.. => principal_type: Cow<'a, str>;
        /// The owner's principal name.
        1.. => principal_name: Cow<'a, str>;
        /// The requester's principal type.
        3.. => token_requester_principal_type: Cow<'a, str>;
        /// The requester's principal name.
        3.. => token_requester_principal_name: Cow<'a, str>;
        /// The time at which the token was issued, in Unix milliseconds.
        1.. => issue_timestamp: i64;
        /// The time at which the token expires unless it is renewed, in Unix milliseconds.
        1.. => expiry_timestamp: i64;
        /// The time beyond which the token cannot be renewed, in Unix milliseconds.
        1.. => max_timestamp: i64;
        /// The token ID.
        1.. => token_id: Cow<'a, str>;
        /// The token's HMAC, which serves as its password.
        1.. => hmac: Cow<'a, [u8]>;
        /// The other principals that may renew the token.
        1.. => renewers: Vec<Renewer<'a>>;
    }
}

message! {
    /// A principal that may renew a token.
    pub struct Renewer<'a> {
        /// The principal type.
        1.. => principal_type: Cow<'a, str>;
        /// The renewer's principal name.
        1.. => principal_name: Cow<'a, str>;
    }
}
