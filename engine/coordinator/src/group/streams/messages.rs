//! The coordinator's input and output for StreamsGroupHeartbeat.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use wire::streams_group_heartbeat::{Endpoint, Response, Status, TopicInfo};

use super::limits::text_bytes;
use super::task::{TaskOffsets, TaskSet, task_bytes};
use super::topology::Topology;

pub(super) const JOIN_EPOCH: i32 = 0;
pub(super) const LEAVE_EPOCH: i32 = -1;
/// The member epoch with which a static member leaves temporarily. Its tasks stay reserved until its session expires.
pub(super) const STATIC_LEAVE_EPOCH: i32 = -2;

/// A StreamsGroupHeartbeat request. A field that is `None` is unchanged since the previous heartbeat.
#[derive(Clone, Debug)]
pub struct StreamsHeartbeatRequest {
    pub(crate) group: String,
    pub(crate) member: String,
    pub(crate) epoch: i32,
    /// The client ID from the request header.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    pub(super) instance: Option<String>,
    pub(super) rack: Option<String>,
    pub(super) rebalance_timeout: Option<Duration>,
    pub(super) topology: Option<Arc<Topology>>,
    pub(super) owned: Option<TaskSet>,
    pub(super) process: Option<String>,
    pub(super) endpoint: Option<Endpoint<'static>>,
    pub(super) endpoint_epoch: i32,
    pub(super) tags: Option<BTreeMap<String, String>>,
    pub(super) offsets: Option<TaskOffsets>,
    pub(super) end_offsets: Option<TaskOffsets>,
    pub(super) shutdown: bool,
}

impl StreamsHeartbeatRequest {
    /// The memory that the request takes while it is queued.
    pub(crate) fn bytes(&self) -> usize {
        let ids = [&self.group, &self.member, &self.client_id].into_iter();
        let texts = ids.chain(&self.instance).chain(&self.rack).chain(&self.process);
        let tags = self.tags.iter().flatten().flat_map(|(key, value)| [key, value]);
        let owned = self.owned.iter().flatten().map(|(_, task)| task);
        let offsets = self.offsets.iter().chain(&self.end_offsets).flat_map(BTreeMap::keys);
        size_of::<Self>()
            + texts.chain(tags).map(|text| text_bytes(text)).sum::<usize>()
            + owned.chain(offsets).map(task_bytes).sum::<usize>()
            + self.endpoint.as_ref().map_or(0, |endpoint| endpoint.host.len())
            + self.topology.as_ref().map_or(0, |topology| topology.bytes)
    }
}

/// The result of a successful heartbeat.
#[derive(Clone, PartialEq, Debug)]
pub struct StreamsHeartbeatResponse {
    /// The response for the client.
    pub body: Response<'static>,
    /// The internal topics that the request handler should create with the client's permissions.
    pub topics_to_create: Vec<TopicInfo<'static>>,
}

/// A condition that a successful heartbeat reports. The values are Kafka's status codes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StreamsStatus {
    /// The member's topology epoch is older than the group's.
    StaleTopology = 0,
    /// A source topic does not exist.
    MissingSourceTopics = 1,
    /// A topic's partition count does not fit the topology.
    IncorrectlyPartitionedTopics = 2,
    /// A changelog or repartition topic does not exist yet.
    MissingInternalTopics = 3,
    /// A member has requested that all instances stop.
    ShutdownApplication = 4,
    /// The initial rebalance delay has not passed.
    AssignmentDelayed = 5,
    /// The member lacks a tag for rack-aware assignment. Clients understand this status from request version 1 on.
    MissingClientTags = 6,
}

impl StreamsStatus {
    pub(super) fn with(self, detail: String) -> Status<'static> {
        Status { status_code: self as i8, status_detail: detail.into() }
    }
}
