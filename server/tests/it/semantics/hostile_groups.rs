//! Tests group clients that send invalid or excessive requests, or disappear. The broker must return Kafka's errors,
//! bound its memory use, and keep serving other clients.

use wire::{
    ErrorCode, Message, Reader, consumer_group_describe, describe_groups, list_groups, offset_commit,
    offset_fetch,
};

use crate::harness::{Broker, Client, Want, batch};
use crate::semantics::member::{Join, TestGroupMember, alone, broker, committed, ready};

/// Asserts that the broker still serves other groups and producers.
fn is_alive(broker: &Broker) {
    let mut client = broker.client();
    client.create_topic("alive", 2, &[]);
    for partition in 0..2 {
        assert_eq!(client.produce("alive", partition, -1, &batch(&[b"x"])).0, ErrorCode::None);
    }
    for group in ["alive-1", "alive-2", "alive-3", "alive-4"] {
        ready(&mut client, group);
        let who = alone(&mut client, group);
        assert_eq!(who.heartbeat(&mut client), ErrorCode::None);
        assert_eq!(who.leave(&mut client), ErrorCode::None);
    }
}

#[test]
fn empty_or_oversized_group_ids_are_rejected() {
    let broker = broker(&[]);
    let mut client = broker.client();
    client.create_topic("t", 1, &[]);
    ready(&mut client, "g");
    ready(&mut client, "");
    // Only flexible versions can encode an oversized string.
    let join = || Join { version: 6, ..Join::default() };

    let who = TestGroupMember { member: "m".to_owned(), generation: 1, ..TestGroupMember::new("") };
    assert_eq!(TestGroupMember::new("").join(&mut client, join()).error, ErrorCode::InvalidGroupId);
    assert_eq!(who.heartbeat(&mut client), ErrorCode::InvalidGroupId);
    assert_eq!(who.sync(&mut client, &[]).0, ErrorCode::InvalidGroupId);
    assert_eq!(who.leave(&mut client), ErrorCode::InvalidGroupId);

    let (oversized, mut joining, mut committing) = ("g".repeat(32_768), broker.client(), broker.client());
    TestGroupMember::new(&oversized).send_join(&mut joining, join());
    committing.send(8, &offset_commit::Request { group_id: &oversized, ..Default::default() });
    assert!(joining.is_closed() && committing.is_closed());

    // Kafka accepts offset commits for the empty group ID, for legacy consumers.
    assert_eq!(TestGroupMember::new("").commit(&mut client, 1, None), ErrorCode::None);
    is_alive(&broker);
}

#[test]
fn oversized_offset_metadata_fails_only_its_own_partition() {
    let broker = broker(&["offset.metadata.max.bytes=100"]);
    let mut client = broker.client();
    client.create_topic("t", 2, &[]);
    ready(&mut client, "g");
    let (fits, exceeds, far) = ("x".repeat(100), "x".repeat(101), "x".repeat(32_767));
    let commit = |client: &mut Client, texts: [&str; 2]| -> Vec<ErrorCode> {
        let partitions = texts.iter().zip(0..).map(|(text, partition_index)| offset_commit::Partition {
            partition_index,
            committed_offset: 8,
            committed_metadata: Some((*text).into()),
            ..Default::default()
        });
        let topic =
            offset_commit::Topic { name: "t", partitions: partitions.collect(), ..Default::default() };
        let request = offset_commit::Request { group_id: "g", topics: vec![topic], ..Default::default() };
        let body = client.call(8, &request);
        let answer = offset_commit::Response::decode(8, &mut Reader::new(&body)).unwrap();
        answer.topics[0].partitions.iter().map(|p| p.error_code).collect()
    };
    let too_large = ErrorCode::OffsetMetadataTooLarge;
    assert_eq!(commit(&mut client, [&fits, &exceeds]), [ErrorCode::None, too_large]);
    assert_eq!(commit(&mut client, [&far, &far]), [too_large, too_large]);
    assert_eq!(committed(&mut client, "g").1, 8);
}

#[test]
fn repeated_groups_and_partitions_are_returned_once() {
    let broker = broker(&[]);
    let mut client = broker.client();
    client.create_topic("t", 1, &[]);
    ready(&mut client, "g");
    let who = alone(&mut client, "g");
    assert_eq!(who.commit(&mut client, 7, Some("text")), ErrorCode::None);

    let groups = vec!["g"; 10_000];
    let body = client.call(5, &describe_groups::Request { groups, ..Default::default() });
    let told = describe_groups::Response::decode(5, &mut Reader::new(&body)).unwrap();
    assert_eq!(told.groups.iter().map(|g| g.members.len()).collect::<Vec<_>>(), [1]);

    let group_ids = vec!["g"; 10_000];
    let body = client.call(1, &consumer_group_describe::Request { group_ids, ..Default::default() });
    let told = consumer_group_describe::Response::decode(1, &mut Reader::new(&body)).unwrap();
    assert_eq!(told.groups.len(), 1);

    let all = offset_fetch::Group { group_id: "g", topics: None, member_epoch: -1, ..Default::default() };
    let groups = vec![all; 10_000];
    let body = client.call(8, &offset_fetch::Request { groups, ..Default::default() });
    let told = offset_fetch::Response::decode(8, &mut Reader::new(&body)).unwrap();
    assert_eq!(told.groups.iter().map(|g| g.topics.len()).collect::<Vec<_>>(), [1]);

    let topic = offset_fetch::GroupTopic { name: "t", partition_indexes: vec![0; 5], ..Default::default() };
    let topics = Some(vec![topic; 2_000]);
    let group = offset_fetch::Group { group_id: "g", topics, member_epoch: -1, ..Default::default() };
    let body = client.call(8, &offset_fetch::Request { groups: vec![group], ..Default::default() });
    let told = offset_fetch::Response::decode(8, &mut Reader::new(&body)).unwrap();
    let partitions = told.groups[0].topics.iter().flat_map(|t| &t.partitions);
    assert_eq!(partitions.map(|p| p.committed_offset).collect::<Vec<_>>(), [7]);
    is_alive(&broker);
}

