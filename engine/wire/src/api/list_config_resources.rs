//! ListConfigResources (74): lists the resources that have configs (KIP-1000, KIP-1142).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request {
        /// The resource types to list, or empty for all.
        1.. => resource_types: Vec<i8>;
    }
}

impl<'a> Message<'a> for Request {
    const KEY: ApiKey = ApiKey::ListConfigResources;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The resources.
        0.. => config_resources: Vec<ConfigResource<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::ListConfigResources;
}

message! {
    /// A resource that has configs.
    pub struct ConfigResource<'a> {
        /// The resource name.
        0.. => resource_name: Cow<'a, str>;
        /// The resource type, as in DescribeConfigs.
        1.. => resource_type: i8 = 16;
    }
}
