//! An upload waits for the repair of a corrupt batch while an intact copy may exist, and otherwise passes it.

use std::time::Duration;

use base::io::{BLOCK, FileName};
use wire::ErrorCode;
use wire::list_offsets::EARLIEST;

use super::fixture::Isolation::{Committed, Uncommitted};
use super::fixture::*;
use crate::cluster::{BROKERS, Cluster, WHOLE};

const RECORDS: usize = 12;

fn start_without_uploads(replicas: &[usize]) -> Cluster {
    let brokers = if replicas.len() == 1 { 1 } else { BROKERS };
    let (cluster, _) = start(1, (brokers, brokers), &[]);
    let configs = [
        ("remote.log.copy.disable", "true"),
        ("local.retention.ms", "-2"),
        ("segment.ms", "5000"),
        ("index.interval.bytes", "1"),
        ("min.insync.replicas", "1"),
    ];
    create_tiered(&cluster, TOPIC, replicas, &configs);
    cluster
}

/// Writes records that are not uploaded yet, and stops all brokers. Two more records close their segment.
fn stopped_with_records(replicas: &[usize]) -> (Cluster, Vec<Record>) {
    let mut cluster = start_without_uploads(replicas);
    let mut records = produce(&cluster, TOPIC, RECORDS);
    cluster.universe.pass(Duration::from_secs(6));
    records.extend(produce(&cluster, TOPIC, 2));
    (0..cluster.nodes.len()).rev().for_each(|machine| stop(&mut cluster, machine));
    (cluster, records)
}

fn stop(cluster: &mut Cluster, machine: usize) {
    let node = cluster.nodes[machine].take().expect("the broker runs");
    cluster.universe.run_until(machine, async move { node.stop().await }).expect("a clean shutdown");
    cluster.crash(machine);
}

/// Returns the segment file that holds a record, and the position of its value.
fn locate(cluster: &Cluster, machine: usize, (_, text): &Record) -> (String, usize) {
    let find = |bytes: &[u8]| bytes.windows(text.len()).position(|window| window == text.as_bytes());
    let segments =
        cluster.universe.machine(machine).files(|name| name.starts_with("topics/") && name.ends_with(".log"));
    segments
        .into_iter()
        .find_map(|(name, bytes)| Some((name, find(&bytes)?)))
        .expect("the record is in a segment")
}

fn flip_bit(cluster: &Cluster, machine: usize, record: &Record) {
    let (name, position) = locate(cluster, machine, record);
    cluster.universe.machine(machine).edit_file(&name, |bytes| bytes[position] ^= 4);
}

fn start_uploads(cluster: &mut Cluster, machines: &[usize]) {
    cluster.start_some(machines.to_vec());
    cluster.universe.pass(WHOLE);
    let configs = [("remote.log.copy.disable", "false"), ("local.retention.ms", "1000")];
    assert_eq!(set_configs(cluster, TOPIC, &configs), ErrorCode::None);
}

/// Checks that the whole log is tiered, and that a consumer stops at offset `lost` and can continue after it.
#[track_caller]
fn assert_only_lost(cluster: &Cluster, records: &[Record], lost: usize) {
    wait_until_tiered(cluster, TOPIC);
    assert_eq!(offset_of(cluster, TOPIC, EARLIEST), 0);
    let read = |from| read_until_error(cluster, leader(cluster, TOPIC), TOPIC, from, Committed);
    assert_eq!(read(0), (records[..lost].to_vec(), ErrorCode::KafkaStorageError));
    assert_eq!(read(lost as i64 + 1), (records[lost + 1..].to_vec(), ErrorCode::None));
}

#[track_caller]
fn assert_all_expire(cluster: &Cluster) {
    assert_eq!(set_configs(cluster, TOPIC, &[("retention.ms", "1000")]), ErrorCode::None);
    wait_for(cluster, "total retention", || offset_of(cluster, TOPIC, EARLIEST) == log_end(cluster, TOPIC));
}

