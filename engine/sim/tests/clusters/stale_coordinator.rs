//! A transaction coordinator that is isolated and does not know that it has been replaced.

use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId};
use coordinator::txn::ProducerIdAndEpoch;
use sim_machine::world::TaskHandle;
use wire::{
    ErrorCode, List, Message, Reader, Records, add_partitions_to_txn, find_coordinator, init_producer_id,
    produce,
};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE};
use crate::share_client::call;
use crate::txn_client::{create, marker_errors, markers};

const TOPIC: &str = "orders";
const TRANSACTIONAL_ID: &str = "payments";

/// The last Produce version in which the broker verifies a partition instead of adding it to the transaction.
const PRODUCE_VERSION: i16 = 11;

type Producer = (ProducerId, ProducerEpoch);

/// The coordinator's machine according to one broker. The first call creates the transaction state topic.
fn coordinator(cluster: &Cluster, machine: usize) -> Option<usize> {
    cluster.ask(machine, async |connection| {
        let coordinator_keys = vec![TRANSACTIONAL_ID];
        let request = find_coordinator::Request { key_type: 1, coordinator_keys, ..Default::default() };
        let body = connection.call(4, &request).await.expect("a response");
        let response = find_coordinator::Response::decode(4, &mut Reader::new(&body)).expect("it parses");
        usize::try_from(response.coordinators[0].node_id - 1).ok()
    })
}

fn init_producer(cluster: &Cluster, coordinator: usize) -> Producer {
    cluster.ask(coordinator, async |connection| {
        let request = init_producer_id::Request {
            transactional_id: Some(TRANSACTIONAL_ID),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let body = connection.call(4, &request).await.expect("a response");
        let response = init_producer_id::Response::decode(4, &mut Reader::new(&body)).expect("it parses");
        assert_eq!(response.error_code, ErrorCode::None);
        (ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch))
    })
}

fn add_partition(cluster: &Cluster, coordinator: usize, (id, epoch): Producer, index: i32) -> ErrorCode {
    cluster.ask(coordinator, async move |connection| {
        let request = add_partitions_to_txn::Request {
            v3_and_below_transactional_id: TRANSACTIONAL_ID,
            v3_and_below_producer_id: id.0,
            v3_and_below_producer_epoch: epoch.0,
            v3_and_below_topics: vec![add_partitions_to_txn::Topic { name: TOPIC, partitions: vec![index] }],
            ..Default::default()
        };
        let body = connection.call(3, &request).await.expect("a response");
        let response =
            add_partitions_to_txn::Response::decode(3, &mut Reader::new(&body)).expect("it parses");
        response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    })
}

/// Sends the producer's first transactional batch on a new connection.
fn start_produce(
    cluster: &Cluster,
    machine: usize,
    (id, epoch): Producer,
    index: i32,
    acks: i16,
) -> TaskHandle<ErrorCode> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(id, epoch, 0);
    builder.set_transactional(true);
    builder.push(1_700_000_000_000, None, Some(b"order"), &[]);
    let (batch, mut connection) = (builder.finish(), cluster.connect(machine));
    cluster.universe.machine(machine).start(async move {
        let partitions = [produce::PartitionData { index, records: Records::copied(&batch) }];
        let topics =
            [produce::TopicData { name: TOPIC, partition_data: List::of(&partitions), ..Default::default() }];
        let request = produce::Request {
            transactional_id: Some(TRANSACTIONAL_ID),
            acks,
            timeout_ms: 30_000,
            topic_data: List::of(&topics),
        };
        let body = connection.call(PRODUCE_VERSION, &request).await.expect("a response");
        let response =
            produce::Response::decode(PRODUCE_VERSION, &mut Reader::new(&body)).expect("it parses");
        let topic = response.responses.iter().next().expect("the topic");
        topic.partition_responses.iter().next().expect("the partition").error_code
    })
}

