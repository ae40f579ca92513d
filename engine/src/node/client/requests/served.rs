//! Which API keys and fixed feature levels the broker offers, given the cluster's metadata.
//!
//! `wire::ApiKey` defines the keys and version ranges. As in Kafka, an unsupported key or version closes the
//! connection, except that ApiVersions gets a response at any version.

use metadata::{Image, METADATA_VERSION, METADATA_VERSION_CURRENT};
use wire::ApiKey;

/// Returns the keys that ApiVersions lists.
///
/// Clients use the telemetry keys whenever they are listed, so they are listed only while a subscription exists.
/// They stay enabled for connections that outlive the last subscription.
pub(super) fn advertised_keys(image: &Image) -> Vec<ApiKey> {
    let is_advertised = |key: &ApiKey| match key {
        ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry => !image.client_metrics().is_empty(),
        _ => true,
    };
    ApiKey::ALL.iter().copied().filter(is_advertised).collect()
}

/// The names and levels of the features that cannot be changed.
pub(super) const FIXED_FEATURES: [(&str, i16); 3] =
    [("share.version", 2), ("streams.version", 1), (METADATA_VERSION, METADATA_VERSION_CURRENT as i16)];
