//! Requests for tests of transactions and compaction. All of them address partition 0 of a topic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::record::{BatchBuilder, BatchHeader, Codec, EndMarker, HEADER_BYTES, Records as Walk};
use base::{PartitionKey, ProducerEpoch, ProducerId};
use coordinator::txn::ProducerIdAndEpoch;
use sim_machine::{SimDisk, joined};
use storage::shard::Shard;
use wire::create_topics::{ReplicaAssignment, Topic, TopicConfig};
use wire::{ErrorCode, List, Message, Reader, Records, produce, write_txn_markers};

use crate::cluster::{Cluster, id};

pub(crate) const TRANSACTIONAL_ID: &str = "payments";

/// A broker setting that lets a test open transactions without a coordinator.
pub(crate) const NO_VERIFICATION: (&str, &str) = ("transaction.partition.verification.enable", "false");

pub(crate) fn create(
    cluster: &Cluster,
    name: &'static str,
    machines: &[usize],
    configs: &[(&'static str, &'static str)],
) {
    let configs = configs.iter().map(|&(name, value)| TopicConfig { name, value: Some(value) }).collect();
    let broker_ids = machines.iter().copied().map(id).collect();
    let assignments = vec![ReplicaAssignment { partition_index: 0, broker_ids }];
    let topic = Topic { name, num_partitions: -1, replication_factor: -1, assignments, configs };
    assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
    cluster.universe.pass(Duration::from_millis(500));
}

/// A producer's first batch in its epoch, with one record.
pub(crate) fn transactional(producer: ProducerIdAndEpoch, key: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(producer.id), ProducerEpoch(producer.epoch), 0);
    builder.set_transactional(true);
    builder.push(1_000, Some(key.as_bytes()), Some(b"value"), &[]);
    builder.finish()
}

/// Sends batches to the leader in one Produce request with `acks=all`.
pub(crate) fn send(
    cluster: &Cluster,
    name: &'static str,
    version: i16,
    batches: Vec<Vec<u8>>,
) -> Vec<ErrorCode> {
    cluster.ask(cluster.leader(name).expect("a leader"), async move |connection| {
        let data =
            batches.iter().map(|batch| produce::PartitionData { index: 0, records: Records::copied(batch) });
        let partitions: Vec<_> = data.collect();
        let topics =
            [produce::TopicData { name, partition_data: List::of(&partitions), ..Default::default() }];
        let attributes = BatchHeader::peek(&batches[0]).expect("a batch").attributes();
        let transactional_id = attributes.is_transactional().then_some(TRANSACTIONAL_ID);
        let request = produce::Request {
            transactional_id,
            acks: -1,
            timeout_ms: 30_000,
            topic_data: List::of(&topics),
        };
        let body = connection.call(version, &request).await.expect("a response");
        let response = produce::Response::decode(version, &mut Reader::new(&body)).expect("it parses");
        let topic = response.responses.iter().next().expect("the topic");
        topic.partition_responses.iter().map(|partition| partition.error_code).collect()
    })
}

/// A WriteTxnMarkers request.
pub(crate) fn markers(
    producer: ProducerIdAndEpoch,
    committed: bool,
    topics: &[&'static str],
) -> write_txn_markers::Request<'static> {
    let topic = |&name| write_txn_markers::Topic { name, partition_indexes: vec![0] };
    let marker = write_txn_markers::Marker {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        transaction_result: committed,
        topics: topics.iter().map(topic).collect(),
        ..Default::default()
    };
    write_txn_markers::Request { markers: vec![marker] }
}

/// The error code for each topic in a WriteTxnMarkers response.
pub(crate) fn marker_errors(body: &[u8]) -> Vec<ErrorCode> {
    let response = write_txn_markers::Response::decode(1, &mut Reader::new(body)).expect("it parses");
    response.markers[0].topics.iter().map(|topic| topic.partitions[0].error_code).collect()
}

pub(crate) fn replica(cluster: &Cluster, machine: usize, name: &str) -> (Shard<SimDisk>, PartitionKey) {
    let cores = &cluster.nodes[machine].as_ref().expect("it runs").cores;
    let key = PartitionKey { topic: cores[0].catalog().image().topic(name).expect("it exists").id, index: 0 };
    let core =
        cores.iter().find(|core| core.shard.replica_log().replica_offsets(key).is_some()).expect("a replica");
    (core.shard.clone(), key)
}

/// The contents of one replica, as seen by a `read_committed` consumer.
#[derive(Default, Debug)]
pub(crate) struct Contents {
    /// The keys whose latest record has a value, sorted.
    pub(crate) live_keys: Vec<String>,
    pub(crate) tombstones: usize,
    pub(crate) abort_markers: usize,
}

pub(crate) fn contents(cluster: &Cluster, machine: usize, name: &str) -> Contents {
    let (shard, key) = replica(cluster, machine, name);
    cluster.universe.run_until(machine, async move {
        let (mut contents, mut is_live) = (Contents::default(), BTreeMap::new());
        let mut next = shard.bounds(key).expect("hosted").log_start;
        while Some(next) < shard.appender().last_stable_offset(key) {
            let mut fetched = shard.read_committed(key, next, 1 << 20, true).await.expect("readable");
            let (bytes, mut aborting) = (joined(&fetched.slices), BTreeSet::new());
            let mut rest = &bytes[..];
            while let Some(header) = BatchHeader::peek(rest) {
                let (batch, after) = rest.split_at(header.total_bytes().expect("a whole batch"));
                let reached = fetched.aborted.extract_if(.., |txn| txn.first <= header.last_offset());
                aborting.extend(reached.map(|txn| txn.producer));
                if header.attributes().is_control() {
                    if EndMarker::read(header, &batch[HEADER_BYTES..]).is_some_and(|end| !end.committed) {
                        aborting.remove(&header.producer_id());
                        contents.abort_markers += 1;
                    }
                } else if !aborting.contains(&header.producer_id()) {
                    for record in Walk::of(header, &batch[HEADER_BYTES..]).map(|r| r.expect("a record")) {
                        let key = String::from_utf8_lossy(record.key.unwrap_or_default()).into_owned();
                        is_live.insert(key, record.value.is_some());
                    }
                }
                rest = after;
            }
            next = fetched.next;
        }
        contents.tombstones = is_live.values().filter(|is_live| !**is_live).count();
        contents.live_keys =
            is_live.into_iter().filter_map(|(key, is_live)| is_live.then_some(key)).collect();
        contents
    })
}