/// Before a coordinator rejects a batch, it writes to its log to confirm that it is still the coordinator.
/// Without that confirmation the error must be retriable, or the producer would abort a valid transaction.
#[test]
fn an_isolated_coordinator_does_not_reject_a_partition_that_its_successor_added() {
    let cluster = Cluster::bootstrap_with_settings(
        1,
        (BROKERS, BROKERS),
        &[("transaction.state.log.num.partitions", "1")],
    );
    cluster.create_replicated(TOPIC, 3, 3);
    coordinator(&cluster, 0);
    cluster.universe.pass(SETTLED);
    let old = coordinator(&cluster, 0).expect("a coordinator");
    let producer = init_producer(&cluster, old);
    let partition =
        cluster.led(TOPIC).iter().position(|leader| *leader == old).expect("each broker leads one");

    // An isolated leader refuses acks=all by itself, which would hide its coordinator's verdict.
    let start = |machine| start_produce(&cluster, machine, producer, partition as i32, 1);
    let produce = |machine| {
        let response = start(machine);
        cluster.universe.run_until(machine, async move { response.join().await })
    };
    assert_eq!(produce(old), ErrorCode::TransactionAbortable, "the partition has not been added yet");

    for other in (0..BROKERS).filter(|machine| *machine != old) {
        cluster.universe.net().block(old, other, true);
        cluster.universe.net().block(other, old, true);
    }
    cluster.universe.pass(WHOLE);
    let new = coordinator(&cluster, (old + 1) % BROKERS).expect("a successor");
    assert_ne!(new, old);
    assert_eq!(add_partition(&cluster, new, producer, partition as i32), ErrorCode::None);

    // The first attempt's write cannot be replicated. The retry queues behind it and times out in the coordinator.
    let first_attempt = start(old);
    cluster.universe.pass(Duration::from_millis(100));
    assert!(!first_attempt.is_ready(), "the old coordinator must be waiting for its followers");
    assert_eq!(produce(old), ErrorCode::NotEnoughReplicas);

    let leader = cluster.leaders(new, TOPIC).0[partition] as usize - 1;
    assert_eq!(produce(leader), ErrorCode::None);
}

/// A new coordinator's marker can reach a partition before its leader learns of that coordinator. The leader then
/// verifies the producer's next transaction with the old coordinator, whose confirmation proves nothing.
#[test]
fn a_batch_verified_by_a_replaced_coordinator_can_be_retried() {
    let mut cluster = Cluster::bootstrap_with_settings(
        1,
        (BROKERS, BROKERS),
        &[("transaction.state.log.num.partitions", "1")],
    );
    coordinator(&cluster, 0);
    cluster.universe.pass(SETTLED);
    let old = coordinator(&cluster, 0).expect("a coordinator");
    let leader = (old + 1) % BROKERS;
    create(&cluster, TOPIC, &[leader, (old + 2) % BROKERS, old], &[]);

    let producer = init_producer(&cluster, old);
    assert_eq!(add_partition(&cluster, old, producer, 0), ErrorCode::None);
    let produce = |cluster: &Cluster| {
        let response = start_produce(cluster, leader, producer, 0, -1);
        cluster.universe.run_until(leader, async move { response.join().await })
    };

    // This request stands in for the marker of the next coordinator.
    let old_epoch = {
        let catalog = cluster.nodes[old].as_ref().expect("it runs").cores[0].catalog();
        catalog.image().topic("__transaction_state").expect("it exists").partitions[0].leader_epoch
    };
    let mut abort = markers(ProducerIdAndEpoch { id: producer.0.0, epoch: producer.1.0 }, false, &[TOPIC]);
    abort.markers[0].coordinator_epoch = old_epoch.0 + 1;
    assert_eq!(marker_errors(&call(&cluster, leader, 1, &abort)), [ErrorCode::None]);
    assert_eq!(produce(&cluster), ErrorCode::NotEnoughReplicas);

    cluster.kill(old);
    cluster.universe.pass(WHOLE);
    assert_eq!(produce(&cluster), ErrorCode::None);
}
