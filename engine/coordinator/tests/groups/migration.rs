//! Tests for online migration of groups between the classic and the KIP-848 protocol.

use std::collections::BTreeSet;
use std::time::Duration;

use base::PartitionKey;
use bytes::Bytes;
use coordinator::group::{
    GroupError, GroupRequest, GroupResponse, JoinGroupRequest, JoinGroupResponse, Protocol, SyncGroupRequest,
};
use metadata::config::{GroupSettings, Migration};
use wire::stored::consumer_protocol::{assignment, assignment_bytes};

use crate::harness::*;
use crate::test_members::*;

fn world() -> World {
    world_with(true, true)
}

fn world_with(upgrade: bool, downgrade: bool) -> World {
    let mut settings = settings();
    settings.consumer.migration = Migration { upgrade, downgrade };
    let mut world = World::new(settings);
    world.topics(&[("orders", 4)]);
    world
}

/// Encodes a cooperative consumer's subscription to `orders`.
fn subscription(owned: &[i32], generation: i32) -> Bytes {
    let mut bytes = vec![0, 2, 0, 0, 0, 1, 0, 6];
    bytes.extend_from_slice(b"orders");
    bytes.extend_from_slice(&[0xff; 4]);
    bytes.extend_from_slice(&1i32.to_be_bytes());
    bytes.extend_from_slice(&[0, 6]);
    bytes.extend_from_slice(b"orders");
    bytes.extend_from_slice(&(owned.len() as i32).to_be_bytes());
    owned.iter().for_each(|p| bytes.extend_from_slice(&p.to_be_bytes()));
    bytes.extend_from_slice(&generation.to_be_bytes());
    Bytes::from(bytes)
}

/// A mutation that makes a request invalid.
type Spoil = fn(&mut JoinGroupRequest);

/// The client-side state of a member that uses the classic protocol.
struct Old {
    joined: JoinGroupResponse,
    owned: Vec<i32>,
}

fn join_as(member: &str, metadata: Bytes, fresh: u64) -> JoinGroupRequest {
    let mut ask = join(member, None, "", fresh);
    ask.protocols = vec![Protocol { name: "cooperative-sticky".to_owned(), metadata }];
    ask
}

fn join_old(world: &mut World, fresh: u64) -> u64 {
    world.ask(GroupRequest::Join(join_as("", subscription(&[], -1), fresh)))
}

/// Creates a stable classic group whose only member owns all partitions.
fn classic(world: &mut World) -> Old {
    let id = join_old(world, 1);
    let joined = world.joined(id);
    let everything = assignment_bytes(2, &[("orders", vec![0, 1, 2, 3])]);
    let assignments = vec![(joined.member.clone(), Bytes::from(everything))];
    let id = world.ask(GroupRequest::Sync(SyncGroupRequest {
        who: who(&joined),
        protocol_type: None,
        protocol: None,
        assignments,
    }));
    world.synced(id);
    Old { joined, owned: vec![0, 1, 2, 3] }
}

impl Old {
    /// Rejoins and syncs, repeating as long as the member has partitions to revoke.
    fn rejoin(&mut self, world: &mut World) {
        for _ in 0..4 {
            let metadata = subscription(&self.owned, self.joined.generation);
            let id = world.ask(GroupRequest::Join(join_as(&self.joined.member, metadata, 9)));
            self.joined = world.joined(id);
            let id = world.ask(GroupRequest::Sync(SyncGroupRequest {
                who: who(&self.joined),
                protocol_type: None,
                protocol: None,
                assignments: Vec::new(),
            }));
            let synced = world.synced(id);
            let told: Vec<i32> = assignment(&synced.assignment)
                .expect("an assignment")
                .into_iter()
                .flat_map(|(_, partitions)| partitions)
                .collect();
            let gives_up = self.owned.iter().any(|p| !told.contains(p));
            self.owned = told;
            if !gives_up {
                return;
            }
        }
        panic!("it gives up and gives up");
    }

    fn parts(&self) -> BTreeSet<PartitionKey> {
        keys("orders", self.owned.iter().copied())
    }
}

