//! Metadata files are rolled back, corrupted or lost, on a minority or on a majority of the voters.

use std::sync::atomic::Ordering;

use base::NodeId;
use cluster::controller::{QuorumRecovery, plan_quorum_recovery};
use cluster::quorum::ELECTION_TIMEOUT_MAX;
use engine::node::request_quorum_recovery;
use metadata::{Image, ReplicaKey, StoredMetadata};
use sim::SimNode;
use sim::node::{POOL_BYTES, setup};
use sim_machine::world::TaskHandle;
use wire::create_topics::{ReplicaAssignment, Topic};
use wire::{ErrorCode, create_partitions};

use crate::cluster::{Cluster, SETTLED, WHOLE, id};

type Starting = TaskHandle<Result<SimNode, String>>;

pub(crate) fn image(cluster: &Cluster, machine: usize) -> Image {
    cluster.nodes[machine].as_ref().expect("it runs").cores[0].catalog().image().clone()
}

pub(crate) fn controller(cluster: &Cluster) -> usize {
    let leads =
        |node: &Option<SimNode>| node.as_ref().is_some_and(|node| node.cores[0].metadata.leads_quorum());
    cluster.nodes.iter().position(leads).expect("an active controller")
}

fn begin_start(cluster: &Cluster, machines: &[usize]) -> Vec<(usize, Starting)> {
    machines.iter().map(|&machine| (machine, cluster.starts_as(machine, id(machine)))).collect()
}

/// Waits for the brokers in `starting` to finish starting. Panics instead of waiting forever if a broker does not
/// register.
fn finish_start(cluster: &mut Cluster, starting: Vec<(usize, Starting)>) {
    cluster.universe.pass(WHOLE);
    for (machine, start) in starting {
        assert!(start.is_ready(), "broker {} has not registered", id(machine));
        cluster.nodes[machine] = Some(cluster.universe.run_until(machine, start.join()).expect("it starts"));
    }
}

pub(crate) fn start(cluster: &mut Cluster, machines: &[usize]) {
    let starting = begin_start(cluster, machines);
    finish_start(cluster, starting);
}

pub(crate) fn start_standalone(cluster: &mut Cluster, read_only: bool) -> Result<(), String> {
    let (world, mut setup) = (cluster.universe.machine(0).clone(), setup(2, &[("node.id", "1")]));
    (setup.directory, setup.read_only) = (cluster.directories[0].expect("it has one"), read_only);
    cluster.nodes[0] =
        Some(cluster.universe.run_until(0, async move { SimNode::start(&world, setup).await })?);
    Ok(())
}

/// Creates a topic on these brokers, with the one record "first".
pub(crate) fn create_on(cluster: &Cluster, name: &'static str, machines: &[usize]) {
    let broker_ids = machines.iter().copied().map(id).collect();
    let assignments = vec![ReplicaAssignment { partition_index: 0, broker_ids }];
    let topic = Topic { name, num_partitions: -1, replication_factor: -1, assignments, ..Default::default() };
    assert_eq!(cluster.create_as(machines[0], topic), ErrorCode::None);
    cluster.universe.pass(SETTLED / 8);
    assert_eq!(cluster.produce(name, "first"), Some(0));
}

pub(crate) fn values(cluster: &Cluster, name: &'static str) -> Vec<String> {
    cluster.consume(name).into_iter().map(|(_, value)| value).collect()
}

fn assert_same_metadata(cluster: &Cluster) {
    let running = (0..cluster.nodes.len()).filter(|machine| cluster.nodes[*machine].is_some());
    let images: Vec<Image> = running.map(|machine| image(cluster, machine)).collect();
    assert!(images.iter().all(|image| image.to_records() == images[0].to_records()));
}

/// Returns a stopped cluster in which only machine 1 knows the topic "late". Machine 2 was down when the topic was
/// created, and machine 0 is restored from an earlier backup.
fn roll_back_half_of_a_majority(seed: u64, restarts_after_backup: bool) -> Cluster {
    let mut cluster = Cluster::start(seed);
    let backup = cluster.universe.machine(0).snapshot_disk();
    if restarts_after_backup {
        cluster.kill(0);
        start(&mut cluster, &[0]);
    }
    cluster.kill(2);
    cluster.universe.pass(SETTLED);
    create_on(&cluster, "late", &[1]);
    (0..2).for_each(|machine| cluster.kill(machine));
    cluster.universe.machine(0).restore_disk(&backup);
    cluster
}

