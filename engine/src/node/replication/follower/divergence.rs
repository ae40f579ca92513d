//! Keeps a follower from truncating committed records. `replicas/data_loss` describes how the leader reacts.

use base::io::Runtime;
use base::{Offset, PartitionKey, Tombstones};
use cluster::replica::{ReplicateMode, ReplicatePartition};
use storage::shard::ReplicaOffsets;

use super::state::Follower;

impl<R: Runtime> Follower<R> {
    /// Returns the offset from which the leader lacks committed records, if `request` would make this follower
    /// truncate any.
    pub(super) fn committed_divergence(&self, request: &ReplicatePartition) -> Option<Offset> {
        let ReplicatePartition { key, from, previous_epoch, .. } = *request;
        let (ends, committed) =
            (self.shard.replica_log().replica_offsets(key)?, self.shard.replica_log().committed_end(key));
        // Allow the truncation. An unclean election resets the high watermark to the log start offset, which may
        // itself be beyond the end of the new leader's log.
        if committed == ends.log_start && self.had_unclean_election(key) {
            return None;
        }
        if request.mode == ReplicateMode::Reset {
            // The logs diverge somewhere below the leader's log start.
            return (from < committed).then_some(Offset::ZERO);
        }
        let is_compacted = self
            .context
            .catalog()
            .topic_by_id(key.topic)
            .is_some_and(|entry| entry.settings.cleanup.compacts());
        let is_resent = is_resent(request, committed, is_compacted);
        let to = self.shard.replica_log().follower_truncation_offset(key, previous_epoch, from).min(from);
        (to < committed && !is_resent).then_some(to)
    }

    /// Returns whether to report a divergence although the log ends at the probe's offset, so that the leader restarts
    /// this replica with its producer state. If that offset is a tiered partition's local log start, the leader has no
    /// epoch to compare, and the follower would delete records that may differ from the uploaded ones.
    pub(super) fn ends_unchecked(&self, request: &ReplicatePartition, ends: &ReplicaOffsets) -> bool {
        let ReplicatePartition { key, epoch, from, .. } = *request;
        if from > request.log_start || request.mode != ReplicateMode::Append || !request.records.is_empty() {
            return false;
        }
        let (catalog, node, log) = (self.context.catalog(), &self.context.node, self.shard.replica_log());
        let image = catalog.image();
        let is_in_sync = image.incarnation(node.id) == Some(node.incarnation)
            && image.partition(key).is_some_and(|state| state.isr.contains(&node.id));
        if image.remote().generation(key.topic).is_none() || is_in_sync || log.is_copied_from(key, epoch) {
            return false;
        }
        // A leader that restarted its log at the remote end never writes the marker of an open transaction.
        log.has_open_transaction(key)
            || ends.log_start < ends.log_end && self.replicas.known_uploaded_end(image, key) < ends.log_end
    }

    /// Logs an error if this follower has truncated records that were written before an unclean election. All such
    /// records count as committed, because the follower's high watermark lags behind the acknowledgements. `before`
    /// holds the replica's offsets before the truncation.
    pub(super) fn log_truncated_commits(&self, key: PartitionKey, before: ReplicaOffsets) {
        let Some(ends) = self.shard.replica_log().replica_offsets(key) else { return };
        let unclean_epoch =
            self.context.catalog().image().partition(key).and_then(|state| state.unclean_epoch);
        let first = ends.log_end.max(before.log_start);
        if first < before.log_end && Some(before.last_epoch) < unclean_epoch {
            tracing::error!(
                topic = self.context.catalog().topic_by_id(key.topic).map_or("", |entry| &entry.topic.name),
                partition = key.index,
                records = before.log_end.0 - first.0,
                first_offset = first.0,
                "truncated committed records after an unclean leader election; unless you export them from set-aside/, they are lost"
            );
        }
    }

    /// Returns whether to refuse a request without records (a probe) until the leader's log has been checked for
    /// corruption. That applies if the probe would truncate committed records of a compacted log, or if a check is
    /// already pending. The refusal makes the leader back off instead of resending batches.
    pub(super) fn awaits_leader_check(&self, request: &ReplicatePartition) -> bool {
        let ReplicatePartition { key, epoch, previous_epoch, from, .. } = *request;
        if !request.records.is_empty() {
            return false;
        }
        let truncates_committed = request.mode == ReplicateMode::Truncate
            && request.tombstones != Tombstones::Complete
            && self.shard.replica_log().follower_truncation_offset(key, previous_epoch, from)
                < self.shard.replica_log().committed_end(key)
            && self.committed_divergence(request).is_none();
        let is_pending = self.repair.awaits_leader(key, epoch);
        (truncates_committed || is_pending) && !self.repair.ensure_leader_intact(request)
    }
}

/// Returns whether a divergence below `committed` is only apparent, which means that the leader has the records to be
/// truncated and will resend them.
///
/// In earlier releases, compaction removed the batches at leader epoch boundaries. A replica that copies such a log
/// assigns each gap to the epoch before it, and a gap at the log start to the epoch after it.
fn is_resent(request: &ReplicatePartition, committed: Offset, is_compacted: bool) -> bool {
    // An uncompacted log has exact leader epochs, so the divergence is real unless the leader has already deleted all
    // the affected records.
    if !is_compacted {
        return request.log_start >= committed;
    }
    let may_start_with_gap = request.from <= request.log_start && request.tombstones != Tombstones::Complete;
    request.high_watermark >= committed && (request.from >= committed || may_start_with_gap)
}

#[cfg(test)]
mod tests {
    use base::LeaderEpoch;

    use super::*;

    #[test]
    fn leader_epochs_removed_by_compaction_are_not_mistaken_for_lost_records() {
        for (from, high_watermark, tombstones, is_compacted, expected) in [
            (0, 80, Tombstones::MayBeMissing, true, true),
            (20, 80, Tombstones::MayBeMissing, true, true),
            (0, 10, Tombstones::MayBeMissing, true, false),
            (10, 80, Tombstones::MayBeMissing, true, false),
            (0, 80, Tombstones::Complete, true, false),
            (20, 80, Tombstones::Complete, false, false),
            (0, 80, Tombstones::MayBeMissing, false, false),
        ] {
            let request = ReplicatePartition {
                key: PartitionKey::default(),
                epoch: LeaderEpoch(2),
                attempt: 0,
                mode: ReplicateMode::Truncate,
                from: Offset(from),
                previous_epoch: LeaderEpoch(-1),
                high_watermark: Offset(high_watermark),
                log_start: Offset::ZERO,
                tombstones,
                producers: None,
                records: bytes::Bytes::new(),
            };
            assert_eq!(is_resent(&request, Offset(20), is_compacted), expected, "{request:?}");
        }
    }
}
