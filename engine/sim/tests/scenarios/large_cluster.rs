//! Tests a large cluster of mock brokers around one real broker, which is also the active controller.

use std::time::Duration;

use base::NodeId;
use metadata::{MetadataRecord, PartitionState};
use sim::crowd::{ClusterShape, LargeCluster, REAL};

const SHAPE: ClusterShape =
    ClusterShape { brokers: 10, cores: 2, topics: 20, partitions: 1000, rebalances_cores: true };

fn in_sync(crowd: &LargeCluster) -> usize {
    crowd.image().topics().flat_map(|topic| &topic.partitions).map(|partition| partition.isr.len()).sum()
}

#[test]
fn idle_cluster_makes_no_metadata_changes_or_new_connections() {
    let crowd = LargeCluster::gather(1, SHAPE);
    // The real broker first spreads each topic over its cores.
    crowd.pass(Duration::from_secs(5));
    assert_eq!(in_sync(&crowd), 3000);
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
fn leadership_fails_over_and_returns_to_the_real_broker_after_its_restart() {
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

/// Regression test: metadata entries above 1 MiB were evicted from the cache as soon as they were applied. One
/// broker's failover in a large cluster produces such an entry.
#[test]
fn observers_receive_a_large_metadata_change_as_an_entry_not_a_snapshot() {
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
