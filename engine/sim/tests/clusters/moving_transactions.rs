//! Transactions in the protocol versions of librdkafka, while their partitions and coordinators move between cores.

use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{CoreId, ProducerEpoch, ProducerId};
use sim::SimNode;
use sim::node::{Connection, setup};
use sim_machine::World;
use wire::{
    ErrorCode, List, Message, Reader, Records, add_offsets_to_txn, add_partitions_to_txn, create_topics,
    end_txn, find_coordinator, init_producer_id, produce, txn_offset_commit,
};

const TOPIC: &str = "orders";
const GROUP: &str = "readers";
const VERSION: i16 = 3;
const CORES: u16 = 3;

struct Transactor {
    world: World,
    connection: Connection,
}

fn decode<'a, M: Message<'a>>(body: &'a [u8]) -> M {
    M::decode(VERSION, &mut Reader::new(body)).expect("the response parses")
}

impl Transactor {
    /// Retries a request until it succeeds. Panics on an error that fails the transaction, and on a hang.
    async fn call<'a, M: Message<'a>>(&mut self, request: &M, error: fn(&[u8]) -> ErrorCode) -> Vec<u8> {
        for _ in 0..2_000 {
            let body = self.connection.call(VERSION, request).await.expect("a response");
            match error(&body) {
                ErrorCode::None => return body,
                code => assert!(
                    code.is_retriable() || code == ErrorCode::ConcurrentTransactions,
                    "{:?}: {code:?}",
                    M::KEY
                ),
            }
            self.world.sleep(Duration::from_micros(500)).await;
        }
        panic!("{:?} never succeeded", M::KEY);
    }

    async fn run(mut self, transactional_id: &str) {
        let init = init_producer_id::Request {
            transactional_id: Some(transactional_id),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let body = self.call(&init, |body| decode::<init_producer_id::Response>(body).error_code).await;
        let init_producer_id::Response { producer_id, producer_epoch, .. } = decode(&body);

        for sequence in 0..20 {
            self.produce(transactional_id, (producer_id, producer_epoch), sequence).await;

            let add = add_offsets_to_txn::Request {
                transactional_id,
                producer_id,
                producer_epoch,
                group_id: GROUP,
            };
            self.call(&add, |body| decode::<add_offsets_to_txn::Response>(body).error_code).await;
            let topics = vec![txn_offset_commit::Topic {
                name: TOPIC,
                partitions: vec![Default::default()],
                ..Default::default()
            }];
            let commit = txn_offset_commit::Request {
                transactional_id,
                producer_id,
                producer_epoch,
                group_id: GROUP,
                generation_id: -1,
                topics,
                ..Default::default()
            };
            self.call(&commit, |body| {
                decode::<txn_offset_commit::Response<'_>>(body).topics[0].partitions[0].error_code
            })
            .await;

            let end = end_txn::Request { transactional_id, producer_id, producer_epoch, committed: true };
            self.call(&end, |body| decode::<end_txn::Response>(body).error_code).await;
        }
    }

    async fn produce(
        &mut self,
        transactional_id: &str,
        (producer_id, producer_epoch): (i64, i16),
        sequence: i32,
    ) {
        let add = add_partitions_to_txn::Request {
            v3_and_below_transactional_id: transactional_id,
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: vec![add_partitions_to_txn::Topic { name: TOPIC, partitions: vec![0] }],
            ..Default::default()
        };
        let error = |body: &[u8]| {
            let response: add_partitions_to_txn::Response<'_> = decode(body);
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        };
        self.call(&add, error).await;

        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(producer_id), ProducerEpoch(producer_epoch), sequence);
        builder.set_transactional(true);
        builder.push(sim_machine::world::WALL_AT_START, None, Some(b"order"), &[]);
        let batch = builder.finish();

        let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
        let topics =
            [produce::TopicData { name: TOPIC, partition_data: List::of(&partitions), ..Default::default() }];
        let (transactional_id, topic_data) = (Some(transactional_id), List::of(&topics));
        let error = |body: &[u8]| {
            let response: produce::Response<'_> = decode(body);
            let topic = response.responses.iter().next().expect("a topic");
            topic.partition_responses.iter().next().expect("a partition").error_code
        };
        self.call(&produce::Request { transactional_id, acks: -1, timeout_ms: 30_000, topic_data }, error)
            .await;
    }
}

async fn start(world: &World) -> SimNode {
    let settings = [("transaction.state.log.num.partitions", "1"), ("offsets.topic.num.partitions", "1")];
    let node = SimNode::start(world, setup(CORES, &settings)).await.expect("it starts");
    let mut admin = node.connect(0);

    let topics = vec![create_topics::Topic {
        name: TOPIC,
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    }];
    admin
        .call(7, &create_topics::Request { topics, timeout_ms: 1_000, ..Default::default() })
        .await
        .expect("a response");
    for key_type in 0..2 {
        let find =
            find_coordinator::Request { key_type, coordinator_keys: vec!["any"], ..Default::default() };
        admin.call(4, &find).await.expect("a response");
    }
    node
}

#[test]
fn core_moves_fail_no_transaction() {
    for seed in 0..6 {
        World::new(seed).run(async |world| {
            let node = start(&world).await;
            let (core, clock) = (node.cores[0].clone(), world.clone());
            world.spawn(async move {
                loop {
                    clock.sleep(Duration::from_millis(10)).await;
                    let keys: Vec<_> = core
                        .catalog()
                        .image()
                        .topics()
                        .flat_map(|topic| topic.keyed())
                        .map(|(key, _)| key)
                        .collect();
                    let (key, to) =
                        clock.random(|random| (keys[random.index(keys.len())], random.index(CORES.into())));
                    core.mover.move_partition(key, CoreId(to as u16));
                }
            });

            let transactors = ["a", "b", "c", "d", "e", "f"].map(|id| {
                let connection = node.connect(world.random(|random| random.index(CORES.into())));
                world.start(Transactor { world: world.clone(), connection }.run(id))
            });
            for transactor in transactors {
                transactor.join().await;
            }
            assert!(node.cores.iter().map(|core| core.mover.completed_moves()).sum::<u64>() > 10);
        });
    }
}
