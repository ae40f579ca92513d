//! Offset commits with an older member epoch (KIP-1251).

use coordinator::group::{GroupError, MemberRef};

use crate::harness::*;
use crate::test_members::*;

const TOPICS: &[(&str, i32)] = &[("orders", 1), ("payments", 1)];

/// Returns the member epochs with which `member` can commit an offset for partition 0 of `orders`.
fn accepted_epochs(world: &mut World, member: &str) -> Vec<i32> {
    let is_accepted = |&generation: &i32| {
        let id = world.commit(MemberRef { generation, member: member.to_owned(), ..outsider() }, 7);
        world.committed(id).map_err(|error| assert_eq!(error, GroupError::StaleMemberEpoch)).is_ok()
    };
    (-1..9).filter(is_accepted).collect()
}

fn subscribe(world: &mut World, mate: &mut TestMember, topic: &str) {
    let mut ask = mate.asks();
    ask.names = Some([topic.to_owned()].into());
    mate.takes(&world.beat_as(ask).expect("a member"));
}

#[test]
fn offset_commit_accepts_any_member_epoch_since_the_partition_was_assigned() {
    let mut world = World::new(settings());
    world.topics(TOPICS);
    let (mut one, mut two) = (TestMember::new("one", &["orders"]), TestMember::new("two", &["payments"]));
    world.sleep_until_tick(&mut one);
    world.sleep_until_tick(&mut two);
    world.sleep_until_tick(&mut one);
    assert_eq!(accepted_epochs(&mut world, "one"), [2, 3]);
    assert_eq!(accepted_epochs(&mut world, "two"), [3], "it never owned the partition");

    subscribe(&mut world, &mut one, "payments");
    let mut world = world.restart(settings());
    world.topics(TOPICS);
    assert_eq!(accepted_epochs(&mut world, "one"), [2, 3], "pending revocation, after a restart");
    world.sleep_until_tick(&mut one);
    assert_eq!(accepted_epochs(&mut world, "one"), [4], "revoked");
    subscribe(&mut world, &mut one, "orders");
    assert_eq!(accepted_epochs(&mut world, "one"), [5], "assigned again");
}
