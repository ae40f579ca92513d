//! Compaction and DeleteRecords combined with transactions and lagging replicas.

use std::time::Duration;

use base::Offset;
use base::record::{BatchBuilder, Codec};
use coordinator::txn::ProducerIdAndEpoch;
use wire::{ErrorCode, alter_partition_reassignments as reassign, delete_records};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};
use crate::txn_client::{
    NO_VERIFICATION, contents, create, marker_errors, markers, replica, send, transactional,
};

const TOPIC: &str = "table";
const ROLL_SOON: (&str, &str) = ("segment.ms", "100");

/// The machine of the follower that misses records. Machine 0 is the initial leader.
const LATE: usize = 2;

/// Starts a cluster with a compacted topic. All its replicas have one record and one open transaction.
fn start() -> Cluster {
    start_on(&[0, 1, LATE])
}

fn start_on(replicas: &[usize]) -> Cluster {
    let cluster = Cluster::bootstrap_with_settings(
        1,
        (BROKERS, BROKERS),
        &[NO_VERIFICATION, ("log.cleaner.backoff.ms", "100"), ("log.scrub.interval.ms", "86400000")],
    );
    let configs = [
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "100"),
        ("min.cleanable.dirty.ratio", "0"),
        ROLL_SOON,
    ];
    create(&cluster, TOPIC, replicas, &configs);
    write(&cluster, &["deleted"], Some(b"value"));
    begin(&cluster, 0, "aborted");
    cluster
}

fn write(cluster: &Cluster, keys: &[&str], value: Option<&[u8]>) {
    let mut builder = BatchBuilder::new(Codec::None);
    for key in keys {
        builder.push(cluster.universe.machine(0).now().wall.0, Some(key.as_bytes()), value, &[]);
    }
    assert_eq!(send(cluster, TOPIC, 9, vec![builder.finish()]), [ErrorCode::None]);
}

fn begin(cluster: &Cluster, epoch: i16, key: &str) {
    assert_eq!(
        send(cluster, TOPIC, 9, vec![transactional(ProducerIdAndEpoch { id: 7, epoch }, key)]),
        [ErrorCode::None]
    );
}

fn end(cluster: &Cluster, epoch: i16, committed: bool) {
    let request = markers(ProducerIdAndEpoch { id: 7, epoch }, committed, &[TOPIC]);
    let leader = cluster.leader(TOPIC).expect("a leader");
    let body = cluster.ask(leader, async move |connection| connection.call(1, &request).await);
    assert_eq!(marker_errors(&body.expect("a response")), [ErrorCode::None]);
}

/// Rolls enough segments for compaction to remove everything that it is allowed to.
fn compact(cluster: &Cluster) {
    for _ in 0..6 {
        write(cluster, &["filler"], Some(b"value"));
        cluster.universe.pass(Duration::from_millis(700));
    }
}

/// Writes a tombstone for the record from [`start`], aborts the open transaction, commits a second transaction, and
/// compacts the log.
fn delete_and_abort(cluster: &Cluster) {
    write(cluster, &["deleted"], None);
    end(cluster, 0, false);
    begin(cluster, 1, "committed");
    end(cluster, 1, true);
    compact(cluster);
}

fn stop(cluster: &mut Cluster, machine: usize) {
    cluster.kill(machine);
    cluster.universe.pass(SETTLED);
}

fn tombstones_and_aborts(cluster: &Cluster, machine: usize) -> (usize, usize) {
    let contents = contents(cluster, machine, TOPIC);
    (contents.tombstones, contents.abort_markers)
}

/// Starts all brokers, and checks that every replica is in sync and serves these keys.
fn check_replicas(cluster: &mut Cluster, keys: &[&str]) {
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.in_sync(TOPIC), BROKERS);
    for machine in 0..BROKERS {
        assert_eq!(contents(cluster, machine, TOPIC).live_keys, keys, "machine {machine}");
    }
}

#[test]
fn committed_records_outlive_the_marker_of_an_earlier_abort() {
    let mut cluster = start();
    delete_and_abort(&cluster);
    assert_eq!(tombstones_and_aborts(&cluster, 0), (0, 0));
    check_replicas(&mut cluster, &["committed", "filler"]);
}

#[test]
fn a_leader_keeps_tombstones_and_markers_until_every_follower_has_them() {
    let mut cluster = start();
    stop(&mut cluster, LATE);
    delete_and_abort(&cluster);
    assert_eq!(tombstones_and_aborts(&cluster, 0), (1, 1));
    check_replicas(&mut cluster, &["committed", "filler"]);
    compact(&cluster);
    for machine in 0..BROKERS {
        assert_eq!(tombstones_and_aborts(&cluster, machine), (0, 0), "machine {machine}");
    }
}

