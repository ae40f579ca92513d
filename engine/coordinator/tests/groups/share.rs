//! Share groups: membership, and the fencing and durability of their stored state.

use std::time::Duration;

use base::{LeaderEpoch, Offset, PartitionKey};
use coordinator::group::ShareStateError::{Fenced, Full, StaleLeaderEpoch, Unavailable, UnknownGroup};
use coordinator::group::{
    ConsumerHeartbeatResponse, Effect, GroupError, GroupRequest, GroupResponse, ShareHeartbeatRequest,
    ShareStateOperation, ShareStateRequest, ShareStateResult, StoredShareState,
};
use coordinator::share::ShareSnapshot;
use uuid::Uuid;
use wire::stored::share_group::{
    EPOCH_KEY, MEMBER_KEY, STATE_KEY, StateKey, TARGET_EPOCH_KEY, TARGET_KEY, key_bytes,
};

use super::harness::{GROUP, World, at, outsider, settings};
use super::test_members::{TestMember, image, keys, topic_id};

const TOPICS: &[(&str, i32)] = &[("jobs", 2)];

fn key() -> PartitionKey {
    PartitionKey { topic: topic_id("jobs"), index: 0 }
}

fn heartbeat(member: &str, epoch: i32) -> GroupRequest {
    let topics = (epoch == 0).then(|| ["jobs".to_owned()].into());
    let (group, member) = (GROUP.to_owned(), member.to_owned());
    GroupRequest::ShareHeartbeat(ShareHeartbeatRequest { group, member, epoch, topics, ..Default::default() })
}

fn call(world: &mut World, request: GroupRequest) -> GroupResponse {
    let id = world.ask(request);
    world.answer(id)
}

fn sleep_until_tick(
    world: &mut World,
    member: &str,
    epoch: i32,
) -> Result<ConsumerHeartbeatResponse, GroupError> {
    match call(world, heartbeat(member, epoch)) {
        GroupResponse::ShareHeartbeat(result) => result.map_err(|rejection| rejection.error),
        other => panic!("unexpected response: {other:?}"),
    }
}

fn operation(owner: u128, operation: ShareStateOperation) -> GroupRequest {
    let owner = Uuid::from_u128(owner);
    GroupRequest::ShareState(vec![ShareStateRequest {
        group: GROUP.to_owned(),
        key: key(),
        owner,
        operation,
    }])
}

fn claim(owner: u128, epoch: i32) -> GroupRequest {
    operation(owner, ShareStateOperation::Claim { leader_epoch: LeaderEpoch(epoch) })
}

fn write(owner: u128, sequence: u64, start: i64) -> GroupRequest {
    operation(
        owner,
        ShareStateOperation::Write { sequence, snapshot: ShareSnapshot::starting_at(Offset(start)) },
    )
}

fn reset(start: i64) -> GroupRequest {
    GroupRequest::AlterShareOffsets { group: GROUP.to_owned(), offsets: [(key(), Offset(start))].into() }
}

fn loaded(start: i64, epoch: Option<i32>) -> ShareStateResult {
    let snapshot = ShareSnapshot::starting_at(Offset(start));
    Ok(Some(StoredShareState { snapshot, leader_epoch: epoch.map(LeaderEpoch) }))
}

#[track_caller]
fn expect(world: &mut World, request: GroupRequest, result: ShareStateResult) {
    assert_eq!(call(world, request), GroupResponse::ShareState(vec![result]));
}

fn start_offset(world: &World) -> Option<i64> {
    world.coordinator.share_offset(GROUP, key()).map(|offset| offset.start.0)
}

fn new_world() -> World {
    let mut world = World::new(settings());
    world.topics(TOPICS);
    world
}

/// Creates a share group without members. A partition leader (owner ID 1, leader epoch 3) has taken ownership of the
/// group's partition state and has advanced the start offset to 10.
fn claimed_world() -> World {
    let mut world = new_world();
    sleep_until_tick(&mut world, "a", 0).unwrap();
    expect(&mut world, claim(1, 3), Ok(None));
    expect(&mut world, write(1, 1, 10), Ok(None));
    sleep_until_tick(&mut world, "a", -1).unwrap();
    world
}

fn restarted(world: World) -> World {
    let mut world = world.restart(settings());
    world.topics(TOPICS);
    world
}

