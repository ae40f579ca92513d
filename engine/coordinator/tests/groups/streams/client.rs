//! A scripted stream thread, and the topologies that it submits.

use std::collections::BTreeSet;
use std::time::Duration;

use coordinator::group::{
    GroupError, GroupRequest, GroupResponse, StreamsHeartbeatRequest, StreamsHeartbeatResponse,
};
use metadata::config::GroupSettings;
use wire::streams_group_describe::DescribedGroup;
use wire::streams_group_heartbeat::{Request, Response, Subtopology, TaskIds, TopicInfo, Topology};

use crate::harness::{GROUP, World, settings};

/// The topics of [`aggregation`].
pub(super) const TOPICS: &[(&str, i32)] = &[("orders", 6), ("totals", 6)];

pub(super) fn with_standbys(standbys: usize) -> GroupSettings {
    let mut settings = settings();
    settings.streams.defaults.initial_delay = Duration::ZERO;
    settings.streams.defaults.standbys = standbys;
    settings
}

pub(super) fn start(settings: GroupSettings) -> World {
    let mut world = World::new(settings);
    world.topics(TOPICS);
    world
}

/// Reloads the coordinator, and checks that compacted versions of its log give the same state.
pub(super) fn reload(world: World, standbys: usize) -> World {
    let mut world = world.restart(settings());
    world.coordinator = coordinator::group::Coordinator::new(with_standbys(standbys));
    for (key, value) in &world.log {
        world.coordinator.replay(key, value.as_deref()).unwrap();
    }
    assert!(world.coordinator.loaded(crate::harness::at(world.now)).is_empty(), "a group needed repair");
    world.topics(TOPICS);
    world
}

pub(super) fn internal(name: &'static str, partitions: i32) -> TopicInfo<'static> {
    TopicInfo { name: name.into(), partitions, ..TopicInfo::default() }
}

pub(crate) fn reading(id: &'static str, topics: &[&'static str]) -> Subtopology<'static> {
    Subtopology { subtopology_id: id, source_topics: topics.to_vec(), ..Subtopology::default() }
}

pub(super) fn aggregation() -> Subtopology<'static> {
    Subtopology { state_changelog_topics: vec![internal("totals", 0)], ..reading("0", &["orders"]) }
}

pub(crate) fn join_request(
    member: &'static str,
    subtopologies: Vec<Subtopology<'static>>,
) -> Request<'static> {
    Request {
        group_id: GROUP,
        member_id: member,
        // Members whose IDs start with the same letter share a process.
        process_id: Some(&member[..1]),
        rebalance_timeout_ms: 20_000,
        topology: Some(Topology { epoch: 0, subtopologies }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Request::default()
    }
}

pub(super) fn send(world: &mut World, request: &Request<'_>) -> Result<StreamsHeartbeatResponse, GroupError> {
    let request = StreamsHeartbeatRequest::parse(request).map_err(|rejection| rejection.error)?;
    let id = world.ask(GroupRequest::StreamsHeartbeat(Box::new(request)));
    let GroupResponse::StreamsHeartbeat(result) = world.answer(id) else {
        panic!("unexpected response type")
    };
    result.map(|response| *response).map_err(|rejection| rejection.error)
}

pub(super) fn statuses(response: &Response<'_>) -> Vec<i8> {
    response.status.iter().flatten().map(|status| status.status_code).collect()
}

pub(super) fn describe(world: &World) -> DescribedGroup<'static> {
    world.coordinator.describe_streams(GROUP).unwrap().0
}

/// A member that runs [`aggregation`].
#[derive(Clone, Debug)]
pub(super) struct StreamThread {
    pub(super) join: Request<'static>,
    pub(super) epoch: i32,
    pub(super) active: BTreeSet<i32>,
    pub(super) standby: BTreeSet<i32>,
}

impl StreamThread {
    pub(super) fn new(member: &'static str) -> Self {
        StreamThread {
            join: join_request(member, vec![aggregation()]),
            epoch: 0,
            active: BTreeSet::new(),
            standby: BTreeSet::new(),
        }
    }

    pub(super) fn request(&self) -> Request<'static> {
        let tasks = |set: &BTreeSet<i32>| {
            Some(vec![TaskIds { subtopology_id: "0".into(), partitions: set.iter().copied().collect() }])
        };
        Request {
            member_epoch: self.epoch,
            topology: self.join.topology.clone().filter(|_| self.epoch == 0),
            active_tasks: tasks(&self.active),
            standby_tasks: tasks(&self.standby),
            ..self.join.clone()
        }
    }

    pub(super) fn heartbeat(&mut self, world: &mut World) -> Response<'static> {
        let response = send(world, &self.request()).unwrap().body;
        self.epoch = response.member_epoch;
        self.join.endpoint_information_epoch = response.endpoint_information_epoch;
        for (owned, assigned) in
            [(&mut self.active, &response.active_tasks), (&mut self.standby, &response.standby_tasks)]
        {
            if let Some(assigned) = assigned {
                *owned = assigned.iter().flat_map(|ids| ids.partitions.clone()).collect();
            }
        }
        response
    }

    pub(super) fn leave(&self, world: &mut World, member_epoch: i32) {
        send(world, &Request { member_epoch, ..self.request() }).unwrap();
    }
}

/// Asserts that no task is active on two stream threads, or open on two threads of the same process.
pub(super) fn assert_exclusive(threads: &[StreamThread]) {
    let (mut active, mut open) = (BTreeSet::new(), BTreeSet::new());
    for thread in threads {
        assert!(thread.active.iter().all(|task| active.insert(task)), "{threads:?}");
        assert!(
            thread
                .active
                .iter()
                .chain(&thread.standby)
                .all(|task| open.insert((thread.join.process_id, task))),
            "{threads:?}"
        );
    }
}

pub(super) fn settle(world: &mut World, threads: &mut [StreamThread]) {
    for turn in 0..5 * threads.len() {
        threads[turn % threads.len()].heartbeat(world);
        assert_exclusive(threads);
    }
    assert_eq!(describe(world).group_state, "Stable");
}
