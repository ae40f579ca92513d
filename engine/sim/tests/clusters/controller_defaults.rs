//! Tests the topic defaults that brokers inherit from dedicated controllers.

use wire::{ErrorCode, create_topics, delete_topics};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};
use crate::roles::{start_isolated, start_isolated_with};
use crate::share_client::{call, decode};

/// Sends CreateTopics without a partition count or a replication factor, and returns the body of the response.
fn create(cluster: &Cluster, machine: usize, name: &str, validate_only: bool) -> Vec<u8> {
    let topic =
        create_topics::Topic { name, num_partitions: -1, replication_factor: -1, ..Default::default() };
    call(
        cluster,
        machine,
        7,
        &create_topics::Request { topics: vec![topic], timeout_ms: 30_000, validate_only },
    )
}

/// The partition count and replication factor in a CreateTopics response.
fn reported_size(body: &[u8]) -> (i32, i16) {
    let response: create_topics::Response = decode(7, body);
    let topic = &response.topics[0];
    assert_eq!(topic.error_code, ErrorCode::None);
    (topic.num_partitions, topic.replication_factor)
}

fn reported_config(body: &[u8], name: &str) -> String {
    let response: create_topics::Response = decode(7, body);
    let config = response.topics[0].configs.iter().flatten().find(|config| config.name == name);
    config.and_then(|config| config.value.as_deref()).expect("the setting has a value").to_owned()
}

/// The partition count and replication factor of a topic, if it exists.
fn stored_size(cluster: &Cluster, name: &str) -> Option<(usize, usize)> {
    cluster.universe.pass(SETTLED);
    let catalog = cluster.nodes[0].as_ref().expect("the broker is running").cores[0].catalog();
    let topic = catalog.image().topic(name)?;
    Some((topic.partitions.len(), topic.partitions[0].replicas.len()))
}

#[test]
fn brokers_use_the_controllers_topic_defaults_unless_they_have_their_own() {
    let mut cluster = Cluster::found(1, 0, BROKERS + 1);
    start_isolated_with(&mut cluster, |machine| match machine {
        BROKERS => vec![
            ("num.partitions", "4"),
            ("default.replication.factor", "3"),
            ("min.insync.replicas", "2"),
            ("unclean.leader.election.enable", "true"),
            ("delete.topic.enable", "false"),
            ("log.retention.ms", "1000"),
        ],
        // An explicit value wins even if it equals the built-in default.
        2 => vec![("num.partitions", "1")],
        _ => Vec::new(),
    });
    for (validate_only, stored) in [(true, None), (false, Some((4, 3)))] {
        let body = create(&cluster, 0, "orders", validate_only);
        assert_eq!((reported_size(&body), stored_size(&cluster, "orders")), ((4, 3), stored));
        assert_eq!(reported_config(&body, "min.insync.replicas"), "2");
        assert_eq!(reported_config(&body, "unclean.leader.election.enable"), "true");
        assert_eq!(reported_config(&body, "retention.ms"), "604800000");
    }
    assert_eq!(reported_size(&create(&cluster, 2, "own", false)), (1, 3));

    for (machine, name, size) in [(1, "automatic", (4, 3)), (2, "automatic-own", (1, 3))] {
        let topics = Some(vec![wire::metadata::RequestTopic { name: Some(name), ..Default::default() }]);
        let request =
            wire::metadata::Request { topics, allow_auto_topic_creation: true, ..Default::default() };
        call(&cluster, machine, 12, &request);
        assert_eq!(stored_size(&cluster, name), Some(size), "{name}");
    }

    let topics = vec![delete_topics::Topic { name: Some("orders"), ..Default::default() }];
    let body =
        call(&cluster, 0, 6, &delete_topics::Request { topics, timeout_ms: 30_000, ..Default::default() });
    let deleted: delete_topics::Response = decode(6, &body);
    assert_eq!(deleted.responses[0].error_code, ErrorCode::TopicDeletionDisabled);

    for (machine, expected) in [(2, ErrorCode::None), (1, ErrorCode::NotEnoughReplicas)] {
        cluster.kill(machine);
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.send("orders", 0, "record", 1_000).map(|(code, _)| code), Some(expected));
    }
}

#[test]
fn topic_defaults_follow_controllers_that_stop_restart_and_are_removed() {
    let default_partitions = |cluster: &Cluster| reported_size(&create(cluster, 0, "orders", true)).0;
    let [first, second] = [BROKERS + 1, BROKERS + 2];
    let mut cluster = Cluster::found(2, 0, BROKERS + 3);
    start_isolated_with(&mut cluster, |machine| match machine {
        _ if machine == first => vec![("num.partitions", "5")],
        _ if machine == second => vec![("num.partitions", "6")],
        _ => Vec::new(),
    });
    assert_eq!(default_partitions(&cluster), 5, "the lowest ID that has a value wins");

    cluster.kill(first);
    cluster.universe.pass(WHOLE);
    assert_eq!(default_partitions(&cluster), 6, "an unfenced controller wins");
    start_isolated(&mut cluster);
    assert_eq!(default_partitions(&cluster), 6, "the restarted controller no longer has a value");

    cluster.kill(second);
    cluster.universe.pass(WHOLE);
    assert_eq!(default_partitions(&cluster), 6, "an outage does not restore the built-in default");
    assert_eq!(cluster.remove(0, id(second)).0, ErrorCode::None);
    assert_eq!(default_partitions(&cluster), 1);
}
