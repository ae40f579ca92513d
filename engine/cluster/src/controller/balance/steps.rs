//! Groups partition moves into batches and estimates their duration.
//!
//! Small batches limit the work that is lost if the rebalance is cancelled. They also keep a disk from filling with
//! incoming replicas before the outgoing replicas are removed.

use std::collections::BTreeMap;

use base::NodeId;

use super::{PartitionMove, PlannerPartition};

/// The maximum number of partitions in one batch.
const PARTITIONS_MAX: usize = 50;

/// The maximum bytes that a broker receives in one batch, unless a single partition is larger.
const BYTES_MAX: u64 = 8 << 30;

/// Groups the moves into batches. Each batch must complete before the next one starts.
#[must_use]
pub fn steps(partitions: &[PlannerPartition], moves: &[PartitionMove]) -> Vec<Vec<PartitionMove>> {
    let mut remaining: Vec<&PartitionMove> = moves.iter().collect();
    let mut steps = Vec::new();
    while !remaining.is_empty() {
        let (mut step, mut given): (Vec<PartitionMove>, BTreeMap<NodeId, u64>) =
            (Vec::new(), BTreeMap::new());
        remaining.retain(|planned| {
            let bytes = partitions[planned.input_index].bytes;
            let has_capacity = |node: &NodeId| given.get(node).is_none_or(|given| given + bytes <= BYTES_MAX);
            if step.len() == PARTITIONS_MAX || !added(partitions, planned).all(|node| has_capacity(&node)) {
                return true;
            }
            added(partitions, planned).for_each(|node| *given.entry(node).or_default() += bytes);
            step.push(PartitionMove::clone(planned));
            false
        });
        steps.push(step);
    }
    steps
}

/// The estimated duration in seconds, rounded up, if each broker sends and receives at most `rate` bytes per second.
#[must_use]
pub fn duration(partitions: &[PlannerPartition], steps: &[Vec<PartitionMove>], rate: u64) -> u64 {
    let peak_bytes = |step: &Vec<PartitionMove>| {
        let (mut given, mut received): (BTreeMap<NodeId, u64>, BTreeMap<NodeId, u64>) = Default::default();
        for planned in step {
            for node in added(partitions, planned) {
                *received.entry(node).or_default() += partitions[planned.input_index].bytes;
                *given.entry(partitions[planned.input_index].replicas[0]).or_default() +=
                    partitions[planned.input_index].bytes;
            }
        }
        given.into_values().chain(received.into_values()).max().unwrap_or(0)
    };
    steps.iter().map(peak_bytes).sum::<u64>().div_ceil(rate.max(1))
}

fn added<'a>(
    partitions: &'a [PlannerPartition],
    planned: &'a PartitionMove,
) -> impl Iterator<Item = NodeId> + 'a {
    planned.replicas.iter().copied().filter(|node| !partitions[planned.input_index].replicas.contains(node))
}
