//! A faulty bucket delays or fails the reads that need it, and nothing else. No read skips records.

use std::time::Duration;

use sim::bucket::SimBucket;
use wire::ErrorCode;
use wire::list_offsets::EARLIEST;

use super::fixture::Isolation::Uncommitted;
use super::fixture::*;
use crate::cluster::{BROKERS, WHOLE};
use crate::transactions::elect_first;

#[test]
fn records_accumulate_on_the_disks_while_the_bucket_is_down() {
    let (mut cluster, bucket) = start_with_topic(BROKERS, &[]);
    let remote = produce_tiered(&cluster, TOPIC, 20);
    bucket.faults(|faults| faults.is_down = true);
    let local = produce(&cluster, TOPIC, 30);
    cluster.universe.pass(QUIET);
    assert!(total(&cluster, 0, |core| core.upload_lag_bytes) >= 30 * RECORD_BYTES as u64);
    assert!(total(&cluster, 0, |core| core.upload_lag_seconds) > 0);

    restart_all(&mut cluster);
    let leader = leader(&cluster, TOPIC);
    wait_until_tiered_below(&cluster, TOPIC, 20);
    assert_eq!(read_from(&cluster, leader, TOPIC, 20, Uncommitted), Ok(local.clone()));

    // An error could make the consumer reset its position, and a local match for the timestamp would skip records.
    let waiting = fetch(&cluster, leader, TOPIC, 0, Uncommitted);
    assert_eq!((waiting.error, waiting.next, waiting.log_start), (ErrorCode::None, 0, 0));
    assert_eq!(offset_of(&cluster, TOPIC, EARLIEST), 0);
    assert!(list_offset(&cluster, TOPIC, 0).error_code.is_retriable());

    bucket.heal();
    wait_until_tiered(&cluster, TOPIC);
    wait_for(&cluster, "the end of the upload lag", || {
        total(&cluster, leader, |core| core.upload_lag_bytes) == 0
    });
    assert_eq!(read_all(&cluster, TOPIC), [remote, local].concat());
}

#[test]
fn followers_with_full_disks_rejoin_the_isr_after_an_outage() {
    let small_disks = [("ringlog.disk.floor.bytes", "2000000"), ("ringlog.disk.ballast.bytes", "0")];
    let (cluster, bucket) = start(1, (BROKERS, BROKERS), &small_disks);
    let configs = [
        ("segment.bytes", "1048576"),
        ("local.retention.ms", "-1"),
        ("local.retention.bytes", "10000000"),
        ("min.insync.replicas", "2"),
    ];
    create_tiered(&cluster, TOPIC, &[0, 1, 2], &configs);
    let mut records = roll(&cluster, TOPIC);
    wait_for(&cluster, "the first upload", || remote_end(&cluster, TOPIC) > 0);
    bucket.faults(|faults| faults.is_down = true);
    records.extend((0..25).flat_map(|_| roll(&cluster, TOPIC)));
    for machine in [1, 2] {
        // The disk must have space for the records that the follower has already accepted.
        for core in &cluster.nodes[machine].as_ref().expect("the follower runs").cores {
            let shard = core.shard.clone();
            let checkpoint = async move { shard.checkpointer().checkpoint_both().await };
            assert_eq!(cluster.universe.run_until(machine, checkpoint), Ok(true));
        }
    }
    for machine in [1, 2] {
        let follower = cluster.universe.machine(machine);
        follower.capacity(Some(follower.used() + 1_000_000));
        // The followers notice at once, so they refuse a batch that the leader accepts before it gets their reports.
        for core in &cluster.nodes[machine].as_ref().expect("the follower runs").cores {
            let (shard, now) = (core.shard.clone(), follower.now());
            let refresh = async move { shard.refresh_disk_space(now).await };
            assert!(cluster.universe.run_until(machine, refresh).is_ok());
        }
    }
    let large = " ".repeat(LARGE_RECORD_BYTES);
    wait_for(&cluster, "the followers to leave the ISR", || {
        let _ = cluster.produce(TOPIC, &large);
        cluster.in_sync(TOPIC) == 1
    });

    // The leader keeps the followers' last records, so only their own local retention can free their disks.
    bucket.heal();
    wait_for(&cluster, "a full ISR", || cluster.in_sync(TOPIC) == BROKERS);
    wait_for(&cluster, "the full disk reports to expire", || cluster.produce(TOPIC, "resumed").is_some());
    assert!(read_all(&cluster, TOPIC).starts_with(&records));
}

#[test]
fn a_hung_bucket_delays_neither_producers_nor_live_partitions_in_the_same_fetch() {
    const LIVE: [&str; 2] = ["live-a", "live-b"];
    const HANG: Duration = Duration::from_secs(30);
    let (cluster, bucket) = start_with_topic(BROKERS, &[]);
    // Two more topics cover both the core that waits for the bucket and the other core.
    LIVE.into_iter().for_each(|name| create_tiered(&cluster, name, &[0, 1, 2], &[]));
    let remote = produce_tiered(&cluster, TOPIC, 20);
    bucket.faults(|faults| (faults.is_hanging, faults.timeout) = (true, HANG));
    let mut later = produce(&cluster, TOPIC, 20);
    cluster.universe.pass(Duration::from_secs(3));

    let (began, max_wait_ms) = (cluster.universe.now(), HANG.as_millis() as i32);
    later.extend(produce(&cluster, TOPIC, 5));
    for name in LIVE {
        let live = produce(&cluster, name, 1);
        let fetched = fetch_topics(&cluster, 0, &[(TOPIC, 0), (name, 0)], Uncommitted, max_wait_ms);
        assert_eq!((fetched[0].error, fetched[0].next), (ErrorCode::None, 0));
        assert_eq!(fetched[1].records, live);
    }
    assert_eq!(read_from(&cluster, 0, TOPIC, 20, Uncommitted), Ok(later.clone()));
    let took = cluster.universe.now() - began;
    assert!(took < Duration::from_millis(400), "the requests took {took:?} of virtual time");

    bucket.heal();
    cluster.universe.pass(HANG);
    wait_until_tiered(&cluster, TOPIC);
    assert_eq!(read_all(&cluster, TOPIC), [remote, later].concat());
}

