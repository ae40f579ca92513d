//! DescribeUserScramCredentials (50): lists users and the parameters of their SCRAM credentials (KIP-554).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The users to describe. Null or empty selects all.
        0.. => users: Option<Vec<User<'a>>> = Some(Vec::new());
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DescribeUserScramCredentials;
}

message! {
    /// A user.
    pub struct User<'a> {
        /// The user name.
        0.. => name: &'a str;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The top-level error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The users.
        0.. => results: Vec<UserResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DescribeUserScramCredentials;
}

message! {
    /// The result for one user.
    pub struct UserResult<'a> {
        /// The user name.
        0.. => user: Cow<'a, str>;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The user's credentials, one per mechanism.
        0.. => credential_infos: Vec<CredentialInfo>;
    }
}

message! {
    /// The parameters of a SCRAM credential.
    pub struct CredentialInfo {
        /// The mechanism: 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512.
        0.. => mechanism: i8;
        /// The PBKDF2 iteration count.
        0.. => iterations: i32;
    }
}
