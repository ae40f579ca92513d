//! Whatever frees space works on full disks.

use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId, Site, decide};
use storage::shard::SpaceLevel;
use wire::{ErrorCode, List, Records};

use super::fixture::*;
use crate::cluster::{BROKERS, Cluster, SETTLED};
use crate::set_aside::{lose_metadata, set_aside};
use crate::share_client::{call, decode};
use crate::txn_client::{create, replica};

const FLOOR: u64 = 4_000_000;
const SMALL_DISKS: [(&str, &str); 2] =
    [("ringlog.disk.floor.bytes", "4000000"), ("ringlog.disk.ballast.bytes", "0")];
const TWO_COPIES: (&str, &str) = ("min.insync.replicas", "2");
const PRODUCER: i64 = 7;
const SECOND: Duration = Duration::from_secs(1);

fn leave_free(cluster: &Cluster, machine: usize, bytes: u64) {
    let disk = cluster.universe.machine(machine);
    disk.capacity(Some(disk.used() + bytes));
}

/// Sends a record without waiting long for the followers.
fn send_large(cluster: &Cluster) -> Option<ErrorCode> {
    cluster.send(TOPIC, 0, &" ".repeat(60_000), 10).map(|(error, _)| error)
}

/// Produces until the leader refuses. The followers' disks differ in size, and the leader's is unlimited.
fn fill_followers(cluster: &Cluster) {
    leave_free(cluster, 1, FLOOR + 1_000_000);
    leave_free(cluster, 2, FLOOR + 3_000_000);
    cluster.universe.pass(SECOND);
    let mut refusals = 0;
    wait_for(cluster, "the leader to refuse producers", || {
        refusals = if send_large(cluster) == Some(ErrorCode::KafkaStorageError) { refusals + 1 } else { 0 };
        refusals == 80
    });
}

#[track_caller]
fn assert_recovers(cluster: &Cluster) {
    wait_for(cluster, "a full ISR that accepts records", || {
        cluster.in_sync(TOPIC) == BROKERS && cluster.produce(TOPIC, "resumed").is_some()
    });
}

fn with_open_transaction() -> Cluster {
    let (cluster, _) = start(1, (BROKERS, BROKERS), &SMALL_DISKS);
    create_tiered(&cluster, TOPIC, &[0, 1, 2], &[TWO_COPIES, ("segment.bytes", "1048576")]);
    produce_one(&cluster, TOPIC, (wall_ms(&cluster), RECORD_BYTES), Some((PRODUCER, 0)));
    cluster
}

#[test]
fn ending_a_transaction_frees_the_disks_of_full_followers() {
    for restarts in [false, true] {
        let mut cluster = with_open_transaction();
        fill_followers(&cluster);
        if restarts {
            restart_all(&mut cluster);
        }
        end_transaction(&cluster, TOPIC, PRODUCER, false);
        assert_recovers(&cluster);
        assert_eq!(read_all(&cluster, TOPIC).len() as i64, log_end(&cluster, TOPIC) - 1);
    }
}

#[test]
fn a_marker_is_replicated_when_offset_commits_are_refused() {
    let cluster = with_open_transaction();
    (0..BROKERS).for_each(|machine| leave_free(&cluster, machine, FLOOR * 3 / 8));
    cluster.universe.pass(2 * SECOND);
    assert_eq!(replica(&cluster, 1, TOPIC).0.space().space_level(), SpaceLevel::Out);
    end_transaction(&cluster, TOPIC, PRODUCER, true);
    assert!(cluster.ends(TOPIC).iter().all(|ends| ends.log_end.0 == 2));
}

#[test]
fn lowering_min_insync_replicas_releases_records_that_fit_on_no_follower() {
    let (cluster, _) = start(1, (BROKERS, BROKERS), &SMALL_DISKS);
    create_tiered(&cluster, TOPIC, &[0, 1, 2], &[TWO_COPIES, ("max.message.bytes", "4000000")]);
    (1..BROKERS).for_each(|machine| leave_free(&cluster, machine, FLOOR + 1_000_000));
    cluster.universe.pass(SECOND);
    let _ = cluster.send(TOPIC, 0, &" ".repeat(2_600_000), 10);
    wait_for(&cluster, "the followers to leave the ISR", || cluster.in_sync(TOPIC) == 1);
    assert_eq!(set_configs(&cluster, TOPIC, &[("min.insync.replicas", "1")]), ErrorCode::None);
    assert_recovers(&cluster);
}

/// Sends a large record of an idempotent producer with `acks=1`, and returns its offset.
fn send_to_leader_only(cluster: &Cluster, sequence: i32) -> i64 {
    send_with_acks_1(cluster, TOPIC, sequence)
}