/// Creates a group with one member of each protocol, both with assigned partitions.
fn mixed(world: &mut World) -> (Old, TestMember) {
    let mut old = classic(world);
    let mut new = TestMember::new("new", &["orders"]);
    world.sleep_until_tick(&mut new);
    assert_eq!(world.group_type(), Some("consumer"));
    assert_eq!(world.heartbeat(&old.joined), Err(GroupError::RebalanceInProgress));
    old.rejoin(world);
    world.sleep_until_tick(&mut new);
    assert_eq!((old.owned.len(), new.owned.len()), (2, 2));
    assert!(old.parts().is_disjoint(&new.owned));
    assert_eq!(world.heartbeat(&old.joined), Ok(()));
    (old, new)
}

#[test]
fn classic_group_is_upgraded_when_a_consumer_protocol_member_joins() {
    let mut world = world();
    let old = classic(&mut world);
    let id = world.commit(who(&old.joined), 7);
    world.committed(id).expect("a member commits");
    let mut new = TestMember::new("new", &["orders"]);
    world.sleep_until_tick(&mut new);
    assert!(new.owned.is_empty(), "the other still has everything");
    assert_eq!((world.group_type(), world.offset()), (Some("consumer"), Some(7)));
    let id = world.commit(who(&old.joined), 8);
    assert_eq!(world.committed(id), Ok(()), "its generation still counts");
}

#[test]
fn members_of_both_protocols_share_a_group() {
    mixed(&mut world());
}

#[test]
fn mixed_group_survives_a_restart() {
    let mut world = world();
    let (mut old, mut new) = mixed(&mut world);
    let mut world = world.restart(settings());
    world.topics(&[("orders", 4)]);
    assert_eq!(world.heartbeat(&old.joined), Ok(()));
    let before = (old.parts(), new.owned.clone());
    old.rejoin(&mut world);
    world.sleep_until_tick(&mut new);
    assert_eq!((old.parts(), new.owned), before);
}

#[test]
fn group_is_downgraded_when_the_last_consumer_protocol_member_leaves() {
    let mut world = world();
    let (old, new) = mixed(&mut world);
    world.beat_as(new.goes(-1)).expect("it leaves");
    assert_eq!(world.group_type(), Some("classic"));
    assert_eq!(world.heartbeat(&old.joined), Err(GroupError::IllegalGeneration));
    let id = world.ask(GroupRequest::Join(join_as(&old.joined.member, subscription(&[], -1), 9)));
    let joined = world.joined(id);
    assert_eq!(joined.leader, joined.member, "it assigns by itself again");
    let world = world.restart(settings());
    assert_eq!(world.group_type(), Some("classic"));
}

#[test]
fn group_is_downgraded_when_the_last_consumer_protocol_member_expires() {
    let mut world = world();
    let (mut old, _) = mixed(&mut world);
    for _ in 0..12 {
        world.pass(SESSION / 2);
        let _ = world.heartbeat(&old.joined);
    }
    assert_eq!(world.group_type(), Some("classic"));
    old.joined.generation = -1;
}

#[test]
fn upgrade_is_rejected_if_the_migration_policy_forbids_it() {
    let mut world = world_with(false, true);
    let old = classic(&mut world);
    let ask = TestMember::new("new", &["orders"]).asks();
    assert_eq!(world.beat_as(ask), Err(GroupError::GroupIdNotFound));
    assert_eq!(world.heartbeat(&old.joined), Ok(()));
}

#[test]
fn group_is_not_downgraded_if_the_migration_policy_forbids_it() {
    let mut world = world_with(true, false);
    let (mut old, new) = mixed(&mut world);
    world.beat_as(new.goes(-1)).expect("it leaves");
    assert_eq!(world.group_type(), Some("consumer"));
    old.rejoin(&mut world);
    assert_eq!(old.owned.len(), 4);
}

#[test]
fn group_with_unparsable_subscriptions_is_not_upgraded() {
    let mut world = world();
    let joined = world.stable();
    let ask = TestMember::new("new", &["orders"]).asks();
    assert_eq!(world.beat_as(ask), Err(GroupError::GroupIdNotFound));
    assert_eq!(world.heartbeat(&joined), Ok(()));
}