#[test]
fn a_rolled_back_voter_does_not_elect_a_lagging_one() {
    for seed in 0..2 {
        let mut cluster = roll_back_half_of_a_majority(seed, false);
        let mut starting = begin_start(&cluster, &[0, 2]);
        // Wait long enough for an ordinary election.
        cluster.universe.pass(ELECTION_TIMEOUT_MAX * 3 / 2);
        starting.extend(begin_start(&cluster, &[1]));
        finish_start(&mut cluster, starting);
        assert_same_metadata(&cluster);
        assert_eq!(values(&cluster, "late"), ["first"], "seed {seed}");
    }
}

#[test]
fn a_voter_that_detects_its_rollback_waits_for_the_absent_voter_across_restarts() {
    let mut cluster = roll_back_half_of_a_majority(1, true);
    for _ in 0..2 {
        let starting = begin_start(&cluster, &[0, 2]);
        cluster.universe.pass(WHOLE);
        assert!(starting.iter().all(|(_, start)| !start.is_ready()), "they formed a quorum");
        [0, 2].into_iter().for_each(|machine| cluster.kill(machine));
    }
    start(&mut cluster, &[0, 1, 2]);
    assert_eq!(values(&cluster, "late"), ["first"]);
}

#[test]
fn voter_restored_from_a_live_disk_snapshot_waits_for_the_absent_voter_across_restarts() {
    let mut cluster = Cluster::start(0);
    let backup = cluster.universe.machine(0).snapshot_disk();
    create_on(&cluster, "seen", &[2]);
    cluster.crash(2);
    cluster.universe.pass(SETTLED);
    create_on(&cluster, "late", &[1]);
    (0..2).for_each(|machine| cluster.kill(machine));
    cluster.universe.machine(0).restore_disk(&backup);
    for _ in 0..2 {
        let starting = begin_start(&cluster, &[0, 2]);
        cluster.universe.pass(WHOLE);
        assert!(starting.iter().all(|(_, start)| !start.is_ready()), "they formed a quorum");
        [0, 2].into_iter().for_each(|machine| cluster.kill(machine));
    }
    start(&mut cluster, &[0, 1, 2]);
    assert_eq!(values(&cluster, "late"), ["first"]);
}

#[test]
fn broker_restored_from_a_live_snapshot_does_not_lead_while_the_intact_replica_is_down() {
    // Test three cases: the restored broker is the sole voter, is needed for a majority, or is not needed for a
    // majority.
    for (voters, brokers) in [(1, 2), (3, 3), (5, 5)] {
        let mut cluster = Cluster::found(1, voters, brokers);
        (voters..brokers).for_each(|machine| cluster.give_directory(machine));
        cluster.start_all();
        create_on(&cluster, "orders", &[0, 1]);
        let backup = cluster.universe.machine(0).snapshot_disk();
        assert_eq!(cluster.produce("orders", "second"), Some(1));
        create_on(&cluster, "seen", &[1]);
        cluster.kill(0);
        if voters > 1 {
            cluster.kill(1);
        }
        cluster.universe.machine(0).restore_disk(&backup);
        let mut starting = begin_start(&cluster, &[0]);
        cluster.universe.pass(WHOLE);
        let leader = image(&cluster, brokers - 1).topic("orders").expect("it exists").partitions[0].leader;
        assert!(!starting[0].1.is_ready() || leader != Some(NodeId(id(0))), "{voters} voters");
        if voters > 1 {
            starting.extend(begin_start(&cluster, &[1]));
        }
        finish_start(&mut cluster, starting);
        assert_eq!(values(&cluster, "orders"), ["first", "second"], "{voters} voters");
    }
}

