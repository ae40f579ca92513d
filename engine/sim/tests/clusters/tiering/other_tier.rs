//! A read that one tier cannot serve uses the other, if that has the result.

use sim::bucket::SimBucket;
use sim::share_session::{ACCEPT, ack};
use wire::ErrorCode;
use wire::list_offsets::MAX_TIMESTAMP;

use super::fixture::Isolation::{Committed, Uncommitted};
use super::fixture::*;
use crate::cluster::{Cluster, WHOLE};
use crate::share_client::{ShareConsumer, set_group_configs};

const CORRUPT: i64 = 10;

/// Uploads records that also stay on the disk, and then corrupts the local copy of the one at [`CORRUPT`]. Returns the
/// records, and the timestamp of that one, which is the largest.
fn corrupt_after_upload() -> (Cluster, SimBucket, Vec<Record>, i64) {
    let (mut cluster, bucket) = start(1, (1, 1), &[("offsets.topic.num.partitions", "1")]);
    create_tiered(&cluster, TOPIC, &[0], &[("segment.bytes", "1048576"), ("local.retention.ms", "-1")]);
    let timestamp = wall_ms(&cluster) + 600_000;
    let mut records = produce(&cluster, TOPIC, CORRUPT as usize);
    records.push(produce_one(&cluster, TOPIC, (timestamp, RECORD_BYTES), None));
    records.extend(produce(&cluster, TOPIC, 10));
    records.extend(roll(&cluster, TOPIC));
    wait_for(&cluster, "the upload", || remote_end(&cluster, TOPIC) == log_end(&cluster, TOPIC) - 1);

    let node = cluster.nodes[0].take().unwrap();
    cluster.universe.run_until(0, async move { node.stop().await.unwrap() });
    cluster.universe.crash(0);
    let (world, text) = (cluster.universe.machine(0), records[CORRUPT as usize].1.as_bytes());
    let find = |bytes: &[u8]| bytes.windows(text.len()).position(|window| window == text);
    let mut segments = world.files(|name| name.ends_with(".log")).into_iter();
    let (name, position) = segments.find_map(|(name, bytes)| Some((name, find(&bytes)?))).unwrap();
    world.edit_file(&name, |bytes| bytes[position] ^= 4);
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    (cluster, bucket, records, timestamp)
}

#[test]
fn a_corrupt_local_batch_is_read_from_the_bucket() {
    let (mut cluster, bucket, records, timestamp) = corrupt_after_upload();
    for isolation in [Uncommitted, Committed] {
        assert_eq!(read_from(&cluster, 0, TOPIC, 0, isolation).as_ref(), Ok(&records));
    }
    assert_eq!([timestamp, MAX_TIMESTAMP].map(|time| offset_of(&cluster, TOPIC, time)), [CORRUPT; 2]);

    // Without an intact copy, only the batch itself is unreadable.
    bucket.segments().iter().for_each(|name| drop(bucket.remove(name)));
    restart_all(&mut cluster);
    let (before, after) = (&records[..CORRUPT as usize], &records[CORRUPT as usize + 1..]);
    let read = |from| read_until_error(&cluster, 0, TOPIC, from, Uncommitted);
    assert_eq!(read(0), (before.to_vec(), ErrorCode::CorruptMessage));
    assert_eq!(read(CORRUPT + 1), (after.to_vec(), ErrorCode::None));
}

#[test]
fn a_share_group_reads_a_corrupt_local_batch_from_the_bucket() {
    let (cluster, _, records, _) = corrupt_after_upload();
    let configs = [("share.auto.offset.reset", "earliest")];
    assert_eq!(set_group_configs(&cluster, "group", &configs), ErrorCode::None);
    let mut consumer = ShareConsumer::new(&cluster, "group", "member", TOPIC);
    let (mut delivered, mut acks) = (Vec::new(), Vec::new());
    wait_for(&cluster, "the delivery of all records", || {
        let response = consumer.fetch(&cluster, &acks);
        assert_eq!(response.first_error(), ErrorCode::None);
        acks = response.deliveries().iter().map(|&(offset, _)| ack(offset..=offset, ACCEPT)).collect();
        delivered.extend(response.deliveries());
        delivered.len() >= records.len()
    });
    assert_eq!(delivered, Vec::from_iter(records.iter().map(|(offset, _)| (*offset, 1))));
}

#[test]
fn lookups_of_local_records_survive_a_lost_copy_and_an_outage() {
    let (mut cluster, bucket) = start_with_topic(1, &[("segment.bytes", "1048576")]);
    produce_tiered(&cluster, TOPIC, 20);
    assert_eq!(set_configs(&cluster, TOPIC, &[("local.retention.ms", "-1")]), ErrorCode::None);
    let in_both_tiers = wall_ms(&cluster);
    roll(&cluster, TOPIC);
    wait_for(&cluster, "the upload", || remote_end(&cluster, TOPIC) == 21);
    let only_local = wall_ms(&cluster) + 1;
    produce_one(&cluster, TOPIC, (only_local, RECORD_BYTES), None);

    bucket.remove(&bucket.segments().into_iter().find(|name| offsets_of(name).contains(&20)).unwrap());
    restart_all(&mut cluster);
    bucket.faults(|faults| faults.is_down = true);
    assert_eq!([only_local, MAX_TIMESTAMP].map(|time| offset_of(&cluster, TOPIC, time)), [22; 2]);
    bucket.heal();
    cluster.universe.pass(WHOLE);
    assert_eq!(offset_of(&cluster, TOPIC, in_both_tiers), 20);
}
