//! Sends group requests over the Kafka protocol, and checks the committed offsets against the acknowledged commits.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use base::{PartitionKey, TopicId};
use bytes::Bytes;
use coordinator::group::{
    CommitOffset, ConsumerHeartbeatRequest, ConsumerHeartbeatResponse, GroupError, GroupRejection,
    GroupRequest, GroupResponse, JoinGroupRequest, JoinGroupResponse, JoinedMember, LeavingMember, MemberRef,
    OffsetCommitRequest, SyncGroupRequest, SyncGroupResponse,
};
use wire::{
    ErrorCode, Message, Reader, consumer_group_heartbeat, find_coordinator, heartbeat, join_group,
    leave_group, offset_commit, offset_delete, offset_fetch, sync_group,
};

use super::clients::Clients;
use super::commits::{Commits, GroupPartition};
use super::group_members::group_name;
use super::topics::topic_name;
use crate::run::topic::CheckResult;

/// The retry interval and the maximum number of retries while a coordinator is not ready.
const AGAIN: Duration = Duration::from_millis(100);
const AGAIN_MAX: u32 = 600;

/// The group clients of one broker incarnation.
pub(super) struct Groups {
    clients: Rc<Clients>,
    commits: Rc<RefCell<Commits>>,
}

/// Converts a Kafka error code to the `GroupError` that the simulated group members handle.
fn refusal(error: ErrorCode) -> GroupError {
    match error {
        ErrorCode::UnknownMemberId => GroupError::UnknownMemberId,
        ErrorCode::IllegalGeneration => GroupError::IllegalGeneration,
        ErrorCode::RebalanceInProgress => GroupError::RebalanceInProgress,
        ErrorCode::FencedMemberEpoch => GroupError::FencedMemberEpoch,
        ErrorCode::StaleMemberEpoch => GroupError::StaleMemberEpoch,
        ErrorCode::GroupIdNotFound => GroupError::GroupIdNotFound,
        ErrorCode::NonEmptyGroup => GroupError::NonEmptyGroup,
        ErrorCode::GroupSubscribedToTopic => GroupError::GroupSubscribedToTopic,
        ErrorCode::CoordinatorNotAvailable => GroupError::CoordinatorNotAvailable,
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress => GroupError::NotCoordinator,
        _ => GroupError::UnknownServerError,
    }
}

fn told(error: ErrorCode) -> Result<(), GroupError> {
    if error == ErrorCode::None { Ok(()) } else { Err(refusal(error)) }
}

fn millis(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}

impl Groups {
    /// Waits until every group has a coordinator, and checks its offsets against the acknowledged commits. A group
    /// whose records are known to be corrupt must get no offset.
    pub(super) async fn start(
        clients: Rc<Clients>,
        commits: Rc<RefCell<Commits>>,
    ) -> Result<Rc<Groups>, String> {
        let groups = Groups { clients, commits };
        let places = groups.commits.borrow().places();
        // Only corruption that is known before the coordinators load is certain to stop them.
        let corrupt: BTreeSet<usize> = places
            .iter()
            .map(|place| place.0)
            .filter(|&group| groups.clients.has_lost_commits(group))
            .collect();

        let found = groups.find_coordinator().await;
        groups.clients.judge_group(0, found)?;

        for place in places {
            let committed = groups.committed(place).await;
            if corrupt.contains(&place.0)
                && let Ok(Some(offset)) = committed
            {
                return Err(format!("group {} got the offset {offset:?} from a corrupt log", place.0));
            }

            let found = committed
                .and_then(|value| groups.see(place, value.ok_or("nobody tells what is committed")?, true));
            groups.clients.judge_group(place.0, found)?;
        }
        Ok(Rc::new(groups))
    }

    /// Spawns a client task for a group. A failure of the task is ignored if the group may have lost state to
    /// corruption.
    pub(super) fn run(&self, group: usize, client: impl Future<Output = CheckResult> + 'static) {
        let clients = self.clients.clone();
        self.clients.run(async move { clients.judge_group(group, client.await) });
    }