#[test]
fn a_voter_that_lags_after_a_power_loss_forms_a_quorum_with_one_other() {
    let mut cluster = Cluster::start(0);
    create_on(&cluster, "early", &[0]);
    cluster.crash(0);
    cluster.universe.pass(SETTLED);
    create_on(&cluster, "late", &[2]);
    (1..3).for_each(|machine| cluster.crash(machine));
    start(&mut cluster, &[0, 2]);
    assert_eq!([values(&cluster, "early"), values(&cluster, "late")], [["first"], ["first"]]);
}

#[test]
fn a_broker_whose_metadata_diverged_keeps_its_records_and_topics() {
    for seed in 0..4 {
        let mut cluster = Cluster::start(seed);
        if controller(&cluster) == 0 {
            cluster.kill(0);
            cluster.universe.pass(SETTLED);
            start(&mut cluster, &[0]);
        }
        // Test both choices of the lagging voter. If it was the active controller, both diverging metadata logs begin
        // with an election for the same term.
        let lagging = if seed == 0 { 3 - controller(&cluster) } else { controller(&cluster) };
        let restored = 3 - lagging;
        create_on(&cluster, "orders", &[restored, 0, lagging]);
        let backup = cluster.universe.machine(restored).snapshot_disk();
        cluster.kill(lagging);
        cluster.universe.pass(SETTLED);
        create_on(&cluster, "late", &[0]);
        assert_eq!(cluster.produce("orders", "second"), Some(1));
        [0, restored].into_iter().for_each(|machine| cluster.kill(machine));
        cluster.universe.machine(restored).restore_disk(&backup);
        start(&mut cluster, &[1, 2]);
        assert_eq!(cluster.produce("orders", "other"), Some(1));

        let starting = begin_start(&cluster, &[0]);
        cluster.universe.pass(SETTLED);
        assert!(!starting[0].1.is_ready(), "seed {seed}: it joined the other history");
        assert_eq!(cluster.produce("orders", "next"), Some(2));
        (0..3).for_each(|machine| cluster.kill(machine));
        cluster.universe.machine(0).edit_file("meta/progress", |bytes| {
            assert_ne!(bytes[4..12], [0; 8], "seed {seed}: the divergence is not recorded");
        });
        start_standalone(&mut cluster, true).expect("it starts");
        assert_eq!(values(&cluster, "orders"), ["first", "second"], "seed {seed}");
        assert_eq!(values(&cluster, "late"), ["first"], "seed {seed}");
    }
}

#[test]
fn a_running_broker_whose_metadata_diverged_does_not_truncate() {
    let mut cluster = Cluster::start(0);
    create_on(&cluster, "orders", &[0, 1, 2]);
    let backups = [1, 2].map(|machine| (machine, cluster.universe.machine(machine).snapshot_disk()));
    create_on(&cluster, "late", &[0]);
    assert_eq!(cluster.produce("orders", "second"), Some(1));
    for (machine, backup) in &backups {
        cluster.kill(*machine);
        cluster.universe.machine(*machine).restore_disk(backup);
        cluster.universe.net().block(0, *machine, true);
        cluster.universe.net().block(*machine, 0, true);
    }
    start(&mut cluster, &[1, 2]);
    cluster.universe.net().heal();
    cluster.universe.pass(WHOLE);
    assert!(image(&cluster, 0).topic("late").is_some());
    assert_eq!(cluster.ends_on(0, "orders").map(|ends| ends.log_end.0), Some(2));
    let is_diverged = |node: &SimNode| node.cores[0].node.is_diverged.load(Ordering::Relaxed);
    assert_eq!(cluster.nodes.iter().flatten().map(is_diverged).collect::<Vec<_>>(), [true, false, false]);
}

#[test]
fn a_rolled_back_sole_voter_adopts_the_metadata_of_its_observer() {
    for stopped in [&[0][..], &[0, 1]] {
        let mut cluster = Cluster::found(12, 1, 2);
        cluster.give_directory(1);
        cluster.start_all();
        let backup = cluster.universe.machine(0).snapshot_disk();
        create_on(&cluster, "late", &[0, 1]);
        let incarnation = image(&cluster, 0).incarnation(NodeId(id(0))).expect("it is registered");
        let reached = image(&cluster, 1).position().index;
        stopped.iter().for_each(|&machine| cluster.kill(machine));
        cluster.universe.machine(0).restore_disk(&backup);
        start(&mut cluster, stopped);
        let starts = &cluster.nodes[0].as_ref().expect("it runs").cores[0].node.starts;
        assert!(starts.log_end(incarnation) < Some(reached), "its replicas are still trusted");
        assert_same_metadata(&cluster);
        assert_eq!(values(&cluster, "late"), ["first"]);
    }
}

