//! Consumers, share groups and ListOffsets see one log, whichever tier holds the records.

use sim::bucket::TIERING_SIZES;
use sim::share_session::{ACCEPT, ack};
use wire::ErrorCode;
use wire::list_offsets::{
    EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST, LATEST_TIERED, MAX_TIMESTAMP,
};

use super::fixture::Isolation::{Committed, Uncommitted};
use super::fixture::*;
use crate::cluster::{BROKERS, Cluster, SETTLED};
use crate::share_client::{ShareConsumer, call, set_group_configs};
use crate::transactions::elect_first;

/// Produces `remote` records that are only in the bucket, and then `local` records that are only on the disks.
fn fill_both_tiers(cluster: &Cluster, remote: usize, local: usize) -> Vec<Record> {
    let tiered = produce_tiered(cluster, TOPIC, remote);
    assert_eq!(set_configs(cluster, TOPIC, &[("local.retention.ms", "-1")]), ErrorCode::None);
    [tiered, produce(cluster, TOPIC, local)].concat()
}

/// Interleaves three transactions, each over several objects. The last one is aborted, and has records in both tiers
/// and its marker on the disk. Returns all records and the committed ones.
fn fill_with_transactions(cluster: &Cluster) -> (Vec<Record>, Vec<Record>) {
    const ABORTED: i64 = 7;
    const COMMITTED: i64 = 8;
    const ABORTED_LATE: i64 = 9;
    let write = |producer, sequence| {
        produce_one(cluster, TOPIC, (wall_ms(cluster), RECORD_BYTES), Some((producer, sequence)))
    };
    let (mut committed, mut aborted) = (produce(cluster, TOPIC, 3), Vec::new());
    for sequence in 0..20 {
        aborted.extend([write(ABORTED, sequence), write(ABORTED_LATE, sequence)]);
        committed.push(write(COMMITTED, sequence));
    }
    end_transaction(cluster, TOPIC, ABORTED, false);
    // The producer's next transaction must not be mistaken for its aborted one.
    committed.extend((20..25).map(|sequence| write(ABORTED, sequence)));
    end_transaction(cluster, TOPIC, ABORTED, true);
    end_transaction(cluster, TOPIC, COMMITTED, true);
    committed.extend(roll(cluster, TOPIC));
    let boundary = log_end(cluster, TOPIC) - 1;
    aborted.push(write(ABORTED_LATE, 20));
    end_transaction(cluster, TOPIC, ABORTED_LATE, false);
    committed.extend(produce(cluster, TOPIC, 3));
    wait_until_tiered_below(cluster, TOPIC, boundary);
    aborted.extend(committed.clone());
    aborted.sort();
    (aborted, committed)
}

fn from_offset(records: &[Record], from: i64) -> Vec<Record> {
    records.iter().filter(|(offset, _)| *offset >= from).cloned().collect()
}

#[test]
fn a_sequential_consumer_gets_whole_blocks_without_copies() {
    let (cluster, _) = start_with_topic(1, &[]);
    let records = produce_tiered(&cluster, TOPIC, 100);
    let cores = &cluster.nodes[0].as_ref().expect("the broker runs").cores;
    let copied = || cores.iter().map(|core| core.counters.record_bytes_copied.get()).sum::<u64>();
    let before = copied();
    assert_eq!(read_from(&cluster, 0, TOPIC, 1, Uncommitted), Ok(from_offset(&records, 1)));
    let bytes = (copied() - before) as usize;
    assert!(
        records.len() * RECORD_BYTES > 4 * TIERING_SIZES.block_bytes,
        "the read must span several blocks"
    );
    assert!(
        bytes < TIERING_SIZES.block_bytes,
        "{bytes} bytes were copied, but only the first block is partial"
    );
}

#[test]
fn a_consumer_reads_from_any_offset_on_any_replica() {
    let by_rack = ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector");
    let (cluster, bucket) = start(1, (BROKERS, BROKERS), &[by_rack]);
    create_tiered(&cluster, TOPIC, &[0, 1, 2], &[]);
    let records = fill_both_tiers(&cluster, 200, 10);
    assert!(bucket.segments().len() > TIERING_SIZES.fanout.pow(2), "the spine must have three levels");
    cluster.universe.pass(SETTLED);
    for (nth, from) in (0..210).step_by(19).chain([199, 200]).enumerate() {
        let read = read_from(&cluster, nth % BROKERS, TOPIC, from, Uncommitted);
        assert_eq!(read, Ok(from_offset(&records, from)), "from {from}");
    }
    for offset in [0, 205] {
        let fetched = fetch(&cluster, 0, TOPIC, offset, Uncommitted);
        assert_eq!((fetched.log_start, fetched.high_watermark), (0, 210), "at {offset}");
    }
    assert_eq!(fetch(&cluster, 0, TOPIC, 211, Uncommitted).error, ErrorCode::OffsetOutOfRange);
}