    /// Sends a FindCoordinator request. The first such request creates `__consumer_offsets`.
    async fn find_coordinator(&self) -> CheckResult {
        const VERSION: i16 = 4;
        let keys = vec!["group-0"];
        let request =
            find_coordinator::Request { coordinator_keys: keys, ..find_coordinator::Request::default() };
        let mut last = ErrorCode::None;
        for _ in 0..AGAIN_MAX {
            let body = self.call(VERSION, &request).await.ok_or("nobody tells of coordinators")?;
            let response = find_coordinator::Response::decode(VERSION, &mut Reader::new(&body));
            let response = response.map_err(|e| e.to_string())?;
            last = response.coordinators.first().ok_or("an answer without a coordinator")?.error_code;
            if last == ErrorCode::None {
                return Ok(());
            }
            self.clients.world.sleep(AGAIN).await;
        }
        Err(format!("there is no coordinator: {last:?}"))
    }

    async fn call<'a, M: Message<'a>>(&self, version: i16, body: &M) -> Option<Vec<u8>> {
        let mut connection = self.clients.connect();
        let answer = self.clients.call(&mut connection, version, body).await;
        connection.close();
        answer
    }

    /// Fetches a group's committed offset. The outer `None` means that there was no response.
    async fn committed(&self, (group, topic): GroupPartition) -> Result<Option<Option<i64>>, String> {
        const VERSION: i16 = 8;
        let (group, topic) = (group_name(group), topic_name(topic));
        let topics = Some(vec![offset_fetch::GroupTopic {
            name: &topic,
            partition_indexes: vec![0],
            ..offset_fetch::GroupTopic::default()
        }]);
        let asked = offset_fetch::Group { group_id: &group, topics, ..offset_fetch::Group::default() };
        let request = offset_fetch::Request { groups: vec![asked], ..offset_fetch::Request::default() };
        let mut last = ErrorCode::None;
        for _ in 0..AGAIN_MAX {
            let Some(body) = self.call(VERSION, &request).await else { return Ok(None) };
            let response = offset_fetch::Response::decode(VERSION, &mut Reader::new(&body));
            let response = response.map_err(|e| e.to_string())?;
            let told = response.groups.first().ok_or("an answer without the group")?;
            last = told.error_code;
            if last == ErrorCode::None {
                let offset = told.topics.first().and_then(|topic| topic.partitions.first());
                let offset = offset.ok_or("an answer without the partition")?;
                return match offset.error_code {
                    ErrorCode::None => Ok(Some(Some(offset.committed_offset).filter(|offset| *offset >= 0))),
                    error => Err(format!("what {group} committed for {topic} is refused: {error:?}")),
                };
            }
            self.clients.world.sleep(AGAIN).await;
        }
        Err(format!("what {group} committed is refused: {last:?}"))
    }

    /// Fetches the committed offset and checks it against the model. Skips the check if another commit is
    /// acknowledged during the fetch.
    async fn look(&self, place: GroupPartition) -> CheckResult {
        let before = self.commits.borrow().promised(place);
        let Some(value) = self.committed(place).await? else { return Ok(()) };
        if self.commits.borrow().promised(place) == before { self.see(place, value, false) } else { Ok(()) }
    }

    /// Checks an offset that the coordinator reported against the model.
    fn see(&self, place: GroupPartition, value: Option<i64>, restarted: bool) -> CheckResult {
        let (_, latest) = self.clients.world.trusted_time_range();
        let mut commits = self.commits.borrow_mut();
        commits.observe_time(latest);
        commits.see(place, value, restarted)
    }

    /// Commits an offset from a client that is not a group member.
    pub(super) async fn commit_from_outside(self: Rc<Self>, place: GroupPartition) -> CheckResult {
        let who = MemberRef { group: group_name(place.0), generation: -1, ..MemberRef::default() };
        self.commit(who, place).await.map(drop)
    }

