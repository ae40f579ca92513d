//! Tests classic consumer groups from a client's point of view: which requests are valid in each state, and their
//! error codes.

use wire::{
    ErrorCode, Message, Reader, delete_groups, describe_groups, list_groups, offset_commit, offset_delete,
    offset_fetch,
};

use crate::harness::Client;
use crate::semantics::member::{Join, TestGroupMember, alone, broker, committed, ready};
use crate::semantics::naming::topic_id;

#[test]
fn dynamic_member_must_rejoin_with_an_assigned_id_from_version_4() {
    let broker = broker(&[]);
    let mut client = broker.client();
    ready(&mut client, "g");
    for version in [4, 9] {
        let group = format!("g{version}");
        ready(&mut client, &group);
        let join = Join { version, ..Join::default() };
        let first = TestGroupMember::new(&group).join(&mut client, join);
        assert_eq!((first.error, first.who.generation), (ErrorCode::MemberIdRequired, -1));
        assert!(!first.who.member.is_empty());
        let second = first.who.join(&mut client, join);
        assert_eq!((second.error, second.who.generation, second.leads), (ErrorCode::None, 1, true));
        assert_eq!(second.members, [first.who.member]);
        let fixed = format!("s{version}");
        ready(&mut client, &fixed);
        let at_once = TestGroupMember::instance(&fixed, "i")
            .join(&mut client, Join { version: version.max(5), ..join });
        assert_eq!((at_once.error, at_once.who.generation), (ErrorCode::None, 1));
    }
    assert_eq!(
        TestGroupMember::new("g").join(&mut client, Join::default()).error,
        ErrorCode::None,
        "before version 4"
    );
}

#[test]
fn invalid_group_requests_return_the_matching_error_codes() {
    let broker = broker(&["group.min.session.timeout.ms=1000", "group.max.session.timeout.ms=60000"]);
    let mut client = broker.client();
    client.create_topic("t", 1, &[]);
    ready(&mut client, "g");
    let who = alone(&mut client, "g");
    assert_eq!(who.heartbeat(&mut client), ErrorCode::None);
    let wrong = TestGroupMember { generation: 7, ..who.clone() };
    assert_eq!(wrong.heartbeat(&mut client), ErrorCode::IllegalGeneration);
    assert_eq!(wrong.sync(&mut client, &[]).0, ErrorCode::IllegalGeneration);
    assert_eq!(wrong.commit(&mut client, 1, None), ErrorCode::IllegalGeneration);
    let stranger = TestGroupMember { member: "nobody".to_owned(), ..who.clone() };
    assert_eq!(stranger.heartbeat(&mut client), ErrorCode::UnknownMemberId);
    assert_eq!(stranger.sync(&mut client, &[]).0, ErrorCode::UnknownMemberId);
    assert_eq!(stranger.commit(&mut client, 1, None), ErrorCode::UnknownMemberId);
    assert_eq!(stranger.leave(&mut client), ErrorCode::UnknownMemberId);
    assert_eq!(stranger.join(&mut client, Join::default()).error, ErrorCode::UnknownMemberId);
    let new = TestGroupMember::new("g");
    for session_ms in [0, 999, 60_001, -1, i32::MIN, i32::MAX] {
        let join = Join { session_ms, ..Join::default() };
        assert_eq!(new.join(&mut client, join).error, ErrorCode::InvalidSessionTimeout, "{session_ms}");
    }
    for join in [
        Join { protocol_type: "connect", ..Join::default() },
        Join { protocols: &["roundrobin"], ..Join::default() },
        Join { protocols: &[], ..Join::default() },
        Join { protocol_type: "", ..Join::default() },
    ] {
        assert_eq!(new.join(&mut client, join).error, ErrorCode::InconsistentGroupProtocol);
    }
    assert_eq!(who.heartbeat(&mut client), ErrorCode::None, "nothing of that disturbed the group");
    assert_eq!(who.commit(&mut client, 1, None), ErrorCode::None);
}

