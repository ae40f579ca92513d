//! Keeps followers replicating when the leader has corrupt ranges that no replica can repair.
//!
//! A follower stores such a range as a quarantined segment of zeros, so its reads fail there as the leader's do. The
//! leader can also be the source of a rebuild that a follower needs in order to catch up. That follower first sets
//! aside whatever it can read of the ranges, because it may have the only copy of their later batches.

use std::ops::Range;
use std::rc::Rc;

use base::io::{DiskError, DiskFault, Runtime};
use base::{NodeId, Offset, PartitionKey};
use cluster::controller::ReplicaRebuild;
use cluster::replica::{LogCondition, ReplicatePartition, ReplicateResult, VerifyLogRequest};
use storage::log::CorruptRange;
use storage::log::lost_range::LostRange;
use storage::log::set_aside::{SetAsideManifest, SetAsideReason};
use storage::shard::{AppendPurpose, FetchError, SetAsideError};

use super::rebuild::RebuildCause;
use super::state::ReplicaRepair;

impl<R: Runtime> ReplicaRepair<R> {
    /// Whether `follower` may continue without a range. It waits while an intact copy may exist, because a reassignment
    /// would otherwise finish and delete that copy.
    pub(in crate::node) fn may_replicate_as_lost(
        &self,
        key: PartitionKey,
        range: &CorruptRange,
        follower: NodeId,
    ) -> bool {
        let ends = self.shard.replica_log().replica_offsets(key);
        let is_deleted = ends.is_some_and(|ends| range.end <= ends.log_start);
        let repairs = self.repairs.borrow();
        let is_blocked = |peer| repairs.is_blocked_with_copy(key, range.first, peer);
        // Followers that are blocked with a copy go first. They then set it aside or are beyond repair, and in both
        // cases a removal keeps the copy.
        let must_await =
            |peer| repairs.may_repair(key, range.first, peer) && !(is_blocked(peer) && is_blocked(follower));
        range.cause.is_lasting() && (is_deleted || !self.any_peer(key, must_await))
    }

    /// Whether only a rebuild can make this replica intact.
    pub(super) fn is_beyond_repair(&self, key: PartitionKey) -> bool {
        let repairs = self.repairs.borrow();
        self.shard.replica_log().is_incomplete(key)
            || self.shard.scrubber().corrupt_ranges(key).iter().any(|range| {
                range.cause.is_lasting()
                    && !self.any_peer(key, |peer| repairs.may_repair_in_place(key, range.first, peer))
            })
    }

    /// Records that a follower cannot catch up until this leader's corrupt range is repaired or given up.
    pub(in crate::node) fn record_blocked_follower(&self, key: PartitionKey, follower: NodeId) {
        self.repairs.borrow_mut().record_blocked(key, follower);
    }

