//! Preferred leader elections requested through ElectLeaders.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::PartitionKey;
use metadata::{Image, PartitionState};

use super::maintenance::is_in_maintenance;
use super::membership::change_record;
use super::{ControllerContext, ControllerError, ControllerErrorKind, Decision, PARTITIONS_PER_REQUEST_MAX};

/// Moves the leadership of each requested partition to its first replica. Each succeeds or fails independently.
#[must_use]
pub fn elect_preferred(cx: ControllerContext<'_>, requests: &[(Arc<str>, i32)]) -> Decision<()> {
    let (mut records, mut seen) = (Vec::new(), BTreeSet::new());
    let replies = requests.iter().map(|(name, index)| {
        let (key, old) = find_partition(cx.image, name, *index)?;
        let PartitionState { replicas, isr, leader, .. } = old;
        let first = replicas.first().copied();
        let Some(preferred) = first.filter(|_| first != *leader && seen.insert(key)) else {
            return Err(ControllerError::new(
                ControllerErrorKind::ElectionNotNeeded,
                "the preferred replica is already the leader",
            ));
        };
        if !isr.contains(&preferred) || !cx.image.is_replica_online(preferred, old) {
            let message = format!("preferred leader {} is offline or not in the ISR", preferred.0);
            return Err(ControllerError::new(ControllerErrorKind::PreferredLeaderNotAvailable, message));
        }
        if is_in_maintenance(cx.image, preferred) {
            let message = format!("preferred leader {} is in maintenance mode", preferred.0);
            return Err(ControllerError::new(ControllerErrorKind::PreferredLeaderNotAvailable, message));
        }
        if leader.is_none() {
            let message = "the partition is leaderless until the logs of its replicas have been compared";
            return Err(ControllerError::new(ControllerErrorKind::PreferredLeaderNotAvailable, message));
        }
        if records.len() >= PARTITIONS_PER_REQUEST_MAX {
            let message = format!("request exceeds {PARTITIONS_PER_REQUEST_MAX} partitions; split it up");
            return Err(ControllerError::new(ControllerErrorKind::PolicyViolation, message));
        }
        records.push(change_record(key, old, isr.clone(), Some(preferred)));
        Ok(())
    });
    let replies = replies.collect();
    Decision { records, replies }
}

/// Looks up a partition by topic name and index.
pub(super) fn find_partition<'a>(
    image: &'a Image,
    name: &str,
    index: i32,
) -> Result<(PartitionKey, &'a PartitionState), ControllerError> {
    let found = image.topic(name).and_then(|topic| {
        let state = topic.partitions.get(usize::try_from(index).ok()?)?;
        Some((PartitionKey { topic: topic.id, index }, state))
    });
    found.ok_or_else(|| {
        let message = format!("partition {name:.249}-{index} does not exist");
        ControllerError::new(ControllerErrorKind::UnknownTopicOrPartition, message)
    })
}
