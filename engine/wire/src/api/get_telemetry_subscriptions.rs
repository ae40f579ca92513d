//! GetTelemetrySubscriptions (71): returns the metrics that a client should push (KIP-714).

use std::borrow::Cow;

use uuid::Uuid;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request {
        /// Identifies the client across connections; nil until a broker has assigned it.
        0.. => client_instance_id: Uuid;
    }
}

impl Message<'_> for Request {
    const KEY: ApiKey = ApiKey::GetTelemetrySubscriptions;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error, if any.
        0.. => error_code: ErrorCode;
        /// Identifies the client across connections; nil until a broker has assigned it.
        0.. => client_instance_id: Uuid;
        /// Changes whenever the client's subscriptions change.
        0.. => subscription_id: i32;
        /// The codecs that a push may use, preferred first.
        0.. => accepted_compression_types: Vec<i8>;
        /// The time between pushes.
        0.. => push_interval_ms: i32;
        /// The size limit of a push.
        0.. => telemetry_max_bytes: i32;
        /// Whether sums restart from zero with each push.
        0.. => delta_temporality: bool;
        /// Metric name prefixes; `*` selects all metrics.
        0.. => requested_metrics: Vec<Cow<'a, str>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::GetTelemetrySubscriptions;
}
