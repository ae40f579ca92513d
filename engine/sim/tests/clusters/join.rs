//! Tests brokers that join a running cluster, follow its metadata as observers, and leave it.

use std::time::Duration;

use base::io::DiskOp;
use wire::{ErrorCode, Message, Reader, unregister_broker};

use crate::cluster::{Cluster, SETTLED, WHOLE, id};

const FOUNDERS: usize = 3;
const FOURTH: usize = 3;

/// Starts a cluster of three voters, and adds a fourth broker.
fn joined(seed: u64) -> Cluster {
    let mut cluster = Cluster::found(seed, FOUNDERS, FOUNDERS + 1);
    assert_eq!(cluster.create(0, "before", 3), ErrorCode::None);
    cluster.give_directory(FOURTH);
    cluster.start_all();
    cluster
}

/// Creates the topic `orders`, and waits until every broker knows it.
fn create_orders(cluster: &Cluster, partitions: i32, replicas: i16) {
    cluster.create_replicated("orders", partitions, replicas);
    cluster.universe.pass(Duration::from_secs(1));
}

#[test]
fn fourth_broker_joins_and_serves_new_partitions() {
    for seed in 0..5 {
        let cluster = joined(seed);
        assert_eq!(cluster.leaders(FOURTH, "before").1, [1, 2, 3, 4], "seed {seed}: it knows the cluster");
        assert_eq!(cluster.create(FOURTH, "orders", 4), ErrorCode::None, "seed {seed}: it takes changes");
        let (mut leaders, _) = cluster.leaders(FOURTH, "orders");
        leaders.sort_unstable();
        assert_eq!(leaders, [1, 2, 3, 4], "seed {seed}: it leads one");
        cluster.universe.pass(Duration::from_secs(1));
        assert_eq!(cluster.leaders(0, "orders"), cluster.leaders(FOURTH, "orders"), "seed {seed}");
        for partition in 0..4 {
            assert_eq!(cluster.produce_to("orders", partition, "order"), Some(0), "seed {seed}");
        }
    }
}

#[test]
fn observer_replicates_and_takes_over_leadership() {
    for seed in 0..5 {
        let mut cluster = joined(seed);
        create_orders(&cluster, 4, 4);
        let send = |cluster: &Cluster, text: &str| {
            (0..4).map(|partition| cluster.produce_to("orders", partition, text)).collect::<Vec<_>>()
        };
        assert_eq!(send(&cluster, "before"), [Some(0); 4], "seed {seed}");
        cluster.kill(seed as usize % FOUNDERS);
        cluster.universe.pass(SETTLED);
        assert_eq!(send(&cluster, "without a voter"), [Some(1); 4], "seed {seed}");
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        cluster.kill(FOURTH);
        cluster.universe.pass(SETTLED);
        assert_eq!(send(&cluster, "without the fourth"), [Some(2); 4], "seed {seed}");
    }
}

#[test]
fn observer_that_cannot_persist_metadata_loses_leadership() {
    for seed in 0..4 {
        let cluster = joined(seed);
        create_orders(&cluster, 4, 4);
        assert!(cluster.leaders(0, "orders").0.contains(&id(FOURTH)), "seed {seed}: it leads one");
        let failing = cluster.universe.machine(FOURTH);
        let mut metadata = failing.files(|name| name.starts_with("meta/log-"));
        let (log, _) = metadata.pop().expect("it writes down what is committed");
        // Only metadata writes fail. Journals and partition logs remain writable.
        failing.faults(|faults| {
            faults.eio_writes_of = Some(log.leak());
            (faults.eio_ppm, faults.eio_ops) = (1_000_000, vec![DiskOp::Replace]);
        });
        assert_eq!(cluster.create(0, "news", 1), ErrorCode::None, "seed {seed}");
        cluster.universe.pass(WHOLE);
        let (leaders, brokers) = cluster.leaders(0, "orders");
        assert!(
            !leaders.contains(&id(FOURTH)) && brokers == [1, 2, 3],
            "seed {seed}: {leaders:?} of {brokers:?}"
        );
        failing.faults(|faults| (faults.eio_ppm, faults.eio_writes_of) = (0, None));
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.leaders(0, "orders").1, [1, 2, 3, 4], "seed {seed}: it is back");
    }
}

#[test]
fn observer_reconnects_after_voter_failures_and_controller_changes() {
    for seed in 0..6 {
        let mut cluster = joined(seed);
        cluster.kill(FOURTH);
        // Some seeds kill the first broker, through which the observer originally joined.
        let gone = seed as usize % FOUNDERS;
        cluster.kill(gone);
        cluster.universe.pass(SETTLED);
        let here = (gone + 1) % FOUNDERS;
        assert_eq!(cluster.create(here, "meanwhile", 3), ErrorCode::None, "seed {seed}");
        let directory = cluster.directories[gone].take();
        cluster.start_all();
        assert_eq!(cluster.leaders(FOURTH, "meanwhile").0.len(), 3, "seed {seed}");
        assert_eq!(cluster.create(FOURTH, "later", 3), ErrorCode::None, "seed {seed}");
        cluster.directories[gone] = directory;
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        for machine in 0..=FOURTH {
            assert_eq!(cluster.leaders(machine, "later").1, [1, 2, 3, 4], "seed {seed}");
        }
        // Restart each voter in turn, so that the active controller changes.
        for machine in 0..FOUNDERS {
            cluster.kill(machine);
            cluster.universe.pass(SETTLED);
            let name = ["first", "second", "third"][machine];
            assert_eq!(
                cluster.create(FOURTH, name, 1),
                ErrorCode::None,
                "seed {seed}: without {}",
                id(machine)
            );
            cluster.start_all();
            cluster.universe.pass(SETTLED);
        }
    }
}

