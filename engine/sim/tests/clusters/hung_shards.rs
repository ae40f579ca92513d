//! A broker with a hung shard gives up its leaderships, and one that is only busy, slow or paused does not count as hung.

use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, NodeId};
use cluster::peer::ProtocolVersions;
use engine::node::{CoreMessage, SHARD_HEARTBEAT_INTERVAL};
use wire::create_topics::{Topic, TopicConfig};
use wire::{ErrorCode, List, Message, Reader, fetch};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};

const SECOND: Duration = Duration::from_secs(1);

/// The time within which producers must have recovered.
const CONTAINED: Duration = Duration::from_secs(9);

/// Enough time for a broker to regain its preferred leaderships.
const RESTORED: Duration = Duration::from_secs(45);

fn with_orders(mut cluster: Cluster) -> Cluster {
    cluster.start_all();
    (0..BROKERS).for_each(|machine| cluster.universe.machine(machine).check_every(16));
    cluster.create_replicated("orders", 6, 3);
    cluster.universe.pass(SECOND);
    assert!(cluster.accepts_everywhere(0, "orders", "before"));
    cluster
}

fn unstarted(seed: u64) -> Cluster {
    Cluster::unstarted(seed, BROKERS, vec![2; BROKERS], 1, &[])
}

/// Hangs a shard of the active controller or of another broker, and returns that broker and a healthy one.
fn hang(cluster: &Cluster, core: CoreId, is_controller: bool) -> (usize, usize) {
    let controller = cluster.controller_seen_by(0).expect("there is an active controller");
    let hung = (controller + usize::from(!is_controller)) % BROKERS;
    cluster.universe.machine(hung).hang_core(core);
    (hung, (hung + 1) % BROKERS)
}

#[test]
pub(super) fn broker_gives_up_its_leaderships_until_its_hung_shard_returns() {
    for (seed, (core, is_controller)) in (0..).zip([(1, false), (1, true), (0, false), (0, true)]) {
        let cluster = with_orders(unstarted(seed));
        let before = cluster.leaders_on(0, "orders");
        let (hung, healthy) = hang(&cluster, CoreId(core), is_controller);

        cluster.universe.pass(CONTAINED);
        assert!(!cluster.leaders_on(healthy, "orders").contains(&Some(hung)), "seed {seed}");
        assert!(cluster.accepts_everywhere(healthy, "orders", "meanwhile"), "seed {seed}");
        assert_ne!(cluster.controller_seen_by(healthy), Some(hung), "seed {seed}");

        cluster.universe.machine(hung).resume_cores();
        cluster.universe.pass(RESTORED);
        assert_eq!(cluster.leaders_on(hung, "orders"), before, "seed {seed}");
        assert!(cluster.accepts_everywhere(hung, "orders", "after"), "seed {seed}");
        assert_eq!(cluster.consume("orders").len(), 3, "seed {seed}");
    }
}

#[test]
fn partitions_without_another_replica_keep_their_leader_and_its_other_shards_keep_working() {
    for (seed, is_controller) in [(1, false), (2, true)] {
        let cluster = with_orders(unstarted(seed));
        let alone = Topic { name: "alone", num_partitions: 6, replication_factor: 1, ..Default::default() };
        assert_eq!(cluster.create_as(0, alone), ErrorCode::None);
        cluster.universe.pass(SECOND);
        let (hung, healthy) = hang(&cluster, CoreId(1), is_controller);
        let before = cluster.image_on(healthy).topic("alone").expect("it was created").partitions.clone();

        cluster.universe.pass(RESTORED);
        assert!(
            cluster.image_on(healthy).topic("alone").expect("it exists").partitions == before,
            "seed {seed}"
        );
        let node = NodeId(id(hung));
        let spared =
            before.iter().position(|state| state.leader == Some(node) && state.core_number(node).0 == 0);
        let response =
            cluster.send_at(hung, "alone", spared.expect("core 0 has one") as i32, "x", (-1, 1_000));
        assert_eq!(response, Some((ErrorCode::None, 0)), "seed {seed}");

        let stuck =
            before.iter().position(|state| state.leader == Some(node) && state.core_number(node).0 == 1);
        let response =
            cluster.send_at(hung, "alone", stuck.expect("core 1 has one") as i32, "x", (-1, 1_000));
        assert_eq!(response, Some((ErrorCode::NotLeaderOrFollower, -1)), "seed {seed}");

        // Clients that ask this broker must find the current leaders.
        for name in ["first", "second", "third"] {
            assert_eq!(cluster.create(healthy, name, 1), ErrorCode::None);
            cluster.universe.pass(SECOND);
            assert!(cluster.image_on(hung).topic(name).is_some(), "seed {seed}: {name}");
        }
    }
}

