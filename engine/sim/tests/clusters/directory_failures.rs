//! One of a broker's log directories fails, slows down, returns or is replaced.

use std::time::Duration;

use sim::tail_consumer::TailConsumer;
use sim_machine::World;
use wire::ErrorCode;

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE};
use crate::txn_client::create;

/// Two topics that machine 0 leads. The first is in its metadata directory, and the second is in its other log
/// directory.
const TOPICS: [&str; 2] = ["intact", "affected"];
const AFFECTED: &str = TOPICS[1];

/// Returns the cluster and the second disk of machine 0. Each topic has one record.
fn start(seed: u64, replicas: &[usize]) -> (Cluster, World) {
    let cluster = Cluster::with_log_dirs(seed, BROKERS, 2);
    for topic in TOPICS {
        create(&cluster, topic, replicas, &[]);
        assert_eq!(cluster.produce(topic, "first"), Some(0));
    }
    let disk = cluster.universe.machine(0).log_dir(1);
    (cluster, disk)
}

fn restart_with(cluster: &mut Cluster, disks: &[usize]) {
    cluster.crash(0);
    cluster.log_dirs[0] = disks.to_vec();
    cluster.start_all();
    cluster.universe.pass(SETTLED);
}

#[test]
fn only_the_replicas_of_a_failed_disk_fail_over_and_its_replacement_catches_up() {
    let (mut cluster, disk) = start(1, &[0, 1, 2]);
    disk.fail_disk();
    cluster.produce(AFFECTED, "reveals the failure");
    cluster.universe.pass(SETTLED);
    assert_eq!(
        TOPICS.map(|topic| (cluster.leader(topic), cluster.in_sync(topic))),
        [(Some(0), 3), (Some(1), 2)]
    );
    assert!(TOPICS.iter().all(|topic| cluster.produce(topic, "second").is_some()));
    restart_with(&mut cluster, &[0, 1]);
    assert_eq!(TOPICS.map(|topic| cluster.in_sync(topic)), [3, 2]);
    let records = cluster.consume(AFFECTED);
    restart_with(&mut cluster, &[0, 2]);
    assert_eq!(cluster.in_sync(AFFECTED), 3);
    cluster.kill(1);
    cluster.universe.pass(SETTLED);
    assert_eq!((cluster.leader(AFFECTED), cluster.consume(AFFECTED)), (Some(0), records));
}

#[test]
fn a_sole_replica_is_offline_until_its_disk_returns() {
    let (mut cluster, disk) = start(2, &[0]);
    disk.fail_disk();
    assert_eq!(cluster.produce(AFFECTED, "reveals the failure"), None);
    cluster.universe.pass(SETTLED);
    assert_eq!(TOPICS.map(|topic| cluster.leader(topic)), [Some(0), None]);
    disk.repair_disk();
    cluster.universe.pass(SETTLED);
    assert!(cluster.produce(AFFECTED, "second") > Some(0));
    let records = cluster.consume(AFFECTED);
    for disks in [&[0][..], &[0, 2]] {
        restart_with(&mut cluster, disks);
        assert_eq!(TOPICS.map(|topic| cluster.leader(topic)), [Some(0), None]);
    }
    restart_with(&mut cluster, &[0, 2, 1]);
    assert_eq!(cluster.consume(AFFECTED), records);
}

#[test]
fn a_consumer_of_an_idle_partition_learns_that_its_directory_is_offline() {
    for (wants_session, sends_epoch) in [(false, false), (false, true), (true, false), (true, true)] {
        let (cluster, disk) = start(2, &[0, 1, 2]);
        let partitions = TOPICS.into_iter().map(|topic| (topic, 0));
        let mut consumer = TailConsumer::new(cluster.connect(0), wants_session, partitions);
        let catalog = cluster.nodes[0].as_ref().expect("it runs").cores[0].catalog();
        let state = &catalog.image().topic(AFFECTED).expect("it exists").partitions[0];
        consumer.partitions[1].leader_epoch = sends_epoch.then_some(state.leader_epoch.0);
        let mut consumer = cluster.universe.run_until(0, async move {
            for batches in [2, 0, 0] {
                assert_eq!(consumer.fetch(0).await, Some(batches));
            }
            consumer
        });
        disk.fail_disk();
        cluster.produce(AFFECTED, "reveals the failure");
        cluster.universe.run_until(0, async move {
            for _ in 0..2 * SETTLED.as_secs() {
                consumer.fetch(500).await.expect("a response");
            }
            let errors: Vec<_> = consumer.partitions.iter().map(|tailed| tailed.error).collect();
            let expected =
                if sends_epoch { ErrorCode::FencedLeaderEpoch } else { ErrorCode::KafkaStorageError };
            assert_eq!(errors, [ErrorCode::None, expected]);
        });
    }
}

#[test]
fn the_last_in_sync_replica_does_not_lead_with_an_empty_log_after_a_disk_replacement() {
    let (mut cluster, _) = start(3, &[0, 1]);
    cluster.kill(1);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.produce(AFFECTED, "only on machine 0"), Some(1));
    restart_with(&mut cluster, &[0, 2]);
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.leader(AFFECTED), None);
    restart_with(&mut cluster, &[0, 1]);
    assert_eq!((cluster.consume(AFFECTED).len(), cluster.in_sync(AFFECTED)), (2, 2));
}

#[test]
fn only_partitions_on_a_slow_disk_lose_their_leadership() {
    let (cluster, disk) = start(4, &[0, 1, 2]);
    disk.faults(|faults| faults.flushes_late = Duration::from_secs(4));
    cluster.produce(AFFECTED, "reveals the latency");
    cluster.universe.pass(SETTLED);
    assert_eq!(TOPICS.map(|topic| cluster.leader(topic)), [Some(0), Some(1)]);
}

#[test]
fn a_slow_disk_keeps_its_leaderships_until_the_followers_have_its_acks_1_records() {
    let (cluster, disk) = start(4, &[0, 1, 2]);
    let send = |text: &str| cluster.send_at(0, AFFECTED, 0, text, (1, 30_000)).map(|(error, _)| error);

    // The followers need about ten seconds for these records.
    cluster.universe.net().limit_bandwidth(0, 200_000);
    let large = "x".repeat(50_000);
    (0..20).for_each(|_| assert_eq!(send(&large), Some(ErrorCode::None)));

    disk.faults(|faults| faults.flushes_late = Duration::from_millis(2_500));
    assert_eq!(send("reveals the latency"), Some(ErrorCode::None));
    send("waits for the followers");
    cluster.universe.pass(SETTLED);

    assert!(cluster.leader(AFFECTED).is_some_and(|leader| leader != 0));
    assert!(cluster.consume(AFFECTED).len() >= 22);
}
