//! State that is rebuilt from a log is complete once the log can be read or replaced.

use std::time::Duration;

use base::io::FileName;
use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId};
use wire::ErrorCode;

use super::fixture::{TOPIC, await_isr, elect_preferred, eventually, stop, write};
use crate::cluster::{BROKERS, Cluster, SETTLED};
use crate::share_client::coordinator;
use crate::tiering::fixture::delete_records;
use crate::txn_client::{create, replica, send};

fn idempotent(cluster: &Cluster, sequence: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(9), ProducerEpoch(0), sequence);
    builder.push(cluster.universe.machine(0).now().wall.0, None, Some(&[7; 5_000]), &[]);
    builder.finish()
}

/// Makes machine 0 truncate its log to offset 6 and lead again. The producer's only remaining batch is at offset 0, and
/// is unreadable on the first `corrupt_machines` machines.
fn truncate_unreadable_log(log_start: i64, corrupt_machines: usize) -> Cluster {
    let settings = [("log.scrub.io.max.bytes.per.second", "0")];
    let mut cluster = Cluster::bootstrap_with_settings(1, (BROKERS, BROKERS), &settings);
    create(&cluster, TOPIC, &[0, 1, 2], &[]);
    assert_eq!(send(&cluster, TOPIC, 9, vec![idempotent(&cluster, 0)]), [ErrorCode::None]);
    (1..6).for_each(|offset| assert_eq!(write(&cluster, "plain", None), offset));
    assert_eq!(delete_records(&cluster, TOPIC, log_start), (ErrorCode::None, log_start));

    (1..BROKERS).for_each(|machine| cluster.kill(machine));
    let (shard, key) = replica(&cluster, 0, TOPIC);
    let unreplicated: Vec<_> = (1..9).map(|sequence| idempotent(&cluster, sequence)).collect();
    let now = cluster.universe.machine(0).now();
    cluster.universe.run_until(0, async move {
        for batch in unreplicated {
            let appended = shard.append(now, key, &batch).expect("machine 0 leads");
            shard.until_durable(appended.ticket).await.expect("the disk works");
        }
    });
    stop(&mut cluster, 0);
    cluster.start_some(vec![1, 2]);
    assert_eq!(write(&cluster, "plain", None), 6);

    (1..corrupt_machines).for_each(|machine| stop(&mut cluster, machine));
    for machine in 0..corrupt_machines {
        let segment = FileName::partition_dir(key).join("00000000000000000000.log");
        cluster
            .universe
            .machine(machine)
            .faults(|faults| drop(faults.bad_blocks.insert(segment, [0].into())));
    }
    cluster.start_all();
    await_isr(&cluster, BROKERS);
    elect_preferred(&cluster, TOPIC, 0);
    cluster.universe.pass(SETTLED);
    cluster
}

#[test]
fn retry_is_detected_after_the_truncation_of_an_unreadable_log() {
    let cluster = truncate_unreadable_log(0, 1);
    assert_eq!(send(&cluster, TOPIC, 9, vec![idempotent(&cluster, 0)]), [ErrorCode::None]);
    assert_eq!(write(&cluster, "plain", None), 7);
}

#[test]
fn follower_rejoins_if_its_truncation_needs_an_unreadable_range_below_the_log_start() {
    assert_eq!(write(&truncate_unreadable_log(4, 1), "plain", None), 7);
}

#[test]
fn coordinator_loads_once_its_reads_stop_hanging() {
    let mut cluster = Cluster::bootstrap_with_settings(1, (1, 1), &[("offsets.topic.num.partitions", "1")]);
    create(&cluster, TOPIC, &[0], &[]);
    coordinator(&cluster, "readers");
    let commit = |cluster: &Cluster| {
        eventually(cluster, "a commit", || cluster.commit(0, TOPIC).filter(|code| *code == ErrorCode::None));
    };
    // Fill more than the last block, which the checkpoint holds.
    (0..50).for_each(|_| commit(&cluster));
    stop(&mut cluster, 0);
    cluster.universe.machine(0).faults(|faults| faults.stall_reads_of = Some(".log"));
    cluster.start_all();
    // Outlast all retries of the first load.
    cluster.universe.pass(Duration::from_secs(170));
    assert_eq!(cluster.commit(0, TOPIC), Some(ErrorCode::CoordinatorLoadInProgress));
    cluster.universe.machine(0).faults(|faults| faults.stall_reads_of = None);
    commit(&cluster);
}

#[test]
fn retry_is_detected_by_a_replica_that_never_received_the_deleted_batch() {
    let mut cluster = Cluster::bootstrap_with_settings(1, (BROKERS, BROKERS), &[]);
    create(&cluster, TOPIC, &[0, 1, 2], &[]);
    stop(&mut cluster, 0);
    cluster.universe.pass(SETTLED);
    assert_eq!(write(&cluster, "plain", None), 0);
    assert_eq!(send(&cluster, TOPIC, 9, vec![idempotent(&cluster, 0)]), [ErrorCode::None]);
    assert_eq!(write(&cluster, "plain", None), 2);
    assert_eq!(delete_records(&cluster, TOPIC, 2), (ErrorCode::None, 2));

    cluster.start_all();
    await_isr(&cluster, BROKERS);
    elect_preferred(&cluster, TOPIC, 0);
    cluster.universe.pass(SETTLED);
    assert_eq!(send(&cluster, TOPIC, 9, vec![idempotent(&cluster, 0)]), [ErrorCode::None]);
    assert_eq!(write(&cluster, "plain", None), 3);
}

#[test]
fn follower_rejoins_and_detects_a_retry_if_no_replica_can_read_the_range() {
    let cluster = truncate_unreadable_log(0, BROKERS);
    assert_eq!(send(&cluster, TOPIC, 9, vec![idempotent(&cluster, 0)]), [ErrorCode::None]);
    assert_eq!(write(&cluster, "plain", None), 7);
}
