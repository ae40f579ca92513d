//! Decides whether a log may be the last copy of acknowledged records.
//!
//! An ordinary failover elects a running ISR member, which has every acknowledged record. An unclean election may
//! lose some. An election is *doubtful* if the ISR and ELR members that took part are not a majority of the replicas,
//! and each of them is recovering from an unclean shutdown. Its winner may have lost records without noticing.

use std::collections::BTreeSet;

use base::{LeaderEpoch, NodeId};
use metadata::{HEALING_LEVEL, HistoryRecord, Image, MetadataRecord, PartitionState};

use super::lost_quorum::spans_quorum_recovery;
use super::version::{has_recovery_records, upgrade_record};

/// Records that the current leader won a doubtful election: too few replicas took part to prove that it has every
/// acknowledged record.
pub(super) fn mark_doubtful(image: &Image, state: &mut PartitionState) {
    if has_recovery_records(image) {
        state.doubtful_epoch = Some(state.leader_epoch);
    }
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
    (image.records_history() && image.has_unchecked_logs(node) && partitions.all(is_checked))
        .then_some(MetadataRecord::History(HistoryRecord::UncheckedLogs { node, is_unchecked: false }))
}

/// Returns the records that raise a cluster's metadata version to `level`. Older versions do not record unclean
/// shutdowns, so every broker with a replica that still awaits its check is marked.
#[must_use]
pub fn cluster_upgrade_records(image: &Image, level: u8) -> Vec<MetadataRecord> {
    let mut unchecked = BTreeSet::new();
    if !image.records_history() && level >= HEALING_LEVEL {
        for state in image.topics().flat_map(|topic| &topic.partitions) {
            unchecked.extend(state.eligible().filter(|&node| awaits_check(state, node)));
        }
    }
    let mark = |node| MetadataRecord::History(HistoryRecord::UncheckedLogs { node, is_unchecked: true });
    upgrade_record(image, level).into_iter().chain(unchecked.into_iter().map(mark)).collect()
}

/// Whether a replica can be elected although it is not in sync with a leader.
fn awaits_check(state: &PartitionState, node: NodeId) -> bool {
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

/// Returns whether the records that a follower must truncate may have been acknowledged.
#[must_use]
pub fn may_truncate_acknowledged(image: &Image, state: &PartitionState, last_epoch: LeaderEpoch) -> bool {
    // Older metadata versions do not record doubtful elections. Every such election follows an epoch without a
    // leader, so treat any skipped epoch as a possible doubtful election.
    let skips_epoch = state.leader_epoch.0.saturating_sub(last_epoch.0) > 1;
    leader_may_lack(state, last_epoch) || !has_recovery_records(image) && skips_epoch
}