#[test]
fn assignments_follow_members_and_partitions_and_idle_heartbeats_write_nothing() {
    let mut world = new_world();
    assert_eq!(sleep_until_tick(&mut world, "a", 0).unwrap().assignment, Some(keys("jobs", 0..2)));
    assert_eq!(sleep_until_tick(&mut world, "b", 0).unwrap().assignment, Some(keys("jobs", [1])));
    for _response_was_lost in 0..2 {
        assert_eq!(sleep_until_tick(&mut world, "a", 2).unwrap().assignment, Some(keys("jobs", [0])));
    }
    assert_eq!(sleep_until_tick(&mut world, "a", 4), Err(GroupError::FencedMemberEpoch));

    let mut world = restarted(world);
    let records = world.log.len();
    world.pass(Duration::from_secs(30));
    assert_eq!(sleep_until_tick(&mut world, "a", 3).unwrap().assignment, None);
    assert_eq!(world.log.len(), records);

    world.pass(Duration::from_secs(16));
    assert_eq!(sleep_until_tick(&mut world, "b", 3), Err(GroupError::UnknownMemberId));
    assert_eq!(sleep_until_tick(&mut world, "a", 3).unwrap().assignment, Some(keys("jobs", 0..2)));
    world.topics(&[("jobs", 3)]);
    assert_eq!(sleep_until_tick(&mut world, "a", 4).unwrap().assignment, Some(keys("jobs", 0..3)));
}

/// A former coordinator's log may end with an uncommitted removal of the member. Committing the join rules that out.
#[test]
fn repeated_join_writes_a_record() {
    let mut world = new_world();
    let first = sleep_until_tick(&mut world, "a", 0).unwrap();
    let records = world.log.len();

    let second = sleep_until_tick(&mut world, "a", 0).unwrap();
    assert_eq!((second.epoch, second.assignment), (first.epoch, Some(keys("jobs", 0..2))));
    assert!(world.log.len() > records, "the repeated join appended no record");
}

#[test]
fn a_full_group_accepts_only_its_own_members() {
    let mut settings = settings();
    settings.share.members_max = 1;
    let mut world = World::new(settings);
    sleep_until_tick(&mut world, "a", 0).unwrap();
    assert_eq!(sleep_until_tick(&mut world, "b", 0), Err(GroupError::GroupMaxSizeReached));
    sleep_until_tick(&mut world, "a", 0).unwrap();
}

#[test]
fn share_groups_and_other_types_never_replace_each_other() {
    let mut world = claimed_world();
    let id = world.join("", None, "a");
    assert_eq!(world.join_error(id).0, GroupError::InconsistentGroupProtocol);
    assert_eq!(world.beat_as(TestMember::new("a", &["jobs"]).asks()), Err(GroupError::GroupIdNotFound));
    let id = world.commit(outsider(), 1);
    assert_eq!(world.committed(id), Err(GroupError::GroupIdNotFound));
    assert_eq!((world.group_type(), start_offset(&world)), (Some("share"), Some(10)));

    call(&mut world, GroupRequest::Delete { group: GROUP.to_owned() });
    world.commit(outsider(), 1);
    let mut world = restarted(world);
    assert_eq!(sleep_until_tick(&mut world, "a", 0), Err(GroupError::GroupIdNotFound));
    expect(&mut world, claim(1, 3), Err(UnknownGroup));
    assert_eq!((world.group_type(), world.offset()), (Some("classic"), Some(1)));
}

#[test]
fn share_state_updates_are_fenced_by_updates_that_are_not_yet_durable() {
    let mut world = claimed_world();
    world.hold();
    world.ask(heartbeat("a", 0));
    let written = world.ask(write(1, 3, 30));
    expect(&mut world, write(1, 2, 20), Err(Fenced));
    let claimed = world.ask(claim(2, 4));
    expect(&mut world, write(1, 4, 40), Err(Fenced));
    expect(&mut world, claim(3, 3), Err(StaleLeaderEpoch));
    assert!(world.waits(written) && world.waits(claimed));
    assert_eq!(start_offset(&world), Some(10));
    world.let_go(Ok(()));
    assert_eq!(world.answer(claimed), GroupResponse::ShareState(vec![loaded(30, Some(3))]));

    let mut world = restarted(world);
    expect(&mut world, write(1, 4, 40), Err(Fenced));
    expect(&mut world, claim(3, 3), Err(StaleLeaderEpoch));
    for _retry in 0..2 {
        expect(&mut world, write(2, 2, 50), Ok(None));
    }
    expect(&mut world, claim(2, 4), loaded(50, Some(4)));
    expect(&mut world, write(2, 1, 45), Err(Fenced));
}

#[test]
fn a_failed_append_changes_nothing() {
    let mut world = claimed_world();
    world.hold();
    let written = world.ask(write(1, 2, 20));
    world.ask(reset(0));
    world.ask(GroupRequest::Delete { group: GROUP.to_owned() });
    world.let_go(Err(GroupError::NotCoordinator));
    assert_eq!(world.answer(written), GroupResponse::ShareState(vec![Err(Unavailable)]));
    assert_eq!(start_offset(&world), Some(10));
    expect(&mut world, write(1, 2, 20), Ok(None));
}

