//! Old metadata is migrated once a majority of the voters is upgraded, and newer metadata is refused.

use std::time::Duration;

use ::cluster::controller::metadata_version;
use ::cluster::peer::ProtocolVersions;
use base::NodeId;
use metadata::bytes::Malformed;
use metadata::{METADATA_VERSION, METADATA_VERSION_CURRENT, MetadataRecord};
use sim_machine::faults::{CrashPoint, StepSide};
use wire::ErrorCode;

use crate::cluster::{Cluster, SETTLED, WHOLE, id};
use crate::late_replicas::{start_cleanly, stop_cleanly};
use crate::metadata_faults::{create_on, recover, start_standalone, values};
use crate::set_aside::set_aside;

/// The protocol versions of the last release before 0.3.0.
const TOO_OLD: ProtocolVersions = ProtocolVersions { first: 1, last: 12 };

fn version_on(cluster: &Cluster, machine: usize) -> u16 {
    metadata_version(cluster.nodes[machine].as_ref().expect("it runs").cores[0].catalog().image())
}

/// The next change of the metadata migrates it again.
fn lower_version(cluster: &Cluster) {
    let core = cluster.nodes[0].as_ref().expect("it runs").cores[0].clone();
    let lower =
        |_: &_| (vec![MetadataRecord::FeatureSet { name: METADATA_VERSION.to_owned(), level: 2 }], ());
    let lowered = cluster.universe.run_until(0, async move { core.metadata.change_metadata(lower).await });
    lowered.expect("the record is committed");
    cluster.universe.pass(Duration::from_secs(1));
}

/// Returns a crashed cluster at metadata version 2, whose topic `orders` has one record.
fn old_cluster(seed: u64, voters: usize, machines: usize) -> Cluster {
    let mut cluster = Cluster::found(seed, voters, machines);
    (voters..machines).for_each(|machine| cluster.give_directory(machine));
    cluster.start_all();
    if machines == 1 {
        assert_eq!(cluster.create(0, "orders", 1), ErrorCode::None);
    } else {
        cluster.create_replicated("orders", 1, machines as i16);
    }
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.produce("orders", "old"), Some(0));

    lower_version(&cluster);
    for machine in 0..machines {
        assert_eq!(version_on(&cluster, machine), 2);
        cluster.crash(machine);
    }
    cluster
}

#[track_caller]
fn assert_migrated(cluster: &Cluster, machines: &[usize], case: &str) {
    cluster.universe.pass(WHOLE);
    for &machine in machines {
        assert_eq!(version_on(cluster, machine), METADATA_VERSION_CURRENT, "{case}");
    }

    assert_eq!(cluster.produce("orders", "new"), Some(1), "{case}");
    assert_eq!(cluster.consume("orders"), [(0, "old".to_owned()), (1, "new".to_owned())], "{case}");
}

/// Starts a broker, asserts that it waits without changing a file, and kills it.
#[track_caller]
fn assert_waits_unchanged(cluster: &mut Cluster, machine: usize) {
    let world = cluster.universe.machine(machine).clone();
    let stored = world.files(|_| true);

    let starting = cluster.starts_as(machine, id(machine));
    cluster.universe.pass(WHOLE);
    assert!(!starting.is_ready());
    assert!(world.files(|_| true) == stored, "machine {machine} has changed its files");
    cluster.kill(machine);
}

/// Starts `machines` of an old cluster, with a crash of `victim` at each step that changes its disk.
fn crash_at_each_step(brokers: usize, machines: &[usize], victim: usize) {
    for step in 1.. {
        let mut cluster = old_cluster(1, brokers, brokers);
        let world = cluster.universe.machine(victim).clone();
        world.set_crash_point(Some(CrashPoint { step: world.persist_steps() + step, side: StepSide::After }));

        let starting: Vec<_> =
            machines.iter().map(|&machine| cluster.starts_as(machine, id(machine))).collect();
        while !world.is_at_crash_point() && !starting.iter().all(|start| start.is_ready()) {
            cluster.universe.pass(Duration::from_millis(10));
        }
        if !world.is_at_crash_point() {
            return assert!(step > 10, "the startup has only {step} steps");
        }

        world.set_crash_point(None);
        drop(starting);
        machines.iter().for_each(|&machine| cluster.crash(machine));
        cluster.start_some(machines.to_vec());
        assert_migrated(&cluster, machines, &format!("machine {victim}, step {step}"));
    }
}

#[test]
fn new_brokers_and_clusters_start_at_the_current_version() {
    for brokers in [1, 3] {
        assert_eq!(version_on(&Cluster::found(1, brokers, brokers), 0), METADATA_VERSION_CURRENT);
    }
}

#[test]
fn a_single_broker_migrates_despite_a_crash_at_any_step() {
    crash_at_each_step(1, &[0], 0);
}

#[test]
fn a_majority_migrates_despite_a_crash_at_any_step() {
    for victim in [0, 1] {
        crash_at_each_step(3, &[0, 1], victim);
    }
}

