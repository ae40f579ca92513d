//! Joining a group and staying in it, with the classic protocol or KIP-848.

use std::collections::BTreeSet;
use std::ops::Range;

use client::group::GroupProtocol;
use client::group::assignment::{decode_assignment, encode_assignment};
use client::group::range_assignor::{MemberSubscription, assign};
use client::group::requests::MemberIdentity;
use uuid::Uuid;
use wire::stored::consumer_protocol::subscription_bytes;
use wire::{ApiKey, ErrorCode, consumer_group_heartbeat, heartbeat, join_group, sync_group};

use super::channel::{GroupChannel, SESSION_TIMEOUT, SentRequest};
use crate::LoadError;
use crate::run::RunContext;
use crate::topics::Topics;

/// Kafka's default `heartbeat.interval.ms`. With KIP-848 the broker sets the interval.
const HEARTBEAT_NS: u64 = 3_000_000_000;

/// Members learn of rebalances through heartbeats, so a short interval outside the measurement settles groups quickly.
const SETTLING_HEARTBEAT_NS: u64 = 250_000_000;

#[derive(Debug)]
enum JoinState {
    Joining,
    /// Holds the encoded assignments if this member is the group leader.
    Syncing(Vec<(String, Vec<u8>)>),
    Joined,
}

/// The result of a JoinGroup, SyncGroup or heartbeat request.
pub(super) enum ProtocolEvent {
    /// The member's complete assignment, as flat partition indexes.
    Assigned(BTreeSet<usize>),
    /// No new assignment; the code may be an error.
    Status(ErrorCode),
}

/// The rebalance protocol of one member.
#[derive(Debug)]
pub(super) struct RebalanceProtocol {
    kind: GroupProtocol,
    identity: MemberIdentity,
    topics: Range<usize>,
    state: JoinState,
    heartbeat_interval_ns: u64,
    due_ns: u64,
}

impl RebalanceProtocol {
    pub(super) fn new(
        kind: GroupProtocol,
        group: String,
        index: usize,
        topics: Range<usize>,
    ) -> RebalanceProtocol {
        let mut identity = MemberIdentity::new(group);
        if kind == GroupProtocol::Consumer {
            // The client chooses its ID (KIP-1082). The group belongs to this run, so the index is unique.
            identity.member_id = format!("ringlog-bench-{index}");
        }
        let state = JoinState::Joining;
        RebalanceProtocol { kind, identity, topics, state, heartbeat_interval_ns: HEARTBEAT_NS, due_ns: 0 }
    }

    pub(super) fn identity(&self) -> &MemberIdentity {
        &self.identity
    }

    pub(super) fn is_joined(&self) -> bool {
        matches!(self.state, JoinState::Joined)
    }

    /// When the next request should be sent.
    pub(super) fn due_ns(&self) -> u64 {
        if self.is_joined() { self.due_ns } else { 0 }
    }

    pub(super) fn heartbeat_now(&mut self) {
        self.due_ns = 0;
    }

    /// Joins again after the coordinator returned `code`.
    pub(super) fn rejoin(&mut self, code: ErrorCode) {
        self.state = JoinState::Joining;
        if self.kind == GroupProtocol::Classic && code == ErrorCode::UnknownMemberId {
            self.identity.member_id.clear();
        }
    }

    /// Whether a balanced group of `members` could assign this many partitions to one member.
    pub(super) fn is_fair_share(&self, owned: usize, members: usize, topics: &Topics) -> bool {
        let counts = || self.topics.clone().map(|topic| topics.partition_count(topic));
        let by_topic = counts().map(|count| count / members).sum::<usize>()
            ..=counts().map(|count| count.div_ceil(members)).sum();
        let total: usize = counts().sum();
        let overall = total / members..=total.div_ceil(members);
        match self.kind {
            GroupProtocol::Classic => by_topic.contains(&owned),
            GroupProtocol::Consumer => overall.contains(&owned),
        }
    }

