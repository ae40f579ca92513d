//! Joins that are queued together share one target assignment, in consumer, share and streams groups.

use std::time::Duration;

use coordinator::group::{
    Coordinator, GroupError, GroupRequest, GroupResponse, ShareHeartbeatRequest, StreamsHeartbeatRequest,
};
use metadata::config::GroupSettings;
use wire::streams_group_heartbeat::Request;

use crate::harness::{GROUP, World, at, settings};
use crate::streams::client::{join_request, reading};
use crate::test_members::TestMember;

const PARTITIONS: usize = 600;
const TOPICS: &[(&str, i32)] = &[("orders", PARTITIONS as i32)];

#[derive(Clone, Copy, Debug)]
enum GroupType {
    Consumer,
    Regex,
    Share,
    Streams,
}

impl GroupType {
    const ALL: [GroupType; 4] = [Self::Consumer, Self::Regex, Self::Share, Self::Streams];

    fn join(self, number: usize) -> GroupRequest {
        let member = format!("m{number:04}");
        match self {
            Self::Consumer => GroupRequest::ConsumerHeartbeat(TestMember::new(&member, &["orders"]).asks()),
            Self::Regex => GroupRequest::ConsumerHeartbeat(TestMember::by_pattern(&member, "ord.*").asks()),
            Self::Share => {
                let (group, topics) = (GROUP.to_owned(), Some(["orders".to_owned()].into()));
                GroupRequest::ShareHeartbeat(ShareHeartbeatRequest {
                    group,
                    member,
                    topics,
                    ..Default::default()
                })
            }
            Self::Streams => {
                let template = join_request("m", vec![reading("0", &["orders"])]);
                let request = Request { member_id: &member, process_id: Some(&member), ..template };
                GroupRequest::StreamsHeartbeat(Box::new(StreamsHeartbeatRequest::parse(&request).unwrap()))
            }
        }
    }

    /// Returns the size of each member's target assignment.
    fn target_sizes(self, world: &World) -> Vec<usize> {
        let group = match self {
            Self::Consumer | Self::Regex => world.coordinator.describe_consumer(GROUP),
            Self::Share => world.coordinator.describe_share(GROUP),
            Self::Streams => {
                let members = world.coordinator.describe_streams(GROUP).unwrap().0.members.into_iter();
                let tasks = members.map(|member| member.target_assignment.active_tasks);
                return tasks.map(|tasks| tasks.iter().map(|ids| ids.partitions.len()).sum()).collect();
            }
        };
        group.unwrap().members.iter().map(|member| member.target.len()).collect()
    }
}

fn without_delay() -> GroupSettings {
    let mut settings = settings();
    settings.streams.defaults.initial_delay = Duration::ZERO;
    settings
}

/// Sends all requests while the first one's append is pending. Returns the request IDs.
fn burst(settings: GroupSettings, requests: impl IntoIterator<Item = GroupRequest>) -> (World, Vec<u64>) {
    let mut world = World::new(settings);
    world.topics(TOPICS);
    world.hold();

    let ids = requests.into_iter().map(|request| world.ask(request)).collect();
    (world, ids)
}

/// Completes the one pending append, and holds the next.
fn complete_append(world: &mut World, result: Result<(), GroupError>) {
    let (id, records) = world.held.as_mut().unwrap().pop().expect("an append is pending");
    world.append(id, records, result);
}

fn outcome(world: &mut World, id: u64) -> Result<(), GroupError> {
    let rejection = match world.answer(id) {
        GroupResponse::ConsumerHeartbeat(result) | GroupResponse::ShareHeartbeat(result) => result.err(),
        GroupResponse::StreamsHeartbeat(result) => result.err(),
        other => panic!("unexpected response: {other:?}"),
    };
    rejection.map_or(Ok(()), |rejection| Err(rejection.error))
}

/// Counts the runs of the assignor. Each writes one target assignment epoch, whose key has one of these versions.
fn assignor_runs(world: &World) -> usize {
    world.log.iter().filter(|(key, _)| matches!(key[..2], [0, 6 | 12 | 20])).count()
}

fn fail_over(world: World) -> World {
    let mut world = world.restart(without_delay());
    world.coordinator = Coordinator::new(without_delay());
    for (key, value) in &world.log {
        world.coordinator.replay(key, value.as_deref()).unwrap();
    }
    assert!(world.coordinator.loaded(at(world.now)).is_empty(), "a group needed repair");

    world.topics(TOPICS);
    world
}

#[test]
fn assignor_work_does_not_grow_with_the_number_of_concurrent_joins() {
    for group_type in GroupType::ALL {
        for members in [20, 60, 200] {
            let (mut world, ids) = burst(without_delay(), (0..members).map(|number| group_type.join(number)));

            for id in ids {
                complete_append(&mut world, Ok(()));
                assert_eq!(outcome(&mut world, id), Ok(()), "each join takes one append");
            }

            assert_eq!(assignor_runs(&world), 2, "{group_type:?}: one for the first join, one for the rest");
            assert_eq!(group_type.target_sizes(&world), vec![PARTITIONS / members; members]);
        }
    }
}

