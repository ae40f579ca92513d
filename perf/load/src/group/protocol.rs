//! Joining a group and staying in it, with the classic protocol or KIP-848.

use std::collections::BTreeSet;
use std::rc::Rc;

use client::group::requests::MemberIdentity;
use client::group::{GroupMembership, GroupProtocol, JoinOutcome, JoinState, requires_rejoin};
use uuid::Uuid;
use wire::stored::consumer_protocol::subscription_bytes;
use wire::{ApiKey, ErrorCode, consumer_group_heartbeat, heartbeat, join_group, leave_group, sync_group};

use super::channel::{GroupChannel, SESSION_TIMEOUT, SentRequest};
use crate::LoadError;
use crate::run::RunContext;
use crate::topics::Topics;

/// Kafka's default `heartbeat.interval.ms`. With KIP-848 the broker sets the interval.
const HEARTBEAT_NS: u64 = 3_000_000_000;

/// The heartbeat interval outside the measurement. Members learn of rebalances through heartbeats, so a short
/// interval makes groups stabilize quickly.
const SETTLING_HEARTBEAT_NS: u64 = 250_000_000;

/// The result of a JoinGroup, SyncGroup or heartbeat request.
pub(super) enum ProtocolEvent {
    /// The member's complete assignment, as partition indexes across all topics.
    Assigned(BTreeSet<usize>),
    /// No new assignment; the code may be an error.
    Status(ErrorCode),
}

/// The rebalance protocol of one member.
#[derive(Debug)]
pub(super) struct RebalanceProtocol {
    membership: GroupMembership,
    index: usize,
    restarts: u64,
    topics: Rc<[usize]>,
    is_round_robin: bool,
    heartbeat_interval_ns: u64,
    due_ns: u64,
}

impl RebalanceProtocol {
    pub(super) fn new(
        kind: GroupProtocol,
        group: String,
        index: usize,
        topics: Rc<[usize]>,
        is_round_robin: bool,
    ) -> RebalanceProtocol {
        RebalanceProtocol {
            membership: new_member(kind, group, index, 0),
            index,
            restarts: 0,
            topics,
            is_round_robin,
            heartbeat_interval_ns: HEARTBEAT_NS,
            due_ns: 0,
        }
    }

    pub(super) fn identity(&self) -> &MemberIdentity {
        self.membership.identity()
    }

    pub(super) fn is_joined(&self) -> bool {
        self.membership.state() == JoinState::Joined
    }

    /// When the next request should be sent.
    pub(super) fn due_ns(&self) -> u64 {
        if self.is_joined() { self.due_ns } else { 0 }
    }

    pub(super) fn heartbeat_now(&mut self) {
        self.due_ns = 0;
    }

    /// Resets the member so that its next request joins the group again. `code` is the error that the coordinator
    /// returned.
    pub(super) fn rejoin(&mut self, code: ErrorCode) {
        self.membership.rejoin(code);
    }

    /// Sends the request with which the member leaves its group.
    pub(super) fn send_leave(&self, channel: &mut GroupChannel, run: &RunContext) -> Result<(), LoadError> {
        match self.membership.protocol() {
            GroupProtocol::Classic => channel.send(run, i16::MAX, &self.identity().leave()),
            GroupProtocol::Consumer => channel.send(run, i16::MAX, &self.identity().consumer_leave()),
        }
    }

    /// Handles the response to [`RebalanceProtocol::send_leave`]. Unless it returns an error, the next request joins
    /// the group as a new member.
    pub(super) fn on_leave(&mut self, request: SentRequest, frame: &[u8]) -> Result<ErrorCode, LoadError> {
        let code = match request.api {
            ApiKey::LeaveGroup => request.decode::<leave_group::Response<'_>>(frame)?.error_code,
            _ => request.decode::<consumer_group_heartbeat::Response<'_>>(frame)?.error_code,
        };
        // An error that requires a rejoin means that the group has already lost the member.
        if code.is_err() && !requires_rejoin(code) {
            return Ok(code);
        }

        self.restarts += 1;
        let group = self.identity().group.clone();
        self.membership = new_member(self.membership.protocol(), group, self.index, self.restarts);
        Ok(ErrorCode::None)
    }

    /// Returns whether a balanced assignment among `members` members could give `owned` partitions to one of them.
    pub(super) fn is_fair_share(&self, owned: usize, members: usize, topics: &Topics) -> bool {
        let counts = || self.topics.iter().copied().map(|topic| topics.partition_count(topic));
        let by_topic = counts().map(|count| count / members).sum::<usize>()
            ..=counts().map(|count| count.div_ceil(members)).sum();
        let total: usize = counts().sum();
        let overall = total / members..=total.div_ceil(members);
        match self.membership.protocol() {
            GroupProtocol::Classic if !self.is_round_robin => by_topic.contains(&owned),
            _ => overall.contains(&owned),
        }
    }

    /// Sends the next JoinGroup, SyncGroup or heartbeat request.
    pub(super) fn send(
        &self,
        channel: &mut GroupChannel,
        run: &RunContext,
        owned: impl Iterator<Item = usize>,
    ) -> Result<(), LoadError> {
        match (self.membership.protocol(), self.membership.state()) {
            (GroupProtocol::Consumer, _) => {
                channel.send(run, i16::MAX, &self.consumer_heartbeat(&run.topics, owned))
            }
            (_, JoinState::Joining) => {
                let subscription = subscription_bytes(&self.topic_names(&run.topics));
                channel.send(run, i16::MAX, &self.identity().join(&subscription, SESSION_TIMEOUT))
            }
            (_, JoinState::Syncing) => channel.send(run, i16::MAX, &self.membership.sync()),
            (_, JoinState::Joined) => channel.send(run, i16::MAX, &self.identity().heartbeat()),
        }
    }

