//! A leader that continues after the uploaded records knows their producers.

use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId};
use sim::bucket::SimBucket;
use wire::ErrorCode;

use super::fixture::Isolation::Committed;
use super::fixture::*;
use super::full_disks::send_with_acks_1;
use crate::cluster::{BROKERS, Cluster, SETTLED};
use crate::txn_client::send;

const ORDERS: &str = "orders";

/// Starts a cluster in which the replica on machine 1 is down and empty.
fn start_without_follower(configs: &[(&'static str, &'static str)]) -> (Cluster, SimBucket) {
    let (mut cluster, bucket) = start(1, (BROKERS, BROKERS), &[]);
    create_tiered(&cluster, ORDERS, &[0, 1], &[&[("min.insync.replicas", "1")], configs].concat());
    cluster.kill(1);
    cluster.universe.pass(SETTLED);
    (cluster, bucket)
}

fn elect_follower(cluster: &mut Cluster) {
    cluster.kill(0);
    cluster.start_some(vec![1]);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.elect(2), ErrorCode::None);
    cluster.universe.pass(SETTLED);
}

fn wait_for_restart(cluster: &Cluster) {
    wait_for(cluster, "the restart of the log", || log_end(cluster, ORDERS) == remote_end(cluster, ORDERS));
    cluster.universe.pass(SETTLED);
}

/// Sends a batch of an idempotent producer, and returns whether it was appended.
#[track_caller]
fn appends(cluster: &Cluster, producer: i64, sequence: i32) -> bool {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(producer), ProducerEpoch(0), sequence);
    builder.push(wall_ms(cluster), None, Some(b"idempotent"), &[]);
    let end = log_end(cluster, ORDERS);
    assert_eq!(send(cluster, ORDERS, 9, vec![builder.finish()]), [ErrorCode::None]);
    log_end(cluster, ORDERS) > end
}

#[test]
fn retries_of_uploaded_batches_are_recognized_after_an_outage_and_by_a_new_follower() {
    let (mut cluster, bucket) = start_without_follower(&[]);
    assert!((0..5).all(|sequence| appends(&cluster, 1, sequence)));
    produce(&cluster, ORDERS, 50);
    assert!((0..5).all(|sequence| appends(&cluster, 2, sequence)));
    wait_until_tiered(&cluster, ORDERS);
    // Now only a snapshot has the first producer.
    bucket.remove(&bucket.segments()[0]);
    bucket.faults(|faults| faults.is_down = true);
    elect_follower(&mut cluster);
    assert_eq!(log_end(&cluster, ORDERS), 0, "the leader must wait for the bucket");
    bucket.heal();
    wait_for_restart(&cluster);
    for machine in [1, 2] {
        assert_eq!(cluster.reassign(2, ORDERS, Some(&[machine])), ErrorCode::None);
        wait_for(&cluster, "the reassignment", || cluster.leader(ORDERS) == Some(machine));
        cluster.universe.pass(SETTLED);
        assert!(!(0..5).any(|sequence| appends(&cluster, 1, sequence) || appends(&cluster, 2, sequence)));
    }
    assert!(appends(&cluster, 1, 5) && appends(&cluster, 2, 5));
}

#[test]
fn a_leader_waits_for_an_archived_object_and_then_recognizes_its_retries() {
    let (mut cluster, bucket) = start_without_follower(&[]);
    assert!(appends(&cluster, 1, 0));
    wait_until_tiered(&cluster, ORDERS);
    let objects = bucket.segments();
    bucket.faults(|faults| faults.archived = objects);
    elect_follower(&mut cluster);
    assert_eq!(cluster.produce(ORDERS, "refused"), None);
    bucket.heal();
    wait_for_restart(&cluster);
    assert!(!appends(&cluster, 1, 0) && appends(&cluster, 1, 1));
}

#[test]
fn a_resumed_unclean_leader_commits_only_its_earlier_records_below_min_insync_replicas() {
    // The leader is suspended to restart its log at the remote end, or else to apply the deletion.
    for (local_retention, end) in [("1000", 5), ("-1", 3)] {
        let (mut cluster, _) = start(1, (BROKERS, BROKERS), &[]);
        let configs = [("min.insync.replicas", "1"), ("local.retention.ms", local_retention)];
        create_tiered(&cluster, ORDERS, &[0, 1], &configs);
        let mut records = produce(&cluster, ORDERS, 3);
        cluster.kill(1);
        cluster.universe.pass(SETTLED);
        records.extend(produce(&cluster, ORDERS, 2));
        if end == 5 {
            wait_until_tiered(&cluster, ORDERS);
        }
        assert_eq!(delete_records(&cluster, ORDERS, 1), (ErrorCode::None, 1));
        assert_eq!(set_configs(&cluster, ORDERS, &[("min.insync.replicas", "2")]), ErrorCode::None);
        elect_follower(&mut cluster);
        assert_eq!(send_with_acks_1(&cluster, ORDERS, 0), end as i64);
        cluster.universe.pass(SETTLED);
        assert_eq!(read_all(&cluster, ORDERS), records[1..end]);

        cluster.kill(1);
        cluster.start_some(vec![1]);
        cluster.universe.pass(SETTLED);
        let committed = |cluster: &Cluster| cluster.ends_on(1, ORDERS).map(|ends| ends.high_watermark.0);
        assert!(committed(&cluster) <= Some(end as i64));
        cluster.start_all();
        wait_for(&cluster, "the second copy", || committed(&cluster) == Some(end as i64 + 1));
    }
}

