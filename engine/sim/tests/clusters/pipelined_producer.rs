//! An idempotent producer has several batches in flight during a core move or a planned leader change.

use std::ops::Range;
use std::time::Duration;

use base::record::{BatchBuilder, BatchHeader, Codec};
use base::{CoreId, ProducerEpoch, ProducerId};
use sim::node::Connection;
use wire::{ApiKey, ErrorCode, List, Message, Reader, Records, produce};

use crate::cluster::{BROKERS, Cluster, SETTLED, id};
use crate::core_balance::{
    TOPIC, cores, delay_follower, disconnect, owner, start_move, until_adopted, with_remote_controller,
    without_rebalancing,
};
use crate::placement::move_to;
use crate::transactions::elect_first;
use crate::txn_client::{create, replica};

const VERSION: i16 = 9;
const RECORDS: i32 = 5;
const SECOND: Duration = Duration::from_secs(1);

/// A connection that sends one numbered record per request.
struct Pipeline<'a> {
    cluster: &'a Cluster,
    machine: usize,
    connection: Connection,
    /// The producer epoch, and the record that has sequence number 0 in it.
    epoch: (i16, i32),
}

fn batch((epoch, first): (i16, i32), number: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(9), ProducerEpoch(epoch), number - first);
    builder.push(sim_machine::world::WALL_AT_START, None, Some(number.to_string().as_bytes()), &[]);
    builder.finish()
}

impl Pipeline<'_> {
    fn open(cluster: &Cluster, machine: usize, core: usize) -> Pipeline<'_> {
        let connection = cluster.nodes[machine].as_ref().expect("the broker runs").connect(core);
        Pipeline { cluster, machine, connection, epoch: (0, 0) }
    }

    fn send(&mut self, numbers: Range<i32>, interval: Duration) {
        for number in numbers {
            let batch = batch(self.epoch, number);
            let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
            let topics = [produce::TopicData {
                name: TOPIC,
                partition_data: List::of(&partitions),
                ..Default::default()
            }];
            let topic_data = List::of(&topics);
            self.connection.send(
                VERSION,
                &produce::Request { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() },
            );
            self.cluster.universe.pass(interval);
        }
    }

    fn responses(self) -> Vec<ErrorCode> {
        let Pipeline { cluster, machine, mut connection, .. } = self;
        cluster.universe.run_until(machine, async move {
            let mut codes = Vec::new();
            for correlation in 1..=connection.correlation() {
                let body =
                    connection.receive(ApiKey::Produce, VERSION, correlation).await.expect("a response");
                let response =
                    produce::Response::decode(VERSION, &mut Reader::new(&body)).expect("it parses");
                let topic = response.responses.iter().next().expect("a topic");
                codes.extend(topic.partition_responses.iter().map(|partition| partition.error_code));
            }
            codes
        })
    }
}

/// Retries as librdkafka does after these responses, and asserts that the log has each record once.
#[track_caller]
fn assert_unique_after_retry(cluster: &Cluster, machine: usize, codes: &[ErrorCode]) {
    let acknowledged =
        codes.iter().rposition(|code| *code == ErrorCode::None).map_or(0, |last| last as i32 + 1);
    let mut retry = Pipeline::open(cluster, machine, 0);
    if codes.contains(&ErrorCode::OutOfOrderSequenceNumber) {
        retry.epoch = (1, acknowledged);
    }
    retry.send(acknowledged..RECORDS, Duration::ZERO);
    assert!(retry.responses().iter().all(|code| *code == ErrorCode::None));

    let stored: Vec<_> = cluster.consume(TOPIC).into_iter().map(|(_, text)| text).collect();
    assert_eq!(stored, ["first", "0", "1", "2", "3", "4"], "after {codes:?}");
}

/// Batches await a follower when the move is requested and when the pause begins. More arrive during and after it.
#[test]
fn core_move_neither_fails_nor_duplicates_batches() {
    for core in 0..2 {
        let cluster = without_rebalancing(2, &[0, 1, 2]);
        delay_follower(&cluster, SECOND / 4);
        cluster.universe.machine(0).faults(|faults| faults.flushes_late = SECOND / 100);
        let mut pipeline = Pipeline::open(&cluster, 0, core);
        pipeline.send(0..1, SECOND / 100);

        let to = start_move(&cluster, Duration::ZERO);
        cluster.universe.pass(SECOND / 5);
        pipeline.send(1..2, Duration::ZERO);
        until_adopted(&cluster);
        pipeline.send(2..3, Duration::ZERO);
        cluster.universe.pass(SECOND);
        assert_eq!(owner(&cluster, 0), to);
        pipeline.send(3..RECORDS, Duration::ZERO);

        let codes = pipeline.responses();
        assert_unique_after_retry(&cluster, 0, &codes);
        assert_eq!(codes, [ErrorCode::None; 5]);
    }
}

