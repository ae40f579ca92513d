//! Tests the KIP-848 consumer group protocol with raw requests against a two-core broker.

use std::borrow::Cow;
use std::time::{Duration, Instant};

use metadata::{Operation, ResourceType};
use uuid::Uuid;
use wire::{
    ErrorCode, Message, Reader, consumer_group_describe as describe, consumer_group_heartbeat as heartbeat,
    create_acls, describe_groups, find_coordinator, leave_group, list_groups, offset_commit, offset_fetch,
};

use crate::harness::{Broker, Client, PATIENCE};

const GROUP: &str = "shop";

fn joins<'a>(member: &'a str, topic: &'a str) -> heartbeat::Request<'a> {
    heartbeat::Request {
        group_id: GROUP,
        member_id: member,
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![topic]),
        topic_partitions: Some(Vec::new()),
        ..heartbeat::Request::default()
    }
}

/// Starts a broker with a four-partition topic. Returns it with a client that has found the group's coordinator.
fn started() -> (Broker, Client) {
    started_with(&[])
}

fn started_with(settings: &[&str]) -> (Broker, Client) {
    let broker = Broker::start_on("0,1", settings);
    let mut client = broker.client();
    assert_eq!(client.create_topic("orders", 4, &[]), ErrorCode::None);
    let request = find_coordinator::Request { coordinator_keys: vec![GROUP], ..Default::default() };
    let body = client.call(4, &request);
    let found = find_coordinator::Response::decode(4, &mut Reader::new(&body)).unwrap();
    assert_eq!(found.coordinators[0].error_code, ErrorCode::None);
    (broker, client)
}

fn sleep_until_tick(
    client: &mut Client,
    version: i16,
    request: &heartbeat::Request<'_>,
) -> heartbeat::Response<'static> {
    let began = Instant::now();
    loop {
        let body = client.call(version, request);
        let response = heartbeat::Response::decode(version, &mut Reader::new(&body)).unwrap();
        if response.error_code == ErrorCode::CoordinatorLoadInProgress && began.elapsed() < PATIENCE {
            std::thread::sleep(Duration::from_millis(10));
            continue;
        }
        return heartbeat::Response {
            error_message: response.error_message.map(|m| Cow::Owned(m.into_owned())),
            member_id: response.member_id.map(|m| Cow::Owned(m.into_owned())),
            ..heartbeat::Response {
                throttle_time_ms: response.throttle_time_ms,
                error_code: response.error_code,
                member_epoch: response.member_epoch,
                heartbeat_interval_ms: response.heartbeat_interval_ms,
                assignment: response.assignment,
                ..heartbeat::Response::default()
            }
        };
    }
}

#[test]
fn member_id_is_assigned_in_version_0_and_required_in_version_1() {
    let (_broker, mut client) = started();
    let told = sleep_until_tick(&mut client, 0, &joins("", "orders"));
    assert_eq!((told.error_code, told.member_epoch, told.heartbeat_interval_ms), (ErrorCode::None, 2, 5000));
    assert!(Uuid::parse_str(&told.member_id.unwrap()).is_ok());
    let owned: usize = told.assignment.unwrap().topic_partitions.iter().map(|t| t.partitions.len()).sum();
    assert_eq!(owned, 4);
    let told = sleep_until_tick(&mut client, 1, &joins("", "orders"));
    assert_eq!(told.error_code, ErrorCode::InvalidRequest);
    assert_eq!(told.error_message.as_deref(), Some("MemberId can't be empty."));
}

