//! A test client whose requests touch chosen shards of a three-broker cluster.
//!
//! The client connects to the last shard of a broker. One broker leads all partitions that the client uses, and
//! another coordinates its transactions. With at least four shards, the coordinators run on shards 1 and 2.

use std::cell::Cell;
use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{PartitionKey, ProducerEpoch, ProducerId};
use coordinator::txn::ProducerIdAndEpoch;
use sim::SimNode;
use sim::node::Connection;
use storage::shard::LogBounds;
use wire::create_topics::{ReplicaAssignment, Topic};
use wire::{
    ApiKey, ErrorCode, List, Message, Reader, Records, end_txn, fetch, find_coordinator, init_producer_id,
    list_offsets, offset_commit, produce,
};

use crate::cluster::{BROKERS, Cluster, id};
use crate::txn_client::{TRANSACTIONAL_ID, create};

/// A topic with one replica.
pub(crate) const SINGLE: &str = "single";
/// A topic with three replicas.
pub(crate) const REPLICATED: &str = "replicated";
const GROUP: &str = "readers";

/// A pause that lets the background messages and writes after a response finish.
pub(crate) const PAUSE: Duration = Duration::from_millis(20);

/// A batch with one record, which is transactional if it has a producer.
pub(crate) fn batch(producer: Option<ProducerIdAndEpoch>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some(producer) = producer {
        builder.set_producer(ProducerId(producer.id), ProducerEpoch(producer.epoch), 0);
        builder.set_transactional(true);
    }
    builder.push(sim_machine::world::WALL_AT_START, None, Some(&[7; 930]), &[]);
    builder.finish()
}

fn decode<'a, M: Message<'a>>(version: i16, body: &'a [u8]) -> M {
    M::decode(version, &mut Reader::new(body)).expect("the response parses")
}

pub(crate) struct ShardClient {
    pub(crate) cluster: Cluster,
    pub(crate) leader: usize,
    pub(crate) txn_coordinator: usize,
    group_coordinator: usize,
    pub(crate) producer: Cell<ProducerIdAndEpoch>,
}

impl ShardClient {
    pub(crate) fn start(cores: [u16; BROKERS], settings: &[(&'static str, &'static str)]) -> ShardClient {
        let common = [
            ("transaction.state.log.num.partitions", "1"),
            ("offsets.topic.num.partitions", "1"),
            ("log.scrub.interval.ms", "86400000"),
        ];
        let cluster = Cluster::with_cores(1, BROKERS, cores.into(), &[&common[..], settings].concat());
        cluster.universe.pass(Duration::from_secs(1));
        create(&cluster, "occupies-shard-0", &[0, 1, 2], &[]);
        let [group_coordinator, txn_coordinator] = [(0, "__consumer_offsets"), (1, "__transaction_state")]
            .map(|(key_type, topic)| {
                let find = find_coordinator::Request {
                    key_type,
                    coordinator_keys: vec!["any"],
                    ..Default::default()
                };
                cluster.ask(0, async move |connection| connection.call(4, &find).await).expect("a response");
                cluster.universe.pass(Duration::from_secs(1));
                cluster.leader(topic).expect("a coordinator")
            });
        let (leader, producer) =
            ((txn_coordinator + 1) % BROKERS, Cell::new(ProducerIdAndEpoch { id: -1, epoch: -1 }));
        let client = ShardClient { cluster, leader, txn_coordinator, group_coordinator, producer };
        client.create_topic(SINGLE, 1);
        client.create_topic(REPLICATED, BROKERS);
        let (transactional_id, transaction_timeout_ms) = (Some(TRANSACTIONAL_ID), 60_000);
        let request =
            init_producer_id::Request { transactional_id, transaction_timeout_ms, ..Default::default() };
        let response: init_producer_id::Response = decode(4, &client.call(txn_coordinator, 4, &request));
        assert_eq!(response.error_code, ErrorCode::None);
        client.producer.set(ProducerIdAndEpoch { id: response.producer_id, epoch: response.producer_epoch });
        client
    }