#[test]
fn a_whole_cluster_starts_from_backups_taken_one_after_the_other() {
    let mut cluster = Cluster::start(2);
    create_on(&cluster, "orders", &[0, 1, 2]);
    let backups = [0, 1, 2].map(|machine| {
        cluster.kill(machine);
        let backup = cluster.universe.machine(machine).snapshot_disk();
        start(&mut cluster, &[machine]);
        backup
    });
    for (machine, backup) in backups.iter().enumerate() {
        cluster.kill(machine);
        cluster.universe.machine(machine).restore_disk(backup);
    }
    start(&mut cluster, &[0, 1, 2]);
    assert_eq!(values(&cluster, "orders"), ["first"]);
}

/// Corrupts or removes each metadata file in turn, right after the broker got the only replica of a new topic.
fn check_repairs(mut cluster: Cluster, machine: usize) {
    // The order matters: repairing the first fault writes the snapshot file that later faults corrupt or remove.
    let faults = [
        ("flipped-log", "meta/log-", true),
        ("flipped-snapshot", "meta/snapshot", true),
        ("flipped-ballot", "meta/quorum", true),
        ("flipped-starts", "meta/starts", true),
        ("flipped-progress", "meta/progress", true),
        ("no-log", "meta/log-", false),
        ("no-snapshot", "meta/snapshot", false),
        ("no-ballot", "meta/quorum", false),
        ("no-files", "meta/", false),
    ];
    for (topic, prefix, flips) in faults {
        create_on(&cluster, topic, &[machine]);
        cluster.kill(machine);
        let world = cluster.universe.machine(machine);
        let files = world.file_names(|name| name.starts_with(prefix));
        assert!(!files.is_empty(), "{topic}");
        for file in files {
            if flips {
                // In a log file this corrupts the last frame, which then looks like a torn write.
                world.edit_file(&file, |bytes| {
                    *bytes.iter_mut().rfind(|byte| **byte != 0).expect("a byte") ^= 4
                });
            } else {
                world.remove_file(&file);
            }
        }
        start(&mut cluster, &[machine]);
        assert_eq!(values(&cluster, topic), ["first"], "{topic}");
        assert_same_metadata(&cluster);
    }
}

#[test]
fn a_voter_repairs_any_metadata_file_and_keeps_its_only_replicas() {
    check_repairs(Cluster::start(3), 2);
}

#[test]
fn one_of_two_voters_repairs_any_metadata_file() {
    check_repairs(Cluster::found(4, 2, 2), 1);
}

#[test]
fn an_observer_repairs_any_metadata_file() {
    let mut cluster = Cluster::found(5, 1, 2);
    cluster.give_directory(1);
    cluster.start_all();
    check_repairs(cluster, 1);
}

#[test]
fn a_first_broker_repairs_any_metadata_file_without_configured_peers() {
    let mut cluster = Cluster::found(6, 1, 3);
    (1..3).for_each(|machine| cluster.give_directory(machine));
    start(&mut cluster, &[1, 2]);
    check_repairs(cluster, 0);
}

#[test]
fn metadata_repair_does_not_make_a_broker_with_a_new_disk_wait_for_a_lost_voter() {
    // Use seven voters, so that four still form a majority while one has a replaced disk, one has corrupt metadata
    // and one is down.
    let mut cluster = Cluster::found(13, 7, 7);
    (0..7).for_each(|machine| cluster.kill(machine));
    cluster.universe.machine(0).swap_in_empty_disk();
    cluster.give_directory(0);
    cluster.universe.machine(1).remove_file("meta/quorum");
    let mut starting = begin_start(&cluster, &[0, 1]);
    cluster.universe.pass(SETTLED);
    starting.extend(begin_start(&cluster, &[2, 3, 4, 5]));
    cluster.universe.pass(SETTLED);
    finish_start(&mut cluster, starting);
}