#[test]
fn many_producers_are_replayed_from_objects_without_snapshots_and_past_a_lost_one() {
    let (mut cluster, bucket) = start_without_follower(&[]);
    assert!((0..40).all(|producer| appends(&cluster, producer, 0)));
    produce_tiered(&cluster, ORDERS, 50);
    produce_tiered(&cluster, ORDERS, 1);
    let last = remote_log(&cluster, ORDERS).expect("records are uploaded").last;
    let removed = bucket.remove(bucket.segments().last().expect("an object"));
    assert_eq!(
        removed.len() as u32,
        last.data_bytes + last.index_bytes,
        "a small object has a large snapshot"
    );
    elect_follower(&mut cluster);
    wait_for_restart(&cluster);
    assert!(!(0..40).any(|producer| appends(&cluster, producer, 0)));
}

#[test]
fn retries_of_intact_objects_are_recognized_when_the_newest_objects_are_lost() {
    // With one producer, the newest intact object has a snapshot. With 40, the search goes on through its spine.
    for (producers, lost, is_truncated) in [(1, 2, false), (40, 3, false), (1, 4, true)] {
        let (mut cluster, bucket) = start_without_follower(&[]);
        assert!((0..producers).all(|producer| appends(&cluster, producer, 0)));
        produce_tiered(&cluster, ORDERS, 50);
        produce(&cluster, ORDERS, 4);
        assert!(appends(&cluster, 0, 1));
        wait_until_tiered(&cluster, ORDERS);
        let intact = bucket.segments().len();
        for _ in 0..lost {
            produce_tiered(&cluster, ORDERS, 1);
        }
        let records = read_all(&cluster, ORDERS);
        let lose = |name: String| {
            let bytes = bucket.remove(&name);
            if is_truncated {
                bucket.insert(&name, bytes.slice(..RECORD_BYTES));
            }
            (name, bytes)
        };
        let originals: Vec<_> = bucket.segments().into_iter().skip(intact).map(lose).collect();
        assert_eq!(originals.len(), lost);
        bucket.faults(|faults| faults.corrupt_get_ppm = 200_000);
        elect_follower(&mut cluster);
        wait_for_restart(&cluster);
        bucket.heal();

        let retries = (0..producers).map(|producer| (producer, 0)).chain([(0, 1)]);
        let duplicates =
            retries.filter(|&(producer, sequence)| appends(&cluster, producer, sequence)).count();
        assert!(appends(&cluster, 0, 2), "the partition must be writable without the lost objects");
        for (name, bytes) in originals {
            bucket.insert(&name, bytes);
        }
        cluster.universe.pass(QUIET);
        let read = read_all(&cluster, ORDERS);
        assert_eq!(read[..records.len()], records);
        assert_eq!((duplicates, read.len()), (0, records.len() + 1), "{lost} lost objects");
    }
}

#[test]
fn a_leader_that_has_lost_every_object_stores_a_retry_as_the_only_copy() {
    let (mut cluster, bucket) = start_without_follower(&[]);
    assert!(appends(&cluster, 1, 0));
    for _ in 0..3 {
        produce_tiered(&cluster, ORDERS, 1);
    }
    for name in bucket.segments() {
        bucket.remove(&name);
    }
    elect_follower(&mut cluster);
    wait_for_restart(&cluster);
    assert!(appends(&cluster, 1, 0) && !appends(&cluster, 1, 0));
    assert_eq!(read_until_error(&cluster, 1, ORDERS, 0, Committed), (vec![], ErrorCode::KafkaStorageError));
}

#[test]
fn transactions_whose_markers_were_not_uploaded_keep_their_outcome() {
    // After 300 more markers, the leader can no longer roll its state back to the uploaded offsets.
    for later_markers in [0, 300] {
        let (mut cluster, _) =
            start_without_follower(&[("segment.ms", "5000"), ("local.retention.ms", "-1")]);
        let write = |cluster: &Cluster, producer, sequence| {
            produce_one(cluster, ORDERS, (wall_ms(cluster), RECORD_BYTES), Some((producer, sequence)))
        };
        write(&cluster, 1, 0);
        // This transaction delays the upload until all markers are written.
        write(&cluster, 4, 0);
        let mut committed = [vec![write(&cluster, 2, 0)], produce(&cluster, ORDERS, 40)].concat();
        cluster.universe.pass(Duration::from_secs(6));
        produce(&cluster, ORDERS, 3);
        end_transaction(&cluster, ORDERS, 1, false);
        end_transaction(&cluster, ORDERS, 2, true);
        (0..later_markers).for_each(|_| end_transaction(&cluster, ORDERS, 3, true));
        end_transaction(&cluster, ORDERS, 4, false);
        wait_for(&cluster, "the upload", || remote_end(&cluster, ORDERS) == 43);
        elect_follower(&mut cluster);
        wait_for_restart(&cluster);

        committed.push(write(&cluster, 1, 1));
        write(&cluster, 2, 1);
        end_transaction(&cluster, ORDERS, 1, true);
        end_transaction(&cluster, ORDERS, 2, false);
        assert_eq!(read_from(&cluster, 1, ORDERS, 0, Committed), Ok(committed));
    }
}
