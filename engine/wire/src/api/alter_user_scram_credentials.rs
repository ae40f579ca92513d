//! AlterUserScramCredentials (51): sets and deletes SCRAM credentials (KIP-554).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The credentials to delete.
        0.. => deletions: Vec<Deletion<'a>>;
        /// The credentials to create or update.
        0.. => upsertions: Vec<Upsertion<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::AlterUserScramCredentials;
}

message! {
    /// A credential to delete.
    pub struct Deletion<'a> {
        /// The user name.
        0.. => name: &'a str;
        /// The mechanism: 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512.
        0.. => mechanism: i8;
    }
}

message! {
    /// A credential to create or update.
    pub struct Upsertion<'a> {
        /// The user name.
        0.. => name: &'a str;
        /// The mechanism: 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512.
        0.. => mechanism: i8;
        /// The PBKDF2 iteration count.
        0.. => iterations: i32;
        /// The random salt.
        0.. => salt: &'a [u8];
        /// The salted password hash.
        0.. => salted_password: &'a [u8];
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The result for each distinct user.
        0.. => results: Vec<UserResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::AlterUserScramCredentials;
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
    }
}