#[test]
fn metadata_repair_never_copies_from_a_lagging_voter() {
    let mut cluster = Cluster::start(7);
    cluster.kill(2);
    cluster.universe.pass(SETTLED);
    create_on(&cluster, "late", &[0]);
    (0..2).for_each(|machine| cluster.kill(machine));
    cluster.universe.machine(0).remove_file("meta/quorum");
    let mut starting = begin_start(&cluster, &[0, 2]);
    cluster.universe.pass(WHOLE);
    starting.extend(begin_start(&cluster, &[1]));
    finish_start(&mut cluster, starting);
    assert_eq!(values(&cluster, "late"), ["first"]);
}

#[test]
fn a_standalone_broker_without_its_metadata_log_refuses_to_start_and_names_the_remedy() {
    let mut cluster = Cluster::found(8, 0, 1);
    cluster.give_directory(0);
    start_standalone(&mut cluster, false).expect("it starts");
    create_on(&cluster, "orders", &[0]);
    cluster.kill(0);
    let world = cluster.universe.machine(0).clone();
    let backup = world.snapshot_disk();
    world.remove_file("meta");
    let error = start_standalone(&mut cluster, false).expect_err("it would drop its partitions");
    assert!(error.contains("restore the data directory from a backup"), "{error}");
    cluster.kill(0);
    world.restore_disk(&backup);
    start_standalone(&mut cluster, false).expect("it starts");
    assert_eq!(values(&cluster, "orders"), ["first"]);
}

/// Does what `ringlog cluster recover --yes` does if it reaches no other voter.
pub(crate) fn recover(cluster: &Cluster, machine: usize, lost: &'static [NodeId]) -> QuorumRecovery {
    let own = ReplicaKey {
        node: NodeId(id(machine)),
        directory: cluster.directories[machine].expect("it has one"),
    };
    let disk = cluster.universe.machine(machine).disk(POOL_BYTES);
    cluster.universe.run_until(machine, async move {
        let stored = StoredMetadata::read(&disk).await.expect("intact metadata");
        let ballot = stored.ballot.clone().expect("a ballot");
        let plan = plan_quorum_recovery(&stored.newest, ballot, own, lost).expect("a survivor");
        request_quorum_recovery(&disk, &plan).await.expect("a sound disk");
        plan
    })
}

fn voter_count(cluster: &Cluster, machine: usize) -> usize {
    image(cluster, machine).voters().map_or(0, |set| set.all().len())
}

#[test]
fn sole_surviving_voter_is_read_only_until_quorum_recovery_then_accepts_new_brokers() {
    let mut cluster = Cluster::start(9);
    create_on(&cluster, "elsewhere", &[1, 2]);
    cluster.create_replicated("orders", 1, 3);
    assert_eq!(cluster.produce("orders", "first"), Some(0));
    (0..3).for_each(|machine| cluster.crash(machine));

    let error = start_standalone(&mut cluster, false).expect_err("recovery is never automatic");
    assert!(error.contains("ringlog cluster recover"), "{error}");
    start_standalone(&mut cluster, true).expect("it starts");
    assert_eq!(values(&cluster, "orders"), ["first"]);
    assert_eq!(cluster.produce("orders", "refused"), None);
    cluster.kill(0);

    let plan = recover(&cluster, 0, &[]);
    assert_eq!((plan.in_sync, plan.without_replica), (1, vec!["elsewhere/0".to_owned()]));
    start(&mut cluster, &[0]);
    assert_eq!(values(&cluster, "orders"), ["first"]);
    for machine in 1..3 {
        cluster.universe.machine(machine).swap_in_empty_disk();
        cluster.give_directory(machine);
    }
    start(&mut cluster, &[1, 2]);
    assert_eq!((voter_count(&cluster, 0), cluster.in_sync("orders")), (3, 3));
    cluster.kill(0);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.produce("orders", "second"), Some(1));
}