#[test]
fn a_follower_that_missed_removed_tombstones_and_markers_is_rebuilt() {
    for new_leader_restarts in [false, true] {
        let mut cluster = start();
        stop(&mut cluster, LATE);
        delete_and_abort(&cluster);
        assert_eq!(tombstones_and_aborts(&cluster, 1), (0, 0));
        if new_leader_restarts {
            cluster.crash(1);
            cluster.start_some(vec![1]);
            cluster.universe.pass(WHOLE);
        }
        cluster.kill(0);
        cluster.start_some(vec![LATE]);
        cluster.universe.pass(WHOLE);
        assert_eq!((cluster.leader(TOPIC), cluster.in_sync(TOPIC)), (Some(1), 2));
        cluster.crash(LATE);
        check_replicas(&mut cluster, &["committed", "filler"]);
    }
}

#[test]
fn a_stale_follower_sets_aside_the_only_intact_copy_of_a_batch_and_rejoins() {
    let mut cluster = start_on(&[0, LATE]);
    for key in ["only copy", "padding 1", "padding 2"] {
        write(&cluster, &[key], Some(&[7; 10_000]));
    }
    stop(&mut cluster, LATE);
    delete_and_abort(&cluster);
    cluster.crash(0);
    cluster.start_some(vec![0]);
    cluster.universe.pass(WHOLE);
    let disk = cluster.universe.machine(0);
    let segment = disk.file_names(|name| name.starts_with("topics/") && name.ends_with(".log")).remove(0);
    disk.edit_file(&segment, |bytes| {
        let at = bytes.windows(9).position(|window| window == b"only copy").expect("the key");
        bytes[at] ^= 1;
    });
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    // The follower's batches were compacted differently, so they cannot repair the leader.
    assert_eq!(cluster.in_sync(TOPIC), 2);
    let saved = cluster
        .universe
        .machine(LATE)
        .visible_files(|name| name.starts_with("set-aside/") && name.ends_with(".log"));
    let has_key = saved.into_iter().any(|(_, bytes)| bytes.windows(9).any(|window| window == b"only copy"));
    assert!(has_key, "the follower discarded the record");
    assert!(crate::set_aside::set_aside(&cluster, LATE).iter().any(|value| value.as_bytes() == [7; 10_000]));
}

#[test]
fn a_follower_learns_leader_epochs_from_a_compacted_log() {
    let mut cluster = start();
    delete_and_abort(&cluster);
    stop(&mut cluster, 0);
    compact(&cluster);
    check_replicas(&mut cluster, &["committed", "filler"]);
    let epochs = |machine| {
        let (shard, key) = replica(&cluster, machine, TOPIC);
        (0..).map_while(|offset| shard.reader().epoch_at(key, Offset(offset))).collect::<Vec<_>>()
    };
    assert_ne!(epochs(1).first(), epochs(1).last());
    assert_eq!(epochs(0), epochs(1));
}

#[test]
fn a_follower_catches_up_when_the_log_starts_inside_a_batch() {
    // Test both catch-up paths: the follower copies closed segments as files, and receives the active segment through
    // its journal.
    for configs in [&[][..], &[ROLL_SOON]] {
        let mut cluster = Cluster::start(1);
        create(&cluster, TOPIC, &[0, 1, LATE], configs);
        write(&cluster, &["a"], Some(b"value"));
        stop(&mut cluster, LATE);
        write(&cluster, &["b", "b", "b"], Some(b"value"));
        cluster.universe.pass(Duration::from_secs(1));
        write(&cluster, &["c"], Some(b"value"));
        let partitions = vec![delete_records::Partition { partition_index: 0, offset: 2 }];
        let topics = vec![delete_records::Topic { name: TOPIC, partitions }];
        let request = delete_records::Request { topics, timeout_ms: 10_000 };
        cluster.ask(0, async move |connection| connection.call(2, &request).await).expect("a response");
        check_replicas(&mut cluster, &["b", "c"]);
        assert!(cluster.ends(TOPIC).iter().all(|ends| ends.log_start == Offset(2)));
        cluster.crash(LATE);
        check_replicas(&mut cluster, &["b", "c"]);
    }
}

fn reassign_to(cluster: &Cluster, machines: &[usize]) {
    let replicas = Some(machines.iter().copied().map(id).collect());
    let partitions = vec![reassign::Partition { partition_index: 0, replicas }];
    let topics = vec![reassign::Topic { name: TOPIC, partitions }];
    let request = reassign::Request { topics, ..Default::default() };
    cluster.ask(0, async move |connection| connection.call(0, &request).await).expect("a response");
    cluster.universe.pass(SETTLED);
}

#[test]
fn a_follower_rejoins_a_leader_that_copied_a_log_without_its_first_epoch() {
    let mut cluster = start_on(&[LATE, 0]);
    cluster.universe.pass(SETTLED);
    stop(&mut cluster, LATE);
    // Reduce the partition to one replica, because compaction then removes the batches at leader epoch boundaries.
    // Earlier releases did that on all replicas.
    reassign_to(&cluster, &[0]);
    delete_and_abort(&cluster);
    reassign_to(&cluster, &[1]);
    reassign_to(&cluster, &[1, 0, LATE]);
    check_replicas(&mut cluster, &["committed", "filler"]);
}
