//! CreateAcls (30): creates ACLs (KIP-140, KIP-290).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The ACLs to create.
        1.. => creations: Vec<Creation<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::CreateAcls;
}

message! {
    /// An ACL to create.
    pub struct Creation<'a> {
        /// The resource type.
        1.. => resource_type: i8;
        /// The resource name.
        1.. => resource_name: &'a str;
        /// The pattern type: 3 for literal, 4 for prefixed.
        1.. => resource_pattern_type: i8 = 3;
        /// The principal, as `User:name`.
        1.. => principal: &'a str;
        /// The client host that the ACL applies to.
        1.. => host: &'a str;
        /// The ACL operation.
        1.. => operation: i8;
        /// The permission type: 2 for deny, 3 for allow.
        1.. => permission_type: i8;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// The result for each ACL, in request order.
        1.. => results: Vec<CreationResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::CreateAcls;
}

message! {
    /// The result for one ACL.
    pub struct CreationResult<'a> {
        /// The error code, or 0 if there was no error.
        1.. => error_code: ErrorCode;
        /// The error message, if any.
        1.. => error_message: Option<Cow<'a, str>>;
    }
}
