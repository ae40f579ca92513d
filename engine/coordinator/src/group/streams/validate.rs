//! The checks of a streams heartbeat that do not depend on the group's state.

use std::sync::Arc;
use std::time::Duration;

use wire::streams_group_heartbeat::{self as api, TaskOffset};

use super::limits::SUBTOPOLOGY_ID_BYTES_MAX;
use super::member::owned_endpoint;
use super::messages::{JOIN_EPOCH, STATIC_LEAVE_EPOCH, StreamsHeartbeatRequest};
use super::task::{self, TaskId, TaskOffsets, TaskSet};
use super::topology::{Topology, pairs_from_wire};
use crate::group::managed::check_ids;
use crate::group::response::{GroupError, GroupRejection};

pub(super) fn invalid<T>(text: impl Into<String>) -> Result<T, GroupRejection> {
    Err(GroupRejection::new(GroupError::InvalidRequest, text.into()))
}

impl StreamsHeartbeatRequest {
    /// Converts a decoded request. The client ID and host are left empty.
    ///
    /// # Errors
    /// Returns INVALID_REQUEST or STREAMS_INVALID_TOPOLOGY if the tasks or the topology are malformed.
    pub fn parse(wire: &api::Request<'_>) -> Result<Self, GroupRejection> {
        Ok(StreamsHeartbeatRequest {
            group: wire.group_id.to_owned(),
            member: wire.member_id.to_owned(),
            epoch: wire.member_epoch,
            client_id: String::new(),
            client_host: String::new(),
            instance: wire.instance_id.map(str::to_owned),
            rack: wire.rack_id.map(str::to_owned),
            rebalance_timeout: u64::try_from(wire.rebalance_timeout_ms).ok().map(Duration::from_millis),
            topology: wire.topology.as_ref().map(topology).transpose()?,
            owned: owned_tasks(wire)?,
            process: wire.process_id.map(str::to_owned),
            endpoint: wire.user_endpoint.as_ref().map(owned_endpoint),
            endpoint_epoch: wire.endpoint_information_epoch,
            tags: wire.client_tags.as_deref().map(pairs_from_wire),
            offsets: wire.task_offsets.as_deref().map(task_offsets),
            end_offsets: wire.task_end_offsets.as_deref().map(task_offsets),
            shutdown: wire.shutdown_application,
        })
    }
}

fn topology(wire: &api::Topology<'_>) -> Result<Arc<Topology>, GroupRejection> {
    if wire.subtopologies.iter().any(|subtopology| !subtopology.source_topic_regex.is_empty()) {
        return invalid("Streams groups do not support source topic patterns. Use group.protocol=classic.");
    }
    Topology::parse(wire)
        .map(Arc::new)
        .map_err(|text| GroupRejection::new(GroupError::StreamsInvalidTopology, text))
}

fn owned_tasks(wire: &api::Request<'_>) -> Result<Option<TaskSet>, GroupRejection> {
    match (&wire.active_tasks, &wire.standby_tasks, &wire.warmup_tasks) {
        (None, None, None) => Ok(None),
        (Some(active), Some(standby), Some(warmup)) => {
            if active
                .iter()
                .chain(standby)
                .chain(warmup)
                .any(|ids| ids.subtopology_id.len() > SUBTOPOLOGY_ID_BYTES_MAX)
            {
                return invalid("SubtopologyId is too long.");
            }
            Ok(Some(task::from_wire(active, standby, warmup)))
        }
        _ => invalid("ActiveTasks, StandbyTasks and WarmupTasks must be provided together."),
    }
}

fn task_offsets(offsets: &[TaskOffset<'_>]) -> TaskOffsets {
    let id = |entry: &TaskOffset<'_>| TaskId {
        subtopology: Arc::from(&*entry.subtopology_id),
        partition: entry.partition,
    };
    offsets.iter().map(|entry| (id(entry), entry.offset)).collect()
}

/// Checks that a heartbeat has the fields that its epoch requires.
pub(crate) fn check(request: &StreamsHeartbeatRequest) -> Result<(), GroupRejection> {
    check_ids(&request.group, &request.member)?;
    for (field, value) in [("InstanceId", &request.instance), ("RackId", &request.rack)] {
        if value.as_ref().is_some_and(|text| text.trim().is_empty()) {
            return invalid(format!("{field} can't be empty."));
        }
    }
    match request.epoch {
        JOIN_EPOCH if request.rebalance_timeout.is_none() => {
            invalid("A joining member must provide RebalanceTimeoutMs.")
        }
        JOIN_EPOCH if request.topology.is_none() => invalid("A joining member must provide its topology."),
        JOIN_EPOCH if request.owned.as_ref().is_none_or(|owned| !owned.is_empty()) => {
            invalid("A joining member must provide empty task lists.")
        }
        JOIN_EPOCH => Ok(()),
        STATIC_LEAVE_EPOCH if request.instance.is_none() => invalid("InstanceId can't be null."),
        ..STATIC_LEAVE_EPOCH => invalid("MemberEpoch is invalid."),
        _ if request.topology.is_some() => invalid("Only a joining member may provide a topology."),
        _ => Ok(()),
    }
}
