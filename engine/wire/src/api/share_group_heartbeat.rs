//! ShareGroupHeartbeat (76): joins, stays in or leaves a share group (KIP-932).

use std::borrow::Cow;

pub use super::consumer_group_heartbeat::{Assignment, TopicPartitions};
use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The group ID.
        0.. => group_id: &'a str;
        /// The member ID, which the client generates.
        0.. => member_id: &'a str;
        /// The member epoch; 0 joins and a negative epoch leaves.
        0.. => member_epoch: i32;
        /// The member's rack; null if unset or unchanged.
        0.. => rack_id: Option<&'a str>;
        /// The subscription; null if unchanged.
        0.. => subscribed_topic_names: Option<Vec<&'a str>>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ShareGroupHeartbeat;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error, if any.
        0.. => error_code: ErrorCode;
        /// Details of the error.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The member ID, which the client generates.
        0.. => member_id: Option<Cow<'a, str>>;
        /// The member epoch.
        0.. => member_epoch: i32;
        /// The time between heartbeats.
        0.. => heartbeat_interval_ms: i32;
        /// The assignment; null if unchanged.
        0.. => assignment: Option<Assignment>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::ShareGroupHeartbeat;
}