#[test]
fn heartbeats_signal_a_rebalance_and_commits_fail_while_it_completes() {
    let broker = broker(&[]);
    let (mut one, mut two) = (broker.client(), broker.client());
    one.create_topic("t", 1, &[]);
    ready(&mut one, "g");
    let first = alone(&mut one, "g");
    TestGroupMember::new("g").send_join(&mut two, Join::default());
    while first.heartbeat(&mut one) == ErrorCode::None {}
    assert_eq!(first.heartbeat(&mut one), ErrorCode::RebalanceInProgress);
    assert_eq!(first.commit(&mut one, 3, None), ErrorCode::None, "what was read may still be committed");
    let joined = first.join(&mut one, Join::default());
    let second = TestGroupMember::new("g").joined(&mut two, 3);
    assert_eq!((joined.who.generation, second.who.generation), (2, 2), "once for both");
    assert_eq!((joined.leads, second.leads), (true, false));
    assert_eq!((joined.members.len(), second.members.len()), (2, 0), "only the leader is told who is in");
    assert_eq!(joined.who.heartbeat(&mut one), ErrorCode::None);
    assert_eq!(joined.who.commit(&mut one, 4, None), ErrorCode::RebalanceInProgress);
    let parts: [(&str, &[u8]); 2] = [(&joined.who.member, b"left"), (&second.who.member, b"right")];
    second.who.send_sync(&mut two, &[]);
    assert_eq!(joined.who.sync(&mut one, &parts), (ErrorCode::None, b"left".to_vec()));
    assert_eq!(second.who.synced(&mut two), (ErrorCode::None, b"right".to_vec()));
    assert_eq!(joined.who.commit(&mut one, 4, None), ErrorCode::None);
    assert_eq!(first.commit(&mut one, 5, None), ErrorCode::IllegalGeneration);
    assert_eq!(second.who.leave(&mut two), ErrorCode::None);
    while joined.who.heartbeat(&mut one) == ErrorCode::None {}
    assert_eq!(joined.who.heartbeat(&mut one), ErrorCode::RebalanceInProgress);
}

#[test]
fn static_member_keeps_its_assignment_and_fences_its_old_instance() {
    let broker = broker(&[]);
    let (mut one, mut two) = (broker.client(), broker.client());
    ready(&mut one, "g");
    let join = Join { version: 5, ..Join::default() };
    let old = TestGroupMember::instance("g", "i").join(&mut one, join);
    assert_eq!(old.who.sync(&mut one, &[(&old.who.member, b"mine")]).0, ErrorCode::None);
    let new = TestGroupMember::instance("g", "i").join(&mut two, join);
    assert_eq!((new.error, new.who.generation), (ErrorCode::None, 1), "no rebalance");
    assert_ne!(new.who.member, old.who.member);
    assert_eq!(new.who.sync(&mut two, &[]), (ErrorCode::None, b"mine".to_vec()));
    assert_eq!(new.who.heartbeat(&mut two), ErrorCode::None);
    assert_eq!(old.who.heartbeat(&mut one), ErrorCode::FencedInstanceId);
    assert_eq!(old.who.sync(&mut one, &[]).0, ErrorCode::FencedInstanceId);
    assert_eq!(old.who.commit_code(&mut one), ErrorCode::FencedInstanceId);
    assert_eq!(old.who.join(&mut one, join).error, ErrorCode::FencedInstanceId);
    assert_eq!(old.who.leave(&mut one), ErrorCode::FencedInstanceId);
}

impl TestGroupMember {
    /// Creates topic `t`, commits an offset for it, and returns the error code.
    fn commit_code(&self, client: &mut Client) -> ErrorCode {
        client.create_topic("t", 1, &[]);
        self.commit(client, 1, None)
    }
}