pub(super) fn send_with_acks_1(cluster: &Cluster, name: &'static str, sequence: i32) -> i64 {
    use wire::produce::{PartitionData, Request, Response, TopicData};
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(PRODUCER + 1), ProducerEpoch(0), sequence);
    builder.push(wall_ms(cluster), Some(&b"key"[..]), Some(" ".repeat(100_000).as_bytes()), &[]);
    let batch = builder.finish();
    let partitions = [PartitionData { index: 0, records: Records::copied(&batch) }];
    let topics = [TopicData { name, partition_data: List::of(&partitions), ..Default::default() }];
    let request =
        Request { transactional_id: None, acks: 1, timeout_ms: 1_000, topic_data: List::of(&topics) };
    let body = call(cluster, leader(cluster, name), 9, &request);
    let response: Response = decode(9, &body);
    let topic = response.responses.iter().next().expect("the topic");
    let partition = topic.partition_responses.iter().next().expect("the partition");
    assert_eq!(partition.error_code, ErrorCode::None, "sequence {sequence}");
    partition.base_offset
}

#[test]
fn records_that_fit_on_no_follower_are_deleted_once_they_expire() {
    const TAIL: i32 = 60;
    const ONE_HOUR: (&str, &str) = ("retention.ms", "3600000");
    for is_tiered in [false, true] {
        println!("tiered: {is_tiered}");
        let (mut cluster, _) = start(1, (BROKERS, BROKERS), &SMALL_DISKS);
        let create_topic = if is_tiered { create_tiered } else { create };
        create_topic(&cluster, TOPIC, &[0, 2], &[TWO_COPIES, ONE_HOUR]);
        produce_one(&cluster, TOPIC, (wall_ms(&cluster), RECORD_BYTES), Some((PRODUCER, 0)));
        // The follower's first frame needs a larger journal file. One of the full size would not fit above the floor.
        leave_free(&cluster, 2, FLOOR + 4_000_000);
        cluster.kill(2);
        wait_for(&cluster, "the follower to leave the ISR", || cluster.in_sync(TOPIC) == 1);
        (0..TAIL).for_each(|sequence| _ = send_to_leader_only(&cluster, sequence));
        let end = log_end(&cluster, TOPIC);
        cluster.start_all();
        cluster.universe.pass(12 * SECOND);
        let held = cluster.ends_on(0, TOPIC).expect("the leader has a replica");
        assert_eq!((cluster.in_sync(TOPIC), held.log_start.0, held.high_watermark.0), (1, 0, 1));

        assert_eq!(set_configs(&cluster, TOPIC, &[("retention.ms", "1000")]), ErrorCode::None);
        wait_for(&cluster, "the follower to rejoin the ISR", || cluster.in_sync(TOPIC) == 2);
        assert_eq!([0, 2].map(|machine| local_start(&cluster, machine, TOPIC)), [end; 2]);
        assert_eq!(set_configs(&cluster, TOPIC, &[ONE_HOUR]), ErrorCode::None);
        wait_for(&cluster, "the leader to accept records", || cluster.produce(TOPIC, "resumed").is_some());
        let (open, _) = produce_one(&cluster, TOPIC, (wall_ms(&cluster), RECORD_BYTES), Some((PRODUCER, 1)));
        assert!(fetch(&cluster, 0, TOPIC, open, Isolation::Committed).last_stable <= open);

        // The follower must know both producers, although it has restarted its log.
        cluster.universe.machine(2).capacity(None);
        cluster.kill(0);
        wait_for(&cluster, "the follower to lead", || cluster.leader(TOPIC) == Some(2));
        cluster.start_all();
        wait_for(&cluster, "the old leader to rejoin the ISR", || cluster.in_sync(TOPIC) == 2);
        cluster.universe.pass(SECOND);
        assert_eq!(send_to_leader_only(&cluster, TAIL - 1), end - 1);
        assert_eq!(send_to_leader_only(&cluster, TAIL), open + 1);
        end_transaction(&cluster, TOPIC, PRODUCER, false);
        let committed = read_from(&cluster, 2, TOPIC, open, Isolation::Committed);
        assert_eq!(committed, Ok(vec![(open + 1, String::new())]));
    }
}

