//! Tests dedicated controllers, maintenance mode, and how a starting node reports what it is waiting for.

use std::time::Duration;

use base::NodeId;
use engine::node::{PeerSetup, StartupStatus};
use metadata::config::MAINTENANCE;
use sim::SimNode;
use sim::node::setup;
use sim_machine::Net;
use sim_machine::world::TaskHandle;
use wire::describe_configs::RESOURCE_BROKER;
use wire::{
    ErrorCode, Message, Reader, describe_quorum, incremental_alter_configs as alter, unregister_controller,
};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};

type Starting = TaskHandle<Result<SimNode, String>>;

/// Starts a node whose `controller.quorum.voters` lists the machines in `voters`.
pub(crate) fn start(
    cluster: &mut Cluster,
    machine: usize,
    roles: &str,
    voters: &[usize],
) -> (Starting, StartupStatus) {
    start_with_settings(cluster, machine, roles, voters, &[])
}

fn start_with_settings(
    cluster: &mut Cluster,
    machine: usize,
    roles: &str,
    voters: &[usize],
    extra: &[(&str, &str)],
) -> (Starting, StartupStatus) {
    if cluster.directories[machine].is_none() {
        cluster.give_directory(machine);
    }
    let node = id(machine).to_string();
    let mut settings =
        vec![("node.id", node.as_str()), ("process.roles", roles), ("interbroker.listen", "9093")];
    settings.extend_from_slice(extra);
    let mut setup = setup(1, &settings);
    setup.directory = cluster.directories[machine].expect("the machine has a directory");
    setup.advertised.clone_from(&setup.settings.advertised);
    let others = voters.iter().filter(|voter| **voter != machine);
    let peers = PeerSetup {
        brokers: others.map(|&voter| (NodeId(id(voter)), Net::address(voter))).collect(),
        is_listed_voter: voters.contains(&machine),
        bootstrap: Vec::new(),
        ..cluster.peers_of(machine)
    };
    let status = peers.status.clone();
    let (world, net) = (cluster.universe.machine(machine).clone(), cluster.universe.net().clone());
    let join = async move { SimNode::join(&world, (&net, machine), setup, peers).await };
    (cluster.universe.machine(machine).start(join), status)
}

/// Starts all stopped nodes. The first three machines are brokers, and the others are dedicated controllers.
pub(crate) fn start_isolated(cluster: &mut Cluster) {
    start_isolated_with(cluster, |_| Vec::new());
}

/// Like [`start_isolated`], with additional settings for each machine.
pub(crate) fn start_isolated_with(
    cluster: &mut Cluster,
    settings: impl Fn(usize) -> Vec<(&'static str, &'static str)>,
) {
    let voters: Vec<usize> = (BROKERS..cluster.nodes.len()).collect();
    let stopped: Vec<usize> =
        (0..cluster.nodes.len()).filter(|machine| cluster.nodes[*machine].is_none()).collect();
    let roles = |machine| if machine < BROKERS { "broker" } else { "controller" };
    let starting: Vec<_> = stopped
        .iter()
        .map(|&machine| start_with_settings(cluster, machine, roles(machine), &voters, &settings(machine)))
        .collect();
    cluster.universe.pass(WHOLE);
    for (machine, (starting, status)) in stopped.into_iter().zip(starting) {
        assert_eq!(status.reason(), None, "machine {machine}");
        let node = cluster.universe.run_until(machine, async move { starting.join().await });
        cluster.nodes[machine] = Some(node.expect("the node starts"));
    }
}

/// The machine of the active controller, and the IDs of the voters.
fn quorum(cluster: &Cluster) -> (usize, Vec<i32>) {
    cluster.ask(0, async |connection| {
        let partitions = vec![describe_quorum::Partition { partition_index: 0 }];
        let topics = vec![describe_quorum::Topic { topic_name: "__cluster_metadata", partitions }];
        let bytes = connection
            .call(2, &describe_quorum::Request { topics, ..Default::default() })
            .await
            .expect("a response");
        let response = describe_quorum::Response::decode(2, &mut Reader::new(&bytes)).expect("it parses");
        let quorum = &response.topics[0].partitions[0];
        assert_eq!(quorum.error_code, ErrorCode::None);
        (quorum.leader_id as usize - 1, quorum.current_voters.iter().map(|voter| voter.replica_id).collect())
    })
}

/// Alters the maintenance mode of a broker through another broker.
fn alter_maintenance(cluster: &Cluster, machine: usize, config_operation: i8) {
    cluster.ask((machine + 1) % BROKERS, async move |connection| {
        let configs =
            vec![alter::AlterableConfig { name: MAINTENANCE, config_operation, value: Some("true") }];
        let resource_name = &id(machine).to_string();
        let resource = alter::Resource { resource_type: RESOURCE_BROKER, resource_name, configs };
        let request = alter::Request { resources: vec![resource], validate_only: false };
        let bytes = connection.call(1, &request).await.expect("a response");
        let response = alter::Response::decode(1, &mut Reader::new(&bytes)).expect("it parses");
        assert_eq!(response.responses[0].error_code, ErrorCode::None);
    });
    cluster.universe.pass(SETTLED);
}