#[test]
fn only_read_committed_skips_aborted_transactions_in_both_tiers() {
    let (mut cluster, _) = start_with_topic(BROKERS, &KEEP_ACTIVE_SEGMENT);
    let (all, committed) = fill_with_transactions(&cluster);
    let check = |cluster: &Cluster| {
        for from in (0..log_end(cluster, TOPIC)).step_by(7) {
            let read = |isolation| read_from(cluster, leader(cluster, TOPIC), TOPIC, from, isolation);
            assert_eq!(read(Uncommitted), Ok(from_offset(&all, from)), "from {from}");
            assert_eq!(read(Committed), Ok(from_offset(&committed, from)), "from {from}");
        }
    };
    check(&cluster);
    restart_all(&mut cluster);
    cluster.kill(leader(&cluster, TOPIC));
    cluster.universe.pass(SETTLED);
    check(&cluster);
}

#[test]
fn share_groups_read_both_tiers_at_both_isolation_levels() {
    let (cluster, _) = start(1, (1, 1), &[("offsets.topic.num.partitions", "1")]);
    create_tiered(&cluster, TOPIC, &[0], &KEEP_ACTIVE_SEGMENT);
    let (all, committed) = fill_with_transactions(&cluster);
    for (level, expected) in [("read_uncommitted", all), ("read_committed", committed)] {
        let configs = [("share.auto.offset.reset", "earliest"), ("share.isolation.level", level)];
        assert_eq!(set_group_configs(&cluster, level, &configs), ErrorCode::None);
        let mut consumer = ShareConsumer::new(&cluster, level, "member", TOPIC);
        let (mut delivered, mut acks) = (Vec::new(), Vec::new());
        wait_for(&cluster, "the delivery of the last record", || {
            let response = consumer.fetch(&cluster, &acks);
            assert_eq!(response.first_error(), ErrorCode::None);
            acks = response.deliveries().iter().map(|&(offset, _)| ack(offset..=offset, ACCEPT)).collect();
            delivered.extend(response.deliveries());
            delivered.last().is_some_and(|(offset, _)| offset + 1 == log_end(&cluster, TOPIC))
        });
        // A share consumer may acquire transaction markers, which it then skips.
        let records = read_all(&cluster, TOPIC);
        delivered.retain(|(offset, _)| records.iter().any(|record| record.0 == *offset));
        assert_eq!(delivered, Vec::from_iter(expected.iter().map(|(offset, _)| (*offset, 1))), "{level}");
    }
}

#[test]
fn list_offsets_reports_the_tier_boundaries_with_their_leader_epochs() {
    let (cluster, _) = start_with_topic(BROKERS, &[]);
    let boundaries = || {
        [EARLIEST, LATEST_TIERED, EARLIEST_LOCAL, LATEST]
            .map(|timestamp| offset_of(&cluster, TOPIC, timestamp))
    };
    assert_eq!(boundaries(), [0, -1, 0, 0]);
    let epoch = |timestamp| list_offset(&cluster, TOPIC, timestamp).leader_epoch;
    let first_epoch = epoch(LATEST);
    produce_tiered(&cluster, TOPIC, 20);
    elect_first(&cluster, TOPIC, [1, 2, 0]);
    let second_epoch = epoch(LATEST);
    fill_both_tiers(&cluster, 20, 5);
    elect_first(&cluster, TOPIC, [2, 0, 1]);

    assert_eq!(boundaries(), [0, 39, 40, 45]);
    assert_eq!(offset_of(&cluster, TOPIC, EARLIEST_PENDING_UPLOAD), 40);
    assert!(first_epoch < second_epoch && second_epoch < epoch(LATEST));
    assert_eq!(
        [EARLIEST, LATEST_TIERED, EARLIEST_LOCAL].map(epoch),
        [first_epoch, second_epoch, second_epoch]
    );
}