    /// Deletes a committed offset of a group without members.
    pub(super) async fn end(self: Rc<Self>, place: GroupPartition) -> CheckResult {
        let Some(value) = self.commits.borrow_mut().ask_end(place) else { return Ok(()) };
        let (group, partitions) = (group_name(place.0), vec![(topic_name(place.1), 0)]);
        match self.ask(GroupRequest::DeleteOffsets { group, partitions }).await {
            GroupResponse::DeleteOffsets(Ok(results)) if results == [Ok(())] => {
                self.commits.borrow_mut().acknowledge(place, value);
                self.look(place).await
            }
            GroupResponse::DeleteOffsets(_) => {
                self.commits.borrow_mut().refused(place, value);
                Ok(())
            }
            other => Err(format!("the end of offsets was answered with {other:?}")),
        }
    }

    /// Sends a request and returns its response, or `None` if the connection was closed or the response is invalid.
    async fn answer(&self, ask: &GroupRequest) -> Option<GroupResponse> {
        match ask {
            GroupRequest::Join(ask) => self.join(ask).await,
            GroupRequest::Sync(ask) => self.sync(ask).await,
            GroupRequest::Heartbeat(who) => self.heartbeat(who).await,
            GroupRequest::ConsumerHeartbeat(ask) => self.consumer_heartbeat(ask).await,
            GroupRequest::Leave { group, members } => self.leave(group, members).await,
            GroupRequest::Commit(ask) => self.commit_offsets(ask).await,
            GroupRequest::DeleteOffsets { group, partitions } => self.delete_offsets(group, partitions).await,
            other => unreachable!("consumers do not send {other:?}"),
        }
    }