/// An empty response would keep a consumer at the fenced broker until its next periodic metadata refresh.
#[test]
fn other_shards_send_their_consumers_away_while_shard_0_hangs() {
    let cluster = with_orders(unstarted(1));
    let (hung, _) = hang(&cluster, CoreId(0), false);
    let node = NodeId(id(hung));
    let partitions = cluster.image_on(hung).topic("orders").expect("it was created").partitions.clone();
    let spared =
        partitions.iter().position(|state| state.leader == Some(node) && state.core_number(node).0 == 1);
    let partition = spared.expect("core 1 leads one") as i32;

    let broker = cluster.nodes[hung].as_ref().expect("it runs");
    let fetch = || {
        let mut connection = broker.connect(1);
        cluster.universe.run_until(hung, async move {
            let partitions =
                [fetch::Partition { partition, partition_max_bytes: 1 << 20, ..Default::default() }];
            let topics =
                [fetch::Topic { topic: "orders", partitions: List::of(&partitions), ..Default::default() }];
            let request =
                fetch::Request { max_bytes: 1 << 20, topics: List::of(&topics), ..Default::default() };
            let body = connection.call(12, &request).await.expect("a response");

            let response = fetch::Response::decode(12, &mut Reader::new(&body)).expect("it parses");
            let topic = response.responses.iter().next().expect("the topic");
            topic.partitions.iter().next().expect("the partition").error_code
        })
    };
    assert_eq!(fetch(), ErrorCode::None);

    // In a real broker, the watchdog's thread makes these checks.
    let mut detector = broker.cores[0].node.hung_shard_detector();
    while detector.check().is_empty() {
        cluster.universe.pass(SHARD_HEARTBEAT_INTERVAL);
    }
    assert_eq!(fetch(), ErrorCode::NotLeaderOrFollower);
}

#[test]
fn new_leader_of_two_replicas_does_not_wait_for_the_hung_one() {
    let mut cluster = unstarted(1);
    cluster.start_all();
    let configs = vec![TopicConfig { name: "min.insync.replicas", value: Some("1") }];
    let pairs =
        Topic { name: "pairs", num_partitions: 12, replication_factor: 2, configs, ..Default::default() };
    assert_eq!(cluster.create_as(0, pairs), ErrorCode::None);
    cluster.universe.pass(SECOND);
    assert!(cluster.accepts_everywhere(0, "pairs", "before"));
    let (hung, healthy) = hang(&cluster, CoreId(1), false);

    cluster.universe.pass(CONTAINED);
    let image = cluster.image_on(healthy);
    let node = NodeId(id(hung));
    assert!(
        image.topic("pairs").expect("it exists").partitions.iter().all(|state| !state.isr.contains(&node))
    );
    assert!(cluster.accepts_everywhere(healthy, "pairs", "meanwhile"));

    // The probation must not cost a partition its second replica.
    cluster.universe.machine(hung).resume_cores();
    cluster.universe.pass(6 * SECOND);
    assert_eq!(cluster.in_sync("pairs"), 2);
}

