//! Tests of the group coordinator through its public API. They supply requests and the time, and check the responses
//! and records.

mod assignment_epochs;
mod consumer;
mod exclusive_ownership;
mod group_configs;
mod harness;
mod inconsistent_records;
mod large_groups;
mod member_timers;
mod memory_budget;
mod migration;
mod offset_retention;
mod queued_joins;
mod racks;
mod regex_acls;
mod share;
mod static_and_regex;
mod stored_records;
mod streams;
mod test_members;
mod transactions;

use std::time::Duration;

use coordinator::group::{
    Coordinator, Effect, GroupError, GroupRequest, GroupResponse, JoinGroupRequest, JoinGroupResponse,
    LeavingMember, MemberRef, State, Token, partition_of,
};
use harness::*;
use metadata::config::GroupSettings;

#[test]
fn group_maps_to_the_same_offsets_partition_as_in_kafka() {
    // "a".hashCode() is 97. A string whose hash is Integer.MIN_VALUE maps to partition 0.
    for (group, partition) in [("a", 47), ("", 0), ("polygenelubricants", 0)] {
        assert_eq!(partition_of(group, 50), partition, "{group}");
    }
}

#[test]
fn dynamic_member_gets_member_id_required_and_rejoins_with_the_id() {
    let mut world = World::new(settings());
    let mut ask = join("", None, "a", 1);
    ask.known_id_required = true;
    let id = world.ask(GroupRequest::Join(ask));
    let (error, member) = world.join_error(id);
    assert_eq!((error, member.as_str()), (GroupError::MemberIdRequired, "client-id1"));
    let id = world.join(&member, None, "a");
    let joined = world.joined(id);
    assert_eq!((joined.generation, joined.leader.as_str()), (1, "client-id1"));
}

#[test]
fn unused_member_id_delays_a_rebalance_only_until_its_session_expires() {
    let mut world = World::new(settings());
    let mut ask = join("", None, "a", 1);
    ask.known_id_required = true;
    let id = world.ask(GroupRequest::Join(ask));
    world.join_error(id);
    let id = world.join("", None, "a");
    assert!(world.waits(id), "the other may still come");
    world.pass(SESSION);
    assert_eq!(world.joined(id).generation, 1);
}

#[test]
fn initial_rebalance_delay_is_extended_when_more_members_join() {
    let delay = Duration::from_secs(3);
    let mut world = World::new(GroupSettings { initial_rebalance_delay: delay, ..settings() });
    let first = world.join("", None, "a");
    world.pass(Duration::from_secs(2));
    let second = world.join("", None, "a");
    world.pass(Duration::from_secs(2));
    assert!(world.waits(first) && world.waits(second), "extended by the second member");
    world.pass(Duration::from_secs(2));
    let (first, second) = (world.joined(first), world.joined(second));
    assert_eq!((first.generation, second.generation), (1, 1));
    assert_eq!(first.members.len() + second.members.len(), 2, "only the leader is told the members");
}

#[test]
fn members_get_their_assignments_once_they_are_durable() {
    let mut world = World::new(settings());
    let leader = world.stable();
    let other = world.join("", None, "b");
    assert_eq!(world.heartbeat(&leader), Err(GroupError::RebalanceInProgress));
    let again = world.join(&leader.member, None, "a");
    let (leader, other) = (world.joined(again), world.joined(other));
    assert_eq!((leader.generation, leader.members.len(), other.members.len()), (2, 2, 0));

    world.hold();
    let follower = world.sync(&other, &[]);
    let chief = world.sync(&leader, &[(&leader.member, "half"), (&other.member, "other half")]);
    assert!(world.waits(follower) && world.waits(chief), "nothing is told before it is durable");
    world.let_go(Ok(()));
    assert_eq!(world.synced(follower).assignment, "other half");
    assert_eq!(world.synced(chief).assignment, "half");
    assert_eq!(world.state(), Some(State::Stable));
}

