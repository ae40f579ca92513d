//! Partition changes for replicas that turn out, while their broker runs, to lack committed state.

use base::{LeaderEpoch, NodeId, Offset, PartitionKey};
use metadata::{Image, MetadataRecord};

use super::eligible::exclude;
use super::membership::next_state;
use super::version::{has_elr, has_recovery_records};

/// The leader of `epoch` resigns because `follower` has committed records that the leader lacks. The next election
/// includes that follower.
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
    // Not merely demoted: uncommitted records of its own epoch would win the comparison of logs.
    exclude(&mut state, old.leader?);
    if !has_elr(image) && state.isr.is_empty() {
        state.isr.push(follower);
    } else if !state.is_eligible(follower) && !state.last_known_elr.contains(&follower) {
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

/// The record, if any, that must precede the confirmation of a DeleteRecords. It stores `log_start` for later leaders, and
/// moves the ELR, which has missed the deletion, to the last known ELR.
#[must_use]
pub fn deletion_record(image: &Image, key: PartitionKey, log_start: Offset) -> Option<MetadataRecord> {
    let old = image.partition(key).filter(|old| old.replicas.len() > 1)?;
    let mut state = next_state(old, old.isr.clone(), old.leader);
    state.last_known_elr.append(&mut state.elr);
    if has_recovery_records(image) {
        state.log_start = log_start.max(old.log_start);
    }
    let is_changed = !old.elr.is_empty() || state.log_start > old.log_start;
    is_changed.then_some(MetadataRecord::PartitionChanged { key, state })
}