#[test]
fn non_member_can_commit_offsets_only_while_the_group_is_empty() {
    let mut broker = broker(&[]);
    let mut client = broker.client();
    client.create_topic("t", 1, &[]);
    ready(&mut client, "g");
    let outsider = TestGroupMember::new("g");
    assert_eq!(committed(&mut client, "g"), (ErrorCode::None, -1, -1, String::new()), "none is no error");
    assert_eq!(outsider.commit(&mut client, 3, Some("at three")), ErrorCode::None);
    assert_eq!(committed(&mut client, "g"), (ErrorCode::None, 3, 5, "at three".to_owned()));
    let who = alone(&mut client, "g");
    assert_eq!(outsider.commit(&mut client, 4, None), ErrorCode::UnknownMemberId);
    assert_eq!(who.commit(&mut client, 5, Some("")), ErrorCode::None);
    assert_eq!(who.leave(&mut client), ErrorCode::None);
    assert_eq!(outsider.commit(&mut client, 6, Some("out")), ErrorCode::None);
    broker.restart();
    let mut client = broker.client();
    ready(&mut client, "g");
    assert_eq!(committed(&mut client, "g"), (ErrorCode::None, 6, 5, "out".to_owned()));
}

#[test]
fn offset_fetch_without_a_coordinator_returns_not_coordinator() {
    let broker = broker(&[]);
    let mut client = broker.client();
    // No FindCoordinator request has been sent, so there is no coordinator yet.
    for version in 1..=10 {
        let mut request = offset_fetch::Request::default();
        if version < 8 {
            request.group_id = "g";
            request.topics = Some(vec![offset_fetch::Topic { name: "t", partition_indexes: vec![0] }]);
        } else {
            let topic =
                offset_fetch::GroupTopic { name: "t", partition_indexes: vec![0], ..Default::default() };
            let topics = Some(vec![topic]);
            request.groups = vec![offset_fetch::Group { group_id: "g", topics, ..Default::default() }];
        }
        let body = client.call(version, &request);
        let answer = offset_fetch::Response::decode(version, &mut Reader::new(&body)).unwrap();
        let (error, partitions) = match version {
            1 => (answer.topics[0].partitions[0].error_code, 0),
            2..8 => (answer.error_code, answer.topics.len()),
            _ => (answer.groups[0].error_code, answer.groups[0].topics.len()),
        };
        assert_eq!((error, partitions), (ErrorCode::NotCoordinator, 0), "version {version}");
    }
}

#[test]
fn offsets_are_committed_and_fetched_by_topic_id() {
    let broker = broker(&[]);
    let mut client = broker.client();
    client.create_topic("t", 1, &[]);
    ready(&mut client, "g");
    let id = topic_id(&mut client, "t");
    let unknown = uuid::Uuid::from_u128(9);
    let topics = [id, unknown].map(|topic_id| offset_commit::Topic {
        topic_id,
        partitions: vec![offset_commit::Partition { committed_offset: 7, ..Default::default() }],
        ..Default::default()
    });
    let request = offset_commit::Request { group_id: "g", topics: topics.to_vec(), ..Default::default() };
    let body = client.call(10, &request);
    let answer = offset_commit::Response::decode(10, &mut Reader::new(&body)).unwrap();
    let codes: Vec<ErrorCode> = answer.topics.iter().map(|t| t.partitions[0].error_code).collect();
    assert_eq!(codes, [ErrorCode::None, ErrorCode::UnknownTopicId]);
    let topics = [id, unknown].map(|topic_id| offset_fetch::GroupTopic {
        topic_id,
        partition_indexes: vec![0],
        ..Default::default()
    });
    let group = offset_fetch::Group { group_id: "g", topics: Some(topics.to_vec()), ..Default::default() };
    let body = client.call(10, &offset_fetch::Request { groups: vec![group], ..Default::default() });
    let answer = offset_fetch::Response::decode(10, &mut Reader::new(&body)).unwrap();
    let found: Vec<(ErrorCode, i64)> = answer.groups[0]
        .topics
        .iter()
        .map(|t| (t.partitions[0].error_code, t.partitions[0].committed_offset))
        .collect();
    assert_eq!(found, [(ErrorCode::None, 7), (ErrorCode::UnknownTopicId, -1)]);
}

