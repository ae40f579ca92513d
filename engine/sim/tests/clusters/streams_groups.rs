//! Streams groups over the wire: internal topics, authorization, quotas and coordinator failover.

use ::coordinator::group::StreamsStatus;
use metadata::{Operation, ResourceType};
use wire::streams_group_heartbeat::{KeyValue, Request, Response, Subtopology, TopicInfo, Topology};
use wire::{ErrorCode, alter_client_quotas as quotas, create_acls, streams_group_describe};

use crate::cluster::{Cluster, SETTLED};
use crate::share_client::{call, coordinator, decode, eventually, set_group_configs};

fn start(brokers: usize, extra: &[(&'static str, &'static str)]) -> Cluster {
    let settings =
        [&[("offsets.topic.num.partitions", "1"), ("group.streams.initial.rebalance.delay.ms", "0")], extra]
            .concat();
    let cluster = Cluster::bootstrap_with_settings(1, (brokers, brokers), &settings);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.create(0, "orders", 4), ErrorCode::None);
    cluster
}

fn changelog(name: &'static str, policy: &'static str) -> TopicInfo<'static> {
    let topic_configs = vec![KeyValue { key: "cleanup.policy".into(), value: policy.into() }];
    TopicInfo { name: name.into(), topic_configs, ..TopicInfo::default() }
}

fn join(group_id: &'static str, state_changelog_topics: Vec<TopicInfo<'static>>) -> Request<'static> {
    let subtopology = Subtopology {
        subtopology_id: "0",
        source_topics: vec!["orders"],
        state_changelog_topics,
        ..Default::default()
    };
    Request {
        group_id,
        member_id: "thread",
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Request::default()
    }
}

fn heartbeat(cluster: &Cluster, version: i16, request: &Request<'_>) -> Response<'static> {
    eventually(cluster, "a loaded coordinator", || {
        let body = call(cluster, coordinator(cluster, "app"), version, request);
        Some(decode::<Response>(version, body.leak())).filter(|response| !response.error_code.is_retriable())
    })
}

fn status(cluster: &Cluster, request: &Request<'_>) -> String {
    heartbeat(cluster, 1, request).status.unwrap()[0].status_detail.to_string()
}

fn describe(cluster: &Cluster, group: &str) -> streams_group_describe::DescribedGroup<'static> {
    let request = streams_group_describe::Request { group_ids: vec![group], ..Default::default() };
    let body = call(cluster, coordinator(cluster, "app"), 1, &request);
    decode::<streams_group_describe::Response>(1, body.leak()).groups.remove(0)
}

/// A topic's partition count and cleanup policy.
fn topic(cluster: &Cluster, name: &str) -> Option<(usize, String)> {
    let catalog = cluster.nodes[coordinator(cluster, "app")].as_ref().unwrap().cores[0].catalog();
    catalog.image().topic(name).map(|topic| (topic.partitions.len(), topic.configs["cleanup.policy"].clone()))
}

/// Makes `operation` the only one that is allowed on a resource.
fn allow_only(cluster: &Cluster, operation: Operation, resource: ResourceType, resource_name: &str) {
    const ALLOW: i8 = 3;
    let creation = create_acls::Creation {
        resource_type: resource as i8,
        resource_name,
        principal: "User:ANONYMOUS",
        host: "*",
        operation: operation as i8,
        permission_type: ALLOW,
        ..Default::default()
    };
    let body = call(cluster, 0, 3, &create_acls::Request { creations: vec![creation] });
    assert_eq!(decode::<create_acls::Response>(3, &body).results[0].error_code, ErrorCode::None);
}

#[test]
fn a_group_creates_its_topics_and_survives_the_loss_of_its_coordinator() {
    let mut cluster = start(3, &[("auto.create.topics.enable", "false")]);
    assert_eq!(
        set_group_configs(&cluster, "app", &[("streams.rack.aware.assignment.tags", "zone")]),
        ErrorCode::None
    );
    let request = join("app", vec![changelog("totals", "compact")]);
    let assigned = eventually(&cluster, "tasks", || {
        Some(heartbeat(&cluster, 1, &request)).filter(|r| r.active_tasks != Some(Vec::new()))
    });
    assert_eq!(topic(&cluster, "totals"), Some((4, "compact".to_owned())));
    assert_eq!(assigned.status.unwrap()[0].status_code, StreamsStatus::MissingClientTags as i8);
    let before = describe(&cluster, "app");
    assert_eq!(before.members[0].assignment.active_tasks[0].partitions, [0, 1, 2, 3]);

    cluster.crash(coordinator(&cluster, "app"));
    let request = Request {
        member_epoch: assigned.member_epoch,
        topology: None,
        active_tasks: assigned.active_tasks,
        ..request
    };
    let response = heartbeat(&cluster, 0, &request);
    assert_eq!(response.error_code, ErrorCode::None);
    assert_eq!(response.status, Some(Vec::new()), "version 0 has no status for missing tags");
    assert_eq!(describe(&cluster, "app"), before);
}

#[test]
fn topologies_and_topic_creation_are_authorized() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let cluster = start(1, &[authorizer, ("allow.everyone.if.no.acl.found", "true")]);
    allow_only(&cluster, Operation::Alter, ResourceType::Cluster, "kafka-cluster");
    allow_only(&cluster, Operation::Describe, ResourceType::Topic, "denied");
    let request = join("app", vec![changelog("allowed", "compact"), changelog("denied", "compact")]);
    assert!(status(&cluster, &request).contains("not authorized to CREATE topic denied"));
    assert!(topic(&cluster, "allowed").is_some() && topic(&cluster, "denied").is_none());

    for name in ["__transaction_state", "../escape"] {
        let response = heartbeat(&cluster, 1, &join("other", vec![changelog(name, "delete")]));
        assert_eq!(response.error_code, ErrorCode::StreamsInvalidTopology);
    }
    allow_only(&cluster, Operation::Create, ResourceType::Topic, "allowed");
    assert_eq!(heartbeat(&cluster, 1, &request).error_code, ErrorCode::TopicAuthorizationFailed);
    assert_eq!(describe(&cluster, "app").error_code, ErrorCode::TopicAuthorizationFailed);
    allow_only(&cluster, Operation::AlterConfigs, ResourceType::Group, "closed");
    assert_eq!(
        heartbeat(&cluster, 1, &join("closed", Vec::new())).error_code,
        ErrorCode::GroupAuthorizationFailed
    );
    assert_eq!(describe(&cluster, "closed").error_code, ErrorCode::GroupAuthorizationFailed);
}

#[test]
fn only_valid_internal_topics_count_against_the_controller_mutation_quota() {
    let cluster = start(1, &[]);
    let entry = quotas::Entry {
        entity: vec![quotas::Entity { entity_type: "user".into(), entity_name: None }],
        ops: vec![quotas::Op { key: "controller_mutation_rate", value: 0.1, remove: false }],
    };
    call(&cluster, 0, 1, &quotas::Request { entries: vec![entry], validate_only: false });
    assert!(status(&cluster, &join("invalid", vec![changelog("bad", "shred")])).contains("cleanup.policy"));
    status(&cluster, &join("first", vec![changelog("first", "compact")]));
    assert!(status(&cluster, &join("second", vec![changelog("second", "compact")])).contains("quota"));
    assert!(topic(&cluster, "first").is_some() && topic(&cluster, "second").is_none());
}
