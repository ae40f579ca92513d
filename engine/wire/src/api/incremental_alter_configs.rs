//! IncrementalAlterConfigs (44): changes individual configs.

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

/// Config operation: set the value.
pub const OPERATION_SET: i8 = 0;
/// Config operation: reset to the default.
pub const OPERATION_DELETE: i8 = 1;
/// Config operation: add items to a list.
pub const OPERATION_APPEND: i8 = 2;
/// Config operation: remove items from a list.
pub const OPERATION_SUBTRACT: i8 = 3;

message! {
    /// The request.
    pub struct Request<'a> {
        /// The changes for each resource.
        0.. => resources: Vec<Resource<'a>>;
        /// Whether to only validate the request, without applying it.
        0.. => validate_only: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::IncrementalAlterConfigs;
}

message! {
    /// Changes to a resource.
    pub struct Resource<'a> {
        /// The resource type, as in DescribeConfigs.
        0.. => resource_type: i8;
        /// The resource name.
        0.. => resource_name: &'a str;
        /// The settings to change.
        0.. => configs: Vec<AlterableConfig<'a>>;
    }
}

message! {
    /// A change to one setting.
    pub struct AlterableConfig<'a> {
        /// The config name.
        0.. => name: &'a str;
        /// One of the `OPERATION_` constants.
        0.. => config_operation: i8;
        /// The value; null to delete.
        0.. => value: Option<&'a str>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// One result for each resource of the request.
        0.. => responses: Vec<ResourceResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::IncrementalAlterConfigs;
}

message! {
    /// The result for one resource. Its changes are applied atomically.
    pub struct ResourceResult<'a> {
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The resource type from the request.
        0.. => resource_type: i8;
        /// The resource name from the request.
        0.. => resource_name: Cow<'a, str>;
    }
}
