//! DescribeCluster (60): lists the cluster's brokers or controllers.

use std::borrow::Cow;

use super::metadata::OPERATIONS_NOT_ASKED;
use crate::{ApiKey, ErrorCode, Message};

/// Endpoint type of brokers.
pub const ENDPOINT_BROKER: i8 = 1;
/// Endpoint type of controllers.
pub const ENDPOINT_CONTROLLER: i8 = 2;

message! {
    /// The request.
    pub struct Request {
        /// Whether to include the client's authorized operations on the cluster.
        0.. => include_cluster_authorized_operations: bool;
        /// One of the `ENDPOINT_` constants.
        1.. => endpoint_type: i8 = ENDPOINT_BROKER;
        /// Whether to include fenced brokers (KIP-1073).
        2.. => include_fenced_brokers: bool;
    }
    tags {
        /// A Ringlog extension that Kafka ignores. It requests the leader count of each core or, with
        /// [`ENDPOINT_CONTROLLER`], the dedicated controllers.
        10_000, 0.. => ringlog_include_cores: bool;
    }
}

impl<'a> Message<'a> for Request {
    const KEY: ApiKey = ApiKey::DescribeCluster;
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
        /// The endpoint type from the request.
        1.. => endpoint_type: i8 = ENDPOINT_BROKER;
        /// The cluster ID.
        0.. => cluster_id: Cow<'a, str>;
        /// Node id of the controller, -1 if unknown.
        0.. => controller_id: i32 = -1;
        /// The brokers.
        0.. => brokers: Vec<Broker<'a>>;
        /// A bit field of the client's authorized operations on the cluster.
        0.. => cluster_authorized_operations: i32 = OPERATIONS_NOT_ASKED;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DescribeCluster;
}

message! {
    /// A broker.
    pub struct Broker<'a> {
        /// The broker's node ID.
        0.. => broker_id: i32;
        /// The broker's host.
        0.. => host: Cow<'a, str>;
        /// The broker's port.
        0.. => port: i32;
        /// The broker's rack, if any.
        0.. => rack: Option<Cow<'a, str>>;
        /// Whether the broker is fenced (KIP-1073).
        2.. => is_fenced: bool;
    }
    tags {
        /// A Ringlog extension: the number of partitions that each of the broker's cores leads, if requested.
        10_000, 0.. => ringlog_leads_by_core: Vec<i32>;
    }
}
