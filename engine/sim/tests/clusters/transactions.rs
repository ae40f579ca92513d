//! Transaction markers and verification across brokers.

use std::time::Duration;

use base::{CoreId, PartitionKey};
use coordinator::txn::ProducerIdAndEpoch;
use sim::SimNode;
use sim::node::setup;
use sim_machine::World;
use wire::{
    ApiKey, ErrorCode, Message, Reader, alter_partition_reassignments as reassign, create_topics,
    elect_leaders, find_coordinator, init_producer_id,
};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};
use crate::shard_requests::{SINGLE, ShardClient};
use crate::txn_client::{
    TRANSACTIONAL_ID, contents, create, marker_errors, markers, replica, send, transactional,
};

/// Reorders the replicas of partition 0 and elects the first one.
pub(crate) fn elect_first(cluster: &Cluster, name: &'static str, machines: [usize; 3]) {
    elect_first_via(cluster, machines[0], name, machines);
}

/// Like [`elect_first`], with the requests sent to `asked`.
pub(crate) fn elect_first_via(cluster: &Cluster, asked: usize, name: &'static str, machines: [usize; 3]) {
    cluster.ask(asked, async move |connection| {
        let partitions =
            vec![reassign::Partition { partition_index: 0, replicas: Some(machines.map(id).into()) }];
        let request =
            reassign::Request { topics: vec![reassign::Topic { name, partitions }], ..Default::default() };
        connection.call(0, &request).await.expect("a response");
        let topic_partitions = Some(vec![elect_leaders::Topic { topic: name, partitions: vec![0] }]);
        let request = elect_leaders::Request { topic_partitions, ..Default::default() };
        connection.call(2, &request).await.expect("a response");
    });
    cluster.universe.pass(Duration::from_millis(500));
    assert_eq!(cluster.leader(name), Some(machines[0]));
}

#[test]
fn a_truncated_marker_is_not_reported_as_written() {
    let cluster = Cluster::start(1);
    let core = |machine: usize| &cluster.nodes[machine].as_ref().expect("it runs").cores[0];
    let controller =
        (0..BROKERS).find(|machine| core(*machine).metadata.leads_quorum()).expect("a controller");
    let (old, new) = ((controller + 1) % BROKERS, (controller + 2) % BROKERS);
    create(&cluster, "stalled", &[old, new], &[("min.insync.replicas", "2")]);
    // Find a topic on the same core as `stalled`, because the markers for one core are appended together and then
    // awaited one after another.
    let core_of = |name| core(old).catalog().image().topic(name).expect("it exists").partitions[0].core;
    let moved = ["a", "b", "c"].into_iter().find(|name| {
        create(&cluster, name, &[old, new, controller], &[]);
        core_of(*name) == core_of("stalled")
    });
    let moved = moved.expect("a topic on the same core");

    cluster.universe.net().block(old, new, true);
    cluster.universe.net().block(new, old, true);
    let mut connection = cluster.connect(old);
    connection.send(1, &markers(ProducerIdAndEpoch { id: 7, epoch: 0 }, false, &["stalled", moved]));
    cluster.universe.pass(Duration::from_millis(100));
    elect_first(&cluster, moved, [new, old, controller]);
    assert_eq!(cluster.send(moved, 0, "replaces the marker", 30_000), Some((ErrorCode::None, 0)));
    elect_first(&cluster, moved, [controller, old, new]);
    cluster.universe.pass(SETTLED);
    cluster.universe.net().heal();
    cluster.universe.pass(WHOLE);

    assert_eq!(contents(&cluster, old, moved).abort_markers, 0);
    let body = cluster.universe.run_until(old, async move {
        connection.receive(ApiKey::WriteTxnMarkers, 1, connection.correlation()).await.expect("a response")
    });
    assert_eq!(marker_errors(&body), [ErrorCode::None, ErrorCode::NotLeaderOrFollower]);
}

