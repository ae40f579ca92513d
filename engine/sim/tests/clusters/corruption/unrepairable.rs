//! Corruption that no replica can repair never becomes a wrong offset. Coordinators wait for a salvage, and lookups by
//! timestamp fail.

use std::time::Duration;

use base::NodeId;
use engine::node::OFFSETS_TOPIC;
use metadata::{METADATA_DIRECTORY, StoredMetadata};
use sim::node::POOL_BYTES;
use storage::shard::{SalvageReplica, salvage_directory};
use wire::list_offsets::MAX_TIMESTAMP;

use super::fixture::{
    STEP, TOPIC, cluster, commit_offset, committed_offset, eventually, flip_bit, init_producer, replica,
    stop, try_committed_offset, write,
};
use super::{cluster_with_commits, offset_for_time, restart_with_flipped_bit};
use crate::cluster::{BROKERS, Cluster, SETTLED, id};

/// Long enough for a leader to ask every replica for a corrupt range.
const REPAIR_ATTEMPTS: Duration = Duration::from_secs(40);

/// Salvages a stopped broker, and returns whether that gave up any records.
fn salvage(cluster: &Cluster, machine: usize) -> bool {
    let world = cluster.universe.machine(machine).clone();
    cluster.universe.run_until(machine, async move {
        let disk = world.disk(POOL_BYTES);
        let image = StoredMetadata::read(&disk).await.expect("intact metadata").newest;
        let hosted = SalvageReplica::in_directory(&image, NodeId(id(machine)), METADATA_DIRECTORY, &[]);

        let salvaged = salvage_directory(&disk, &hosted, world.now()).await.expect("a working disk");
        salvaged.into_iter().flatten().any(|partition| !partition.lost.is_empty())
    })
}

fn corrupt_all_replicas(cluster: &mut Cluster, text: &str) {
    for machine in 0..BROKERS {
        stop(cluster, machine);
        flip_bit(cluster, machine, text);
    }
    cluster.start_all();
    cluster.universe.pass(REPAIR_ATTEMPTS);
}

/// Follows the advice in the log of an internal topic's leader, and waits until every replica is intact.
fn salvage_leader(cluster: &mut Cluster, topic: &'static str, pause: Duration) {
    let leader = cluster.leader(topic).unwrap();
    stop(cluster, leader);
    cluster.universe.pass(pause);
    assert!(salvage(cluster, leader));
    cluster.start_all();

    let is_intact = |machine| {
        let (core, key) = replica(cluster, machine, topic);
        core.shard.scrubber().corrupt_ranges(key).is_empty()
    };
    eventually(cluster, "intact replicas", || {
        ((0..BROKERS).all(is_intact) && cluster.in_sync(topic) == BROKERS).then_some(())
    });
}

#[test]
fn a_group_whose_commit_no_replica_has_waits_until_one_broker_is_salvaged() {
    for pause in [Duration::ZERO, REPAIR_ATTEMPTS] {
        let mut cluster = cluster_with_commits();
        corrupt_all_replicas(&mut cluster, "billing");
        assert_eq!(try_committed_offset(&cluster, "billing"), None);

        salvage_leader(&mut cluster, OFFSETS_TOPIC, pause);
        assert_eq!(committed_offset(&cluster, "billing"), 100);

        commit_offset(&cluster, "billing", 901);
        for machine in 0..BROKERS {
            stop(&mut cluster, machine);
            assert_eq!(committed_offset(&cluster, "billing"), 901);
            cluster.start_all();
            cluster.universe.pass(SETTLED);
        }
    }
}

#[test]
fn a_transaction_coordinator_loads_after_a_salvage() {
    let mut cluster = cluster(3, "delete");
    init_producer(&cluster, "payments");
    let others = "x".repeat(200);
    let (producer_id, epoch) = (0..30).map(|_| init_producer(&cluster, &others)).last().unwrap();
    corrupt_all_replicas(&mut cluster, "payments");

    salvage_leader(&mut cluster, "__transaction_state", Duration::ZERO);
    assert_eq!(init_producer(&cluster, &others), (producer_id, epoch + 1));
}

#[test]
fn salvage_keeps_a_commit_that_a_stopped_replica_may_have() {
    let mut cluster = cluster_with_commits();
    for machine in 0..BROKERS {
        stop(&mut cluster, machine);
    }
    (1..BROKERS).for_each(|machine| flip_bit(&cluster, machine, "billing"));
    cluster.start_some((1..BROKERS).collect());
    cluster.universe.pass(REPAIR_ATTEMPTS);
    assert_eq!(try_committed_offset(&cluster, "billing"), None);

    let leader = cluster.leader(OFFSETS_TOPIC).unwrap();
    stop(&mut cluster, leader);
    assert!(!salvage(&cluster, leader));

    cluster.start_all();
    assert_eq!(committed_offset(&cluster, "billing"), 900);
}

#[test]
fn a_timestamp_lookup_fails_only_if_a_lost_record_may_match() {
    let mut cluster = cluster(1, "delete");
    let mut times = Vec::new();
    for key in ["first", "corrupt", "third", "fourth", "fifth", "last"] {
        cluster.universe.pass(STEP / 10);
        times.push(cluster.universe.machine(0).now().wall.0);
        write(&cluster, key, None);
    }
    let victim = cluster.leader(TOPIC).unwrap();
    restart_with_flipped_bit(&mut cluster, victim, "corrupt");
    cluster.universe.pass(SETTLED);

    assert_eq!(offset_for_time(&cluster, victim, times[1]), None);
    assert_eq!(offset_for_time(&cluster, victim, times[0]), Some(0));
    assert_eq!(offset_for_time(&cluster, victim, times[4]), Some(4));
    assert_eq!(offset_for_time(&cluster, victim, MAX_TIMESTAMP), Some(5));
}
