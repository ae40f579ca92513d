//! Tests topic names and IDs, advertised features, and the discovery of clusters and coordinators.

use uuid::Uuid;
use wire::{
    ErrorCode, List, Message, Reader, Records, api_versions, fetch, find_coordinator, metadata, produce,
    update_features,
};

use crate::harness::{Broker, Client, Want, batch};

/// Returns a topic's ID.
pub(crate) fn topic_id(client: &mut Client, name: &str) -> Uuid {
    let topic = metadata::RequestTopic { name: Some(name), ..Default::default() };
    let body = client.call(12, &metadata::Request { topics: Some(vec![topic]), ..Default::default() });
    metadata::Response::decode(12, &mut Reader::new(&body)).unwrap().topics[0].topic_id
}

#[test]
fn only_the_expected_features_are_advertised() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    for version in [3, 4, 5] {
        let request = api_versions::Request {
            client_software_name: "test".into(),
            client_software_version: "1.0".into(),
            ..Default::default()
        };
        let body = client.call(version, &request);
        let response = api_versions::Response::decode(version, &mut Reader::new(&body)).unwrap();
        assert_eq!(response.error_code, ErrorCode::None);
        // Clients take `transaction.version` 2 to mean that EndTxn bumps the producer epoch (KIP-890). Ringlog
        // implements that bump, so it can advertise the feature.
        let features: Vec<(&str, i16)> =
            response.finalized_features.iter().map(|f| (f.name.as_ref(), f.max_version_level)).collect();
        assert_eq!(
            features,
            [
                ("transaction.version", 2),
                ("share.version", 2),
                ("streams.version", 1),
                ("ringlog.metadata.version", 11)
            ]
        );
        let supported: Vec<&str> = response.supported_features.iter().map(|f| f.name.as_ref()).collect();
        if version == 3 {
            // This version omits features whose minimum level is 0.
            assert_eq!(supported, ["share.version", "streams.version", "ringlog.metadata.version"]);
        } else {
            assert_eq!(
                supported,
                ["transaction.version", "share.version", "streams.version", "ringlog.metadata.version"]
            );
        }
    }
    for (max_version_level, expected) in [(2, ErrorCode::None), (0, ErrorCode::InvalidUpdateVersion)] {
        let update = update_features::FeatureUpdate {
            feature: "share.version",
            max_version_level,
            upgrade_type: 2,
            ..Default::default()
        };
        let body =
            client.call(2, &update_features::Request { feature_updates: vec![update], ..Default::default() });
        assert_eq!(
            update_features::Response::decode(2, &mut Reader::new(&body)).unwrap().error_code,
            expected
        );
    }
}

#[test]
fn client_with_the_wrong_cluster_or_node_id_must_rebootstrap() {
    let broker = Broker::start(&["node.id=7"]);
    let mut client = broker.client();
    let body = client.call(13, &metadata::Request::default());
    let known = metadata::Response::decode(13, &mut Reader::new(&body)).unwrap();
    assert_eq!(known.error_code, ErrorCode::None);
    let cluster = known.cluster_id.unwrap();
    let mut ask = |version, cluster_id, node_id| {
        let request = api_versions::Request {
            client_software_name: "test".into(),
            client_software_version: "1.0".into(),
            cluster_id,
            node_id,
        };
        let body = client.call(version, &request);
        api_versions::Response::decode(version, &mut Reader::new(&body)).unwrap().error_code
    };
    let (here, elsewhere) = (Some(cluster.as_ref()), Some("AAAAAAAAAAAAAAAAAAAAAA"));
    for expected in [(None, -1), (here, 7)] {
        assert_eq!(ask(5, expected.0, expected.1), ErrorCode::None, "{expected:?}");
    }
    for moved in [(here, 8), (elsewhere, 7), (Some(""), 7)] {
        assert_eq!(ask(5, moved.0, moved.1), ErrorCode::RebootstrapRequired, "{moved:?}");
    }
    for half in [(None, 7), (here, -1), (elsewhere, -1)] {
        assert_eq!(ask(5, half.0, half.1), ErrorCode::InvalidRequest, "{half:?}");
    }
    assert_eq!(ask(4, elsewhere, 8), ErrorCode::None, "version 4 does not carry it");
}

