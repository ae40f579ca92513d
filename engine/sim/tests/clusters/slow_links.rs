//! Tests a follower behind a slow link.

use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use sim::client_link::ClientLink;
use wire::{List, Records, metadata, produce};

use crate::cluster::Cluster;

#[test]
fn follower_catches_up_over_a_link_on_which_one_frame_takes_longer_than_the_idle_timeout() {
    let cluster = Cluster::start(1);
    cluster.create_replicated("orders", 1, 3);
    let follower = (cluster.leader("orders").expect("a leader") + 1) % 3;
    cluster.universe.net().limit_bandwidth(follower, 50_000);
    // The batch takes at least five seconds to reach the follower.
    cluster.produce("orders", &"x".repeat(250_000));
    cluster.universe.pass(Duration::from_secs(30));
    let ends = cluster.ends("orders");
    assert!(ends.iter().all(|end| end.high_watermark.0 == 1), "{ends:?}");
    assert_eq!(cluster.in_sync("orders"), 3);
}

#[test]
fn other_requests_are_served_while_held_produce_requests_fill_the_receive_memory() {
    let cluster = Cluster::with_cores(2, 3, vec![1; 3], &[]);
    cluster.create_replicated("orders", 1, 3);
    cluster.universe.pass(Duration::from_secs(1));
    let leader = cluster.leader("orders").expect("a leader");
    let (node, link) = (cluster.nodes[leader].as_ref().expect("it runs"), ClientLink::new(1 << 30));
    cluster.universe.net().limit_bandwidth(leader, 500_000);

    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(1_700_000_000_000, None, Some(&vec![0; 50_000]), &[]);
    let batch = builder.finish();
    let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
    let topics =
        [produce::TopicData { name: "orders", partition_data: List::of(&partitions), ..Default::default() }];
    let request = produce::Request {
        acks: -1,
        timeout_ms: 60_000,
        topic_data: List::of(&topics),
        ..Default::default()
    };
    let mut producers: Vec<_> = (0..200).map(|_| node.connect_over(&link, 0)).collect();
    for producer in &mut producers {
        producer.send(9, &request);
    }
    cluster.universe.pass(Duration::from_secs(1));

    let (mut client, began) = (node.connect_over(&link, 0), cluster.universe.now());
    cluster.universe.run_until(leader, async move {
        let topic = metadata::RequestTopic { name: Some("orders"), ..Default::default() };
        let request = metadata::Request { topics: Some(vec![topic; 400]), ..Default::default() };
        client.call(12, &request).await.expect("a response");
    });
    let took = cluster.universe.now() - began;
    assert!(took < Duration::from_millis(100), "{took:?}");
}
