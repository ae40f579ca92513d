//! Membership in each type of group. A member never leaves explicitly: it stops sending heartbeats, and its session
//! expires.

use wire::stored::consumer_protocol::{assignment, assignment_bytes, subscription_bytes};
use wire::{
    ErrorCode, consumer_group_heartbeat as consumer, heartbeat, join_group, share_group_heartbeat as share,
    streams_group_heartbeat as streams, sync_group,
};

use super::client::{GroupClient, decode, succeeded};
use super::{GROUP, GroupType, SESSION_MS, TOPIC};

/// The version of all membership requests. In this version, JoinGroup assigns a member ID without an extra round
/// trip.
const VERSION: i16 = 1;
const SUBTOPOLOGY: &str = "0";

#[derive(Default, Debug)]
pub(super) struct GroupMember {
    /// The member ID, which is empty before the first heartbeat.
    pub(super) id: String,
    /// The member epoch or the classic generation.
    pub(super) epoch: i32,
    pub(super) assigned: Vec<i32>,
}

impl GroupMember {
    /// Joins the group or renews the session, and updates the assignment. The topic has `partitions` partitions.
    pub(super) async fn heartbeat(&mut self, client: &mut GroupClient, partitions: i32) -> Option<()> {
        if self.id.is_empty() && client.group_type != GroupType::Classic {
            self.id = format!("{:022}", client.random.bits());
        }
        match client.group_type {
            GroupType::Classic if self.assigned.len() < partitions as usize => {
                self.rebalance(client, partitions).await
            }
            GroupType::Classic => self.classic_heartbeat(client).await,
            GroupType::Consumer => self.consumer_heartbeat(client).await,
            GroupType::Share => self.share_heartbeat(client).await,
            GroupType::Streams => self.streams_heartbeat(client).await,
        }
    }

    fn handle_error(&mut self, client: &GroupClient, code: ErrorCode) -> Option<()> {
        match code {
            ErrorCode::UnknownMemberId => *self = GroupMember::default(),
            ErrorCode::FencedMemberEpoch | ErrorCode::IllegalGeneration | ErrorCode::RebalanceInProgress => {
                (self.epoch, self.assigned) = (0, Vec::new());
            }
            code if code == ErrorCode::None || code.is_retriable() => {}
            code => client.brokers.fail(format!("{:?} group: {self:?} got {code:?}", client.group_type)),
        }
        succeeded(code)
    }

    /// Joins a classic group, and takes all partitions if this member is its leader.
    async fn rebalance(&mut self, client: &mut GroupClient, partitions: i32) -> Option<()> {
        let subscription = subscription_bytes(&[TOPIC]);
        let request = join_group::Request {
            group_id: GROUP,
            member_id: &self.id,
            session_timeout_ms: SESSION_MS,
            // Never time out a rebalance, so that only the session timeout removes a member that has stopped
            // responding.
            rebalance_timeout_ms: i32::MAX,
            protocol_type: "consumer",
            protocols: vec![join_group::Protocol { name: "range", metadata: &subscription }],
            ..Default::default()
        };
        let body = client.call_coordinator(VERSION, &request).await?;
        let joined: join_group::Response<'_> = decode(VERSION, &body);
        self.handle_error(client, joined.error_code)?;
        (self.id, self.epoch) = (joined.member_id.into_owned(), joined.generation_id);
        let all = assignment_bytes(0, &[(TOPIC, (0..partitions).collect())]);
        let request = sync_group::Request {
            group_id: GROUP,
            member_id: &self.id,
            generation_id: self.epoch,
            assignments: vec![sync_group::Assignment { member_id: &self.id, assignment: &all }],
            ..Default::default()
        };
        let body = client.call_coordinator(VERSION, &request).await?;
        let synced: sync_group::Response<'_> = decode(VERSION, &body);
        self.handle_error(client, synced.error_code)?;
        self.assigned = assignment(&synced.assignment).ok()?.pop()?.1;
        Some(())
    }

    async fn classic_heartbeat(&mut self, client: &mut GroupClient) -> Option<()> {
        let request = heartbeat::Request {
            group_id: GROUP,
            member_id: &self.id,
            generation_id: self.epoch,
            group_instance_id: None,
        };
        let body = client.call_coordinator(VERSION, &request).await?;
        self.handle_error(client, decode::<heartbeat::Response>(VERSION, &body).error_code)
    }

    async fn consumer_heartbeat(&mut self, client: &mut GroupClient) -> Option<()> {
        let topic_id = client.brokers.newest()?.topic(TOPIC)?.id.0;
        let owned = self
            .assigned
            .iter()
            .map(|index| consumer::TopicPartitions { topic_id, partitions: vec![*index] });
        let request = consumer::Request {
            group_id: GROUP,
            member_id: &self.id,
            member_epoch: self.epoch,
            rebalance_timeout_ms: i32::MAX,
            subscribed_topic_names: Some(vec![TOPIC]),
            topic_partitions: Some(owned.collect()),
            ..Default::default()
        };
        let body = client.call_coordinator(VERSION, &request).await?;
        let response: consumer::Response<'_> = decode(VERSION, &body);
        self.handle_error(client, response.error_code)?;
        self.epoch = response.member_epoch;
        self.assigned =
            response.assignment?.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
        Some(())
    }

    async fn share_heartbeat(&mut self, client: &mut GroupClient) -> Option<()> {
        let request = share::Request {
            group_id: GROUP,
            member_id: &self.id,
            member_epoch: self.epoch,
            subscribed_topic_names: Some(vec![TOPIC]),
            ..Default::default()
        };
        let body = client.call_coordinator(VERSION, &request).await?;
        let response: share::Response<'_> = decode(VERSION, &body);
        self.handle_error(client, response.error_code)?;
        self.epoch = response.member_epoch;
        self.assigned =
            response.assignment?.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
        Some(())
    }

    /// Sends a streams group heartbeat. The topology has no internal topics, because they would not gain partitions
    /// when the source topic does.
    async fn streams_heartbeat(&mut self, client: &mut GroupClient) -> Option<()> {
        let joins = self.epoch == 0;
        let subtopology = streams::Subtopology {
            subtopology_id: SUBTOPOLOGY,
            source_topics: vec![TOPIC],
            ..Default::default()
        };
        let tasks =
            streams::TaskIds { subtopology_id: SUBTOPOLOGY.into(), partitions: self.assigned.clone() };
        let request = streams::Request {
            group_id: GROUP,
            member_id: &self.id,
            member_epoch: self.epoch,
            rebalance_timeout_ms: i32::MAX,
            topology: joins.then(|| streams::Topology { epoch: 0, subtopologies: vec![subtopology] }),
            process_id: Some(&self.id),
            active_tasks: Some(if self.assigned.is_empty() { Vec::new() } else { vec![tasks] }),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            ..Default::default()
        };
        let body = client.call_coordinator(VERSION, &request).await?;
        let response: streams::Response<'_> = decode(VERSION, &body);
        self.handle_error(client, response.error_code)?;
        self.epoch = response.member_epoch;
        if let Some(active) = response.active_tasks {
            self.assigned = active.into_iter().flat_map(|tasks| tasks.partitions).collect();
        }
        Some(())
    }
}