#[test]
fn recreated_topic_gets_a_new_id_and_the_old_id_is_unknown() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 1);
    let old = topic_id(&mut client, "t");
    assert!(!old.is_nil(), "zero stands for none");
    client.delete_topic("t");
    client.create_topic("t", 1, &[]);
    let new = topic_id(&mut client, "t");
    assert_ne!(old, new);
    let records = batch(&[b"x"]);
    let mut produce_to = |topic_id| {
        let partitions = [produce::PartitionData { index: 0, records: Records::copied(&records) }];
        let topics =
            [produce::TopicData { topic_id, partition_data: List::of(&partitions), ..Default::default() }];
        let request = produce::Request {
            acks: -1,
            timeout_ms: 1000,
            topic_data: List::of(&topics),
            ..Default::default()
        };
        let body = client.call(13, &request);
        crate::harness::produced(13, &body)
    };
    assert_eq!(produce_to(old), (ErrorCode::UnknownTopicId, -1));
    assert_eq!(produce_to(Uuid::nil()), (ErrorCode::UnknownTopicId, -1));
    assert_eq!(produce_to(new), (ErrorCode::None, 0));
    let mut fetch_from = |topic_id| {
        let partitions = [fetch::Partition { partition_max_bytes: 1000, ..Default::default() }];
        let topics = [fetch::Topic { topic_id, partitions: List::of(&partitions), ..Default::default() }];
        let body = client.call(13, &fetch::Request { topics: List::of(&topics), ..Default::default() });
        let response = fetch::Response::decode(13, &mut Reader::new(&body)).unwrap();
        let topic = response.responses.iter().next().unwrap();
        topic.partitions.iter().next().unwrap().error_code
    };
    assert_eq!(fetch_from(old), ErrorCode::UnknownTopicId);
    assert_eq!(fetch_from(new), ErrorCode::None);
}

#[test]
fn metadata_by_topic_id_is_rejected_in_versions_10_and_11() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 1);
    let topic_id = topic_id(&mut client, "t");
    for version in [10, 11] {
        let by_id = metadata::RequestTopic { topic_id, name: None };
        let by_name = metadata::RequestTopic { name: Some("t"), ..Default::default() };
        let request = metadata::Request { topics: Some(vec![by_id, by_name]), ..Default::default() };
        let body = client.call(version, &request);
        let response = metadata::Response::decode(version, &mut Reader::new(&body)).unwrap();
        let codes: Vec<_> = response.topics.iter().map(|t| t.error_code).collect();
        assert_eq!(codes, [ErrorCode::InvalidRequest; 2]);
    }
    let body = client.call(12, &metadata::Request { topics: None, ..Default::default() });
    let response = metadata::Response::decode(12, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.topics[0].topic_authorized_operations, i32::MIN, "not asked for");
    let brokers: Vec<i32> = response.brokers.iter().map(|b| b.node_id).collect();
    let partition = &response.topics[0].partitions[0];
    assert!(partition.replica_nodes.iter().chain([&partition.leader_id]).all(|id| brokers.contains(id)));
}

#[test]
fn metadata_reports_unknown_topics_without_auto_creation_and_invalid_names() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    let topic = metadata::RequestTopic { name: Some("fresh"), ..Default::default() };
    let request = metadata::Request {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    let body = client.call(12, &request);
    let response = metadata::Response::decode(12, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.topics[0].error_code, ErrorCode::UnknownTopicOrPartition);
    for name in ["", ".", "..", "a b", "ä", &"n".repeat(250)] {
        assert_eq!(client.metadata_of(name).0, ErrorCode::InvalidTopicException, "{name:?}");
    }
    assert_eq!(client.metadata_of("fresh").0, ErrorCode::None);
    assert_eq!(client.fetch("fresh", 0, 0, Want::default()).0, ErrorCode::None);
}

#[test]
fn find_coordinator_is_stable_for_single_and_batched_keys() {
    let broker = Broker::start_on("0,1", &["offsets.topic.num.partitions=4"]);
    let mut client = broker.client();
    let port = i32::from(broker.addr().port());
    for _ in 0..2 {
        for version in 0..=3 {
            let request = find_coordinator::Request { key: "g", ..Default::default() };
            let body = client.call(version, &request);
            let response = find_coordinator::Response::decode(version, &mut Reader::new(&body)).unwrap();
            assert_eq!(
                (response.error_code, response.node_id, response.port),
                (ErrorCode::None, 1, port),
                "version {version}"
            );
        }
        for version in 4..=6 {
            let request =
                find_coordinator::Request { coordinator_keys: vec!["g", "", "h"], ..Default::default() };
            let body = client.call(version, &request);
            let response = find_coordinator::Response::decode(version, &mut Reader::new(&body)).unwrap();
            let found: Vec<_> = response
                .coordinators
                .iter()
                .map(|c| (c.key.as_ref(), c.error_code, c.node_id, c.port))
                .collect();
            assert_eq!(
                found,
                [
                    ("g", ErrorCode::None, 1, port),
                    ("", ErrorCode::None, 1, port),
                    ("h", ErrorCode::None, 1, port)
                ]
            );
        }
    }
}
