//! Moves of replicas between the cores of cluster members, and the rebalancing that requests them.

use std::rc::Rc;
use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{CoreId, NodeId, PartitionKey, Site, decide};
use engine::node::Core;
use metadata::Image;
use sim::node::Connection;
use sim_machine::runtime::SimRuntime;
use wire::{ErrorCode, List, Records, find_coordinator, produce};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};
use crate::placement::move_to;
use crate::txn_client::{create, replica};

pub(crate) const TOPIC: &str = "orders";

pub(crate) fn cores(cluster: &Cluster, machine: usize) -> &[Rc<Core<SimRuntime>>] {
    &cluster.nodes[machine].as_ref().expect("the broker runs").cores
}

fn image(cluster: &Cluster, machine: usize) -> Image {
    cores(cluster, machine)[0].catalog().image().clone()
}

/// The number of the topic's replicas that each shard hosts, and how many of them are preferred leaders.
fn hosted(cluster: &Cluster, machine: usize) -> Vec<(usize, usize)> {
    let image = image(cluster, machine);
    let topic = image.topic(TOPIC).expect("the topic exists");
    let count = |core: &Rc<Core<SimRuntime>>| {
        let own = || topic.keyed().filter(|(key, _)| core.shard.bounds(*key).is_ok());
        (own().count(), own().filter(|(_, state)| state.replicas[0].0 == id(machine)).count())
    };
    cores(cluster, machine).iter().map(count).collect()
}

/// The core of machine 0 that hosts the first partition, according to the metadata of `machine`.
pub(crate) fn owner(cluster: &Cluster, machine: usize) -> CoreId {
    let image = image(cluster, machine);
    image.core_on(NodeId(id(0)), &image.topic(TOPIC).expect("the topic exists").partitions[0])
}

/// Asks machine 0 to move the first partition to its other core after `delay`, and returns that core.
pub(crate) fn start_move(cluster: &Cluster, delay: Duration) -> CoreId {
    let key = PartitionKey { topic: image(cluster, 0).topic(TOPIC).expect("the topic exists").id, index: 0 };
    let (core, to) = (cores(cluster, 0)[0].clone(), CoreId(1 - owner(cluster, 0).0));
    let world = cluster.universe.machine(0).clone();
    cluster.universe.machine(0).spawn(async move {
        world.sleep(delay).await;
        core.mover.move_partition(key, to);
    });
    to
}

pub(crate) fn without_rebalancing(seed: u64, replicas: &[usize]) -> Cluster {
    let cluster =
        Cluster::with_cores(seed, BROKERS, vec![2; BROKERS], &[("server.rebalance_cores", "false")]);
    create(&cluster, TOPIC, replicas, &[]);
    assert_eq!(cluster.produce(TOPIC, "first"), Some(0));
    cluster
}

/// Starts a cluster in which a follower stays in sync after [`disconnect`], because both sides still reach the active
/// controller. Also returns the machines of that follower and of the controller.
pub(crate) fn with_remote_controller(settings: &[(&'static str, &'static str)]) -> (Cluster, usize, usize) {
    let fixed = [("server.rebalance_cores", "false"), ("replica.lag.time.max.ms", "600000")];
    let start = |seed| {
        let cluster = Cluster::with_cores(seed, BROKERS, vec![2; BROKERS], &[&fixed[..], settings].concat());
        let controller = (1..BROKERS).find(|machine| cores(&cluster, *machine)[0].metadata.leads_quorum())?;
        Some((cluster, BROKERS - controller, controller))
    };
    (1..20).find_map(start).expect("a seed in which machine 0 is not the active controller")
}

/// Blocks the traffic between machine 0 and `machine`.
pub(crate) fn disconnect(cluster: &Cluster, machine: usize) {
    cluster.universe.net().block(0, machine, true);
    cluster.universe.net().block(machine, 0, true);
}

/// Delays the flushes of a follower that the metadata quorum does not have to wait for.
pub(crate) fn delay_follower(cluster: &Cluster, delay: Duration) {
    let slow = (1..BROKERS).find(|machine| !cores(cluster, *machine)[0].metadata.leads_quorum());
    let slow = cluster.universe.machine(slow.expect("only one broker is the active controller"));
    slow.faults(|faults| faults.flushes_late = delay);
}

/// Runs until both cores of a move on machine 0 hold its only partition.
pub(crate) fn until_adopted(cluster: &Cluster) {
    let (key, deadline) = (replica(cluster, 0, TOPIC).1, cluster.universe.now() + SETTLED);
    while cores(cluster, 0).iter().filter(|core| core.shard.table().leader_epoch(key).is_some()).count() < 2 {
        assert!(cluster.universe.now() < deadline, "the move does not start");
        cluster.universe.pass(Duration::from_micros(20));
    }
}