#[test]
fn group_is_not_upgraded_while_its_assignment_is_being_written() {
    let mut world = world();
    let id = join_old(&mut world, 1);
    let joined = world.joined(id);
    world.hold();
    let sync = world.sync(&joined, &[]);
    let ask = TestMember::new("new", &["orders"]).asks();
    assert_eq!(world.beat_as(ask), Err(GroupError::CoordinatorNotAvailable));
    world.let_go(Ok(()));
    world.synced(sync);
}

#[test]
fn pending_join_must_retry_when_the_group_is_upgraded() {
    let mut world =
        World::new(GroupSettings { initial_rebalance_delay: Duration::from_secs(3), ..settings() });
    world.topics(&[("orders", 4)]);
    let waiting = join_old(&mut world, 1);
    world.sleep_until_tick(&mut TestMember::new("new", &["orders"]));
    let (error, member) = world.join_error(waiting);
    assert_eq!(error, GroupError::RebalanceInProgress);
    let id = world.ask(GroupRequest::Join(join_as(&member, subscription(&[], -1), 2)));
    assert_eq!(world.joined(id).leader, "", "the coordinator assigns");
}

#[test]
fn failed_upgrade_append_leaves_the_classic_group_unchanged() {
    let mut world = world();
    let old = classic(&mut world);
    world.hold();
    let id = world.send(TestMember::new("new", &["orders"]).asks());
    world.pass(Duration::from_secs(1));
    world.let_go(Err(GroupError::UnknownServerError));
    assert_eq!(world.told(id), Err(GroupError::UnknownServerError));
    assert_eq!(world.heartbeat(&old.joined), Ok(()));
    world.pass(SESSION + Duration::from_secs(1));
    assert_eq!(world.group_state(), Some("Empty"), "its sessions still end");
}

#[test]
fn classic_member_of_a_mixed_group_is_removed_if_it_does_not_rejoin() {
    let mut world = world();
    let (old, mut new) = mixed(&mut world);
    let mut third = TestMember::new("third", &["orders"]);
    world.sleep_until_tick(&mut third);
    for _ in 0..14 {
        world.pass(REBALANCE / 12);
        let _ = world.heartbeat(&old.joined);
        world.sleep_until_tick(&mut new);
        world.sleep_until_tick(&mut third);
    }
    assert_eq!(world.heartbeat(&old.joined), Err(GroupError::UnknownMemberId));
    assert_eq!((new.owned.len(), third.owned.len()), (2, 2));
}

#[test]
fn generation_of_a_classic_member_is_checked_in_a_mixed_group() {
    let mut world = world();
    let (old, new) = mixed(&mut world);
    let wrong = JoinGroupResponse { generation: 99, ..old.joined.clone() };
    assert_eq!(world.heartbeat(&wrong), Err(GroupError::IllegalGeneration));
    let id = world.commit(who(&wrong), 1);
    assert_eq!(world.committed(id), Err(GroupError::IllegalGeneration));
    let other = JoinGroupResponse { member: new.ask.member.clone(), generation: new.epoch, ..old.joined };
    assert_eq!(world.heartbeat(&other), Err(GroupError::UnknownMemberId), "it speaks the new protocol");
}

#[test]
fn classic_member_can_leave_a_mixed_group() {
    let mut world = world();
    let (old, mut new) = mixed(&mut world);
    world.ask(leave(&old.joined));
    world.sleep_until_tick(&mut new);
    assert_eq!(new.owned.len(), 4);
    assert_eq!(world.group_type(), Some("consumer"));
}

