//! A member of a streams group.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use wire::streams_group_heartbeat::Endpoint;

use super::limits::text_bytes;
use super::task::{TaskOffsets, TaskReplica, TaskSet, task_bytes};
use crate::group::reconcile::Assignment;

pub(super) type TaskAssignment = Assignment<TaskReplica>;

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct MemberMetadata {
    pub(super) instance: Option<String>,
    pub(super) rack: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) rebalance_timeout: Duration,
    pub(super) topology_epoch: i32,
    /// The member's process ID. It is empty only during replay, until the member's metadata record has been read.
    pub(super) process: String,
    pub(super) endpoint: Option<Endpoint<'static>>,
    pub(super) tags: BTreeMap<String, String>,
}

impl MemberMetadata {
    pub(super) fn bytes(&self) -> usize {
        let ids = [&self.client_id, &self.client_host, &self.process]
            .into_iter()
            .chain(&self.instance)
            .chain(&self.rack);
        let texts = ids.chain(self.tags.keys()).chain(self.tags.values());
        texts.map(|text| text_bytes(text)).sum::<usize>()
            + self.endpoint.as_ref().map_or(0, |endpoint| endpoint.host.len())
    }
}

/// The task ownership and changelog offsets that a member has reported to this coordinator. They are not written to
/// the log.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct MemberProgress {
    /// Whether the member has reported exactly its assigned tasks as owned, so that responses can omit the
    /// assignment.
    pub(super) is_confirmed: bool,
    /// The tasks that were assigned to the member, but that it has never reported as owned.
    pub(super) unclaimed: TaskSet,
    pub(super) offsets: TaskOffsets,
    pub(super) end_offsets: TaskOffsets,
}

#[derive(Clone, Debug, Default)]
pub(super) struct StreamsMember {
    pub(super) metadata: MemberMetadata,
    pub(super) target: TaskSet,
    pub(super) current: TaskAssignment,
    pub(super) progress: MemberProgress,
}

impl StreamsMember {
    pub(super) fn bytes(&self) -> usize {
        let replicas = self.target.iter().chain(self.current.held()).map(|(_, task)| task);
        let tasks = replicas.chain(self.progress.offsets.keys()).chain(self.progress.end_offsets.keys());
        size_of::<Self>() + self.metadata.bytes() + tasks.map(task_bytes).sum::<usize>()
    }

    /// A hash of the member's endpoint and tasks, or zero if it has no endpoint.
    pub(super) fn endpoint_hash(&self) -> u32 {
        let Some(endpoint) = &self.metadata.endpoint else { return 0 };
        let mut hasher = DefaultHasher::new();
        (&endpoint.host, endpoint.port, &self.current.assigned).hash(&mut hasher);
        hasher.finish() as u32
    }
}

pub(super) fn owned_endpoint(endpoint: &Endpoint<'_>) -> Endpoint<'static> {
    Endpoint { host: endpoint.host.to_string().into(), port: endpoint.port }
}