#[test]
fn offset_reset_fences_the_partition_leader_and_requires_an_empty_group() {
    let mut world = claimed_world();
    world.hold();
    world.ask(reset(4));
    expect(&mut world, write(1, 2, 20), Err(Fenced));
    world.ask(heartbeat("a", 0));
    let too_late = world.ask(reset(5));
    world.let_go(Ok(()));
    let response = world.answer(too_late);
    assert!(
        matches!(response, GroupResponse::AlterShareOffsets(Err(e)) if e.error == GroupError::NonEmptyGroup)
    );
    expect(&mut restarted(world), claim(2, 3), loaded(4, Some(0)));
}

#[test]
fn offset_reset_stored_by_an_earlier_release_loads_without_skipping_records() {
    let mut world = new_world();
    let state_key = key_bytes(STATE_KEY, &StateKey { group: GROUP, topic_id: key().topic.0, partition: 0 });
    // An offset reset to 4, in the format of earlier releases: no owner ID, leader epoch -1, the snapshot and no
    // tagged fields.
    let value = [&[0; 38][..], &[0xff; 4], &[3, 0, 8], &[0]].concat();
    world.coordinator.replay(&state_key, Some(&value)).unwrap();
    let (now, mut effects) = (at(world.now), Vec::new());
    world.coordinator.loaded(now);
    world.coordinator.upgrade_share_resets(now, &mut effects);
    let Some(Effect::Append(id, _)) = effects.pop() else { panic!("the reset was not stored again") };
    world.coordinator.appended(now, id, Ok(()), &mut effects);
    expect(&mut world, claim(1, 3), loaded(4, Some(0)));
    let start = |index| Some(world.coordinator.share_offset(GROUP, PartitionKey { index, ..key() })?.start.0);
    assert_eq!([0, 1, 2].map(start), [Some(4), Some(0), None]);
}

#[test]
fn deleting_a_share_group_also_deletes_state_that_is_still_being_written() {
    let mut world = claimed_world();
    call(
        &mut world,
        GroupRequest::DeleteShareOffsets { group: GROUP.to_owned(), topics: [key().topic].into() },
    );
    expect(&mut world, write(1, 2, 20), Err(Fenced));
    world.hold();
    world.ask(claim(2, 3));
    world.ask(GroupRequest::Delete { group: GROUP.to_owned() });
    expect(&mut world, write(2, 1, 20), Err(Unavailable));
    world.let_go(Ok(()));
    expect(&mut world, write(2, 1, 20), Err(Fenced));
    assert_eq!(restarted(world).group_type(), None);
}

#[test]
fn share_state_survives_retention_and_stale_metadata_but_not_topic_deletion() {
    let mut world = restarted(claimed_world());
    world.now += 2 * settings().offsets_retention;
    world.coordinator.follow(image(&[], 0));
    world.expire();
    assert_eq!(start_offset(&world), Some(10));

    world.topics(&[]);
    world.expire();
    assert_eq!(start_offset(&world), None);
    world.expire();
    assert_eq!(restarted(world).group_type(), None);
}

#[test]
fn share_state_survives_the_loss_of_membership_records() {
    for lost in [EPOCH_KEY, MEMBER_KEY, TARGET_EPOCH_KEY, TARGET_KEY] {
        let mut world = claimed_world();
        sleep_until_tick(&mut world, "b", 0).unwrap();
        let log = std::mem::take(&mut world.log);
        world = new_world();
        for (key, value) in log.iter().filter(|(key, _)| !key.starts_with(&lost.to_be_bytes())) {
            world.coordinator.replay(key, value.as_deref()).unwrap();
        }
        assert_eq!(world.coordinator.loaded(at(world.now)), [GROUP]);
        assert_eq!(sleep_until_tick(&mut world, "b", 0).unwrap().assignment, Some(keys("jobs", 0..2)));
        assert_eq!(start_offset(&world), Some(10));
    }
}

#[test]
fn a_full_coordinator_rejects_new_partitions_but_updates_existing_ones() {
    let mut world = claimed_world();
    world.topics(&[("jobs", 2_200)]);
    let group = "g".repeat(32_000);
    call(&mut world, GroupRequest::AlterShareOffsets { group: group.clone(), offsets: [].into() });
    let operation = ShareStateOperation::Claim { leader_epoch: LeaderEpoch(0) };
    let claim = |key| ShareStateRequest {
        group: group.clone(),
        key,
        owner: Uuid::max(),
        operation: operation.clone(),
    };
    let claims = keys("jobs", 0..2_200).into_iter().chain([key()]).map(claim).collect();
    let GroupResponse::ShareState(results) = call(&mut world, GroupRequest::ShareState(claims)) else {
        panic!("wrong response")
    };
    assert_eq!((&results[2_000], &results[2_199], &results[2_200]), (&Ok(None), &Err(Full), &Ok(None)));
}

#[test]
fn offset_commit_racing_with_the_first_share_join_is_not_reported_as_lag() {
    let mut world = new_world();
    world.hold();
    world.ask(heartbeat("a", 0));
    world.commit(outsider(), 1);
    world.let_go(Ok(()));
    assert_eq!((world.group_type(), world.coordinator.committed().count()), (Some("share"), 0));
}