#[test]
fn invalid_assignments_do_not_affect_other_members() {
    let broker = broker(&[]);
    let (mut one, mut two) = (broker.client(), broker.client());
    ready(&mut one, "g");
    let first = alone(&mut one, "g");
    TestGroupMember::new("g").send_join(&mut two, Join::default());
    while first.heartbeat(&mut one) == ErrorCode::None {}
    let leader = first.join(&mut one, Join::default()).who;
    let other = TestGroupMember::new("g").joined(&mut two, 3).who;
    // The follower sends assignments, which must be ignored. The leader's assignments name unknown members, and name
    // the leader twice.
    other.send_sync(&mut two, &[(&leader.member, b"stolen"), (&other.member, b"mine, all of it")]);
    let lies: [(&str, &[u8]); 4] =
        [("stranger", b"x"), (&leader.member, b"first"), ("", b"y"), (&leader.member, b"second")];
    let (error, own) = leader.sync(&mut one, &lies);
    assert_eq!(error, ErrorCode::None);
    assert!(own == b"first" || own == b"second", "{own:?}");
    assert_eq!(other.synced(&mut two), (ErrorCode::None, vec![]), "who was left out has nothing");
    assert_eq!(other.heartbeat(&mut two), ErrorCode::None);
    let stranger = TestGroupMember { member: "stranger".to_owned(), ..leader.clone() };
    assert_eq!(stranger.heartbeat(&mut one), ErrorCode::UnknownMemberId);
    is_alive(&broker);
}

#[test]
fn thousands_of_abandoned_joins_do_not_lock_out_other_members() {
    const MEMBERS: usize = 3000;
    const SIZE_MAX: usize = 50;
    let size = format!("group.max.size={SIZE_MAX}");
    let broker = broker(&[&size]);
    let mut client = broker.client();
    ready(&mut client, "crowd");
    // Each client gets a member ID or joins, then disconnects and never returns.
    let mut pipelines = [broker.client(), broker.client()];
    for _ in 0..MEMBERS {
        // Use a long session timeout, so that no pending member ID expires during the test.
        let join = Join { version: 4, session_ms: 300_000, ..Join::default() };
        TestGroupMember::new("crowd").send_join(&mut pipelines[0], join);
    }
    let mut full = 0;
    for number in 0..MEMBERS {
        let correlation = (number + 1) as i32;
        let body = pipelines[0].receive(wire::ApiKey::JoinGroup, 4, correlation);
        let answer = wire::join_group::Response::decode(4, &mut Reader::new(&body)).unwrap();
        match answer.error_code {
            ErrorCode::MemberIdRequired => {}
            ErrorCode::GroupMaxSizeReached => full += 1,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(full, MEMBERS - SIZE_MAX, "ids that were given count as members");
    drop(pipelines);
    for number in 0..200 {
        let group = format!("crowd-{number}");
        let mut hasty = broker.client();
        TestGroupMember::new(&group).send_join(&mut hasty, Join::default());
    }
    is_alive(&broker);
    let body = client.call(5, &list_groups::Request::default());
    let listed = list_groups::Response::decode(5, &mut Reader::new(&body)).unwrap();
    assert_eq!(listed.error_code, ErrorCode::None);
    assert!(listed.groups.iter().any(|g| g.group_id == "crowd"));
}

#[test]
fn response_for_a_disconnected_member_is_not_sent_to_another_client() {
    let broker = broker(&[]);
    let mut client = broker.client();
    client.create_topic("t", 1, &[]);
    for number in 0..8 {
        let group = format!("g{number}");
        ready(&mut client, &group);
        let stays = alone(&mut client, &group);
        let mut hasty = broker.client();
        TestGroupMember::new(&group).send_join(&mut hasty, Join::default());
        while stays.heartbeat(&mut client) == ErrorCode::None {}
        drop(hasty);
        // Wait briefly, so that the broker notices the disconnect.
        client.fetch("t", 0, 0, Want { max_wait_ms: 50, ..Want::default() });
        let joined = stays.join(&mut client, Join::default());
        assert_eq!((joined.error, joined.who.member), (ErrorCode::None, stays.member.clone()));
        assert_eq!(joined.members.len(), 2);
    }
}

#[test]
fn vanished_member_loses_its_assignment_after_the_session_timeout() {
    let broker = broker(&["group.min.session.timeout.ms=100"]);
    let mut client = broker.client();
    ready(&mut client, "g");
    let short = Join { session_ms: 300, ..Join::default() };
    let mut hasty = broker.client();
    let gone = TestGroupMember::new("g").join(&mut hasty, short);
    assert_eq!(gone.who.sync(&mut hasty, &[(&gone.who.member, b"all")]).0, ErrorCode::None);
    drop(hasty);
    let heir = TestGroupMember::new("g").join(&mut client, Join::default());
    assert_eq!((heir.error, heir.leads, heir.members.len()), (ErrorCode::None, true, 1));
    assert_eq!(heir.who.sync(&mut client, &[(&heir.who.member, b"all")]), (ErrorCode::None, b"all".to_vec()));
    assert_eq!(gone.who.heartbeat(&mut client), ErrorCode::UnknownMemberId);
}
