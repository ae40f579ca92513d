//! AlterConfigs (33): replaces all configs of a resource.

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The resources.
        0.. => resources: Vec<Resource<'a>>;
        /// Whether to only validate the request, without applying it.
        0.. => validate_only: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::AlterConfigs;
}

message! {
    /// A resource.
    pub struct Resource<'a> {
        /// The resource type, as in DescribeConfigs.
        0.. => resource_type: i8;
        /// The resource name.
        0.. => resource_name: &'a str;
        /// The complete set of configs for the resource.
        0.. => configs: Vec<Config<'a>>;
    }
}

message! {
    /// A setting.
    pub struct Config<'a> {
        /// The setting name.
        0.. => name: &'a str;
        /// The config value, or null for the default.
        0.. => value: Option<&'a str> = Some("");
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The result for each item in the request.
        0.. => responses: Vec<ResourceResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::AlterConfigs;
}

message! {
    /// The result for one resource.
    pub struct ResourceResult<'a> {
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The resource type, as in DescribeConfigs.
        0.. => resource_type: i8;
        /// The resource name.
        0.. => resource_name: Cow<'a, str>;
    }
}
