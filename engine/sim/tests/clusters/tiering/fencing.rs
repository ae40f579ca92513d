//! An old leader, a restored backup or another cluster on the same bucket never destroys live objects. The simulated
//! bucket itself fails a test in which an object is overwritten.

use std::mem::swap;

use sim::SimNode;
use sim::bucket::{BUCKET_SETTINGS, SimBucket};
use sim::node::setup;
use wire::ErrorCode;

use super::fixture::*;
use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE};

fn is_deletion_blocked(cluster: &Cluster) -> bool {
    status(cluster, 0).iter().any(|core| core.is_deletion_blocked)
}

/// Starts broker 1 of a cluster of its own on `machine`.
fn start_standalone(cluster: &Cluster, machine: usize, bucket: &SimBucket) -> Option<SimNode> {
    let (world, bucket) = (cluster.universe.machine(machine).clone(), bucket.clone());
    let mut setup = setup(2, &[&BUCKET_SETTINGS[..], &[("node.id", "1")]].concat());
    setup.unclean = true;
    let starting = async move { SimNode::launch(&world, setup, None, Some(&bucket)).await };
    Some(cluster.universe.run_until(machine, starting).expect("the broker starts"))
}

/// Returns two machines and a bucket. The first machine runs a standalone broker with the returned tiered records.
/// Clients reach the broker in `nodes[0]`, so a test swaps another broker in to send requests to it.
fn standalone_with_records() -> (Cluster, SimBucket, Vec<Record>) {
    let mut cluster = Cluster::unstarted(1, 0, vec![2; 2], 1, &[]);
    let bucket = SimBucket::new(1, cluster.universe.machine(0));
    cluster.nodes[0] = start_standalone(&cluster, 0, &bucket);
    create_tiered(&cluster, TOPIC, &[0], &[]);
    let records = produce_tiered(&cluster, TOPIC, 40);
    (cluster, bucket, records)
}

#[test]
fn an_isolated_leader_cannot_commit_its_upload_or_delete_its_segments() {
    const OLD: usize = 1;
    let (mut cluster, bucket) = start(1, (BROKERS, BROKERS), &[]);
    create_tiered(&cluster, TOPIC, &[OLD, 2, 0], &[]);
    let mut records = produce_tiered(&cluster, TOPIC, 20);
    // Slow requests leave time to isolate the leader between its PUT and its commit.
    bucket.faults(|faults| faults.latency_us = 400_000..400_001);
    let puts = |cluster: &Cluster| total(cluster, OLD, |core| core.bucket.put_requests);
    let before = puts(&cluster);
    records.extend(produce(&cluster, TOPIC, 20));
    wait_for(&cluster, "the leader's PUT", || puts(&cluster) > before);
    for other in [0, 2] {
        cluster.universe.net().block(OLD, other, true);
        cluster.universe.net().block(other, OLD, true);
    }
    bucket.heal();
    let mut isolated = cluster.nodes[OLD].take();
    let at_old_end = || bucket.segments().iter().filter(|name| offsets_of(name).start == 20).count();
    wait_for(&cluster, "both leaders to upload the same offsets", || at_old_end() > 1);
    cluster.universe.pass(WHOLE);
    records.extend(produce_tiered(&cluster, TOPIC, 20));
    let log = remote_log(&cluster, TOPIC);

    swap(&mut cluster.nodes[OLD], &mut isolated);
    assert_eq!(local_start(&cluster, OLD, TOPIC), 20);
    cluster.universe.net().heal();
    cluster.universe.pass(WHOLE + QUIET);
    assert_eq!(remote_log(&cluster, TOPIC), log);
    let offsets: usize = bucket.segments().iter().map(|name| offsets_of(name).count()).sum();
    assert_eq!(offsets, records.len(), "exactly the old leader's orphans must be deleted");
    restart_all(&mut cluster);
    assert_eq!(read_all(&cluster, TOPIC), records);
}

#[test]
fn a_restored_backup_deletes_nothing_until_the_operator_removes_the_unknown_claims() {
    let (mut cluster, bucket) = start_with_topic(BROKERS, &[]);
    let early = produce_tiered(&cluster, TOPIC, 40);
    (0..BROKERS).for_each(|machine| cluster.kill(machine));
    let backups = [0, 1, 2].map(|machine| cluster.universe.machine(machine).snapshot_disk());
    restart_all(&mut cluster);
    produce_tiered(&cluster, TOPIC, 40);
    assert!(!is_deletion_blocked(&cluster));

    for (machine, backup) in backups.iter().enumerate() {
        cluster.kill(machine);
        cluster.universe.machine(machine).restore_disk(backup);
    }
    restart_all(&mut cluster);
    // These records get the offsets of objects that the restored metadata does not know.
    let replacing = produce_tiered(&cluster, TOPIC, 50);
    assert_eq!(read_all(&cluster, TOPIC), [early, replacing.clone()].concat());
    assert_eq!(delete_records(&cluster, TOPIC, 85), (ErrorCode::None, 85));
    cluster.universe.pass(QUIET);
    assert!(is_deletion_blocked(&cluster));
    assert_eq!(bucket.counters().segments_deleted, 0);

    for claim in bucket.names().iter().filter(|name| name.contains("/claims/")) {
        bucket.remove(claim);
    }
    wait_for(&cluster, "the deletion of the released objects", || {
        bucket.segments().iter().all(|name| offsets_of(name).end > 85)
    });
    assert!(!is_deletion_blocked(&cluster));
    assert_eq!(read_all(&cluster, TOPIC), replacing[45..]);
}

#[test]
fn a_running_copy_of_the_cluster_cannot_delete_the_objects_that_both_use() {
    let (mut cluster, bucket, shared) = standalone_with_records();
    cluster.universe.pass(SETTLED);
    cluster.universe.machine(1).restore_disk(&cluster.universe.machine(0).snapshot_disk());
    let mut other = start_standalone(&cluster, 1, &bucket);

    swap(&mut cluster.nodes[0], &mut other);
    let of_copy = produce_tiered(&cluster, TOPIC, 20);
    assert_eq!(read_all(&cluster, TOPIC), [shared.clone(), of_copy].concat());
    cluster.delete(0, TOPIC);
    cluster.universe.pass(QUIET);
    assert!(is_deletion_blocked(&cluster));

    swap(&mut cluster.nodes[0], &mut other);
    let of_original = produce_tiered(&cluster, TOPIC, 30);
    // The copy must stay blocked after the original has stopped writing claims.
    cluster.kill(0);
    cluster.universe.pass(QUIET);
    cluster.nodes[0] = start_standalone(&cluster, 0, &bucket);
    assert_eq!(bucket.counters().segments_deleted, 0);
    assert_eq!(read_all(&cluster, TOPIC), [shared, of_original].concat());
}

#[test]
fn unrelated_clusters_share_a_bucket_without_affecting_each_other() {
    let (mut cluster, bucket, records) = standalone_with_records();
    let objects = bucket.segments();
    let mut other = start_standalone(&cluster, 1, &bucket);

    swap(&mut cluster.nodes[0], &mut other);
    create_tiered(&cluster, TOPIC, &[0], &[]);
    let of_other = produce_tiered(&cluster, TOPIC, 20);
    assert_eq!(read_all(&cluster, TOPIC), of_other);
    cluster.delete(0, TOPIC);
    wait_for(&cluster, "the deletion of the second cluster's objects", || bucket.segments() == objects);

    swap(&mut cluster.nodes[0], &mut other);
    assert!(!is_deletion_blocked(&cluster));
    assert_eq!(read_all(&cluster, TOPIC), records);
}
