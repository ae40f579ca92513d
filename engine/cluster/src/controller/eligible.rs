//! Eligible leader replicas (ELR, KIP-966).
//!
//! The high watermark does not advance while the ISR is below `min.insync.replicas`, so a replica that leaves the ISR
//! then still has every committed record. Decisions move each replica that leaves the ISR to the ELR, and [`prune_elr`]
//! empties the ELR wherever the high watermark may advance.
//!
//! Brokers can disagree about `min.insync.replicas`, and it can be lowered. Safety does not depend on it: a leader
//! holds the high watermark for as long as the metadata lists any ELR or last known ELR.

use base::{NodeId, TopicId};
use metadata::{Image, MetadataRecord, PartitionState};

use super::version::has_elr;

/// Finalizes the ELR, last known ELR and absent replicas of each changed partition.
/// Call it on all records before proposing them.
pub fn prune_elr(image: &Image, records: &mut [MetadataRecord], min_isr: impl Fn(TopicId) -> usize) {
    let is_enabled = has_elr(image);
    for record in records {
        let MetadataRecord::PartitionChanged { key, state } = record else { continue };
        // A leader may commit records that the absent replicas lack.
        state
            .absent
            .retain(|replica| state.leader.is_none() && state.replicas.contains(&replica.last_run.node));
        let min_isr = min_isr(key.topic).min(state.replication_factor());
        let can_commit = state.leader.is_some() && state.isr.len() >= min_isr;
        for list in [&mut state.elr, &mut state.last_known_elr] {
            list.retain(|node| {
                is_enabled && !can_commit && state.replicas.contains(node) && !state.isr.contains(node)
            });
        }
    }
}

/// Moves a replica that may have lost records from the ISR or ELR to the last known ELR.
pub(super) fn demote(image: &Image, state: &mut PartitionState, node: NodeId) {
    // Older metadata versions have only the ISR in which to remember the last candidate.
    let must_stay = state.replicas.len() == 1 || !has_elr(image) && state.isr == [node];
    if state.is_eligible(node) && !must_stay {
        exclude(state, node);
        state.last_known_elr.push(node);
    }
}

/// Removes a replica from the ISR, the ELR and the last known ELR.
pub(super) fn exclude(state: &mut PartitionState, node: NodeId) {
    for list in [&mut state.isr, &mut state.elr, &mut state.last_known_elr] {
        list.retain(|other| *other != node);
    }
}
