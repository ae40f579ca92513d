//! A corrupt batch that only the leader has does not block the partition, unless it is committed.

use base::Offset;

use super::fixture::{TOPIC, await_isr, eventually, flip_bit, read_replica, stop, write};
use crate::cluster::{Cluster, SETTLED, WHOLE};
use crate::set_aside::set_aside;
use crate::txn_client::create;

/// Returns a cluster in which machine 0 leads and has the only copy of offsets 1 and 2. Offset 1 is corrupt.
fn with_corrupt_tail(min_isr: &'static str) -> Cluster {
    let mut cluster = Cluster::start(1);
    create(&cluster, TOPIC, &[0, 1], &[("min.insync.replicas", min_isr)]);
    assert_eq!(write(&cluster, "replicated", None), 0);
    cluster.kill(1);
    // The leader accepts these records because the follower is not fenced yet.
    for value in ["flipped", "intact"] {
        cluster.send(TOPIC, 0, &format!("{value:9000}"), 10);
    }
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.ends_on(0, TOPIC).expect("a replica").log_end, Offset(3));
    stop(&mut cluster, 0);
    flip_bit(&cluster, 0, "flipped");
    cluster.start_some(vec![0]);
    eventually(&cluster, "election", || cluster.leader(TOPIC));
    cluster.start_some(vec![1]);
    cluster
}

#[test]
fn a_leader_with_a_corrupt_uncommitted_batch_hands_over_to_the_elr() {
    let cluster = with_corrupt_tail("2");
    await_isr(&cluster, 2);
    assert_eq!(set_aside(&cluster, 0), ["intact"]);
    assert_eq!(write(&cluster, "next", None), 1);
    for machine in 0..2 {
        assert_eq!(eventually(&cluster, "read", || read_replica(&cluster, machine, 0..=1)), [0, 1]);
    }
}

#[test]
fn a_corrupt_leader_does_not_hand_over_to_a_replica_that_lacks_committed_records() {
    let cluster = with_corrupt_tail("1");
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.leader(TOPIC), Some(0));
    assert_eq!(read_replica(&cluster, 0, 2..=2), Some(vec![2]));
}
