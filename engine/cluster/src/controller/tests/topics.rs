use base::LeaderEpoch;

use super::*;

#[test]
fn created_topic_spreads_its_partitions_and_stores_its_settings() {
    let mut cluster = Cluster::new(&[]);
    let request =
        CreateTopic { configs: vec![("retention.ms".into(), Some(" 5 ".into()))], ..topic_request("t", 5) };
    let created = cluster.create_one(request).unwrap();
    assert_eq!((created.partitions, created.replication_factor), (5, 1));
    let topic = cluster.image.topic("t").unwrap();
    assert_eq!((topic.id, topic.configs["retention.ms"].as_str()), (created.id, "5"));
    assert_eq!(topic.configs, created.configs);
    for partition in &topic.partitions {
        assert_eq!((&partition.replicas, partition.leader), (&vec![NodeId(1)], Some(NodeId(1))));
        assert_eq!((&partition.isr, partition.leader_epoch), (&vec![NodeId(1)], LeaderEpoch(0)));
    }
    assert_eq!(cluster.partitions_per_core(), [3, 2]);
    cluster.create_named("u", 3);
    assert_eq!(cluster.partitions_per_core(), [4, 4]);
}

#[test]
fn counts_of_minus_one_use_the_broker_defaults() {
    let mut cluster = Cluster::new(&[("num.partitions", "4")]);
    assert_eq!(cluster.create_one(CreateTopic::with_defaults("t")).unwrap().partitions, 4);
    let mut cluster = Cluster::new(&[("default.replication.factor", "3")]);
    let reply = cluster.create_one(CreateTopic::with_defaults("t"));
    assert_eq!(error_kind(reply), ControllerErrorKind::InvalidReplicationFactor);
    let explicit = CreateTopic { replication_factor: 1, ..CreateTopic::with_defaults("t") };
    cluster.create_one(explicit).unwrap();
}

#[test]
fn internal_topic_replication_is_capped_at_the_broker_count() {
    let cluster = Cluster::new(&[]);
    assert_eq!(cluster.settings.groups.offsets_replication, 3);
    assert_eq!([3, 1].map(|wanted| cluster.cx().internal_replication(wanted)), [1, 1]);
}

#[test]
fn topic_names_are_validated_as_in_kafka() {
    let mut cluster = Cluster::new(&[]);
    let long = "x".repeat(250);
    for name in ["", ".", "..", "a b", "a/b", "../../etc", "ä", "a\0", "a:b", long.as_str()] {
        assert_eq!(
            error_kind(cluster.create_one(topic_request(name, 1))),
            ControllerErrorKind::InvalidTopic,
            "{name:?}"
        );
    }
    assert_eq!(
        error_kind(cluster.create_one(topic_request("__cluster_metadata", 1))),
        ControllerErrorKind::InvalidRequest
    );
    for name in ["a", "...", "A.b-C_9", &long[..249]] {
        cluster.create_one(topic_request(name, 1)).unwrap();
    }
}

#[test]
fn duplicate_and_colliding_topic_names_are_rejected() {
    let mut cluster = Cluster::new(&[]);
    cluster.create_named("a.b", 1);
    assert_eq!(
        error_kind(cluster.create_one(topic_request("a.b", 1))),
        ControllerErrorKind::TopicAlreadyExists
    );
    assert_eq!(error_kind(cluster.create_one(topic_request("a_b", 1))), ControllerErrorKind::InvalidTopic);
    let replies = cluster.create(&[
        topic_request("c.d", 1),
        topic_request("c_d", 1),
        topic_request("e", 1),
        topic_request("e", 2),
        topic_request("f", 1),
    ]);
    let kinds: Vec<_> = replies.into_iter().map(|r| r.map(|_| ()).map_err(|e| e.kind)).collect();
    let twice = Err(ControllerErrorKind::InvalidRequest);
    assert_eq!(kinds, [Ok(()), Err(ControllerErrorKind::InvalidTopic), twice, twice, Ok(())]);
    assert!(cluster.image.topic("e").is_none());
}

#[test]
fn invalid_partition_counts_and_replication_factors_are_rejected() {
    let mut cluster = Cluster::new(&[]);
    for partitions in [0, -2, i32::MIN, 10_001, i32::MAX] {
        assert_eq!(
            error_kind(cluster.create_one(topic_request("t", partitions))),
            ControllerErrorKind::InvalidPartitions,
            "{partitions}"
        );
    }
    for replicas in [0, -2, 2, i16::MAX] {
        let request = CreateTopic { replication_factor: replicas, ..topic_request("t", 1) };
        assert_eq!(
            error_kind(cluster.create_one(request)),
            ControllerErrorKind::InvalidReplicationFactor,
            "{replicas}"
        );
    }
    let replies =
        cluster.create(&[topic_request("a", 10_000), topic_request("b", 10_000), topic_request("c", 1)]);
    assert_eq!(error_kind(replies.into_iter().next_back().unwrap()), ControllerErrorKind::PolicyViolation);
    cluster.create_named("c", 10_000);
    cluster.create_named("d", 10_000);
    assert_eq!(cluster.partitions_per_core(), [PARTITIONS_PER_CORE_MAX; 2]);
    assert_eq!(error_kind(cluster.create_one(topic_request("e", 1))), ControllerErrorKind::PolicyViolation);
}

