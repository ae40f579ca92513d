//! Tests a follower behind a slow link.

use std::time::Duration;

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
