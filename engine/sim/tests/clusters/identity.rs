//! Copied and replaced data directories neither disturb a cluster nor split it.

use base::NodeId;
use engine::node::PeerSetup;
use sim::SimNode;
use sim::node::setup;
use sim_machine::Net;
use sim_machine::world::TaskHandle;
use uuid::Uuid;
use wire::ErrorCode;

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};

type Starting = TaskHandle<Result<SimNode, String>>;

/// Starts a broker. If it creates a new cluster, that cluster gets a distinct ID, as it would in production.
fn start(cluster: &Cluster, machine: usize, node: i32, peers: PeerSetup) -> Starting {
    let mut setup = setup(2, &[("node.id", &node.to_string())]);
    setup.directory = cluster.directories[machine].expect("it has one");
    setup.cluster = setup.directory;
    let (world, net) = (cluster.universe.machine(machine).clone(), cluster.universe.net().clone());
    cluster
        .universe
        .machine(machine)
        .start(async move { SimNode::join(&world, (&net, machine), setup, peers).await })
}

fn finish_start(cluster: &mut Cluster, machine: usize, starting: Starting) {
    assert!(starting.is_ready(), "machine {machine} is still starting");
    let node = cluster.universe.run_until(machine, async move { starting.join().await });
    cluster.nodes[machine] = Some(node.expect("it starts"));
}

fn copy_disk(cluster: &mut Cluster, from: usize, to: usize) {
    cluster.universe.machine(to).restore_disk(&cluster.universe.machine(from).snapshot_disk());
    cluster.directories[to] = cluster.directories[from];
}

/// Returns the incarnation IDs of the registered brokers, according to the first broker.
fn incarnations(cluster: &Cluster) -> Vec<Uuid> {
    let catalog = cluster.nodes[0].as_ref().expect("it runs").cores[0].catalog();
    catalog.image().sessions().map(|(_, session)| session.incarnation).collect()
}

fn with_one_record(founders: usize, machines: usize) -> Cluster {
    let mut cluster = Cluster::found(1, founders, machines);
    (founders..BROKERS).for_each(|machine| cluster.give_directory(machine));
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    cluster.create_replicated("orders", 1, 3);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.produce("orders", "old"), Some(0));
    cluster
}

fn replace_first_disk(cluster: &mut Cluster) {
    cluster.kill(0);
    cluster.universe.machine(0).swap_in_empty_disk();
    cluster.give_directory(0);
    let starting = start(cluster, 0, id(0), cluster.peers_of(0));
    cluster.universe.pass(WHOLE);
    finish_start(cluster, 0, starting);
}

#[test]
fn restored_copies_with_their_own_voter_list_leave_the_original_cluster_alone() {
    let mut cluster = with_one_record(BROKERS, 2 * BROKERS);
    (0..BROKERS).for_each(|machine| copy_disk(&mut cluster, machine, BROKERS + machine));
    // Stop broker 2, so that its copy is not refused as a duplicate of a running broker.
    cluster.kill(2);
    let before = incarnations(&cluster);
    let copies = [2, 1, 0].map(|original| {
        let others = (0..BROKERS).filter(|other| *other != original);
        let brokers = others.map(|other| (NodeId(id(other)), Net::address(BROKERS + other))).collect();
        let machine = BROKERS + original;
        let peers = PeerSetup { brokers, address: Net::address(machine), ..cluster.peers_of(original) };
        let starting = start(&cluster, machine, id(original), peers);
        cluster.universe.pass(SETTLED);
        (machine, starting)
    });
    cluster.universe.pass(WHOLE);
    assert_eq!(incarnations(&cluster), before);
    copies.into_iter().for_each(|(machine, starting)| finish_start(&mut cluster, machine, starting));
    assert_eq!(cluster.create(BROKERS, "drill", 1), ErrorCode::None);
    assert_eq!(cluster.create(0, "drill", 1), ErrorCode::None, "the clusters are separate");
}

#[test]
fn a_clone_of_a_running_broker_is_refused_and_does_not_take_over_later() {
    let mut cluster = with_one_record(BROKERS, BROKERS + 1);
    copy_disk(&mut cluster, 2, BROKERS);
    let before = incarnations(&cluster);
    let peers = PeerSetup { address: Net::address(BROKERS), ..cluster.peers_of(2) };
    let clone = start(&cluster, BROKERS, id(2), peers);
    for _ in 0..5 {
        cluster.universe.pass(SETTLED);
        assert_eq!((cluster.leaders(0, "orders").1, cluster.in_sync("orders")), (vec![1, 2, 3], 3));
    }
    cluster.kill(2);
    cluster.universe.pass(WHOLE);
    assert!(!clone.is_ready());
    assert_eq!(incarnations(&cluster), before);
}

/// Starts a broker with this `cluster.id`, and returns the result of its startup.
fn start_in_cluster(cluster: &Cluster, machine: usize, cluster_id: &str) -> Result<SimNode, String> {
    let mut setup = setup(2, &[("node.id", &id(machine).to_string()), ("cluster.id", cluster_id)]);
    setup.directory = cluster.directories[machine].expect("it has one");
    setup.unclean = true;

    let world = cluster.universe.machine(machine).clone();
    let net = cluster.universe.net().clone();
    let peers = cluster.peers_of(machine);
    cluster
        .universe
        .run_until(machine, async move { SimNode::join(&world, (&net, machine), setup, peers).await })
}

