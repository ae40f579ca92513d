//! AlterReplicaLogDirs: moves under load, throttling, cancellation, crashes and disk faults.

use std::time::Duration;

use base::io::DiskOp;
use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId};
use sim::node::{Connection, log_dir_path};
use sim_machine::World;
use wire::{
    ErrorCode, List, Message, Reader, Records, alter_replica_log_dirs as alter,
    describe_log_dirs as describe, produce,
};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE};
use crate::core_balance::until_adopted;
use crate::txn_client::create;

const TOPIC: &str = "orders";

/// A throttle that makes moving the initial records take about seven seconds.
const THROTTLE: [(&str, &str); 1] = [("replica.alter.log.dirs.io.max.bytes.per.second", "4096")];

/// Brokers with two log directories, and a partition with several segments that machine 0 leads.
struct Fixture {
    cluster: Cluster,
    acknowledged: Vec<(i64, String)>,
    /// The disk of machine 0 that initially has the replica, and the disk that does not.
    source: usize,
    target: usize,
}

impl Fixture {
    fn new(
        seed: u64,
        brokers: usize,
        replicas: &[usize],
        settings: &[(&'static str, &'static str)],
    ) -> Fixture {
        let cluster = Cluster::with_layout(seed, brokers, vec![2; brokers], 2, settings);
        create(&cluster, TOPIC, replicas, &[("segment.ms", "300")]);
        let mut fixture = Fixture { cluster, acknowledged: Vec::new(), source: 0, target: 0 };
        for _ in 0..10 {
            assert!(fixture.produce());
            fixture.cluster.universe.pass(Duration::from_millis(100));
        }
        // A restart writes the buffered records to their segments.
        fixture.cluster.kill(0);
        fixture.cluster.start_all();
        fixture.cluster.universe.pass(SETTLED);
        assert!(fixture.produce() && fixture.produce());
        fixture.source = fixture.directory(0);
        fixture.target = 1 - fixture.source;
        fixture
    }

    fn produce(&mut self) -> bool {
        let text = format!("{:3000}", self.acknowledged.len());
        let offset = self.cluster.produce(TOPIC, &text);
        self.acknowledged.extend(offset.map(|offset| (offset, text)));
        offset.is_some()
    }

    fn disk(&self, number: usize) -> World {
        self.cluster.universe.machine(0).log_dir(number)
    }

    fn request_move(&self, machine: usize, disk: usize) -> ErrorCode {
        self.cluster.ask(machine, async move |connection| {
            let (path, topics) =
                (log_dir_path(disk), vec![alter::Topic { name: TOPIC, partitions: vec![0] }]);
            let request = alter::Request { dirs: vec![alter::Dir { path: &path, topics }] };
            let body = connection.call(2, &request).await.expect("a response");
            let response = alter::Response::decode(2, &mut Reader::new(&body)).expect("it parses");
            response.results[0].partitions[0].error_code
        })
    }

    fn start_move(&self) {
        assert_eq!(self.request_move(0, self.target), ErrorCode::None);
    }

    /// Returns the current or the future replica from DescribeLogDirs, with the number of its disk.
    fn describe(&self, machine: usize, is_future: bool) -> Option<(usize, describe::DirPartition)> {
        self.cluster.ask(machine, async move |connection| {
            let body = connection.call(4, &describe::Request { topics: None }).await.expect("a response");
            let response = describe::Response::decode(4, &mut Reader::new(&body)).expect("it parses");
            response.results.into_iter().enumerate().find_map(|(disk, dir)| {
                let mut partitions = dir.topics.into_iter().flat_map(|topic| topic.partitions);
                Some((disk, partitions.find(|partition| partition.is_future_key == is_future)?))
            })
        })
    }

    fn directory(&self, machine: usize) -> usize {
        self.describe(machine, false).expect("a replica").0
    }

    fn disks_with_files(&self) -> Vec<usize> {
        (0..2).filter(|disk| self.disk(*disk).has_file(|name| name.starts_with("topics/"))).collect()
    }

