//! Partition changes for when a running broker's replica turns out to lack committed records or deletions.

use base::{LeaderEpoch, NodeId, Offset, PartitionKey};
use metadata::{Image, MetadataRecord};

use super::eligible::exclude;
use super::last_copy::mark_doubtful;
use super::membership::next_state;

/// Returns the record with which the leader of `epoch` resigns, because `follower` has committed records that the
/// leader lacks. That follower becomes a candidate in the next election.
#[must_use]
pub fn resign_record(
    image: &Image,
    key: PartitionKey,
    epoch: LeaderEpoch,
    follower: NodeId,
) -> Option<MetadataRecord> {
    let old =
        image.partition(key).filter(|old| old.leader_epoch == epoch && old.replicas.contains(&follower))?;
    let mut state = next_state(old, old.isr.clone(), None);
    // Exclude the old leader from the election entirely. As a member of the last known ELR, it would win the log
    // comparison with the uncommitted records of its own epoch.
    exclude(&mut state, old.leader?);
    if !state.is_eligible(follower) && !state.last_known_elr.contains(&follower) {
        state.last_known_elr.push(follower);
    }
    Some(MetadataRecord::PartitionChanged { key, state })
}

/// Records an unclean election of the current leader, which permits followers to truncate committed records.
#[must_use]
pub fn accept_loss_record(image: &Image, key: PartitionKey, epoch: LeaderEpoch) -> Option<MetadataRecord> {
    let old = image.partition(key).filter(|old| old.leader_epoch == epoch)?;
    let mut state = next_state(old, old.isr.clone(), old.leader);
    state.leader_epoch = LeaderEpoch(epoch.0 + 1);
    state.mark_unclean();
    Some(MetadataRecord::PartitionChanged { key, state })
}

/// Starts a new, doubtful epoch for the leader of `epoch`, whose log lacks uploaded records. Consumers then detect the
/// truncation, and followers set aside the records that the leader may lack.
#[must_use]
pub fn doubtful_leader_record(
    image: &Image,
    key: PartitionKey,
    epoch: LeaderEpoch,
) -> Option<MetadataRecord> {
    let old = image.partition(key).filter(|old| old.leader_epoch == epoch)?;
    let mut state = next_state(old, old.isr.clone(), old.leader);
    state.leader_epoch = LeaderEpoch(epoch.0.checked_add(1)?);
    mark_doubtful(&mut state);
    Some(MetadataRecord::PartitionChanged { key, state })
}

/// Returns the record, if any, that must be committed before a DeleteRecords request is acknowledged. The record
/// stores `log_start` for later leaders. It also moves the ELR members to the last known ELR, because they have
/// missed the deletion. A tiered partition needs the record even with one replica, because it hides uploaded records.
#[must_use]
pub fn deletion_record(image: &Image, key: PartitionKey, log_start: Offset) -> Option<MetadataRecord> {
    let is_tiered = image.remote().generation(key.topic).is_some();
    let old = image.partition(key).filter(|old| old.replicas.len() > 1 || is_tiered)?;
    let mut state = next_state(old, old.isr.clone(), old.leader);
    state.last_known_elr.append(&mut state.elr);
    state.log_start = log_start.max(old.log_start);
    let is_changed = !old.elr.is_empty() || state.log_start > old.log_start;
    is_changed.then_some(MetadataRecord::PartitionChanged { key, state })
}
