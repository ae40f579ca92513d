//! Only closed segments below the last stable offset are uploaded, and only verified uploads release local segments.

use std::ops::Range;

use sim::bucket::SimBucket;
use wire::ErrorCode;

use super::fixture::*;
use crate::cluster::{BROKERS, SETTLED};

const ALWAYS: u32 = 1_000_000;

/// Asserts that the bucket's objects cover exactly `offsets`, without gaps or overlaps.
#[track_caller]
fn assert_covers(bucket: &SimBucket, offsets: Range<i64>) {
    let covered: Vec<i64> = bucket.segments().iter().flat_map(|name| offsets_of(name)).collect();
    assert_eq!(covered, Vec::from_iter(offsets));
}

#[test]
fn the_active_segment_and_open_transactions_are_not_uploaded() {
    const PRODUCER: i64 = 7;
    let (cluster, bucket) = start_with_topic(BROKERS, &KEEP_ACTIVE_SEGMENT);
    let mut records = produce(&cluster, TOPIC, 20);
    cluster.universe.pass(QUIET);
    assert_covers(&bucket, 0..0);

    records.extend(roll(&cluster, TOPIC));
    let closed_end = log_end(&cluster, TOPIC) - 1;
    let open = produce_one(&cluster, TOPIC, (wall_ms(&cluster), RECORD_BYTES), Some((PRODUCER, 0)));
    records.push(open);
    records.extend(roll(&cluster, TOPIC));
    let active_base = log_end(&cluster, TOPIC) - 1;
    cluster.universe.pass(QUIET);
    assert_covers(&bucket, 0..closed_end);
    wait_until_tiered_below(&cluster, TOPIC, closed_end);

    end_transaction(&cluster, TOPIC, PRODUCER, true);
    cluster.universe.pass(QUIET);
    assert_covers(&bucket, 0..active_base);
    assert_eq!(read_from(&cluster, 0, TOPIC, 0, Isolation::Committed), Ok(records));
}

#[test]
fn each_new_leader_continues_exactly_at_the_remote_end() {
    let (mut cluster, bucket) = start_with_topic(BROKERS, &[]);
    let mut records = Vec::new();
    for _ in 0..BROKERS {
        records.extend(produce_tiered(&cluster, TOPIC, 25));
        // The next leader has to upload these.
        records.extend(produce(&cluster, TOPIC, 5));
        cluster.kill(leader(&cluster, TOPIC));
        cluster.universe.pass(SETTLED);
        cluster.start_all();
        wait_for(&cluster, "a full ISR", || {
            cluster.leader(TOPIC).is_some() && cluster.in_sync(TOPIC) == BROKERS
        });
        cluster.universe.pass(SETTLED);
    }
    wait_until_tiered(&cluster, TOPIC);
    assert_covers(&bucket, 0..90);
    assert_eq!(read_all(&cluster, TOPIC), records);
}

#[test]
fn an_acknowledged_put_that_stored_nothing_releases_no_segment() {
    let (cluster, bucket) = start_with_topic(BROKERS, &[]);
    let mut records = produce_tiered(&cluster, TOPIC, 20);
    bucket.faults(|faults| faults.lost_put_ppm = ALWAYS);
    records.extend(produce(&cluster, TOPIC, 20));
    let uploaded = total(&cluster, 0, |core| core.bucket.uploaded_bytes);
    cluster.universe.pass(QUIET);
    assert!(total(&cluster, 0, |core| core.bucket.uploaded_bytes) > uploaded + RECORD_BYTES as u64);
    wait_until_tiered_below(&cluster, TOPIC, 20);

    bucket.heal();
    wait_until_tiered(&cluster, TOPIC);
    assert_eq!(read_all(&cluster, TOPIC), records);
}

#[test]
fn a_put_that_times_out_but_succeeds_leaves_no_orphan() {
    let (cluster, bucket) = start_with_topic(BROKERS, &[]);
    // With a store that verifies checksums, the retry would reuse the object.
    bucket.ignore_checksums();
    let mut records = produce_tiered(&cluster, TOPIC, 20);
    let committed = bucket.segments();
    bucket.faults(|faults| faults.late_ppm = ALWAYS);
    records.extend(produce(&cluster, TOPIC, 20));
    wait_for(&cluster, "a late PUT to take effect", || bucket.segments().len() > committed.len());
    cluster.universe.pass(QUIET);
    wait_until_tiered_below(&cluster, TOPIC, 20);

    bucket.heal();
    wait_until_tiered(&cluster, TOPIC);
    cluster.universe.pass(QUIET);
    assert_eq!(read_all(&cluster, TOPIC), records);
    assert_covers(&bucket, 0..40);

    assert_eq!(delete_records(&cluster, TOPIC, 40), (ErrorCode::None, 40));
    wait_for(&cluster, "the deletion of all objects", || bucket.segments().is_empty());
}
