//! Decides whether a log may be the last copy of acknowledged records.
//!
//! An ordinary failover elects a running ISR member, which has every acknowledged record. An unclean election may
//! lose some. An election is *doubtful* if the ISR and ELR members that took part are not a majority of the replicas,
//! and each of them is recovering from an unclean shutdown. Its winner may have lost records without noticing.

use base::{LeaderEpoch, NodeId};
use metadata::{HistoryRecord, Image, MetadataRecord, PartitionState};

use super::lost_quorum::spans_quorum_recovery;

/// Records that the current leader won a doubtful election: too few replicas took part to prove that it has every
/// acknowledged record.
pub(super) fn mark_doubtful(state: &mut PartitionState) {
    state.doubtful_epoch = Some(state.leader_epoch);
}

/// Returns the record that marks a broker's logs as unchecked, which it commits when it registers after an unclean
/// shutdown. The mark outlasts later clean restarts.
#[must_use]
pub fn unchecked_logs_record(image: &Image, node: NodeId) -> Option<MetadataRecord> {
    (!image.has_unchecked_logs(node) && image.share(node).is_some())
        .then_some(MetadataRecord::History(HistoryRecord::UncheckedLogs { node, is_unchecked: true }))
}

/// Returns the record that removes the mark from a registered broker, once each of its eligible replicas has been
/// elected or has rejoined a leader.
#[must_use]
pub fn checked_logs_record(image: &Image, node: NodeId) -> Option<MetadataRecord> {
    let is_checked = |state: &PartitionState| !awaits_check(state, node);
    let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
    (image.has_unchecked_logs(node) && partitions.all(is_checked))
        .then_some(MetadataRecord::History(HistoryRecord::UncheckedLogs { node, is_unchecked: false }))
}

/// Whether a replica can be elected although it is not in sync with a leader.
pub(super) fn awaits_check(state: &PartitionState, node: NodeId) -> bool {
    state.is_eligible(node) && (state.leader.is_none() || !state.isr.contains(&node))
}

/// Returns whether the leader may lack acknowledged records that another replica has. `last_epoch` is the leader
/// epoch of that replica's last record.
#[must_use]
pub fn leader_may_lack(state: &PartitionState, last_epoch: LeaderEpoch) -> bool {
    state.last_risky_election() > Some(last_epoch)
        || last_epoch > state.leader_epoch
        || spans_quorum_recovery(last_epoch, state.leader_epoch)
}