    async fn join(&self, ask: &JoinGroupRequest) -> Option<GroupResponse> {
        // The last JoinGroup version that assigns a member ID without a MEMBER_ID_REQUIRED round trip.
        const VERSION: i16 = 3;
        let protocols = ask.protocols.iter();
        let request = join_group::Request {
            group_id: &ask.who.group,
            session_timeout_ms: millis(ask.session),
            rebalance_timeout_ms: millis(ask.rebalance),
            member_id: &ask.who.member,
            protocol_type: &ask.protocol_type,
            protocols: protocols
                .map(|p| join_group::Protocol { name: &p.name, metadata: &p.metadata })
                .collect(),
            ..join_group::Request::default()
        };
        let body = self.call(VERSION, &request).await?;
        let joined = join_group::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
        if joined.error_code != ErrorCode::None {
            return Some(GroupResponse::Join(Err((
                refusal(joined.error_code),
                joined.member_id.into_owned(),
            ))));
        }
        let member = |m: join_group::Member<'_>| JoinedMember {
            id: m.member_id.into_owned(),
            instance: None,
            metadata: Bytes::from(m.metadata.into_owned()),
        };
        Some(GroupResponse::Join(Ok(JoinGroupResponse {
            generation: joined.generation_id,
            protocol_type: ask.protocol_type.clone(),
            protocol: joined.protocol_name.unwrap_or_default().into_owned(),
            leader: joined.leader.into_owned(),
            member: joined.member_id.into_owned(),
            skip_assignment: false,
            members: joined.members.into_iter().map(member).collect(),
        })))
    }

    async fn sync(&self, ask: &SyncGroupRequest) -> Option<GroupResponse> {
        const VERSION: i16 = 3;
        let assignments = ask.assignments.iter();
        let request = sync_group::Request {
            group_id: &ask.who.group,
            generation_id: ask.who.generation,
            member_id: &ask.who.member,
            assignments: assignments
                .map(|(member_id, assignment)| sync_group::Assignment { member_id, assignment })
                .collect(),
            ..sync_group::Request::default()
        };
        let body = self.call(VERSION, &request).await?;
        let synced = sync_group::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
        Some(GroupResponse::Sync(told(synced.error_code).map(|()| SyncGroupResponse {
            protocol_type: String::new(),
            protocol: String::new(),
            assignment: Bytes::from(synced.assignment.into_owned()),
        })))
    }

    async fn heartbeat(&self, who: &MemberRef) -> Option<GroupResponse> {
        const VERSION: i16 = 4;
        let request = heartbeat::Request {
            group_id: &who.group,
            generation_id: who.generation,
            member_id: &who.member,
            group_instance_id: None,
        };
        let body = self.call(VERSION, &request).await?;
        let response = heartbeat::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
        Some(GroupResponse::Heartbeat(told(response.error_code)))
    }

    async fn leave(&self, group: &str, members: &[LeavingMember]) -> Option<GroupResponse> {
        const VERSION: i16 = 4;
        let leaver = |m| leave_group::Member { member_id: m, ..leave_group::Member::default() };
        let request = leave_group::Request {
            group_id: group,
            members: members.iter().map(|m| leaver(&m.member)).collect(),
            ..leave_group::Request::default()
        };
        let body = self.call(VERSION, &request).await?;
        let response = leave_group::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
        Some(GroupResponse::Leave(told(response.error_code).map(|()| Vec::new())))
    }

    async fn consumer_heartbeat(&self, ask: &ConsumerHeartbeatRequest) -> Option<GroupResponse> {
        const VERSION: i16 = 1;
        let topic = |key: &PartitionKey| consumer_group_heartbeat::TopicPartitions {
            topic_id: key.topic.0,
            partitions: vec![key.index],
        };
        let request = consumer_group_heartbeat::Request {
            group_id: &ask.group,
            member_id: &ask.member,
            member_epoch: ask.epoch,
            rebalance_timeout_ms: ask.rebalance.map_or(-1, millis),
            subscribed_topic_names: ask.names.as_ref().map(|n| n.iter().map(String::as_str).collect()),
            topic_partitions: ask.owned.as_ref().map(|owned| owned.iter().map(topic).collect()),
            ..consumer_group_heartbeat::Request::default()
        };
        let body = self.call(VERSION, &request).await?;
        let response = consumer_group_heartbeat::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
        if response.error_code != ErrorCode::None {
            let text = response.error_message.unwrap_or_default().into_owned();
            return Some(GroupResponse::ConsumerHeartbeat(Err(GroupRejection::new(
                refusal(response.error_code),
                text,
            ))));
        }
        let keys = |assignment: consumer_group_heartbeat::Assignment| -> BTreeSet<PartitionKey> {
            let topics = assignment.topic_partitions.into_iter();
            let keys = topics.flat_map(|topic| {
                let key = move |index| PartitionKey { topic: TopicId(topic.topic_id), index };
                topic.partitions.into_iter().map(key)
            });
            keys.collect()
        };
        Some(GroupResponse::ConsumerHeartbeat(Ok(ConsumerHeartbeatResponse {
            member: response.member_id.unwrap_or_default().into_owned(),
            epoch: response.member_epoch,
            interval: Duration::ZERO,
            assignment: response.assignment.map(keys),
        })))
    }

    async fn commit_offsets(&self, ask: &OffsetCommitRequest) -> Option<GroupResponse> {
        const VERSION: i16 = 9;
        let topics = ask.offsets.iter().map(|offset| {
            let partition = offset_commit::Partition {
                partition_index: offset.partition,
                committed_offset: offset.offset,
                ..offset_commit::Partition::default()
            };
            offset_commit::Topic {
                name: &offset.topic,
                partitions: vec![partition],
                ..offset_commit::Topic::default()
            }
        });
        let request = offset_commit::Request {
            group_id: &ask.who.group,
            generation_id_or_member_epoch: ask.who.generation,
            member_id: &ask.who.member,
            topics: topics.collect(),
            ..offset_commit::Request::default()
        };
        let body = self.call(VERSION, &request).await?;
        let response = offset_commit::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        Some(GroupResponse::Commit(partitions.map(|p| told(p.error_code)).collect()))
    }

    async fn delete_offsets(&self, group: &str, partitions: &[(String, i32)]) -> Option<GroupResponse> {
        const VERSION: i16 = 0;
        let topics = partitions.iter().map(|(name, partition_index)| offset_delete::Topic {
            name,
            partitions: vec![offset_delete::Partition { partition_index: *partition_index }],
        });
        let request = offset_delete::Request { group_id: group, topics: topics.collect() };
        let body = self.call(VERSION, &request).await?;
        let response = offset_delete::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
        let results = response.topics.iter().flat_map(|topic| &topic.partitions);
        let results = results.map(|p| told(p.error_code)).collect();
        Some(GroupResponse::DeleteOffsets(told(response.error_code).map(|()| results)))
    }

    /// Sends a member's request and returns the response, or NOT_COORDINATOR if there is none.
    pub(super) async fn ask(&self, ask: GroupRequest) -> GroupResponse {
        self.answer(&ask).await.unwrap_or_else(|| sent_away(&ask))
    }

    /// Commits an offset, and returns whether the commit was acknowledged.
    pub(super) async fn commit(&self, who: MemberRef, place: GroupPartition) -> Result<bool, String> {
        // Skip this commit if another request for the same group and topic is in flight, because the two could be
        // reordered.
        if self.commits.borrow().is_waited_for(place) {
            return Ok(false);
        }
        let value = self.commits.borrow_mut().ask(place, self.clients.world.now().wall.0);
        let (group, topic) = place;
        let offset = CommitOffset {
            topic: topic_name(topic),
            partition: 0,
            offset: value,
            leader_epoch: -1,
            metadata: String::new(),
        };
        let offsets = vec![offset];
        let ask = GroupRequest::Commit(OffsetCommitRequest {
            who,
            knows_epochs: true,
            retention_ms: None,
            transaction: None,
            offsets,
        });
        match self.ask(ask).await {
            GroupResponse::Commit(results) if results == [Ok(())] => {
                let told = || format!("group {group} has committed {value}");
                self.clients.world.note(&[5, value as u64], told);
                self.commits.borrow_mut().acknowledge(place, value);
                self.look(place).await?;
                Ok(true)
            }
            GroupResponse::Commit(_) => {
                self.commits.borrow_mut().refused(place, value);
                // The failed commit may still be durable, which the coordinator finds out when it reloads its log.
                // Check which offset it reports now.
                self.look(place).await?;
                Ok(false)
            }
            other => Err(format!("a commit was answered with {other:?}")),
        }
    }
}