/// The old leader appends a batch without acknowledging it. The retry reaches the new leader before the metadata does.
fn check_leader_change(change: impl Fn(&Cluster)) {
    for core in 0..2 {
        let cluster = without_rebalancing(2, &[0, 1, 2]);
        Pipeline::open(&cluster, 0, core).send(0..1, SECOND / 10);

        let mut pipeline = Pipeline::open(&cluster, 1, core);
        pipeline.send(0..2, SECOND / 100);
        change(&cluster);
        cluster.universe.pass(SECOND);
        assert_eq!(cluster.leader(TOPIC), Some(1));
        pipeline.send(2..RECORDS, Duration::ZERO);

        assert_unique_after_retry(&cluster, 1, &pipeline.responses());
    }
}

#[test]
fn preferred_election_does_not_duplicate_batches() {
    check_leader_change(|cluster| elect_first(cluster, TOPIC, [1, 0, 2]));
}

#[test]
fn reassignment_does_not_duplicate_batches() {
    check_leader_change(|cluster| assert_eq!(move_to(cluster, TOPIC, &[id(1), id(2)]), ErrorCode::None));
}

#[test]
fn controlled_shutdown_does_not_duplicate_batches() {
    check_leader_change(|cluster| {
        let core = cores(cluster, 0)[0].clone();
        cluster.universe.run_until(0, async move { core.controlled_shutdown().await });
    });
}

/// Machine 0 loses the leadership, truncates its log and leads again, while records 0 and 1 are unacknowledged. It
/// appends the first `appended` of them and rejects the others. The first `replicated` survive the truncation.
fn check_regained_leadership(replicated: i32, appended: i32, after_truncation: impl Fn(&Cluster)) {
    for core in 0..2 {
        let (cluster, other, controller) = with_remote_controller(&[]);
        create(&cluster, TOPIC, &[0, other, controller], &[]);
        assert_eq!(cluster.produce(TOPIC, "first"), Some(0));
        cluster.universe.pass(SECOND);

        let mut pipeline = Pipeline::open(&cluster, 0, core);
        cluster.universe.net().block(other, 0, true);
        pipeline.send(0..replicated, SECOND / 20);
        disconnect(&cluster, other);
        pipeline.send(replicated..appended, SECOND / 20);
        cluster.send(TOPIC, 0, "truncated", 10);

        elect_first(&cluster, TOPIC, [other, 0, controller]);
        pipeline.send(appended..2, SECOND / 20);
        cluster.universe.net().heal();
        cluster.universe.pass(SETTLED);
        after_truncation(&cluster);
        elect_first(&cluster, TOPIC, [0, other, controller]);
        cluster.universe.pass(SECOND);
        pipeline.send(2..RECORDS, Duration::ZERO);

        let codes = pipeline.responses();
        assert_unique_after_retry(&cluster, 0, &codes);
        assert_eq!(codes, [ErrorCode::NotLeaderOrFollower; 5]);
    }
}

#[test]
fn new_producer_cannot_skip_batches_that_were_rejected_before_a_truncation() {
    check_regained_leadership(0, 0, |_| ());
}

#[test]
fn new_producer_cannot_skip_truncated_batches() {
    check_regained_leadership(0, 2, |_| ());
}

#[test]
fn new_producer_cannot_skip_batches_that_a_removed_replica_truncated() {
    check_regained_leadership(0, 2, |cluster| {
        for replicas in [&[id(1), id(2)][..], &[id(1), id(2), id(0)]] {
            assert_eq!(move_to(cluster, TOPIC, replicas), ErrorCode::None);
            cluster.universe.pass(SETTLED);
        }
    });
}

#[test]
fn truncation_between_batches_does_not_duplicate_them() {
    check_regained_leadership(1, 2, |_| ());
}

/// Machine 1 rejects record 0 as a follower. It leads when the others arrive, but its partition has forgotten that.
fn check_forgotten_rejection(forget: impl Fn(&Cluster)) {
    for core in 0..2 {
        let cluster = without_rebalancing(2, &[0, 1, 2]);
        let mut pipeline = Pipeline::open(&cluster, 1, core);
        pipeline.send(0..1, SECOND / 10);

        forget(&cluster);
        elect_first(&cluster, TOPIC, [1, 0, 2]);
        cluster.universe.pass(SECOND);
        pipeline.send(1..RECORDS, Duration::ZERO);

        assert_unique_after_retry(&cluster, 1, &pipeline.responses());
    }
}

#[test]
fn new_producer_cannot_skip_a_batch_that_a_removed_replica_rejected() {
    check_forgotten_rejection(|cluster| {
        for replicas in [&[id(0), id(2)][..], &[id(0), id(1), id(2)]] {
            assert_eq!(move_to(cluster, TOPIC, replicas), ErrorCode::None);
            cluster.universe.pass(SETTLED);
        }
    });
}

/// Rejects more new producers than the partition can remember.
fn reject_many_producers(cluster: &Cluster, machine: usize) {
    let (shard, key) = replica(cluster, machine, TOPIC);
    for producer in 100..1100 {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(producer), ProducerEpoch(0), 0);
        builder.push(sim_machine::world::WALL_AT_START, None, None, &[]);
        shard.appender().record_rejected_batch(key, BatchHeader::peek(&builder.finish()).expect("a batch"));
    }
}

