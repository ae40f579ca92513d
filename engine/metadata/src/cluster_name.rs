//! The cluster ID that clients see.
//!
//! Brokers recognise their cluster by an internal UUID, which the `cluster.id` setting never replaces. The UUID must
//! differ between any two clusters, whereas users copy the same `CLUSTER_ID` from examples, and Kafka allows any text
//! as a cluster ID.

use base::NodeId;
use uuid::Uuid;

use super::image::Image;
use super::record::{ConfigResource, MetadataRecord};
use crate::config::BrokerSettings;

const SETTING: &str = "cluster.id";

/// The resource under which `cluster.id` is stored. No broker has node ID -1, so AlterConfigs cannot change the ID.
const RESOURCE: ConfigResource = ConfigResource::Broker(NodeId(-1));

/// The value of `cluster.id`, if it is set.
#[must_use]
pub fn configured(settings: &BrokerSettings) -> Option<String> {
    settings.given(SETTING).map(|given| given.value).filter(|name| !name.is_empty())
}

/// Returns the record that stores `cluster.id`, or `None` if the setting is unset or the cluster already exists.
#[must_use]
pub fn initial_record(image: &Image, settings: &BrokerSettings) -> Option<MetadataRecord> {
    let value = configured(settings).filter(|_| image.cluster().is_none())?;
    Some(MetadataRecord::ConfigSet { resource: RESOURCE, name: SETTING.to_owned(), value })
}

/// Returns the cluster ID that clients see: the `cluster.id` with which the cluster was created, or else the
/// cluster's UUID in Kafka's notation.
#[must_use]
pub fn effective(image: &Image, cluster: Uuid) -> String {
    let stored = image.configs(RESOURCE).and_then(|configs| configs.get(SETTING));
    stored.cloned().unwrap_or_else(|| base64_url(cluster))
}

/// A broker is configured for another cluster than the one that its metadata describes.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this broker's metadata belongs to the cluster {actual}, but cluster.id is {configured}")]
pub struct ClusterIdMismatch {
    /// The ID in the metadata.
    pub actual: String,
    /// The value of `cluster.id`.
    pub configured: String,
}

/// Compares `cluster.id` with the ID in the metadata. Passes if either is missing.
///
/// # Errors
/// If the two differ.
pub fn check(image: &Image, settings: &BrokerSettings) -> Result<(), ClusterIdMismatch> {
    let (Some(cluster), Some(configured)) = (image.cluster(), configured(settings)) else { return Ok(()) };

    let actual = effective(image, cluster);
    if actual == configured { Ok(()) } else { Err(ClusterIdMismatch { actual, configured }) }
}

/// Formats a UUID as Kafka does: in URL-safe Base64 without padding.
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