#[test]
fn failed_assignment_append_starts_another_rebalance() {
    let mut world = World::new(settings());
    let id = world.join("", None, "a");
    let joined = world.joined(id);
    world.hold();
    let sync = world.sync(&joined, &[(&joined.member, "all")]);
    world.let_go(Err(GroupError::NotCoordinator));
    assert_eq!(world.answer(sync), GroupResponse::Sync(Err(GroupError::NotCoordinator)));
    assert_eq!(world.state(), Some(State::PreparingRebalance));
}

#[test]
fn members_that_do_not_rejoin_are_removed_after_the_rebalance_timeout() {
    let mut world = World::new(settings());
    let silent = world.stable();
    let id = world.join("", None, "b");
    world.pass(SESSION / 2);
    assert!(world.waits(id));
    world.pass(REBALANCE);
    let joined = world.joined(id);
    assert_eq!(joined.members.len(), 1);
    assert_eq!(world.heartbeat(&silent), Err(GroupError::UnknownMemberId));
}

#[test]
fn member_expires_only_when_its_heartbeats_stop() {
    let mut world = World::new(settings());
    let joined = world.stable();
    for _ in 0..5 {
        world.pass(SESSION / 2);
        assert_eq!(world.heartbeat(&joined), Ok(()));
    }
    world.pass(SESSION + Duration::from_secs(1));
    assert_eq!(world.state(), Some(State::Empty));
    assert_eq!(world.heartbeat(&joined), Err(GroupError::UnknownMemberId));
}

#[test]
fn broker_pause_does_not_expire_members() {
    let mut world = World::new(settings());
    let joined = world.stable();
    world.pass(Duration::from_secs(1));
    world.now += SESSION * 3;
    world.look();
    assert_eq!(world.heartbeat(&joined), Ok(()), "what the broker slept through does not count");
    world.pass(SESSION + Duration::from_secs(1));
    assert_eq!(world.state(), Some(State::Empty), "its sessions still end");
}

#[test]
fn wrong_generation_unknown_member_and_invalid_session_timeout_are_rejected() {
    let mut world = World::new(settings());
    let joined = world.stable();
    let old = JoinGroupResponse { generation: joined.generation - 1, ..joined.clone() };
    assert_eq!(world.heartbeat(&old), Err(GroupError::IllegalGeneration));
    let stranger = JoinGroupResponse { member: "stranger".to_owned(), ..joined };
    assert_eq!(world.heartbeat(&stranger), Err(GroupError::UnknownMemberId));
    let id = world.join("stranger", None, "a");
    assert_eq!(world.join_error(id).0, GroupError::UnknownMemberId);
    let mut ask = join("", None, "a", 9);
    ask.session = Duration::from_millis(1);
    let id = world.ask(GroupRequest::Join(ask));
    assert_eq!(world.join_error(id).0, GroupError::InvalidSessionTimeout);
    let mut ask = join("", None, "a", 10);
    ask.protocols[0].name = "sticky".to_owned();
    let id = world.ask(GroupRequest::Join(ask));
    assert_eq!(world.join_error(id).0, GroupError::InconsistentGroupProtocol);
    let mut ask = join("", None, "a", 11);
    ask.who.group.clear();
    let id = world.ask(GroupRequest::Join(ask));
    assert_eq!(world.join_error(id).0, GroupError::InvalidGroupId);
}

#[test]
fn full_group_rejects_new_members() {
    let mut world = World::new(GroupSettings { members_max: 1, ..settings() });
    world.stable();
    let id = world.join("", None, "b");
    assert_eq!(world.join_error(id).0, GroupError::GroupMaxSizeReached);
}

#[test]
fn number_of_pending_member_ids_is_limited() {
    let mut coordinator = Coordinator::new(settings());
    let now = at(Duration::from_secs(1));
    let mut given = 0;
    for n in 0..300_000 {
        let mut out = Vec::new();
        let ask = JoinGroupRequest { known_id_required: true, ..join("", None, "a", n) };
        coordinator.ask(now, Token(n), GroupRequest::Join(ask), &mut out);
        match &out[..] {
            [Effect::Answer(_, GroupResponse::Join(Err((GroupError::MemberIdRequired, _))))] => given += 1,
            [Effect::Answer(_, GroupResponse::Join(Err((GroupError::GroupMaxSizeReached, _))))] => break,
            other => panic!("neither an id nor a refusal: {other:?}"),
        }
    }
    assert_eq!(given, 200_000);
}

