//! Replicas of tiered partitions: where they start, what they know when they lead, and how they delete records.

use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId};
use metadata::{METADATA_DIRECTORY, PartitionState};
use sim::SimNode;
use sim::bucket::{BUCKET_SETTINGS, SimBucket};
use sim::node::{POOL_BYTES, setup};
use storage::shard::{SalvageReplica, salvage_directory};
use wire::{ErrorCode, delete_records as delete, list_offsets};

use crate::cluster::{Cluster, SETTLED, WHOLE};
use crate::set_aside::set_aside;
use crate::tiering::fixture::{
    Isolation, KEEP_ACTIVE_SEGMENT, RECORD_BYTES, Record, create_tiered, delete_records, end_transaction,
    image, leader, local_start, log_end, offset_of, produce, produce_one, produce_tiered, read_all,
    read_from, remote_end, restart_all, roll, set_configs, start, wait_for, wait_until_tiered,
    wait_until_tiered_below, wall_ms,
};
use crate::txn_client::{replica, send};

const TOPIC: &str = "orders";
const MIN_ISR_1: (&str, &str) = ("min.insync.replicas", "1");
const KEEP_LOCAL: (&str, &str) = ("local.retention.ms", "-1");
const SMALL_SEGMENTS: (&str, &str) = ("segment.bytes", "1048576");
const IDEMPOTENT: i64 = 7;

/// Starts three brokers, and creates the topic on `machines`.
fn start_on(machines: &[usize], configs: &[(&'static str, &'static str)]) -> Cluster {
    let (cluster, _) = start(1, (3, 3), &[]);
    create_tiered(&cluster, TOPIC, machines, configs);
    cluster
}

fn state(cluster: &Cluster) -> PartitionState {
    image(cluster).topic(TOPIC).expect("the topic exists").partitions[0].clone()
}

fn kill_and_settle(cluster: &mut Cluster, machine: usize) {
    cluster.kill(machine);
    cluster.universe.pass(SETTLED);
}

/// Replaces the only running replica with one that is out of sync.
fn elect_unclean(cluster: &mut Cluster, old: usize, new: usize) {
    cluster.kill(old);
    cluster.start_some(vec![new]);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.elect(2), ErrorCode::None);
    cluster.universe.pass(SETTLED);
}

#[track_caller]
fn rejoin(cluster: &mut Cluster, replicas: usize) {
    cluster.start_all();
    wait_for(cluster, "a full ISR", || state(cluster).isr.len() == replicas);
}

#[track_caller]
fn move_to(cluster: &Cluster, machine: usize) {
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[machine])), ErrorCode::None);
    wait_for(cluster, "the reassignment", || state(cluster).reassignment.is_none());
    cluster.universe.pass(SETTLED);
    assert_eq!(leader(cluster, TOPIC), machine);
}

/// The first batch of the idempotent producer in `epoch`, with three records.
fn idempotent(cluster: &Cluster, epoch: i16) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(IDEMPOTENT), ProducerEpoch(epoch), 0);
    for _ in 0..3 {
        builder.push(wall_ms(cluster), None, Some(b"idempotent"), &[]);
    }
    builder.finish()
}

/// Checks that the leader recognizes a retry of the idempotent producer's batch in epoch 3, and fences epoch 2.
#[track_caller]
fn assert_knows_producer(cluster: &Cluster) {
    let (shard, key) = replica(cluster, leader(cluster, TOPIC), TOPIC);
    let producers = shard.reader().producers(key).expect("the partition is hosted");
    let known = producers.iter().find(|producer| producer.id == IDEMPOTENT);
    assert_eq!(known.map(|producer| (producer.epoch, producer.last_sequence)), Some((3, 2)));
    let end = log_end(cluster, TOPIC);
    assert_eq!(send(cluster, TOPIC, 9, vec![idempotent(cluster, 3)]), [ErrorCode::None]);
    assert_eq!(send(cluster, TOPIC, 9, vec![idempotent(cluster, 2)]), [ErrorCode::InvalidProducerEpoch]);
    assert_eq!(log_end(cluster, TOPIC), end, "a retry was appended");
}

#[test]
fn an_unclean_leader_with_a_short_log_continues_after_the_uploaded_records() {
    let mut cluster = start_on(&[0, 1], &[MIN_ISR_1, KEEP_LOCAL]);
    let mut records = produce(&cluster, TOPIC, 3);
    kill_and_settle(&mut cluster, 1);
    assert_eq!(set_configs(&cluster, TOPIC, &[("local.retention.ms", "1000")]), ErrorCode::None);
    records.extend(produce_tiered(&cluster, TOPIC, 20));
    elect_unclean(&mut cluster, 0, 1);
    assert_eq!((local_start(&cluster, 1, TOPIC), log_end(&cluster, TOPIC)), (23, 23));
    records.extend(produce(&cluster, TOPIC, 2));
    rejoin(&mut cluster, 2);
    wait_until_tiered(&cluster, TOPIC);
    assert_eq!(read_all(&cluster, TOPIC), records);
    assert!(
        set_aside(&cluster, 0).is_empty() && set_aside(&cluster, 1).is_empty(),
        "all records are uploaded"
    );
}

