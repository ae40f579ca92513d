//! Takes a partition offline if recovery has quarantined its only complete copy.
//!
//! As the leader, that replica would serve a short log. As the follower of an out-of-sync replica, it would delete
//! segments whose records exist nowhere else. With no candidate left, neither happens until an unclean election accepts
//! the loss.

use base::{NodeId, PartitionKey};
use metadata::{Image, MetadataRecord};

use super::eligible::{demote, exclude};
use super::membership::{BrokerRegistration, PARTITIONS_AT_ONCE, next_state};

/// Removes from a registration's `records` the elections of the broker's replicas that lack files. A sole replica stays
/// in the ISR, so it leads again without the operator's consent once it can report a complete log.
pub fn withhold_leadership(
    records: &mut Vec<MetadataRecord>,
    registration: &BrokerRegistration,
    is_incomplete: impl Fn(PartitionKey) -> bool,
) {
    let (node, count) = (registration.node, records.len());
    records.retain(|record| {
        !matches!(record, MetadataRecord::PartitionChanged { key, state }
            if state.leader == Some(node) && is_incomplete(*key))
    });
    // A whole batch was withheld. Ordinary elections give the remaining partitions their leader.
    if count > PARTITIONS_AT_ONCE
        && let [MetadataRecord::BrokerSession { session, .. }] = &mut records[..]
    {
        *session = registration.session;
    }
}

/// Makes partitions leaderless again after a forced election chose the replica on `node`, which lacks files.
#[must_use]
pub fn decline_leadership(image: &Image, node: NodeId, incomplete: &[PartitionKey]) -> Vec<MetadataRecord> {
    let declined = incomplete.iter().filter_map(|&key| {
        let old = image.partition(key).filter(|old| old.leader == Some(node))?;
        let mut state = next_state(old, old.isr.clone(), None);
        demote(image, &mut state, node);
        Some(MetadataRecord::PartitionChanged { key, state })
    });
    declined.take(PARTITIONS_AT_ONCE).collect()
}

/// The next changes that `node` must make before it registers; none once all are made.
#[must_use]
pub fn quarantine_records(image: &Image, node: NodeId, quarantined: &[PartitionKey]) -> Vec<MetadataRecord> {
    let offline = quarantined.iter().filter_map(|&key| {
        let old = image.partition(key)?;
        old.eligible().chain(old.last_known_elr.iter().copied()).eq([node]).then(|| {
            let mut state = next_state(old, Vec::new(), None);
            exclude(&mut state, node);
            MetadataRecord::PartitionChanged { key, state }
        })
    });
    offline.take(PARTITIONS_AT_ONCE).collect()
}
