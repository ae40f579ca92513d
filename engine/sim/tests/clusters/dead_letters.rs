//! Dead-letter topics of share groups (KIP-1191).

use std::time::Duration;

use base::Offset;
use base::record::{BatchHeader, TimestampType, crc_matches};
use metadata::ResourceType;
use sim::share_session::{ACCEPT, REJECT, RELEASE, ack};
use wire::create_topics::{ReplicaAssignment, Topic, TopicConfig};
use wire::describe_configs::{RESOURCE_GROUP, RESOURCE_TOPIC};
use wire::{ErrorCode, alter_configs, describe_share_group_offsets as describe};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};
use crate::share_admin::{broker_with_acls, restrict};
use crate::share_client::{ShareConsumer, call, coordinator, decode, eventually, set_group_configs};
use crate::txn_client::{create, replica};

const SOURCE: &str = "jobs";
const TARGET: &str = "dlq.jobs";
const ENABLED: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

fn create_on(
    cluster: &Cluster,
    machine: usize,
    name: &'static str,
    (setting, value): (&'static str, &'static str),
) {
    let topic = Topic {
        name,
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![ReplicaAssignment { partition_index: 0, broker_ids: vec![id(machine)] }],
        configs: vec![TopicConfig { name: setting, value: Some(value) }],
    };
    assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
}

/// A cluster with three records on machine 0.
fn start(brokers: usize, settings: &[(&'static str, &'static str)]) -> Cluster {
    let settings = [settings, &[("offsets.topic.num.partitions", "1")]].concat();
    let cluster = Cluster::bootstrap_with_settings(1191, (brokers, brokers), &settings);
    create_on(&cluster, 0, SOURCE, ("cleanup.policy", "delete"));
    coordinator(&cluster, "workers");
    for text in ["a", "b", "c"] {
        eventually(&cluster, "an append", || cluster.produce(SOURCE, text));
    }
    cluster
}

/// Creates a share group, and returns a member that has acquired all records.
fn acquire_all(cluster: &Cluster, group: &str, target: &str, copies: &str) -> ShareConsumer {
    let configs = [
        ("share.auto.offset.reset", "earliest"),
        ("share.delivery.count.limit", "2"),
        ("errors.deadletterqueue.topic.name", target),
        ("errors.deadletterqueue.copy.record.enable", copies),
    ];
    assert_eq!(set_group_configs(cluster, group, &configs), ErrorCode::None);
    let mut consumer = ShareConsumer::new(cluster, group, "first", SOURCE);
    let mut acquired = 0;
    eventually(cluster, "all records", || {
        acquired += consumer.fetch(cluster, &[]).deliveries().len();
        (acquired == 3).then_some(())
    });
    consumer
}

fn dropped(cluster: &Cluster) -> u64 {
    let cores = cluster.nodes.iter().flatten().flat_map(|node| &node.cores);
    cores.map(|core| core.counters.share_dead_letters_dropped.get()).sum()
}

/// Replaces all settings of a resource, with AlterConfigs.
fn replace_configs(
    cluster: &Cluster,
    resource_type: i8,
    resource_name: &str,
    configs: &[(&str, &str)],
) -> ErrorCode {
    let configs =
        configs.iter().map(|&(name, value)| alter_configs::Config { name, value: Some(value) }).collect();
    let resources = vec![alter_configs::Resource { resource_type, resource_name, configs }];
    let body = call(cluster, 0, 2, &alter_configs::Request { resources, validate_only: false });
    decode::<alter_configs::Response<'_>>(2, &body).responses[0].error_code
}

/// Returns the number of waiting dead letters and the reason, as machine 0 reports them.
fn stall(cluster: &Cluster, group_id: &str) -> Option<(i64, String)> {
    let topics = Some(vec![describe::RequestTopic { topic_name: SOURCE, partitions: vec![0] }]);
    let groups = vec![describe::RequestGroup { group_id, topics }];
    let body = call(cluster, 0, 1, &describe::Request { groups, ringlog_dead_letter_stalls: true });
    let stall =
        decode::<describe::Response<'_>>(1, &body).groups.remove(0).ringlog_dead_letter_stalls.pop()?;
    Some((stall.records, stall.reason.into_owned()))
}

