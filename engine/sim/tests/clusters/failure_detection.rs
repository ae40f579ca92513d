//! Full disks, unreachable brokers, and the timeouts of failure detection and of metadata changes.

use std::time::Duration;

use wire::create_topics::{Request, Response, Topic};
use wire::{ErrorCode, Message, Reader};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};

const FLOOR: (&str, &str) = ("ringlog.disk.floor.bytes", "268435456");

/// Fills a machine's disk until the free space is below [`FLOOR`], but still enough for metadata writes.
fn fill_disk(cluster: &Cluster, machine: usize) {
    let world = cluster.universe.machine(machine);
    let capacity = world.used() + (64 << 20);
    world.faults(|faults| faults.capacity = Some(capacity));
}

fn with_orders(seed: u64, settings: &[(&'static str, &'static str)]) -> Cluster {
    let cluster = Cluster::bootstrap_with_settings(seed, (BROKERS, BROKERS), settings);
    cluster.create_replicated("orders", 3, 3);
    cluster.universe.pass(Duration::from_secs(1));
    assert_eq!(writable_partitions(&cluster), 3);
    cluster
}

fn writable_partitions(cluster: &Cluster) -> usize {
    (0..3).filter_map(|partition| cluster.produce_to("orders", partition, "order")).count()
}

/// The partition epochs, which rise with every change of leader or ISR.
fn epochs(cluster: &Cluster, machine: usize) -> Vec<i64> {
    let catalog = cluster.nodes[machine].as_ref().expect("it runs").cores[0].catalog();
    let topic = catalog.image().topic("orders").expect("it was created");
    topic.keyed().map(|(_, state)| state.partition_epoch.into()).collect()
}

fn controller(cluster: &Cluster) -> usize {
    let members = cluster.nodes[0].as_ref().expect("it runs").cores[0].metadata.quorum_members();
    members.and_then(|(leader, _)| leader).expect("an active controller").0 as usize - 1
}

fn create_within(cluster: &Cluster, machine: usize, timeout_ms: i32) -> ErrorCode {
    cluster.ask(machine, async move |connection| {
        let topic = Topic { name: "slow", num_partitions: 1, replication_factor: 1, ..Default::default() };
        let request = Request { topics: vec![topic], timeout_ms, ..Default::default() };
        let bytes = connection.call(7, &request).await.expect("a response");
        Response::decode(7, &mut Reader::new(&bytes)).expect("it parses").topics[0].error_code
    })
}

#[test]
fn a_leader_with_a_full_disk_gives_up_leadership_until_it_has_space() {
    for full in 0..BROKERS {
        let cluster = with_orders(1, &[FLOOR]);
        fill_disk(&cluster, full);
        cluster.universe.pass(SETTLED);
        assert!(!cluster.led("orders").contains(&full), "machine {full} still leads");
        assert_eq!(writable_partitions(&cluster), 3, "machine {full}");
        cluster.universe.machine(full).faults(|faults| faults.capacity = None);
        cluster.universe.pass(Duration::from_secs(40));
        assert!(cluster.led("orders").contains(&full), "machine {full} does not lead again");
    }
}

#[test]
fn leadership_stays_when_every_disk_is_full() {
    let cluster = with_orders(2, &[FLOOR]);
    (0..BROKERS).for_each(|machine| fill_disk(&cluster, machine));
    cluster.universe.pass(WHOLE);

    // The first broker to report leaves the ISRs until the others have reported too.
    let image = cluster.nodes[0].as_ref().expect("it runs").cores[0].catalog().image().clone();
    let partitions = &image.topic("orders").expect("it was created").partitions;
    assert!(partitions.iter().all(|state| (state.leader_epoch.0, state.isr.len()) == (0, BROKERS)));
    assert_eq!(writable_partitions(&cluster), 0);
}

