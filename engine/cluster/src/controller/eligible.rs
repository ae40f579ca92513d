//! Eligible leader replicas (ELR, KIP-966).
//!
//! The high watermark does not advance while the ISR is below `min.insync.replicas`. A replica that leaves such an
//! ISR therefore still has every committed record. The controller moves every replica that leaves the ISR to the ELR,
//! and [`prune_elr`] then empties the ELR of each partition whose high watermark may advance.
//!
//! Brokers can disagree about `min.insync.replicas`, and it can be lowered. Safety does not depend on that setting,
//! because a leader does not advance the high watermark while the metadata lists any ELR or last known ELR.

use base::{NodeId, TopicId};
use metadata::{MetadataRecord, PartitionState};

/// Removes the entries that no longer apply from the ELR, the last known ELR and the absent replicas of each changed
/// partition. Call this on all records before proposing them.
pub fn prune_elr(records: &mut [MetadataRecord], min_isr: impl Fn(TopicId) -> usize) {
    for record in records {
        let MetadataRecord::PartitionChanged { key, state } = record else { continue };
        // Forget the absent replicas once the partition has a leader, because that leader may commit records that
        // they lack.
        state
            .absent
            .retain(|replica| state.leader.is_none() && state.replicas.contains(&replica.last_run.node));
        let min_isr = min_isr(key.topic).min(state.replication_factor());
        let can_commit = state.leader.is_some() && state.isr.len() >= min_isr;
        for list in [&mut state.elr, &mut state.last_known_elr] {
            list.retain(|node| !can_commit && state.replicas.contains(node) && !state.isr.contains(node));
        }
    }
}

/// Moves a replica that may have lost records from the ISR or ELR to the last known ELR.
pub(super) fn demote(state: &mut PartitionState, node: NodeId) {
    // A sole replica stays in the ISR.
    if state.is_eligible(node) && state.replicas.len() > 1 {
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