#[test]
fn a_stalled_core_does_not_delay_the_markers_of_other_cores() {
    let cluster = Cluster::start(1);
    let cores = |machine: usize| &cluster.nodes[machine].as_ref().expect("the broker is running").cores;
    let controller =
        (0..BROKERS).find(|machine| cores(*machine)[0].metadata.leads_quorum()).expect("a controller");
    let (leader, follower) = ((controller + 1) % BROKERS, (controller + 2) % BROKERS);
    let names = ["a", "b", "c", "d"];
    for name in names {
        create(&cluster, name, &[leader, follower], &[("min.insync.replicas", "2")]);
    }
    let [first, second] = [0_usize, 1].map(|core| {
        let shard = &cores(leader)[core].shard;
        let hosted = names
            .into_iter()
            .find(|name| shard.replica_log().replica_offsets(replica(&cluster, leader, name).1).is_some());
        hosted.expect("a topic on each core")
    });

    cluster.universe.net().block(leader, follower, true);
    cluster.universe.net().block(follower, leader, true);
    let mut connection = cluster.connect(leader);
    connection.send(1, &markers(ProducerIdAndEpoch { id: 7, epoch: 0 }, false, &[first, second]));
    cluster.universe.pass(Duration::from_millis(500));
    for name in [first, second] {
        let offsets = cluster.ends_on(leader, name).expect("a replica");
        assert_eq!((offsets.log_end.0, offsets.high_watermark.0), (1, 0), "{name}");
    }
    cluster.universe.net().heal();
    let body = cluster.universe.run_until(leader, async move {
        connection.receive(ApiKey::WriteTxnMarkers, 1, connection.correlation()).await.expect("a response")
    });
    assert_eq!(marker_errors(&body), [ErrorCode::None; 2]);
}

