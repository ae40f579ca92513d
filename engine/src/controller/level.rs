//! Records of a new kind are written only once every broker can read them.
//!
//! A cluster whose brokers were exchanged for newer ones writes what it wrote before, so each of them can go back. The first change
//! that needs more raises the feature `ringlog.metadata.version`, for good, if all registered brokers are there to say that they
//! know it.

use crate::base::NodeId;
use crate::metadata::{Image, MetadataRecord};

const FEATURE: &str = "ringlog.metadata.version";

/// What has to be written before these records. `level_of` is the newest [level](MetadataRecord::level) that a broker reads,
/// `None` of one that is away.
///
/// # Errors
/// A broker that may not be able to read them.
pub fn raise_level(
    image: &Image,
    records: &[MetadataRecord],
    level_of: impl Fn(NodeId) -> Option<u8>,
) -> Result<Option<MetadataRecord>, NodeId> {
    let needed = records.iter().map(MetadataRecord::level).max().unwrap_or(1);
    if u16::from(needed) <= image.feature(FEATURE).unwrap_or(1) {
        return Ok(None);
    }
    match image.brokers().find(|(node, _)| level_of(*node) < Some(needed)) {
        Some((node, _)) => Err(node),
        None => Ok(Some(MetadataRecord::FeatureSet { name: FEATURE.to_owned(), level: needed.into() })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Broker;

    #[test]
    fn a_new_kind_waits_for_every_broker_once() {
        let broker = Broker { rack: None, endpoints: Vec::new() };
        let old = [MetadataRecord::BrokerRegistered { node: NodeId(2), broker }];
        let new = [MetadataRecord::TokenRemoved { id: "t".to_owned() }];
        let mut image = Image::default();
        image.apply(&old[0]).unwrap();
        assert_eq!(raise_level(&image, &old, |_| None), Ok(None));
        assert_eq!(raise_level(&image, &new, |_| None), Err(NodeId(2)));
        assert_eq!(raise_level(&image, &new, |_| Some(1)), Err(NodeId(2)));
        let raised = raise_level(&image, &new, |_| Some(2)).unwrap().unwrap();
        image.apply(&raised).unwrap();
        assert_eq!(raise_level(&image, &new, |_| None), Ok(None));
    }
}
