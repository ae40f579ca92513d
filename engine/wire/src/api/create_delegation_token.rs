//! CreateDelegationToken (38): creates a delegation token (KIP-48), optionally for an owner other than the requester
//! (KIP-373).

use std::borrow::Cow;

use super::describe_delegation_token::Renewer;
use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The owner's principal type.
        3.. => owner_principal_type: Option<&'a str> = Some("");
        /// The owner's principal name. If null or empty, the requester is the owner.
        3.. => owner_principal_name: Option<&'a str> = Some("");
        /// The other principals that may renew the token.
        1.. => renewers: Vec<Renewer<'a>>;
        /// The token's maximum lifetime in ms, or −1 for the broker's default.
        1.. => max_lifetime_ms: i64;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::CreateDelegationToken;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// The error code, or 0 if there was no error.
        1.. => error_code: ErrorCode;
        /// The owner's principal type.
        1.. => principal_type: Cow<'a, str>;
        /// The owner's principal name.
        1.. => principal_name: Cow<'a, str>;
        /// The requester's principal type.
        3.. => token_requester_principal_type: Cow<'a, str>;
        /// The requester's principal name.
        3.. => token_requester_principal_name: Cow<'a, str>;
        /// The time at which the token was issued, in Unix milliseconds.
        1.. => issue_timestamp_ms: i64;
        /// The time at which the token expires unless it is renewed.
        1.. => expiry_timestamp_ms: i64;
        /// The time beyond which the token cannot be renewed.
        1.. => max_timestamp_ms: i64;
        /// The token ID.
        1.. => token_id: Cow<'a, str>;
        /// The token's HMAC, which serves as its password.
        1.. => hmac: Cow<'a, [u8]>;
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::CreateDelegationToken;
}