#[test]
fn static_member_rejoins_without_a_rebalance_and_its_old_id_is_fenced() {
    let mut world = World::new(settings());
    let id = world.join("", Some("till-1"), "a");
    let before = world.joined(id);
    let id = world.sync(&before, &[(&before.member, "everything")]);
    world.synced(id);

    let id = world.join("", Some("till-1"), "a");
    let after = world.joined(id);
    assert_ne!(after.member, before.member);
    assert_eq!(after.generation, before.generation, "no rebalance");
    assert_eq!(after.leader, before.member, "a client that cannot skip must not assign");
    let id = world.sync(&after, &[]);
    assert_eq!(world.synced(id).assignment, "everything");
    let fenced = MemberRef { instance: Some("till-1".to_owned()), ..who(&before) };
    let id = world.ask(GroupRequest::Heartbeat(fenced));
    assert_eq!(world.answer(id), GroupResponse::Heartbeat(Err(GroupError::FencedInstanceId)));
}

#[test]
fn group_becomes_empty_when_its_last_member_leaves() {
    let mut world = World::new(settings());
    let joined = world.stable();
    let leaver = LeavingMember { member: joined.member.clone(), instance: None };
    let stranger = LeavingMember { member: "stranger".to_owned(), instance: None };
    let id = world.ask(GroupRequest::Leave { group: GROUP.to_owned(), members: vec![leaver, stranger] });
    let GroupResponse::Leave(Ok(left)) = world.answer(id) else { panic!("not a leave") };
    assert_eq!([left[0].result, left[1].result], [Ok(()), Err(GroupError::UnknownMemberId)]);
    assert_eq!(world.state(), Some(State::Empty));
    assert_eq!(world.coordinator.describe(GROUP).map(|d| d.members.len()), Some(0));
}

#[test]
fn offset_commit_is_acknowledged_and_visible_only_once_durable() {
    let mut world = World::new(settings());
    let joined = world.stable();
    world.hold();
    let id = world.commit(who(&joined), 42);
    assert!(world.waits(id));
    assert_eq!(world.offset(), None);
    world.let_go(Ok(()));
    assert_eq!(world.committed(id), Ok(()));
    assert_eq!(world.offset(), Some(42));

    world.hold();
    let id = world.commit(who(&joined), 43);
    world.let_go(Err(GroupError::NotCoordinator));
    assert_eq!(world.committed(id), Err(GroupError::NotCoordinator));
    assert_eq!(world.offset(), Some(42));
}

#[test]
fn commits_are_accepted_in_preparing_rebalance_but_not_in_completing_rebalance() {
    let mut world = World::new(settings());
    let joined = world.stable();
    let other = world.join("", None, "b");
    let id = world.commit(who(&joined), 1);
    assert_eq!(world.committed(id), Ok(()), "preparing");
    let again = world.join(&joined.member, None, "a");
    let joined = world.joined(again);
    world.joined(other);
    let id = world.commit(who(&joined), 2);
    assert_eq!(world.committed(id), Err(GroupError::RebalanceInProgress), "completing");
    assert_eq!(world.heartbeat(&joined), Ok(()));
}

#[test]
fn non_member_can_commit_only_to_an_empty_group() {
    let mut world = World::new(settings());
    let id = world.commit(outsider(), 7);
    assert_eq!(world.committed(id), Ok(()));
    world.stable();
    let id = world.commit(outsider(), 8);
    assert_eq!(world.committed(id), Err(GroupError::UnknownMemberId));
    let elsewhere =
        MemberRef { group: "nobody".to_owned(), generation: 1, member: "m".to_owned(), instance: None };
    let id = world.commit(elsewhere, 1);
    assert_eq!(world.committed(id), Err(GroupError::GroupIdNotFound));
    assert_eq!(world.offset(), Some(7));
}