#[test]
fn a_cluster_migrates_without_one_broker_which_can_return_later() {
    for absent in 0..3 {
        let mut cluster = old_cluster(absent as u64, 3, 3);
        let others: Vec<usize> = (0..3).filter(|machine| *machine != absent).collect();
        cluster.start_some(others.clone());
        assert_migrated(&cluster, &others, "without one broker");

        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert_eq!(version_on(&cluster, absent), METADATA_VERSION_CURRENT);
        assert_eq!(cluster.in_sync("orders"), 3);
    }
}

#[test]
fn old_directories_are_unchanged_without_a_majority_of_the_voters() {
    let mut cluster = old_cluster(1, 3, 4);
    assert_waits_unchanged(&mut cluster, 3);

    // The observer does not count.
    let _observer = cluster.starts_as(3, id(3));
    assert_waits_unchanged(&mut cluster, 0);
    cluster.kill(3);

    cluster.start_all();
    assert_migrated(&cluster, &[0, 1, 2, 3], "with an observer");
}

#[test]
fn a_sole_voter_migrates_for_its_observers() {
    let mut cluster = old_cluster(1, 1, 2);
    cluster.start_all();
    assert_migrated(&cluster, &[0, 1], "with a sole voter");
}

#[test]
fn voters_that_are_too_old_do_not_count_as_upgraded() {
    let mut cluster = old_cluster(1, 3, 3);
    cluster.protocols[1..].fill(TOO_OLD);
    cluster.start_some(vec![1, 2]);
    assert_waits_unchanged(&mut cluster, 0);
}

#[test]
fn quorum_recovery_does_not_override_voters_that_are_too_old() {
    let mut cluster = old_cluster(1, 3, 3);
    cluster.protocols[1..].fill(TOO_OLD);
    cluster.start_some(vec![1, 2]);
    cluster.kill(1);
    recover(&cluster, 0, &[NodeId(2)]);

    let starting = cluster.starts_as(0, id(0));
    cluster.universe.pass(WHOLE);
    assert!(!starting.is_ready(), "it runs as a second cluster");
    assert!(!cluster.universe.machine(0).has_file(|name| name == "meta/recovery"));
}

#[test]
fn a_standalone_broker_migrates_when_it_gets_an_inter_broker_listener() {
    let mut cluster = Cluster::unstarted(1, 1, vec![2], 1, &[]);
    start_standalone(&mut cluster, false).expect("it starts");
    lower_version(&cluster);
    cluster.crash(0);

    let starting = cluster.starts_as(0, id(0));
    cluster.universe.pass(WHOLE);
    assert!(starting.is_ready());
}

#[test]
fn a_restored_sole_voter_adopts_the_metadata_of_a_waiting_observer() {
    let mut cluster = Cluster::found(12, 1, 2);
    cluster.give_directory(1);
    cluster.start_all();
    let backup = cluster.universe.machine(0).snapshot_disk();
    create_on(&cluster, "late", &[0, 1]);
    lower_version(&cluster);

    (0..2).for_each(|machine| cluster.kill(machine));
    cluster.universe.machine(0).restore_disk(&backup);
    cluster.start_some(vec![1, 0]);
    cluster.universe.pass(WHOLE);
    assert_eq!(values(&cluster, "late"), ["first"]);
}

/// Version 2 does not record whether the election that replaced this broker was doubtful.
#[test]
fn a_broker_that_returns_with_old_metadata_sets_its_tail_aside() {
    let mut cluster = Cluster::start(1);
    create_on(&cluster, "orders", &[0, 1]);
    lower_version(&cluster);
    cluster.universe.net().block(0, 1, true);
    assert_eq!(cluster.send_at(0, "orders", 0, "tail", (1, 1_000)), Some((ErrorCode::None, 1)));

    [0, 2].into_iter().for_each(|machine| cluster.crash(machine));
    stop_cleanly(&mut cluster, 1);
    cluster.universe.net().heal();
    let _voter = cluster.starts_as(2, id(2));
    start_cleanly(&mut cluster, 1);
    cluster.universe.pass(WHOLE);

    cluster.start_some(vec![0]);
    cluster.universe.pass(WHOLE);
    assert_eq!(set_aside(&cluster, 0), ["tail"]);
}

#[test]
fn a_broker_that_is_too_old_cannot_join() {
    let mut cluster = Cluster::start(1);
    cluster.kill(2);
    cluster.protocols[2] = TOO_OLD;

    let starting = cluster.starts_as(2, id(2));
    cluster.universe.pass(WHOLE);
    assert!(!starting.is_ready());
    assert_eq!(cluster.leaders(0, "none").1, [1, 2]);
}

#[test]
fn a_release_cannot_decode_a_version_that_it_lacks() {
    let encode = |level: u16| {
        let mut bytes = Vec::new();
        MetadataRecord::FeatureSet { name: METADATA_VERSION.to_owned(), level }.encode(&mut bytes);
        bytes
    };
    // The releases up to metadata version 10 read only version 1 of this record.
    assert_eq!([10, 11].map(|level| encode(level)[1]), [1, 2]);
    let latest = METADATA_VERSION_CURRENT;
    assert!(MetadataRecord::decode(&encode(latest)).is_ok());
    assert_eq!(MetadataRecord::decode(&encode(latest + 1)), Err(Malformed::NewerMetadataVersion(latest + 1)));
}