#[test]
fn dedicated_controllers_survive_failovers_a_replaced_disk_and_an_outage() {
    let mut cluster = Cluster::found(1, 0, 6);
    start_isolated(&mut cluster);
    cluster.create_replicated("orders", 3, 3);
    assert_eq!(cluster.leaders(0, "orders"), (vec![1, 2, 3], vec![1, 2, 3]));
    assert_eq!(cluster.produce("orders", "first"), Some(0));

    let (active, _) = quorum(&cluster);
    cluster.crash(active);
    cluster.crash(0);
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.produce("orders", "second"), Some(1));

    cluster.universe.machine(active).swap_in_empty_disk();
    cluster.give_directory(active);
    start_isolated(&mut cluster);
    assert_eq!(quorum(&cluster).1, [4, 5, 6]);
    cluster.crash(BROKERS + (active + 1) % 3);
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.create(0, "needs-the-new-voter", 1), ErrorCode::None);

    (0..6).for_each(|machine| cluster.crash(machine));
    start_isolated(&mut cluster);
    assert_eq!(cluster.consume("orders").len(), 2);
}

#[test]
fn only_a_stopped_controller_can_be_unregistered() {
    let unregister = |cluster: &Cluster, machine| {
        cluster.ask(0, async move |connection| {
            let request = unregister_controller::Request { controller_id: id(machine) };
            let bytes = connection.call(0, &request).await.expect("a response");
            unregister_controller::Response::decode(0, &mut Reader::new(&bytes))
                .expect("it parses")
                .error_code
        })
    };
    let mut cluster = Cluster::found(6, 0, 6);
    start_isolated(&mut cluster);
    let (active, _) = quorum(&cluster);
    assert_eq!(unregister(&cluster, active), ErrorCode::InvalidRequest);
    cluster.crash(active);
    // Stop a broker too. The quorum must not wait for it as a possible replacement for the stopped controller.
    cluster.crash(2);
    cluster.universe.pass(WHOLE);
    assert_eq!(unregister(&cluster, 2), ErrorCode::ControllerIdNotRegistered, "a broker");
    assert_eq!(unregister(&cluster, active), ErrorCode::None);
    assert!(!quorum(&cluster).1.contains(&id(active)));
    assert_eq!(unregister(&cluster, active), ErrorCode::ControllerIdNotRegistered);
}

#[test]
fn broker_only_nodes_are_not_promoted_and_cannot_become_controllers_with_their_replicas() {
    let mut cluster = Cluster::found(2, 0, 4);
    start_isolated(&mut cluster);
    cluster.create_replicated("orders", 1, 3);
    cluster.universe.pass(SETTLED);
    assert_eq!(quorum(&cluster).1, [4]);
    cluster.kill(2);
    let (starting, _) = start(&mut cluster, 2, "controller", &[3]);
    let refused = cluster.universe.run_until(2, async move { starting.join().await });
    assert!(refused.is_err_and(|error| error.contains("has partition replicas")));
}

#[test]
fn maintenance_keeps_leadership_away_across_a_restart_until_it_ends() {
    let mut cluster = Cluster::start(3);
    cluster.create_replicated("orders", 6, 3);
    assert_eq!(cluster.create(0, "unreplicated", 3), ErrorCode::None);
    let (preferred, machine) = (cluster.led("orders"), quorum(&cluster).0);
    let assert_drained = |cluster: &Cluster| {
        assert!(!cluster.led("orders").contains(&machine));
        assert!(cluster.led("unreplicated").contains(&machine));
        assert_ne!(quorum(cluster).0, machine);
        assert_eq!(cluster.in_sync("orders"), 3);
    };
    alter_maintenance(&cluster, machine, alter::OPERATION_SET);
    assert_drained(&cluster);
    cluster.kill(machine);
    cluster.start_all();
    // Wait longer than the 30 s after which preferred leaders normally regain their leadership.
    cluster.universe.pass(Duration::from_secs(40));
    assert_drained(&cluster);
    alter_maintenance(&cluster, machine, alter::OPERATION_DELETE);
    assert_eq!(cluster.led("orders"), preferred);
}

#[test]
fn nodes_that_wait_to_join_each_other_report_that_there_is_no_cluster() {
    let mut cluster = Cluster::found(4, 0, 2);
    let waiting = [0, 1].map(|machine| start(&mut cluster, machine, "broker", &[1 - machine]));
    cluster.universe.pass(SETTLED);
    let reason = waiting[0].1.reason().expect("the node is waiting");
    assert!(reason.contains("controller.quorum.voters") && reason.contains("no cluster yet"), "{reason}");
}

#[test]
fn a_node_without_a_quorum_reports_the_unreachable_voters() {
    let mut cluster = Cluster::start(5);
    (0..BROKERS).for_each(|machine| cluster.kill(machine));
    let (_starting, status) = start(&mut cluster, 0, "broker,controller", &[0, 1, 2]);
    cluster.universe.pass(SETTLED);
    let reason = status.reason().expect("the node is waiting");
    assert!(reason.contains("majority") && reason.contains(&Net::address(2).to_string()), "{reason}");
}