/// Rejects all three records, and asserts that their dead letters wait for the `reason`.
#[track_caller]
fn reject_and_stall(cluster: &Cluster, group: &str, target: &str, reason: &str) {
    let mut consumer = acquire_all(cluster, group, target, "true");
    assert_eq!(consumer.acknowledge(cluster, &[ack(0..=2, REJECT)]), ErrorCode::None);
    cluster.universe.pass(SETTLED);

    let reported = stall(cluster, group);
    assert!(
        reported.as_ref().is_some_and(|(records, text)| *records == 3 && text.contains(reason)),
        "{reported:?}"
    );
}

/// Crashes machine 0 as soon as the first dead letter is committed, before its record is stored as finished.
fn crash_source_after_append(cluster: &mut Cluster, target: usize) {
    let deadline = cluster.universe.now() + SETTLED;
    while cluster.ends_on(target, TARGET).is_none_or(|ends| ends.high_watermark == Offset::ZERO) {
        assert!(cluster.universe.now() < deadline, "no dead letter was written");
        cluster.universe.pass(Duration::from_micros(10));
    }
    cluster.crash(0);
}

fn settled_values(cluster: &Cluster, topic: &'static str) -> Vec<String> {
    cluster.universe.pass(SETTLED);
    cluster.consume(topic).into_iter().map(|(_, value)| value).collect()
}

#[test]
fn dead_letters_survive_an_offline_topic_and_a_crash_of_the_source_leader() {
    let mut cluster = start(BROKERS, &[]);
    create_on(&cluster, 1, TARGET, ENABLED);
    let mut consumer = acquire_all(&cluster, "workers", TARGET, "true");
    cluster.kill(1);
    cluster.universe.pass(SETTLED);
    assert_eq!(consumer.acknowledge(&cluster, &[(0..=2, vec![REJECT, ACCEPT, RELEASE])]), ErrorCode::None);
    assert_eq!(consumer.fetch(&cluster, &[]).deliveries(), [(2, 2)]);
    assert_eq!(consumer.acknowledge(&cluster, &[ack(2..=2, RELEASE)]), ErrorCode::None);
    cluster.universe.pass(SETTLED);

    drop(consumer);
    cluster.crash(0);
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    let mut consumer = ShareConsumer::new(&cluster, "workers", "second", SOURCE);
    assert_eq!(consumer.fetch(&cluster, &[]).deliveries(), []);
    assert_eq!(settled_values(&cluster, TARGET), ["a", "c"]);
}

#[test]
fn dead_letters_are_not_duplicated_by_a_crash_after_their_append() {
    for brokers in [BROKERS, 1] {
        let (mut cluster, target) = (start(brokers, &[]), brokers - 1);
        create_on(&cluster, target, TARGET, ENABLED);
        let mut consumer = acquire_all(&cluster, "workers", TARGET, "true");
        assert_eq!(consumer.acknowledge(&cluster, &[ack(1..=2, REJECT)]), ErrorCode::None);
        drop(consumer);
        crash_source_after_append(&mut cluster, target);
        cluster.start_all();
        cluster.universe.pass(WHOLE);

        let mut consumer = ShareConsumer::new(&cluster, "workers", "second", SOURCE);
        eventually(&cluster, "the first record", || consumer.fetch(&cluster, &[]).deliveries().pop());
        assert_eq!(consumer.acknowledge(&cluster, &[ack(0..=0, REJECT)]), ErrorCode::None);
        assert_eq!(settled_values(&cluster, TARGET), ["b", "c", "a"], "{brokers} brokers");
    }
}

