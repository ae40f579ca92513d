//! Partition changes for replicas that turn out, while their broker runs, to lack committed state.

use super::eligible::exclude;
use super::membership::next_state;
use super::version::has_elr;
use crate::base::{LeaderEpoch, NodeId, PartitionKey};
use crate::metadata::{Image, MetadataRecord};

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

/// Moves the whole ELR to the last known ELR: its members have missed a DeleteRecords that `leader` is about to
/// acknowledge.
#[must_use]
pub fn demote_elr_record(image: &Image, key: PartitionKey, leader: NodeId) -> Option<MetadataRecord> {
    let old = image.partition(key).filter(|old| old.leader == Some(leader) && !old.elr.is_empty())?;
    let mut state = next_state(old, old.isr.clone(), old.leader);
    state.last_known_elr.append(&mut state.elr);
    Some(MetadataRecord::PartitionChanged { key, state })
}