#[test]
fn group_is_listed_and_described_as_a_consumer_group() {
    let (mut broker, mut client) = started();
    assert_eq!(sleep_until_tick(&mut client, 1, &joins("one", "orders")).error_code, ErrorCode::None);
    for restarted in [false, true] {
        if restarted {
            broker.restart();
            client = broker.client();
            // The coordinator must reload the group before it handles this heartbeat.
            let again = heartbeat::Request { member_epoch: 2, ..joins("one", "orders") };
            assert_eq!(sleep_until_tick(&mut client, 1, &again).member_epoch, 2);
        }
        let request = list_groups::Request { types_filter: vec!["Consumer"], ..Default::default() };
        let body = client.call(5, &request);
        let listed = list_groups::Response::decode(5, &mut Reader::new(&body)).unwrap();
        assert_eq!(listed.groups.len(), 1);
        assert_eq!((&*listed.groups[0].group_type, &*listed.groups[0].group_state), ("consumer", "Stable"));

        let request = describe::Request { group_ids: vec![GROUP, "other", ""], ..Default::default() };
        let body = client.call(1, &request);
        let described = describe::Response::decode(1, &mut Reader::new(&body)).unwrap();
        let group = &described.groups[0];
        assert_eq!((group.group_epoch, group.assignment_epoch, &*group.assignor_name), (2, 2, "uniform"));
        let member = &group.members[0];
        assert_eq!((&*member.member_id, member.member_epoch, member.member_type), ("one", 2, 1));
        assert_eq!(&*member.assignment.topic_partitions[0].topic_name, "orders");
        assert_eq!(member.assignment, member.target_assignment);
        assert_eq!(described.groups[1].error_code, ErrorCode::GroupIdNotFound);
        assert_eq!(described.groups[1].error_message.as_deref(), Some("Group other not found."));
        assert_eq!(described.groups[2].error_code, ErrorCode::InvalidGroupId);

        let body = client.call(6, &describe_groups::Request { groups: vec![GROUP], ..Default::default() });
        let classic = describe_groups::Response::decode(6, &mut Reader::new(&body)).unwrap();
        assert_eq!(classic.groups[0].error_code, ErrorCode::GroupIdNotFound, "it is no classic group");
    }
}

#[test]
fn leave_group_evicts_a_member_by_member_id_or_instance_id() {
    let (_broker, mut client) = started();
    for (member, member_id, group_instance_id) in [("one", "one", None), ("two", "", Some("host-2"))] {
        let join = heartbeat::Request { instance_id: group_instance_id, ..joins(member, "orders") };
        let joined = sleep_until_tick(&mut client, 1, &join);
        assert_eq!(joined.error_code, ErrorCode::None);
        let members = vec![leave_group::Member { member_id, group_instance_id, ..Default::default() }];
        let request = leave_group::Request { group_id: GROUP, members, ..Default::default() };
        for expected in [ErrorCode::None, ErrorCode::UnknownMemberId] {
            let body = client.call(5, &request);
            let response = leave_group::Response::decode(5, &mut Reader::new(&body)).unwrap();
            assert_eq!(response.members[0].error_code, expected, "{member}");
        }
        let next = heartbeat::Request { member_epoch: joined.member_epoch, ..join };
        assert_eq!(sleep_until_tick(&mut client, 1, &next).error_code, ErrorCode::UnknownMemberId);
    }
}

#[test]
fn offset_commit_and_fetch_reject_a_stale_member_epoch() {
    let (_broker, mut client) = started();
    assert_eq!(sleep_until_tick(&mut client, 1, &joins("one", "orders")).member_epoch, 2);
    let commit = |client: &mut Client, version: i16, epoch: i32| {
        let partition = offset_commit::Partition { committed_offset: 7, ..Default::default() };
        let topic =
            offset_commit::Topic { name: "orders", partitions: vec![partition], ..Default::default() };
        let request = offset_commit::Request {
            group_id: GROUP,
            generation_id_or_member_epoch: epoch,
            member_id: "one",
            topics: vec![topic],
            ..Default::default()
        };
        let body = client.call(version, &request);
        let told = offset_commit::Response::decode(version, &mut Reader::new(&body)).unwrap();
        told.topics[0].partitions[0].error_code
    };
    assert_eq!(commit(&mut client, 9, 2), ErrorCode::None);
    assert_eq!(commit(&mut client, 9, 0), ErrorCode::StaleMemberEpoch);
    assert_eq!(commit(&mut client, 8, 2), ErrorCode::UnsupportedVersion);
    let fetch = |client: &mut Client, member: Option<&'static str>, epoch: i32| {
        let group =
            offset_fetch::Group { group_id: GROUP, member_id: member, member_epoch: epoch, topics: None };
        let body = client.call(9, &offset_fetch::Request { groups: vec![group], ..Default::default() });
        let told = offset_fetch::Response::decode(9, &mut Reader::new(&body)).unwrap();
        (told.groups[0].error_code, told.groups[0].topics.len())
    };
    assert_eq!(fetch(&mut client, Some("one"), 2), (ErrorCode::None, 1));
    assert_eq!(fetch(&mut client, Some("one"), 9), (ErrorCode::StaleMemberEpoch, 0));
    assert_eq!(fetch(&mut client, Some("two"), 2), (ErrorCode::UnknownMemberId, 0));
    assert_eq!(fetch(&mut client, None, -1), (ErrorCode::None, 1));
}