#[test]
fn a_replica_that_contradicts_the_uploads_sets_its_records_aside() {
    // The replica's log ends below, at or above the remote end, and it returns as a follower or as the leader.
    for (unique, leads) in [(3, false), (5, false), (9, false), (3, true), (9, true)] {
        let mut cluster = start_on(&[0, 1], &[MIN_ISR_1, KEEP_LOCAL]);
        let mut records = produce(&cluster, TOPIC, 2);
        kill_and_settle(&mut cluster, 1);
        let lost = produce(&cluster, TOPIC, unique);
        elect_unclean(&mut cluster, 0, 1);
        assert_eq!(set_configs(&cluster, TOPIC, &[("local.retention.ms", "1000")]), ErrorCode::None);
        records.extend(produce_tiered(&cluster, TOPIC, 5));
        if leads {
            elect_unclean(&mut cluster, 1, 0);
        }
        rejoin(&mut cluster, 2);
        assert_eq!(log_end(&cluster, TOPIC), 7, "{unique} records, leads: {leads}");
        records.extend(produce_tiered(&cluster, TOPIC, 2));
        assert_eq!(read_all(&cluster, TOPIC), records);
        let saved = set_aside(&cluster, 0);
        assert!(lost.iter().all(|(_, value)| saved.contains(value)), "{unique} records, leads: {leads}");
    }
}

/// Starts machine 0 as a standalone broker.
fn start_standalone(cluster: &mut Cluster, unclean: bool) {
    let (world, bucket) = (cluster.universe.machine(0).clone(), cluster.bucket());
    let mut setup = setup(2, &BUCKET_SETTINGS);
    setup.unclean = unclean;
    let launch = async move { SimNode::launch(&world, setup, None, Some(&bucket)).await };
    cluster.nodes[0] = Some(cluster.universe.run_until(0, launch).expect("it starts"));
    cluster.universe.pass(Duration::from_secs(1));
}

fn standalone(seed: u64, configs: &[(&'static str, &'static str)]) -> Cluster {
    let mut cluster = Cluster::unstarted(seed, 1, vec![2], 1, &[]);
    cluster.buckets[0] = Some(SimBucket::new(seed, cluster.universe.machine(0)));
    start_standalone(&mut cluster, false);
    create_tiered(&cluster, TOPIC, &[0], configs);
    cluster
}

/// Produces records and waits for their upload. Returns them without the last one, which is in the active segment.
fn upload_one_segment(cluster: &Cluster) -> Vec<Record> {
    let mut records = [produce(cluster, TOPIC, 5), roll(cluster, TOPIC)].concat();
    let (active, _) = records.pop().expect("a record");
    wait_for(cluster, "the upload", || remote_end(cluster, TOPIC) == active);
    records
}

#[test]
fn a_standalone_broker_that_lost_relaxed_records_does_not_reuse_uploaded_offsets() {
    let mut restarted = 0;
    for seed in 0..8 {
        // Roll by time, because records that fill a segment would cause a checkpoint, which flushes them.
        let mut cluster =
            standalone(seed, &[KEEP_LOCAL, ("segment.ms", "1000"), ("flush.messages", "1000000")]);
        let uploaded = produce(&cluster, TOPIC, 3);
        cluster.universe.pass(Duration::from_millis(1500));
        let (active, _) = produce(&cluster, TOPIC, 1)[0];
        wait_for(&cluster, "the upload", || remote_end(&cluster, TOPIC) >= active);
        cluster.crash(0);
        start_standalone(&mut cluster, true);
        restarted += usize::from(local_start(&cluster, 0, TOPIC) > 0);
        let next = produce(&cluster, TOPIC, 1);
        assert!(next[0].0 >= remote_end(&cluster, TOPIC), "seed {seed}");
        let read = read_all(&cluster, TOPIC);
        assert!(read.starts_with(&uploaded) && read.ends_with(&next), "seed {seed}");
    }
    assert!(restarted > 0, "no power failure lost an uploaded record");
}

