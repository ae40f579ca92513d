//! Replica placement while brokers are down or cordoned, and what clients learn about followers.

use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId};
use engine::node::OFFSETS_TOPIC;
use sim::SimNode;
use sim::node::setup;
use wire::create_topics::{ReplicaAssignment, Topic};
use wire::describe_configs::RESOURCE_BROKER;
use wire::{
    ErrorCode, List, Records, alter_partition_reassignments as reassign, create_partitions,
    describe_producers, incremental_alter_configs as alter, list_offsets, metadata, produce,
};

use crate::cluster::{Cluster, SETTLED, WHOLE, id};
use crate::share_client::{call, decode};

const CORDONED: &str = "cordoned.log.dirs";

/// Describes a topic through broker 1, which creates the topic if it is missing.
fn partitions(cluster: &Cluster, version: i16, name: &str) -> Vec<metadata::Partition> {
    let topics = Some(vec![metadata::RequestTopic { name: Some(name), ..Default::default() }]);
    let request = metadata::Request { topics, allow_auto_topic_creation: true, ..Default::default() };
    let body = call(cluster, 0, version, &request);
    let topic = decode::<metadata::Response<'_>>(version, &body).topics.remove(0);
    assert_eq!(topic.error_code, ErrorCode::None, "{name}");
    topic.partitions
}

fn create_on(cluster: &Cluster, name: &'static str, brokers: &[i32]) -> ErrorCode {
    let assignments = vec![ReplicaAssignment { partition_index: 0, broker_ids: brokers.to_vec() }];
    cluster.create_as(
        0,
        Topic { name, num_partitions: -1, replication_factor: -1, assignments, configs: vec![] },
    )
}

fn cordon(cluster: &Cluster, machine: usize, paths: &str) -> ErrorCode {
    let config =
        alter::AlterableConfig { name: CORDONED, config_operation: alter::OPERATION_SET, value: Some(paths) };
    let resource_name = &id(machine).to_string();
    let resources =
        vec![alter::Resource { resource_type: RESOURCE_BROKER, resource_name, configs: vec![config] }];
    let body = call(cluster, machine, 1, &alter::Request { resources, validate_only: false });
    cluster.universe.pass(SETTLED);
    decode::<alter::Response<'_>>(1, &body).responses[0].error_code
}

pub(crate) fn move_to(cluster: &Cluster, name: &str, brokers: &[i32]) -> ErrorCode {
    let partitions = vec![reassign::Partition { partition_index: 0, replicas: Some(brokers.to_vec()) }];
    let request =
        reassign::Request { topics: vec![reassign::Topic { name, partitions }], ..Default::default() };
    let body = call(cluster, 0, 0, &request);
    decode::<reassign::Response<'_>>(0, &body).responses[0].partitions[0].error_code
}

fn restart_with_static_cordon(cluster: &mut Cluster, machine: usize, paths: &str) {
    cluster.kill(machine);
    let mut setup = setup(2, &[("node.id", &id(machine).to_string()), (CORDONED, paths)]);
    setup.directory = cluster.directories[machine].expect("the machine has a directory");
    let (world, net) = (cluster.universe.machine(machine).clone(), cluster.universe.net().clone());
    let peers = cluster.peers_of(machine);
    let join = async move { SimNode::join(&world, (&net, machine), setup, peers).await };
    cluster.nodes[machine] = Some(cluster.universe.run_until(machine, join).expect("the broker starts"));
    cluster.universe.pass(SETTLED);
}

#[test]
fn partitions_created_while_a_broker_is_down_get_all_their_replicas() {
    let settings = [
        ("default.replication.factor", "3"),
        ("min.insync.replicas", "2"),
        ("offsets.topic.num.partitions", "2"),
    ];
    for dirs in [1, 2] {
        let mut cluster = Cluster::with_layout(1, 3, vec![1; 3], dirs, &settings);
        cluster.kill(2);
        cluster.universe.pass(SETTLED);
        cluster.begin_group();
        let topics = vec![create_partitions::Topic { name: "orders", count: 2, assignments: None }];
        call(
            &cluster,
            0,
            3,
            &create_partitions::Request { topics, timeout_ms: 30_000, validate_only: false },
        );
        assert_eq!(create_on(&cluster, "manual", &[3, 1, 2]), ErrorCode::None);
        assert_eq!(create_on(&cluster, "leaderless", &[3]), ErrorCode::InvalidReplicaAssignment);
        let replicas_and_isr = |cluster: &Cluster| -> Vec<_> {
            let all =
                ["orders", "manual", "automatic", OFFSETS_TOPIC].map(|name| partitions(cluster, 9, name));
            all.iter().flatten().map(|p| (p.replica_nodes.len(), p.isr_nodes.len())).collect()
        };
        assert_eq!(replicas_and_isr(&cluster), [(3, 2); 6]);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.produce("manual", "first"), Some(0));
        assert_eq!(cluster.produce_to("orders", 1, "first"), Some(0));

        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert_eq!(replicas_and_isr(&cluster), [(3, 3); 6]);
        cluster.kill(0);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.leader("manual"), Some(2));
        assert_eq!(cluster.consume("manual"), [(0, "first".to_owned())]);
    }
}