    /// Asserts that the move has ended with the only copy on `disk`, and that the partition is complete and writable.
    #[track_caller]
    fn assert_settled_on(&mut self, disk: usize) {
        assert_eq!((self.directory(0), self.describe(0, true)), (disk, None));
        assert_eq!(self.disks_with_files(), [disk]);
        assert!(self.produce());
        let read = self.cluster.consume(TOPIC);
        assert!(
            self.acknowledged.iter().all(|record| read.contains(record)),
            "acknowledged records are missing"
        );
    }

    fn cut_power_and_restart(&mut self) {
        self.cluster.crash(0);
        self.cluster.start_all();
        self.cluster.universe.pass(SETTLED);
    }

    /// Restarts the broker. From the end of its startup on, every `op` on `disk` fails.
    fn restart_with_failing(&mut self, disk: usize, op: DiskOp) {
        let disk = self.disk(disk);
        self.cluster.kill(0);
        end_faults(&disk);

        let start = self.cluster.starts_then(0, 1, move || fail_every(&disk, op));
        let node = self.cluster.universe.run_until(0, async move { start.join().await });
        self.cluster.nodes[0] = Some(node.expect("it starts"));
    }

    fn has_move_intent(&self) -> bool {
        !self.disk(0).file_names(|name| name.starts_with("moves/")).is_empty()
    }

    /// Advances time until `condition` holds, in steps that are shorter than most disk operations.
    fn run_until(&self, condition: impl Fn() -> bool) {
        let deadline = self.cluster.universe.now() + SETTLED;
        while !condition() {
            assert!(self.cluster.universe.now() < deadline, "the move is stuck");
            self.cluster.universe.pass(Duration::from_micros(50));
        }
    }
}

fn fail_every(disk: &World, op: DiskOp) {
    disk.faults(|faults| (faults.eio_ppm, faults.eio_ops) = (1_000_000, vec![op]));
}

fn end_faults(disk: &World) {
    disk.faults(|faults| *faults = sim_machine::Faults::default());
}

#[test]
fn leaders_and_followers_move_under_load_without_moving_other_replicas() {
    let mut fixture = Fixture::new(1, BROKERS, &[0, 1, 2], &[]);
    let mut expected = [0, 1, 2].map(|machine| fixture.directory(machine));
    for machine in [0, 1, 2, 0] {
        expected[machine] = 1 - expected[machine];
        assert_eq!(fixture.request_move(machine, expected[machine]), ErrorCode::None);
        for _ in 0..20 {
            fixture.produce();
        }
        fixture.cluster.universe.pass(SETTLED);
        assert_eq!([0, 1, 2].map(|machine| fixture.directory(machine)), expected);
        assert_eq!(fixture.cluster.in_sync(TOPIC), BROKERS);
        fixture.assert_settled_on(expected[0]);
    }
}

#[test]
fn a_throttled_move_shows_a_future_replica_and_resumes_after_a_restart() {
    let mut fixture = Fixture::new(2, 1, &[0], &THROTTLE);
    fixture.start_move();
    fixture.cut_power_and_restart();
    let (disk, future) = fixture.describe(0, true).expect("the move is running");
    let (_, current) = fixture.describe(0, false).expect("a replica");
    assert_eq!(disk, fixture.target);
    assert!(
        (1..current.partition_size).contains(&future.partition_size) && future.offset_lag > 0,
        "{future:?}"
    );
    assert!(fixture.produce());
    fixture.cluster.universe.pass(WHOLE);
    fixture.assert_settled_on(fixture.target);
}

#[test]
fn cancelling_a_move_or_deleting_its_topic_removes_the_partial_copy() {
    let mut fixture = Fixture::new(3, 1, &[0], &THROTTLE);
    fixture.start_move();
    fixture.run_until(|| fixture.disks_with_files().len() == 2);
    assert_eq!(fixture.request_move(0, fixture.source), ErrorCode::None);
    fixture.cluster.universe.pass(WHOLE);
    fixture.assert_settled_on(fixture.source);

    fixture.start_move();
    fixture.run_until(|| fixture.disks_with_files().len() == 2);
    fixture.cluster.delete(0, TOPIC);
    fixture.cluster.universe.pass(SETTLED);
    assert!(fixture.disks_with_files().is_empty());
}