#[test]
fn dead_letters_are_not_duplicated_by_a_retry_with_other_batch_boundaries() {
    // A batch holds either one dead letter with a copy, or all three without.
    for (copies, copies_later, expected) in [("true", "false", [700, 0, 0]), ("false", "true", [0, 0, 0])] {
        let settings = [("offsets.topic.num.partitions", "1")];
        let mut cluster = Cluster::bootstrap_with_settings(1191, (BROKERS, BROKERS), &settings);
        create(&cluster, SOURCE, &[0], &[]);
        create(&cluster, TARGET, &[1], &[ENABLED, ("max.message.bytes", "1200")]);
        coordinator(&cluster, "workers");
        for _ in 0..3 {
            eventually(&cluster, "an append", || cluster.produce(SOURCE, &"x".repeat(700)));
        }
        let mut consumer = acquire_all(&cluster, "workers", TARGET, copies);
        assert_eq!(consumer.acknowledge(&cluster, &[ack(0..=2, REJECT)]), ErrorCode::None);
        drop(consumer);
        crash_source_after_append(&mut cluster, 1);
        cluster.universe.pass(SETTLED);
        let configs = [("errors.deadletterqueue.copy.record.enable", copies_later)];
        assert_eq!(set_group_configs(&cluster, "workers", &configs), ErrorCode::None);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        let sizes: Vec<_> = settled_values(&cluster, TARGET).iter().map(String::len).collect();
        assert_eq!(sizes, expected);
    }
}

#[test]
fn pending_dead_letters_are_written_after_a_failover_without_a_fetch() {
    // Whether the next leader is on the coordinator's broker.
    for is_local in [true, false] {
        let settings = [("offsets.topic.num.partitions", "1")];
        let mut cluster = Cluster::bootstrap_with_settings(1191, (BROKERS, BROKERS), &settings);
        let home = coordinator(&cluster, "workers");
        let (source, target) = ((home + 1) % BROKERS, (home + 2) % BROKERS);
        let replicas = if is_local { vec![source, home] } else { vec![source] };
        create(&cluster, SOURCE, &replicas, &[]);
        create_on(&cluster, target, TARGET, ENABLED);
        for text in ["a", "b", "c"] {
            eventually(&cluster, "an append", || cluster.produce(SOURCE, text));
        }
        let mut consumer = acquire_all(&cluster, "workers", TARGET, "true");
        cluster.kill(target);
        cluster.universe.pass(SETTLED);
        assert_eq!(consumer.acknowledge(&cluster, &[ack(0..=2, REJECT)]), ErrorCode::None);
        drop(consumer);
        cluster.crash(source);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.leader(SOURCE) == Some(coordinator(&cluster, "workers")), is_local);
        assert_eq!(settled_values(&cluster, TARGET), ["a", "b", "c"]);
    }
}

#[test]
fn missing_dead_letter_topic_is_created_and_records_are_copied_only_if_configured() {
    let cluster = start(1, &[("errors.deadletterqueue.auto.create.topics.enable", "true")]);
    let mut consumer = acquire_all(&cluster, "workers", TARGET, "false");
    assert_eq!(consumer.acknowledge(&cluster, &[ack(0..=1, REJECT)]), ErrorCode::None);
    assert_eq!(settled_values(&cluster, TARGET), ["", ""]);
}

#[test]
fn dead_letters_wait_through_a_crash_until_their_topic_is_repaired() {
    let misconfigurations: [(Option<&[_]>, _); 4] = [
        (None, "does not exist"),
        (Some(&[]), "errors.deadletterqueue.group.enable=true"),
        (Some(&[ENABLED, ("cleanup.policy", "compact")]), "cleanup.policy=delete"),
        (Some(&[ENABLED, ("max.message.bytes", "1")]), "max.message.bytes"),
    ];
    for (configs, reason) in misconfigurations {
        let mut cluster = start(BROKERS, &[]);
        if let Some(configs) = configs {
            create(&cluster, TARGET, &[1], configs);
        }
        reject_and_stall(&cluster, "workers", TARGET, reason);

        cluster.crash(0);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert!(stall(&cluster, "workers").is_some(), "{reason}");

        match configs {
            None => create(&cluster, TARGET, &[1], &[ENABLED]),
            Some(_) => {
                assert_eq!(replace_configs(&cluster, RESOURCE_TOPIC, TARGET, &[ENABLED]), ErrorCode::None)
            }
        }
        assert_eq!(settled_values(&cluster, TARGET), ["a", "b", "c"], "{reason}");
        assert_eq!((stall(&cluster, "workers"), dropped(&cluster)), (None, 0), "{reason}");
    }
}

