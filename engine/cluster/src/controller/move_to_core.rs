//! Moving a replica to another core of the same broker.

use base::{CoreId, LeaderEpoch, NodeId, PartitionKey};
use metadata::{MetadataRecord, PartitionState, locate};

use super::{ControllerContext, ControllerError, ControllerErrorKind, PARTITIONS_PER_CORE_MAX};

/// Returns the record that assigns a partition to `core` on this broker, or `None` if the partition is already on
/// that core. `bump_leader_epoch` fences requests that the old core has sent in its role as the leader.
/// A replicated partition always gets a new epoch, so that no replication request from before the move takes effect
/// after it.
///
/// # Errors
/// The replica or core does not exist, the core is full, or the partition is replicated and cannot move now.
pub fn move_to_core(
    cx: ControllerContext<'_>,
    key: PartitionKey,
    core: CoreId,
    bump_leader_epoch: bool,
) -> Result<Option<MetadataRecord>, ControllerError> {
    let Some(old) = cx.image.partition(key).filter(|old| old.replicas.contains(&cx.node())) else {
        return Err(ControllerError::new(
            ControllerErrorKind::UnknownTopicOrPartition,
            format!("partition {key} does not exist on this broker"),
        ));
    };
    let is_replicated = old.replicas.len() > 1;
    if is_replicated && old.leader.is_none() {
        let message = format!("cannot move partition {key} between cores until it has a leader");
        return Err(ControllerError::new(ControllerErrorKind::InvalidReplicaAssignment, message));
    }
    let core = number_in_directory(cx, old, core).ok_or_else(|| {
        let message = format!(
            "core {} does not serve the log directory of partition {key}; move the replica to that core's directory first",
            core.0
        );
        ControllerError::new(ControllerErrorKind::InvalidReplicaAssignment, message)
    })?;
    if old.core_number(cx.node()) == core {
        return Ok(None);
    }
    let directory = old.directory_on(cx.node(), &[]);
    let groups = cx.image.share(cx.node()).into_iter().flat_map(|share| &share.by_leader);
    let on_core = groups.filter(|((id, _, number), _)| (*id, *number) == (directory, core));
    if core.0 >= cx.cores || on_core.map(|(_, count)| count).sum::<usize>() >= PARTITIONS_PER_CORE_MAX {
        let message = format!(
            "core {} does not exist or is at its limit of {PARTITIONS_PER_CORE_MAX} partitions",
            core.0
        );
        return Err(ControllerError::new(ControllerErrorKind::PolicyViolation, message));
    }
    let partition_epoch = old.partition_epoch.saturating_add(1);
    let leader_epoch =
        LeaderEpoch(old.leader_epoch.0.saturating_add((bump_leader_epoch || is_replicated).into()));
    let state = PartitionState { leader_epoch, partition_epoch, ..with_core_number(old, cx.node(), core) };
    Ok(Some(MetadataRecord::PartitionChanged { key, state }))
}

/// Returns `old` with another core number for the replica on `node`.
#[must_use]
pub fn with_core_number(old: &PartitionState, node: NodeId, number: CoreId) -> PartitionState {
    let mut state = old.clone();
    state.set_core_number(node, number);
    state
}

/// Returns the core number to store in the partition's metadata so that its replica runs on `core`. Returns `None` if
/// `core` serves a different log directory than the replica's.
fn number_in_directory(cx: ControllerContext<'_>, old: &PartitionState, core: CoreId) -> Option<CoreId> {
    let directories = cx.image.directories(cx.node());
    if directories.is_empty() {
        return Some(core);
    }
    let own = old.directory_on(cx.node(), &[]);
    let selects = |number: &CoreId| {
        locate(directories.iter().map(|dir| (dir.id, dir.cores)), own, *number)
            .is_some_and(|(_, found)| found == core)
    };
    std::iter::once(old.core_number(cx.node())).chain((0..cx.cores).map(CoreId)).find(selects)
}
