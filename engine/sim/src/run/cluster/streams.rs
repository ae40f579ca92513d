//! Members of a streams group (KIP-1071), whose topology repartitions `t0` into a stateful subtopology.
//!
//! These invariants hold even across coordinator failovers:
//! - No task is active on two members, and no process has two copies of a task.
//! - No member epoch decreases.
//! - A member with an old epoch cannot commit offsets for another member's task.
//!
//! Once the faults have ended, the internal topics must exist, and every active and standby task must be assigned.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use sim_machine::random::Random;
use wire::streams_group_heartbeat::{Request, Response, Subtopology, TaskIds, TopicInfo, Topology};
use wire::{ErrorCode, Message, Reader};

use super::brokers::Brokers;
use super::features::Feature;
use super::members::{HEARTBEAT_MS_MAX, LEAVE_EPOCH, current_coordinator};
use super::plan::Plan;
use super::streams_commit::{GROUP, SOURCE, StreamsCommit};
use crate::run::topic::CheckResult;

const REPARTITION: &str = "app-repartition";
const CHANGELOG: &str = "app-changelog";
const STATELESS: &str = "0";
const STATEFUL: &str = "1";
const VERSION: i16 = 1;

/// The process ID of each member.
const PROCESSES: [&str; 3] = ["first", "first", "second"];

/// While faults are injected, the member leaves the group on one in this many heartbeats.
const LEAVE_EVERY: usize = 12;

/// One successful heartbeat in this many is followed by an offset commit.
const COMMIT_EVERY: usize = 6;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TaskRole {
    Active,
    Standby,
}

/// Tasks by subtopology and partition.
type Tasks = BTreeMap<(String, i32), TaskRole>;

#[derive(Clone, Default, Debug)]
struct Member {
    epoch: i32,
    assigned: Tasks,
    /// The assigned tasks, and revoked ones that the member has yet to close.
    running: Tasks,
}

pub(super) struct StreamsGroup {
    members: [RefCell<Member>; PROCESSES.len()],
    partitions: usize,
    replicas: i16,
    has_transactions: bool,
    seed: u64,
}

impl StreamsGroup {
    pub(super) fn new(plan: &Plan) -> StreamsGroup {
        let (partitions, replicas) = (plan.topics[0].partitions as usize, plan.first.min(3) as i16);
        let has_transactions = plan.has(Feature::Transactions);
        StreamsGroup { members: Default::default(), partitions, replicas, has_transactions, seed: plan.seed }
    }

    pub(super) fn start(self: &Rc<Self>, brokers: &Rc<Brokers>) {
        let mut random = Feature::StreamsGroups.random(self.seed);
        for number in 0..PROCESSES.len() {
            brokers.world.spawn(self.clone().run(number, brokers.clone(), random.split()));
        }
    }

    /// Describes a missing internal topic or an incomplete assignment. Returns `None` if there is neither.
    pub(super) fn is_behind(&self, brokers: &Brokers) -> Option<String> {
        let image = brokers.newest()?;
        for name in [REPARTITION, CHANGELOG] {
            let partitions = image.topic(name).map_or(0, |topic| topic.partitions.len());
            if partitions != self.partitions {
                return Some(format!("the internal topic {name} has {partitions} partitions"));
            }
        }
        let count = |role: TaskRole| -> usize {
            self.members
                .iter()
                .map(|member| member.borrow().assigned.values().filter(|other| **other == role).count())
                .sum()
        };
        let is_complete =
            count(TaskRole::Active) == 2 * self.partitions && count(TaskRole::Standby) == self.partitions;
        (!is_complete).then(|| format!("the streams assignment is incomplete: {:?}", self.members))
    }

    async fn run(self: Rc<Self>, number: usize, brokers: Rc<Brokers>, mut random: Random) {
        loop {
            brokers.world.sleep(Duration::from_millis(random.within(1..HEARTBEAT_MS_MAX))).await;
            if let Err(error) = self.step(number, &brokers, &mut random).await {
                return brokers.fail(format!("streams member {number}: {error}"));
            }
        }
    }

    async fn step(&self, number: usize, brokers: &Brokers, random: &mut Random) -> CheckResult {
        let Some(broker) = current_coordinator(brokers, GROUP, random).await else { return Ok(()) };
        let (reported, member_id) = (self.next_report(number, brokers, random), format!("member-{number}"));
        let joins = reported.epoch == 0;
        let request = Request {
            group_id: GROUP,
            member_id: &member_id,
            member_epoch: reported.epoch,
            rebalance_timeout_ms: if joins { i32::MAX } else { -1 },
            topology: joins.then(|| self.topology()),
            process_id: joins.then_some(PROCESSES[number]),
            active_tasks: Some(task_ids(&reported.running, TaskRole::Active)),
            standby_tasks: Some(task_ids(&reported.running, TaskRole::Standby)),
            warmup_tasks: Some(Vec::new()),
            ..Request::default()
        };
        let body = brokers.request(broker, (VERSION, &request), random).await;
        let Some(body) = body.filter(|_| reported.epoch != LEAVE_EPOCH) else { return Ok(()) };
        let response = Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
        self.members[number].borrow_mut().apply(&response)?;
        let member = self.members[number].borrow().clone();
        if (member.epoch, &member.assigned) != (reported.epoch, &reported.assigned) {
            brokers.trace(|| format!("streams member {number}: {member:?}, {:?}", response.status));
        }
        self.check_exclusive(number)?;
        if response.error_code != ErrorCode::None || random.index(COMMIT_EVERY) > 0 {
            return Ok(());
        }
        self.check_commit((number, &member_id), brokers, broker, random).await
    }