#[test]
fn a_standalone_broker_with_an_older_log_continues_after_the_uploads_in_a_new_epoch() {
    let mut cluster = standalone(1, &[KEEP_LOCAL, SMALL_SEGMENTS]);
    let mut records = produce(&cluster, TOPIC, 2);
    let world = cluster.universe.machine(0).clone();
    let older = world.snapshot_disk();
    records.extend(upload_one_segment(&cluster));
    let epoch = state(&cluster).leader_epoch;
    cluster.kill(0);
    let newer = world.snapshot_disk();
    world.restore_disk(&older);
    world.restore_path(&newer, "meta");
    start_standalone(&mut cluster, false);
    assert!(state(&cluster).leader_epoch > epoch);
    assert_eq!(log_end(&cluster, TOPIC), remote_end(&cluster, TOPIC));
    records.extend(produce(&cluster, TOPIC, 1));
    assert_eq!(read_all(&cluster, TOPIC), records);
}

#[test]
fn salvage_leaves_uploaded_records_to_the_bucket_and_keeps_their_producers() {
    let mut cluster = standalone(1, &[KEEP_LOCAL, SMALL_SEGMENTS]);
    assert_eq!(send(&cluster, TOPIC, 9, vec![idempotent(&cluster, 3)]), [ErrorCode::None]);
    upload_one_segment(&cluster);
    let (records, uploaded_end) = (read_all(&cluster, TOPIC), remote_end(&cluster, TOPIC));
    let broker = state(&cluster).replicas[0];
    let hosted = SalvageReplica::in_directory(&image(&cluster), broker, METADATA_DIRECTORY, &[]);
    let node = cluster.nodes[0].take().expect("the broker runs");
    cluster.universe.run_until(0, async move { node.stop().await }).expect("a clean shutdown");
    cluster.crash(0);
    let world = cluster.universe.machine(0).clone();
    let segments = world.file_names(|name| name.starts_with("topics/") && name.ends_with(".log"));
    world.remove_file(&segments[0]);
    world.remove_file("cores");
    let salvage = async move { salvage_directory(&world.disk(POOL_BYTES), &hosted, world.now()).await };
    let salvaged =
        cluster.universe.run_until(0, salvage).expect("a working disk").expect("files are missing");
    assert!(salvaged.iter().all(|partition| partition.lost.is_empty()), "{salvaged:?}");
    start_standalone(&mut cluster, false);
    assert_eq!(local_start(&cluster, 0, TOPIC), uploaded_end);
    assert_eq!(read_all(&cluster, TOPIC), records);
    assert_knows_producer(&cluster);
}

#[test]
fn a_replaced_replica_joins_the_isr_while_the_local_start_keeps_moving() {
    let (mut cluster, _) = start(
        1,
        (3, 3),
        &[("remote.log.manager.task.interval.ms", "10"), ("log.retention.check.interval.ms", "10")],
    );
    create_tiered(&cluster, TOPIC, &[0, 1, 2], &[("local.retention.ms", "1")]);
    let mut records = produce(&cluster, TOPIC, 5);
    kill_and_settle(&mut cluster, 2);
    records.extend(produce_tiered(&cluster, TOPIC, 5));
    cluster.universe.machine(2).swap_in_empty_disk();
    cluster.give_directory(2);
    cluster.start_all();
    for round in 0.. {
        assert!(round < 1_000, "the replica did not join the ISR");
        records.extend(produce(&cluster, TOPIC, 1));
        cluster.universe.pass(Duration::from_millis(10));
        if round >= 50 && state(&cluster).isr.len() == 3 {
            break;
        }
        for machine in 0..3 {
            let start = cluster.ends_on(machine, TOPIC).map_or(0, |ends| ends.log_start.0);
            assert!(
                start <= remote_end(&cluster, TOPIC),
                "machine {machine} deleted records before their upload"
            );
        }
    }
    assert!(local_start(&cluster, 2, TOPIC) > 10, "the local start did not move");
    assert_eq!(
        read_from(&cluster, 2, TOPIC, 0, Isolation::Uncommitted).map(|read| read[..10].to_vec()),
        Ok(records[..10].to_vec())
    );
    assert_eq!(read_all(&cluster, TOPIC), records);
}

#[test]
fn a_new_replica_knows_the_producers_and_transactions_below_its_local_start() {
    // After 300 more markers, the leader no longer has the state at its local start in memory.
    for later_markers in [0, 300] {
        let mut cluster = start_on(&[0], &KEEP_ACTIVE_SEGMENT);
        assert_eq!(send(&cluster, TOPIC, 9, vec![idempotent(&cluster, 3)]), [ErrorCode::None]);
        let aborted =
            |sequence| produce_one(&cluster, TOPIC, (wall_ms(&cluster), RECORD_BYTES), Some((8, sequence)));
        aborted(0);
        let large = roll(&cluster, TOPIC);
        aborted(1);
        end_transaction(&cluster, TOPIC, 8, false);
        (0..later_markers).for_each(|_| end_transaction(&cluster, TOPIC, 9, true));
        let start = large[1].0;
        wait_until_tiered_below(&cluster, TOPIC, start);
        move_to(&cluster, 1);
        for restarts in [false, true] {
            if restarts {
                restart_all(&mut cluster);
            }
            assert_eq!(local_start(&cluster, 1, TOPIC), start);
            assert_knows_producer(&cluster);
            assert_eq!(read_from(&cluster, 1, TOPIC, 3, Isolation::Committed).as_deref(), Ok(&large[..]));
            assert_eq!(
                read_from(&cluster, 1, TOPIC, start, Isolation::Committed).as_deref(),
                Ok(&large[1..])
            );
        }
    }
}

