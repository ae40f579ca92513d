//! DeleteAcls (31): deletes the ACLs that match filters (KIP-140, KIP-290).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The filters. An ACL is deleted if it matches any of them.
        1.. => filters: Vec<Filter<'a>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DeleteAcls;
}

message! {
    /// A filter that selects the ACLs that match all of its fields.
    pub struct Filter<'a> {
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

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// The result for each filter, in request order.
        1.. => filter_results: Vec<FilterResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DeleteAcls;
}

message! {
    /// The result for one filter.
    pub struct FilterResult<'a> {
        /// The error code, or 0 if there was no error.
        1.. => error_code: ErrorCode;
        /// The error message, if any.
        1.. => error_message: Option<Cow<'a, str>>;
        /// The ACLs that matched the filter.
        1.. => matching_acls: Vec<MatchingAcl<'a>>;
    }
}

message! {
    /// An ACL that matched the filter.
    pub struct MatchingAcl<'a> {
        /// The error code, or 0 if the ACL was deleted.
        1.. => error_code: ErrorCode;
        /// The error message, if any.
        1.. => error_message: Option<Cow<'a, str>>;
        /// The resource type.
        1.. => resource_type: i8;
        /// The resource name.
        1.. => resource_name: Cow<'a, str>;
        /// The pattern type: 3 for literal, 4 for prefixed.
        1.. => pattern_type: i8 = 3;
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