#[test]
fn a_batch_without_an_intact_copy_fails_only_its_own_reads_and_expires() {
    for (replicas, lost) in [(&[0][..], 0), (&[0], RECORDS - 1), (&[0, 1, 2], 5)] {
        let (mut cluster, records) = stopped_with_records(replicas);
        replicas.iter().for_each(|&machine| flip_bit(&cluster, machine, &records[lost]));
        start_uploads(&mut cluster, replicas);
        assert_only_lost(&cluster, &records, lost);
        if lost == 0 {
            assert_eq!(list_offset(&cluster, TOPIC, 0).error_code, ErrorCode::KafkaStorageError);
        }
        assert_all_expire(&cluster);
    }
}

#[test]
fn lost_transaction_outcomes_fail_only_their_read_committed_fetches() {
    let mut cluster = start_without_uploads(&[0, 2]);
    let write = |producer: i64, sequence: i32| {
        produce_one(&cluster, TOPIC, (wall_ms(&cluster), RECORD_BYTES), Some((producer, sequence)))
    };
    let mut aborted = vec![write(7, 0)];
    cluster.universe.pass(Duration::from_secs(6));
    aborted.extend((1..8).map(|sequence| write(7, sequence)));
    end_transaction(&cluster, TOPIC, 7, false);
    cluster.universe.pass(Duration::from_secs(6));
    let mut committed = Vec::new();
    for sequence in 0..2 {
        committed.push(write(8, sequence));
        end_transaction(&cluster, TOPIC, 8, true);
    }
    (0..BROKERS).rev().for_each(|machine| stop(&mut cluster, machine));
    for machine in [0, 2] {
        let index = locate(&cluster, machine, &aborted[3]).0.replace(".log", ".txnindex");
        cluster.universe.machine(machine).edit_file(&index, |bytes| bytes[9] ^= 4);
        flip_bit(&cluster, machine, &aborted[3]);
    }
    start_uploads(&mut cluster, &[0, 1]);
    cluster.universe.pass(QUIET);
    assert_eq!(remote_end(&cluster, TOPIC), 0, "the stopped replica may be intact");

    cluster.start_all();
    wait_until_tiered(&cluster, TOPIC);
    let read =
        |from: i64, isolation| read_until_error(&cluster, leader(&cluster, TOPIC), TOPIC, from, isolation);
    for (offset, _) in &aborted {
        assert_eq!(read(*offset, Committed), (vec![], ErrorCode::KafkaStorageError), "offset {offset}");
    }
    assert_eq!(read(0, Uncommitted), (aborted[..3].to_vec(), ErrorCode::KafkaStorageError));
    assert_eq!(read(4, Uncommitted), ([&aborted[4..], &committed[..]].concat(), ErrorCode::None));
    assert_eq!(read(committed[0].0, Committed), (committed, ErrorCode::None));
}

/// Writes an aborted and a committed transaction, stops all brokers, and corrupts offset 0 on every replica. Returns
/// the committed record and the name of the transaction index.
fn stopped_with_transactions(replicas: &[usize]) -> (Cluster, Record, String) {
    let mut cluster = start_without_uploads(replicas);
    let lost = produce(&cluster, TOPIC, 1).remove(0);
    let [_, committed] = [7, 8]
        .map(|producer| produce_one(&cluster, TOPIC, (wall_ms(&cluster), RECORD_BYTES), Some((producer, 0))));
    end_transaction(&cluster, TOPIC, 7, false);
    end_transaction(&cluster, TOPIC, 8, true);
    cluster.universe.pass(Duration::from_secs(6));
    for sequence in 0..2 {
        produce_one(&cluster, TOPIC, (wall_ms(&cluster), RECORD_BYTES), Some((9, sequence)));
        end_transaction(&cluster, TOPIC, 9, false);
    }
    (0..cluster.nodes.len()).rev().for_each(|machine| stop(&mut cluster, machine));
    let index = locate(&cluster, 0, &lost).0.replace(".log", ".txnindex");
    replicas.iter().for_each(|&machine| flip_bit(&cluster, machine, &lost));
    (cluster, committed, index)
}

