//! The metadata version keeps a release from starting on data that it cannot read.

use metadata::bytes::Malformed;
use metadata::{METADATA_VERSION, METADATA_VERSION_MAX, MetadataRecord, SHARE_GROUPS_LEVEL};

use crate::cluster::Cluster;
use crate::share_client::{coordinator, join};

#[test]
fn first_share_group_raises_the_version_of_a_single_broker() {
    let cluster = Cluster::bootstrap_with_settings(1, (1, 1), &[("offsets.topic.num.partitions", "1")]);
    let core = &cluster.nodes[0].as_ref().expect("the broker is running").cores[0];
    coordinator(&cluster, "workers");
    assert_eq!(core.catalog().image().feature(METADATA_VERSION), None);
    join(&cluster, "workers", "first", &["jobs"]);
    assert_eq!(core.catalog().image().feature(METADATA_VERSION), Some(SHARE_GROUPS_LEVEL.into()));
}

#[test]
fn a_release_cannot_decode_a_version_that_it_lacks() {
    let encode = |level: u16| {
        let mut bytes = Vec::new();
        MetadataRecord::FeatureSet { name: METADATA_VERSION.to_owned(), level }.encode(&mut bytes);
        bytes
    };
    // The releases up to metadata version 10 read only version 1 of this record.
    assert_eq!([10, 11].map(|level| encode(level)[1]), [1, 2]);
    let latest = u16::from(METADATA_VERSION_MAX);
    assert_eq!(
        MetadataRecord::decode(&encode(latest)).map(|record| record.level()),
        Ok(METADATA_VERSION_MAX)
    );
    assert_eq!(MetadataRecord::decode(&encode(latest + 1)), Err(Malformed::NewerMetadataVersion(latest + 1)));
}
