//! A replica that lost committed records never overrides the replicas that have them.

use std::time::Duration;

use metadata::{METADATA_VERSION, PartitionState};
use sim_machine::DiskSnapshot;
use wire::create_topics::{ReplicaAssignment, Topic, TopicConfig};
use wire::{
    ErrorCode, Message, Reader, delete_records, describe_topic_partitions as describe,
    incremental_alter_configs as alter, update_features,
};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE};

const TOPIC: &str = "orders";
const MIN_ISR_2: (&str, &str) = ("min.insync.replicas", "2");
const RELAXED: (&str, &str) = ("flush.messages", "1000000");

/// Long enough for followers to learn the high watermark and store it.
const STORED: Duration = Duration::from_secs(2);

/// Starts a cluster with one partition on the first `replicas` brokers. The first broker leads it, and it holds the
/// records "old" and "new". Also returns a snapshot of each disk from before "new" was written.
fn start(seed: u64, replicas: i32, configs: &[(&'static str, &'static str)]) -> (Cluster, Vec<DiskSnapshot>) {
    populate(Cluster::start(seed), replicas, configs)
}

fn populate(
    cluster: Cluster,
    replicas: i32,
    configs: &[(&'static str, &'static str)],
) -> (Cluster, Vec<DiskSnapshot>) {
    let topic = Topic {
        name: TOPIC,
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![ReplicaAssignment { partition_index: 0, broker_ids: (1..=replicas).collect() }],
        configs: configs.iter().map(|&(name, value)| TopicConfig { name, value: Some(value) }).collect(),
    };
    assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
    assert_eq!(cluster.produce(TOPIC, "old"), Some(0));
    cluster.universe.pass(STORED);
    let backups = (0..BROKERS).map(|machine| cluster.universe.machine(machine).snapshot_disk()).collect();
    assert_eq!(cluster.produce(TOPIC, "new"), Some(1));
    (cluster, backups)
}

/// Zeroes a stopped broker's journal, starting at the frame that holds the record "new". Recovery cannot distinguish
/// this from a write that never happened.
pub(crate) fn lose_journal_tail(cluster: &Cluster, machine: usize) {
    let world = cluster.universe.machine(machine);
    let mut is_lost = false;
    for name in world.file_names(|name| name.contains("/journal-")) {
        world.edit_file(&name, |bytes| {
            // The value follows its length, a zigzag varint.
            if let Some(position) = bytes.windows(4).position(|text| text == b"\x06new") {
                bytes[position / 4096 * 4096..].fill(0);
                is_lost = true;
            }
        });
    }
    assert!(is_lost, "the record is in no journal");
}

/// Kills a follower after it has stored the high watermark, and waits until it has left the ISR.
fn drop_follower(cluster: &mut Cluster, machine: usize) {
    cluster.universe.pass(STORED);
    cluster.kill(machine);
    cluster.universe.pass(SETTLED);
}

fn state(cluster: &Cluster) -> PartitionState {
    let node = cluster.nodes.iter().flatten().next().expect("a broker runs");
    node.cores[0].catalog().image().topic(TOPIC).expect("the topic exists").partitions[0].clone()
}

fn values(cluster: &Cluster) -> Vec<String> {
    cluster.consume(TOPIC).into_iter().map(|(_, value)| value).collect()
}

fn set_config(cluster: &Cluster, name: &'static str, value: &'static str) {
    let error = cluster.ask(0, async move |connection| {
        let configs = vec![alter::AlterableConfig { name, config_operation: 0, value: Some(value) }];
        let resources = vec![alter::Resource { resource_type: 2, resource_name: TOPIC, configs }];
        let request = alter::Request { resources, ..Default::default() };
        let bytes = connection.call(1, &request).await.expect("a response");
        alter::Response::decode(1, &mut Reader::new(&bytes)).expect("it parses").responses[0].error_code
    });
    assert_eq!(error, ErrorCode::None);
}

