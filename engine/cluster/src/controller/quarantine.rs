//! Takes a partition offline if recovery has quarantined its only complete replica.
//!
//! As the leader, the quarantined replica would serve an incomplete log. As the follower of an out-of-sync replica,
//! it would delete segments whose records exist nowhere else. The partition is therefore left without any candidate
//! for leader, until an unclean election accepts the loss.

use base::{NodeId, PartitionKey};
use metadata::{Image, MetadataRecord};

use super::eligible::{demote, exclude};
use super::membership::{BrokerRegistration, PARTITIONS_AT_ONCE, next_state};

/// Removes the changes from a registration's `records` that would make the broker the leader of a partition whose
/// files are missing. A partition's only replica stays in the ISR, so it leads again without operator action once it
/// can report a complete log.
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
    // Every leader change of a full batch was removed, so complete the registration now. Ordinary elections choose
    // the leaders of the remaining partitions.
    if count > PARTITIONS_AT_ONCE
        && let [MetadataRecord::BrokerSession { session, .. }] = &mut records[..]
    {
        *session = registration.session;
    }
}

/// Returns the records that make partitions leaderless again, after a forced election chose `node` although its files
/// for them are missing.
#[must_use]
pub fn decline_leadership(image: &Image, node: NodeId, incomplete: &[PartitionKey]) -> Vec<MetadataRecord> {
    let declined = incomplete.iter().filter_map(|&key| {
        let old = image.partition(key).filter(|old| old.leader == Some(node))?;
        let mut state = next_state(old, old.isr.clone(), None);
        demote(&mut state, node);
        Some(MetadataRecord::PartitionChanged { key, state })
    });
    declined.take(PARTITIONS_AT_ONCE).collect()
}

/// Returns the next batch of records that take partitions offline whose only candidate for leader is the quarantined
/// replica on `node`. The broker must commit all batches before it registers.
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
