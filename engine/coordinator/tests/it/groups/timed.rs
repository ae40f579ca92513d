//! Members that come back, leave or never come: what is timed for them ends with them.

use std::time::Duration;

use bytes::Bytes;
use coordinator::group::{GroupError, GroupRequest, GroupResponse, JoinGroupRequest, State, Token};

use crate::groups::crew::Mate;
use crate::groups::world::*;

/// Timers that a coordinator has before it takes nobody new.
const TIMERS_MAX: u64 = 200_000;

/// How many more fit in these tests, and how often members do there what may leave one behind.
const ROOM: u64 = 8;

/// A coordinator that is almost full: of ids that were given away, and nobody has come yet.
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

/// Somebody new still gets in.
fn has_room(mut world: World) {
    let mut ask = join("", None, "a", 0);
    ask.who.group = "new".to_owned();
    let id = world.ask(GroupRequest::Join(ask));
    world.joined(id);
}

#[test]
fn a_static_member_that_came_back_is_dead_after_its_session_too() {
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
fn a_static_member_that_came_back_may_wait_for_the_others_longer_than_its_session() {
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
fn a_member_that_joins_again_and_again_leaves_room_for_others() {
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
fn a_static_member_that_comes_back_again_and_again_leaves_room_for_others() {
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
fn members_that_join_and_leave_again_and_again_leave_room_for_others() {
    let mut world = almost_full();
    for _ in 0..=ROOM {
        let id = world.join("", None, "a");
        let joined = world.joined(id);
        world.ask(leave(&joined));
    }
    has_room(world);
}

#[test]
fn a_member_that_gives_partitions_up_again_and_again_leaves_room_for_others() {
    let mut world = almost_full();
    world.topics(&[("orders", 2)]);
    let mut stays = Mate::new("stays", &["orders"]);
    world.beat(&mut stays);
    for n in 0..=ROOM {
        let mut guest = Mate::new(&format!("guest-{n}"), &["orders"]);
        world.beat(&mut guest);
        world.beat(&mut stays);
        assert_eq!(stays.owned.len(), 1, "it is to give one up");
        world.beat(&mut stays);
        world.beat_as(guest.goes(-1)).expect("it leaves");
        world.beat(&mut stays);
        assert_eq!(stays.owned.len(), 2);
    }
    has_room(world);
}

#[test]
fn a_group_that_nobody_came_to_with_the_id_given_is_empty() {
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
    let mut one = Mate::new("one", &["orders"]);
    world.beat(&mut one);
    world.pass(SESSION + Duration::from_secs(1));
    assert_eq!(world.beat(&mut one).epoch, 2, "the id's end is nobody else's");
}

#[test]
fn a_session_is_over_when_its_deadline_says_and_not_before() {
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