#[test]
fn two_brokers_join_a_single_broker_cluster() {
    for seed in 0..5 {
        let mut cluster = Cluster::found(seed, 1, 3);
        assert_eq!(cluster.create(0, "old", 2), ErrorCode::None);
        assert_eq!(cluster.produce("old", "record"), Some(0));
        (1..3).for_each(|machine| cluster.give_directory(machine));
        cluster.start_all();
        create_orders(&cluster, 3, 3);
        for partition in 0..3 {
            assert_eq!(cluster.produce_to("orders", partition, "order"), Some(0), "seed {seed}");
        }
        // Stop the original broker for a while.
        cluster.kill(0);
        cluster.universe.pass(WHOLE);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.consume("old").len(), 1, "seed {seed}");
        for partition in 0..3 {
            assert_eq!(cluster.produce_to("orders", partition, "order"), Some(1), "seed {seed}");
        }
    }
}

impl Cluster {
    /// Sends UnregisterBroker to `machine`, and returns the error code and message.
    pub(crate) fn remove(&self, machine: usize, broker_id: i32) -> (ErrorCode, String) {
        self.ask(machine, async move |connection| {
            let request = unregister_broker::Request { broker_id };
            let bytes = connection.call(0, &request).await.expect("an answer");
            let response =
                unregister_broker::Response::decode(0, &mut Reader::new(&bytes)).expect("it parses");
            (response.error_code, response.error_message.unwrap_or_default().into_owned())
        })
    }
}

#[test]
fn broker_can_be_unregistered_only_when_empty_and_stopped() {
    for asked in [0, 1] {
        let mut cluster = joined(7);
        create_orders(&cluster, 1, 4);
        let refused = |cluster: &Cluster, node: i32, why: &str| {
            let (code, said) = cluster.remove(asked, node);
            assert!(code == ErrorCode::InvalidRequest && said.contains(why), "{code:?}: {said}");
        };
        refused(&cluster, 4, "holds replicas of 1 partition(s), including topic orders");
        cluster.delete(1, "orders");
        cluster.universe.pass(Duration::from_secs(1));
        refused(&cluster, 4, "is running: stop it");
        cluster.kill(FOURTH);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.remove(asked, 4).0, ErrorCode::None);
        assert_eq!(cluster.remove(asked, 4).0, ErrorCode::BrokerIdNotRegistered);
        cluster.delete(0, "before");
        refused(&cluster, 3, "is running: stop it");
        // The unregistered broker can join again like a new one.
        cluster.start_all();
        assert_eq!(cluster.leaders(FOURTH, "before").1, [1, 2, 3, 4]);
    }
}

#[test]
fn broker_with_a_replaced_disk_leaves_every_isr() {
    // Machine 2 is a voter, and `FOURTH` is an observer.
    for (seed, machine) in [(0, 2), (1, 2), (2, FOURTH), (3, FOURTH)] {
        let mut cluster = joined(seed);
        create_orders(&cluster, 4, 4);
        let send = |cluster: &Cluster, text: &str| {
            (0..4).map(|partition| cluster.produce_to("orders", partition, text)).collect::<Vec<_>>()
        };
        assert_eq!(send(&cluster, "before"), [Some(0); 4], "seed {seed}");
        cluster.kill(machine);
        cluster.universe.machine(machine).swap_in_empty_disk();
        cluster.give_directory(machine);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.in_sync("orders"), 4, "seed {seed}: it has copied all of it");
        assert_eq!(send(&cluster, "with it"), [Some(1); 4], "seed {seed}");
        for gone in (0..3).filter(|gone| *gone != machine).take(if machine == FOURTH { 1 } else { 0 }) {
            cluster.kill(gone);
            cluster.universe.pass(SETTLED);
            assert_eq!(send(&cluster, "without another"), [Some(2); 4], "seed {seed}");
        }
    }
}

#[test]
fn disk_replaced_during_a_full_outage_does_not_produce_an_empty_leader() {
    for seed in 0..6 {
        let mut cluster = joined(seed);
        create_orders(&cluster, 4, 4);
        for partition in 0..4 {
            assert_eq!(cluster.produce_to("orders", partition, "order"), Some(0), "seed {seed}");
        }
        (0..=FOURTH).for_each(|machine| cluster.crash(machine));
        cluster.universe.machine(FOURTH).swap_in_empty_disk();
        cluster.give_directory(FOURTH);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        for partition in 0..4 {
            assert_eq!(cluster.produce_to("orders", partition, "order"), Some(1), "seed {seed}");
        }
    }
}

#[test]
fn broker_with_a_duplicate_id_waits_until_the_first_stops() {
    let mut cluster = Cluster::found(9, FOUNDERS, FOUNDERS + 2);
    cluster.give_directory(FOURTH);
    cluster.start_all();
    let other = FOURTH + 1;
    cluster.give_directory(other);
    let starts = cluster.starts_as(other, id(FOURTH));
    cluster.universe.pass(WHOLE);
    assert!(!starts.is_ready(), "it waits");
    assert_eq!(cluster.create(FOURTH, "orders", 4), ErrorCode::None, "nobody minds");
    cluster.kill(FOURTH);
    let node = cluster.universe.run_until(other, async move { starts.join().await });
    cluster.nodes[other] = Some(node.expect("it starts"));
    assert_eq!(cluster.leaders(other, "orders").1, [1, 2, 3, 4]);
}