#[test]
fn a_waiting_fetch_completes_as_soon_as_its_block_is_loaded() {
    let (cluster, _) = start_with_topic(1, &[]);
    let records = produce_tiered(&cluster, TOPIC, 20);
    let began = cluster.universe.now();
    let fetched = fetch_topics(&cluster, 0, &[(TOPIC, 0)], Uncommitted, 30_000);
    assert_eq!(fetched[0].records.first(), records.first());
    assert!(cluster.universe.now() - began < Duration::from_millis(400));
}

/// Damages each object in turn. Reads must stop at that object with an error, and all other objects must stay readable.
fn check_each_object(damage: impl Fn(&SimBucket, &str, usize)) {
    let (mut cluster, bucket) = start_with_topic(1, &[]);
    let records = produce_tiered(&cluster, TOPIC, 170);
    for name in bucket.segments() {
        let (offsets, intact) = (offsets_of(&name), bucket.object(&name).expect("the object exists"));
        damage(&bucket, &name, intact.len());
        restart_all(&mut cluster);
        let (before, error) = read_until_error(&cluster, 0, TOPIC, 0, Uncommitted);
        assert_eq!(
            (&before[..], error),
            (&records[..offsets.start as usize], ErrorCode::KafkaStorageError),
            "{name}"
        );
        assert!(total(&cluster, 0, |core| core.bucket.unreadable_objects) > 0, "{name}");
        let after = read_from(&cluster, 0, TOPIC, offsets.end, Uncommitted);
        assert_eq!(after.as_deref(), Ok(&records[offsets.end as usize..]), "{name}");

        bucket.insert(&name, intact);
        wait_for(&cluster, "the restored object to be read", || {
            read_from(&cluster, 0, TOPIC, 0, Uncommitted).as_ref() == Ok(&records)
        });
    }
}

#[test]
fn a_missing_object_fails_only_the_reads_of_its_own_offsets() {
    check_each_object(|bucket, name, _| drop(bucket.remove(name)));
}

#[test]
fn a_corrupt_batch_fails_only_the_reads_of_its_own_object() {
    // This is the first batch's base offset, which the batch's own checksum does not cover.
    check_each_object(|bucket, name, _| bucket.corrupt(name, 7));
}

#[test]
fn a_corrupt_index_fails_only_the_reads_of_its_own_object() {
    check_each_object(|bucket, name, bytes| {
        let object = bucket.object(name).expect("the object exists");
        let from_index = u32::from_be_bytes(*object.last_chunk().expect("the trailer"));
        bucket.corrupt(name, bytes - from_index as usize);
    });
}

#[test]
fn a_broker_with_a_wrong_bucket_or_none_keeps_its_segments_and_fails_remote_reads() {
    // Machine 0 is also responsible for deleting objects.
    for (machine, has_bucket) in [(0, true), (1, true), (0, false)] {
        let case = format!("machine {machine}, has a bucket: {has_bucket}");
        let (mut cluster, bucket) = start_with_topic(BROKERS, &[]);
        let remote = produce_tiered(&cluster, TOPIC, 20);
        let wrong = SimBucket::new(2, cluster.universe.machine(0));
        cluster.kill(machine);
        cluster.buckets[machine] = has_bucket.then(|| wrong.clone());
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        elect_first(&cluster, TOPIC, [2, 0, 1]);
        let local = produce(&cluster, TOPIC, 20);
        cluster.universe.pass(QUIET);
        assert_eq!((remote_end(&cluster, TOPIC), local_start(&cluster, machine, TOPIC)), (40, 20), "{case}");

        elect_first(&cluster, TOPIC, [machine, 1 - machine, 2]);
        let local = [local, produce(&cluster, TOPIC, 20)].concat();
        cluster.universe.pass(QUIET);
        assert_eq!((remote_end(&cluster, TOPIC), wrong.names()), (40, Vec::new()), "{case}");
        assert!(!has_bucket || status(&cluster, machine).iter().any(|core| core.is_store_unusable), "{case}");
        assert_eq!(offset_of(&cluster, TOPIC, EARLIEST), 0, "{case}");
        assert_eq!(
            read_from(&cluster, machine, TOPIC, 0, Uncommitted),
            Err(ErrorCode::KafkaStorageError),
            "{case}"
        );
        assert_eq!(read_from(&cluster, machine, TOPIC, 20, Uncommitted), Ok(local.clone()), "{case}");

        cluster.buckets[machine] = Some(bucket);
        restart_all(&mut cluster);
        wait_until_tiered(&cluster, TOPIC);
        assert_eq!(read_all(&cluster, TOPIC), [remote, local].concat(), "{case}");
    }
}