    /// The partition count of both topics, which is enough to cover every shard.
    fn partition_count(&self) -> i32 {
        2 * self.node(self.leader).cores.len() as i32
    }

    fn create_topic(&self, name: &'static str, replicas: usize) {
        let assign = |partition_index| ReplicaAssignment {
            partition_index,
            broker_ids: (0..replicas).map(|nth| id((self.leader + nth) % BROKERS)).collect(),
        };
        let assignments = (0..self.partition_count()).map(assign).collect();
        let topic =
            Topic { name, num_partitions: -1, replication_factor: -1, assignments, configs: Vec::new() };
        assert_eq!(self.cluster.create_as(0, topic), ErrorCode::None);
        self.cluster.universe.pass(Duration::from_secs(1));
    }

    pub(crate) fn node(&self, machine: usize) -> &SimNode {
        self.cluster.nodes[machine].as_ref().expect("the broker is running")
    }

    /// The shard and the offsets of a partition on its leader.
    pub(crate) fn locate(&self, name: &str, index: i32) -> (usize, LogBounds) {
        let cores = &self.node(self.leader).cores;
        let key =
            PartitionKey { topic: cores[0].catalog().image().topic(name).expect("it exists").id, index };
        (0..cores.len()).find_map(|at| Some((at, cores[at].shard.bounds(key).ok()?))).expect("a replica")
    }

    /// One partition on each shard of the leader, in shard order.
    pub(crate) fn one_per_shard(&self, name: &str) -> Vec<i32> {
        let shards: Vec<_> = (0..self.partition_count()).map(|index| self.locate(name, index).0).collect();
        let first_on = |shard| shards.iter().position(|at| *at == shard).expect("a partition") as i32;
        (0..self.node(self.leader).cores.len()).map(first_on).collect()
    }

