//! A link that drops large packets lets handshakes and heartbeats through, but must count as broken.

use std::time::Duration;

use base::NodeId;
use wire::ErrorCode;
use wire::create_topics::{Request, Topic};

use crate::cluster::{BROKERS, Cluster, WHOLE, id};

/// Whether the packets to and from the sick broker are dropped.
const DIRECTIONS: [(bool, bool); 3] = [(true, true), (false, true), (true, false)];

fn with_orders(seed: u64) -> (Cluster, usize) {
    let cluster = Cluster::start(seed);
    (0..BROKERS).for_each(|machine| cluster.universe.machine(machine).check_every(16));
    cluster.create_replicated("orders", 3, 3);
    cluster.universe.pass(Duration::from_secs(1));

    let controller = cluster.controller_seen_by(0).expect("there is an active controller");
    (cluster, controller)
}

fn drop_large_packets(cluster: &Cluster, sick: usize, (inbound, outbound): (bool, bool)) {
    for other in (0..BROKERS).filter(|other| *other != sick) {
        cluster.universe.net().drop_large_packets(other, sick, inbound);
        cluster.universe.net().drop_large_packets(sick, other, outbound);
    }
}

fn large_record() -> String {
    "x".repeat(2_000)
}

#[test]
pub(super) fn controller_that_loses_large_packets_is_replaced_and_fenced() {
    for (seed, directions) in (0..).zip(&DIRECTIONS[..2]) {
        let (cluster, sick) = with_orders(seed);
        let healthy = (sick + 1) % BROKERS;
        drop_large_packets(&cluster, sick, *directions);

        let topic = Topic { name: "large", num_partitions: 100, replication_factor: 2, ..Default::default() };
        let mut connection = cluster.connect(sick);
        connection.send(7, &Request { topics: vec![topic], timeout_ms: 30_000, ..Default::default() });
        cluster.universe.pass(Duration::from_secs(8));

        let controller = cluster.controller_seen_by(healthy);
        assert!(controller.is_some_and(|controller| controller != sick), "seed {seed}: {controller:?}");
        assert!(cluster.accepts_everywhere(healthy, "orders", &large_record()), "seed {seed}");

        cluster.universe.pass(WHOLE);
        assert!(!cluster.image_on(healthy).is_live(NodeId(id(sick))), "seed {seed}");
    }
}

#[test]
pub(super) fn broker_that_loses_large_packets_is_fenced_until_its_link_is_repaired() {
    for (seed, directions) in (0..).zip(DIRECTIONS) {
        let (cluster, controller) = with_orders(seed);
        let sick = (controller + 1) % BROKERS;
        drop_large_packets(&cluster, sick, directions);
        (0..3).for_each(|partition| _ = cluster.send("orders", partition, &large_record(), 1));

        cluster.universe.pass(Duration::from_secs(15));
        assert!(!cluster.image_on(controller).is_live(NodeId(id(sick))), "seed {seed}");
        assert!(cluster.accepts_everywhere(controller, "orders", &large_record()), "seed {seed}");

        drop_large_packets(&cluster, sick, (false, false));
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.in_sync("orders"), BROKERS, "seed {seed}");
    }
}

/// The broker cannot learn that it was replaced. Any other error would make the producer retry there.
#[test]
fn broker_that_loses_large_packets_sends_its_producers_away() {
    for seed in 1..=3 {
        let (cluster, controller) = with_orders(seed);
        let sick = (controller + 1) % BROKERS;

        // With this many partitions, the metadata change that fences the broker does not fit into a small packet.
        cluster.create_replicated("wide", 100, 3);
        cluster.universe.pass(Duration::from_secs(1));

        let led = cluster.leaders_on(sick, "orders").iter().position(|leader| *leader == Some(sick));
        let partition = led.expect("each broker leads one") as i32;
        let send = |timeout_ms| {
            cluster
                .send_at(sick, "orders", partition, &large_record(), (-1, timeout_ms))
                .map(|(code, _)| code)
        };

        drop_large_packets(&cluster, sick, (true, true));
        send(1);
        cluster.universe.pass(Duration::from_secs(17));
        assert_eq!(send(1_000), Some(ErrorCode::NotLeaderOrFollower), "seed {seed}");
    }
}

#[test]
fn isolated_leader_fails_the_requests_that_wait_for_its_followers() {
    let (cluster, _) = with_orders(1);
    let leader = cluster.leader("orders").expect("a leader");
    for other in (0..BROKERS).filter(|other| *other != leader) {
        cluster.universe.net().block(leader, other, true);
        cluster.universe.net().block(other, leader, true);
    }

    let response = cluster.send_at(leader, "orders", 0, "x", (-1, 20_000));
    assert_eq!(response.map(|(code, _)| code), Some(ErrorCode::NotLeaderOrFollower));
}