#[test]
fn invalid_replica_assignments_are_rejected() {
    let mut cluster = Cluster::new(&[]);
    let node = NodeId(1);
    let assigned = |assignments: &[(i32, &[NodeId])]| CreateTopic {
        assignments: assignments.iter().map(|(i, nodes)| (*i, nodes.to_vec())).collect(),
        ..CreateTopic::with_defaults("t")
    };
    let bad: [&[(i32, &[NodeId])]; 6] = [
        &[(1, &[node])],
        &[(0, &[node]), (0, &[node])],
        &[(0, &[])],
        &[(0, &[node, node])],
        &[(0, &[NodeId(2)])],
        &[(-1, &[node]), (0, &[node])],
    ];
    for assignments in bad {
        let reply = cluster.create_one(assigned(assignments));
        assert_eq!(error_kind(reply), ControllerErrorKind::InvalidReplicaAssignment, "{assignments:?}");
    }
    let both = CreateTopic { partitions: 1, ..assigned(&[(0, &[node])]) };
    assert_eq!(error_kind(cluster.create_one(both)), ControllerErrorKind::InvalidRequest);
    let created = cluster.create_one(assigned(&[(1, &[node]), (0, &[node])])).unwrap();
    assert_eq!(created.partitions, 2);
}

#[test]
fn a_topic_with_invalid_settings_is_rejected() {
    let mut cluster = Cluster::new(&[]);
    let cases = [
        ("retention.mss", Some("1"), "did you mean retention.ms"),
        ("compression.type", Some("brotli"), "one of"),
        ("retention.ms", None, "null"),
    ];
    for (name, value, message) in cases {
        let configs = vec![(name.to_owned(), value.map(str::to_owned))];
        let refused = cluster.create_one(CreateTopic { configs, ..topic_request("t", 1) }).unwrap_err();
        assert_eq!(refused.kind, ControllerErrorKind::InvalidConfig);
        assert!(refused.message.contains(message), "{refused}");
    }
    assert_eq!(cluster.image.topics().len(), 0);
}

#[test]
fn validate_only_returns_the_same_responses_without_records() {
    let cluster = Cluster::new(&[]);
    let requests = [topic_request("t", 3), topic_request("..", 3)];
    let no_ids = || panic!("a validate-only request generated a topic ID");
    let decision = create_topics(cluster.cx(), &requests, true, no_ids);
    assert_eq!(decision.records, []);
    let created = decision.replies[0].as_ref().unwrap();
    assert_eq!((created.partitions, created.id), (3, TopicId::ZERO));
    assert_eq!(decision.replies[1].as_ref().unwrap_err().kind, ControllerErrorKind::InvalidTopic);
}

#[test]
fn topics_are_deleted_by_name_or_id_and_duplicates_are_rejected() {
    let mut cluster = Cluster::new(&[]);
    let id = cluster.create_named("a", 1);
    cluster.create_named("b", 1);
    let requests = [
        DeleteTopic::Id(id),
        DeleteTopic::Name("a".into()),
        DeleteTopic::Name("b".into()),
        DeleteTopic::Name("c".into()),
        DeleteTopic::Id(TopicId(Uuid::from_u128(99))),
    ];
    let decision = delete_topics(cluster.cx(), &requests);
    cluster.apply(&decision.records);
    let kinds: Vec<_> = decision.replies.into_iter().map(|r| r.map(|t| t.name).map_err(|e| e.kind)).collect();
    assert_eq!(
        kinds,
        [
            Ok("a".to_owned()),
            Err(ControllerErrorKind::InvalidRequest),
            Ok("b".to_owned()),
            Err(ControllerErrorKind::UnknownTopicOrPartition),
            Err(ControllerErrorKind::UnknownTopicId),
        ]
    );
    assert_eq!(cluster.image.topics().len(), 0);
    assert_ne!(cluster.create_named("a", 1), id, "a recreated topic has a new ID");
}

#[test]
fn duplicate_deletions_are_separated_and_reported_once() {
    let mut cluster = Cluster::new(&[]);
    for name in ["a", "b", "c"] {
        cluster.create_named(name, 1);
    }
    let id = cluster.cx().image.topic("b").unwrap().id;
    let name = |name: &str| DeleteTopic::Name(name.into());
    let none = || DeleteTopic::Id(TopicId(Uuid::from_u128(99)));
    let requests = [
        name("a"),
        name("b"),
        name("gone"),
        name("c"),
        none(),
        name("a"),
        DeleteTopic::Id(id),
        name("a"),
        none(),
    ];
    let (once, repeated) = split_duplicates(cluster.cx().image, requests.into());
    assert_eq!(once, [name("gone"), name("c")]);
    assert_eq!(repeated, [name("a"), name("b"), none()]);
}

#[test]
fn topic_deletion_can_be_disabled() {
    let mut cluster = Cluster::new(&[("delete.topic.enable", "false")]);
    cluster.create_named("a", 1);
    let decision = delete_topics(cluster.cx(), &[DeleteTopic::Name("a".into())]);
    assert_eq!(decision.records, []);
    assert_eq!(
        error_kind(decision.replies.into_iter().next().unwrap()),
        ControllerErrorKind::TopicDeletionDisabled
    );
}
