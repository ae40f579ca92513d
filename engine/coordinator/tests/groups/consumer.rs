//! Tests for the consumer group protocol of KIP-848, one rule per test.

use std::collections::BTreeSet;
use std::time::Duration;

use base::PartitionKey;
use coordinator::group::{ConsumerHeartbeatRequest, GroupError, GroupRequest, GroupResponse, MemberRef};
use metadata::config::{Assignor, GroupSettings};

use crate::harness::*;
use crate::test_members::*;

const CONSUMER_SESSION: Duration = Duration::from_secs(45);

/// A mutation that makes a request invalid.
type Spoil = fn(&mut ConsumerHeartbeatRequest);

fn world(topics: &[(&str, i32)]) -> World {
    let mut world = World::new(settings());
    world.topics(topics);
    world
}

fn sizes(crew: &[TestMember]) -> Vec<usize> {
    crew.iter().map(|m| m.owned.len()).collect()
}

fn member(mate: &TestMember) -> MemberRef {
    MemberRef {
        group: GROUP.to_owned(),
        generation: mate.epoch,
        member: mate.ask.member.clone(),
        instance: None,
    }
}

#[test]
fn first_member_gets_all_partitions_and_the_group_is_stable() {
    let mut world = world(&[("orders", 6)]);
    let mut one = TestMember::new("one", &["orders"]);
    let answer = world.sleep_until_tick(&mut one);
    assert_eq!((answer.epoch, answer.interval), (2, Duration::from_secs(5)));
    assert_eq!(one.owned, keys("orders", 0..6));
    assert_eq!((world.group_state(), world.group_type()), (Some("Stable"), Some("consumer")));
}

#[test]
fn partition_is_reassigned_only_after_its_owner_confirms_revocation() {
    let mut world = world(&[("orders", 6)]);
    let (mut one, mut two) = (TestMember::new("one", &["orders"]), TestMember::new("two", &["orders"]));
    world.sleep_until_tick(&mut one);
    world.sleep_until_tick(&mut two);
    assert_eq!((two.epoch, two.owned.len()), (3, 0), "in the epoch, but nothing is free");
    let ask = one.asks();
    let told = world.beat_as(ask.clone()).expect("alive");
    assert_eq!(told.epoch, 2, "it keeps its epoch until it has given up");
    let kept = told.assignment.clone().expect("it is to give something up");
    assert_eq!(kept.len(), 3);
    let described = world.coordinator.describe_consumer(GROUP).expect("a group");
    assert_eq!(described.members[0].assigned.len(), 6, "partitions are listed until they are revoked");
    assert_eq!(world.group_state(), Some("Reconciling"));
    // The partition's owner sends a heartbeat without revoking the partition, so the other member still gets no
    // assignment.
    assert_eq!(world.beat_as(ask).expect("alive").assignment, None);
    world.sleep_until_tick(&mut two);
    assert!(two.owned.is_empty());
    one.takes(&told);
    assert_eq!(world.sleep_until_tick(&mut one).epoch, 3);
    world.sleep_until_tick(&mut two);
    assert_eq!(sizes(&[one.clone(), two.clone()]), [3, 3]);
    nothing_twice(&[one, two]);
    assert_eq!(world.group_state(), Some("Stable"));
}

#[test]
fn assignment_is_balanced_and_sticky_when_a_member_leaves() {
    let mut world = world(&[("orders", 7), ("payments", 5)]);
    let mut crew: Vec<TestMember> =
        ["a", "b", "c"].map(|id| TestMember::new(id, &["orders", "payments"])).into();
    world.settle(&mut crew);
    assert_eq!(sizes(&crew), [4, 4, 4]);
    let before = crew.clone();
    let gone = crew.remove(1);
    world.beat_as(gone.goes(-1)).expect("it leaves");
    world.settle(&mut crew);
    assert_eq!(sizes(&crew), [6, 6]);
    assert!(crew[0].owned.is_superset(&before[0].owned) && crew[1].owned.is_superset(&before[2].owned));
    assert_eq!(world.beat_as(gone.asks()), Err(GroupError::UnknownMemberId));
}