#[test]
fn upgrade_drops_duplicate_and_unknown_partitions_from_assignments() {
    let mut world =
        World::new(GroupSettings { initial_rebalance_delay: Duration::from_secs(3), ..settings() });
    world.topics(&[("orders", 4)]);
    let ids = [join_old(&mut world, 1), join_old(&mut world, 2)];
    world.pass(Duration::from_secs(7));
    let joined: Vec<JoinGroupResponse> = ids.iter().map(|id| world.joined(*id)).collect();
    let lie = Bytes::from(assignment_bytes(2, &[("orders", vec![0, 1, 2, 3, 99]), ("nowhere", vec![0])]));
    for member in &joined {
        let assignments = joined.iter().map(|j| (j.member.clone(), lie.clone())).collect();
        world.ask(GroupRequest::Sync(SyncGroupRequest {
            who: who(member),
            protocol_type: None,
            protocol: None,
            assignments,
        }));
    }
    world.sleep_until_tick(&mut TestMember::new("new", &["orders"]));
    let group = world.coordinator.describe_consumer(GROUP).expect("upgraded");
    assert_eq!(group.members.iter().map(|m| m.assigned.len()).sum::<usize>(), 4);
}

#[test]
fn classic_join_to_a_consumer_group_is_validated_as_usual() {
    let mut world = world();
    mixed(&mut world);
    let spoil: [(Spoil, GroupError); 4] = [
        (|ask| ask.session = Duration::from_millis(1), GroupError::InvalidSessionTimeout),
        (|ask| ask.session = Duration::from_secs(1_000_000), GroupError::InvalidSessionTimeout),
        (|ask| ask.who.instance = Some("x".repeat(32_767)), GroupError::InvalidRequest),
        (|ask| ask.who.member = "x".repeat(32_767), GroupError::InvalidRequest),
    ];
    for (spoil, error) in spoil {
        let mut ask = join_as("", subscription(&[], -1), 7);
        spoil(&mut ask);
        let id = world.ask(GroupRequest::Join(ask));
        assert_eq!(world.join_error(id).0, error);
    }
}

#[test]
fn rejected_consumer_heartbeat_leaves_a_classic_group_unchanged() {
    let mut world = world();
    let old = classic(&mut world);
    let written = world.log.len();
    let spoil: [fn(&mut coordinator::group::ConsumerHeartbeatRequest); 5] = [
        |ask| ask.member = String::new(),
        |ask| ask.rebalance = None,
        |ask| ask.owned = None,
        |ask| ask.assignor = Some("sticky".to_owned()),
        |ask| ask.regex = Some("(".to_owned()),
    ];
    for spoil in spoil {
        let mut ask = TestMember::new("new", &["orders"]).asks();
        spoil(&mut ask);
        assert!(world.beat_as(ask).is_err());
        assert_eq!((world.group_type(), world.log.len()), (Some("classic"), written));
        assert_eq!(world.heartbeat(&old.joined), Ok(()));
    }
}

#[test]
fn group_with_a_custom_assignor_is_not_upgraded() {
    let mut world = world();
    let id = join_old(&mut world, 1);
    let joined = world.joined(id);
    let mut part = assignment_bytes(2, &[("orders", vec![0])]);
    let length = part.len() - 4;
    part.truncate(length);
    part.extend_from_slice(&[0, 0, 0, 1, 9]);
    let assignments = vec![(joined.member.clone(), Bytes::from(part))];
    let id = world.ask(GroupRequest::Sync(SyncGroupRequest {
        who: who(&joined),
        protocol_type: None,
        protocol: None,
        assignments,
    }));
    world.synced(id);
    let id = world.send(TestMember::new("new", &["orders"]).asks());
    let GroupResponse::ConsumerHeartbeat(Err(refusal)) = world.answer(id) else { panic!("it is refused") };
    assert_eq!(refusal.error, GroupError::GroupIdNotFound);
    assert_eq!(
        refusal.text,
        "Cannot upgrade classic group shop to consumer group because an unsupported custom assignor is in use. \
         Please refer to the documentation or switch to a default assignor before re-attempting the upgrade."
    );
    assert_eq!(world.heartbeat(&joined), Ok(()));
}

#[test]
fn without_migration_a_classic_member_can_join_only_an_empty_consumer_group() {
    let (mut world, mut member) = (world_with(false, false), TestMember::new("new", &["orders"]));
    world.sleep_until_tick(&mut member);
    let id = join_old(&mut world, 1);
    assert_eq!(world.join_error(id).0, GroupError::InconsistentGroupProtocol);
    world.beat_as(member.goes(-1)).expect("the member leaves");
    classic(&mut world);
}