#[test]
fn a_power_loss_at_any_step_of_a_move_loses_nothing() {
    for step in 0.. {
        let mut fixture = Fixture::new(4, 1, &[0], &[]);
        fixture.start_move();
        let steps = || fixture.disk(0).persist_steps() + fixture.disk(1).persist_steps();
        let (last, is_done) = (steps() + step, || fixture.disks_with_files() == [fixture.target]);
        fixture.run_until(|| steps() >= last || is_done());
        let was_done = is_done();
        println!("power loss after {step} steps");
        fixture.cut_power_and_restart();
        fixture.assert_settled_on(fixture.target);
        if was_done {
            break;
        }
    }
}

#[test]
fn a_full_or_failed_destination_leaves_the_replica_in_place() {
    let mut fixture = Fixture::new(5, 1, &[0], &THROTTLE);
    // The destination must not be the metadata directory.
    assert_eq!(fixture.request_move(0, 0), ErrorCode::None);
    fixture.cluster.universe.pass(WHOLE);
    let disk = fixture.disk(1);
    for is_full in [true, false] {
        assert_eq!(fixture.request_move(0, 1), ErrorCode::None);
        fixture.run_until(|| fixture.disks_with_files().len() == 2);
        if is_full {
            disk.faults(|faults| faults.capacity = Some(0))
        } else {
            disk.fail_disk()
        }
        fixture.cluster.universe.pass(2 * WHOLE);
        assert_eq!(fixture.describe(0, true), None, "the move is abandoned");
        assert!(fixture.produce());
        disk.faults(|faults| *faults = sim_machine::Faults::default());
        fixture.cluster.universe.pass(WHOLE);
        fixture.assert_settled_on(0);
    }
}

#[test]
fn a_leftover_copy_is_removed_after_the_disk_errors_end() {
    for (op, deletes_topic) in [(DiskOp::Rename, false), (DiskOp::List, false), (DiskOp::List, true)] {
        println!("failing {op:?}, deletes the topic: {deletes_topic}");
        let mut fixture = Fixture::new(8, 1, &[0], &THROTTLE);
        let disk = fixture.disk(fixture.target);
        fixture.start_move();
        fixture.run_until(|| fixture.disks_with_files().len() == 2);

        fail_every(&disk, DiskOp::Rename);
        assert_eq!(fixture.request_move(0, fixture.source), ErrorCode::None);
        fixture.cluster.universe.pass(WHOLE);
        fixture.restart_with_failing(fixture.target, op);
        fixture.cluster.universe.pass(SETTLED);
        let has_leftovers = || disk.has_file(|name| name.starts_with("topics/") || name.contains("/dead-"));
        assert!(has_leftovers());
        if deletes_topic {
            fixture.cluster.delete(0, TOPIC);
        }

        end_faults(&disk);
        fixture.cluster.universe.pass(SETTLED);
        assert!(!has_leftovers());
        if deletes_topic {
            assert!(fixture.disks_with_files().is_empty());
        } else {
            fixture.assert_settled_on(fixture.source);
        }
    }
}

#[test]
fn a_retried_search_for_leftovers_keeps_a_replica_that_has_returned() {
    // The retry finds a live replica without the throttle, and a partial copy with it.
    for settings in [&THROTTLE[..0], &THROTTLE[..]] {
        let mut fixture = Fixture::new(8, 1, &[0], settings);
        fixture.start_move();
        fixture.cluster.universe.pass(2 * WHOLE);
        fixture.assert_settled_on(fixture.target);

        fixture.restart_with_failing(fixture.source, DiskOp::List);
        fixture.cluster.universe.pass(Duration::from_millis(50));
        end_faults(&fixture.disk(fixture.source));
        assert_eq!(fixture.request_move(0, fixture.source), ErrorCode::None);

        let has_files = || fixture.disks_with_files().contains(&fixture.source);
        fixture.run_until(has_files);
        for _ in 0..400 {
            fixture.cluster.universe.pass(Duration::from_millis(10));
            assert!(has_files(), "the returning replica was deleted");
        }
        fixture.cluster.universe.pass(2 * WHOLE);
        fixture.assert_settled_on(fixture.source);
    }
}

