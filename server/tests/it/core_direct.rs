//! Tests the core-direct listener, which presents each core as a broker.

use crate::harness::{Broker, Client, Want, batch, directory, until, values};
use server::{Config, ConfigSources};
use wire::{
    ErrorCode, Message, Reader, alter_partition_reassignments, describe_cluster, describe_configs,
    find_coordinator, list_partition_reassignments, metadata,
};

/// The node IDs under which the listener presents the cores of broker 1.
const CORES: [i32; 2] = [(1 << 20) + 1024, (1 << 20) + 1025];

const PARTITIONS: i32 = 6;

const LISTENERS: [&str; 3] = [
    "listeners=PLAINTEXT://127.0.0.1:0,CORES://127.0.0.1:0",
    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CORES:PLAINTEXT",
    "admin.listen=127.0.0.1:0",
];

/// Starts a two-core broker with a normal listener and a core-direct listener.
fn start(direct: &str) -> Broker {
    let mut set = LISTENERS.to_vec();
    set.extend([direct, "offsets.topic.num.partitions=8"]);
    Broker::start_on("0,1", &set)
}

/// Sends a Metadata request. Returns the ID and port of each node, and the leader of each partition of `topic`.
fn look(client: &mut Client, topic: &str) -> (Vec<(i32, u16)>, Vec<i32>) {
    let topic = metadata::RequestTopic { name: Some(topic), ..Default::default() };
    let body = client.call(12, &metadata::Request { topics: Some(vec![topic]), ..Default::default() });
    let response = metadata::Response::decode(12, &mut Reader::new(&body)).unwrap();
    let nodes = response.brokers.iter().map(|b| (b.node_id, u16::try_from(b.port).unwrap())).collect();
    let mut partitions: Vec<_> = response.topics[0].partitions.iter().collect();
    partitions.sort_by_key(|p| p.partition_index);
    for partition in &partitions {
        assert_eq!(partition.replica_nodes, [partition.leader_id]);
        assert_eq!(partition.isr_nodes, [partition.leader_id]);
    }
    assert!(response.brokers.iter().any(|b| b.node_id == response.controller_id));
    (nodes, partitions.iter().map(|p| p.leader_id).collect())
}

#[test]
fn clients_reach_the_owning_core_without_cross_core_messages() {
    let broker = start("net.core_direct=cores");
    broker.client().create_topic("t", PARTITIONS, &[]);
    let mut first = Client::connect(broker.bound()[1]);
    let (nodes, leaders) = look(&mut first, "t");
    assert_eq!(nodes.iter().map(|n| n.0).collect::<Vec<_>>(), CORES);
    assert!(CORES.iter().all(|core| leaders.contains(core)), "both cores own partitions: {leaders:?}");
    let mut clients: Vec<Client> =
        nodes.iter().map(|n| Client::connect(([127, 0, 0, 1], n.1).into())).collect();

    let before = (broker.counted("mails_sent_total"), broker.counted("produce_requests_total"));
    for (partition, leader) in (0..PARTITIONS).zip(&leaders) {
        let client = &mut clients[CORES.iter().position(|core| core == leader).unwrap()];
        for _ in 0..20 {
            assert_eq!(client.produce("t", partition, -1, &batch(&[b"v"])).0, ErrorCode::None);
        }
        let (error, end, records) = client.fetch("t", partition, 0, Want::default());
        assert_eq!((error, end), (ErrorCode::None, 20));
        assert_eq!(values(&records)[0], (0, b"v".to_vec()));
    }
    let after = (broker.counted("mails_sent_total"), broker.counted("produce_requests_total"));
    assert_eq!(after.1 - before.1, 20 * PARTITIONS as u64);
    assert!(after.0 - before.0 < 20, "{} batches of mail for 120 appends", after.0 - before.0);

    // A request sent to the wrong core still succeeds.
    for client in &mut clients {
        for partition in 0..PARTITIONS {
            assert_eq!(client.produce("t", partition, -1, &batch(&[b"v"])).0, ErrorCode::None);
        }
    }
    let (nodes, leaders) = look(&mut broker.client(), "t");
    assert_eq!(nodes, [(1, broker.addr().port())], "the other listener shows the broker");
    assert!(leaders.iter().all(|&leader| leader == 1));
}

#[test]
fn group_coordinator_is_the_core_that_owns_its_offsets_partition() {
    let broker = start("net.core_direct=CORES");
    let mut client = Client::connect(broker.bound()[1]);
    let keys: Vec<String> = (0..16).map(|i| format!("group-{i}")).collect();
    let request = find_coordinator::Request {
        coordinator_keys: keys.iter().map(String::as_str).collect(),
        ..Default::default()
    };
    let body = client.call(4, &request);
    let found = find_coordinator::Response::decode(4, &mut Reader::new(&body)).unwrap().coordinators;
    let (nodes, _) = look(&mut client, "__consumer_offsets");
    for one in &found {
        assert_eq!(one.error_code, ErrorCode::None);
        assert!(nodes.contains(&(one.node_id, u16::try_from(one.port).unwrap())), "{one:?}");
    }
    assert!(CORES.iter().all(|&core| found.iter().any(|c| c.node_id == core)));
}

/// Reassigns a partition of `t` to `replicas`. `None` cancels the reassignment.
fn reassign(client: &mut Client, partition_index: i32, replicas: Option<Vec<i32>>) -> ErrorCode {
    let partitions = vec![alter_partition_reassignments::Partition { partition_index, replicas }];
    let topics = vec![alter_partition_reassignments::Topic { name: "t", partitions }];
    let body = client.call(1, &alter_partition_reassignments::Request { topics, ..Default::default() });
    let response = alter_partition_reassignments::Response::decode(1, &mut Reader::new(&body)).unwrap();
    response.responses[0].partitions[0].error_code
}

