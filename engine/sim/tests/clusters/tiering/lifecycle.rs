//! Enabling, pausing and disabling a topic's tiering (KIP-950), and deleting the topic.

use base::{Offset, PartitionKey};
use sim::bucket::BucketCounters;
use storage::shard::DeleteRecords;
use wire::ErrorCode;
use wire::list_offsets::{EARLIEST, LATEST_TIERED};

use super::fixture::*;
use crate::cluster::{BROKERS, Cluster, SETTLED};
use crate::txn_client::create;

const ENABLE: (&str, &str) = ("remote.storage.enable", "true");
const DISABLE: (&str, &str) = ("remote.storage.enable", "false");
const DELETE_ON_DISABLE: (&str, &str) = ("remote.log.delete.on.disable", "true");

#[track_caller]
fn configure(cluster: &Cluster, configs: &[(&str, &str)]) {
    assert_eq!(set_configs(cluster, TOPIC, configs), ErrorCode::None);
}

#[test]
fn the_bucket_is_unused_until_a_topic_enables_tiering_and_then_gets_the_existing_records() {
    let (cluster, bucket) = start(1, (BROKERS, BROKERS), &[]);
    // Kafka ignores local retention on a topic that is not tiered.
    create(&cluster, TOPIC, &[0, 1, 2], &[("local.retention.ms", "1000")]);
    let records = produce(&cluster, TOPIC, 40);
    assert_eq!(delete_records(&cluster, TOPIC, 5), (ErrorCode::None, 5));
    cluster.universe.pass(QUIET);
    assert_eq!((bucket.counters(), local_start(&cluster, 0, TOPIC)), (BucketCounters::default(), 5));

    configure(&cluster, &[ENABLE]);
    wait_until_tiered(&cluster, TOPIC);
    assert_eq!(read_all(&cluster, TOPIC), records[5..]);
}

fn advance_follower_start(cluster: &Cluster, first: i64) {
    let topic = image(cluster).topic(TOPIC).expect("the topic exists").id;
    let deletion = [DeleteRecords { key: PartitionKey { topic, index: 0 }, before: Some(Offset(first)) }];
    let cores = cluster.nodes[1].as_ref().expect("the broker runs").cores.clone();
    cluster.universe.run_until(1, async move {
        for core in cores.iter() {
            let _ = core.shard.retention().delete_records(&deletion).await;
        }
    });
}

/// Enables tiering while the follower's log starts after the first uploads. Returns the records that the follower has.
fn enable_with_a_later_start_on_the_follower() -> (Cluster, Vec<Record>) {
    let (cluster, _) = start(1, (BROKERS, BROKERS), &[]);
    create(&cluster, TOPIC, &[0, 1], &[("segment.bytes", "1048576"), ("retention.ms", "-1")]);
    roll(&cluster, TOPIC);
    let records = produce(&cluster, TOPIC, 10);
    cluster.universe.pass(QUIET);
    // Retention has advanced further on the follower, into the leader's active segment.
    let first = records[5].0;
    advance_follower_start(&cluster, first);
    assert_eq!([0, 1].map(|machine| local_start(&cluster, machine, TOPIC)), [0, first]);

    configure(&cluster, &[ENABLE]);
    wait_for(&cluster, "the first upload", || remote_end(&cluster, TOPIC) > 0);
    assert!(remote_end(&cluster, TOPIC) < first);
    (cluster, records[5..].to_vec())
}

#[test]
fn a_failover_to_a_replica_whose_log_starts_after_the_first_uploads_leaves_no_gap() {
    let (mut cluster, records) = enable_with_a_later_start_on_the_follower();
    cluster.kill(0);
    cluster.universe.pass(QUIET);
    assert_eq!(read_all(&cluster, TOPIC), records);
}

#[test]
fn a_restart_before_that_failover_leaves_no_gap_either() {
    let (mut cluster, records) = enable_with_a_later_start_on_the_follower();
    restart_all(&mut cluster);
    cluster.kill(0);
    cluster.universe.pass(QUIET);
    assert_eq!(read_all(&cluster, TOPIC), records);
}

#[test]
fn a_gap_that_opens_after_the_replica_has_reported_its_start_hides_no_uploads() {
    let (mut cluster, records) = enable_with_a_later_start_on_the_follower();
    cluster.universe.pass(SETTLED);
    advance_follower_start(&cluster, records[1].0);
    cluster.kill(0);
    cluster.universe.pass(QUIET);
    let (uploaded, error) = read_until_error(&cluster, 1, TOPIC, 0, Isolation::Uncommitted);
    assert_eq!((uploaded.len() as i64, error), (remote_end(&cluster, TOPIC), ErrorCode::KafkaStorageError));
}