/// The ELR and the last known ELR, from DescribeTopicPartitions.
fn described_elr(cluster: &Cluster) -> (Vec<i32>, Vec<i32>) {
    cluster.ask(2, async |connection| {
        let request =
            describe::Request { topics: vec![describe::TopicRequest { name: TOPIC }], ..Default::default() };
        let bytes = connection.call(0, &request).await.expect("a response");
        let mut response = describe::Response::decode(0, &mut Reader::new(&bytes)).expect("it parses");
        let partition = response.topics[0].partitions.remove(0);
        partition.eligible_leader_replicas.zip(partition.last_known_elr).expect("the lists are not null")
    })
}

/// Starts all brokers, and checks that the partition recovers with these records and without an unclean election.
#[track_caller]
fn assert_recovers(cluster: &mut Cluster, expected: &[&str]) {
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    let state = state(cluster);
    assert_eq!((&state.isr, state.unclean_epoch), (&state.replicas, None), "{state:?}");
    assert_eq!(values(cluster), expected);
    assert_eq!(cluster.produce(TOPIC, "next"), Some(expected.len() as i64));
}

#[test]
fn a_restored_directory_does_not_lead_after_an_outage() {
    for seed in 0..6 {
        let (mut cluster, backups) = start(seed, 3, if seed < 3 { &[MIN_ISR_2] } else { &[] });
        let restored = seed as usize % BROKERS;
        // No follower has stored the high watermark yet.
        (0..BROKERS).for_each(|machine| cluster.kill(machine));
        cluster.universe.machine(restored).restore_disk(&backups[restored]);
        cluster.start_some(vec![restored, (restored + 1) % BROKERS]);
        assert_recovers(&mut cluster, &["old", "new"]);
    }
}

#[test]
fn a_whole_cluster_can_be_restored() {
    let (mut cluster, backups) = start(0, 3, &[MIN_ISR_2]);
    for (machine, backup) in backups.iter().enumerate() {
        cluster.kill(machine);
        cluster.universe.machine(machine).restore_disk(backup);
    }
    assert_recovers(&mut cluster, &["old"]);
}

#[test]
fn a_leader_that_restarts_with_a_short_log_before_it_is_fenced_evicts_no_follower() {
    for seed in 0..4 {
        let (mut cluster, _) = start(seed, 3, &[MIN_ISR_2]);
        // Only seed 0 gives the followers time to learn that the last record is committed.
        if seed == 0 {
            cluster.universe.pass(STORED);
        }
        cluster.kill(0);
        lose_journal_tail(&cluster, 0);
        assert_recovers(&mut cluster, &["old", "new"]);
    }
}

#[test]
fn replica_restored_from_before_a_restart_waits_for_the_eligible_replica() {
    let (mut cluster, backups) = start(0, 2, &[MIN_ISR_2]);
    cluster.kill(0);
    assert_recovers(&mut cluster, &["old", "new"]);
    cluster.kill(0);
    cluster.universe.machine(0).restore_disk(&backups[0]);
    cluster.universe.pass(SETTLED);
    assert_eq!(described_elr(&cluster), (vec![1], vec![]));
    cluster.start_all();
    cluster.kill(1);
    cluster.universe.pass(WHOLE);
    assert_eq!((state(&cluster).leader, described_elr(&cluster)), (None, (vec![], vec![1])));
    assert_recovers(&mut cluster, &["old", "new", "next"]);
}

#[test]
fn the_longest_log_of_a_relaxed_topic_wins_whichever_broker_returns_last() {
    let (mut cluster, _) = start(0, 3, &[MIN_ISR_2, RELAXED]);
    (0..BROKERS).for_each(|machine| cluster.kill(machine));
    lose_journal_tail(&cluster, 2);
    cluster.start_some(vec![0, 1]);
    cluster.universe.pass(WHOLE);
    assert_recovers(&mut cluster, &["old", "new"]);
}

