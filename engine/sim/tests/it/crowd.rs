//! One real broker, which is the controller too, among many that only seem to be there.

use std::time::Duration;

use base::NodeId;
use metadata::{MetadataRecord, PartitionState};
use sim::crowd::{ClusterShape, LargeCluster, REAL};

const SHAPE: ClusterShape = ClusterShape { brokers: 10, cores: 2, topics: 20, partitions: 1000 };

fn in_sync(crowd: &LargeCluster) -> usize {
    crowd.image().topics().flat_map(|topic| &topic.partitions).map(|partition| partition.isr.len()).sum()
}

#[test]
fn at_rest_nothing_changes_and_no_connection_is_made() {
    let crowd = LargeCluster::gather(1, SHAPE);
    let (known, before) = (crowd.image().position(), crowd.traffic());
    crowd.pass(Duration::from_secs(10));
    let after = crowd.traffic();
    assert_eq!((crowd.image().position(), after.connections), (known, before.connections));
    assert_eq!(
        (after.probes - before.probes + after.connections / 2) / after.connections,
        20,
        "two a second each"
    );
}

#[test]
fn others_lead_in_the_place_of_one_that_is_gone_and_the_real_one_leads_again_behind_its_start() {
    let mut crowd = LargeCluster::gather(2, SHAPE);
    assert_eq!(
        (crowd.image().led_by(NodeId(10)), crowd.image().led_by(REAL), in_sync(&crowd)),
        (100, 100, 3000)
    );
    crowd.fail_over(NodeId(10));
    let leads = crowd.image().led_by(REAL);
    assert!(leads > 100 && crowd.image().led_by(NodeId(10)) == 0);
    crowd.kill();
    crowd.start();
    crowd.pass(Duration::from_secs(10));
    // Elections among equal logs choose the first surviving replica.
    let image = crowd.image();
    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    let first =
        partitions.filter(|p| p.replicas.iter().find(|node| **node != NodeId(10)) == Some(&REAL)).count();
    assert_eq!((image.led_by(REAL), in_sync(&crowd)), (first, 2700));
}

/// An entry of more than a MiB was forgotten as soon as it was applied: one broker's failover, in a large cluster.
#[test]
fn a_change_of_many_partitions_reaches_brokers_without_a_vote_as_an_entry_and_not_as_all_metadata() {
    let crowd = LargeCluster::gather(3, SHAPE);
    let image = crowd.image();
    let (key, state) = image.topics().flat_map(|topic| topic.keyed()).next().expect("a partition");
    let change = |partition_epoch| MetadataRecord::PartitionChanged {
        key,
        state: PartitionState { partition_epoch, ..state.clone() },
    };
    crowd.change((1..=30_000).map(change).collect());
    let traffic = crowd.traffic();
    assert!(traffic.news_bytes > 9 << 20 && traffic.snapshots == 0, "{traffic:?}");
}