#[test]
fn an_upload_takes_transaction_outcomes_from_a_follower_with_an_intact_index() {
    let (mut cluster, committed, index) = stopped_with_transactions(&[0, 2]);
    cluster.universe.machine(0).edit_file(&index, |bytes| bytes[9] ^= 4);
    start_uploads(&mut cluster, &[0, 1]);
    cluster.start_all();
    wait_until_tiered(&cluster, TOPIC);
    assert_eq!(read_from(&cluster, 0, TOPIC, 1, Committed), Ok(vec![committed]));
}

#[test]
fn an_upload_waits_for_a_transaction_index_until_it_is_readable_or_replaced() {
    for is_replaced in [false, true] {
        let (mut cluster, committed, index) = stopped_with_transactions(&[0]);
        let world = cluster.universe.machine(0).clone();
        world.faults(|faults| faults.bad_blocks = [(FileName::new(index.clone()), [0].into())].into());
        start_uploads(&mut cluster, &[0]);
        cluster.universe.pass(QUIET);
        if is_replaced {
            stop(&mut cluster, 0);
            world.edit_file(&index, |bytes| bytes.fill(0));
        }
        world.faults(|faults| faults.bad_blocks.clear());
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        wait_until_tiered(&cluster, TOPIC);
        let expected = if is_replaced { Err(ErrorCode::KafkaStorageError) } else { Ok(vec![committed]) };
        assert_eq!(read_from(&cluster, 0, TOPIC, 1, Committed), expected);
    }
}

/// Returns a cluster whose uploads wait at offset 5, of which only the stopped machine 2 has an intact copy.
fn waiting_for_a_replica() -> (Cluster, Vec<Record>) {
    let (mut cluster, records) = stopped_with_records(&[0, 2]);
    flip_bit(&cluster, 0, &records[5]);
    start_uploads(&mut cluster, &[0, 1]);
    cluster.universe.pass(QUIET);
    assert_eq!(remote_end(&cluster, TOPIC), 5);
    (cluster, records)
}

#[test]
fn a_batch_is_repaired_from_a_replica_that_was_down_before_it_is_uploaded() {
    let (mut cluster, records) = waiting_for_a_replica();
    cluster.start_all();
    wait_until_tiered(&cluster, TOPIC);
    assert_eq!(read_all(&cluster, TOPIC), records);
}

#[test]
fn the_wait_for_a_replica_ends_with_its_removal_or_the_expiry_of_the_batch() {
    let (cluster, records) = waiting_for_a_replica();
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0])), ErrorCode::None);
    assert_only_lost(&cluster, &records, 5);
    assert_all_expire(&waiting_for_a_replica().0);
}

#[test]
fn a_removed_replica_is_kept_if_the_leader_uploads_a_placeholder_for_its_records() {
    let (mut cluster, records) = waiting_for_a_replica();
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0])), ErrorCode::None);
    assert_only_lost(&cluster, &records, 5);
    cluster.start_all();
    cluster.universe.pass(3 * WHOLE);
    assert!(is_set_aside(&cluster, 2, &records[5]));
}

#[test]
fn a_removed_replica_expires_once_its_records_are_read_from_the_leader_or_the_bucket() {
    for is_uploaded in [false, true] {
        let (mut cluster, records) = stopped_with_records(&[0, 2]);
        cluster.start_some(vec![0, 1]);
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.reassign(0, TOPIC, Some(&[0])), ErrorCode::None);
        if is_uploaded {
            start_uploads(&mut cluster, &[]);
            wait_until_tiered(&cluster, TOPIC);
        }
        cluster.start_all();
        wait_for(&cluster, "the removal", || is_set_aside(&cluster, 2, &records[5]));
        wait_for(&cluster, "expiry", || !is_set_aside(&cluster, 2, &records[5]));
    }
}

