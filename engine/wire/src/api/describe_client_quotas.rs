//! DescribeClientQuotas (48): lists the quotas of users, client IDs and IP addresses (KIP-546).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

/// Matches the entity with exactly the given name.
pub const MATCH_EXACT: i8 = 0;
/// Matches the default entity, which applies to entities without their own quota.
pub const MATCH_DEFAULT: i8 = 1;
/// Matches every entity of the type.
pub const MATCH_ANY: i8 = 2;

message! {
    /// The request.
    pub struct Request<'a> {
        /// The filter components. An empty list matches all entities.
        0.. => components: Vec<Component<'a>>;
        /// Whether to exclude entities that have components not named in the filter.
        0.. => strict: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DescribeClientQuotas;
}

message! {
    /// A filter on one component of a quota entity.
    pub struct Component<'a> {
        /// The entity type: `user`, `client-id` or `ip`.
        0.. => entity_type: &'a str;
        /// [`MATCH_EXACT`], [`MATCH_DEFAULT`] or [`MATCH_ANY`].
        0.. => match_type: i8;
        /// The name to match exactly, or null for the other match types.
        0.. => r#match: Option<&'a str>;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The matching entities, or null on error.
        0.. => entries: Option<Vec<Entry<'a>>> = Some(Vec::new());
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DescribeClientQuotas;
}

message! {
    /// An entity and its quotas.
    pub struct Entry<'a> {
        /// The components that identify the quota entity.
        0.. => entity: Vec<Entity<'a>>;
        /// The entity's quotas.
        0.. => values: Vec<Value<'a>>;
    }
}

message! {
    /// One component of a quota entity.
    pub struct Entity<'a> {
        /// The entity type: `user`, `client-id` or `ip`.
        0.. => entity_type: Cow<'a, str>;
        /// The entity name, or null for the default entity.
        0.. => entity_name: Option<Cow<'a, str>>;
    }
}

message! {
    /// One quota and its value.
    pub struct Value<'a> {
        /// The quota key, for example `producer_byte_rate`.
        0.. => key: Cow<'a, str>;
        /// The quota value, in the unit of its key.
        0.. => value: f64;
    }
}
