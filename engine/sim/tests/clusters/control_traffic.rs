//! The control connection, fair metadata proposals, and the distinction between overload and a slow disk.

use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, NodeId};
use cluster::peer::ProtocolVersions;
use engine::node::CoreMessage;
use wire::ErrorCode;
use wire::create_topics::{Request, Topic};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};

const SECOND: Duration = Duration::from_secs(1);
const PARTITIONS: i32 = 6;

fn with_orders(seed: u64, cores: u16) -> Cluster {
    let cluster = Cluster::with_cores(seed, BROKERS, vec![cores; BROKERS], &[]);
    cluster.create_replicated("orders", PARTITIONS, 3);
    cluster.universe.pass(SECOND);
    assert!(is_writable(&cluster));
    cluster
}

fn is_writable(cluster: &Cluster) -> bool {
    (0..PARTITIONS).all(|partition| cluster.produce_to("orders", partition, "order").is_some())
}

fn node(cluster: &Cluster, machine: usize) -> &sim::SimNode {
    cluster.nodes[machine].as_ref().expect("it runs")
}

/// The partition epochs, which rise with every change of leader or ISR.
fn epochs(cluster: &Cluster) -> Vec<i64> {
    let catalog = node(cluster, 0).cores[0].catalog();
    let topic = catalog.image().topic("orders").expect("it was created");
    topic.keyed().map(|(_, state)| state.partition_epoch.into()).collect()
}

#[test]
fn a_broker_can_go_back_to_the_previous_protocol_and_forward_again() {
    let mut cluster = with_orders(1, 2);
    for last in [ProtocolVersions::PREVIOUS, ProtocolVersions::CURRENT] {
        cluster.kill(2);
        cluster.protocols[2].last = last;
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        assert!(is_writable(&cluster) && cluster.in_sync("orders") == 3, "version {last}");

        for (from, to) in [(0, 2), (2, 0)] {
            let (peers, to) = (&node(&cluster, from).cores[0].peers, NodeId(id(to)));
            let (control, data) = (peers.control_connection(to), peers.connection((to, CoreId(0))));
            assert!(control > 0 && data > 0);
            assert_ne!(control, data);
        }
    }
}

#[test]
fn a_broker_whose_data_connections_stay_broken_loses_its_leaderships() {
    for broken in 1..BROKERS {
        let cluster = with_orders(2, 1);
        cluster.universe.net().faults(|faults| faults.refused_ppm = 1_000_000);
        cluster.universe.net().break_later_connections(broken);
        assert!(!is_writable(&cluster));

        cluster.universe.pass(WHOLE);
        assert!(!cluster.led("orders").contains(&broken) && is_writable(&cluster), "machine {broken}");
    }
}

#[test]
fn a_broker_whose_data_connections_never_open_loses_its_leaderships() {
    // Only the connections of the last broker's second core are not open yet.
    let cluster = Cluster::with_cores(7, BROKERS, vec![1, 1, 2], &[]);
    cluster.universe.pass(SETTLED);
    cluster.universe.net().faults(|faults| faults.refused_ppm = 1_000_000);
    cluster.create_replicated("orders", PARTITIONS, 3);

    cluster.universe.pass(2 * WHOLE);
    assert!(!cluster.led("orders").contains(&2) && is_writable(&cluster));
}

#[test]
fn peers_dial_only_the_cores_that_exist() {
    let mut cluster = with_orders(3, 3);
    for cores in [1, 3] {
        cluster.kill(2);
        cluster.cores[2] = cores;
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert!(is_writable(&cluster) && cluster.in_sync("orders") == 3, "{cores} cores");

        cluster.universe.net().faults(|faults| faults.refused_ppm = 1_000_000);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.universe.net().broken().refused, 0, "{cores} cores");
        cluster.universe.net().heal();

        let mut streams = node(&cluster, 0).cores.iter().flat_map(|core| core.replicas.stream_targets());
        assert!(streams.all(|(to, core)| to != NodeId(id(2)) || core.0 < cores), "{cores} cores");
    }
}