#[test]
fn a_follower_that_is_elected_below_an_expired_tail_keeps_its_producers() {
    let (mut cluster, _) = start(1, (BROKERS, BROKERS), &SMALL_DISKS);
    create(&cluster, TOPIC, &[0, 2], &[TWO_COPIES, ("retention.ms", "3600000")]);
    assert_eq!(send_to_leader_only(&cluster, 0), 0);
    cluster.universe.pass(SECOND);
    leave_free(&cluster, 2, FLOOR + 4_000_000);
    // After a crash, its election would be doubtful, and it could not trust its producers.
    for (from, to) in [(0, 2), (1, 2), (2, 0), (2, 1)] {
        cluster.universe.net().block(from, to, true);
    }
    let isolated = cluster.nodes[2].take();
    wait_for(&cluster, "the follower to leave the ISR", || cluster.in_sync(TOPIC) == 1);
    (1..60).for_each(|sequence| _ = send_to_leader_only(&cluster, sequence));
    cluster.nodes[2] = isolated;
    cluster.universe.net().heal();
    cluster.universe.pass(12 * SECOND);
    assert_eq!(set_configs(&cluster, TOPIC, &[("retention.ms", "1000")]), ErrorCode::None);
    // The leader must fail before it restarts the follower's log.
    assert!((0..50_000).any(|_| {
        cluster.universe.pass(Duration::from_micros(200));
        image(&cluster).topic(TOPIC).is_some_and(|topic| topic.partitions[0].log_start.0 == 60)
    }));
    cluster.kill(0);
    cluster.universe.pass(SECOND / 10);
    let last = cluster.ends_on(2, TOPIC).expect("the follower has a replica").log_end.0 - 1;
    assert!(last < 59, "the follower has already restarted its log");
    cluster.universe.machine(2).capacity(None);
    wait_for(&cluster, "the new leader to restart its log", || local_start(&cluster, 2, TOPIC) == 60);
    cluster.universe.pass(SETTLED);
    assert_eq!(image(&cluster).topic(TOPIC).expect("the topic").partitions[0].last_risky_election(), None);
    assert_eq!((send_to_leader_only(&cluster, last as i32), log_end(&cluster, TOPIC)), (last, 60));
}

#[test]
fn each_documented_remedy_frees_full_followers() {
    for remedy in ["delete records", "delete the topic", "retention.ms", "local.retention.ms", "enlarge"] {
        println!("remedy: {remedy}");
        let (cluster, _) = start(1, (BROKERS, BROKERS), &SMALL_DISKS);
        let create_untiered = || create(&cluster, TOPIC, &[0, 1, 2], &[TWO_COPIES, ("retention.ms", "-1")]);
        match remedy {
            "local.retention.ms" => create_tiered(&cluster, TOPIC, &[0, 1, 2], &[TWO_COPIES, (remedy, "-1")]),
            _ => create_untiered(),
        }
        fill_followers(&cluster);
        match remedy {
            "delete records" => {
                wait_for(&cluster, "the smaller follower to leave the ISR", || cluster.in_sync(TOPIC) == 2);
                assert_eq!(delete_records(&cluster, TOPIC, -1).0, ErrorCode::None);
            }
            "delete the topic" => {
                cluster.delete(0, TOPIC);
                create_untiered();
            }
            "enlarge" => {
                (1..BROKERS).for_each(|machine| _ = cluster.universe.machine(machine).capacity(None))
            }
            setting => assert_eq!(set_configs(&cluster, TOPIC, &[(setting, "1000")]), ErrorCode::None),
        }
        assert_recovers(&cluster);
    }
}

#[test]
fn a_broker_starts_without_space_for_the_backlog_of_a_stray_replica() {
    const RECORDS: usize = 60;
    let (mut cluster, _) = start(1, (BROKERS, BROKERS), &SMALL_DISKS);
    decide(Some(Box::new(|site| matches!(site, Site::DeferCopy | Site::HoldBackfill | Site::NoExtent))));
    create(&cluster, TOPIC, &[0, 2], &[("min.insync.replicas", "1"), ("retention.ms", "-1")]);
    (0..RECORDS).for_each(|_| drop(produce_one(&cluster, TOPIC, (0, 60_000), None)));
    let (shard, key) = replica(&cluster, 2, TOPIC);
    let backlog_bytes = cluster.universe.run_until(2, async move {
        assert_eq!(shard.checkpointer().checkpoint_both().await, Ok(true));
        shard.stats().backlog_bytes
    });
    cluster.crash(2);
    decide(None);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0])), ErrorCode::None);
    cluster.universe.pass(SETTLED);
    lose_metadata(&cluster, 2);
    leave_free(&cluster, 2, backlog_bytes / 2);
    cluster.start_all();
    cluster.crash(2);
    cluster.start_all();
    cluster.universe.pass(SETTLED);

    cluster.universe.machine(2).capacity(None);
    let cores = &cluster.nodes[2].as_ref().expect("the broker runs").cores;
    wait_for(&cluster, "the removal", || {
        cores.iter().all(|core| core.shard.table().leader_epoch(key).is_none())
    });
    assert_eq!(set_aside(&cluster, 2).len(), RECORDS);
}