#[test]
fn unknown_group_is_described_as_dead_and_as_an_error_from_version_6() {
    let broker = broker(&[]);
    let mut client = broker.client();
    ready(&mut client, "g");
    alone(&mut client, "g");
    for version in 0..=6 {
        let request = describe_groups::Request { groups: vec!["g", "absent"], ..Default::default() };
        let body = client.call(version, &request);
        let answer = describe_groups::Response::decode(version, &mut Reader::new(&body)).unwrap();
        let seen: Vec<_> =
            answer.groups.iter().map(|g| (g.error_code, g.group_state.as_ref(), g.members.len())).collect();
        let missing = if version >= 6 { ErrorCode::GroupIdNotFound } else { ErrorCode::None };
        assert_eq!(seen, [(ErrorCode::None, "Stable", 1), (missing, "Dead", 0)], "version {version}");
    }
}

#[test]
fn active_groups_and_subscribed_offsets_cannot_be_deleted() {
    let broker = broker(&[]);
    let mut client = broker.client();
    client.create_topic("t", 1, &[]);
    ready(&mut client, "g");
    let who = subscribed(&mut client, "g");
    assert_eq!(who.commit(&mut client, 2, None), ErrorCode::None);
    let delete = |client: &mut Client, group| {
        let body = client.call(2, &delete_groups::Request { groups_names: vec![group] });
        delete_groups::Response::decode(2, &mut Reader::new(&body)).unwrap().results[0].error_code
    };
    let delete_offset = |client: &mut Client, group_id, partition_index| {
        let topic = offset_delete::Topic {
            name: "t",
            partitions: vec![offset_delete::Partition { partition_index }],
        };
        let body = client.call(0, &offset_delete::Request { group_id, topics: vec![topic] });
        let answer = offset_delete::Response::decode(0, &mut Reader::new(&body)).unwrap();
        answer.topics.first().map_or(answer.error_code, |t| t.partitions[0].error_code)
    };
    assert_eq!(delete(&mut client, "g"), ErrorCode::NonEmptyGroup);
    assert_eq!(delete_offset(&mut client, "g", 0), ErrorCode::GroupSubscribedToTopic);
    assert_eq!(delete_offset(&mut client, "g", 1), ErrorCode::UnknownTopicOrPartition);
    assert_eq!(delete_offset(&mut client, "", 0), ErrorCode::InvalidGroupId);
    assert_eq!(delete(&mut client, "absent"), ErrorCode::GroupIdNotFound);
    assert_eq!(delete_offset(&mut client, "absent", 0), ErrorCode::GroupIdNotFound);
    assert_eq!(who.leave(&mut client), ErrorCode::None);
    assert_eq!(delete_offset(&mut client, "g", 0), ErrorCode::None);
    assert_eq!(committed(&mut client, "g").1, -1);
    assert_eq!(TestGroupMember::new("g").commit(&mut client, 9, None), ErrorCode::None);
    assert_eq!(delete(&mut client, "g"), ErrorCode::None);
    assert_eq!(committed(&mut client, "g").1, -1);
    let body = client.call(5, &list_groups::Request::default());
    assert_eq!(list_groups::Response::decode(5, &mut Reader::new(&body)).unwrap().groups, []);
}

/// Creates a stable group with one member that subscribes to `t`.
fn subscribed(client: &mut Client, group: &str) -> TestGroupMember {
    use wire::join_group::{Protocol, Request, Response};
    // A version 0 consumer subscription, with one topic and no user data.
    let metadata = [&[0, 0, 0, 0, 0, 1, 0, 1, b't'][..], &[0xff; 4]].concat();
    let request = Request {
        group_id: group,
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer",
        protocols: vec![Protocol { name: "range", metadata: &metadata }],
        ..Default::default()
    };
    let body = client.call(3, &request);
    let joined = Response::decode(3, &mut Reader::new(&body)).unwrap();
    assert_eq!(joined.error_code, ErrorCode::None);
    let who = TestGroupMember {
        member: joined.member_id.to_string(),
        generation: joined.generation_id,
        ..TestGroupMember::new(group)
    };
    assert_eq!(who.sync(client, &[(&who.member, b"t-0")]).0, ErrorCode::None);
    who
}