#[test]
fn an_unclean_leader_skips_the_first_uploads_if_it_had_expired_the_same_records() {
    let (mut cluster, records) = enable_with_a_later_start_on_the_follower();
    configure(&cluster, &[("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")]);
    for other in [0, 2] {
        cluster.universe.net().block(1, other, true);
        cluster.universe.net().block(other, 1, true);
    }
    let isr = |cluster: &Cluster| image(cluster).topic(TOPIC).map(|topic| topic.partitions[0].isr.len());
    wait_for(&cluster, "the follower to leave the ISR", || isr(&cluster) == Some(1));
    cluster.kill(0);
    cluster.universe.net().heal();
    wait_for(&cluster, "the unclean election", || cluster.leader(TOPIC) == Some(1));
    cluster.universe.pass(QUIET);
    assert_eq!(read_all(&cluster, TOPIC), records);
}

#[test]
fn copy_disable_stops_uploads_but_keeps_both_tiers_readable() {
    let (cluster, bucket) = start_with_topic(BROKERS, &[("segment.bytes", "1048576")]);
    let remote = produce_tiered(&cluster, TOPIC, 40);
    let objects = bucket.segments();
    configure(&cluster, &[("remote.log.copy.disable", "true"), ("local.retention.ms", "-2")]);
    let records = [remote, roll(&cluster, TOPIC)].concat();
    cluster.universe.pass(QUIET);
    assert_eq!(bucket.segments(), objects);
    assert_eq!(read_all(&cluster, TOPIC), records);

    configure(&cluster, &[("remote.log.copy.disable", "false"), ("local.retention.ms", "1000")]);
    wait_until_tiered(&cluster, TOPIC);
    assert_eq!(read_all(&cluster, TOPIC), records);
}

#[test]
fn retention_still_empties_both_tiers_with_copy_disable() {
    let (cluster, bucket) = start_with_topic(BROKERS, &[]);
    produce_tiered(&cluster, TOPIC, 40);
    configure(&cluster, &[("remote.log.copy.disable", "true"), ("local.retention.ms", "-2")]);
    produce(&cluster, TOPIC, 10);
    configure(&cluster, &[("retention.ms", "2000")]);
    wait_for(&cluster, "the deletion of all objects", || bucket.segments().is_empty());
    wait_for(&cluster, "the deletion of all segments", || {
        (0..BROKERS).all(|machine| local_start(&cluster, machine, TOPIC) == 50)
    });
    assert_eq!((offset_of(&cluster, TOPIC, EARLIEST), read_all(&cluster, TOPIC)), (50, Vec::new()));
}

#[test]
fn disabling_deletes_the_old_objects_but_not_those_of_a_later_enabling() {
    let (cluster, bucket) = start_with_topic(BROKERS, &[]);
    produce_tiered(&cluster, TOPIC, 40);
    let old_objects = bucket.segments();
    configure(&cluster, &[("local.retention.ms", "-1")]);
    let local = produce(&cluster, TOPIC, 20);
    assert_eq!(set_configs(&cluster, TOPIC, &[DISABLE]), ErrorCode::InvalidConfig);
    assert_eq!(offset_of(&cluster, TOPIC, EARLIEST), 0);

    configure(&cluster, &[DISABLE, DELETE_ON_DISABLE]);
    assert_eq!([EARLIEST, LATEST_TIERED].map(|timestamp| offset_of(&cluster, TOPIC, timestamp)), [40, -1]);
    assert_eq!(fetch(&cluster, 0, TOPIC, 39, Isolation::Uncommitted).error, ErrorCode::OffsetOutOfRange);

    configure(&cluster, &[ENABLE, ("local.retention.ms", "1000")]);
    wait_until_tiered(&cluster, TOPIC);
    let mut new_objects = bucket.segments();
    new_objects.retain(|name| !old_objects.contains(name));
    assert!(bucket.object(&old_objects[0]).is_some(), "the new uploads must precede the deletion");
    cluster.universe.pass(QUIET);
    assert_eq!(bucket.segments(), new_objects);
    assert_eq!(read_all(&cluster, TOPIC), local);
}

#[test]
fn a_deleted_topics_objects_are_removed_after_an_outage_by_another_broker() {
    let (mut cluster, bucket) = start(1, (BROKERS, BROKERS), &[]);
    create_tiered(&cluster, "other", &[1, 2], &[]);
    let of_other = produce_tiered(&cluster, "other", 20);
    let other_objects = bucket.segments();
    create_tiered(&cluster, TOPIC, &[1, 2], &[]);
    produce_tiered(&cluster, TOPIC, 40);
    let mut released = bucket.segments();
    released.retain(|name| !other_objects.contains(name));

    bucket.faults(|faults| faults.is_down = true);
    cluster.delete(0, TOPIC);
    create_tiered(&cluster, TOPIC, &[1, 2], &[]);
    let of_successor = produce(&cluster, TOPIC, 20);
    cluster.universe.pass(QUIET);
    cluster.kill(0);
    cluster.universe.pass(SETTLED);
    bucket.heal();
    wait_until_tiered(&cluster, TOPIC);
    wait_for(&cluster, "the end of the deletion", || image(&cluster).remote().retired().len() == 0);
    assert!(released.iter().all(|name| bucket.object(name).is_none()));
    assert_eq!(bucket.counters().segments_deleted, released.len() as u64);
    assert_eq!((read_all(&cluster, TOPIC), read_all(&cluster, "other")), (of_successor, of_other));
}
