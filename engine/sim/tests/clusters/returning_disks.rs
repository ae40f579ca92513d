//! A broker starts on an empty or outdated data directory. Afterwards, either the correct directory is restored or
//! the operator accepts the data loss.

use base::{CoreId, NodeId, PartitionKey};
use cluster::controller::{
    BrokerRegistration, PARTITIONS_PER_TOPIC_MAX, register_records, withhold_leadership,
};
use metadata::{BrokerSession, MetadataRecord, PartitionState};
use sim_machine::Net;
use uuid::Uuid;
use wire::ErrorCode;

use crate::cluster::{BROKERS, Cluster, SETTLED};
use crate::metadata_faults::{create_on, image, start, values};
use crate::roles::start_isolated;

/// Stops a broker and replaces its disk with an empty mount point. The returned function stops the broker again and
/// remounts the original disk.
fn unmount(cluster: &mut Cluster, machine: usize) -> impl FnOnce(&mut Cluster) + use<> {
    cluster.kill(machine);
    let (disk, directory) = (cluster.universe.machine(machine).snapshot_disk(), cluster.directories[machine]);
    cluster.universe.machine(machine).swap_in_empty_disk();
    cluster.give_directory(machine);
    move |cluster| {
        cluster.kill(machine);
        cluster.universe.machine(machine).restore_disk(&disk);
        cluster.directories[machine] = directory;
    }
}

#[test]
fn a_partitions_only_replica_stays_offline_until_its_disk_is_mounted() {
    let mut cluster = Cluster::start(1);
    create_on(&cluster, "orders", &[2]);
    let mount = unmount(&mut cluster, 2);
    for _ in 0..2 {
        start(&mut cluster, &[2]);
        assert_eq!(cluster.produce("orders", "refused"), None);
        cluster.kill(2);
    }
    mount(&mut cluster);
    start(&mut cluster, &[2]);
    assert_eq!(cluster.produce("orders", "second"), Some(1));
    assert_eq!(values(&cluster, "orders"), ["first", "second"]);
}

#[test]
fn an_unclean_election_permanently_assigns_the_partition_to_the_new_disk() {
    let mut cluster = Cluster::start(2);
    create_on(&cluster, "orders", &[2]);
    let mount = unmount(&mut cluster, 2);
    start(&mut cluster, &[2]);
    assert_eq!(cluster.elect(2), ErrorCode::None);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.produce("orders", "new"), Some(0));
    mount(&mut cluster);
    start(&mut cluster, &[2]);
    assert_eq!(cluster.leader("orders"), None);
}

#[test]
fn replicas_regain_their_eligibility_after_all_brokers_ran_without_their_disks() {
    let mut cluster = Cluster::found(3, 0, BROKERS + 1);
    start_isolated(&mut cluster);
    create_on(&cluster, "orders", &[0, 1, 2]);
    let mounts = [0, 1, 2].map(|machine| unmount(&mut cluster, machine));
    start_isolated(&mut cluster);
    assert_eq!(cluster.leader("orders"), None);
    mounts.into_iter().for_each(|mount| mount(&mut cluster));
    start_isolated(&mut cluster);
    assert_eq!(values(&cluster, "orders"), ["first"]);
    assert_eq!(cluster.in_sync("orders"), 3);
}

#[test]
fn a_sole_replica_leads_with_its_current_disk_but_not_with_an_older_copy() {
    for (voters, brokers, restarts) in [(3, 3, false), (3, 3, true), (1, 2, false)] {
        let mut cluster = Cluster::found(4, voters, brokers);
        (voters..brokers).for_each(|machine| cluster.give_directory(machine));
        cluster.start_all();
        create_on(&cluster, "orders", &[0]);
        let world = cluster.universe.machine(0).clone();
        let older = world.snapshot_disk();
        if restarts {
            cluster.kill(0);
            start(&mut cluster, &[0]);
        }
        assert_eq!(cluster.produce("orders", "second"), Some(1));
        create_on(&cluster, "later", &[0]);
        let current = world.snapshot_disk();
        for (disk, offset) in [(&older, None), (&older, None), (&current, Some(2))] {
            cluster.kill(0);
            world.restore_disk(disk);
            start(&mut cluster, &[0]);
            assert_eq!(cluster.produce("orders", "third"), offset, "{voters} voters, restarts: {restarts}");
        }
        assert_eq!(values(&cluster, "orders"), ["first", "second", "third"]);
        assert_eq!(values(&cluster, "later"), ["first"]);
    }
}

#[test]
fn broker_registration_completes_if_its_partition_changes_exceed_one_metadata_batch() {
    let (cluster, node) = (Cluster::start(5), NodeId(1));
    create_on(&cluster, "orders", &[0]);
    let mut image = image(&cluster, 0);
    let topic = image.topic("orders").expect("the topic exists").id;
    for index in 1..PARTITIONS_PER_TOPIC_MAX as i32 {
        let (key, state) = (PartitionKey { topic, index }, PartitionState::new(vec![node], CoreId(0)));
        image.apply(&MetadataRecord::PartitionCreated { key, state }).expect("a valid record");
    }
    let registration = BrokerRegistration {
        cluster: Uuid::nil(),
        node,
        broker: image.broker(node).expect("a registered broker").clone(),
        session: BrokerSession {
            incarnation: Uuid::from_u128(1),
            ..*image.session(node).expect("a session")
        },
        address: Net::address(0),
        unclean: false,
    };
    for (lack_files, leads) in [(false, PARTITIONS_PER_TOPIC_MAX), (true, 0)] {
        let mut image = image.clone();
        // Four metadata batches must be enough: two to fence the broker's previous incarnation, and two to register
        // the new one.
        for _ in 0..4 {
            let mut records = register_records(&image, &registration, |_| false, |_| true);
            withhold_leadership(&mut records, &registration, |_| lack_files);
            records.iter().for_each(|record| image.apply(record).expect("a valid record"));
        }
        assert_eq!((image.session(node), image.led_by(node)), (Some(&registration.session), leads));
    }
}
