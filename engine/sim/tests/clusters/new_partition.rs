//! A partition opens between two in-flight batches of a producer.

use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId};
use sim::node::Connection;
use wire::{ErrorCode, List, Message, Reader, Records, produce};

use crate::cluster::{BROKERS, Cluster};
use crate::txn_client::create;

const TOPIC: &str = "orders";

fn send(cluster: &Cluster, mut connection: Connection, sequence: i32, expected: ErrorCode) -> Connection {
    cluster.universe.run_until(0, async move {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(9), ProducerEpoch(0), sequence);
        builder.push(1_700_000_000_000, None, Some(b"order"), &[]);
        let batch = builder.finish();
        let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
        let topics =
            [produce::TopicData { name: TOPIC, partition_data: List::of(&partitions), ..Default::default() }];
        let topic_data = List::of(&topics);
        let request = produce::Request { acks: -1, timeout_ms: 5_000, topic_data, ..Default::default() };
        let body = connection.call(9, &request).await.expect("a response");
        let response = produce::Response::decode(9, &mut Reader::new(&body)).expect("it parses");
        let topic = response.responses.iter().next().expect("a topic");
        let code = topic.partition_responses.iter().next().expect("a partition").error_code;
        assert_eq!(code, expected, "sequence {sequence}");
        connection
    })
}

#[test]
fn later_batch_cannot_overtake_one_rejected_for_an_unknown_topic() {
    let cluster = Cluster::bootstrap_with_settings(1, (BROKERS, BROKERS), &[]);
    let connection = send(&cluster, cluster.connect(0), 0, ErrorCode::UnknownTopicOrPartition);
    create(&cluster, TOPIC, &[0, 1, 2], &[]);
    let connection = send(&cluster, connection, 1, ErrorCode::UnknownTopicOrPartition);
    let connection = send(&cluster, connection, 0, ErrorCode::None);
    send(&cluster, connection, 1, ErrorCode::None);
}
