//! Tests what group coordinators refuse when the broker's memory for groups is full.

use std::sync::Arc;

use coordinator::budget::StateBudget;
use coordinator::group::{
    CommitOffset, Coordinator, GroupError, GroupRequest, GroupResponse, MemberRef, OffsetCommitRequest,
    ShareHeartbeatRequest,
};

use super::harness::{GROUP, Record, World, at, outsider, settings};
use super::test_members::TestMember;

const LIMIT: usize = 256 << 10;
const REFUSED: GroupError = GroupError::CoordinatorNotAvailable;

fn load(budget: &Arc<StateBudget>, log: &[Record]) -> World {
    let mut world = World::new(settings());
    world.coordinator = Coordinator::new(settings()).with_budget(budget.clone());
    for (key, value) in log {
        world.coordinator.replay(key, value.as_deref()).expect("a valid record");
    }
    world.coordinator.loaded(at(world.now));
    world.topics(&[("orders", 1)]);
    world
}

fn commit_request(group: &str, partition: i32) -> GroupRequest {
    let offset = CommitOffset {
        topic: "orders".to_owned(),
        partition,
        offset: 1,
        leader_epoch: 0,
        metadata: String::new(),
    };
    GroupRequest::Commit(OffsetCommitRequest {
        who: MemberRef { group: group.to_owned(), ..outsider() },
        knows_epochs: true,
        retention_ms: None,
        transaction: None,
        offsets: vec![offset],
    })
}

fn commit(world: &mut World, group: &str, partition: i32) -> Result<(), GroupError> {
    let id = world.ask(commit_request(group, partition));
    world.committed(id)
}

/// Creates groups until one is refused, and returns how many were stored.
fn abandon_groups(world: &mut World) -> usize {
    (0..1000).position(|n| commit(world, &format!("app-{n}"), 0) == Err(REFUSED)).expect("a group is refused")
}

#[test]
fn new_groups_of_any_type_are_refused_until_another_coordinator_frees_memory() {
    let budget = StateBudget::new(LIMIT);
    let (mut full, mut world) = (load(&budget, &[]), load(&budget, &[]));
    abandon_groups(&mut full);
    assert!((LIMIT / 2..=LIMIT / 4 * 3).contains(&budget.used()));
    // Use up the rest of the memory for new groups, with a different holder for each.
    assert!((0..99).any(|dashes| commit(&mut full, &format!("x{}", "-".repeat(dashes)), 0) == Err(REFUSED)));
    (1..20).for_each(|partition| assert_eq!(commit(&mut full, "x", partition), Ok(())));

    assert_eq!(commit(&mut world, GROUP, 0), Err(REFUSED));
    let id = world.join("", None, "a");
    assert_eq!(world.join_error(id).0, REFUSED);
    let share = ShareHeartbeatRequest {
        group: GROUP.to_owned(),
        member: "a".to_owned(),
        topics: Some(["orders".to_owned()].into()),
        ..Default::default()
    };
    for request in [
        GroupRequest::ConsumerHeartbeat(TestMember::new("a", &["orders"]).asks()),
        GroupRequest::ShareHeartbeat(share),
        GroupRequest::AlterShareOffsets { group: GROUP.to_owned(), offsets: Default::default() },
    ] {
        let id = world.ask(request);
        let (GroupResponse::ConsumerHeartbeat(Err(rejection))
        | GroupResponse::ShareHeartbeat(Err(rejection))
        | GroupResponse::AlterShareOffsets(Err(rejection))) = world.answer(id)
        else {
            panic!("a group was created");
        };
        assert_eq!(rejection.error, REFUSED);
    }
    assert_eq!((world.coordinator.list().count(), budget.refusals()), (0, 7));

    for n in 0..4 {
        full.ask(GroupRequest::Delete { group: format!("app-{n}") });
    }
    world.stable();
    drop((full, world));
    assert_eq!(budget.used(), 0);
}

#[test]
fn commits_in_flight_count_against_the_limit_and_known_offsets_can_always_be_committed() {
    let budget = StateBudget::new(LIMIT);
    let mut world = load(&budget, &[]);
    commit(&mut world, GROUP, 0).expect("the first group");
    abandon_groups(&mut world);
    world.hold();
    let ids: Vec<_> = (1..1000).map(|partition| world.ask(commit_request(GROUP, partition))).collect();
    world.let_go(Ok(()));
    assert_eq!((world.committed(ids[0]), world.committed(ids[998])), (Ok(()), Err(REFUSED)));
    assert!((LIMIT - 1024..=LIMIT).contains(&budget.used()), "{}", budget.used());
    assert_eq!(commit(&mut world, "app-1", 0), Ok(()));
}

#[test]
fn stored_groups_load_whole_above_the_limit_and_stay_usable() {
    let mut before = load(&StateBudget::new(4 * LIMIT), &[]);
    commit(&mut before, GROUP, 0).expect("the first group");
    let groups = 1 + abandon_groups(&mut before);
    let budget = StateBudget::new(LIMIT);
    let mut world = load(&budget, &before.log);
    assert_eq!(world.coordinator.committed_count(), groups);
    assert!(budget.used() > 2 * LIMIT);
    assert_eq!(commit(&mut world, "app-1000", 0), Err(REFUSED));
    assert_eq!(commit(&mut world, "billing", 0), Ok(()));
    assert_eq!(budget.largest_holders(1)[0].0, "app-*");
    assert_eq!(commit(&mut world, GROUP, 1), Ok(()));
    world.stable();
}

#[test]
fn an_application_that_creates_and_enlarges_groups_leaves_memory_for_others() {
    let budget = StateBudget::new(LIMIT);
    let (mut full, mut world) = (load(&budget, &[]), load(&budget, &[]));

    abandon_groups(&mut full);
    assert_eq!(commit(&mut world, "app-1000", 0), Err(REFUSED), "all coordinators know the holder");

    assert!((1..1000).any(|partition| commit(&mut full, "app-0", partition) == Err(REFUSED)));
    assert!((LIMIT / 8 * 7 - 1024..=LIMIT / 8 * 7).contains(&budget.used()), "{}", budget.used());

    assert_eq!(commit(&mut full, "billing", 0), Ok(()));
    world.stable();
}
