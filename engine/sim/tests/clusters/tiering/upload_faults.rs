//! A corrupt upload is never committed, a failed one orphans nothing, and archived objects do not stop uploads.

use std::time::Duration;

use wire::ErrorCode;

use super::fixture::Isolation::Uncommitted;
use super::fixture::*;

const ALWAYS: u32 = 1_000_000;

#[test]
fn corrupt_and_failed_uploads_are_retried_as_the_same_object() {
    for verifies_checksums in [true, false] {
        let (cluster, bucket) = start_with_topic(1, &[]);
        if !verifies_checksums {
            bucket.ignore_checksums();
        }
        let mut records = produce_tiered(&cluster, TOPIC, 20);
        let was_read_back = bucket.counters().bytes_read >= 20 * RECORD_BYTES as u64;
        assert_eq!(was_read_back, !verifies_checksums);

        bucket.faults(|faults| {
            (faults.corrupt_put_ppm, faults.error_ppm) = (ALWAYS / 2, ALWAYS / 10);
            faults.late_ppm = if verifies_checksums { ALWAYS / 2 } else { 0 };
        });
        records.extend(produce(&cluster, TOPIC, 100));
        wait_for(&cluster, "corrupt uploads", || bucket.counters().corrupted > 0);
        cluster.universe.pass(Duration::from_secs(1));
        bucket.heal();
        wait_until_tiered(&cluster, TOPIC);
        wait_for(&cluster, "the late PUTs", || !bucket.has_writes_in_flight());
        assert_eq!(read_all(&cluster, TOPIC), records);
        let stored: Vec<i64> = bucket.segments().iter().flat_map(|name| offsets_of(name)).collect();
        assert_eq!(stored, Vec::from_iter(0..120));
    }
}

#[test]
fn a_corrupt_put_that_arrives_late_replaces_no_committed_object() {
    let (cluster, bucket) = start_with_topic(1, &[]);
    bucket.ignore_checksums();
    let mut records = produce_tiered(&cluster, TOPIC, 5);
    bucket.faults(|faults| {
        (faults.corrupt_put_ppm, faults.late_ppm, faults.late_by_ms) = (ALWAYS, ALWAYS, 5_000..5_001);
    });
    records.extend(produce(&cluster, TOPIC, 20));
    wait_for(&cluster, "a corrupt upload", || bucket.counters().corrupted > 0);
    bucket.heal();
    wait_until_tiered(&cluster, TOPIC);
    wait_for(&cluster, "the late PUT", || !bucket.has_writes_in_flight());
    assert_eq!(read_all(&cluster, TOPIC), records);
}

#[test]
fn a_put_without_a_response_orphans_no_later_object_in_a_store_that_ignores_checksums() {
    let (cluster, bucket) = start_with_topic(1, &[("local.retention.ms", "-1")]);
    bucket.ignore_checksums();
    let records = produce(&cluster, TOPIC, 100);
    // These PUTs take effect only after the test, so any orphan is that of a successful PUT.
    bucket.faults(|faults| (faults.late_ppm, faults.late_by_ms) = (ALWAYS / 2, 3_600_000..3_600_001));
    assert_eq!(set_configs(&cluster, TOPIC, &[("local.retention.ms", "1000")]), ErrorCode::None);
    cluster.universe.pass(QUIET);
    bucket.heal();
    wait_until_tiered(&cluster, TOPIC);
    let stored: usize = bucket.segments().iter().map(|name| offsets_of(name).count()).sum();
    assert_eq!((stored, bucket.counters().segments_deleted), (100, 0));
    assert_eq!(read_all(&cluster, TOPIC), records);
}

#[test]
fn uploads_continue_when_all_objects_and_the_marker_are_archived() {
    let (mut cluster, bucket) = start_with_topic(1, &[]);
    let old = produce_tiered(&cluster, TOPIC, 60);
    let names = bucket.names();
    bucket.faults(|faults| faults.archived = names);
    restart_all(&mut cluster);
    let new = produce_tiered(&cluster, TOPIC, 20);
    assert_eq!(read_from(&cluster, 0, TOPIC, 60, Uncommitted), Ok(new.clone()));
    assert_eq!(read_from(&cluster, 0, TOPIC, 0, Uncommitted), Err(ErrorCode::KafkaStorageError));
    assert!(total(&cluster, 0, |core| core.bucket.unreadable_objects) > 0);

    bucket.heal();
    let all = Ok([old, new].concat());
    wait_for(&cluster, "the restored objects", || read_from(&cluster, 0, TOPIC, 0, Uncommitted) == all);
}
