//! Which API keys and fixed feature levels the broker offers, given the cluster's metadata.
//!
//! `wire::ApiKey` defines the keys and version ranges. As in Kafka, an unsupported key or version closes the
//! connection, except that ApiVersions gets a response at any version.

use cluster::controller::has_share_groups;
use metadata::Image;
use wire::ApiKey;

/// Returns whether the broker handles requests with this API key. Some APIs write records or send inter-broker
/// messages that an older broker cannot read, so they are unavailable until a rolling upgrade has finished.
pub(super) fn is_enabled(image: &Image, key: ApiKey) -> bool {
    match key {
        ApiKey::ShareGroupHeartbeat
        | ApiKey::ShareGroupDescribe
        | ApiKey::ShareFetch
        | ApiKey::ShareAcknowledge
        | ApiKey::DescribeShareGroupOffsets
        | ApiKey::AlterShareGroupOffsets
        | ApiKey::DeleteShareGroupOffsets
        | ApiKey::StreamsGroupHeartbeat
        | ApiKey::StreamsGroupDescribe => has_share_groups(image),
        _ => true,
    }
}

/// Returns the keys that ApiVersions lists.
///
/// Clients use the telemetry keys whenever they are listed, so they are listed only while a subscription exists.
/// They stay enabled for connections that outlive the last subscription.
pub(super) fn advertised_keys(image: &Image) -> Vec<ApiKey> {
    let is_advertised = |key: &ApiKey| match key {
        ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry => !image.client_metrics().is_empty(),
        _ => is_enabled(image, *key),
    };
    ApiKey::ALL.iter().copied().filter(is_advertised).collect()
}

/// Returns the names and levels of the Kafka features that follow from the metadata version and cannot be changed.
pub(super) fn fixed_features(image: &Image) -> &'static [(&'static str, i16)] {
    if has_share_groups(image) { &[("share.version", 2), ("streams.version", 1)] } else { &[] }
}

#[cfg(test)]
mod tests {
    use base::NodeId;
    use cluster::controller::upgrade_record;
    use metadata::{Broker, Endpoint, MetadataRecord, SHARE_GROUPS_LEVEL};

    use super::*;

    fn omitted_keys(image: &Image) -> Vec<i16> {
        let advertised = advertised_keys(image);
        ApiKey::ALL.iter().filter(|key| !advertised.contains(key)).map(|key| key.code()).collect()
    }

    #[test]
    fn a_cluster_offers_share_and_streams_groups_only_after_its_upgrade() {
        let mut image = Image::default();
        for node in [NodeId(1), NodeId(2)] {
            let endpoints = vec![Endpoint { name: "PLAINTEXT".into(), host: "broker".into(), port: 9092 }];
            image
                .apply(&MetadataRecord::BrokerRegistered { node, broker: Broker { rack: None, endpoints } })
                .unwrap();
        }
        image.apply(&upgrade_record(&image, SHARE_GROUPS_LEVEL - 1).unwrap()).unwrap();
        assert_eq!(omitted_keys(&image), [71, 72, 76, 77, 78, 79, 88, 89, 90, 91, 92]);
        assert!(fixed_features(&image).is_empty());

        image.apply(&upgrade_record(&image, SHARE_GROUPS_LEVEL).unwrap()).unwrap();
        assert_eq!(omitted_keys(&image), [71, 72]);
        assert!(is_enabled(&image, ApiKey::PushTelemetry));
    }
}