#[test]
fn producers_outlive_an_emptied_local_log_on_every_replica() {
    let mut cluster = start_on(&[0, 1], &[MIN_ISR_1]);
    kill_and_settle(&mut cluster, 1);
    assert_eq!(send(&cluster, TOPIC, 9, vec![idempotent(&cluster, 3)]), [ErrorCode::None]);
    wait_until_tiered(&cluster, TOPIC);
    rejoin(&mut cluster, 2);
    restart_all(&mut cluster);
    assert_knows_producer(&cluster);
    // The state passes from the replica that was absent to a new one.
    move_to(&cluster, 1);
    assert_knows_producer(&cluster);
    move_to(&cluster, 2);
    assert_knows_producer(&cluster);
}

#[test]
fn a_new_replica_knows_the_producers_if_the_log_starts_inside_a_batch() {
    let cluster = start_on(&[0], &[KEEP_LOCAL]);
    assert_eq!(send(&cluster, TOPIC, 9, vec![idempotent(&cluster, 3)]), [ErrorCode::None]);
    let mut builder = BatchBuilder::new(Codec::None);
    for _ in 0..3 {
        builder.push(wall_ms(&cluster), None, Some(b"plain"), &[]);
    }
    assert_eq!(send(&cluster, TOPIC, 9, vec![builder.finish()]), [ErrorCode::None]);
    assert_eq!(delete_records(&cluster, TOPIC, 4), (ErrorCode::None, 4));
    move_to(&cluster, 1);
    assert_eq!(local_start(&cluster, 1, TOPIC), 4);
    assert_knows_producer(&cluster);
}

#[test]
fn a_deletion_records_the_clients_offset_and_reports_the_start_of_both_tiers() {
    for machines in [&[0][..], &[0, 1, 2]] {
        let mut cluster = start_on(machines, &KEEP_ACTIVE_SEGMENT);
        let records =
            [produce(&cluster, TOPIC, 9), roll(&cluster, TOPIC), produce(&cluster, TOPIC, 4)].concat();
        wait_until_tiered_below(&cluster, TOPIC, 10);
        assert_eq!(delete_records(&cluster, TOPIC, 16).0, ErrorCode::OffsetOutOfRange);
        for (offset, start) in [(0, 0), (4, 4), (2, 4), (12, 12), (-1, 15)] {
            assert_eq!(delete_records(&cluster, TOPIC, offset), (ErrorCode::None, start));
            assert_eq!(state(&cluster).log_start.0, start);
            assert!(machines.iter().all(|&machine| local_start(&cluster, machine, TOPIC) == start.max(10)));
            if offset == 4 {
                restart_all(&mut cluster);
            }
            assert_eq!(read_all(&cluster, TOPIC), records[start as usize..]);
        }
    }
}

#[test]
fn a_crash_during_a_deletion_deletes_all_of_the_requested_records_or_none() {
    let log_start_after_crash = |seed, micros| {
        let mut cluster = standalone(seed, &KEEP_ACTIVE_SEGMENT);
        let records =
            [produce(&cluster, TOPIC, 3), roll(&cluster, TOPIC), produce(&cluster, TOPIC, 4)].concat();
        wait_until_tiered_below(&cluster, TOPIC, 4);
        let partitions = vec![delete::Partition { partition_index: 0, offset: 7 }];
        let request =
            delete::Request { topics: vec![delete::Topic { name: TOPIC, partitions }], timeout_ms: 10_000 };
        let mut connection = cluster.connect(0);
        connection.send(2, &request);
        cluster.universe.pass(Duration::from_micros(micros));
        drop(connection);
        cluster.crash(0);
        start_standalone(&mut cluster, true);
        cluster.universe.pass(WHOLE);
        let start = offset_of(&cluster, TOPIC, list_offsets::EARLIEST);
        assert!(start == 0 || start == 7, "the log starts at {start} after {micros} µs");
        assert_eq!(read_all(&cluster, TOPIC), records[start as usize..], "after {micros} µs");
        start
    };

    let outcomes =
        [200, 500, 1_000, 2_000, 4_000, 8_000, 500_000].map(|micros| log_start_after_crash(1, micros));
    assert!(outcomes.contains(&7), "{outcomes:?}");

    // The deletion's first write starts at once, and the seed decides whether it survives the crash.
    assert!((1..=32).any(|seed| log_start_after_crash(seed, 0) == 0), "no crash lost the deletion");
}