#[test]
fn a_cordoned_broker_keeps_its_replicas_but_cannot_be_assigned_more() {
    let cluster = Cluster::start(1);
    assert_eq!(create_on(&cluster, "outside", &[1]), ErrorCode::None);
    assert_eq!(create_on(&cluster, "inside", &[1, 2]), ErrorCode::None);
    assert_eq!(cordon(&cluster, 1, "*"), ErrorCode::None);
    assert_eq!(move_to(&cluster, "outside", &[2]), ErrorCode::InvalidReplicaAssignment);
    assert_eq!(create_on(&cluster, "new", &[2]), ErrorCode::InvalidReplicaAssignment);
    assert_eq!(move_to(&cluster, "inside", &[3, 2]), ErrorCode::None);
}

#[test]
fn only_a_log_directory_can_be_cordoned() {
    let cluster = Cluster::found(1, 1, 1);
    assert_eq!(cordon(&cluster, 0, "/data,/typo"), ErrorCode::InvalidRequest);
    assert_eq!(cluster.create(0, "before", 1), ErrorCode::None);
    assert_eq!(cordon(&cluster, 0, "/data/"), ErrorCode::None);
    assert_eq!(cluster.create(0, "after", 1), ErrorCode::InvalidReplicationFactor);
}

#[test]
fn cordoning_a_removed_log_directory_does_not_affect_the_remaining_one() {
    let mut cluster = Cluster::with_log_dirs(1, 1, 2);
    assert_eq!(cordon(&cluster, 0, "/data1"), ErrorCode::None);
    cluster.kill(0);
    cluster.log_dirs[0] = vec![0];
    cluster.start_all();
    assert_eq!(cluster.create(0, "orders", 1), ErrorCode::None);
}

#[test]
fn other_brokers_respect_a_static_cordon_until_it_is_removed_or_overridden() {
    let mut cluster = Cluster::start(1);
    let (accepted, refused) = (ErrorCode::None, ErrorCode::InvalidReplicaAssignment);
    for (topic, paths, expected) in
        [("a", "/data", refused), ("b", "", accepted), ("c", "/typo", accepted), ("d", "*", refused)]
    {
        restart_with_static_cordon(&mut cluster, 2, paths);
        assert_eq!(create_on(&cluster, topic, &[3]), expected, "{paths:?}");
    }
    assert_eq!(cordon(&cluster, 2, ""), accepted);
    assert_eq!(create_on(&cluster, "e", &[3]), accepted);
}

#[test]
fn every_replica_describes_its_producers() {
    let cluster = Cluster::start(1);
    assert_eq!(create_on(&cluster, "orders", &[1, 2]), ErrorCode::None);
    cluster.universe.pass(SETTLED);
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(9), ProducerEpoch(0), 0);
    builder.push(1_700_000_000_000, None, Some(b"order"), &[]);
    let batch = builder.finish();
    let data = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
    let topics =
        [produce::TopicData { name: "orders", partition_data: List::of(&data), ..Default::default() }];
    let topic_data = List::of(&topics);
    call(&cluster, 0, 9, &produce::Request { acks: -1, timeout_ms: 1_000, topic_data, ..Default::default() });

    let described = [0, 1, 2].map(|machine| {
        let topics = vec![describe_producers::Topic { name: "orders", partition_indexes: vec![0] }];
        let body = call(&cluster, machine, 0, &describe_producers::Request { topics });
        let result = &decode::<describe_producers::Response<'_>>(0, &body).topics[0].partitions[0];
        (result.error_code, result.active_producers.first().map(|producer| producer.producer_id))
    });
    let found = (ErrorCode::None, Some(9));
    assert_eq!(described, [found, found, (ErrorCode::NotLeaderOrFollower, None)]);
}

#[test]
fn metadata_version_0_omits_an_offline_replica() {
    let mut cluster = Cluster::start(1);
    assert_eq!(create_on(&cluster, "orders", &[1, 3]), ErrorCode::None);
    cluster.kill(2);
    cluster.universe.pass(SETTLED);
    let [old, new] = [0, 1].map(|version| partitions(&cluster, version, "orders").remove(0));
    assert_eq!((old.error_code, old.replica_nodes), (ErrorCode::ReplicaNotAvailable, vec![1]));
    assert_eq!((new.error_code, new.replica_nodes), (ErrorCode::None, vec![1, 3]));
}

#[test]
fn list_offsets_accepts_a_replica_id() {
    let cluster = Cluster::found(1, 1, 1);
    assert_eq!(cluster.create(0, "orders", 1), ErrorCode::None);
    assert_eq!(cluster.produce("orders", "first"), Some(0));
    let partitions = vec![list_offsets::Partition { timestamp: list_offsets::LATEST, ..Default::default() }];
    let topics = vec![list_offsets::Topic { name: "orders", partitions }];
    let body = call(&cluster, 0, 2, &list_offsets::Request { replica_id: 0, topics, ..Default::default() });
    assert_eq!(decode::<list_offsets::Response<'_>>(2, &body).topics[0].partitions[0].offset, 1);
}
