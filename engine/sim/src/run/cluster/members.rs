//! Members of a consumer group (KIP-848). Even across coordinator failovers, no partition may be assigned to two
//! members and no member epoch may decrease. Once the faults have ended, every partition must be assigned.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use engine::node::OFFSETS_TOPIC;
use metadata::Image;
use sim_machine::random::Random;
use wire::consumer_group_heartbeat::{Request, Response, TopicPartitions};
use wire::{ErrorCode, Message, Reader, find_coordinator};

use super::brokers::Brokers;
use super::transactor::coordinator;
use crate::run::topic::CheckResult;

pub(super) const MEMBERS: usize = 2;

const GROUP: &str = "members";
const TOPIC: &str = "t0";
const VERSION: i16 = 1;
pub(super) const LEAVE_EPOCH: i32 = -1;
pub(super) const HEARTBEAT_MS_MAX: u64 = 800;

#[derive(Clone, Default, Debug)]
struct Member {
    epoch: i32,
    owned: Vec<i32>,
    wants_to_leave: bool,
    /// After an error or a timeout, KIP-848 requires a full request, which makes the coordinator resend the assignment.
    last_heartbeat_succeeded: bool,
}

#[derive(Default)]
pub(super) struct GroupMembers([RefCell<Member>; MEMBERS]);

impl GroupMembers {
    /// Makes a member leave the group and join it again.
    pub(super) fn rejoin(&self, number: usize) {
        self.0[number].borrow_mut().wants_to_leave = true;
    }

    /// Describes the assignment if it is incomplete.
    pub(super) fn is_behind(&self, brokers: &Brokers) -> Option<String> {
        let partitions = brokers.newest()?.topic(TOPIC)?.partitions.len();
        let owned: usize = self.0.iter().map(|member| member.borrow().owned.len()).sum();
        (owned < partitions).then(|| format!("the group's assignment is incomplete: {:?}", self.0))
    }

    /// Sends one member's heartbeats until the run ends.
    pub(super) async fn run(self: Rc<Self>, number: usize, brokers: Rc<Brokers>, mut random: Random) {
        loop {
            brokers.world.sleep(Duration::from_millis(random.within(1..HEARTBEAT_MS_MAX))).await;
            let mut member = self.0[number].borrow().clone();
            if member.wants_to_leave {
                self.0[number].take();
                member = Member { epoch: LEAVE_EPOCH, ..Member::default() };
            }
            let body = heartbeat(&brokers, number, &member, &mut random).await;
            self.0[number].borrow_mut().last_heartbeat_succeeded = false;
            let Some(body) = body.filter(|_| member.epoch != LEAVE_EPOCH) else { continue };
            brokers.story.borrow_mut().beats += 1;
            if let Err(error) = self.apply(number, &body) {
                return brokers.fail(format!("group member {number}: {error}"));
            }
        }
    }

    fn apply(&self, number: usize, body: &[u8]) -> CheckResult {
        let response = Response::decode(VERSION, &mut Reader::new(body)).map_err(|e| e.to_string())?;
        let mut member = self.0[number].borrow_mut();
        match response.error_code {
            ErrorCode::None if response.member_epoch < member.epoch => {
                return Err(format!("epoch {} follows epoch {}", response.member_epoch, member.epoch));
            }
            ErrorCode::None => {
                (member.epoch, member.last_heartbeat_succeeded) = (response.member_epoch, true)
            }
            // The coordinator may fence a member that lost responses and fell more than one epoch behind. The member
            // then rejoins.
            ErrorCode::FencedMemberEpoch => *member = Member::default(),
            code if code.is_retriable() => {}
            code => return Err(format!("the heartbeat failed with {code:?}")),
        }
        if let Some(assignment) = response.assignment {
            member.owned =
                assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
        }
        let mut others = (0..MEMBERS).filter(|other| *other != number).map(|other| self.0[other].borrow());
        match others.find(|other| other.owned.iter().any(|index| member.owned.contains(index))) {
            Some(other) => Err(format!("a partition has two owners: {member:?} and {other:?}")),
            None => Ok(()),
        }
    }
}

/// Returns a group's coordinator, or `None` if that broker has already been replaced. As in Kafka, a replaced
/// coordinator may still respond from memory, so its responses cannot be checked.
pub(super) async fn current_coordinator(
    brokers: &Brokers,
    group: &str,
    random: &mut Random,
) -> Option<usize> {
    let broker = coordinator(brokers, (find_coordinator::KEY_GROUP, group), random).await?;
    let leader_epochs = |image: Image| -> Option<Vec<_>> {
        Some(image.topic(OFFSETS_TOPIC)?.partitions.iter().map(|state| state.leader_epoch).collect())
    };
    (leader_epochs(brokers.image(broker)?) == leader_epochs(brokers.newest()?)).then_some(broker)
}

async fn heartbeat(
    brokers: &Brokers,
    number: usize,
    member: &Member,
    random: &mut Random,
) -> Option<Vec<u8>> {
    let broker = current_coordinator(brokers, GROUP, random).await?;
    let (topic_id, is_full) = (brokers.newest()?.topic(TOPIC)?.id.0, !member.last_heartbeat_succeeded);
    let owned = member.owned.iter().map(|index| TopicPartitions { topic_id, partitions: vec![*index] });
    let member_id = format!("member-{number}");
    let request = Request {
        group_id: GROUP,
        member_id: &member_id,
        member_epoch: member.epoch,
        rebalance_timeout_ms: if is_full { i32::MAX } else { -1 },
        subscribed_topic_names: is_full.then(|| vec![TOPIC]),
        topic_partitions: Some(owned.collect()),
        ..Request::default()
    };
    brokers.request(broker, (VERSION, &request), random).await
}
