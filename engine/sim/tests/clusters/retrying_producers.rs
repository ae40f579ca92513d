//! Idempotent producers with five batches in flight meet a rejection, and retry as real clients do. Every record that
//! is reported as delivered must be stored once, and in order.

use std::collections::VecDeque;
use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId};
use sim::node::Connection;
use wire::{ApiKey, ErrorCode, List, Message, Reader, Records, produce};

use crate::cluster::{BROKERS, Cluster, SETTLED};
use crate::transactions::elect_first;
use crate::txn_client::create;

const TOPIC: &str = "orders";
const VERSION: i16 = 9;
const RECORDS: i32 = 12;
const IN_FLIGHT_MAX: usize = 5;

/// How a client treats the responses to batches in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Client {
    /// A success also acknowledges all earlier batches, and any sequence gap raises the epoch.
    Librdkafka,
    /// Each batch has its own result, and only a gap at the oldest batch raises the epoch.
    Java,
    /// After a failure it ignores the responses to later batches. It gives up its buffered records if one is corrupt.
    FranzGo,
}

/// What goes wrong with the batch of one record. The fault ends before the next batch arrives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    /// The lowest bit flips in the byte at this position, counted from the end of the batch if negative.
    FlippedBit(isize),
    UnknownTopic,
    NotLeader,
    FullDisk,
}

struct Producer<'a> {
    cluster: &'a Cluster,
    client: Client,
    connection: Option<Connection>,
    /// The producer epoch, and the record that has sequence number 0 in it.
    epoch: (i16, i32),
    unsettled: VecDeque<i32>,
    delivered: Vec<i32>,
}

impl Producer<'_> {
    fn send(&mut self, record: i32, flipped: Option<isize>) {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(9), ProducerEpoch(self.epoch.0), record - self.epoch.1);
        builder.push(sim_machine::world::WALL_AT_START, None, Some(record.to_string().as_bytes()), &[]);
        let mut batch = builder.finish();
        if let Some(at) = flipped.map(|at| at.rem_euclid(batch.len() as isize)) {
            batch[at as usize] ^= 1;
        }

        let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
        let topics =
            [produce::TopicData { name: TOPIC, partition_data: List::of(&partitions), ..Default::default() }];
        let request = produce::Request {
            acks: -1,
            timeout_ms: 30_000,
            topic_data: List::of(&topics),
            ..Default::default()
        };
        self.connection.as_mut().expect("it is connected").send(VERSION, &request);
    }

    fn receive(&mut self, count: usize) -> Vec<ErrorCode> {
        let mut connection = self.connection.take().expect("it is connected");
        let (connection, codes) = self.cluster.universe.run_until(0, async move {
            let mut codes = Vec::new();
            for correlation in connection.correlation() + 1 - count as i32..=connection.correlation() {
                let body =
                    connection.receive(ApiKey::Produce, VERSION, correlation).await.expect("a response");
                let response =
                    produce::Response::decode(VERSION, &mut Reader::new(&body)).expect("it parses");
                let topic = response.responses.iter().next().expect("a topic");
                codes.extend(topic.partition_responses.iter().map(|partition| partition.error_code));
            }
            (connection, codes)
        });
        self.connection = Some(connection);
        codes
    }

    /// Applies the responses to the oldest unsettled records.
    fn settle(&mut self, codes: &[ErrorCode]) {
        let is_gap = |code: &ErrorCode| *code == ErrorCode::OutOfOrderSequenceNumber;
        assert!(
            codes.iter().all(|code| *code == ErrorCode::None || code.is_retriable() || is_gap(code)),
            "{codes:?}"
        );
        let first_failed = codes.iter().position(|code| *code != ErrorCode::None);
        let oldest_error = first_failed.map(|at| codes[at]);

        let is_delivered = |at: usize| match self.client {
            Client::Librdkafka => codes[at..].contains(&ErrorCode::None),
            Client::Java => codes[at] == ErrorCode::None,
            Client::FranzGo => first_failed.is_none_or(|failed| at < failed),
        };
        let delivered: Vec<_> =
            (0..codes.len()).filter(|at| is_delivered(*at)).map(|at| self.unsettled[at]).collect();
        self.unsettled.retain(|record| !delivered.contains(record));
        self.delivered.extend(delivered);

        let gives_up = self.client == Client::FranzGo && oldest_error == Some(ErrorCode::CorruptMessage);
        if gives_up {
            self.unsettled.drain(..codes.len() - first_failed.unwrap_or(0));
        }
        let has_gap = if self.client == Client::Librdkafka {
            codes.iter().any(is_gap)
        } else {
            oldest_error.iter().any(is_gap)
        };
        if let Some(&next) = self.unsettled.front().filter(|_| has_gap || gives_up) {
            self.epoch = (self.epoch.0 + 1, next);
        }
    }
}