#[test]
fn offset_metadata_is_stored_unless_too_large() {
    let mut world = World::new(GroupSettings { metadata_bytes_max: 5, ..settings() });
    let id = world.commit(outsider(), 1);
    assert_eq!(world.committed(id), Ok(()));
    let fetched = world.coordinator.fetch(GROUP, None);
    let committed = fetched[0].committed.as_ref().expect("just committed");
    assert_eq!((committed.metadata.as_str(), committed.leader_epoch), ("näin", 3));
    let mut world = World::new(GroupSettings { metadata_bytes_max: 4, ..settings() });
    let id = world.commit(outsider(), 1);
    assert_eq!(world.committed(id), Err(GroupError::OffsetMetadataTooLarge));
}

#[test]
fn members_assignments_and_offsets_survive_a_restart() {
    let mut world = World::new(settings());
    let joined = world.stable();
    let id = world.commit(who(&joined), 42);
    world.committed(id).expect("a member commits");
    let mut world = world.restart(settings());
    assert_eq!(world.state(), Some(State::Stable));
    assert_eq!(world.offset(), Some(42));
    assert_eq!(world.heartbeat(&joined), Ok(()));
    let id = world.sync(&joined, &[]);
    assert_eq!(world.synced(id).assignment, "everything");
    world.pass(SESSION + Duration::from_secs(1));
    assert_eq!(world.state(), Some(State::Empty), "sessions begin anew, and end");
}

#[test]
fn only_an_empty_group_can_be_deleted_and_the_deletion_is_durable() {
    let mut world = World::new(settings());
    let joined = world.stable();
    let id = world.commit(who(&joined), 42);
    world.committed(id).expect("a member commits");
    let delete = || GroupRequest::Delete { group: GROUP.to_owned() };
    let id = world.ask(delete());
    assert_eq!(world.answer(id), GroupResponse::Delete(Err(GroupError::NonEmptyGroup)));
    let leaver = LeavingMember { member: joined.member, instance: None };
    world.ask(GroupRequest::Leave { group: GROUP.to_owned(), members: vec![leaver] });
    let id = world.ask(delete());
    assert_eq!(world.answer(id), GroupResponse::Delete(Ok(())));
    assert_eq!(world.state(), None);
    let mut world = world.restart(settings());
    assert_eq!((world.state(), world.offset()), (None, None));
    let id = world.ask(delete());
    assert_eq!(world.answer(id), GroupResponse::Delete(Err(GroupError::GroupIdNotFound)));
}

#[test]
fn offsets_of_a_subscribed_topic_cannot_be_deleted() {
    // A consumer's subscription: version 0, one topic, no user data.
    const SUBSCRIPTION: &str = "\0\0\0\0\0\u{1}\0\u{6}orders\0\0\0\0";
    let mut world = World::new(settings());
    let id = world.join("", None, SUBSCRIPTION);
    let joined = world.joined(id);
    let id = world.sync(&joined, &[]);
    world.synced(id);
    let id = world.commit(who(&joined), 42);
    world.committed(id).expect("a member commits");
    let partitions = vec![("orders".to_owned(), 0), ("other".to_owned(), 0)];
    let id = world.ask(GroupRequest::DeleteOffsets { group: GROUP.to_owned(), partitions });
    let expected = vec![Err(GroupError::GroupSubscribedToTopic), Ok(())];
    assert_eq!(world.answer(id), GroupResponse::DeleteOffsets(Ok(expected)));
    assert_eq!(world.offset(), Some(42));
}

#[test]
fn offsets_expire_one_retention_period_after_the_group_becomes_empty() {
    let retention = Duration::from_secs(3600);
    let mut world = World::new(GroupSettings { offsets_retention: retention, ..settings() });
    let joined = world.stable();
    let id = world.commit(who(&joined), 42);
    world.committed(id).expect("a member commits");
    for _ in 0..2 * 360 {
        world.pass(SESSION - Duration::from_secs(1));
        world.heartbeat(&joined).expect("alive");
    }
    world.expire();
    assert_eq!(world.offset(), Some(42), "never while its group is in use");
    world.ask(GroupRequest::Leave {
        group: GROUP.to_owned(),
        members: vec![LeavingMember { member: joined.member, instance: None }],
    });
    world.pass(Duration::from_secs(60));
    world.expire();
    assert_eq!(world.offset(), Some(42), "counted from when it became empty");
    world.now += retention;
    world.expire();
    assert_eq!((world.offset(), world.state()), (None, None));
}