#[test]
fn timestamp_lookups_find_the_first_match_in_either_tier() {
    let (cluster, _) = start_with_topic(1, &KEEP_ACTIVE_SEGMENT);
    let now = wall_ms(&cluster);
    // The timestamps mostly rise, but every third record is older than its predecessors.
    let mut timestamps: Vec<i64> =
        (0..100).map(|n| now - 5_000 + n * 10 - if n % 3 == 2 { 250 } else { 0 }).collect();
    let write = |timestamp, bytes| drop(produce_one(&cluster, TOPIC, (timestamp, bytes), None));
    timestamps.iter().for_each(|timestamp| write(*timestamp, RECORD_BYTES));
    for timestamp in [now - 6_000, now - 4_500] {
        write(timestamp, LARGE_RECORD_BYTES);
        timestamps.push(timestamp);
    }
    wait_until_tiered_below(&cluster, TOPIC, 101);
    let look_up = |timestamp| {
        let response = list_offset(&cluster, TOPIC, timestamp);
        assert_eq!(response.error_code, ErrorCode::None);
        (response.offset, response.timestamp)
    };
    assert_eq!(look_up(MAX_TIMESTAMP), (99, timestamps[99]));

    write(now, RECORD_BYTES);
    timestamps.push(now);
    assert_eq!(look_up(MAX_TIMESTAMP), (102, now));
    let first_match =
        |target| (0..).zip(timestamps.iter().copied()).find(|(_, timestamp)| *timestamp >= target);
    for target in (now - 5_100..now - 3_900).step_by(35).chain([0, now, now + 1]) {
        assert_eq!(look_up(target), first_match(target).unwrap_or((-1, -1)), "{} ms ago", now - target);
    }

    assert_eq!(delete_records(&cluster, TOPIC, 40), (ErrorCode::None, 40));
    assert_eq!(look_up(0), (40, timestamps[40]));
}

#[test]
fn a_long_history_costs_no_startup_reads_and_bounded_memory() {
    let (mut cluster, bucket) = start_with_topic(1, &[]);
    let records = produce_tiered(&cluster, TOPIC, 1_000);
    let downloaded = || bucket.counters().bytes_read as usize;
    let before = downloaded();
    restart_all(&mut cluster);
    assert!(
        downloaded() - before < TIERING_SIZES.block_bytes,
        "startup read {} bytes",
        downloaded() - before
    );

    let before = downloaded();
    assert_eq!(fetch(&cluster, 0, TOPIC, 500, Uncommitted).records.first(), Some(&records[500]));
    assert!(
        downloaded() - before < 2 * TIERING_SIZES.read_bytes,
        "one fetch read {} bytes",
        downloaded() - before
    );

    let before = downloaded();
    assert_eq!(read_all(&cluster, TOPIC), records);
    assert!(
        downloaded() - before < 2 * records.len() * RECORD_BYTES,
        "a scan read {} bytes",
        downloaded() - before
    );
    let limit = (TIERING_SIZES.read_bytes + TIERING_SIZES.upload_bytes) as u64;
    assert!(status(&cluster, 0).iter().all(|core| core.memory_bytes <= limit));
}

#[test]
fn a_new_broker_copies_only_the_local_part_and_serves_both_tiers() {
    let (mut cluster, _) = start(1, (BROKERS, BROKERS + 1), &[]);
    create_tiered(&cluster, TOPIC, &[0, 1, 2], &KEEP_ACTIVE_SEGMENT);
    let (all, committed) = fill_with_transactions(&cluster);
    cluster.give_directory(3);
    cluster.start_all();
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[3, 1, 2])), ErrorCode::None);
    wait_for(&cluster, "the new broker to lead", || cluster.leader(TOPIC) == Some(3));
    cluster.universe.pass(SETTLED);

    assert_eq!(local_start(&cluster, 3, TOPIC), remote_end(&cluster, TOPIC));
    let downloaded = total(&cluster, 3, |core| core.bucket.downloaded_bytes);
    assert!(downloaded < TIERING_SIZES.object_bytes as u64, "joining downloaded {downloaded} bytes");
    assert_eq!(read_all(&cluster, TOPIC), all);
    assert_eq!(read_from(&cluster, 3, TOPIC, 0, Committed), Ok(committed));
}

#[test]
fn a_read_from_the_bucket_does_not_wait_for_min_bytes() {
    use wire::List;
    use wire::fetch::{Partition, Request, Topic};

    let (cluster, _) = start_with_topic(1, &[]);
    produce_tiered(&cluster, TOPIC, 10);
    let partitions = [Partition { partition_max_bytes: i32::MAX, ..Default::default() }];
    let topics = [Topic { topic: TOPIC, partitions: List::of(&partitions), ..Default::default() }];
    let request =
        Request { max_wait_ms: 20_000, min_bytes: i32::MAX, topics: List::of(&topics), ..Default::default() };

    let began = cluster.universe.now();
    assert!(call(&cluster, 0, 12, &request).len() > RECORD_BYTES);
    assert!((cluster.universe.now() - began).as_secs() < 10, "the fetch timed out in virtual time");
}