    /// Commits an offset for a random partition. If another member runs that partition's task, the commit uses an
    /// older member epoch, like a zombie's, and must be rejected.
    async fn check_commit(
        &self,
        (number, member_id): (usize, &str),
        brokers: &Brokers,
        broker: usize,
        random: &mut Random,
    ) -> CheckResult {
        let member = self.members[number].borrow().clone();
        let partition = random.index(self.partitions) as i32;
        let task = (STATELESS.to_owned(), partition);
        let runs_task = |other: usize| self.members[other].borrow().running.contains_key(&task);
        let is_zombie = (0..PROCESSES.len()).any(|other| other != number && runs_task(other));
        let member_epoch = member.epoch - i32::from(is_zombie);
        let commit = StreamsCommit { brokers, group_coordinator: broker, member_id, member_epoch, partition };
        let is_transactional = self.has_transactions && !brokers.is_healed.get() && random.coin();
        let result = if is_transactional {
            commit.send_in_transaction(random).await
        } else {
            commit.send(random).await
        };
        match result? {
            ErrorCode::None if is_zombie => {
                return Err(format!("a zombie committed for partition {partition}: {member:?}"));
            }
            ErrorCode::StaleMemberEpoch if is_zombie => brokers.story.borrow_mut().commits_fenced += 1,
            code if code == ErrorCode::None || code.is_retriable() => {}
            code => return Err(format!("the commit failed with {code:?}: {member:?}")),
        }
        Ok(())
    }

    /// Sometimes closes the revoked tasks or leaves the group. Returns the state for the next heartbeat.
    fn next_report(&self, number: usize, brokers: &Brokers, random: &mut Random) -> Member {
        let mut member = self.members[number].borrow_mut();
        if !brokers.is_healed.get() && random.index(LEAVE_EVERY) == 0 {
            brokers.trace(|| format!("streams member {number}: leaves"));
            *member = Member::default();
            return Member { epoch: LEAVE_EPOCH, ..Member::default() };
        }
        if random.coin() {
            brokers.story.borrow_mut().tasks_revoked += (member.running.len() - member.assigned.len()) as u64;
            member.running = member.assigned.clone();
        }
        member.clone()
    }

    fn check_exclusive(&self, number: usize) -> CheckResult {
        let member = self.members[number].borrow();
        for other_number in (0..PROCESSES.len()).filter(|other| *other != number) {
            let other = self.members[other_number].borrow();
            for (task, role) in &member.running {
                let Some(other_role) = other.running.get(task) else { continue };
                if (*role, *other_role) == (TaskRole::Active, TaskRole::Active) {
                    return Err(format!("a task is active twice: {member:?} and {other:?}"));
                }
                if PROCESSES[number] == PROCESSES[other_number] {
                    return Err(format!("a process has two copies of a task: {member:?} and {other:?}"));
                }
            }
        }
        Ok(())
    }

    fn topology(&self) -> Topology<'static> {
        let internal = |name: &'static str| {
            vec![TopicInfo { name: name.into(), replication_factor: self.replicas, ..Default::default() }]
        };
        let stateless = Subtopology {
            subtopology_id: STATELESS,
            source_topics: vec![SOURCE],
            repartition_sink_topics: vec![REPARTITION],
            ..Default::default()
        };
        let stateful = Subtopology {
            subtopology_id: STATEFUL,
            repartition_source_topics: internal(REPARTITION),
            state_changelog_topics: internal(CHANGELOG),
            ..Default::default()
        };
        Topology { epoch: 0, subtopologies: vec![stateless, stateful] }
    }
}

impl Member {
    fn apply(&mut self, response: &Response<'_>) -> CheckResult {
        match response.error_code {
            ErrorCode::None if response.member_epoch < self.epoch => {
                return Err(format!("epoch {} follows epoch {}", response.member_epoch, self.epoch));
            }
            ErrorCode::None => self.epoch = response.member_epoch,
            // The coordinator may fence a member that lost responses and fell more than one epoch behind. The member
            // then rejoins.
            ErrorCode::FencedMemberEpoch => *self = Member::default(),
            code if code.is_retriable() => {}
            code => return Err(format!("the heartbeat failed with {code:?}: {:?}", response.error_message)),
        }
        let (Some(active), Some(standby)) = (&response.active_tasks, &response.standby_tasks) else {
            return Ok(());
        };
        self.assigned.clear();
        for (role, tasks) in [(TaskRole::Active, active), (TaskRole::Standby, standby)] {
            for task in tasks
                .iter()
                .flat_map(|ids| ids.partitions.iter().map(|index| (ids.subtopology_id.to_string(), *index)))
            {
                if self.assigned.insert(task, role).is_some() {
                    return Err(format!("a task is assigned twice: {active:?}, {standby:?}"));
                }
            }
        }
        self.running.extend(self.assigned.clone());
        Ok(())
    }
}

fn task_ids(tasks: &Tasks, role: TaskRole) -> Vec<TaskIds<'static>> {
    let of_subtopology = |id: &'static str| {
        let tasks = tasks.iter().filter(|(task, task_role)| task.0 == id && **task_role == role);
        TaskIds { subtopology_id: id.into(), partitions: tasks.map(|(task, _)| task.1).collect() }
    };
    [STATELESS, STATEFUL].into_iter().map(of_subtopology).filter(|ids| !ids.partitions.is_empty()).collect()
}
