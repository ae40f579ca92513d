//! UpdateFeatures (57): changes the cluster's finalized feature levels (KIP-584).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The request timeout, in ms.
        0.. => timeout_ms: i32 = 60_000;
        /// The feature updates.
        0.. => feature_updates: Vec<FeatureUpdate<'a>>;
        /// Whether to only validate the request, without applying it.
        1.. => validate_only: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::UpdateFeatures;
}

message! {
    /// A feature.
    pub struct FeatureUpdate<'a> {
        /// The feature name.
        0.. => feature: &'a str;
        /// The new feature level. 0 disables the feature.
        0.. => max_version_level: i16;
        /// Whether a downgrade is allowed.
        0..=0 => allow_downgrade: bool;
        /// The update type: 1 for an upgrade, 2 for a safe (lossless) downgrade, 3 for an unsafe downgrade.
        1.. => upgrade_type: i8 = 1;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The top-level error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The result for each feature.
        0..=1 => results: Vec<FeatureResult<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::UpdateFeatures;
}

message! {
    /// The result for one feature.
    pub struct FeatureResult<'a> {
        /// The feature name.
        0.. => feature: Cow<'a, str>;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        0.. => error_message: Option<Cow<'a, str>>;
    }
}