#[test]
fn new_producer_cannot_skip_a_batch_that_was_rejected_before_many_others() {
    check_forgotten_rejection(|cluster| reject_many_producers(cluster, 1));
}

/// The connection's core is busy, so it forwards the later batches before it sees that the first was rejected. The
/// partition has no memory of the rejection by then, just as if it had not been open yet.
#[test]
fn new_producer_cannot_skip_a_forwarded_batch_whose_rejection_is_still_in_flight() {
    let (partition_core, connection_core) = (CoreId(0), CoreId(1));
    let settings = [("server.rebalance_cores", "false"), ("ringlog.disk.floor.bytes", "1000000000")];
    let cluster = Cluster::with_cores(2, BROKERS, vec![2; BROKERS], &settings);
    create(&cluster, TOPIC, &[0], &[]);
    assert_eq!(cluster.produce(TOPIC, "first"), Some(0));
    if owner(&cluster, 0) != partition_core {
        start_move(&cluster, Duration::ZERO);
    }
    cluster.universe.pass(SETTLED);

    let machine = cluster.universe.machine(0);
    machine.limit_cpu(Some(1 << 30));
    machine.capacity(Some(machine.used() + (64 << 20)));
    let mut pipeline = Pipeline::open(&cluster, 0, connection_core.0.into());
    cluster.universe.pass(SETTLED);

    machine.stall_core(partition_core, cluster.universe.now() + SECOND / 20);
    pipeline.send(0..1, SECOND / 100);
    machine.stall_core(connection_core, cluster.universe.now() + 3 * SECOND);
    pipeline.send(1..RECORDS, Duration::ZERO);
    cluster.universe.pass(SECOND / 10);

    reject_many_producers(&cluster, 0);
    machine.capacity(None);
    let codes = pipeline.responses();
    assert!(codes.iter().all(|code| code.is_retriable()), "{codes:?}");
    assert_unique_after_retry(&cluster, 0, &codes);
}

/// A producer whose state has expired continues with any sequence number, and may keep several batches in flight.
#[test]
fn unknown_producer_starts_in_the_middle_of_its_sequence_without_an_error() {
    for core in 0..2 {
        let cluster = without_rebalancing(2, &[0, 1, 2]);
        let mut pipeline = Pipeline::open(&cluster, 0, core);
        pipeline.send(70..75, Duration::ZERO);
        assert_eq!(pipeline.responses(), [ErrorCode::None; 5]);
    }
}

/// The partition's core rejects the retry of record 0, which is uncommitted and has left the deduplication window. It
/// would accept the next batches, which may be forwarded before the connection's core learns of the rejection.
#[test]
fn batches_in_flight_after_a_rejected_one_never_succeed() {
    for core in 0..2 {
        let cluster = without_rebalancing(2, &[0, 1, 2]);
        delay_follower(&cluster, SECOND / 4);
        let mut original = Pipeline::open(&cluster, 0, core);
        original.send(0..6, SECOND / 1000);

        let mut retry = Pipeline::open(&cluster, 0, core);
        retry.send(0..3, Duration::ZERO);
        cluster.universe.pass(2 * SECOND);
        retry.send(1..8, Duration::ZERO);

        let codes = retry.responses();
        assert!(codes[..3].iter().all(|code| code.is_retriable()), "{codes:?}");
        assert_eq!(codes[3..], [ErrorCode::None; 7]);
    }
}

#[test]
fn producer_that_gives_up_a_rejected_batch_learns_of_the_gap() {
    let cluster = without_rebalancing(2, &[0, 1, 2]);
    let mut pipeline = Pipeline::open(&cluster, 1, 0);
    pipeline.send(0..1, SECOND / 100);
    elect_first(&cluster, TOPIC, [1, 0, 2]);

    (0..2).for_each(|_| pipeline.send(1..2, SECOND / 100));
    let retriable = ErrorCode::NotLeaderOrFollower;
    assert_eq!(pipeline.responses(), [retriable, retriable, ErrorCode::OutOfOrderSequenceNumber]);
}

/// librdkafka would take the success of the second batch as an acknowledgement of the first.
#[test]
fn new_producer_cannot_skip_a_batch_that_the_old_core_rejected() {
    let cluster = without_rebalancing(2, &[0]);
    let (shard, key) = replica(&cluster, 0, TOPIC);
    let to = start_move(&cluster, Duration::ZERO);
    until_adopted(&cluster);
    shard.appender().record_rejected_batch(key, BatchHeader::peek(&batch((0, 0), 0)).expect("a batch"));
    cluster.universe.pass(SECOND);

    let mut pipeline = Pipeline::open(&cluster, 0, 0);
    pipeline.send(1..2, Duration::ZERO);
    assert_eq!((owner(&cluster, 0), pipeline.responses()), (to, vec![ErrorCode::OutOfOrderSequenceNumber]));
}