#[test]
fn a_leftover_move_intent_is_removed_after_the_disk_errors_end() {
    for restarts in [false, true] {
        let mut fixture = Fixture::new(8, 1, &[0], &[]);
        assert_eq!(fixture.target, 1, "the destination must not be the metadata directory");
        fixture.start_move();
        fixture.run_until(|| fixture.has_move_intent());

        if restarts {
            fixture.restart_with_failing(0, DiskOp::Remove);
        } else {
            fail_every(&fixture.disk(0), DiskOp::Remove);
            fixture.disk(1).fail_disk();
        }
        fixture.cluster.universe.pass(2 * WHOLE);
        assert!(fixture.has_move_intent(), "restarts: {restarts}");

        (0..2).for_each(|disk| end_faults(&fixture.disk(disk)));
        fixture.cluster.universe.pass(WHOLE);
        assert!(!fixture.has_move_intent(), "restarts: {restarts}");
        fixture.assert_settled_on(usize::from(restarts));
    }
}

#[test]
fn a_broker_refuses_metadata_from_before_a_move_and_keeps_the_replica() {
    let mut fixture = Fixture::new(8, 1, &[0], &[]);
    let before = fixture.disk(0).snapshot_disk();
    fixture.start_move();
    fixture.cluster.universe.pass(SETTLED);
    fixture.assert_settled_on(1);
    fixture.cluster.kill(0);
    let after = fixture.disk(0).snapshot_disk();
    fixture.disk(0).restore_disk(&before);
    let start = fixture.cluster.starts_as(0, 1);
    let error = fixture.cluster.universe.run_until(0, async move { start.join().await }).err();
    assert!(error.expect("a refusal").contains("the metadata is older"));
    fixture.disk(0).restore_disk(&after);
    fixture.cut_power_and_restart();
    fixture.assert_settled_on(1);
}

#[test]
fn a_replica_stays_on_its_disk_if_the_metadata_names_another_directory() {
    let mut fixture = Fixture::new(9, BROKERS, &[0], &[]);
    let backups = [0, 1].map(|disk| fixture.disk(disk).snapshot_disk());
    fixture.start_move();
    fixture.cluster.universe.pass(SETTLED);
    assert_eq!(fixture.directory(0), fixture.target);
    fixture.cluster.kill(0);
    (0..2).for_each(|disk| fixture.disk(disk).restore_disk(&backups[disk]));
    fixture.cut_power_and_restart();
    // The partition's only replica was restored from a backup, so it becomes the leader only if the operator requests
    // an election.
    assert_eq!(fixture.cluster.elect(0), ErrorCode::None);
    fixture.cluster.universe.pass(SETTLED);
    fixture.assert_settled_on(fixture.source);
    // Restart again, to check that the corrected log directory was committed to the metadata.
    fixture.cut_power_and_restart();
    fixture.assert_settled_on(fixture.source);
}

#[test]
fn invalid_moves_get_kafkas_error_codes() {
    let mut fixture = Fixture::new(6, BROKERS, &[0], &[]);
    assert_eq!(fixture.request_move(0, 7), ErrorCode::LogDirNotFound);
    assert_eq!(fixture.request_move(1, 1), ErrorCode::ReplicaNotAvailable);
    fixture.disk(1).fail_disk();
    fixture.cut_power_and_restart();
    assert_eq!(fixture.request_move(0, fixture.target), ErrorCode::KafkaStorageError);
}

