//! AlterClientQuotas (49): sets and removes quotas of users, client IDs and IP addresses (KIP-546).

use std::borrow::Cow;

pub use super::describe_client_quotas::Entity;
use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The quota changes for each entity.
        0.. => entries: Vec<Entry<'a>>;
        /// Whether to only validate the request, without applying it.
        0.. => validate_only: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::AlterClientQuotas;
}

message! {
    /// The quota changes for one entity.
    pub struct Entry<'a> {
        /// The components that identify the quota entity.
        0.. => entity: Vec<Entity<'a>>;
        /// The quota changes for the entity.
        0.. => ops: Vec<Op<'a>>;
    }
}

message! {
    /// A change to one quota.
    pub struct Op<'a> {
        /// The quota key, for example `producer_byte_rate`.
        0.. => key: &'a str;
        /// The quota value, in the unit of its key.
        0.. => value: f64;
        /// Whether to remove the quota, in which case the value is ignored.
        0.. => remove: bool;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The result for each entity.
        0.. => entries: Vec<EntryResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::AlterClientQuotas;
}

message! {
    /// The result for one entity.
    pub struct EntryResult<'a> {
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The components that identify the quota entity.
        0.. => entity: Vec<Entity<'a>>;
    }
}
