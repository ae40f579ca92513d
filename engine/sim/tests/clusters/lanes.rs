//! Tests topics that do not flush every write (relaxed topics), on brokers that also replicate durable topics.

use std::time::Duration;

use base::Offset;
use wire::{ApiKey, List, Records, produce};

use crate::cluster::{BROKERS, Cluster, SETTLED};
use crate::shard_requests::batch;
use crate::txn_client::create;

const TOPICS: [&str; 2] = ["durable", "relaxed"];

/// Starts brokers with one core each. Every broker has a replica of both topics, and broker 0 leads both.
fn start(seed: u64, brokers: usize) -> Cluster {
    let cluster = Cluster::with_cores(seed, brokers, vec![1; brokers], &[]);
    cluster.universe.pass(Duration::from_secs(1));
    let machines: Vec<_> = (0..brokers).collect();
    create(&cluster, "durable", &machines, &[]);
    create(&cluster, "relaxed", &machines, &[("flush.messages", "1000000")]);
    cluster
}

#[test]
fn a_relaxed_produce_is_acknowledged_while_durable_writes_wait_on_all_replicas() {
    for acks in [1, -1] {
        let cluster = start(1, BROKERS);
        assert_eq!(TOPICS.map(|name| cluster.produce(name, "first")), [Some(0); 2]);
        cluster.universe.pass(SETTLED);
        for machine in 0..BROKERS {
            cluster.universe.machine(machine).faults(|f| f.flushes_late = Duration::from_secs(1));
        }
        // Send both batches in the same instant, so that the leader could put both partitions in one replication
        // request.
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