#[test]
fn an_eligible_replica_leads_when_the_last_isr_member_is_gone() {
    let (mut cluster, _) = start(0, 2, &[MIN_ISR_2]);
    drop_follower(&mut cluster, 1);
    assert_eq!(described_elr(&cluster), (vec![2], vec![]));
    cluster.kill(0);
    cluster.start_some(vec![1]);
    cluster.universe.pass(WHOLE);
    assert_eq!(values(&cluster), ["old", "new"]);
    assert_recovers(&mut cluster, &["old", "new"]);
}

#[test]
fn the_last_isr_member_does_not_lead_after_losing_unflushed_records() {
    let (mut cluster, _) = start(0, 2, &[MIN_ISR_2, RELAXED]);
    drop_follower(&mut cluster, 1);
    cluster.kill(0);
    lose_journal_tail(&cluster, 0);
    cluster.start_some(vec![0]);
    cluster.universe.pass(WHOLE);
    assert_eq!((state(&cluster).leader, described_elr(&cluster)), (None, (vec![2], vec![1])));
    assert_recovers(&mut cluster, &["old", "new"]);
}

#[test]
fn lowering_min_isr_empties_the_elr_before_records_are_committed() {
    let (mut cluster, _) = start(0, 2, &[MIN_ISR_2]);
    drop_follower(&mut cluster, 1);
    set_config(&cluster, MIN_ISR_2.0, "1");
    assert_eq!(cluster.produce(TOPIC, "alone"), Some(2));
    assert_eq!(state(&cluster).elr, []);
}

#[test]
fn a_replica_that_misses_a_deletion_leaves_the_elr() {
    let (mut cluster, _) = start(0, 2, &[MIN_ISR_2]);
    drop_follower(&mut cluster, 1);
    let log_start = cluster.ask(0, async |connection| {
        let partitions = vec![delete_records::Partition { partition_index: 0, offset: 1 }];
        let topics = vec![delete_records::Topic { name: TOPIC, partitions }];
        let request = delete_records::Request { topics, timeout_ms: 1_000 };
        let bytes = connection.call(2, &request).await.expect("a response");
        let response = delete_records::Response::decode(2, &mut Reader::new(&bytes)).expect("it parses");
        response.topics[0].partitions[0].low_watermark
    });
    assert_eq!((log_start, state(&cluster).elr), (1, vec![]));
}

/// Returns a cluster in which the only ISR member is the leader but has lost the record "new". The replica that has
/// this record is down.
fn start_with_short_leader(configs: &[(&'static str, &'static str)]) -> Cluster {
    let (mut cluster, _) = start(0, 2, configs);
    drop_follower(&mut cluster, 1);
    cluster.kill(0);
    lose_journal_tail(&cluster, 0);
    cluster.start_some(vec![0]);
    cluster.universe.pass(WHOLE);
    assert_eq!(values(&cluster), ["old"]);
    cluster
}

#[test]
fn a_leader_below_a_followers_stored_high_watermark_resigns() {
    assert_recovers(&mut start_with_short_leader(&[]), &["old", "new"]);
}

#[test]
fn conflicting_committed_records_are_truncated_only_after_an_unclean_election() {
    for is_relaxed in [false, true] {
        let mut cluster = start_with_short_leader(if is_relaxed { &[RELAXED] } else { &[] });
        assert_eq!(cluster.produce(TOPIC, "other"), Some(1));
        cluster.start_all();
        if !is_relaxed {
            let before = cluster.ends_on(1, TOPIC);
            cluster.universe.pass(SETTLED);
            assert_eq!((cluster.in_sync(TOPIC), cluster.ends_on(1, TOPIC)), (1, before));
            set_config(&cluster, "unclean.leader.election.enable", "true");
        }
        cluster.universe.pass(SETTLED);
        assert!(state(&cluster).unclean_epoch.is_some());
        assert_eq!(cluster.in_sync(TOPIC), 2);
        assert_eq!(values(&cluster), ["old", "other"]);
    }
}

