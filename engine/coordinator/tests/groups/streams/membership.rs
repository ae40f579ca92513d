//! Fencing, timeouts, static members, offsets and replay.

use std::time::Duration;

use coordinator::group::{
    CommitOffset, Coordinator, GroupError, GroupRequest, GroupResponse, MemberRef, OffsetCommitRequest,
    StreamsStatus,
};
use wire::streams_group_heartbeat::Request;

use super::client::*;
use crate::harness::{GROUP, World, at, leave, outsider};

fn commit(world: &mut World, member: &str, generation: i32, partition: i32) -> Result<(), GroupError> {
    let offset = CommitOffset {
        topic: "orders".to_owned(),
        partition,
        offset: 1,
        leader_epoch: -1,
        metadata: String::new(),
    };
    let id = world.ask(GroupRequest::Commit(OffsetCommitRequest {
        who: MemberRef { member: member.to_owned(), generation, ..outsider() },
        knows_epochs: true,
        retention_ms: None,
        transaction: None,
        offsets: vec![offset],
    }));
    world.committed(id)
}

#[test]
fn commit_with_an_older_epoch_is_accepted_only_for_tasks_owned_since_that_epoch() {
    let mut world = start(with_standbys(1));
    let mut threads = ["a", "b"].map(StreamThread::new);
    let old = threads[0].heartbeat(&mut world).member_epoch;
    settle(&mut world, &mut threads);
    let [kept, moved] = [0, 1].map(|index| *threads[index].active.first().unwrap());
    let mut world = reload(world, 1);
    assert_eq!(commit(&mut world, "a", old, kept), Ok(()));
    assert_eq!(commit(&mut world, "a", old, moved), Err(GroupError::StaleMemberEpoch));
    assert_eq!(commit(&mut world, "a", 100, kept), Err(GroupError::StaleMemberEpoch));

    threads[1].leave(&mut world, -1);
    settle(&mut world, &mut threads[..1]);
    assert_eq!(commit(&mut world, "a", old, moved), Err(GroupError::StaleMemberEpoch));
    assert_eq!(commit(&mut world, "b", threads[1].epoch, moved), Err(GroupError::UnknownMemberId));
    assert_eq!(
        send(&mut world, &Request { member_epoch: old, ..threads[0].request() }),
        Err(GroupError::FencedMemberEpoch)
    );
}

#[test]
fn timeouts_remove_members_and_an_empty_groups_assignment_epoch_equals_its_group_epoch() {
    let mut world = start(with_standbys(0));
    let [mut stuck, mut other] = ["a", "b"].map(StreamThread::new);
    stuck.heartbeat(&mut world);
    for _ in 0..3 {
        other.heartbeat(&mut world);
        send(&mut world, &stuck.request()).unwrap();
        world.pass(Duration::from_secs(7));
    }
    assert!(other.active.is_empty());
    assert_eq!(send(&mut world, &stuck.request()), Err(GroupError::UnknownMemberId));
    other.heartbeat(&mut world);
    assert_eq!(other.active.len(), 6);

    world.pass(Duration::from_secs(46));
    let group = describe(&reload(world, 0));
    assert_eq!((&*group.group_state, group.assignment_epoch), ("Empty", group.group_epoch));
}

/// A former coordinator's log may end with an uncommitted removal of the member. Committing the join rules that out.
#[test]
fn repeated_join_writes_a_record() {
    let mut world = start(with_standbys(0));
    let [mut first, mut second] = ["a", "a"].map(StreamThread::new);
    first.heartbeat(&mut world);
    let records = world.log.len();

    second.heartbeat(&mut world);
    assert_eq!((second.epoch, &second.active), (first.epoch, &first.active));
    assert!(world.log.len() > records, "the repeated join appended no record");
}