#[test]
fn range_assignor_gives_contiguous_copartitioned_ranges() {
    let mut settings = settings();
    settings.consumer.assignors = vec![Assignor::Range];
    let mut world = World::new(settings);
    world.topics(&[("orders", 5), ("payments", 5)]);
    let mut crew: Vec<TestMember> = ["a", "b"].map(|id| TestMember::new(id, &["orders", "payments"])).into();
    world.settle(&mut crew);
    assert_eq!(crew[0].owned, &keys("orders", 0..3) | &keys("payments", 0..3));
    assert_eq!(crew[1].owned, &keys("orders", 3..5) | &keys("payments", 3..5));
}

#[test]
fn assignor_preferred_by_most_members_is_used() {
    let mut world = world(&[("orders", 4)]);
    let mut crew: Vec<TestMember> = ["a", "b", "c"].map(|id| TestMember::new(id, &["orders"])).into();
    crew[1].ask.assignor = Some("range".to_owned());
    crew[2].ask.assignor = Some("range".to_owned());
    world.settle(&mut crew);
    assert_eq!(world.coordinator.describe_consumer(GROUP).expect("a group").assignor, "range");
    assert_eq!(crew[0].owned, keys("orders", 0..2));
}

#[test]
fn unknown_assignor_is_rejected() {
    let mut world = world(&[("orders", 1)]);
    let mut one = TestMember::new("one", &["orders"]);
    one.ask.assignor = Some("sticky".to_owned());
    assert_eq!(world.beat_as(one.asks()), Err(GroupError::UnsupportedAssignor));
}

#[test]
fn different_subscriptions_get_a_balanced_assignment_of_subscribed_topics() {
    let mut world = world(&[("orders", 6), ("payments", 2)]);
    let mut crew = vec![TestMember::new("a", &["orders"]), TestMember::new("b", &["orders", "payments"])];
    world.settle(&mut crew);
    assert_eq!(sizes(&crew), [4, 4]);
    assert!(crew[0].owned.is_subset(&keys("orders", 0..6)));
}

#[test]
fn assignment_is_sent_only_when_changed_or_on_a_full_heartbeat() {
    let mut world = world(&[("orders", 2)]);
    let mut one = TestMember::new("one", &["orders"]);
    assert!(world.sleep_until_tick(&mut one).assignment.is_some(), "it joins");
    assert_eq!(world.sleep_until_tick(&mut one).assignment, None, "nothing new");
    let full =
        ConsumerHeartbeatRequest { rebalance: Some(REBALANCE), names: one.ask.names.clone(), ..one.asks() };
    assert!(world.beat_as(full).expect("alive").assignment.is_some(), "it asks for everything");
}

#[test]
fn heartbeat_response_waits_until_the_change_is_durable() {
    let mut world = world(&[("orders", 2)]);
    let one = TestMember::new("one", &["orders"]);
    world.hold();
    let id = world.send(one.asks());
    assert!(world.waits(id));
    assert_eq!(world.group_type(), Some("classic"), "nothing is changed before it is durable");
    world.let_go(Ok(()));
    assert_eq!(world.told(id).expect("joined").epoch, 2);
}