#[test]
fn joins_recover_from_a_failed_write_or_a_failover_at_any_append() {
    const MEMBERS: usize = 5;
    for group_type in GroupType::ALL {
        for (durable, moves) in (0..MEMBERS).flat_map(|durable| [(durable, false), (durable, true)]) {
            let (mut world, ids) = burst(without_delay(), (0..MEMBERS).map(|number| group_type.join(number)));
            (0..durable).for_each(|_| complete_append(&mut world, Ok(())));

            if moves {
                world = fail_over(world);
            } else {
                world.let_go(Err(GroupError::CoordinatorNotAvailable));
                assert!(ids[durable..].iter().all(|&id| outcome(&mut world, id).is_err()));
            }
            if durable == 1 {
                assert_eq!(group_type.target_sizes(&world), [PARTITIONS], "the enrollment was not durable");
            }

            for number in durable..MEMBERS {
                let id = world.ask(group_type.join(number));
                assert_eq!(outcome(&mut world, id), Ok(()));
            }
            assert_eq!(group_type.target_sizes(&fail_over(world)), [PARTITIONS / MEMBERS; MEMBERS]);
        }
    }
}

#[test]
fn enrolled_members_that_never_return_expire() {
    for group_type in GroupType::ALL {
        let (mut world, _) = burst(without_delay(), (0..5).map(|number| group_type.join(number)));
        (0..2).for_each(|_| complete_append(&mut world, Ok(())));
        world.let_go(Err(GroupError::CoordinatorNotAvailable));
        assert_eq!(group_type.target_sizes(&world).len(), 5);

        world.pass(Duration::from_secs(60));
        assert_eq!(world.group_state(), Some("Empty"), "{group_type:?}");
    }
}

#[test]
fn queued_joins_respect_the_group_size_limit() {
    let mut settings = without_delay();
    (settings.consumer.members_max, settings.share.members_max, settings.streams.members_max) = (4, 4, 4);

    for group_type in GroupType::ALL {
        let (mut world, ids) =
            burst(settings.clone(), [0, 1, 2, 2, 3, 4].map(|number| group_type.join(number)));
        world.let_go(Ok(()));

        let outcomes: Vec<_> = ids.into_iter().map(|id| outcome(&mut world, id)).collect();
        assert_eq!(outcomes[..5], [Ok(()); 5]);
        assert_eq!(outcomes[5], Err(GroupError::GroupMaxSizeReached));
        assert_eq!(group_type.target_sizes(&world), [PARTITIONS / 4; 4]);
    }
}

#[test]
fn rejected_joins_are_not_enrolled() {
    let fixed = |id, instance| TestMember::fixed(id, instance, &["orders"]);
    let mut unsupported = fixed("f", "6");
    unsupported.ask.assignor = Some("unknown".to_owned());
    let mut members = vec![fixed("a", "1"), fixed("b", "2"), fixed("c", "3")];
    members.extend([fixed("d", "3"), TestMember::by_pattern("e", "("), unsupported]);

    let (mut world, ids) =
        burst(settings(), members.iter().map(|m| GroupRequest::ConsumerHeartbeat(m.asks())));
    world.let_go(Ok(()));

    let errors: Vec<_> = ids[3..].iter().map(|&id| outcome(&mut world, id).unwrap_err()).collect();
    use GroupError::{InvalidRegularExpression, UnreleasedInstanceId, UnsupportedAssignor};
    assert_eq!(errors, [UnreleasedInstanceId, InvalidRegularExpression, UnsupportedAssignor]);

    members.truncate(3);
    members.iter_mut().zip(ids).for_each(|(member, id)| member.takes(&world.told(id).unwrap()));
    world.settle(&mut members);
    assert!(members.iter().all(|member| member.owned.len() == PARTITIONS / 3));
}

#[test]
fn enrolled_static_member_may_retry_with_another_member_id() {
    let join = |id, instance| TestMember::fixed(id, instance, &["orders"]).asks();
    let joins = [join("a", "1"), join("b", "2"), join("c", "3")];
    let (mut world, _) = burst(settings(), joins.map(GroupRequest::ConsumerHeartbeat));
    (0..2).for_each(|_| complete_append(&mut world, Ok(())));

    let mut world = fail_over(world);
    assert!(world.beat_as(join("d", "3")).is_ok());
    assert_eq!(GroupType::Consumer.target_sizes(&world), [PARTITIONS / 3; 3]);
}

#[test]
fn large_members_are_enrolled_in_several_bounded_appends() {
    let long_name = "x".repeat(30_000);
    let join = |number| TestMember::new(&format!("m{number}"), &["orders", &long_name]).asks();
    let (mut world, ids) = burst(settings(), (0..200).map(join).map(GroupRequest::ConsumerHeartbeat));

    for id in ids {
        let records = &world.held.as_ref().unwrap()[0].1;
        let bytes: usize = records.iter().flat_map(|(_, value)| value).map(Vec::len).sum();
        assert!(bytes < 600_000, "{bytes}");

        complete_append(&mut world, Ok(()));
        assert_eq!(outcome(&mut world, id), Ok(()));
    }
    assert_eq!(assignor_runs(&world), 13);
}