#[test]
fn deleting_a_topic_deletes_its_offsets() {
    let mut world = World::new(settings());
    let id = world.commit(outsider(), 7);
    world.committed(id).expect("from outside");
    let mut out = Vec::new();
    world.coordinator.forget_topics(at(world.now), &["orders"].into(), &mut out);
    world.carry_out(out);
    assert_eq!(world.offset(), None);
    assert_eq!(world.restart(settings()).offset(), None);
}

#[test]
fn replay_distinguishes_corrupt_records_from_unknown_versions() {
    let mut coordinator = Coordinator::new(settings());
    assert!(coordinator.replay(&[0, 1, 0], None).is_err());
    assert_eq!(
        coordinator.replay(&[0, 99, 1, 2, 3], None),
        Ok(coordinator::group::ReplayOutcome::Unknown(99))
    );
}

#[test]
fn consumer_heartbeat_waits_for_an_ongoing_group_deletion() {
    let mut world = World::new(settings());
    world.topics(&[("orders", 4)]);
    let id = world.commit(outsider(), 7);
    world.committed(id).expect("nobody is in it");
    world.hold();
    let delete = world.ask(GroupRequest::Delete { group: GROUP.to_owned() });
    let mut crew = [
        test_members::TestMember::new("one", &["orders"]),
        test_members::TestMember::new("two", &["orders"]),
    ];
    let asked = [world.send(crew[0].asks()), world.send(crew[1].asks())];
    world.let_go(Ok(()));
    assert_eq!(world.answer(delete), GroupResponse::Delete(Ok(())));
    for (mate, id) in crew.iter_mut().zip(asked) {
        mate.takes(&world.told(id).expect("it joins"));
    }
    world.settle(&mut crew);
    assert_eq!((crew[0].owned.len(), crew[1].owned.len()), (2, 2));
    assert_eq!(world.offset(), None);
}

#[test]
fn joining_member_waits_for_an_ongoing_group_expiry() {
    let mut world = World::new(settings());
    world.topics(&[("orders", 4)]);
    let id = world.commit(outsider(), 7);
    world.committed(id).expect("nobody is in it");
    world.now += settings().offsets_retention;
    world.hold();
    world.expire();
    let mut one = test_members::TestMember::new("one", &["orders"]);
    let id = world.send(one.asks());
    world.let_go(Ok(()));
    one.takes(&world.told(id).expect("it joins"));
    assert_eq!((one.owned.len(), world.offset()), (4, None));
}

#[test]
fn group_deletion_also_removes_an_in_flight_commit() {
    let mut world = World::new(settings());
    let id = world.commit(outsider(), 1);
    world.committed(id).expect("nobody is in it");
    world.hold();
    world.ask(GroupRequest::Commit(coordinator::group::OffsetCommitRequest {
        who: outsider(),
        knows_epochs: true,
        retention_ms: None,
        transaction: None,
        offsets: vec![coordinator::group::CommitOffset {
            topic: "payments".to_owned(),
            partition: 3,
            offset: 9,
            leader_epoch: -1,
            metadata: String::new(),
        }],
    }));
    let delete = world.ask(GroupRequest::Delete { group: GROUP.to_owned() });
    world.let_go(Ok(()));
    assert_eq!(world.answer(delete), GroupResponse::Delete(Ok(())));
    assert_eq!(world.coordinator.committed_count(), 0);
    let world = world.restart(settings());
    assert_eq!(world.coordinator.committed_count(), 0, "nor after a restart");
}

#[test]
fn group_with_an_in_flight_commit_does_not_expire() {
    let mut world = World::new(settings());
    let id = world.commit(outsider(), 1);
    world.committed(id).expect("nobody is in it");
    world.now += settings().offsets_retention;
    world.hold();
    world.commit(outsider(), 2);
    world.expire();
    world.let_go(Ok(()));
    assert_eq!(world.offset(), Some(2));
}