#[test]
fn a_marker_that_was_delayed_too_long_between_cores_is_not_appended() {
    let world = World::new(1);
    let node =
        world.run(|world| async move { SimNode::start(&world, setup(2, &[])).await.expect("it starts") });
    // Connect to core 1. The only partition is on core 0, so the marker must be forwarded.
    let mut connection = node.connect(1);
    let mut connection = world.run_until(async move {
        let topic = create_topics::Topic {
            name: "late",
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let request =
            create_topics::Request { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
        connection.call(7, &request).await.expect("a response");
        connection
    });
    connection.send(1, &markers(ProducerIdAndEpoch { id: 7, epoch: 0 }, false, &["late"]));
    let is_forwarded = (0..1000).any(|_| {
        world.run_steps(1);
        node.cores[1].context.mailbox.queued() > 0
    });
    assert!(is_forwarded);
    world.skip(SETTLED);
    let body = world.run_until(async move {
        connection.receive(ApiKey::WriteTxnMarkers, 1, connection.correlation()).await.expect("a response")
    });
    assert_eq!(marker_errors(&body), [ErrorCode::KafkaStorageError]);
    let topic = node.cores[0].catalog().image().topic("late").expect("it exists").id;
    let offsets = node.cores[0].shard.replica_log().replica_offsets(PartitionKey { topic, index: 0 });
    assert_eq!(offsets.expect("a replica").log_end.0, 0);
}

#[test]
fn transactions_commit_between_brokers_with_different_core_counts() {
    for cores in [[4, 1, 3], [1, 3, 4], [3, 4, 1]] {
        let client = ShardClient::start(cores, &[]);
        client.transact(&client.one_per_shard(SINGLE));
    }
}

#[test]
fn a_coordinator_that_moves_to_another_core_fences_its_earlier_markers() {
    let unreplicated =
        [("transaction.state.log.replication.factor", "1"), ("transaction.state.log.min.isr", "1")];
    let client = ShardClient::start([4; BROKERS], &unreplicated);
    let cluster = &client.cluster;
    let key = replica(cluster, client.txn_coordinator, "__transaction_state").1;
    let cores = &client.node(client.txn_coordinator).cores;
    let from = cores[0].catalog().image().partition(key).expect("it exists").core;
    cores[usize::from(from.0)].mover.move_partition(key, CoreId((from.0 + 1) % 4));
    cluster.universe.pass(SETTLED);
    client.transact(&[0]);

    // Simulate a late marker from the coordinator's old core. It travels on another connection, so it can arrive
    // after newer markers.
    let late = markers(client.producer.get(), true, &[SINGLE]);
    let body = cluster.ask(client.leader, async move |connection| connection.call(1, &late).await);
    assert_eq!(marker_errors(&body.expect("a response")), [ErrorCode::TransactionCoordinatorFenced]);
}

#[test]
fn a_transaction_verification_covers_only_its_own_producer() {
    let cluster = Cluster::bootstrap_with_settings(
        1,
        (BROKERS, BROKERS),
        &[("transaction.state.log.num.partitions", "1")],
    );
    create(&cluster, "orders", &[0], &[]);
    let find = find_coordinator::Request {
        key_type: 1,
        coordinator_keys: vec![TRANSACTIONAL_ID],
        ..Default::default()
    };
    cluster.ask(0, async move |connection| connection.call(4, &find).await).expect("a response");
    cluster.universe.pass(SETTLED);
    let coordinator = cluster.leader("__transaction_state").expect("a coordinator");
    // The second call bumps the epoch, which leaves epoch 0 fenced.
    let [fenced, current] = [(); 2].map(|()| {
        let (transactional_id, transaction_timeout_ms) = (Some(TRANSACTIONAL_ID), 60_000);
        let request =
            init_producer_id::Request { transactional_id, transaction_timeout_ms, ..Default::default() };
        let body = cluster.ask(coordinator, async move |connection| connection.call(4, &request).await);
        let body = body.expect("a response");
        let response = init_producer_id::Response::decode(4, &mut Reader::new(&body)).expect("it parses");
        ProducerIdAndEpoch { id: response.producer_id, epoch: response.producer_epoch }
    });
    let unknown = ProducerIdAndEpoch { id: current.id + 1, ..current };
    let batches = [fenced, unknown, current].map(|producer| transactional(producer, "key"));
    assert_eq!(
        send(&cluster, "orders", 12, batches.into()),
        [ErrorCode::InvalidProducerEpoch, ErrorCode::InvalidProducerIdMapping, ErrorCode::None]
    );
    let (shard, key) = replica(&cluster, 0, "orders");
    assert_eq!(shard.appender().open_transaction(key, unknown.id), None);
}

#[test]
fn queued_markers_of_a_group_coordinator_share_a_commit() {
    const OFFSETS: &str = "__consumer_offsets";
    const PRODUCERS: i64 = 12;
    const FLUSH: Duration = Duration::from_millis(200);

    let cluster = Cluster::start(1);
    cluster.ask(0, async |connection| {
        let request = find_coordinator::Request { coordinator_keys: vec!["group"], ..Default::default() };
        connection.call(4, &request).await.expect("a response");
    });
    cluster.universe.pass(SETTLED);
    let leader = cluster.leader(OFFSETS).expect("a leader");
    for machine in 0..BROKERS {
        cluster.universe.machine(machine).faults(|faults| faults.flushes_late = FLUSH);
    }

    let mut connections: Vec<_> = (0..PRODUCERS).map(|_| cluster.connect(leader)).collect();
    for (id, connection) in (1..).zip(&mut connections) {
        connection.send(1, &markers(ProducerIdAndEpoch { id, epoch: 0 }, false, &[OFFSETS]));
    }
    cluster.universe.pass(5 * FLUSH);

    assert_eq!(cluster.ends_on(leader, OFFSETS).expect("a replica").high_watermark.0, PRODUCERS);
    for mut connection in connections {
        let body = cluster.universe.run_until(leader, async move {
            connection
                .receive(ApiKey::WriteTxnMarkers, 1, connection.correlation())
                .await
                .expect("a response")
        });
        assert_eq!(marker_errors(&body), [ErrorCode::None]);
    }
}
