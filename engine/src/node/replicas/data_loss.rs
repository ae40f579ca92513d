//! Keeps a replica that lost committed records from overriding the replicas that have them.
//!
//! A follower refuses to truncate below its high watermark, and the leader then resigns. If the leader has meanwhile
//! committed other records at those offsets, one of the two histories must be lost, and that takes an unclean election.

use std::rc::Rc;

use crate::base::{LeaderEpoch, Offset, PartitionKey};
use crate::controller::{accept_loss_record, resign_record};
use crate::io::Runtime;
use crate::metadata::MetadataRecord;
use crate::node::catalog::Catalog;
use crate::node::cluster::change_log::ChangeCause;
use crate::node::core::Core;
use crate::replica::{MissingRecords, ReplicateMode, ReplicatePartition, Tombstones};
use crate::shard::ReplicaOffsets;

/// A partition, the epoch under which this broker leads it, and what a follower reported.
pub(super) type ShortLog = (PartitionKey, LeaderEpoch, MissingRecords);

impl<R: Runtime> Core<R> {
    /// On a follower: the offset from which the leader lacks committed records, if `request` would truncate any.
    pub(super) fn committed_divergence(&self, request: &ReplicatePartition) -> Option<Offset> {
        let ReplicatePartition { key, from, previous_epoch, .. } = *request;
        let (ends, committed) =
            (self.shard.replica_log().replica_offsets(key)?, self.shard.replica_log().committed_end(key));
        // An unclean election resets the high watermark to the log start, which may itself be beyond the
        // new leader's log.
        if committed == ends.log_start && self.had_unclean_election(key) {
            return None;
        }
        if request.mode == ReplicateMode::Reset {
            // The logs diverge somewhere below the leader's log start.
            return (from < committed).then_some(Offset::ZERO);
        }
        let is_compacted =
            self.catalog().topic_by_id(key.topic).is_some_and(|entry| entry.settings.cleanup.compacts());
        let is_resent = is_resent(request, committed, is_compacted);
        let to = self.shard.replica_log().follower_truncation_offset(key, previous_epoch, from).min(from);
        (to < committed && !is_resent).then_some(to)
    }

    /// On a follower: logs a truncation of records that predate an unclean election. All of them count as committed,
    /// because the local high watermark lags behind the acknowledgements.
    pub(super) fn log_truncated_commits(&self, key: PartitionKey, before: ReplicaOffsets) {
        let Some(ends) = self.shard.replica_log().replica_offsets(key) else { return };
        let unclean_epoch = self.catalog().image().partition(key).and_then(|state| state.unclean_epoch);
        let first = ends.log_end.max(before.log_start);
        if first < before.log_end && Some(before.last_epoch) < unclean_epoch {
            tracing::error!(
                topic = self.catalog().topic_by_id(key.topic).map_or("", |entry| &entry.topic.name),
                partition = key.index,
                records = before.log_end.0 - first.0,
                first_offset = first.0,
                "truncated committed records after an unclean leader election; they are lost"
            );
        }
    }

    /// On a leader: reacts to followers that have committed records which this broker lacks.
    pub(super) async fn resolve_short_logs(self: Rc<Self>, logs: Vec<ShortLog>) {
        let mut resolved = Vec::new();
        if logs.iter().any(|log| resolution(&self.catalog(), log).is_some()) {
            let logs = logs.clone();
            let decide = move |catalog: &Catalog| {
                logs.iter().filter_map(|log| Some((resolution(catalog, log)?, log.0))).unzip()
            };
            match self.change_metadata_confirmed(ChangeCause::DataLoss(self.node.id), decide).await {
                Ok(keys) => resolved = keys,
                Err(error) => {
                    tracing::warn!(%error, "failed to report a leader that lacks committed records")
                }
            }
        }
        resolved.sort_unstable();
        let catalog = self.catalog();
        for (key, epoch, missing) in logs {
            if let Some(leader) =
                self.replicas.leaders.borrow_mut().get_mut(&key).filter(|leader| leader.epoch() == epoch)
            {
                leader.missing_records_handled();
            }
            let topic = catalog.topic_by_id(key.topic).map_or("", |entry| &entry.topic.name);
            let (partition, follower, offset) = (key.index, missing.follower.0, missing.from.0);
            let is_resolved = resolved.binary_search(&key).is_ok();
            if is_resolved && missing.is_overwritten {
                self.counters.unclean_leader_elections.add(1);
                tracing::error!(
                    topic,
                    partition,
                    follower,
                    offset,
                    "recorded an unclean leader election: the leader lost committed records and reused their offsets"
                );
            } else if is_resolved {
                tracing::error!(
                    topic,
                    partition,
                    follower,
                    offset,
                    "resigned as leader: a follower has committed records that this replica lost"
                );
            } else if missing.is_overwritten
                && let Some(suppressed) = self.log_limiter.admit(self.monotonic())
            {
                tracing::error!(
                    topic,
                    partition,
                    follower,
                    offset,
                    suppressed,
                    "a follower cannot rejoin the ISR: the leader lost committed records and reused their offsets. \
                     Back up the follower, then set unclean.leader.election.enable=true on the topic to truncate it"
                );
            }
        }
    }
}

/// Whether the logs only seem to diverge below `committed`, so that the leader has the truncated records
/// and resends them.
///
/// Earlier releases compacted away the batches at epoch boundaries. A replica that copies such a log labels each gap
/// with the epoch before it, and a gap at the log start with the epoch after it.
fn is_resent(request: &ReplicatePartition, committed: Offset, is_compacted: bool) -> bool {
    // Without gaps the epochs are exact, so the leader has different records unless it has deleted them all.
    if !is_compacted {
        return request.log_start >= committed;
    }
    let may_start_with_gap = request.from <= request.log_start && request.tombstones != Tombstones::Complete;
    request.high_watermark >= committed && (request.from >= committed || may_start_with_gap)
}

fn resolution(catalog: &Catalog, &(key, epoch, missing): &ShortLog) -> Option<MetadataRecord> {
    if !missing.is_overwritten {
        return resign_record(catalog.image(), key, epoch, missing.follower);
    }
    let settings = &catalog.topic_by_id(key.topic)?.settings;
    // A relaxed topic accepts the loss of unflushed records when its whole ISR loses power.
    accept_loss_record(catalog.image(), key, epoch)
        .filter(|_| settings.elects_unclean || settings.is_relaxed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epochs_that_compaction_removed_are_not_taken_for_lost_records() {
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
                records: bytes::Bytes::new(),
            };
            assert_eq!(is_resent(&request, Offset(20), is_compacted), expected, "{request:?}");
        }
    }
}