    fn send<'a>(&self, machine: usize, version: i16, request: &impl Message<'a>) -> Connection {
        let mut connection = self.node(machine).connect(self.node(machine).cores.len() - 1);
        connection.send(version, request);
        connection
    }

    fn receive(&self, machine: usize, mut connection: Connection, key: ApiKey, version: i16) -> Vec<u8> {
        self.cluster.universe.run_until(machine, async move {
            let body = connection.receive(key, version, connection.correlation()).await;
            connection.close();
            body.expect("a response")
        })
    }

    fn call<'a, M: Message<'a>>(&self, machine: usize, version: i16, request: &M) -> Vec<u8> {
        self.receive(machine, self.send(machine, version, request), M::KEY, version)
    }

    /// Sends one batch to each partition, in one request with `acks=all`.
    pub(crate) fn send_produce(
        &self,
        name: &str,
        partitions: &[i32],
        producer: Option<ProducerIdAndEpoch>,
    ) -> Connection {
        let batch = batch(producer);
        let data = |&index| produce::PartitionData { index, records: Records::copied(&batch) };
        let data: Vec<_> = partitions.iter().map(data).collect();
        let topics = [produce::TopicData { name, partition_data: List::of(&data), ..Default::default() }];
        let (transactional_id, topic_data) = (producer.map(|_| TRANSACTIONAL_ID), List::of(&topics));
        let request = produce::Request { transactional_id, acks: -1, timeout_ms: 30_000, topic_data };
        self.send(self.leader, 12, &request)
    }

    /// Like [`Self::send_produce`], and expects every batch to be acknowledged.
    pub(crate) fn produce(&self, name: &str, partitions: &[i32], producer: Option<ProducerIdAndEpoch>) {
        let body =
            self.receive(self.leader, self.send_produce(name, partitions, producer), ApiKey::Produce, 12);
        let response: produce::Response<'_> = decode(12, &body);
        let topic = response.responses.iter().next().expect("the topic");
        let codes: Vec<_> = topic.partition_responses.iter().map(|partition| partition.error_code).collect();
        assert_eq!(codes, vec![ErrorCode::None; partitions.len()]);
    }

    /// Fetches from `rewind` offsets before the end of each partition, and expects `batches` batches before the fetch
    /// times out. `meanwhile` runs after the request is sent.
    pub(crate) fn fetch(&self, partitions: &[i32], rewind: i64, batches: usize, meanwhile: impl FnOnce()) {
        let position = |&partition| fetch::Partition {
            partition,
            fetch_offset: self.locate(SINGLE, partition).1.high_watermark.0 - rewind,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let positions: Vec<_> = partitions.iter().map(position).collect();
        let topics = [fetch::Topic { topic: SINGLE, partitions: List::of(&positions), ..Default::default() }];
        let (bytes, topics) = (batches * batch(None).len(), List::of(&topics));
        let request = fetch::Request {
            max_wait_ms: 5_000,
            min_bytes: bytes as i32,
            max_bytes: 1 << 20,
            topics,
            ..Default::default()
        };
        let (connection, sent_at) = (self.send(self.leader, 12, &request), self.cluster.universe.now());
        meanwhile();
        let body = self.receive(self.leader, connection, ApiKey::Fetch, 12);
        assert!(self.cluster.universe.now() < sent_at + Duration::from_secs(5), "the fetch missed a wake-up");
        let response: fetch::Response<'_> = decode(12, &body);
        let topic = response.responses.iter().next().expect("the topic");
        let sizes =
            topic.partitions.iter().map(|partition| partition.records.as_bytes().map_or(0, <[u8]>::len));
        assert_eq!(sizes.sum::<usize>(), bytes);
    }

    /// Lists the latest offset of every partition.
    pub(crate) fn list_offsets(&self) {
        let timestamp = list_offsets::LATEST;
        let latest =
            |partition_index| list_offsets::Partition { partition_index, timestamp, ..Default::default() };
        let partitions = (0..self.partition_count()).map(latest).collect();
        let topics = vec![list_offsets::Topic { name: SINGLE, partitions }];
        let body = self.call(
            self.leader,
            7,
            &list_offsets::Request { replica_id: -1, topics, ..Default::default() },
        );
        let response: list_offsets::Response<'_> = decode(7, &body);
        let listed = response.topics[0].partitions.iter().map(|partition| partition.offset);
        assert!(
            listed.eq((0..self.partition_count()).map(|index| self.locate(SINGLE, index).1.high_watermark.0))
        );
    }

    pub(crate) fn commit_offsets(&self, partitions: &[i32]) {
        let offset = |&partition_index| offset_commit::Partition { partition_index, ..Default::default() };
        let partitions = partitions.iter().map(offset).collect();
        let topics = vec![offset_commit::Topic { name: SINGLE, partitions, ..Default::default() }];
        let request = offset_commit::Request {
            group_id: GROUP,
            generation_id_or_member_epoch: -1,
            topics,
            ..Default::default()
        };
        let body = self.call(self.group_coordinator, 8, &request);
        let response: offset_commit::Response<'_> = decode(8, &body);
        assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::None);
    }

    /// Commits a transaction with one batch in each partition, and waits for its markers.
    pub(crate) fn transact(&self, partitions: &[i32]) {
        let producer = self.producer.get();
        self.produce(SINGLE, partitions, Some(producer));
        let request = end_txn::Request {
            transactional_id: TRANSACTIONAL_ID,
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            committed: true,
        };
        let response: end_txn::Response = decode(5, &self.call(self.txn_coordinator, 5, &request));
        assert_eq!(response.error_code, ErrorCode::None);
        self.producer.set(ProducerIdAndEpoch { id: response.producer_id, epoch: response.producer_epoch });
        let is_stable = (0..50).any(|_| {
            self.cluster.universe.pass(PAUSE);
            let mut bounds = partitions.iter().map(|&index| self.locate(SINGLE, index).1);
            bounds.all(|bounds| bounds.last_stable == bounds.high_watermark)
        });
        assert!(is_stable, "the markers were not written");
    }
}
