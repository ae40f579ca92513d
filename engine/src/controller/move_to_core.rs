//! Moving a partition to another core of the same broker.

use super::placement::CorePlacement;
use super::{ControllerContext, ControllerError, ControllerErrorKind, PARTITIONS_PER_CORE_MAX};
use crate::base::{CoreId, PartitionKey};
use crate::metadata::{MetadataRecord, PartitionState};

/// The record that assigns a partition to `core` on this broker, or `None` if that core already owns it.
///
/// # Errors
/// The partition or core does not exist, the core is full, or the partition has replicas on other brokers.
pub fn move_to_core(
    cx: ControllerContext<'_>,
    key: PartitionKey,
    core: CoreId,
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
    let state = PartitionState { core, partition_epoch, ..old.clone() };
    Ok(Some(MetadataRecord::PartitionChanged { key, state }))
}