/// Returns the NOT_COORDINATOR response that stands in for a missing response, because the request's outcome is
/// unknown.
fn sent_away(ask: &GroupRequest) -> GroupResponse {
    const AWAY: GroupError = GroupError::NotCoordinator;
    match ask {
        GroupRequest::Join(ask) => GroupResponse::Join(Err((AWAY, ask.who.member.clone()))),
        GroupRequest::Sync(_) => GroupResponse::Sync(Err(AWAY)),
        GroupRequest::Heartbeat(_) => GroupResponse::Heartbeat(Err(AWAY)),
        GroupRequest::ConsumerHeartbeat(_) => {
            GroupResponse::ConsumerHeartbeat(Err(GroupRejection::new(AWAY, String::new())))
        }
        GroupRequest::Leave { .. } => GroupResponse::Leave(Err(AWAY)),
        GroupRequest::Commit(ask) => GroupResponse::Commit(vec![Err(AWAY); ask.offsets.len()]),
        GroupRequest::Delete { .. } => GroupResponse::Delete(Err(AWAY)),
        GroupRequest::DeleteOffsets { .. } => GroupResponse::DeleteOffsets(Err(AWAY)),
        GroupRequest::EndTransaction(_) => GroupResponse::EndTransaction(Err(AWAY)),
        other => unreachable!("consumers do not send {other:?}"),
    }
}