#[test]
fn a_broker_that_accepts_no_connections_is_fenced_until_it_does() {
    for closed in 0..BROKERS {
        let cluster = with_orders(3, &[]);
        let other = (closed + 1) % BROKERS;
        cluster.universe.net().close_port(closed, true);
        cluster.universe.pass(WHOLE);
        let (leaders, brokers) = cluster.leaders(other, "orders");
        assert!(!brokers.contains(&id(closed)), "machine {closed} is not fenced");
        assert!(leaders.iter().all(|leader| brokers.contains(leader)), "{leaders:?} of {brokers:?}");
        let (leaders, brokers) = cluster.leaders(closed, "orders");
        assert!(
            !leaders.contains(&id(closed)) && !brokers.contains(&id(closed)),
            "machine {closed} keeps its clients"
        );
        cluster.universe.net().close_port(closed, false);
        cluster.universe.pass(WHOLE);
        assert_eq!((cluster.in_sync("orders"), writable_partitions(&cluster)), (3, 3), "machine {closed}");
    }
}

#[test]
fn a_paused_broker_is_not_fenced_until_the_raised_timeouts_expire() {
    let cluster =
        with_orders(4, &[("broker.session.timeout.ms", "20000"), ("replica.lag.time.max.ms", "20000")]);
    let before = epochs(&cluster, 0);
    let partition = cluster.led("orders").iter().position(|leader| *leader == 0).expect("each leads one");
    cluster.universe.freeze(2, Duration::from_mins(1));
    assert_eq!(cluster.produce_to("orders", partition as i32, "unreplicated"), None);
    cluster.universe.pass(WHOLE);
    assert_eq!(epochs(&cluster, 0), before);
    cluster.universe.pass(WHOLE + SETTLED);
    assert_eq!((cluster.leaders(0, "orders").1, writable_partitions(&cluster)), (vec![1, 2], 3));
}

#[test]
fn an_isolated_controller_gets_no_other_broker_fenced_when_it_returns() {
    for (seed, seconds) in [(1, 4), (2, 4), (3, 6), (4, 9), (5, 14)] {
        let cluster = with_orders(seed, &[]);
        let (isolated, leaders) = (controller(&cluster), cluster.led("orders"));

        for (is_blocked, time) in [(true, Duration::from_secs(seconds)), (false, WHOLE)] {
            for other in (0..BROKERS).filter(|other| *other != isolated) {
                cluster.universe.net().block(isolated, other, is_blocked);
                cluster.universe.net().block(other, isolated, is_blocked);
            }
            cluster.universe.pass(time);
        }

        let image = cluster.nodes[0].as_ref().expect("it runs").cores[0].catalog().image().clone();
        let partitions = &image.topic("orders").expect("it was created").partitions;
        for (state, leader) in partitions.iter().zip(leaders) {
            assert_eq!(
                state.leader_epoch.0 > 0,
                leader == isolated,
                "seed {seed}, machine {leader}: {state:?}"
            );
        }
    }
}

#[test]
fn a_raised_replica_lag_limit_keeps_a_slow_follower_in_the_isr() {
    let cluster = with_orders(5, &[("replica.lag.time.max.ms", "20000")]);
    let before = epochs(&cluster, 0);
    let slow = (controller(&cluster) + 1) % BROKERS;
    cluster.universe.machine(slow).faults(|faults| faults.flushes_late = Duration::from_secs(3));
    writable_partitions(&cluster);
    cluster.universe.pass(WHOLE);
    assert_eq!(epochs(&cluster, 0), before);
}

#[test]
fn metadata_change_waits_for_the_quorum_up_to_the_request_timeout() {
    for asked in 0..BROKERS {
        for (timeout_ms, expected) in [(60_000, ErrorCode::None), (2_000, ErrorCode::RequestTimedOut)] {
            let cluster = Cluster::start(6);
            cluster.universe.pass(Duration::from_secs(1));
            for other in (0..BROKERS).filter(|other| *other != asked) {
                cluster.universe.freeze(other, Duration::from_secs(13));
            }
            assert_eq!(create_within(&cluster, asked, timeout_ms), expected, "machine {asked}");
            assert_eq!(cluster.leaders(asked, "slow").0.is_empty(), expected != ErrorCode::None);
        }
    }
}

#[test]
fn a_metadata_change_whose_response_was_lost_is_reported_as_successful() {
    let cluster = Cluster::start(7);
    cluster.universe.pass(Duration::from_secs(1));
    let controller = controller(&cluster);
    let asked = (controller + 1) % BROKERS;
    cluster.universe.net().block(controller, asked, true);
    assert_eq!(create_within(&cluster, asked, 60_000), ErrorCode::None);
}