    /// Sends the next JoinGroup, SyncGroup or heartbeat request.
    pub(super) fn send(
        &self,
        channel: &mut GroupChannel,
        run: &RunContext,
        owned: impl Iterator<Item = usize>,
    ) -> Result<(), LoadError> {
        match (self.kind, &self.state) {
            (GroupProtocol::Consumer, _) => {
                channel.send(run, i16::MAX, &self.consumer_heartbeat(&run.topics, owned))
            }
            (_, JoinState::Joining) => {
                let subscription = subscription_bytes(&self.topic_names(&run.topics));
                channel.send(run, i16::MAX, &self.identity.join(&subscription, SESSION_TIMEOUT))
            }
            (_, JoinState::Syncing(assignments)) => {
                channel.send(run, i16::MAX, &self.identity.sync(assignments))
            }
            (_, JoinState::Joined) => channel.send(run, i16::MAX, &self.identity.heartbeat()),
        }
    }

    fn topic_names<'a>(&self, topics: &'a Topics) -> Vec<&'a str> {
        self.topics.clone().map(|topic| topics.name(topic)).collect()
    }

    /// Always a full heartbeat, which stays valid if it is resent to another coordinator.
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
        consumer_group_heartbeat::Request {
            group_id: &self.identity.group,
            member_id: &self.identity.member_id,
            member_epoch: if self.is_joined() { self.identity.generation } else { 0 },
            rebalance_timeout_ms: SESSION_TIMEOUT.as_millis() as i32,
            subscribed_topic_names: Some(self.topic_names(topics)),
            topic_partitions: Some(owned.collect()),
            ..consumer_group_heartbeat::Request::default()
        }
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
        if !matches!(response.error_code, ErrorCode::None | ErrorCode::MemberIdRequired) {
            return Ok(response.error_code);
        }
        self.identity.member_id = response.member_id.to_string();
        if response.error_code == ErrorCode::None {
            self.identity.generation = response.generation_id;
            // Only the leader receives members, so the others compute no assignments.
            let members: Result<Vec<_>, _> =
                response.members.iter().map(MemberSubscription::decode).collect();
            let count = |topic| (topics.name(topic).to_owned(), topics.partition_count(topic) as i32);
            let counts = self.topics.clone().map(count).collect();
            let assignments = assign(&members?, &counts).into_iter();
            self.state = JoinState::Syncing(assignments.map(|(id, a)| (id, encode_assignment(&a))).collect());
        }
        Ok(ErrorCode::None)
    }

    fn on_sync(
        &mut self,
        response: &sync_group::Response<'_>,
        topics: &Topics,
    ) -> Result<ProtocolEvent, LoadError> {
        if response.error_code.is_err() {
            return Ok(ProtocolEvent::Status(response.error_code));
        }
        self.state = JoinState::Joined;
        let assignment = decode_assignment(&response.assignment)?.into_iter();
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
        if response.error_code.is_err() {
            return ProtocolEvent::Status(response.error_code);
        }
        self.state = JoinState::Joined;
        self.identity.generation = response.member_epoch;
        if let Some(member_id) = response.member_id {
            self.identity.member_id = member_id.into_owned();
        }
        self.heartbeat_interval_ns = response.heartbeat_interval_ms.max(1) as u64 * 1_000_000;
        let Some(assignment) = response.assignment else { return ProtocolEvent::Status(ErrorCode::None) };
        let by_id = assignment.topic_partitions.into_iter();
        assigned(topics, by_id.map(|topic| (topics.find("", topic.topic_id), topic.partitions)))
    }
}

/// Ignores partitions that were added during the run, because no producer writes to them.
fn assigned(topics: &Topics, by_topic: impl Iterator<Item = (Option<usize>, Vec<i32>)>) -> ProtocolEvent {
    let flat =
        by_topic.flat_map(|(topic, list)| list.into_iter().filter_map(move |p| topics.flat(topic?, p)));
    ProtocolEvent::Assigned(flat.collect())
}