#[track_caller]
fn assert_replicated(cluster: &Cluster) {
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.produce(TOPIC, "last"), Some(1));
    assert_eq!(cluster.consume(TOPIC), [(0, "first".to_owned()), (1, "last".to_owned())]);
    assert_eq!((cluster.in_sync(TOPIC), owner(cluster, 1)), (BROKERS, owner(cluster, 0)));
}

#[test]
fn brokers_spread_leaders_and_followers_after_their_core_counts_change() {
    let mut cluster = Cluster::with_cores(1, BROKERS, vec![1, 1, 3], &[]);
    cluster.create_replicated(TOPIC, 12, 3);
    assert!((0..12).all(|partition| cluster.produce_to(TOPIC, partition, "first") == Some(0)));
    cluster.cores = vec![4, 4, 2];
    for machine in 0..BROKERS {
        cluster.kill(machine);
        cluster.start_all();
        cluster.universe.pass(SETTLED);
    }
    cluster.universe.pass(SETTLED);
    assert_eq!(
        [0, 1, 2].map(|machine| hosted(&cluster, machine)),
        [vec![(3, 1); 4], vec![(3, 1); 4], vec![(6, 2); 2]]
    );
    assert!((0..12).all(|partition| cluster.produce_to(TOPIC, partition, "last") == Some(1)));
}

#[test]
fn rebalancing_waits_for_an_offline_replica() {
    let mut cluster = Cluster::with_cores(3, BROKERS, vec![1; BROKERS], &[]);
    cluster.create_replicated(TOPIC, 6, 3);
    cluster.kill(2);
    cluster.universe.pass(SETTLED);
    cluster.kill(0);
    cluster.cores[0] = 2;
    cluster.start_some(vec![0]);
    cluster.universe.pass(SETTLED);
    assert_eq!(hosted(&cluster, 0), [(6, 2), (0, 0)]);
    cluster.start_all();
    cluster.universe.pass(Duration::from_secs(40));
    assert_eq!(hosted(&cluster, 0), [(3, 1); 2]);
}

#[test]
fn moving_a_leader_does_not_acknowledge_records_that_a_follower_lacks() {
    let cluster = without_rebalancing(2, &[0, 1, 2]);
    delay_follower(&cluster, Duration::from_secs(1));

    let to = start_move(&cluster, Duration::from_millis(50));
    let (error, _) = cluster.send(TOPIC, 0, "second", 900).expect("a response");
    assert_eq!(error, ErrorCode::RequestTimedOut);
    assert_ne!(owner(&cluster, 0), to);

    delay_follower(&cluster, Duration::ZERO);
    cluster.universe.pass(SETTLED);
    assert_eq!(owner(&cluster, 0), to, "the move is retried");
}

#[test]
fn a_move_that_waits_for_the_quorum_resumes_on_the_old_core() {
    let cluster = without_rebalancing(2, &[0]);
    let delay_voters = |delay| {
        (1..BROKERS)
            .for_each(|voter| cluster.universe.machine(voter).faults(|faults| faults.flushes_late = delay))
    };
    let to = start_move(&cluster, Duration::ZERO);
    until_adopted(&cluster);

    delay_voters(Duration::from_secs(3));
    let began = cluster.universe.now();
    assert_eq!(cluster.send(TOPIC, 0, "second", 5_000), Some((ErrorCode::None, 1)));
    assert!(cluster.universe.now() - began < Duration::from_secs(2) && owner(&cluster, 0) != to);

    delay_voters(Duration::ZERO);
    cluster.universe.pass(3 * SETTLED);
    assert_eq!((owner(&cluster, 0), owner(&cluster, 1), cluster.consume(TOPIC).len()), (to, to, 2));
}

/// Limits the leader's link, and sends records that take ten seconds to reach one follower. Returns the producers, each of
/// which has sent one record.
fn saturate_link(cluster: &Cluster, leader: usize) -> Vec<Connection> {
    cluster.universe.net().limit_bandwidth(leader, 500_000);

    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(1_700_000_000_000, None, Some(&vec![0; 50_000]), &[]);
    let batch = builder.finish();
    let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
    let topics =
        [produce::TopicData { name: TOPIC, partition_data: List::of(&partitions), ..Default::default() }];
    let request = produce::Request {
        acks: -1,
        timeout_ms: 60_000,
        topic_data: List::of(&topics),
        ..Default::default()
    };

    let mut producers: Vec<_> = (0..100).map(|_| cluster.connect(leader)).collect();
    for producer in &mut producers {
        producer.send(9, &request);
    }
    producers
}

