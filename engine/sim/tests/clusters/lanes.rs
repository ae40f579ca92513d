//! Relaxed topics on brokers that also replicate durable topics or coordinate transactions.

use std::time::Duration;

use engine::base::Offset;
use engine::txn::ProducerIdAndEpoch;
use wire::{
    ApiKey, ErrorCode, List, Message, Reader, Records, end_txn, find_coordinator, init_producer_id, produce,
};

use crate::cluster::{BROKERS, Cluster, SETTLED};
use crate::shard_requests::batch;
use crate::txn_client::{TRANSACTIONAL_ID, contents, create, send, transactional};

const TOPICS: [&str; 2] = ["durable", "relaxed"];

/// Brokers with one core each, which all have both topics. Broker 0 leads them.
fn start(seed: u64, brokers: usize) -> Cluster {
    let cluster = Cluster::with_cores(
        seed,
        brokers,
        vec![1; brokers],
        &[("transaction.state.log.num.partitions", "1")],
    );
    cluster.universe.pass(Duration::from_secs(1));
    let machines: Vec<_> = (0..brokers).collect();
    create(&cluster, "durable", &machines, &[]);
    create(&cluster, "relaxed", &machines, &[("flush.messages", "1000000")]);
    cluster
}

#[test]
fn a_relaxed_produce_is_acknowledged_while_durable_frames_wait_on_all_replicas() {
    for acks in [1, -1] {
        let cluster = start(1, BROKERS);
        assert_eq!(TOPICS.map(|name| cluster.produce(name, "first")), [Some(0); 2]);
        cluster.universe.pass(SETTLED);
        for machine in 0..BROKERS {
            cluster.universe.machine(machine).faults(|f| f.flushes_late = Duration::from_secs(1));
        }
        // Sent in the same instant, so that both partitions are ready for one replication request.
        let [_durable, mut relaxed] = TOPICS.map(|name| {
            let (batch, mut connection) = (batch(None), cluster.connect(0));
            let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
            let topics =
                [produce::TopicData { name, partition_data: List::of(&partitions), ..Default::default() }];
            let topic_data = List::of(&topics);
            connection
                .send(9, &produce::Request { transactional_id: None, acks, timeout_ms: 30_000, topic_data });
            connection
        });
        let response = async move { relaxed.receive(ApiKey::Produce, 9, relaxed.correlation()).await };
        cluster.universe.run_until(0, response).expect("a response");
        assert_eq!(cluster.ends_on(0, "relaxed").expect("a replica").durable, Offset(2));
        assert!(cluster.ends("durable").iter().all(|ends| ends.durable == Offset(1)), "acks={acks}");
    }
}

/// Whether a transaction over both lanes is complete after a power loss, which comes before or after its markers.
pub(crate) fn committed_transactions_survive_a_power_loss() -> bool {
    (0..8).all(|seed| {
        let mut cluster = start(seed, 1);
        let find = find_coordinator::Request {
            key_type: 1,
            coordinator_keys: vec![TRANSACTIONAL_ID],
            ..Default::default()
        };
        cluster.ask(0, async move |connection| connection.call(4, &find).await).expect("a response");
        cluster.universe.pass(Duration::from_secs(1));
        let (transactional_id, transaction_timeout_ms) = (Some(TRANSACTIONAL_ID), 60_000);
        let init =
            init_producer_id::Request { transactional_id, transaction_timeout_ms, ..Default::default() };
        let body =
            cluster.ask(0, async move |connection| connection.call(4, &init).await).expect("a response");
        let init_producer_id::Response { producer_id, producer_epoch, .. } =
            Message::decode(4, &mut Reader::new(&body)).expect("it parses");
        let producer = ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch };
        for name in TOPICS {
            assert_eq!(send(&cluster, name, 12, vec![transactional(producer, "key")]), [ErrorCode::None]);
        }
        let end = end_txn::Request {
            transactional_id: TRANSACTIONAL_ID,
            producer_id,
            producer_epoch,
            committed: true,
        };
        let body =
            cluster.ask(0, async move |connection| connection.call(5, &end).await).expect("a response");
        let response = end_txn::Response::decode(5, &mut Reader::new(&body)).expect("it parses");
        assert_eq!(response.error_code, ErrorCode::None);
        cluster.universe.pass(Duration::from_secs(seed % 2));
        cluster.crash(0);
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        TOPICS.into_iter().all(|name| contents(&cluster, 0, name).live_keys == ["key"])
    })
}

#[test]
fn a_transaction_over_both_lanes_is_atomic() {
    assert!(committed_transactions_survive_a_power_loss());
}