/// Regression test for simulator seed 607 with `--rough`: the expired offset's tombstone was appended after the new
/// commit, and deleted the new offset.
#[test]
fn offset_recommitted_while_the_old_one_expires_is_kept() {
    let mut world = World::new(settings());
    let id = world.commit(outsider(), 1);
    world.committed(id).expect("nobody is in it");
    world.now += settings().offsets_retention;
    // A recent offset of another topic keeps the group alive.
    let payments = coordinator::group::CommitOffset {
        topic: "payments".to_owned(),
        partition: 3,
        offset: 9,
        leader_epoch: -1,
        metadata: String::new(),
    };
    let ask = coordinator::group::OffsetCommitRequest {
        who: outsider(),
        knows_epochs: true,
        retention_ms: None,
        transaction: None,
        offsets: vec![payments],
    };
    let id = world.ask(GroupRequest::Commit(ask));
    world.committed(id).expect("nobody is in it");
    world.hold();
    let id = world.commit(outsider(), 2);
    world.expire();
    world.let_go(Ok(()));
    assert_eq!(world.committed(id), Ok(()));
    assert_eq!(world.offset(), Some(2));
    assert_eq!(world.restart(settings()).offset(), Some(2));
}

#[test]
fn strings_too_long_for_a_record_are_rejected_not_truncated() {
    let mut world = World::new(settings());
    let long = "x".repeat(32_767);
    let spoil: [fn(&mut JoinGroupRequest, String); 5] = [
        |ask, long| ask.client_id = long,
        |ask, long| ask.who.instance = Some(long),
        |ask, long| ask.who.member = long,
        |ask, long| ask.protocol_type = long,
        |ask, long| ask.protocols[0].name = long,
    ];
    for spoil in spoil {
        let mut ask = join("", None, "a", 1);
        spoil(&mut ask, long.clone());
        let id = world.ask(GroupRequest::Join(ask));
        assert_eq!(world.join_error(id).0, GroupError::InvalidRequest);
    }
    assert_eq!(world.state(), None);
    let mut ask = join("", None, "a", 1);
    ask.client_id = "x".repeat(32_000);
    let id = world.ask(GroupRequest::Join(ask));
    let joined = world.joined(id);
    let id = world.sync(&joined, &[(&joined.member, "everything")]);
    world.synced(id);
    let mut world = world.restart(settings());
    assert_eq!(world.heartbeat(&joined), Ok(()), "its whole id is remembered");
}

#[test]
fn offset_metadata_too_long_for_a_record_is_rejected_despite_the_setting() {
    let mut world = World::new(GroupSettings { metadata_bytes_max: usize::MAX, ..settings() });
    for (length, expected) in [(32_767, Ok(())), (32_768, Err(GroupError::OffsetMetadataTooLarge))] {
        let offsets = vec![coordinator::group::CommitOffset {
            topic: "orders".to_owned(),
            partition: 0,
            offset: 1,
            leader_epoch: -1,
            metadata: "x".repeat(length),
        }];
        let ask = coordinator::group::OffsetCommitRequest {
            who: outsider(),
            knows_epochs: true,
            retention_ms: None,
            transaction: None,
            offsets,
        };
        let id = world.ask(GroupRequest::Commit(ask));
        assert_eq!(world.committed(id), expected);
    }
}

#[test]
fn topic_deletion_also_removes_an_in_flight_commit() {
    let mut world = World::new(settings());
    world.hold();
    world.commit(outsider(), 7);
    let mut out = Vec::new();
    world.coordinator.forget_topics(at(world.now), &["orders"].into(), &mut out);
    world.carry_out(out);
    world.let_go(Ok(()));
    assert_eq!(world.offset(), None);
    assert_eq!(world.restart(settings()).offset(), None);
}

#[test]
fn last_duplicate_assignment_of_a_member_wins_also_after_a_restart() {
    let mut world = World::new(settings());
    let id = world.join("", None, "a");
    let joined = world.joined(id);
    let member = joined.member.as_str();
    let id = world.sync(&joined, &[(member, "first"), (member, "second")]);
    assert_eq!(world.synced(id).assignment, "second");
    let mut world = world.restart(settings());
    let id = world.sync(&joined, &[]);
    assert_eq!(world.synced(id).assignment, "second");
}