    fn topic_names<'a>(&self, topics: &'a Topics) -> Vec<&'a str> {
        self.topics.iter().copied().map(|topic| topics.name(topic)).collect()
    }

    fn consumer_heartbeat<'a>(
        &'a self,
        topics: &'a Topics,
        owned: impl Iterator<Item = usize>,
    ) -> consumer_group_heartbeat::Request<'a> {
        let owned = topics.group(owned.map(|flat| (flat, ())), |partition, ()| partition).into_iter();
        let owned = owned.map(|(topic, partitions)| consumer_group_heartbeat::TopicPartitions {
            topic_id: topics.id(topic),
            partitions,
        });
        self.membership.consumer_heartbeat(self.topic_names(topics), owned.collect(), SESSION_TIMEOUT)
    }

    /// Handles the response to [`RebalanceProtocol::send`] and schedules the next heartbeat.
    pub(super) fn receive(
        &mut self,
        request: SentRequest,
        frame: &[u8],
        topics: &Topics,
        measuring: bool,
        now_ns: u64,
    ) -> Result<ProtocolEvent, LoadError> {
        let event = match request.api {
            ApiKey::JoinGroup => ProtocolEvent::Status(self.on_join(&request.decode(frame)?, topics)?),
            ApiKey::SyncGroup => self.on_sync(&request.decode(frame)?, topics)?,
            ApiKey::Heartbeat => {
                ProtocolEvent::Status(request.decode::<heartbeat::Response>(frame)?.error_code)
            }
            _ => self.on_consumer_heartbeat(request.decode(frame)?, topics),
        };
        let limit_ns = if measuring { u64::MAX } else { SETTLING_HEARTBEAT_NS };
        self.due_ns = now_ns + self.heartbeat_interval_ns.min(limit_ns);
        Ok(event)
    }

    fn on_join(
        &mut self,
        response: &join_group::Response<'_>,
        topics: &Topics,
    ) -> Result<ErrorCode, LoadError> {
        match self.membership.on_join(response)? {
            JoinOutcome::Leader(members) if self.is_round_robin => {
                let of_topic = |topic| {
                    (0..topics.partition_count(topic) as i32).map(move |index| (topics.name(topic), index))
                };
                let partitions: Vec<_> = self.topics.iter().copied().flat_map(of_topic).collect();
                self.membership.assign_round_robin(&members, &partitions);
            }
            JoinOutcome::Leader(members) => {
                let count = |topic| (topics.name(topic).to_owned(), topics.partition_count(topic) as i32);
                self.membership.assign(&members, &self.topics.iter().copied().map(count).collect());
            }
            JoinOutcome::Follower | JoinOutcome::Failed(ErrorCode::MemberIdRequired) => {}
            JoinOutcome::Failed(code) => return Ok(code),
        }
        Ok(ErrorCode::None)
    }

    fn on_sync(
        &mut self,
        response: &sync_group::Response<'_>,
        topics: &Topics,
    ) -> Result<ProtocolEvent, LoadError> {
        let assignment = match self.membership.on_sync(response)? {
            Ok(assignment) => assignment.into_iter(),
            Err(code) => return Ok(ProtocolEvent::Status(code)),
        };
        Ok(assigned(
            topics,
            assignment.map(|(name, partitions)| (topics.find(&name, Uuid::nil()), partitions)),
        ))
    }

    fn on_consumer_heartbeat(
        &mut self,
        response: consumer_group_heartbeat::Response<'_>,
        topics: &Topics,
    ) -> ProtocolEvent {
        if let Err(code) = self.membership.on_consumer_heartbeat(&response) {
            return ProtocolEvent::Status(code);
        }
        self.heartbeat_interval_ns = response.heartbeat_interval_ms.max(1) as u64 * 1_000_000;
        let Some(assignment) = response.assignment else { return ProtocolEvent::Status(ErrorCode::None) };
        let by_id = assignment.topic_partitions.into_iter();
        assigned(topics, by_id.map(|topic| (topics.find("", topic.topic_id), topic.partitions)))
    }
}

fn new_member(kind: GroupProtocol, group: String, index: usize, restarts: u64) -> GroupMembership {
    let mut identity = MemberIdentity::new(group);
    if kind == GroupProtocol::Consumer {
        // The client chooses its ID (KIP-1082). The group belongs to this run, so the index is unique.
        identity.member_id = format!("ringlog-bench-{index}-{restarts}");
    }
    GroupMembership::new(kind, identity)
}

/// Converts an assignment to partition indexes across all topics. Ignores partitions that were added during the run,
/// because no producer writes to them.
fn assigned(topics: &Topics, by_topic: impl Iterator<Item = (Option<usize>, Vec<i32>)>) -> ProtocolEvent {
    let flat =
        by_topic.flat_map(|(topic, list)| list.into_iter().filter_map(move |p| topics.flat(topic?, p)));
    ProtocolEvent::Assigned(flat.collect())
}
