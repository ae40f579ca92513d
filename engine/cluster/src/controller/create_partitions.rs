//! Adding partitions to topics (CreatePartitions, KIP-195).

use std::collections::BTreeMap;

use base::{NodeId, PartitionKey};
use metadata::{MetadataRecord, PartitionState};

use super::core_placer::assign_cores;
use super::replica_placer::{ReplicaPlacer, TopicSpread};
use super::{ControllerContext, ControllerError, ControllerErrorKind, Decision};

/// One topic of a CreatePartitions request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewPartitions {
    /// The topic name.
    pub name: String,
    /// The new total partition count.
    pub partitions: i32,
    /// The replicas of each new partition, or `None` to place them automatically.
    pub assignments: Option<Vec<Vec<NodeId>>>,
}

/// Adds partitions to topics. Each topic succeeds or fails independently. The topics in `fixed` cannot grow, because
/// the partition for each of their keys is a hash modulo the partition count.
#[must_use]
pub fn add_partitions(
    cx: ControllerContext<'_>,
    requests: &[NewPartitions],
    fixed: &[&str],
    validate_only: bool,
) -> Decision<()> {
    let mut occurrences: BTreeMap<&str, usize> = BTreeMap::new();
    for request in requests {
        *occurrences.entry(request.name.as_str()).or_default() += 1;
    }
    let mut placer = ReplicaPlacer::new(cx);
    let mut records = Vec::new();
    let replies = requests
        .iter()
        .map(|request| {
            if occurrences[request.name.as_str()] > 1 {
                return Err(ControllerError::new(
                    ControllerErrorKind::InvalidRequest,
                    "duplicate topic in the request",
                ));
            }
            if fixed.contains(&&*request.name) {
                let message = format!("the number of partitions of {} cannot be changed", request.name);
                return Err(ControllerError::new(ControllerErrorKind::InvalidPartitions, message));
            }
            add_to_topic(cx, request, &mut placer, &mut records)
        })
        .collect();
    if validate_only {
        records.clear();
    }
    assign_cores(cx, &mut records);
    Decision { records, replies }
}

fn add_to_topic(
    cx: ControllerContext<'_>,
    request: &NewPartitions,
    placer: &mut ReplicaPlacer,
    records: &mut Vec<MetadataRecord>,
) -> Result<(), ControllerError> {
    let name = &request.name;
    let Some(topic) = cx.image.topic(name) else {
        return Err(ControllerError::new(
            ControllerErrorKind::UnknownTopicOrPartition,
            format!("topic {name:.249} does not exist"),
        ));
    };
    let old = topic.partitions.len();
    let new = usize::try_from(request.partitions).ok().and_then(|n| n.checked_sub(old)).filter(|&n| n > 0);
    let Some(new) = new else {
        let message = match usize::try_from(request.partitions) {
            Ok(same) if same == old => format!("topic {name} already has {old} partition(s)"),
            _ => format!(
                "topic {name} has {old} partition(s); {} would not be an increase",
                request.partitions
            ),
        };
        return Err(ControllerError::new(ControllerErrorKind::InvalidPartitions, message));
    };
    // New partitions get the replication factor of partition 0. If partition 0 is being reassigned, they get its
    // target replication factor.
    let wanted = |partition: &PartitionState| {
        partition.reassignment.as_ref().map_or(partition.replicas.len(), |moves| moves.to.len())
    };
    let replicas = topic.partitions.first().map_or(1, wanted);
    if let Some(assignments) = &request.assignments {
        if assignments.len() != new {
            let message = format!("{new} partition(s) to add, but {} assignment(s)", assignments.len());
            return Err(ControllerError::new(ControllerErrorKind::InvalidReplicaAssignment, message));
        }
        for (index, nodes) in (old..).zip(assignments) {
            placer.check_replicas(index, nodes, replicas)?;
        }
    }
    placer.check(old, new, replicas)?;
    let mut spread = TopicSpread::default();
    topic.partitions.iter().for_each(|partition| spread.add(&partition.replicas));
    for slot in 0..new {
        let key = PartitionKey { topic: topic.id, index: (old + slot) as i32 };
        let state = match &request.assignments {
            Some(assignments) => placer.place_on(assignments[slot].clone()),
            None => placer.place(&mut spread, replicas),
        };
        records.push(MetadataRecord::PartitionCreated { key, state });
    }
    Ok(())
}
