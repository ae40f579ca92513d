//! The metadata version, which ensures that a new record type is written only once every broker can read it.
//!
//! An upgraded cluster keeps writing the old record types, so its brokers can still be downgraded. The first change
//! that needs a newer type permanently raises the feature `ringlog.metadata.version`. That requires every registered
//! broker to be reachable and to support the new version.

use base::NodeId;
pub use metadata::METADATA_VERSION_MAX;
use metadata::{
    ELR_LEVEL, HEALING_LEVEL, Image, METADATA_VERSION, MetadataRecord, RECOVERY_LEVEL, SHARE_GROUPS_LEVEL,
    TIERING_LEVEL,
};

/// The cluster's metadata version.
#[must_use]
pub fn metadata_version(image: &Image) -> u16 {
    image.feature(METADATA_VERSION).unwrap_or(1)
}

/// Returns whether every broker supports share groups, streams groups and client telemetry. This is always true for a
/// single broker, whose metadata version rises when it first uses one of them.
#[must_use]
pub fn has_share_groups(image: &Image) -> bool {
    metadata_version(image) >= SHARE_GROUPS_LEVEL.into() || image.brokers().len() <= 1
}

/// Whether the replicas of a partition can have different core numbers.
#[must_use]
pub fn has_replica_cores(image: &Image) -> bool {
    metadata_version(image) >= HEALING_LEVEL.into()
}

/// Whether uploads may record the remote log's largest timestamp and its producer state.
#[must_use]
pub fn has_upload_summaries(image: &Image) -> bool {
    metadata_version(image) >= HEALING_LEVEL.into()
}

/// Whether the metadata may store the deletion delay, abandoned uploads and the initial starts of tiered partitions.
#[must_use]
pub fn has_deletion_records(image: &Image) -> bool {
    metadata_version(image) >= HEALING_LEVEL.into()
}

/// Whether share state may store the sequence numbers of dead letters.
#[must_use]
pub fn has_dead_letter_rounds(image: &Image) -> bool {
    metadata_version(image) >= HEALING_LEVEL.into()
}

pub(super) fn has_elr(image: &Image) -> bool {
    metadata_version(image) >= ELR_LEVEL.into()
}

pub(super) fn has_recovery_records(image: &Image) -> bool {
    metadata_version(image) >= RECOVERY_LEVEL.into()
}

/// The record that raises the metadata version to `level`, if the current version is lower. [`required_upgrade`] checks
/// that all brokers support `level`.
#[must_use]
pub fn upgrade_record(image: &Image, level: u8) -> Option<MetadataRecord> {
    let level = u16::from(level);
    (level > metadata_version(image))
        .then(|| MetadataRecord::FeatureSet { name: METADATA_VERSION.to_owned(), level })
}

/// The metadata version upgrade, if any, that must be written before `records`. `level_of` returns the highest
/// [version](MetadataRecord::level) that a broker supports, or `None` if the broker is unreachable.
///
/// # Errors
/// Returns the ID of a broker that may be unable to read the records.
pub fn required_upgrade(
    image: &Image,
    records: &[MetadataRecord],
    level_of: impl Fn(NodeId) -> Option<u8>,
) -> Result<Option<MetadataRecord>, NodeId> {
    let needed = records.iter().map(MetadataRecord::level).max().unwrap_or(1);
    // A single broker's first tiered topic gets all records of tiered storage at once.
    let begins_tiering = needed == TIERING_LEVEL
        && metadata_version(image) < needed.into()
        && records.iter().any(|record| matches!(record, MetadataRecord::Remote(_)));
    let sets_dead_letter_topic = records.iter().any(|record| {
        matches!(record, MetadataRecord::GroupConfigSet { name, value, .. }
            if name == "errors.deadletterqueue.topic.name" && !value.is_empty())
    });
    let needed = if (begins_tiering || sets_dead_letter_topic) && image.brokers().len() <= 1 {
        HEALING_LEVEL
    } else {
        needed
    };
    let Some(raised) = upgrade_record(image, needed) else { return Ok(None) };
    match image.brokers().find(|(node, _)| level_of(*node) < Some(needed)) {
        Some((node, _)) => Err(node),
        None => Ok((!records.contains(&raised)).then_some(raised)),
    }
}

#[cfg(test)]
mod tests {
    use metadata::{Broker, Endpoint};

    use super::*;

    #[test]
    fn a_new_record_type_needs_support_from_every_broker_until_the_version_is_raised() {
        let broker = Broker {
            rack: None,
            endpoints: vec![Endpoint { name: "PLAINTEXT".into(), host: "broker".into(), port: 9092 }],
        };
        let old = [MetadataRecord::BrokerRegistered { node: NodeId(2), broker }];
        let new = [MetadataRecord::TokenRemoved { id: "t".to_owned() }];
        let mut image = Image::default();
        image.apply(&old[0]).unwrap();
        assert_eq!(required_upgrade(&image, &old, |_| None), Ok(None));
        assert_eq!(required_upgrade(&image, &new, |_| None), Err(NodeId(2)));
        assert_eq!(required_upgrade(&image, &new, |_| Some(1)), Err(NodeId(2)));
        let raised = required_upgrade(&image, &new, |_| Some(2)).unwrap().unwrap();
        image.apply(&raised).unwrap();
        assert_eq!(required_upgrade(&image, &new, |_| None), Ok(None));
        let upgrade = [upgrade_record(&image, METADATA_VERSION_MAX).unwrap()];
        assert_eq!(required_upgrade(&image, &upgrade, |_| Some(3)), Err(NodeId(2)));
        assert_eq!(required_upgrade(&image, &upgrade, |_| Some(METADATA_VERSION_MAX)), Ok(None));
    }
}