#[test]
fn a_static_member_restarts_without_a_rebalance_in_a_full_group() {
    let mut settings = with_standbys(1);
    settings.streams.members_max = 2;
    let mut world = start(settings);
    let mut threads = ["a1", "b", "a2"].map(StreamThread::new);
    settle(&mut world, &mut threads[1..2]);
    threads[0].join.instance_id = Some("pod");
    settle(&mut world, &mut threads[..2]);
    let [old, _, new] = &mut threads;
    assert_eq!(send(&mut world, &new.request()), Err(GroupError::GroupMaxSizeReached));
    new.join.instance_id = Some("pod");
    assert_eq!(send(&mut world, &new.request()), Err(GroupError::UnreleasedInstanceId));
    old.leave(&mut world, -2);
    new.heartbeat(&mut world);
    assert_eq!((new.epoch, &new.active, &new.standby), (old.epoch, &old.active, &old.standby));
    assert_eq!(send(&mut reload(world, 1), &old.request()), Err(GroupError::FencedInstanceId));
}

#[test]
fn a_shutdown_request_lasts_until_the_group_is_empty() {
    let mut world = start(with_standbys(0));
    let mut threads = ["a", "b"].map(StreamThread::new);
    settle(&mut world, &mut threads);
    threads[0].join.shutdown_application = true;
    threads[0].leave(&mut world, -1);
    assert_eq!(statuses(&threads[1].heartbeat(&mut world)), [StreamsStatus::ShutdownApplication as i8]);
    threads[1].leave(&mut world, -1);
    assert!(statuses(&StreamThread::new("c").heartbeat(&mut world)).is_empty());
}

#[test]
fn an_empty_group_changes_protocol_and_keeps_its_offsets_through_compaction() {
    let mut world = start(with_standbys(0));
    let mut thread = StreamThread::new("a");
    let id = world.commit(outsider(), 7);
    world.committed(id).unwrap();
    let classic = world.stable();
    assert_eq!(send(&mut world, &thread.request()), Err(GroupError::GroupIdNotFound));
    world.ask(leave(&classic));
    thread.heartbeat(&mut world);

    let mut world = reload(world, 0);
    assert_eq!((describe(&world).members.len(), world.offset()), (1, Some(7)));
    thread.leave(&mut world, -1);
    world.stable();
    let world = reload(world, 0);
    assert!(world.coordinator.describe_streams(GROUP).is_err());
    assert_eq!(world.offset(), Some(7));
}

#[test]
fn a_deleted_group_accepts_another_topology() {
    let mut world = start(with_standbys(0));
    let mut thread = StreamThread::new("a");
    thread.heartbeat(&mut world);
    thread.leave(&mut world, -1);
    let changed = join_request("b", vec![reading("0", &["totals"])]);
    assert_eq!(send(&mut world, &changed), Err(GroupError::InvalidRequest));
    let id = world.ask(GroupRequest::Delete { group: GROUP.to_owned() });
    assert_eq!(world.answer(id), GroupResponse::Delete(Ok(())));
    let mut world = reload(world, 0);
    assert_eq!(world.coordinator.list().count(), 0);
    send(&mut world, &changed).unwrap();
    reload(world, 0);
}

#[test]
fn members_can_rejoin_after_the_loss_of_any_record() {
    let mut original = start(with_standbys(1));
    settle(&mut original, &mut ["a1", "a2", "b"].map(StreamThread::new));
    for lost in 0..original.log.len() {
        let mut world = start(with_standbys(1));
        world.coordinator = Coordinator::new(with_standbys(1));
        for (key, value) in original.log[..lost].iter().chain(&original.log[lost + 1..]) {
            world.coordinator.replay(key, value.as_deref()).unwrap();
        }
        world.coordinator.loaded(at(world.now));
        world.topics(TOPICS);
        let mut threads = ["a1", "a2", "b"].map(StreamThread::new);
        settle(&mut world, &mut threads);
        assert_eq!(threads.iter().map(|thread| thread.active.len()).sum::<usize>(), 6, "record {lost}");
    }
}