#[test]
fn a_distant_broker_registers_and_creates_a_topic_while_the_others_create_topics() {
    const ROUND_TRIP: Duration = Duration::from_millis(300);
    let mut cluster = Cluster::start(4);
    (0..BROKERS).for_each(|machine| cluster.universe.machine(machine).disable_invariant_checks());
    cluster.kill(2);
    cluster.universe.pass(SETTLED);
    cluster.universe.net().add_round_trip(2, ROUND_TRIP);

    for machine in 0..2 {
        let (world, mut connection) = (cluster.universe.machine(machine).clone(), cluster.connect(machine));
        cluster.universe.machine(machine).spawn(async move {
            for number in 0..200 {
                let name = &format!("topic-{machine}-{number}");
                let topic = Topic { name, num_partitions: 1, replication_factor: 1, ..Default::default() };
                let request = Request { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
                connection.call(7, &request).await.expect("a response");
                world.sleep(SECOND / 10).await;
            }
        });
    }

    let began = cluster.universe.now();
    cluster.start_all();
    assert_eq!(cluster.create(2, "distant", 1), ErrorCode::None);
    assert!(cluster.universe.now() - began < WHOLE, "took {:?}", cluster.universe.now() - began);

    let measured = node(&cluster, 0).cores[1].peers.round_trip(NodeId(id(2))).expect("it is connected");
    assert!(measured.abs_diff(ROUND_TRIP) < ROUND_TRIP / 10, "{measured:?}");
}

#[test]
fn a_disk_that_is_only_a_little_slower_than_the_others_keeps_its_partitions() {
    let cluster = with_orders(5, 1);
    let before = epochs(&cluster);
    for (machine, millis) in [1_000, 1_000, 2_100].into_iter().enumerate() {
        let late = Duration::from_millis(millis);
        cluster.universe.machine(machine).faults(|faults| faults.flushes_late = late);
    }

    for partition in 0..PARTITIONS {
        let result = cluster.send("orders", partition, "late", 30_000);
        assert_eq!(result.map(|(error, _)| error), Some(ErrorCode::None));
    }

    (0..BROKERS)
        .for_each(|machine| cluster.universe.machine(machine).faults(|f| f.flushes_late = Duration::ZERO));
    cluster.universe.pass(SETTLED);
    assert_eq!(epochs(&cluster), before);
}

#[test]
fn a_broker_that_is_starved_of_cpu_does_not_report_a_slow_disk() {
    let cluster = with_orders(6, 1);
    let before = epochs(&cluster);
    let starved = (1..BROKERS).find(|&machine| !node(&cluster, machine).cores[0].metadata.leads_quorum());
    let starved = starved.expect("there is only one active controller");
    let partition = cluster.led("orders").iter().position(|leader| *leader == 0).expect("each leads two");

    // The machine loses its CPU during a flush, and sees an old frame when it runs again.
    cluster.universe.machine(starved).faults(|faults| faults.flushes_late = SECOND * 14 / 10);
    for _ in 0..6 {
        cluster.send("orders", partition as i32, "order", 700);
        cluster.universe.freeze(starved, SECOND);
        cluster.universe.pass(SETTLED * 2);
    }
    assert_eq!(epochs(&cluster), before);
}

#[test]
fn metadata_reaches_busy_cores_whose_mailboxes_have_a_backlog() {
    let cluster = with_orders(8, 2);
    let busy = (1..BROKERS).find(|&machine| !node(&cluster, machine).cores[0].metadata.leads_quorum());
    let busy = busy.expect("there is only one active controller");
    let cores = &node(&cluster, busy).cores;
    cluster.universe.machine(busy).disable_invariant_checks();
    cluster.universe.machine(busy).limit_cpu(Some(1 << 30));

    // A round of each run queue takes a millisecond, and handles 256 messages.
    for core in cores {
        for runtime in vec![core.runtime.clone(); 50] {
            core.runtime.spawn(async move {
                loop {
                    runtime.end_work(()).await;
                }
            });
        }
        (0..200_000).for_each(|_| core.context.mailbox.send(CoreId(1 - core.id.0), CoreMessage::Credit(0)));
    }

    // The second image is published only after core 1 has confirmed the first.
    for name in ["first", "second"] {
        assert_eq!(cluster.create(0, name, 1), ErrorCode::None);
        cluster.universe.pass(SECOND / 4);
        assert!(cores[1].catalog().image().topic(name).is_some(), "{name}");
    }
}

#[test]
fn internal_topics_have_their_own_replication_streams() {
    let cluster = Cluster::with_cores(1, 3, vec![1; 3], &[]);
    cluster.universe.pass(Duration::from_secs(1));
    let streams = |machine| node(&cluster, machine).cores[0].replicas.stream_targets().len();

    cluster.create_replicated("events", 6, 3);
    cluster.universe.pass(Duration::from_secs(1));
    assert_eq!([0, 1, 2].map(streams), [2; 3], "one stream to each follower");

    let coordinator = cluster.begin_group();
    assert_eq!(streams(coordinator), 4, "two streams to each follower");
}