    /// Durably appends the leader's encoded [`LostRange`] to a follower's log.
    pub(in crate::node) async fn append_lost_range(
        self: &Rc<Self>,
        request: &ReplicatePartition,
        purpose: AppendPurpose,
        encoded: &[u8],
    ) -> ReplicateResult {
        let ReplicatePartition { key, epoch, from, .. } = *request;
        let decoded = LostRange::decode(encoded);
        // The leader may have compacted an aborted transaction after this follower copied its first records. Corruption
        // stops compaction, so a copy that starts from now on is safe, and one rebuild is enough.
        if let Ok(lost) = &decoded
            && lost.may_be_compacted
            && self.seen_lost_ranges.borrow_mut().insert((key, epoch, from))
        {
            self.shard.replica_log().forget_source_if_in_transaction(key);
        }
        let appended = match decoded {
            // The leader's state no longer lists the aborted transactions whose records it has removed.
            Ok(lost) if lost.may_be_compacted && self.may_be_stale(request) => {
                if self.ensure_leader_intact(request) {
                    self.start_rebuild(key, epoch, RebuildCause::Stale);
                }
                return ReplicateResult::Refused;
            }
            Ok(_) if !self.shard.copier().may_copy_closed(key) => return ReplicateResult::Refused,
            Ok(lost) => self
                .shard
                .copier()
                .copy_lost(key, epoch, purpose, lost)
                .await
                .map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        match appended {
            Ok(end) => {
                tracing::error!(
                    topic = self.context.topic_name(key),
                    partition = %key,
                    first_offset = from.0,
                    next_offset = end.0,
                    "replication continues after corrupt records that no replica could repair; reading them fails, \
                     so move consumers to next_offset"
                );
                ReplicateResult::Appended(end)
            }
            Err(error) => {
                self.warn_of_lost_range(key, &error);
                ReplicateResult::Refused
            }
        }
    }

    /// Whether this follower may hold records whose tombstones or markers the leader has compacted. Compaction touches
    /// only committed records, all of which a member of the ISR or the ELR has.
    fn may_be_stale(&self, request: &ReplicatePartition) -> bool {
        let (catalog, node) = (self.context.catalog(), self.context.node.id);
        let state = catalog.image().partition(request.key);
        let has_committed = request.from >= request.high_watermark
            && state.is_some_and(|state| state.isr.contains(&node) || state.elr.contains(&node));
        !has_committed && !self.shard.replica_log().is_copied_from(request.key, request.epoch)
    }

    /// Whether this follower may be rebuilt from a leader that has lost ranges. After a read error, it may still have
    /// the only intact copy.
    pub(super) fn accepts_lost_ranges(&self, key: PartitionKey) -> bool {
        self.shard.scrubber().corrupt_ranges(key).iter().all(|range| range.cause.is_lasting())
    }

    /// Verifies a leader's log around its corrupt ranges, if it has some and all of them are lost.
    pub(super) async fn verify_around_lost_ranges(
        &self,
        follower: NodeId,
        request: &VerifyLogRequest,
    ) -> Option<LogCondition> {
        let VerifyLogRequest { key, epoch, .. } = *request;
        let ranges = self.shard.scrubber().corrupt_ranges(key);
        let is_source = !ranges.is_empty()
            && !self.shard.replica_log().follows(key, epoch)
            && ranges.iter().all(|range| self.may_replicate_as_lost(key, range, follower))
            && self.shard.scrubber().verify_log_except(key, epoch, &ranges).await.ok()?;
        is_source
            .then(|| LogCondition::IntactOutside(ranges.iter().map(|range| range.first..range.end).collect()))
    }

    /// Sets aside this follower's records at the offsets that the leader has `lost`, and then allows its rebuild.
    pub(super) async fn prepare_lossy_rebuild(
        self: Rc<Self>,
        source: NodeId,
        request: VerifyLogRequest,
        lost: Vec<Range<Offset>>,
    ) {
        let VerifyLogRequest { key, epoch, .. } = request;
        let is_needed = self.awaits_leader(key, epoch) || self.is_truncation_blocked(key, epoch);
        let leader = self.context.catalog().image().partition(key).and_then(|state| state.leader);
        if !is_needed || leader != Some(source) || !self.setting_aside.borrow_mut().insert(key) {
            return;
        }
        let saved = self.set_aside_offsets(key, lost).await;
        self.setting_aside.borrow_mut().remove(&key);
        let unsaved = match saved {
            Ok(unsaved) if self.accepts_lost_ranges(key) => unsaved,
            Ok(_) => return,
            Err(error) => return self.warn_of_lost_range(key, &error.to_string()),
        };
        if unsaved.is_none() {
            self.repairs.borrow_mut().record_leader_intact(key, epoch);
        }
        let (catalog, node) = (self.context.catalog(), self.context.node.id);
        let is_eligible = catalog.image().partition(key).is_some_and(|state| state.is_eligible(node));
        // Moving segments destroys the log, so an eligible replica first leaves the ISR and the ELR.
        if self.is_truncation_blocked(key, epoch) || unsaved.is_some() && is_eligible {
            let rebuild = ReplicaRebuild { key, epoch, corrupt: node, source };
            self.start_rebuild_keeping(key, rebuild.next_epoch(), RebuildCause::Corrupt(rebuild), unsaved);
        } else if unsaved.is_some() && self.awaits_leader(key, epoch) {
            let is_incomplete = self.shard.replica_log().is_incomplete(key);
            let cause = if is_incomplete { RebuildCause::Incomplete } else { RebuildCause::Stale };
            self.start_rebuild_keeping(key, epoch, cause, unsaved);
        }
    }

    /// Copies ascending ranges to `set-aside/`. Stops at one that does not fit or is unreadable, and returns its start.
    async fn set_aside_offsets(
        &self,
        key: PartitionKey,
        ranges: Vec<Range<Offset>>,
    ) -> Result<Option<Offset>, SetAsideError> {
        let set_aside = self.shard.set_aside();
        for range in ranges {
            // An entry of another kind would expire, because the leader has committed these offsets.
            let log = set_aside.describe(key, SetAsideReason::Orphaned).ok_or(SetAsideError::Changed)?;
            let (first, end) = (range.start.max(log.first), range.end.min(log.end));
            if first >= end {
                continue;
            }
            match set_aside.copy_records(&SetAsideManifest { first, end, ..log }).await {
                Ok(true) => {}
                Ok(false)
                | Err(SetAsideError::Read(FetchError::Disk(DiskError { fault: DiskFault::Io, .. }))) => {
                    return Ok(Some(first));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    fn warn_of_lost_range(&self, key: PartitionKey, error: &str) {
        if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
            tracing::warn!(
                suppressed,
                topic = self.context.topic_name(key),
                partition = %key,
                error,
                "failed to continue after the leader's corrupt records; retrying"
            );
        }
    }
}