/// Crashes a broker after the quorum has committed a directory move, but before the broker has applied it. Returns
/// whether the partition's log survives.
#[cfg(debug_assertions)]
pub(crate) fn survives_a_commit_that_the_broker_missed() -> bool {
    let mut fixture = Fixture::new(7, BROKERS, &[0], &[]);
    let epoch = |machine: usize| {
        let catalog = fixture.cluster.nodes[machine].as_ref().expect("it runs").cores[0].catalog();
        catalog.image().topic(TOPIC).expect("it exists").partitions[0].leader_epoch
    };
    let before = epoch(0);
    fixture.disk(0).faults(|faults| faults.flushes_late = Duration::from_millis(50));
    fixture.start_move();
    fixture.run_until(|| epoch(1) > before || epoch(2) > before);
    assert_eq!(epoch(0), before);
    fixture.disk(0).faults(|faults| faults.flushes_late = Duration::ZERO);
    fixture.cut_power_and_restart();
    fixture.cluster.consume(TOPIC) == fixture.acknowledged
}

/// Pipelines the first two batches of a new producer, `gap` apart, and returns their results.
async fn first_two_batches(
    world: &World,
    mut connection: Connection,
    producer: i64,
    gap: Duration,
) -> Vec<ErrorCode> {
    let (mut correlations, mut errors) = (Vec::new(), Vec::new());
    for sequence in 0..2 {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(producer), ProducerEpoch(0), sequence);
        builder.push(1_700_000_000_000, None, Some(b"value"), &[]);
        let batch = builder.finish();
        let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
        let topics =
            [produce::TopicData { name: TOPIC, partition_data: List::of(&partitions), ..Default::default() }];
        connection.send(
            9,
            &produce::Request {
                acks: -1,
                timeout_ms: 5_000,
                topic_data: List::of(&topics),
                ..Default::default()
            },
        );
        correlations.push(connection.correlation());
        world.sleep(gap).await;
    }
    for correlation in correlations {
        let body = connection.receive(produce::Request::KEY, 9, correlation).await.expect("a response");
        let response = produce::Response::decode(9, &mut Reader::new(&body)).expect("it parses");
        let topic = response.responses.iter().next().expect("a topic");
        errors.extend(topic.partition_responses.iter().map(|partition| partition.error_code));
    }
    errors
}

/// Starts 800 producers at this interval, and returns the results of those whose first batch was rejected.
fn rejected_new_producers(fixture: &Fixture, interval: Duration) -> Vec<Vec<ErrorCode>> {
    let (node, world) =
        (fixture.cluster.nodes[0].as_ref().expect("it runs"), fixture.cluster.universe.machine(0));
    let producers = (0..800_u16).map(|producer| {
        let (connection, world) = (node.connect(usize::from(producer % 4)), world.clone());
        async move {
            world.sleep(interval * u32::from(producer)).await;
            first_two_batches(&world, connection, producer.into(), 20 * interval).await
        }
    });
    let producers: Vec<_> = producers.collect();
    let results = fixture.cluster.universe.run_until(0, futures_util::future::join_all(producers));
    results.into_iter().filter(|errors| errors[0].is_err()).collect()
}

#[test]
fn a_brief_move_rejects_no_batch() {
    let fixture = Fixture::new(1, 1, &[0], &[]);
    fixture.start_move();

    assert_eq!(rejected_new_producers(&fixture, Duration::from_micros(250)).len(), 0);
    assert_eq!(fixture.directory(0), fixture.target);
}

#[test]
fn a_new_producers_second_batch_cannot_overtake_its_first_during_a_slow_move() {
    let fixture = Fixture::new(1, 1, &[0], &[]);
    fixture.start_move();
    until_adopted(&fixture.cluster);
    fixture.disk(0).faults(|faults| faults.flushes_late = Duration::from_secs(3));
    fixture.cluster.universe.pass(Duration::from_secs(1));
    fixture.disk(0).faults(|faults| faults.flushes_late = Duration::ZERO);

    let rejected = rejected_new_producers(&fixture, Duration::from_millis(5));
    assert_eq!(fixture.directory(0), fixture.target);
    assert!(!rejected.is_empty(), "no batch raced with the move");
    assert!(rejected.iter().all(|errors| errors[1].is_err()), "{rejected:?}");
}