fn begin_fault(cluster: &Cluster, fault: Fault) {
    match fault {
        Fault::FlippedBit(_) | Fault::UnknownTopic => {}
        Fault::NotLeader => elect_first(cluster, TOPIC, [1, 0, 2]),
        Fault::FullDisk => set_free_space(cluster, Some(64 << 20)),
    }
}

fn end_fault(cluster: &Cluster, fault: Fault) {
    if !matches!(fault, Fault::FlippedBit(_)) {
        cluster.universe.pass(Duration::from_millis(100));
    }
    match fault {
        Fault::FlippedBit(_) => {}
        Fault::UnknownTopic => create(cluster, TOPIC, &[0, 1, 2], &[]),
        Fault::NotLeader => elect_first(cluster, TOPIC, [0, 1, 2]),
        Fault::FullDisk => {
            set_free_space(cluster, None);
            // The producer stays on its connection, but leadership moves if that broker's disk is the last full one.
            if cluster.leader(TOPIC) != Some(0) {
                elect_first(cluster, TOPIC, [0, 1, 2]);
            }
        }
    }
}

fn set_free_space(cluster: &Cluster, bytes: Option<u64>) {
    for world in (0..BROKERS).map(|machine| cluster.universe.machine(machine)) {
        world.capacity(bytes.map(|bytes| world.used() + bytes));
    }
    cluster.universe.pass(SETTLED);
}

/// Returns the errors of the batches that were in flight behind the faulty one.
fn check(client: Client, core: usize, fault: Fault, faulty: i32) -> Vec<ErrorCode> {
    let cluster = Cluster::bootstrap_with_settings(
        1,
        (BROKERS, BROKERS),
        &[("ringlog.disk.floor.bytes", "1000000000")],
    );
    if fault != Fault::UnknownTopic {
        create(&cluster, TOPIC, &[0, 1, 2], &[]);
    }
    let connection = Some(cluster.nodes[0].as_ref().expect("the broker runs").connect(core));
    let unsettled = (0..RECORDS).collect();
    let mut producer =
        Producer { cluster: &cluster, client, connection, epoch: (0, 0), unsettled, delivered: Vec::new() };

    (0..faulty).for_each(|record| producer.send(record, None));
    cluster.universe.pass(Duration::from_millis(100));
    begin_fault(&cluster, fault);
    producer.send(faulty, if let Fault::FlippedBit(at) = fault { Some(at) } else { None });
    end_fault(&cluster, fault);
    (faulty + 1..IN_FLIGHT_MAX as i32).for_each(|record| producer.send(record, None));

    let first_codes = producer.receive(IN_FLIGHT_MAX);
    producer.settle(&first_codes);
    for _ in 0..RECORDS {
        let records: Vec<_> = producer.unsettled.iter().copied().take(IN_FLIGHT_MAX).collect();
        records.iter().for_each(|record| producer.send(*record, None));
        let codes = producer.receive(records.len());
        producer.settle(&codes);
    }

    let case = format!("{client:?} on core {core}, {fault:?} in batch {faulty}: {first_codes:?}");
    let stored: Vec<i32> =
        cluster.consume(TOPIC).iter().map(|(_, text)| text.parse().expect("a number")).collect();
    assert!(producer.unsettled.is_empty() && first_codes[faulty as usize] != ErrorCode::None, "{case}");
    assert!(stored.is_sorted() && stored == producer.delivered, "{case}: stored {stored:?}");
    first_codes[faulty as usize + 1..].to_vec()
}

fn check_all_clients(fault: Fault, faulty_batches: &[i32]) {
    for client in [Client::Librdkafka, Client::Java, Client::FranzGo] {
        for (core, &faulty) in (0..2).flat_map(|core| faulty_batches.iter().map(move |faulty| (core, faulty)))
        {
            let behind = check(client, core, fault, faulty);
            let is_retried = |code: &ErrorCode| code.is_retriable() && *code != ErrorCode::CorruptMessage;
            assert!(behind.iter().all(is_retried), "{client:?}, {fault:?} in batch {faulty}: {behind:?}");
        }
    }
}

#[test]
fn batches_behind_a_corrupt_record_are_retried() {
    check_all_clients(Fault::FlippedBit(-2), &[0, 2]);
}

#[test]
fn batches_behind_a_corrupt_producer_id_or_sequence_number_are_retried() {
    check_all_clients(Fault::FlippedBit(50), &[0]);
    check_all_clients(Fault::FlippedBit(56), &[0, 2]);
}

#[test]
fn batches_behind_one_for_an_unknown_topic_are_retried() {
    check_all_clients(Fault::UnknownTopic, &[0]);
}

#[test]
fn batches_behind_one_for_a_follower_are_retried() {
    check_all_clients(Fault::NotLeader, &[0, 2]);
}

#[test]
fn batches_behind_one_for_a_full_disk_are_retried() {
    check_all_clients(Fault::FullDisk, &[0, 2]);
}