#[test]
fn each_remedy_commits_a_compacted_tail_that_fits_on_no_follower() {
    const TAIL: i32 = 30;
    for adds_space in [false, true] {
        let (mut cluster, _) = start(1, (BROKERS, BROKERS), &SMALL_DISKS);
        create(&cluster, TOPIC, &[0, 2], &[TWO_COPIES, ("cleanup.policy", "compact")]);
        leave_free(&cluster, 2, FLOOR);
        cluster.kill(2);
        wait_for(&cluster, "the follower to leave the ISR", || cluster.in_sync(TOPIC) == 1);
        (0..TAIL).for_each(|sequence| _ = send_to_leader_only(&cluster, sequence));
        cluster.start_all();
        cluster.universe.pass(6 * SECOND);
        let committed = || cluster.ends_on(0, TOPIC).expect("the leader has a replica").high_watermark.0;
        assert_eq!(committed(), 0);
        if adds_space {
            cluster.universe.machine(2).capacity(None);
        } else {
            assert_eq!(set_configs(&cluster, TOPIC, &[("min.insync.replicas", "1")]), ErrorCode::None);
        }
        wait_for(&cluster, "the commit", || committed() == i64::from(TAIL));
    }
}

#[test]
fn a_leader_rolls_a_small_segment_for_its_full_followers() {
    let (cluster, _) = start(1, (BROKERS, BROKERS), &SMALL_DISKS);
    create_tiered(&cluster, TOPIC, &[0, 1, 2], &[TWO_COPIES, ("local.retention.ms", "-1")]);
    fill_followers(&cluster);
    assert_eq!(set_configs(&cluster, TOPIC, &[("local.retention.bytes", "100000")]), ErrorCode::None);
    assert_recovers(&cluster);
}

#[test]
fn a_batch_is_refused_if_its_journal_file_would_take_reserved_space() {
    // The first relaxed batch needs a file, and so does a batch that is larger than every file.
    for (config, bytes) in [(("flush.messages", "1000"), 10), (("max.message.bytes", "4000000"), 1_100_000)] {
        let (cluster, _) = start(1, (1, 1), &SMALL_DISKS);
        decide(Some(Box::new(|site| matches!(site, Site::NoExtent))));
        create(&cluster, TOPIC, &[0], &[config]);
        leave_free(&cluster, 0, FLOOR + 600_000 + 2 * bytes as u64);
        cluster.universe.pass(SECOND);
        let send = || cluster.send(TOPIC, 0, &" ".repeat(bytes), 1_000).map(|(error, _)| error);
        assert_eq!(send(), Some(ErrorCode::KafkaStorageError), "{config:?}");
        cluster.universe.machine(0).capacity(None);
        wait_for(&cluster, "the retry", || send() == Some(ErrorCode::None));
        decide(None);
    }
}

#[test]
fn a_leader_refuses_producers_only_for_the_full_directory_of_its_follower() {
    let cluster = Cluster::with_layout(1, BROKERS, vec![1; BROKERS], 2, &SMALL_DISKS);
    for topic in ["on-metadata-disk", TOPIC] {
        create(&cluster, topic, &[0, 1], &[TWO_COPIES]);
    }
    let disk = cluster.universe.machine(1).log_dir(1);
    disk.capacity(Some(disk.used() + FLOOR * 7 / 8));
    cluster.universe.pass(SETTLED);
    assert_eq!(send_large(&cluster), Some(ErrorCode::KafkaStorageError));
    assert_eq!(cluster.produce("on-metadata-disk", "accepted"), Some(0));
    disk.capacity(None);
    wait_for(&cluster, "the leader to accept records", || cluster.produce(TOPIC, "resumed").is_some());
}

#[test]
fn shorter_retention_frees_a_disk_that_refuses_offset_commits() {
    let (cluster, _) = start(1, (1, 1), &SMALL_DISKS);
    create(&cluster, TOPIC, &[0], &[]);
    (0..40).for_each(|sequence| _ = send_to_leader_only(&cluster, sequence));
    // The broker first releases its preallocated space.
    for _ in 0..2 {
        leave_free(&cluster, 0, FLOOR * 3 / 8);
        cluster.universe.pass(2 * SECOND);
    }
    assert_eq!(replica(&cluster, 0, TOPIC).0.space().space_level(), SpaceLevel::Out);
    assert_eq!(set_configs(&cluster, TOPIC, &[("retention.ms", "1000")]), ErrorCode::None);
    wait_for(&cluster, "the broker to accept records", || cluster.produce(TOPIC, "resumed").is_some());
}