#[test]
fn leader_on_another_shard_gets_its_isr_changes_confirmed() {
    let cluster = with_orders(unstarted(1));
    let (hung, healthy) = hang(&cluster, CoreId(1), false);
    assert_eq!(cluster.create(healthy, "meanwhile", 1), ErrorCode::None);
    cluster.universe.pass(CONTAINED);

    let client = cluster.nodes[hung].as_ref().expect("it runs").cores[0].metadata.clone();
    assert_eq!(cluster.universe.run_until(hung, async move { client.change_isrs(Vec::new()).await }), Ok(()));
}

#[test]
fn sole_voter_with_a_hung_shard_gives_up_its_leaderships() {
    let mut cluster = Cluster::found(1, 1, 2);
    cluster.give_directory(1);
    cluster.start_all();
    let topic = Topic { name: "orders", num_partitions: 4, replication_factor: 2, ..Default::default() };
    assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
    cluster.universe.pass(SECOND);

    cluster.universe.machine(0).hang_core(CoreId(1));
    assert_eq!(cluster.create(1, "meanwhile", 1), ErrorCode::None);
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.leaders_on(1, "orders"), [Some(1); 4]);
    assert!(cluster.accepts_everywhere(1, "orders", "meanwhile"));
}

#[test]
fn hung_shard_is_reported_to_brokers_of_the_previous_protocol() {
    let mut cluster = unstarted(1);
    cluster.protocols[..2].iter_mut().for_each(|versions| versions.last = ProtocolVersions::PREVIOUS);
    let cluster = with_orders(cluster);

    cluster.universe.machine(2).hang_core(CoreId(1));
    cluster.universe.pass(CONTAINED);
    assert!(!cluster.leaders_on(0, "orders").contains(&Some(2)));
}

/// Runs a detector on machine 0 as the admin endpoint does, and returns whether it finds a hung shard after `fault`.
fn counts_as_hung(fault: impl FnOnce(&Cluster)) -> bool {
    let cluster = with_orders(unstarted(1));
    let world = cluster.universe.machine(0).clone();
    let mut detector = cluster.nodes[0].as_ref().expect("it runs").cores[0].node.hung_shard_detector();
    let found = cluster.universe.machine(0).start(async move {
        while detector.check().is_empty() {
            world.sleep(SHARD_HEARTBEAT_INTERVAL).await;
        }
    });

    fault(&cluster);
    cluster.universe.pass(WHOLE);
    found.is_ready()
}

#[test]
fn any_shard_can_count_as_hung() {
    for core in [0, 1] {
        assert!(counts_as_hung(|cluster| cluster.universe.machine(0).hang_core(CoreId(core))), "core {core}");
    }
}

#[test]
fn paused_machine_does_not_count_as_hung() {
    assert!(!counts_as_hung(|cluster| {
        // The shard is also the last thread to run again.
        cluster.universe.machine(0).hang_core(CoreId(1));
        cluster.universe.freeze(0, WHOLE);
        cluster.universe.pass(WHOLE + SETTLED);
        cluster.universe.machine(0).resume_cores();
    }));
}

#[test]
fn shard_with_a_slow_disk_does_not_count_as_hung() {
    assert!(!counts_as_hung(|cluster| {
        cluster.universe.machine(0).faults(|faults| faults.flushes_late = 2 * WHOLE);
        (0..6).for_each(|partition| _ = cluster.send("orders", partition, "late", 1));
    }));
}

#[test]
fn busy_shard_does_not_count_as_hung() {
    assert!(!counts_as_hung(|cluster| {
        let (world, cores) =
            (cluster.universe.machine(0), &cluster.nodes[0].as_ref().expect("it runs").cores);
        world.disable_invariant_checks();
        world.limit_cpu(Some(1 << 30));

        // A round of the run queue takes 20 ms and handles 256 messages, so the mailbox has a backlog of 8 s.
        for runtime in vec![cores[1].runtime.clone(); 1_000] {
            cores[1].runtime.spawn(async move {
                loop {
                    runtime.end_work(()).await;
                }
            });
        }
        (0..100_000).for_each(|_| cores[0].context.mailbox.send(CoreId(1), CoreMessage::Credit(0)));
    }));
}
