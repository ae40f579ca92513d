//! DescribeAcls (29): lists the ACLs that match a filter (KIP-140, KIP-290).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// A filter that selects the ACLs that match all of its fields.
    pub struct Request<'a> {
        /// The resource type to match, or 1 for any.
        1.. => resource_type_filter: i8;
        /// The resource name to match, or null for any.
        1.. => resource_name_filter: Option<&'a str>;
        /// The pattern type to match: 1 for any, 2 for all patterns that apply to the name, 3 for literal, 4 for
        /// prefixed.
        1.. => pattern_type_filter: i8 = 3;
        /// The principal to match, as `User:name`, or null for any.
        1.. => principal_filter: Option<&'a str>;
        /// The host to match, or null for any.
        1.. => host_filter: Option<&'a str>;
        /// The operation to match, or 1 for any.
        1.. => operation: i8;
        /// The permission type to match: 1 for any, 2 for deny, 3 for allow.
        1.. => permission_type: i8;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DescribeAcls;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        1.. => error_code: ErrorCode;
        /// The error message, if any.
        1.. => error_message: Option<Cow<'a, str>>;
        /// The resources that have matching ACLs.
        1.. => resources: Vec<Resource<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DescribeAcls;
}

message! {
    /// A resource and its ACLs.
    pub struct Resource<'a> {
        /// The resource type.
        1.. => resource_type: i8;
        /// The resource name.
        1.. => resource_name: Cow<'a, str>;
        /// The pattern type: 3 for literal, 4 for prefixed.
        1.. => pattern_type: i8 = 3;
        /// The resource's ACLs.
        1.. => acls: Vec<Acl<'a>>;
    }
}

message! {
    /// One ACL of a resource.
    pub struct Acl<'a> {
        /// The principal, as `User:name`.
        1.. => principal: Cow<'a, str>;
        /// The client host that the ACL applies to.
        1.. => host: Cow<'a, str>;
        /// The ACL operation.
        1.. => operation: i8;
        /// The permission type: 2 for deny, 3 for allow.
        1.. => permission_type: i8;
    }
}
