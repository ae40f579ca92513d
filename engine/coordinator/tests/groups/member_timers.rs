//! Tests that members' timers fire on time and do not leak when members rejoin, leave or never join.

use std::time::Duration;

use bytes::Bytes;
use coordinator::group::{GroupError, GroupRequest, GroupResponse, JoinGroupRequest, State, Token};

use crate::harness::*;
use crate::test_members::TestMember;

/// The number of timers at which the coordinator rejects new members.
const TIMERS_MAX: u64 = 200_000;

/// The number of timers left free in these tests. It is also how many times a test repeats an action that could leak
/// a timer.
const ROOM: u64 = 8;

/// Creates a coordinator that has almost reached its limit on timers, because each pending member ID uses a timer.
fn almost_full() -> World {
    let mut world = World::new(settings());
    let now = at(world.now);
    for n in 0..TIMERS_MAX - ROOM {
        let mut ask = JoinGroupRequest { known_id_required: true, ..join("", None, "a", n) };
        ask.who.group = "others".to_owned();
        ask.session = Duration::from_secs(1800);
        world.coordinator.ask(now, Token(0), GroupRequest::Join(ask), &mut Vec::new());
    }
    world
}

/// Asserts that a new member can still join.
fn has_room(mut world: World) {
    let mut ask = join("", None, "a", 0);
    ask.who.group = "new".to_owned();
    let id = world.ask(GroupRequest::Join(ask));
    world.joined(id);
}

#[test]
fn rejoined_static_member_still_expires() {
    let mut world = World::new(settings());
    for _ in 0..2 {
        let id = world.join("", Some("till-1"), "a");
        let joined = world.joined(id);
        let id = world.sync(&joined, &[(&joined.member, "everything")]);
        assert_eq!(world.synced(id).assignment, "everything");
    }
    world.pass(SESSION + Duration::from_secs(1));
    assert_eq!(world.state(), Some(State::Empty));
}

#[test]
fn session_is_suspended_while_a_commit_delays_the_heartbeats() {
    for result in [Ok(()), Err(GroupError::CoordinatorNotAvailable)] {
        let mut world = World::new(settings());
        let joined = world.stable();

        world.hold();
        let id = world.commit(who(&joined), 7);
        world.pass(SESSION * 5 / 2);
        world.let_go(result);
        assert_eq!(world.committed(id), result);

        world.pass(SESSION * 3 / 4);
        assert_eq!(world.state(), Some(State::Stable), "the response starts a whole session");
        world.pass(SESSION / 2);
        assert_eq!(world.state(), Some(State::Empty));
    }
}

#[test]
fn static_member_that_restarts_during_a_commit_still_expires() {
    let mut world = World::new(settings());
    let id = world.join("", Some("till-1"), "a");
    let joined = world.joined(id);
    let id = world.sync(&joined, &[(&joined.member, "everything")]);
    world.synced(id);

    world.hold();
    world.commit(who(&joined), 7);
    let id = world.join("", Some("till-1"), "a");
    world.let_go(Ok(()));
    world.joined(id);

    world.pass(SESSION + Duration::from_secs(1));
    assert_eq!(world.state(), Some(State::Empty));
}

#[test]
fn rejoined_static_member_does_not_expire_while_awaiting_a_rebalance() {
    let mut world = World::new(settings());
    let other = world.stable();
    world.join("", Some("till-1"), "a");
    let back = world.join("", Some("till-1"), "a");
    for _ in 0..3 {
        world.pass(SESSION / 2);
        assert_eq!(world.heartbeat(&other), Err(GroupError::RebalanceInProgress));
    }
    let again = world.join(&other.member, None, "a");
    assert_eq!(world.joined(again).members.len(), 2);
    world.joined(back);
}