#[test]
fn waiting_dead_letters_follow_a_new_topic_name_and_are_discarded_if_it_is_unset() {
    let cluster = start(1, &[]);
    create_on(&cluster, 0, "payments", ENABLED);
    create_on(&cluster, 0, TARGET, ENABLED);

    for (group, name) in [("renamed", TARGET), ("unset", "")] {
        reject_and_stall(&cluster, group, "payments", "errors.deadletterqueue.topic.name.prefix");
        let configs = [("errors.deadletterqueue.topic.name", name)];
        assert_eq!(set_group_configs(&cluster, group, &configs), ErrorCode::None);

        assert_eq!(settled_values(&cluster, TARGET), ["a", "b", "c"], "{group}");
        assert_eq!(stall(&cluster, group), None, "{group}");
    }
    assert!(cluster.consume("payments").is_empty());
    assert_eq!(dropped(&cluster), 3);
}

#[test]
fn auto_created_dead_letter_topic_is_not_compacted() {
    let settings =
        [("log.cleanup.policy", "compact"), ("errors.deadletterqueue.auto.create.topics.enable", "true")];
    let cluster = start(1, &settings);
    let mut consumer = acquire_all(&cluster, "workers", TARGET, "false");
    assert_eq!(consumer.acknowledge(&cluster, &[ack(0..=2, REJECT)]), ErrorCode::None);
    assert_eq!(settled_values(&cluster, TARGET).len(), 3);
}

#[test]
fn naming_a_dead_letter_topic_or_enabling_copies_needs_write_on_it() {
    const NAME: &str = "errors.deadletterqueue.topic.name";
    const COPIES: &str = "errors.deadletterqueue.copy.record.enable";
    let cluster = broker_with_acls();
    assert_eq!(set_group_configs(&cluster, "earlier", &[(NAME, TARGET)]), ErrorCode::None);
    restrict(&cluster, ResourceType::Topic, TARGET);

    let denied = ErrorCode::TopicAuthorizationFailed;
    for name in [TARGET, " dlq.jobs "] {
        assert_eq!(set_group_configs(&cluster, "workers", &[(NAME, name)]), denied);
        assert_eq!(replace_configs(&cluster, RESOURCE_GROUP, "workers", &[(NAME, name)]), denied);
    }
    assert_eq!(set_group_configs(&cluster, "earlier", &[(COPIES, "TRUE")]), denied);

    for allowed in [(COPIES, "false"), ("share.delivery.count.limit", "3"), (NAME, ""), (NAME, "dlq.own")] {
        assert_eq!(set_group_configs(&cluster, "earlier", &[allowed]), ErrorCode::None, "{allowed:?}");
    }
}

#[test]
fn dead_letters_have_the_timestamp_type_of_their_topic() {
    for (name, expected) in
        [("CreateTime", TimestampType::CreateTime), ("LogAppendTime", TimestampType::LogAppendTime)]
    {
        let cluster = start(1, &[("log.message.timestamp.type", name)]);
        create_on(&cluster, 0, TARGET, ENABLED);
        let mut consumer = acquire_all(&cluster, "workers", TARGET, "true");
        assert_eq!(consumer.acknowledge(&cluster, &[ack(0..=0, REJECT)]), ErrorCode::None);
        assert_eq!(settled_values(&cluster, TARGET), ["a"]);
        let (shard, key) = replica(&cluster, 0, TARGET);
        let read = cluster.universe.run_until(0, async move { shard.read(key, Offset::ZERO, 1, true).await });
        let batch: Vec<u8> = read.expect("a batch").slices.iter().flat_map(|slice| slice.to_vec()).collect();
        assert!(crc_matches(&batch));
        assert_eq!(BatchHeader::peek(&batch).expect("a header").attributes().timestamp_type(), expected);
    }
}