#[test]
fn a_removed_replica_is_verified_without_pauses_between_scans() {
    const SCAN_INTERVAL_S: usize = 10;
    /// The time for which a broker repeats a request for a batch that the leader does not provide.
    const LEADER_WAIT_S: usize = 3;

    let mut cluster = start_without_uploads(&[0, 2]);
    let records = produce(&cluster, TOPIC, 16 * RECORDS);
    stop(&mut cluster, 2);
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0])), ErrorCode::None);
    start_uploads(&mut cluster, &[]);
    wait_until_tiered(&cluster, TOPIC);

    let bucket = cluster.bucket();
    bucket.faults(|faults| faults.latency_us = 400_000..400_001);
    cluster.start_all();
    wait_for(&cluster, "the removal", || is_set_aside(&cluster, 2, &records[5]));
    let before = bucket.counters().bytes_read;
    wait_for(&cluster, "the first reads", || bucket.counters().bytes_read > before + 20_000);

    let mut read_by_second = Vec::new();
    while is_set_aside(&cluster, 2, &records[5]) {
        assert!(read_by_second.len() < 300, "the entry did not expire");
        read_by_second.push(bucket.counters().bytes_read);
        cluster.universe.pass(Duration::from_secs(1));
    }

    assert!(read_by_second.len() > SCAN_INTERVAL_S, "one scan read all records");
    assert!(read_by_second.chunk_by(u64::eq).all(|pause| pause.len() < LEADER_WAIT_S), "{read_by_second:?}");
}

fn is_set_aside(cluster: &Cluster, machine: usize, (_, text): &Record) -> bool {
    let is_segment = |name: &str| name.starts_with("set-aside/") && name.ends_with(".log");
    let segments = cluster.universe.machine(machine).visible_files(is_segment);
    segments.iter().any(|(_, bytes)| bytes.windows(text.len()).any(|window| window == text.as_bytes()))
}

#[test]
fn an_upload_waits_while_a_replica_has_the_end_of_the_corrupt_range() {
    let (mut cluster, records) = stopped_with_records(&[0, 2]);
    [(0, 5), (0, 6), (2, 5)].into_iter().for_each(|(machine, at)| flip_bit(&cluster, machine, &records[at]));
    start_uploads(&mut cluster, &[0, 1, 2]);
    cluster.universe.pass(2 * QUIET);
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[2])), ErrorCode::None);
    cluster.universe.pass(WHOLE);
    assert_only_lost(&cluster, &records, 5);
}

#[test]
fn an_upload_waits_at_a_read_error_until_the_block_is_readable_or_replaced() {
    for is_replaced in [false, true] {
        let (mut cluster, records) = stopped_with_records(&[0]);
        let (world, (name, position)) =
            (cluster.universe.machine(0).clone(), locate(&cluster, 0, &records[5]));
        let block = position / BLOCK;
        world.faults(|faults| {
            faults.bad_blocks = [(FileName::new(name.clone()), [block as u64].into())].into()
        });
        start_uploads(&mut cluster, &[0]);
        cluster.universe.pass(QUIET);
        assert!(remote_end(&cluster, TOPIC) <= 5);
        if is_replaced {
            stop(&mut cluster, 0);
            world.edit_file(&name, |bytes| bytes[block * BLOCK..][..BLOCK].fill(0));
        }
        world.faults(|faults| faults.bad_blocks.clear());
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        wait_until_tiered(&cluster, TOPIC);
        assert_eq!(read_from(&cluster, 0, TOPIC, 0, Committed).is_err(), is_replaced);
        assert_eq!(read_from(&cluster, 0, TOPIC, 8, Committed).as_deref(), Ok(&records[8..]));
    }
}

#[test]
fn uploads_and_retention_continue_after_all_objects_are_lost() {
    let (mut cluster, bucket) = start_with_topic(1, &[]);
    produce_tiered(&cluster, TOPIC, 50);
    bucket.segments().iter().for_each(|name| drop(bucket.remove(name)));
    restart_all(&mut cluster);
    let later = produce_tiered(&cluster, TOPIC, 2);
    assert_eq!(read_from(&cluster, 0, TOPIC, 50, Committed), Ok(later));
    assert_all_expire(&cluster);
}
