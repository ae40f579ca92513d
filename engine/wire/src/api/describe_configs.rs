//! DescribeConfigs (32): returns configs and their sources.

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

/// Resource type of a topic.
pub const RESOURCE_TOPIC: i8 = 2;
/// Resource type of a broker; the name is its node id, empty for the cluster-wide default.
pub const RESOURCE_BROKER: i8 = 4;
/// Resource type of a broker's loggers; the name is its node id.
pub const RESOURCE_BROKER_LOGGER: i8 = 8;
/// Resource type of a client metrics subscription (KIP-714).
pub const RESOURCE_CLIENT_METRICS: i8 = 16;
/// Resource type of a group (KIP-848).
pub const RESOURCE_GROUP: i8 = 32;

/// Config source: set on the topic.
pub const SOURCE_TOPIC: i8 = 1;
/// Config source: set at run time on one broker.
pub const SOURCE_DYNAMIC_BROKER: i8 = 2;
/// Config source: set at run time for all brokers.
pub const SOURCE_DYNAMIC_DEFAULT_BROKER: i8 = 3;
/// Config source: the broker's static configuration.
pub const SOURCE_STATIC_BROKER: i8 = 4;
/// Config source: the built-in default.
pub const SOURCE_DEFAULT: i8 = 5;
/// Config source: set on the group.
pub const SOURCE_GROUP: i8 = 8;

/// The data type of a config value, from version 3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigType {
    /// The type is not specified.
    Unknown = 0,
    /// `true` or `false`.
    Boolean = 1,
    /// A string.
    String = 2,
    /// A 32-bit integer.
    Int = 3,
    /// A 16-bit integer.
    Short = 4,
    /// A 64-bit integer.
    Long = 5,
    /// A floating-point number.
    Double = 6,
    /// A comma-separated list.
    List = 7,
    /// A class name.
    Class = 8,
    /// A password or other secret.
    Password = 9,
}

message! {
    /// The request.
    pub struct Request<'a> {
        /// The resources to describe.
        0.. => resources: Vec<Resource<'a>>;
        /// Whether to include synonyms: the values of each config from all sources.
        1.. => include_synonyms: bool;
        /// Whether to include each config's documentation.
        3.. => include_documentation: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DescribeConfigs;
}

message! {
    /// A resource to describe.
    pub struct Resource<'a> {
        /// One of the `RESOURCE_` constants.
        0.. => resource_type: i8;
        /// The resource name.
        0.. => resource_name: &'a str;
        /// The config names to describe, or null for all.
        0.., with attributes => configuration_keys: Option<Vec<&'a str>>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// One result for each resource of the request.
        0.. => results: Vec<ResourceResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DescribeConfigs;
}

message! {
    /// The configs of one resource.
    pub struct ResourceResult<'a> {
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// One of the `RESOURCE_` constants.
        0.. => resource_type: i8;
        /// The resource name.
        0.. => resource_name: Cow<'a, str>;
        /// The resource's configs.
        0.. => configs: Vec<Config<'a>>;
    }
}

message! {
    /// A setting.
    pub struct Config<'a> {
        /// The setting name.
        0.. => name: Cow<'a, str>;
        /// The effective value, or null if it is sensitive.
        0.. => value: Option<Cow<'a, str>>;
        /// Whether the config cannot be changed at run time.
        0.. => read_only: bool;
        /// One of the `SOURCE_` constants.
        1.. => config_source: i8 = -1;
        /// Whether the value is sensitive and therefore withheld.
        0.. => is_sensitive: bool;
        /// The effective value and the values that it overrides.
        1.. => synonyms: Vec<Synonym<'a>>;
        /// A [`ConfigType`].
        3.. => config_type: i8;
        /// The config's documentation.
        3.. => documentation: Option<Cow<'a, str>>;
    }
}

message! {
    /// The value of a config from one source.
    pub struct Synonym<'a> {
        /// The config's name in that source.
        1.. => name: Cow<'a, str>;
        /// The value, or null if it is sensitive.
        1.. => value: Option<Cow<'a, str>>;
        /// One of the `SOURCE_` constants.
        1.. => source: i8;
    }
}