fn is_any_under_way(client: &mut Client) -> bool {
    let body = client.call(0, &list_partition_reassignments::Request::default());
    let response = list_partition_reassignments::Response::decode(0, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.error_code, ErrorCode::None);
    !response.topics.is_empty()
}

#[test]
fn reassignment_moves_a_partition_to_the_given_core() {
    let mut broker = start("net.core_direct=cores");
    broker.client().create_topic("t", 2, &[]);
    let mut client = Client::connect(broker.bound()[1]);
    let mut end = 0;
    for round in 0..4 {
        let (_, before) = look(&mut client, "t");
        let other = CORES[usize::from(before[0] == CORES[0])];
        assert_eq!(reassign(&mut client, 0, Some(vec![other])), ErrorCode::None);
        // Keep producing during the move, and retry on retriable errors.
        while is_any_under_way(&mut client) || end < 50 * (round + 1) {
            match broker.client().produce("t", 0, -1, &batch(&[b"v"])) {
                (ErrorCode::None, offset) => {
                    assert_eq!(offset, end);
                    end += 1;
                }
                (error, _) => assert_eq!(error, ErrorCode::NotLeaderOrFollower),
            }
        }
        assert_eq!(look(&mut client, "t").1, [other, before[1]]);
    }
    assert_eq!(broker.counted("partitions_moved_total"), 4);
    let all = |client: &mut Client| {
        let (error, high_watermark, records) = client.fetch("t", 0, 0, Want::default());
        (error, high_watermark, values(&records).len() as i64)
    };
    assert_eq!(all(&mut client), (ErrorCode::None, end, end));

    let both = Some(CORES.to_vec());
    for replicas in [both, Some(vec![1]), Some(vec![CORES[1] + 1]), Some(vec![])] {
        assert_eq!(reassign(&mut client, 0, replicas), ErrorCode::InvalidReplicaAssignment);
    }
    assert_eq!(reassign(&mut client, 0, None), ErrorCode::NoReassignmentInProgress);
    assert_eq!(reassign(&mut client, 2, Some(vec![CORES[0]])), ErrorCode::UnknownTopicOrPartition);
    // The normal listener does not accept core IDs as replicas.
    assert_eq!(reassign(&mut broker.client(), 0, Some(vec![CORES[0]])), ErrorCode::InvalidReplicaAssignment);

    let (_, before) = look(&mut client, "t");
    broker.restart();
    let mut client = Client::connect(broker.bound()[1]);
    until("the cores are where they were", || look(&mut client, "t").1 == before);
    assert_eq!(all(&mut client), (ErrorCode::None, end, end));
}

#[test]
fn config_requests_for_a_core_id_apply_to_its_broker() {
    let settings_of = |client: &mut Client, name: &str| {
        let request = describe_configs::Request {
            resources: vec![describe_configs::Resource {
                resource_type: describe_configs::RESOURCE_BROKER,
                resource_name: name,
                configuration_keys: Some(vec!["node.id"]),
            }],
            include_synonyms: false,
            include_documentation: false,
        };
        let body = client.call(4, &request);
        let mut response = describe_configs::Response::decode(4, &mut Reader::new(&body)).unwrap();
        let mut result = response.results.remove(0);
        (result.error_code, result.configs.pop().and_then(|c| c.value.map(|v| v.into_owned())))
    };
    let core = CORES[1].to_string();
    let broker = start("net.core_direct=CORES");
    let mut client = Client::connect(broker.bound()[1]);
    let told = (ErrorCode::None, Some("1".to_owned()));
    assert_eq!(settings_of(&mut client, &core), told);
    assert_eq!(settings_of(&mut client, "1"), told);
    assert_eq!(settings_of(&mut client, &(CORES[1] + 1).to_string()).0, ErrorCode::InvalidRequest);
    let request =
        describe_cluster::Request { endpoint_type: describe_cluster::ENDPOINT_BROKER, ..Default::default() };
    let body = client.call(1, &request);
    let response = describe_cluster::Response::decode(1, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.brokers.iter().map(|b| b.broker_id).collect::<Vec<_>>(), CORES);
    assert!(CORES.contains(&response.controller_id));

    let broker = start("net.core_direct=");
    let mut client = Client::connect(broker.bound()[1]);
    assert_eq!(settings_of(&mut client, &core).0, ErrorCode::InvalidRequest, "nobody was told of cores");
}

#[test]
fn startup_rejects_an_unknown_core_direct_listener_or_a_port_overflow() {
    let refused = |set: &[&str]| {
        let dir = directory();
        let mut set: Vec<String> = set.iter().map(|s| (*s).to_owned()).collect();
        set.extend([format!("log.dirs={}", dir.path().display()), "server.cores=0,1".to_owned()]);
        let config = Config::load(&ConfigSources { set, ..ConfigSources::default() }).unwrap();
        server::start(config).unwrap_err().to_string()
    };
    let error = refused(&["listeners=PLAINTEXT://127.0.0.1:0", "net.core_direct=CORES"]);
    assert!(error.contains("no listener is named CORES"), "{error}");
    let error = refused(&["listeners=PLAINTEXT://127.0.0.1:65535", "net.core_direct=PLAINTEXT"]);
    assert!(error.contains("the port of core 1 would exceed 65535"), "{error}");
}
