//! Retention and deletion make progress during faults, but never at the expense of another copy of the cluster.

use std::time::Duration;

use wire::ErrorCode;
use wire::list_offsets::EARLIEST;

use super::fixture::*;
use crate::cluster::{BROKERS, Cluster, WHOLE};

#[test]
fn restarts_outages_and_clock_jumps_neither_restart_nor_shorten_the_deletion_delay() {
    const DELAY: Duration = Duration::from_secs(20);
    let faults: [fn(&mut Cluster); 3] = [
        |cluster| {
            cluster.kill(0);
            cluster.start_all();
        },
        |cluster| {
            cluster.bucket().faults(|faults| faults.is_down = true);
            cluster.universe.pass(DELAY);
            cluster.bucket().heal();
        },
        |cluster| cluster.universe.machine(0).jump(1_800_000),
    ];
    for fault in faults {
        let (mut cluster, bucket) = start(1, (1, 1), &[("tiering.delete_delay_ms", "20000")]);
        create_tiered(&cluster, TOPIC, &[0], &[]);
        produce_tiered(&cluster, TOPIC, 1);
        cluster.delete(0, TOPIC);
        for period in 1..=6 {
            cluster.universe.pass(Duration::from_millis(9_900));
            assert!(period > 2 || !bucket.segments().is_empty(), "deleted in period {period}");
            fault(&mut cluster);
        }
        assert_eq!(bucket.segments(), [""; 0]);
    }
}

#[test]
fn size_retention_bounds_the_disks_while_uploads_are_stalled() {
    for brokers in [1, BROKERS] {
        let (cluster, bucket) =
            start_with_topic(brokers, &[("segment.bytes", "1048576"), ("retention.bytes", "1000000")]);
        produce_tiered(&cluster, TOPIC, 1);
        bucket.faults(|faults| faults.is_down = true);
        let records = [roll(&cluster, TOPIC), roll(&cluster, TOPIC)].concat();
        wait_for(&cluster, "total retention", || {
            (0..brokers).all(|machine| local_start(&cluster, machine, TOPIC) == 3)
        });
        assert_eq!(read_all(&cluster, TOPIC), records[2..]);

        bucket.heal();
        wait_until_tiered(&cluster, TOPIC);
        assert_eq!(read_all(&cluster, TOPIC), records[2..]);
    }
}

#[test]
fn time_retention_passes_a_log_whose_indexes_are_lost() {
    for later_records in [0, 1] {
        let (mut cluster, bucket) = start_with_topic(1, &[]);
        produce_tiered(&cluster, TOPIC, 60);
        bucket.segments().iter().for_each(|name| drop(bucket.remove(name)));
        restart_all(&mut cluster);
        assert_eq!(set_configs(&cluster, TOPIC, &[("retention.ms", "50000")]), ErrorCode::None);
        // The lost objects count as uploaded when their loss is found, so they expire with this upload.
        produce_tiered(&cluster, TOPIC, later_records);
        let expired_end = log_end(&cluster, TOPIC);
        cluster.universe.pass(QUIET);
        let later = produce_tiered(&cluster, TOPIC, later_records);
        assert_eq!(offset_of(&cluster, TOPIC, EARLIEST), 0);
        wait_for(&cluster, "the lost records to expire", || {
            offset_of(&cluster, TOPIC, EARLIEST) == expired_end
        });
        assert_eq!(read_all(&cluster, TOPIC), later);
    }
}

#[test]
fn objects_that_were_committed_after_a_backup_are_not_orphans_of_the_restored_cluster() {
    let (mut cluster, bucket) = start_with_topic(BROKERS, &[("local.retention.ms", "-1")]);
    let records = produce(&cluster, TOPIC, 20);
    cluster.universe.pass(DELETE_DELAY);
    // The backup names the same leader process and epoch as the later uploads.
    let backups = [0, 1, 2].map(|machine| cluster.universe.machine(machine).snapshot_disk());
    let upload = |cluster: &Cluster| {
        assert_eq!(set_configs(cluster, TOPIC, &[("local.retention.ms", "1000")]), ErrorCode::None);
        wait_until_tiered(cluster, TOPIC);
    };
    upload(&cluster);

    for (machine, backup) in backups.iter().enumerate() {
        cluster.kill(machine);
        cluster.universe.machine(machine).restore_disk(backup);
    }
    for claim in bucket.names().iter().filter(|name| name.contains("/claims/")) {
        bucket.remove(claim);
    }
    restart_all(&mut cluster);
    // A failover makes the janitor look for orphans at these offsets.
    cluster.kill(leader(&cluster, TOPIC));
    wait_for(&cluster, "the new leader's report", || !image(&cluster).remote().abandoned().is_empty());
    upload(&cluster);
    cluster.universe.pass(WHOLE + QUIET);
    assert!(image(&cluster).remote().abandoned().is_empty());
    assert_eq!((bucket.counters().segments_deleted, read_all(&cluster, TOPIC)), (0, records));
}

#[test]
fn orphans_that_a_leader_did_not_report_are_deleted_after_its_epoch() {
    for replicas in [&[0, 1, 2][..], &[0]] {
        let (mut cluster, bucket) = start(1, (BROKERS, BROKERS), &[]);
        create_tiered(&cluster, TOPIC, replicas, &[]);
        let records = produce_tiered(&cluster, TOPIC, 20);
        let committed = bucket.segments();
        // A very late PUT leaves an object with the same uploader and offsets, but another random number.
        let (prefix, _) = committed[0].rsplit_once('-').expect("the name has an ID");
        let bytes = bucket.object(&committed[0]).expect("the object exists");
        bucket.insert(&format!("{prefix}-000000000000.seg"), bytes);
        match replicas.len() {
            1 => assert_eq!(cluster.reassign(0, TOPIC, Some(&[1])), ErrorCode::None),
            _ => cluster.kill(0),
        }
        wait_for(&cluster, "the deletion of the orphan", || bucket.segments() == committed);
        assert_eq!(read_all(&cluster, TOPIC), records);
    }
}