#[test]
fn a_follower_postpones_the_move_of_an_internal_partition_while_its_leader_is_saturated() {
    const OFFSETS: &str = "__consumer_offsets";
    const IDLE: &str = "idle";

    let settings = [("server.rebalance_cores", "false"), ("offsets.topic.num.partitions", "1")];
    let cluster = Cluster::with_cores(1, BROKERS, vec![2; BROKERS], &settings);
    cluster.ask(0, async |connection| {
        let request = find_coordinator::Request { coordinator_keys: vec!["group"], ..Default::default() };
        connection.call(4, &request).await.expect("a response");
    });
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.in_sync(OFFSETS), BROKERS);

    let leader = cluster.leader(OFFSETS).expect("a leader");
    let follower = (leader + 1) % BROKERS;
    let replicas = [leader, follower, (leader + 2) % BROKERS];
    create(&cluster, TOPIC, &replicas, &[]);
    create(&cluster, IDLE, &replicas, &[]);
    let producers = saturate_link(&cluster, leader);
    cluster.universe.pass(SETTLED);

    let state = |name: &str| {
        let key = replica(&cluster, follower, name).1;
        image(&cluster, follower).partition(key).expect("the partition exists").clone()
    };
    let core = |name: &str| image(&cluster, follower).core_on(NodeId(id(follower)), &state(name));
    let request_move = |name: &str| {
        let to = CoreId(1 - core(name).0);
        cores(&cluster, follower)[0].mover.move_partition(replica(&cluster, follower, name).1, to);
        to
    };
    let old_epoch = state(OFFSETS).leader_epoch;
    let offsets_target = request_move(OFFSETS);
    let idle_target = request_move(IDLE);
    cluster.universe.pass(2 * SETTLED);

    let committed = cluster.ends_on(leader, TOPIC).expect("a replica").high_watermark.0;
    assert!(committed < producers.len() as i64, "the link is no longer saturated");
    assert_eq!(core(IDLE), idle_target, "the saturation prevents ordinary moves too");
    assert_eq!(state(OFFSETS).leader_epoch, old_epoch, "the coordinator had to reload");

    cluster.universe.net().heal();
    cluster.universe.pass(3 * WHOLE);
    assert_eq!(core(OFFSETS), offsets_target, "the move was not retried");
    assert!(state(OFFSETS).leader_epoch > old_epoch);
}

#[test]
fn rebalancing_waits_until_the_backlog_is_gone() {
    let mut cluster = Cluster::with_cores(3, BROKERS, vec![1; BROKERS], &[]);
    cluster.create_replicated(TOPIC, 2, 3);
    decide(Some(Box::new(|site| [Site::DeferCopy, Site::WriteAtOnce, Site::HoldBackfill].contains(&site))));
    cluster.kill(0);
    cluster.cores[0] = 2;
    cluster.start_all();
    (0..8).for_each(|nth| assert!(cluster.produce_to(TOPIC, nth % 2, &"x".repeat(20_000)).is_some()));

    cluster.universe.pass(3 * SETTLED);
    assert_eq!(hosted(&cluster, 0)[1].0, 0);

    decide(None);
    cluster.universe.pass(Duration::from_secs(40));
    assert_eq!(hosted(&cluster, 0)[1].0, 1);
}

#[test]
fn a_move_that_is_committed_while_the_broker_loses_power_is_reverted() {
    let mut cluster = without_rebalancing(7, &[1, 0, 2]);
    cluster.universe.machine(0).faults(|faults| faults.flushes_late = Duration::from_millis(50));
    let to = start_move(&cluster, Duration::ZERO);
    let is_committed = (0..5_000).any(|_| {
        cluster.universe.pass(Duration::from_millis(1));
        owner(&cluster, 1) == to
    });
    assert!(is_committed && owner(&cluster, 0) != to);
    cluster.universe.machine(0).faults(|faults| faults.flushes_late = Duration::ZERO);
    cluster.crash(0);
    cluster.start_all();
    assert_replicated(&cluster);
    assert_ne!(owner(&cluster, 0), to);
}

#[test]
fn a_replica_that_is_assigned_again_does_not_recover_its_state_from_before_a_move() {
    let mut cluster = without_rebalancing(4, &[0, 1, 2]);
    for _ in 0..2 {
        let to = start_move(&cluster, Duration::ZERO);
        cluster.universe.pass(Duration::from_secs(1));
        assert_eq!(owner(&cluster, 0), to);
    }
    for brokers in [&[2, 3][..], &[2, 3, 1]] {
        assert_eq!(move_to(&cluster, TOPIC, brokers), ErrorCode::None);
        cluster.universe.pass(Duration::from_secs(2));
    }
    assert_replicated(&cluster);
    // Without its leader, the broker has only what it recovers.
    assert_eq!(move_to(&cluster, TOPIC, &[1]), ErrorCode::None);
    cluster.universe.pass(Duration::from_secs(1));
    cluster.crash(0);
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.consume(TOPIC).len(), 2);
}
