//! `local.retention.*` limits the disk. `retention.*` and DeleteRecords limit both tiers together.

use std::time::Duration;

use wire::ErrorCode;
use wire::list_offsets::{EARLIEST, EARLIEST_LOCAL};

use super::fixture::Isolation::Uncommitted;
use super::fixture::*;
use crate::cluster::{BROKERS, Cluster, SETTLED};

/// Asserts that the log starts with `records`, and that the offset before them is out of range.
#[track_caller]
fn assert_log_is(cluster: &Cluster, records: &[Record]) {
    assert_eq!(read_all(cluster, TOPIC), records);
    let start = offset_of(cluster, TOPIC, EARLIEST);
    let below = fetch(cluster, leader(cluster, TOPIC), TOPIC, start - 1, Uncommitted);
    assert_eq!(below.error, ErrorCode::OffsetOutOfRange);
}

#[test]
fn uploaded_segments_stay_on_the_disk_until_local_retention_passes() {
    let (cluster, _) =
        start_with_topic(BROKERS, &[("segment.bytes", "1048576"), ("local.retention.ms", "-1")]);
    // Each record has its own segment.
    let records = [roll(&cluster, TOPIC), roll(&cluster, TOPIC)].concat();
    let local_starts = || [0, 1, 2].map(|machine| local_start(&cluster, machine, TOPIC));
    cluster.universe.pass(QUIET);
    assert_eq!((remote_end(&cluster, TOPIC), local_starts()), (3, [0; BROKERS]));

    assert_eq!(set_configs(&cluster, TOPIC, &[("local.retention.bytes", "1000000")]), ErrorCode::None);
    cluster.universe.pass(QUIET);
    assert_eq!(local_starts(), [2; BROKERS]);

    // The time limit also closes the active segment.
    assert_eq!(set_configs(&cluster, TOPIC, &[("local.retention.ms", "1000")]), ErrorCode::None);
    wait_until_tiered_below(&cluster, TOPIC, 4);
    assert_eq!(read_all(&cluster, TOPIC), records);
}

#[test]
fn time_retention_deletes_expired_objects_and_the_log_continues_after_them() {
    let (cluster, bucket) = start_with_topic(BROKERS, &[("retention.ms", "40000")]);
    let old = produce_tiered(&cluster, TOPIC, 40);
    let old_objects = bucket.segments();
    cluster.universe.pass(Duration::from_secs(25));
    let new = produce_tiered(&cluster, TOPIC, 40);
    assert_eq!(read_all(&cluster, TOPIC), [old, new.clone()].concat());

    wait_for(&cluster, "the old records to expire", || offset_of(&cluster, TOPIC, EARLIEST) == 40);
    assert_eq!(
        bucket.counters().segments_deleted,
        0,
        "objects must outlive the log start by the delete delay"
    );
    wait_for(&cluster, "the deletion of the old objects", || {
        old_objects.iter().all(|name| bucket.object(name).is_none())
    });
    assert_log_is(&cluster, &new);

    wait_for(&cluster, "the deletion of all objects", || bucket.segments().is_empty());
    assert_log_is(&cluster, &[]);
    let latest = produce_tiered(&cluster, TOPIC, 20);
    assert_log_is(&cluster, &latest);
}

/// A Kafka leader once counted such bytes twice after an election, and deleted retained records (KAFKA-20732).
#[test]
fn size_retention_counts_bytes_in_both_tiers_once() {
    let configs =
        [("segment.bytes", "1048576"), ("local.retention.ms", "-1"), ("retention.bytes", "2500000")];
    let (mut cluster, bucket) = start_with_topic(BROKERS, &configs);
    let records = [roll(&cluster, TOPIC), roll(&cluster, TOPIC)].concat();
    cluster.universe.pass(QUIET);
    cluster.kill(0);
    cluster.universe.pass(QUIET);
    assert_eq!((remote_end(&cluster, TOPIC), offset_of(&cluster, TOPIC, EARLIEST_LOCAL)), (3, 0));
    assert_eq!(remote_log(&cluster, TOPIC).map(|log| log.start.0), Some(0));

    // The last record is only on the disk, and counts too.
    let configs = [("retention.bytes", "1000000"), ("local.retention.bytes", "1")];
    assert_eq!(set_configs(&cluster, TOPIC, &configs), ErrorCode::None);
    wait_for(&cluster, "the deletion of two objects", || bucket.segments().len() == 1);
    cluster.universe.pass(QUIET);
    assert_log_is(&cluster, &records[2..]);
}

#[test]
fn delete_records_inside_an_object_survives_a_leader_change() {
    let (mut cluster, bucket) = start_with_topic(BROKERS, &[]);
    let records = produce_tiered(&cluster, TOPIC, 80);
    let kept = bucket.segments().split_off(2);
    let start = offsets_of(&kept[0]).start + 1;
    assert_eq!(delete_records(&cluster, TOPIC, start), (ErrorCode::None, start));
    assert_log_is(&cluster, &records[start as usize..]);
    assert_eq!(delete_records(&cluster, TOPIC, 1), (ErrorCode::None, start));

    cluster.kill(0);
    cluster.universe.pass(SETTLED);
    assert_log_is(&cluster, &records[start as usize..]);
    cluster.universe.pass(QUIET);
    assert_eq!(bucket.segments(), kept);
    assert_log_is(&cluster, &records[start as usize..]);
}

#[test]
fn delete_records_above_the_remote_end_releases_every_object() {
    let (cluster, bucket) = start_with_topic(BROKERS, &[]);
    produce_tiered(&cluster, TOPIC, 40);
    assert_eq!(set_configs(&cluster, TOPIC, &[("local.retention.ms", "-1")]), ErrorCode::None);
    let local = produce(&cluster, TOPIC, 10);
    assert_eq!(delete_records(&cluster, TOPIC, 45), (ErrorCode::None, 45));
    assert_log_is(&cluster, &local[5..]);
    wait_for(&cluster, "the deletion of all objects", || bucket.segments().is_empty());

    assert_eq!(set_configs(&cluster, TOPIC, &[("local.retention.ms", "1000")]), ErrorCode::None);
    wait_until_tiered(&cluster, TOPIC);
    cluster.universe.pass(QUIET);
    assert_log_is(&cluster, &local[5..]);
}
