//! The cluster ID that clients see.
//!
//! `cluster.id` never replaces the UUID with which brokers recognise their cluster. That UUID must differ between any two
//! clusters, whereas users copy the same `CLUSTER_ID` from examples, and Kafka allows any text in it.

use base::NodeId;
use uuid::Uuid;

use super::image::Image;
use super::record::{ConfigResource, MetadataRecord};
use crate::config::BrokerSettings;

const SETTING: &str = "cluster.id";

/// The ID is stored before the cluster has a metadata version, so it needs a record that every version reads. No broker has
/// this node ID, so AlterConfigs cannot change it.
const RESOURCE: ConfigResource = ConfigResource::Broker(NodeId(-1));

/// The value of `cluster.id`, if it is set.
#[must_use]
pub fn configured(settings: &BrokerSettings) -> Option<String> {
    settings.given(SETTING).map(|given| given.value).filter(|name| !name.is_empty())
}

/// The record that stores `cluster.id`, if it is set and the cluster is about to be created.
#[must_use]
pub fn initial_record(image: &Image, settings: &BrokerSettings) -> Option<MetadataRecord> {
    let value = configured(settings).filter(|_| image.cluster().is_none())?;
    Some(MetadataRecord::ConfigSet { resource: RESOURCE, name: SETTING.to_owned(), value })
}

/// The ID with which the cluster was created, or else its UUID in Kafka's notation.
#[must_use]
pub fn effective(image: &Image, cluster: Uuid) -> String {
    let stored = image.configs(RESOURCE).and_then(|configs| configs.get(SETTING));
    stored.cloned().unwrap_or_else(|| base64_url(cluster))
}

/// Formats a UUID in Kafka's notation.
pub fn base64_url(id: Uuid) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let bits = id.as_u128();
    // 22 digits hold 132 bits, so the last digit is padded with four zero bits.
    let digits = (0..21).map(|index| bits >> (122 - 6 * index)).chain([bits << 4]);
    digits.map(|digit| char::from(DIGITS[(digit & 63) as usize])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uuid_is_written_in_kafkas_notation() {
        let id = Uuid::from_bytes(*b"2E78EA57052D436B");
        assert_eq!(effective(&Image::default(), id), "MkU3OEVBNTcwNTJENDM2Qg");
    }
}