#[test]
fn making_a_topic_durable_flushes_its_earlier_records() {
    for seed in 0..4 {
        let (mut cluster, _) = start(seed, 1, &[RELAXED]);
        set_config(&cluster, RELAXED.0, "1");
        cluster.universe.pass(STORED);
        cluster.crash(0);
        assert_recovers(&mut cluster, &["old", "new"]);
    }
}

#[test]
fn a_topic_made_durable_is_treated_as_crash_safe_only_after_its_flush() {
    for is_flushed in [false, true] {
        let (mut cluster, _) = start(0, 2, &[MIN_ISR_2, RELAXED]);
        drop_follower(&mut cluster, 1);
        set_config(&cluster, RELAXED.0, "1");
        if is_flushed {
            cluster.universe.pass(STORED);
            cluster.crash(0);
        } else {
            cluster.kill(0);
            lose_journal_tail(&cluster, 0);
        }
        cluster.start_some(vec![0]);
        cluster.universe.pass(WHOLE);
        assert_eq!(state(&cluster).leader.is_some(), is_flushed, "{:?}", cluster.ends_on(0, TOPIC));
        assert_recovers(&mut cluster, &["old", "new"]);
    }
}

#[test]
fn a_restored_uncommitted_record_replaces_a_committed_one_only_after_an_unclean_election() {
    // Use five voters, so that the quorum keeps its majority while both replicas are down.
    let (mut cluster, _) = populate(Cluster::found(0, 5, 5), 2, &[]);
    cluster.universe.net().block(0, 1, true);
    assert_eq!(cluster.send(TOPIC, 0, "stale", 50).map(|sent| sent.0), Some(ErrorCode::RequestTimedOut));
    let backup = cluster.universe.machine(0).snapshot_disk();
    (0..2).for_each(|machine| cluster.kill(machine));
    cluster.universe.net().heal();
    cluster.start_some(vec![1]);
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.produce(TOPIC, "committed"), Some(2));
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    let intact = cluster.ends_on(1, TOPIC).map(|ends| ends.last_epoch);
    drop_follower(&mut cluster, 1);

    cluster.kill(0);
    cluster.universe.machine(0).restore_disk(&backup);
    cluster.start_some(vec![0]);
    cluster.universe.pass(WHOLE);
    assert_eq!(values(&cluster), ["old", "new", "stale"]);
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    assert_eq!((cluster.in_sync(TOPIC), cluster.ends_on(1, TOPIC).map(|ends| ends.last_epoch)), (1, intact));
    set_config(&cluster, "unclean.leader.election.enable", "true");
    cluster.universe.pass(SETTLED);
    assert_eq!((cluster.in_sync(TOPIC), state(&cluster).unclean_epoch.is_some()), (2, true));
}

#[test]
fn election_waits_for_out_of_sync_replicas_if_every_candidate_may_have_lost_records() {
    let (mut cluster, _) = start(0, 2, &[RELAXED]);
    // Kill the follower before it stores the high watermark. If the shorter log were elected, the follower would
    // truncate the last record.
    cluster.kill(1);
    cluster.universe.pass(SETTLED);
    cluster.kill(0);
    lose_journal_tail(&cluster, 0);
    cluster.start_some(vec![0]);
    cluster.universe.pass(STORED);
    assert_recovers(&mut cluster, &["old", "new"]);
}

#[test]
fn an_operator_cannot_change_the_metadata_version() {
    let cluster = Cluster::found(0, 1, 1);
    let update = |max_version_level| {
        cluster.ask(0, async move |connection| {
            let update = update_features::FeatureUpdate {
                feature: METADATA_VERSION,
                max_version_level,
                ..Default::default()
            };
            let request = update_features::Request { feature_updates: vec![update], ..Default::default() };
            let bytes = connection.call(1, &request).await.expect("a response");
            update_features::Response::decode(1, &mut Reader::new(&bytes)).expect("it parses").error_code
        })
    };
    let (ok, invalid) = (ErrorCode::None, ErrorCode::InvalidUpdateVersion);
    assert_eq!([11, 10, 12, -1].map(update), [ok, invalid, invalid, invalid]);
}
