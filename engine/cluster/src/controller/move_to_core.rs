//! Moving a partition to another core of the same broker.

use base::{CoreId, LeaderEpoch, PartitionKey};
use metadata::{MetadataRecord, PartitionState, locate};

use super::placement::CorePlacement;
use super::{ControllerContext, ControllerError, ControllerErrorKind, PARTITIONS_PER_CORE_MAX};

/// Returns the record that assigns a partition to `core` on this broker, or `None` if the partition is already on
/// that core. `bump_leader_epoch` fences requests that the old core has sent in its role as the leader.
///
/// # Errors
/// The partition or core does not exist, the core is full, or the partition has replicas on other brokers.
pub fn move_to_core(
    cx: ControllerContext<'_>,
    key: PartitionKey,
    core: CoreId,
    bump_leader_epoch: bool,
) -> Result<Option<MetadataRecord>, ControllerError> {
    let Some(old) = cx.image.partition(key) else {
        return Err(ControllerError::new(
            ControllerErrorKind::UnknownTopicOrPartition,
            format!("partition {key} does not exist"),
        ));
    };
    if old.replicas != [cx.node()] {
        let message = format!("cannot move partition {key} between cores: it has replicas on other brokers");
        return Err(ControllerError::new(ControllerErrorKind::InvalidReplicaAssignment, message));
    }
    let core = number_in_directory(cx, old, core).ok_or_else(|| {
        let message = format!(
            "core {} does not serve the log directory of partition {key}; move the replica to that core's directory first",
            core.0
        );
        ControllerError::new(ControllerErrorKind::InvalidReplicaAssignment, message)
    })?;
    if old.core == core {
        return Ok(None);
    }
    if !CorePlacement::new(cx.image, cx.cores).has_capacity(core) {
        let message = format!(
            "core {} does not exist or is at its limit of {PARTITIONS_PER_CORE_MAX} partitions",
            core.0
        );
        return Err(ControllerError::new(ControllerErrorKind::PolicyViolation, message));
    }
    let partition_epoch = old.partition_epoch.saturating_add(1);
    let leader_epoch = LeaderEpoch(old.leader_epoch.0.saturating_add(bump_leader_epoch.into()));
    let state = PartitionState { core, leader_epoch, partition_epoch, ..old.clone() };
    Ok(Some(MetadataRecord::PartitionChanged { key, state }))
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
    std::iter::once(old.core).chain((0..cx.cores).map(CoreId)).find(selects)
}
