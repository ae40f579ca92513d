//! Compaction and DeleteRecords combined with transactions and lagging replicas.

use std::time::Duration;

use base::Offset;
use base::record::{BatchBuilder, Codec};
use coordinator::txn::ProducerIdAndEpoch;
use sim::node::Connection;
use wire::{ErrorCode, List, alter_partition_reassignments as reassign, delete_records, fetch};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};
use crate::share_client::decode;
use crate::tiering::fixture::{Fetched, Isolation, read_until_error, set_configs};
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

/// Sends one `read_committed` Fetch for the whole log. Returns its result, and how many aborted transactions it lists.
async fn fetch_from_start(mut connection: Connection) -> (Fetched, usize) {
    let partitions = [fetch::Partition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = [fetch::Topic { topic: TOPIC, partitions: List::of(&partitions), ..Default::default() }];
    let topics = List::of(&topics);
    let request = fetch::Request { max_bytes: 1 << 20, isolation_level: 1, topics, ..Default::default() };
    let body = connection.call(12, &request).await.expect("a response");

    let response: fetch::Response = decode(12, &body);
    let topic = response.responses.iter().next().expect("the topic");
    let partition = topic.partitions.iter().next().expect("the partition");
    let listed = partition.aborted_transactions.iter().flatten().count();
    (Fetched::parse(&partition, 0), listed)
}

#[test]
fn a_fetch_skips_no_committed_record_when_compaction_removes_an_abort_marker_between_its_reads() {
    const READ_TIME: Duration = Duration::from_millis(100);
    const SEGMENTS: u32 = 24;
    let (aborted, marker) = (1, 2 + i64::from(SEGMENTS));
    let committed = marker + 1;

    // Put many segments between the aborted record and its marker, and compact none of them yet.
    let mut cluster = start_on(&[0]);
    assert_eq!(set_configs(&cluster, TOPIC, &[("min.compaction.lag.ms", "3600000")]), ErrorCode::None);
    for _ in 0..SEGMENTS {
        cluster.universe.pass(Duration::from_millis(110));
        write(&cluster, &["filler"], Some(b"value"));
    }
    end(&cluster, 0, false);
    begin(&cluster, 1, "committed");
    end(&cluster, 1, true);

    // Restart the broker, so that the fetch must read from disk.
    let node = cluster.nodes[0].take().expect("it runs");
    cluster.universe.run_until(0, async move { node.stop().await.expect("a clean shutdown") });
    cluster.universe.crash(0);
    cluster.start_all();
    cluster.universe.pass(WHOLE);

    // One round drops the transaction index entry and a later round removes the marker, so the fetch must span both.
    // Delay one of its reads before it reaches the marker. A read's latency is fixed when the read starts.
    let machine = cluster.universe.machine(0);
    machine.faults(|faults| faults.reads_late = READ_TIME);
    let fetching = machine.start(fetch_from_start(cluster.connect(0)));
    cluster.universe.pass(READ_TIME * SEGMENTS / 2);
    machine.faults(|faults| faults.reads_late = Duration::from_secs(15));
    cluster.universe.pass(READ_TIME * 2);
    machine.faults(|faults| faults.reads_late = Duration::ZERO);

    assert_eq!(set_configs(&cluster, TOPIC, &[("min.compaction.lag.ms", "0")]), ErrorCode::None);
    compact(&cluster);
    assert!(!fetching.is_ready(), "the fetch ended before compaction did");
    assert_eq!(tombstones_and_aborts(&cluster, 0), (0, 0));

    let (first, listed) = cluster.universe.run_until(0, async move { fetching.join().await });
    let (rest, error) = read_until_error(&cluster, 0, TOPIC, first.next, Isolation::Committed);
    assert_eq!((first.error, listed, error), (ErrorCode::None, 1, ErrorCode::None));

    let offsets: Vec<i64> = first.records.iter().chain(&rest).map(|(offset, _)| *offset).collect();
    assert!(offsets.contains(&committed), "the consumer skipped the committed record: {offsets:?}");
    assert!(!offsets.contains(&aborted), "the consumer received the aborted record");
    assert!(first.next <= marker, "the fetch read the abort marker before compaction removed it");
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