#[test]
fn a_broker_with_another_cluster_id_never_registers() {
    let mut cluster =
        Cluster::bootstrap_with_settings(1, (BROKERS, BROKERS + 1), &[("cluster.id", "production")]);
    cluster.give_directory(BROKERS);
    cluster.kill(2);
    cluster.universe.pass(SETTLED);
    let before = incarnations(&cluster);

    // One broker has the cluster's metadata, and the other has an empty directory.
    for machine in [2, BROKERS] {
        let error = start_in_cluster(&cluster, machine, "staging").err().expect("a refusal");
        assert!(error.contains("production") && error.contains("staging"), "{error}");
        cluster.kill(machine);
        cluster.universe.pass(SETTLED);
        assert_eq!(incarnations(&cluster), before);
    }

    for machine in [2, BROKERS] {
        cluster.nodes[machine] = Some(start_in_cluster(&cluster, machine, "production").expect("it starts"));
    }
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.leaders(0, "absent").1, [1, 2, 3, 4]);
}

#[test]
fn a_voter_that_moved_is_reached_at_the_address_it_announces() {
    let mut cluster = with_one_record(BROKERS, BROKERS + 1);
    cluster.create_replicated("on-both-cores", 6, 3);
    cluster.kill(2);
    copy_disk(&mut cluster, 2, BROKERS);
    cluster.universe.pass(SETTLED);
    let peers = PeerSetup { address: Net::address(BROKERS), ..cluster.peers_of(2) };
    let moved = start(&cluster, BROKERS, id(2), peers);
    cluster.universe.pass(WHOLE);
    finish_start(&mut cluster, BROKERS, moved);
    let catalog = cluster.nodes[0].as_ref().expect("it runs").cores[0].catalog();
    assert!(catalog.image().topics().flat_map(|topic| topic.keyed()).all(|(_, state)| state.isr.len() == 3));
}

#[test]
fn the_first_broker_rejoins_its_cluster_with_a_new_disk() {
    let mut cluster = with_one_record(1, BROKERS);
    replace_first_disk(&mut cluster);
    assert_eq!(cluster.leaders(0, "orders").1, [1, 2, 3]);
    assert_eq!((cluster.in_sync("orders"), cluster.produce("orders", "new")), (3, Some(1)));
}

#[test]
fn first_broker_that_formed_a_second_cluster_stops_writing_when_the_original_connects() {
    let mut cluster = with_one_record(1, BROKERS);
    cluster.universe.net().close_port(0, true);
    replace_first_disk(&mut cluster);
    assert_eq!(cluster.create(0, "orders", 1), ErrorCode::None);
    assert_eq!(cluster.produce("orders", "separate"), Some(0));
    cluster.universe.net().close_port(0, false);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.produce("orders", "refused"), None);
    assert_eq!(cluster.ends_on(0, "orders").map(|ends| ends.log_end.0), Some(1), "its record is kept");
    assert_eq!(cluster.leaders(1, "orders").1, [2, 3], "the clusters are not merged");
}

#[test]
fn brokers_that_list_each_other_as_bootstrap_servers_create_one_cluster() {
    let mut cluster = Cluster::found(2, 0, BROKERS);
    let all = [0, 1, 2].map(|machine| {
        cluster.give_directory(machine);
        let peers =
            PeerSetup { bootstrap: (0..BROKERS).map(Net::address).collect(), ..cluster.peers_of(machine) };
        (machine, start(&cluster, machine, id(machine), peers))
    });
    cluster.universe.pass(WHOLE);
    all.into_iter().for_each(|(machine, starting)| finish_start(&mut cluster, machine, starting));
    cluster.create_replicated("orders", 1, 3);
}

#[test]
fn a_sole_initial_voter_waits_for_its_bootstrap_servers_and_rejoins_their_cluster() {
    let mut cluster = with_one_record(1, BROKERS);
    (0..BROKERS).for_each(|machine| cluster.universe.net().close_port(machine, true));
    cluster.kill(0);
    cluster.universe.machine(0).swap_in_empty_disk();
    cluster.give_directory(0);
    let peers = PeerSetup { bootstrap: (1..BROKERS).map(Net::address).collect(), ..cluster.peers_of(0) };
    let starting = start(&cluster, 0, id(0), peers);
    cluster.universe.pass(WHOLE);
    assert!(!starting.is_ready(), "it created a second cluster");
    (0..BROKERS).for_each(|machine| cluster.universe.net().close_port(machine, false));
    cluster.universe.pass(WHOLE);
    finish_start(&mut cluster, 0, starting);
    assert_eq!((cluster.in_sync("orders"), cluster.produce("orders", "new")), (3, Some(1)));
}

#[test]
fn initial_voters_create_a_cluster_once_every_bootstrap_server_reports_having_none() {
    for voters in [1, 3] {
        let mut cluster = Cluster::found(3, 0, voters + 1);
        let mut all: Vec<Starting> = Vec::new();
        for machine in 0..=voters {
            assert!(all.iter().all(|starting| !starting.is_ready()), "machine {machine} was not asked");
            cluster.give_directory(machine);
            let others = |count| (0..count).filter(move |other| *other != machine);
            let peers = PeerSetup {
                brokers: others(voters).map(|other| (NodeId(id(other)), Net::address(other))).collect(),
                is_listed_voter: machine < voters,
                bootstrap: others(voters + 1).map(Net::address).collect(),
                ..cluster.peers_of(machine)
            };
            all.push(start(&cluster, machine, id(machine), peers));
            cluster.universe.pass(2 * SETTLED);
        }
        all.into_iter()
            .enumerate()
            .for_each(|(machine, starting)| finish_start(&mut cluster, machine, starting));
        assert_eq!(incarnations(&cluster).len(), voters + 1);
    }
}