#[test]
fn failed_append_leaves_the_group_unchanged() {
    let mut world = world(&[("orders", 2)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.hold();
    let id = world.send(one.asks());
    world.let_go(Err(GroupError::NotCoordinator));
    assert_eq!(world.told(id), Err(GroupError::NotCoordinator));
    assert_eq!(world.group_state(), None);
    assert_eq!(world.sleep_until_tick(&mut one).epoch, 2);
}

#[test]
fn heartbeats_during_an_append_are_queued_and_handled_in_order() {
    let mut world = world(&[("orders", 2)]);
    let (one, two) = (TestMember::new("one", &["orders"]), TestMember::new("two", &["orders"]));
    world.hold();
    let ids = [world.send(one.asks()), world.send(two.asks()), world.send(two.asks())];
    assert!(ids.iter().all(|id| world.waits(*id)));
    world.let_go(Ok(()));
    let epochs: Vec<i32> = ids.iter().map(|id| world.told(*id).expect("joined").epoch).collect();
    assert_eq!(epochs, [2, 3, 3]);
}

#[test]
fn consumer_group_state_survives_a_restart() {
    let mut world = world(&[("orders", 6)]);
    let mut crew: Vec<TestMember> = ["a", "b"].map(|id| TestMember::new(id, &["orders"])).into();
    world.settle(&mut crew);
    let mut third = TestMember::new("c", &["orders"]);
    world.sleep_until_tick(&mut third);
    let before = world.coordinator.describe_consumer(GROUP);
    let mut world = world.restart(settings());
    assert_eq!(world.coordinator.describe_consumer(GROUP), before);
    world.topics(&[("orders", 6)]);
    crew.push(third);
    world.settle(&mut crew);
    assert_eq!(sizes(&crew), [2, 2, 2]);
    assert_eq!(crew[0].epoch, 4, "the restart itself moved nothing");
}

#[test]
fn silent_member_expires_and_its_partitions_are_reassigned() {
    let mut world = world(&[("orders", 4)]);
    let mut crew: Vec<TestMember> = ["a", "b"].map(|id| TestMember::new(id, &["orders"])).into();
    world.settle(&mut crew);
    let silent = crew.remove(0);
    for _ in 0..12 {
        world.pass(CONSUMER_SESSION / 9);
        world.sleep_until_tick(&mut crew[0]);
    }
    world.settle(&mut crew);
    assert_eq!(sizes(&crew), [4]);
    assert_eq!(world.beat_as(silent.asks()), Err(GroupError::UnknownMemberId));
}

#[test]
fn broker_pause_does_not_expire_members() {
    let mut world = world(&[("orders", 1)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    world.now += CONSUMER_SESSION * 3;
    world.look();
    world.sleep_until_tick(&mut one);
    assert_eq!(one.epoch, 2);
}

#[test]
fn restart_resets_session_timers_which_then_expire_normally() {
    let mut world = world(&[("orders", 1)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    world.pass(CONSUMER_SESSION - Duration::from_secs(1));
    let mut world = world.restart(settings());
    world.pass(CONSUMER_SESSION - Duration::from_secs(1));
    assert_eq!(world.group_state(), Some("Stable"));
    world.pass(Duration::from_secs(2));
    assert_eq!(world.group_state(), Some("Empty"));
}

#[test]
fn member_that_does_not_revoke_within_the_rebalance_timeout_is_removed() {
    let mut world = world(&[("orders", 2)]);
    let (mut one, mut two) = (TestMember::new("one", &["orders"]), TestMember::new("two", &["orders"]));
    world.sleep_until_tick(&mut one);
    world.sleep_until_tick(&mut two);
    let clinging = one.asks();
    for _ in 0..13 {
        let _ = world.beat_as(clinging.clone());
        world.sleep_until_tick(&mut two);
        world.pass(REBALANCE / 12);
    }
    assert_eq!(world.beat_as(clinging), Err(GroupError::UnknownMemberId));
    world.sleep_until_tick(&mut two);
    assert_eq!(two.owned.len(), 2);
}

#[test]
fn future_or_stale_member_epoch_is_fenced() {
    let mut world = world(&[("orders", 2)]);
    let mut crew: Vec<TestMember> = ["a", "b"].map(|id| TestMember::new(id, &["orders"])).into();
    world.settle(&mut crew);
    let mut ask = crew[0].asks();
    ask.epoch = 99;
    assert_eq!(world.beat_as(ask.clone()), Err(GroupError::FencedMemberEpoch));
    ask.epoch = 2;
    ask.owned = Some(keys("orders", 0..2));
    assert_eq!(world.beat_as(ask), Err(GroupError::FencedMemberEpoch), "it owns more than it has");
}

#[test]
fn previous_member_epoch_is_accepted_after_a_lost_response() {
    let mut world = world(&[("orders", 2)]);
    let mut crew: Vec<TestMember> = ["a", "b"].map(|id| TestMember::new(id, &["orders"])).into();
    world.settle(&mut crew);
    let mut ask = crew[0].asks();
    ask.epoch -= 1;
    let answer = world.beat_as(ask).expect("the epoch before, owning what it has");
    assert_eq!((answer.epoch, answer.assignment), (3, Some(crew[0].owned.clone())));
}

#[test]
fn fenced_member_rejoins_with_its_id_and_regains_its_partitions() {
    let mut world = world(&[("orders", 4)]);
    let mut crew: Vec<TestMember> = ["a", "b"].map(|id| TestMember::new(id, &["orders"])).into();
    world.settle(&mut crew);
    let before = crew[0].owned.clone();
    crew[0].epoch = 0;
    crew[0].owned.clear();
    world.sleep_until_tick(&mut crew[0]);
    assert_eq!(crew[0].owned, before);
    assert_eq!(crew[0].epoch, 3, "nobody else has to move");
}

/// A former coordinator's log may end with an uncommitted removal of the member. Committing the join rules that out.
#[test]
fn repeated_join_writes_a_record() {
    let mut world = world(&[("orders", 2)]);
    let join = TestMember::new("one", &["orders"]).asks();
    let first = world.beat_as(join.clone()).expect("the first join succeeds");
    let records = world.log.len();

    // Every join starts from an empty assignment in epoch 0, so this one computes the state that is already stored.
    let second = world.beat_as(join).expect("the repeated join succeeds");
    assert_eq!((second.epoch, second.assignment), (first.epoch, Some(keys("orders", 0..2))));
    assert!(world.log.len() > records, "the repeated join appended no record");
}

#[test]
fn unknown_members_and_groups_are_rejected() {
    let mut world = world(&[("orders", 2)]);
    let mut stranger = TestMember::new("stranger", &["orders"]);
    stranger.epoch = 3;
    assert_eq!(world.beat_as(stranger.asks()), Err(GroupError::GroupIdNotFound));
    world.sleep_until_tick(&mut TestMember::new("one", &["orders"]));
    assert_eq!(world.beat_as(stranger.asks()), Err(GroupError::UnknownMemberId));
    assert_eq!(world.beat_as(stranger.goes(-1)), Err(GroupError::UnknownMemberId));
    assert_eq!(world.group_state(), Some("Stable"));
}

#[test]
fn invalid_heartbeat_requests_are_rejected() {
    let mut world = world(&[("orders", 2)]);
    let joins = TestMember::new("one", &["orders"]).asks();
    let wrong: [(&str, Spoil); 9] = [
        ("no group", |a| a.group.clear()),
        ("no member", |a| a.member.clear()),
        ("an empty instance", |a| a.instance = Some(String::new())),
        ("an empty rack", |a| a.rack = Some(String::new())),
        ("no rebalance time-out", |a| a.rebalance = None),
        ("partitions at the join", |a| a.owned = Some(keys("orders", 0..1))),
        ("no subscription", |a| a.names = None),
        ("an epoch that does not exist", |a| a.epoch = -3),
        ("a dynamic member that leaves for a while", |a| a.epoch = -2),
    ];
    for (what, make) in wrong {
        let mut ask = joins.clone();
        make(&mut ask);
        assert_eq!(world.beat_as(ask), Err(GroupError::InvalidRequest), "{what}");
    }
    let long = ConsumerHeartbeatRequest { group: "g".repeat(40_000), ..joins };
    assert_eq!(world.beat_as(long), Err(GroupError::InvalidGroupId));
    assert_eq!(world.coordinator.list().count(), 0, "nothing is kept of them");
}

#[test]
fn full_group_rejects_new_members_but_lets_existing_ones_rejoin() {
    let mut settings = settings();
    settings.consumer.members_max = 1;
    let mut world = World::new(settings);
    world.topics(&[("orders", 2)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    assert_eq!(
        world.beat_as(TestMember::new("two", &["orders"]).asks()),
        Err(GroupError::GroupMaxSizeReached)
    );
    one.epoch = 0;
    world.sleep_until_tick(&mut one);
}

#[test]
fn new_partitions_and_topics_trigger_a_rebalance() {
    let mut world = world(&[("orders", 2)]);
    let mut one = TestMember::new("one", &["orders", "payments"]);
    world.sleep_until_tick(&mut one);
    world.pass(Duration::from_secs(2));
    world.topics(&[("orders", 3), ("other", 4)]);
    world.sleep_until_tick(&mut one);
    assert_eq!((one.epoch, one.owned.clone()), (3, keys("orders", 0..3)));
    world.pass(Duration::from_secs(2));
    world.topics(&[("orders", 3), ("payments", 1), ("other", 4)]);
    world.sleep_until_tick(&mut one);
    assert_eq!((one.epoch, one.owned.len()), (4, 4));
}

#[test]
fn unsubscribed_topic_does_not_trigger_a_rebalance() {
    let mut world = world(&[("orders", 2)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    world.pass(Duration::from_secs(2));
    world.topics(&[("orders", 2), ("other", 9)]);
    let written = world.log.len();
    world.sleep_until_tick(&mut one);
    assert_eq!((one.epoch, world.log.len()), (2, written));
}

#[test]
fn partitions_of_a_deleted_topic_are_revoked() {
    let mut world = world(&[("orders", 2), ("payments", 2)]);
    let mut one = TestMember::new("one", &["orders", "payments"]);
    world.sleep_until_tick(&mut one);
    world.pass(Duration::from_secs(2));
    world.topics(&[("orders", 2)]);
    world.sleep_until_tick(&mut one);
    assert_eq!(one.owned, keys("orders", 0..2));
    assert_eq!(world.sleep_until_tick(&mut one).epoch, 3);
}

#[test]
fn subscription_change_triggers_a_rebalance() {
    let mut world = world(&[("orders", 2), ("payments", 2)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    let ask = ConsumerHeartbeatRequest { names: Some(["payments".to_owned()].into()), ..one.asks() };
    let answer = world.beat_as(ask).expect("alive");
    assert_eq!(answer.assignment, Some(BTreeSet::new()), "first it gives up");
    one.takes(&answer);
    world.sleep_until_tick(&mut one);
    assert_eq!(one.owned, keys("payments", 0..2));
}

#[test]
fn offset_commit_requires_the_current_member_epoch() {
    let mut world = world(&[("orders", 2)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    let commit = |world: &mut World, who: MemberRef| {
        let id = world.commit(who, 7);
        world.committed(id)
    };
    assert_eq!(commit(&mut world, member(&one)), Ok(()));
    let stale = MemberRef { generation: 0, ..member(&one) };
    assert_eq!(commit(&mut world, stale), Err(GroupError::StaleMemberEpoch));
    let stranger = MemberRef { member: "stranger".to_owned(), ..member(&one) };
    assert_eq!(commit(&mut world, stranger), Err(GroupError::UnknownMemberId));
    assert_eq!(commit(&mut world, outsider()), Err(GroupError::UnknownMemberId));
    world.beat_as(one.goes(-1)).expect("it leaves");
    assert_eq!(commit(&mut world, outsider()), Ok(()), "an admin resets an empty group");
    assert_eq!(world.offset(), Some(7));
}

#[test]
fn offset_fetch_by_a_member_requires_its_current_epoch() {
    let mut world = world(&[("orders", 2)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    let may = |member, epoch| world.coordinator.may_fetch(GROUP, member, epoch);
    assert_eq!(may(Some("one"), 2), Ok(()));
    assert_eq!(may(Some("one"), 3), Err(GroupError::StaleMemberEpoch));
    assert_eq!(may(Some("two"), 2), Err(GroupError::UnknownMemberId));
    assert_eq!(may(None, -1), Ok(()), "an admin looks");
    assert_eq!(world.coordinator.may_fetch("another", Some("one"), 1), Ok(()), "there is nothing to see");
}

#[test]
fn only_an_empty_group_can_be_deleted_with_all_its_records() {
    let mut world = world(&[("orders", 2)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    let id = world.commit(member(&one), 7);
    world.committed(id).expect("a member commits");
    let delete = |world: &mut World| {
        let id = world.ask(GroupRequest::Delete { group: GROUP.to_owned() });
        world.answer(id)
    };
    assert_eq!(delete(&mut world), GroupResponse::Delete(Err(GroupError::NonEmptyGroup)));
    world.beat_as(one.goes(-1)).expect("it leaves");
    assert_eq!(delete(&mut world), GroupResponse::Delete(Ok(())));
    assert_eq!((world.group_state(), world.offset()), (None, None));
    let world = world.restart(settings());
    assert_eq!((world.group_state(), world.offset()), (None, None));
}

#[test]
fn member_that_joins_during_group_deletion_gets_a_new_group() {
    let mut world = world(&[("orders", 2)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    world.beat_as(one.goes(-1)).expect("it leaves");
    world.hold();
    world.ask(GroupRequest::Delete { group: GROUP.to_owned() });
    let id = world.send(TestMember::new("two", &["orders"]).asks());
    world.let_go(Ok(()));
    assert_eq!(world.told(id).expect("joined").epoch, 2);
}

#[test]
fn only_offsets_of_unsubscribed_topics_expire() {
    let retention = Duration::from_secs(3600);
    let mut world = World::new(GroupSettings { offsets_retention: retention, ..settings() });
    world.topics(&[("orders", 1), ("payments", 1)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    let id = world.commit(member(&one), 7);
    world.committed(id).expect("a member commits");
    world.now += retention;
    world.look();
    world.expire();
    assert_eq!(world.offset(), Some(7), "it is subscribed to");
    let ask = ConsumerHeartbeatRequest { names: Some(["payments".to_owned()].into()), ..one.asks() };
    world.beat_as(ask).expect("alive");
    world.expire();
    assert_eq!(world.offset(), None);
}

#[test]
fn empty_classic_group_converts_to_a_consumer_group_with_its_offsets() {
    let mut world = world(&[("orders", 2)]);
    let joined = world.stable();
    let id = world.commit(who(&joined), 7);
    world.committed(id).expect("a member commits");
    world.ask(leave(&joined));
    world.sleep_until_tick(&mut TestMember::new("one", &["orders"]));
    assert_eq!((world.group_type(), world.offset()), (Some("consumer"), Some(7)));
    let world = world.restart(settings());
    assert_eq!((world.group_type(), world.offset()), (Some("consumer"), Some(7)));
}

#[test]
fn empty_consumer_group_converts_to_a_classic_group_with_its_offsets() {
    let mut world = world(&[("orders", 2)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    let id = world.commit(member(&one), 7);
    world.committed(id).expect("a member commits");
    world.beat_as(one.goes(-1)).expect("it leaves");
    world.stable();
    assert_eq!((world.group_type(), world.offset()), (Some("classic"), Some(7)));
    let world = world.restart(settings());
    assert_eq!((world.group_type(), world.group_state()), (Some("classic"), Some("Stable")));
    assert_eq!(world.offset(), Some(7));
}

#[test]
fn many_members_that_join_and_expire_leave_no_state_behind() {
    let mut world = world(&[("orders", 50)]);
    for n in 0..1_000 {
        world.sleep_until_tick(&mut TestMember::new(&format!("m{n}"), &["orders"]));
    }
    let held: usize = {
        let group = world.coordinator.describe_consumer(GROUP).expect("a group");
        group.members.iter().map(|m| m.assigned.len()).sum()
    };
    assert!(held <= 50, "nobody gave anything up");
    world.pass(CONSUMER_SESSION + Duration::from_secs(1));
    assert_eq!(world.group_state(), Some("Empty"));
    world.ask(GroupRequest::Delete { group: GROUP.to_owned() });
    assert_eq!(world.group_state(), None);
}

#[test]
fn owned_partitions_of_unknown_topics_are_ignored() {
    let mut world = world(&[("orders", 2)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    let strange: BTreeSet<PartitionKey> = keys("nowhere", -5..5);
    let ask = ConsumerHeartbeatRequest { owned: Some(strange), ..one.asks() };
    let answer = world.beat_as(ask).expect("alive");
    assert_eq!((answer.epoch, answer.assignment), (2, None));
}

#[test]
fn rebalance_timeout_restarts_for_each_revocation() {
    let mut world = world(&[("orders", 6)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    let mut others = vec![TestMember::new("two", &["orders"])];
    world.sleep_until_tick(&mut others[0]);
    let told = world.beat_as(one.asks()).expect("it is to give three up");
    for _ in 0..5 {
        world.pass(REBALANCE / 6);
        world.beat_as(one.asks()).expect("it has time");
        others.iter_mut().for_each(|mate| drop(world.sleep_until_tick(mate)));
    }
    others.push(TestMember::new("three", &["orders"]));
    world.sleep_until_tick(&mut others[1]);
    one.takes(&told);
    let told = world.beat_as(one.asks()).expect("it gave them up");
    assert_eq!((told.epoch, told.assignment.as_ref().map(BTreeSet::len)), (2, Some(2)), "one more");
    for _ in 0..2 {
        world.pass(REBALANCE / 6);
        world.beat_as(one.asks()).expect("it has time again");
        others.iter_mut().for_each(|mate| drop(world.sleep_until_tick(mate)));
    }
    one.takes(&told);
    assert_eq!(world.sleep_until_tick(&mut one).epoch, 4);
}

#[test]
fn failed_topic_metadata_update_is_not_retried_on_every_heartbeat() {
    let mut world = world(&[("orders", 2)]);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    world.pass(Duration::from_secs(2));
    world.topics(&[("orders", 3)]);
    world.hold();
    let id = world.send(one.asks());
    world.let_go(Err(GroupError::UnknownServerError));
    assert_eq!(world.told(id), Err(GroupError::UnknownServerError));
    world.hold();
    let id = world.send(one.asks());
    assert!(world.told(id).is_ok(), "it is told at once what it was told before");
    world.let_go(Ok(()));
    world.pass(Duration::from_secs(2));
    world.sleep_until_tick(&mut one);
    assert_eq!(one.owned.len(), 3);
}
