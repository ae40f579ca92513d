//! Replication requests that wait on a busy follower for longer than their connection lasts.

use std::time::Duration;

use base::{CoreId, LeaderEpoch, NodeId, Offset, PartitionKey, Tombstones};
use cluster::replica::{ReplicateMode, ReplicatePartition, ReplicateRequest};
use engine::node::RpcMessage;

use crate::cluster::{Cluster, SETTLED, id};

/// How long the follower is busy before it reaches the queued request.
const BUSY: Duration = Duration::from_secs(20);
const CPU_BYTES_PER_SECOND: u64 = 10_000;

/// Returns a cluster with one partition, and the machines of its replicas in the order of preference.
fn start() -> (Cluster, [usize; 3]) {
    let cluster = Cluster::with_cores(1, 3, vec![1; 3], &[]);
    cluster.create_replicated("orders", 1, 3);
    cluster.universe.pass(SETTLED);

    let catalog = cluster.nodes[0].as_ref().expect("it runs").cores[0].catalog();
    let replicas = &catalog.image().topic("orders").expect("it was created").partitions[0].replicas;
    let machine = |at: usize| (0..3).find(|&machine| id(machine) == replicas[at].0).expect("it is a broker");
    (cluster, [0, 1, 2].map(machine))
}

/// Queues a request that restarts the follower's log at offset 100 in any of the first leader epochs. Requests for an
/// unknown partition keep the follower busy before and after it.
fn queue_reset(cluster: &Cluster, sender: usize, follower: usize, record_bytes: u64) {
    let core = &cluster.nodes[sender].as_ref().expect("it runs").cores[0];
    let topic = core.catalog().image().topic("orders").expect("it was created").id;
    let entry = |index, epoch, bytes: u64| ReplicatePartition {
        key: PartitionKey { topic, index },
        epoch: LeaderEpoch(epoch),
        attempt: 0,
        mode: ReplicateMode::Reset,
        from: Offset(100),
        previous_epoch: LeaderEpoch(-1),
        high_watermark: Offset(100),
        log_start: Offset(100),
        tombstones: Tombstones::Complete,
        producers: None,
        records: vec![0; bytes as usize].into(),
    };
    let busy = vec![entry(1, 0, CPU_BYTES_PER_SECOND * BUSY.as_secs())];
    let reset = (0..5).map(|epoch| entry(0, epoch, record_bytes)).collect();

    cluster.universe.machine(follower).limit_cpu(Some(CPU_BYTES_PER_SECOND));
    for partitions in [busy.clone(), reset, busy] {
        let message = RpcMessage::Replicate(ReplicateRequest { request_id: 0, partitions }).encode();
        // The first send after a reconnect fails, in order to report the disconnect.
        let send = || core.peers.send_to((NodeId(id(follower)), CoreId(0)), message.clone());
        send().or_else(|_| send()).expect("it is connected");
    }
    cluster.universe.pass(SETTLED);
}

fn is_reset(cluster: &Cluster, follower: usize) -> bool {
    cluster.ends_on(follower, "orders").expect("it has a replica").log_end > Offset::ZERO
}

#[test]
fn a_reconnect_drops_the_queued_requests_that_have_no_batches() {
    for record_bytes in [1, 0] {
        let (cluster, [leader, _, follower]) = start();
        queue_reset(&cluster, leader, follower, record_bytes);

        cluster.universe.net().break_later_connections(follower);
        cluster.universe.pass(BUSY);
        assert_eq!(is_reset(&cluster, follower), record_bytes > 0);
    }
}

#[test]
fn a_request_of_the_leaders_previous_incarnation_truncates_nothing() {
    let (mut cluster, [leader, successor, follower]) = start();
    queue_reset(&cluster, successor, follower, 1);

    cluster.kill(successor);
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    cluster.kill(leader);
    cluster.universe.pass(BUSY);

    assert_eq!(cluster.leader("orders"), Some(successor));
    assert!(!is_reset(&cluster, follower));
}