#[test]
fn static_member_with_a_tiny_rebalance_timeout_does_not_keep_the_coordinator_busy() {
    for rebalance in [1, 0].map(Duration::from_millis) {
        let mut world = World::new(settings());
        let ask = JoinGroupRequest { rebalance, ..join("", Some("till-1"), "a", 0) };
        let id = world.ask(GroupRequest::Join(ask));
        let joined = world.joined(id);

        // The failed assignment starts a rebalance, which the member does not join.
        world.hold();
        world.sync(&joined, &[]);
        world.let_go(Err(GroupError::NotCoordinator));
        world.pass(Duration::from_secs(1));
        assert_eq!(world.state(), Some(State::PreparingRebalance));

        let wait = world.coordinator.next_deadline().map(|next| next.since(at(world.now).mono));
        assert!(wait > Some(rebalance), "the next timer is due in {wait:?}");

        world.pass(SESSION);
        assert_eq!(world.state(), Some(State::Empty));
    }
}

#[test]
fn repeated_rejoins_do_not_leak_timers() {
    let mut world = almost_full();
    let mut ask = join("", None, "a", 0);
    ask.rebalance = Duration::from_millis(i32::MAX as u64);
    for n in 0..=ROOM {
        ask.protocols[0].metadata = Bytes::from(n.to_string());
        let id = world.ask(GroupRequest::Join(ask.clone()));
        ask.who.member = world.joined(id).member;
    }
    has_room(world);
}

#[test]
fn repeated_static_rejoins_do_not_leak_timers() {
    let mut world = almost_full();
    for _ in 0..=ROOM {
        let id = world.join("", Some("till-1"), "a");
        let joined = world.joined(id);
        let id = world.sync(&joined, &[]);
        world.synced(id);
    }
    has_room(world);
}

#[test]
fn repeated_joins_and_leaves_do_not_leak_timers() {
    let mut world = almost_full();
    for _ in 0..=ROOM {
        let id = world.join("", None, "a");
        let joined = world.joined(id);
        world.ask(leave(&joined));
    }
    has_room(world);
}

#[test]
fn repeated_revocations_do_not_leak_timers() {
    let mut world = almost_full();
    world.topics(&[("orders", 2)]);
    let mut stays = TestMember::new("stays", &["orders"]);
    world.sleep_until_tick(&mut stays);
    for n in 0..=ROOM {
        let mut guest = TestMember::new(&format!("guest-{n}"), &["orders"]);
        world.sleep_until_tick(&mut guest);
        world.sleep_until_tick(&mut stays);
        assert_eq!(stays.owned.len(), 1, "it is to give one up");
        world.sleep_until_tick(&mut stays);
        world.beat_as(guest.goes(-1)).expect("it leaves");
        world.sleep_until_tick(&mut stays);
        assert_eq!(stays.owned.len(), 2);
    }
    has_room(world);
}

#[test]
fn group_with_only_pending_member_ids_counts_as_empty() {
    let mut world = World::new(settings());
    world.topics(&[("orders", 2)]);
    let give_an_id = |world: &mut World| {
        let id = world
            .ask(GroupRequest::Join(JoinGroupRequest { known_id_required: true, ..join("", None, "a", 1) }));
        assert_eq!(world.join_error(id).0, GroupError::MemberIdRequired);
    };
    give_an_id(&mut world);
    let id = world.commit(outsider(), 7);
    assert_eq!((world.committed(id), world.offset()), (Ok(()), Some(7)));
    let id = world.ask(GroupRequest::Delete { group: GROUP.to_owned() });
    assert_eq!((world.answer(id), world.offset()), (GroupResponse::Delete(Ok(())), None));
    give_an_id(&mut world);
    let mut one = TestMember::new("one", &["orders"]);
    world.sleep_until_tick(&mut one);
    world.pass(SESSION + Duration::from_secs(1));
    assert_eq!(world.sleep_until_tick(&mut one).epoch, 2, "the id's end is nobody else's");
}

#[test]
fn session_expires_exactly_at_its_deadline() {
    let mut world = World::new(settings());
    assert_eq!(world.coordinator.next_deadline(), None);
    world.stable();
    let end = world.now + SESSION;
    assert_eq!(world.coordinator.next_deadline(), Some(at(end).mono));
    world.pass(SESSION - Duration::from_millis(100));
    world.now = end - Duration::from_nanos(1);
    world.look();
    assert_eq!(world.state(), Some(State::Stable));
    world.now = end;
    world.look();
    assert_eq!(world.state(), Some(State::Empty));
}