#[test]
fn heartbeat_with_too_many_items_closes_only_its_connection() {
    let (broker, mut client) = started();
    let mut hostile = broker.client();
    let partitions =
        heartbeat::TopicPartitions { topic_id: Uuid::from_u128(1), partitions: vec![0; 210_000] };
    let request =
        heartbeat::Request { topic_partitions: Some(vec![partitions]), ..joins("hostile", "orders") };
    hostile.send(1, &request);
    assert!(hostile.is_closed());
    assert_eq!(sleep_until_tick(&mut client, 1, &joins("one", "orders")).error_code, ErrorCode::None);
}

#[test]
fn topic_created_later_is_assigned_to_a_regex_subscription() {
    let (_broker, mut client) = started();
    let request = heartbeat::Request {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some("pay.*"),
        ..joins("one", "")
    };
    let told = sleep_until_tick(&mut client, 1, &request);
    assert_eq!((told.error_code, told.member_epoch), (ErrorCode::None, 2));
    assert_eq!(client.create_topic("payments", 2, &[]), ErrorCode::None);
    let began = Instant::now();
    loop {
        let again = heartbeat::Request {
            group_id: GROUP,
            member_id: "one",
            member_epoch: 2,
            topic_partitions: Some(Vec::new()),
            ..heartbeat::Request::default()
        };
        let told = sleep_until_tick(&mut client, 1, &again);
        if told.member_epoch == 3 {
            assert_eq!(told.assignment.unwrap().topic_partitions[0].partitions, [0, 1]);
            return;
        }
        assert!(began.elapsed() < PATIENCE, "the group never looked again");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn a_regex_subscription_reveals_no_topic_that_the_client_may_not_describe() {
    let (_broker, mut client) = started_with(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    // Creating an ACL for another user removes this client's access to the topic.
    let hide = |client: &mut Client, topic| {
        let creation = create_acls::Creation {
            resource_type: ResourceType::Topic as i8,
            resource_name: topic,
            principal: "User:other",
            host: "*",
            operation: Operation::Read as i8,
            permission_type: 3,
            ..Default::default()
        };
        client.call(3, &create_acls::Request { creations: vec![creation] });
        assert_eq!(client.metadata_of(topic).0, ErrorCode::TopicAuthorizationFailed);
    };
    let described = |client: &mut Client| {
        let body = client.call(1, &describe::Request { group_ids: vec![GROUP], ..Default::default() });
        let group = describe::Response::decode(1, &mut Reader::new(&body)).unwrap().groups.remove(0);
        let topics = group.members.iter().flat_map(|member| &member.target_assignment.topic_partitions);
        (group.error_code, topics.map(|topic| topic.topic_name.to_string()).collect::<Vec<_>>())
    };
    assert_eq!(client.create_topic("payroll", 1, &[]), ErrorCode::None);
    hide(&mut client, "payroll");
    let request = heartbeat::Request {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some("[a-z]+"),
        ..joins("one", "")
    };
    assert_eq!(sleep_until_tick(&mut client, 1, &request).assignment.unwrap().topic_partitions.len(), 1);
    assert_eq!(described(&mut client), (ErrorCode::None, vec!["orders".to_owned()]));
    hide(&mut client, "orders");
    assert_eq!(described(&mut client), (ErrorCode::TopicAuthorizationFailed, Vec::new()));
}