#[test]
fn returning_old_majority_adopts_the_metadata_of_the_recovered_quorum() {
    for keeps_running in [false, true] {
        let mut cluster = Cluster::start(10);
        create_on(&cluster, "orders", &[0, 1, 2]);
        create_on(&cluster, "grown", &[1]);
        cluster.kill(0);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.produce("orders", "given up"), Some(1));
        create_on(&cluster, "given-up", &[1, 2]);
        cluster.ask(1, async |connection| {
            let topics = vec![create_partitions::Topic { name: "grown", count: 4, assignments: None }];
            let request = create_partitions::Request { topics, timeout_ms: 30_000, ..Default::default() };
            connection.call(3, &request).await.expect("a response");
        });
        assert_eq!(cluster.leaders(1, "grown").0.len(), 4);
        for machine in 1..3 {
            cluster.universe.net().block(0, machine, true);
            cluster.universe.net().block(machine, 0, true);
            if !keeps_running {
                cluster.kill(machine);
            }
        }
        recover(&cluster, 0, &[]);
        start(&mut cluster, &[0]);
        assert_eq!(cluster.produce("orders", "second"), Some(1));

        cluster.universe.net().heal();
        start(&mut cluster, if keeps_running { &[] } else { &[1, 2] });
        cluster.universe.pass(SETTLED);
        assert_same_metadata(&cluster);
        assert_eq!((voter_count(&cluster, 0), cluster.in_sync("orders")), (3, 3));
        cluster.kill(0);
        cluster.universe.pass(SETTLED);
        assert_eq!(values(&cluster, "orders"), ["first", "second"]);
        assert_eq!(values(&cluster, "grown"), ["first"]);
    }
}

#[test]
fn recovery_is_cancelled_if_a_lost_voter_returns_before_the_survivor_starts() {
    for returning in [&[1, 2][..], &[1]] {
        let mut cluster = Cluster::start(12);
        create_on(&cluster, "orders", &[0, 1, 2]);
        cluster.crash(0);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.produce("orders", "second"), Some(1));
        create_on(&cluster, "late", &[1, 2]);
        (1..3).for_each(|machine| cluster.kill(machine));

        // The survivor still believes that it is in sync.
        let plan = recover(&cluster, 0, &[]);
        assert_eq!((plan.in_sync, plan.at_risk), (1, vec!["orders/0".to_owned()]));

        let mut starting = begin_start(&cluster, returning);
        cluster.universe.pass(SETTLED);
        starting.extend(begin_start(&cluster, &[0]));
        finish_start(&mut cluster, starting);
        assert!(image(&cluster, 0).topic("late").is_some(), "{returning:?}");
        assert!(!cluster.universe.machine(0).has_file(|name| name == "meta/recovery"));

        if returning.len() == 1 {
            start(&mut cluster, &[2]);
        }
        assert_eq!(values(&cluster, "orders"), ["first", "second"]);
        assert_eq!(values(&cluster, "late"), ["first"]);
    }
}

#[test]
fn recovery_continues_if_only_an_empty_replacement_runs() {
    let mut cluster = Cluster::start(13);
    create_on(&cluster, "orders", &[0, 1, 2]);
    for machine in 1..3 {
        cluster.crash(machine);
        cluster.universe.machine(machine).swap_in_empty_disk();
        cluster.give_directory(machine);
    }
    let mut starting = begin_start(&cluster, &[1, 2]);
    cluster.universe.pass(WHOLE);
    cluster.kill(0);

    recover(&cluster, 0, &[]);
    starting.extend(begin_start(&cluster, &[0]));
    finish_start(&mut cluster, starting);
    assert_eq!(values(&cluster, "orders"), ["first"]);
}

#[test]
fn two_survivors_of_five_form_one_cluster_even_if_both_were_recovered() {
    for recovered in [&[0][..], &[0, 1]] {
        let mut cluster = Cluster::found(11, 5, 5);
        create_on(&cluster, "on-first", &[2, 3, 0]);
        create_on(&cluster, "on-second", &[3, 4, 1]);
        (0..5).for_each(|machine| cluster.kill(machine));
        for &machine in recovered {
            assert_eq!(recover(&cluster, machine, &[NodeId(3), NodeId(4), NodeId(5)]).in_sync, 2);
        }
        start(&mut cluster, &[0, 1]);
        assert_same_metadata(&cluster);
        assert_eq!([values(&cluster, "on-first"), values(&cluster, "on-second")], [["first"], ["first"]]);
    }
}
