//! PushTelemetry (72): delivers a client's metrics (KIP-714).

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// Identifies the client across connections; nil until a broker has assigned it.
        0.. => client_instance_id: Uuid;
        /// Changes whenever the client's subscriptions change.
        0.. => subscription_id: i32;
        /// Whether this is the last push of a closing client.
        0.. => terminating: bool;
        /// The codec of `metrics`.
        0.. => compression_type: i8;
        /// An OpenTelemetry `MetricsData` message.
        0.. => metrics: &'a [u8];
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::PushTelemetry;
}

message! {
    /// The response.
    pub struct Response {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error, if any.
        0.. => error_code: ErrorCode;
    }
}

impl Message<'_> for Response {
    const KEY: ApiKey = ApiKey::PushTelemetry;
}
