//! Rebuilds a replica that is corrupt beyond repair in place, lacks files, or is stale: it may have missed tombstones
//! or transaction markers.
//!
//! 1. An in-sync peer reads its whole log from disk and reports that it is intact. `lost_ranges` has an exception.
//! 2. For a corrupt replica, one metadata change makes that peer the leader and removes the replica from the ISR.
//!    A stale replica skips this step: it already lags behind that leader, and a new epoch would restart the rebuilds
//!    of other followers. A replica that lacks files left the ISR when its broker registered.
//! 3. The replica discards its log and catches up like a new replica.
//!
//! Without step 1, two replicas that are corrupt in different places could destroy the only copy of a record. The whole
//! log is replaced because a mix of two compacted logs can hold a record without the tombstone or abort marker that
//! cancels it. After a crash between the steps, the replica still has its log and starts again at step 1.

use std::rc::Rc;

use base::io::{DiskError, DiskFault, Runtime};
use base::record::{BatchHeader, HEADER_BYTES};
use base::{LeaderEpoch, NodeId, Offset, PartitionKey};
use cluster::controller::ReplicaRebuild;
use cluster::replica::{
    Continuity, LogCondition, OFFSET_MAX, ReplicatePartition, ReplicateResult, VerifyLogRequest,
    VerifyLogResponse,
};
use metadata::MetadataRecord;
use storage::log::set_aside::{SetAsideManifest, SetAsideReason};
use storage::shard::{FetchError, ReplicaOffsets, SetAsideError, TruncateError};

use super::state::{BatchComparison, ReplicaRepair};
use crate::node::context::catalog::Catalog;
use crate::node::context::peers::queues::PeerCore;
use crate::node::context::peers::rpc_message::RpcMessage;
use crate::node::context::sync::permits::Permit;
use crate::node::control::quorum::change_log::ChangeCause;

/// Why a replica is rebuilt.
#[derive(Clone, Copy)]
pub(super) enum RebuildCause {
    Corrupt(ReplicaRebuild),
    Stale,
    Incomplete,
    OtherHistory,
}

impl<R: Runtime> ReplicaRepair<R> {
    /// Prepares a follower's log for the batches of a replication request. If they must not be appended, the error is
    /// the result to send to the leader.
    pub(in crate::node) async fn prepare_append(
        self: &Rc<Self>,
        request: &ReplicatePartition,
        ends: &ReplicaOffsets,
    ) -> Result<(), ReplicateResult> {
        let ReplicatePartition { key, epoch, .. } = *request;
        let is_empty = ends.log_start == ends.log_end;
        if is_empty {
            self.shard.replica_log().note_empty_follower(key, epoch);
        }
        match self.compare_last_batch(request, ends) {
            BatchComparison::Consistent => {}
            BatchComparison::Running => return Err(ReplicateResult::Refused),
            BatchComparison::Different => {
                self.start_rebuild(key, epoch, RebuildCause::OtherHistory);
                return Err(ReplicateResult::Refused);
            }
        }
        match Continuity::of(request, || self.shard.replica_log().is_copied_from(key, epoch)) {
            Continuity::Append => Ok(()),
            Continuity::RestartAt(base) => {
                // Box the future of this rare path. Its state would otherwise be copied for every replication
                // message.
                if let Err(error) = Box::pin(self.restart_at_batch(request, base)).await {
                    tracing::warn!(
                        topic = self.context.topic_name(key),
                        partition = %key,
                        %error,
                        "failed to restart a log at its leader's first batch; the leader will retry"
                    );
                    return Err(ReplicateResult::Refused);
                }
                self.shard.replica_log().note_empty_follower(key, epoch);
                Ok(())
            }
            Continuity::Rebuild => {
                if is_empty || self.ensure_leader_intact(request) {
                    self.start_rebuild(key, epoch, RebuildCause::Stale);
                }
                Err(ReplicateResult::Refused)
            }
        }
    }

    /// Restarts a follower's log at `base`, where the batch that holds the leader's log start offset begins. The
    /// follower keeps the producer state that the leader sent.
    async fn restart_at_batch(
        &self,
        request: &ReplicatePartition,
        base: Offset,
    ) -> Result<(), TruncateError> {
        let (ReplicatePartition { key, epoch, from, .. }, truncator) = (request, self.shard.truncator());
        let producers = if self.is_tiered(*key) {
            truncator.encode_producers_at(*key, *from).await?
        } else {
            let (known, mut bytes) = (truncator.last_batches_below(*key, base), Vec::new());
            if known.is_empty() {
                return truncator.reset_log(*key, base, *epoch).await;
            }
            known.encode(&mut bytes);
            bytes
        };
        truncator.restart_with_producers(*key, base, *epoch, &producers).await
    }

    pub(super) fn is_tiered(&self, key: PartitionKey) -> bool {
        self.context.catalog().image().remote().generation(key.topic).is_some()
    }

    /// Starts rebuilding a replica that lacks files, once the replica can no longer be elected leader and the
    /// leader's log is known to be intact.
    pub(in crate::node) fn rebuild_incomplete(self: &Rc<Self>, request: &ReplicatePartition) {
        let ReplicatePartition { key, epoch, .. } = *request;
        let catalog = self.context.catalog();
        let has_left =
            catalog.image().partition(key).is_some_and(|state| !state.is_eligible(self.context.node.id));
        if has_left && self.ensure_leader_intact(request) {
            self.start_rebuild(key, epoch, RebuildCause::Incomplete);
        }
    }

    /// Returns whether the leader has read its whole log and found it intact. If the leader has not confirmed that
    /// yet, asks it to verify its log.
    pub(in crate::node) fn ensure_leader_intact(&self, request: &ReplicatePartition) -> bool {
        let ReplicatePartition { key, epoch, log_start, .. } = *request;
        if self.repairs.borrow_mut().take_verification(key, epoch) {
            return true;
        }
        if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
            tracing::info!(
                suppressed,
                topic = self.context.topic_name(key),
                partition = %key,
                "a lagging replica needs a rebuild; waiting until the leader has verified or repaired its log"
            );
        }
        let catalog = self.context.catalog();
        if let Some(state) = catalog.image().partition(key)
            && let Some(leader) = state.leader.filter(|_| state.leader_epoch == epoch)
        {
            self.request_verification(
                (leader, catalog.image().core_on(leader, state)),
                key,
                epoch,
                log_start,
            );
        }
        false
    }

    /// Asks the replicas from which this corrupt replica could be rebuilt to verify their logs. It asks the others
    /// too, because it also needs to know whether any of them has an intact copy of the corrupt range.
    pub(super) fn find_rebuild_source(&self, key: PartitionKey, corrupt_offset: Offset, peers: &[PeerCore]) {
        let catalog = self.context.catalog();
        let Some(state) = catalog.image().partition(key) else {
            return;
        };
        let epoch = state.leader_epoch;
        for &peer in peers {
            let rebuild = ReplicaRebuild { key, epoch, corrupt: self.context.node.id, source: peer.0 };
            if self.context.node.leads(state) || rebuild_record(&catalog, &rebuild).is_some() {
                self.request_verification(peer, key, epoch, corrupt_offset);
            } else {
                // No log reaches the largest valid offset, so the peer reads one batch instead of its whole log.
                let high_watermark = OFFSET_MAX;
                let request =
                    VerifyLogRequest { key, epoch, corrupt_offset, high_watermark, accepts_lost: false };
                self.send_verification_message(peer, &RpcMessage::VerifyLog(request));
            }
        }
    }

    fn request_verification(
        &self,
        peer: PeerCore,
        key: PartitionKey,
        epoch: LeaderEpoch,
        corrupt_offset: Offset,
    ) {
        let high_watermark = self.shard.replica_log().required_end(key);
        // A replica that is only corrupt keeps replicating, and a rebuild would give it the same lost ranges again.
        let is_stuck = self.awaits_leader(key, epoch) || self.is_truncation_blocked(key, epoch);
        let accepts_lost = is_stuck && self.accepts_lost_ranges(key);
        let request = VerifyLogRequest { key, epoch, corrupt_offset, high_watermark, accepts_lost };
        self.send_verification_message(peer, &RpcMessage::VerifyLog(request));
    }

    /// Sends a log verification request or response to a peer. A lost message only delays the rebuild, because the
    /// request is repeated.
    pub(super) fn send_verification_message(&self, peer: PeerCore, message: &RpcMessage) {
        self.peers.connect_to_peer(peer);
        let _ = self.peers.send_to(peer, message.encode());
    }

    /// Checks the local replica for a peer that needs a rebuild.
    pub(in crate::node) async fn handle_verify_log(
        self: Rc<Self>,
        peer: PeerCore,
        request: VerifyLogRequest,
    ) {
        if !self.repairs.borrow_mut().begin_verification(request.key, peer.0) {
            return;
        }
        self.peers.connect_to_peer(peer);
        let condition = self.log_condition(peer.0, &request).await;
        self.repairs.borrow_mut().end_verification(request.key, peer.0);
        if let Some(condition) = condition {
            self.send_verification_message(
                peer,
                &RpcMessage::LogVerified(VerifyLogResponse { request, condition }),
            );
        }
    }

    /// Checks whether the local log is intact or, failing that, still has the range that the requester lost. Returns
    /// `None` if that cannot be determined now.
    async fn log_condition(&self, requester: NodeId, request: &VerifyLogRequest) -> Option<LogCondition> {
        let VerifyLogRequest { key, epoch, corrupt_offset, high_watermark, accepts_lost } = *request;
        let is_in_sync = self.context.catalog().image().partition(key)?.isr.contains(&self.context.node.id);
        let ends = self.shard.replica_log().replica_offsets(key)?;
        let rebuild = ReplicaRebuild { key, epoch, corrupt: requester, source: self.context.node.id };
        if (is_in_sync || self.allows_handover(&rebuild))
            && ends.durable >= high_watermark
            && self.shard.scrubber().verify_log(key, epoch).await.ok()?
        {
            return Some(LogCondition::Intact);
        }
        if accepts_lost {
            self.record_blocked_follower(key, requester);
        }
        if accepts_lost
            && ends.durable >= high_watermark
            && let Some(condition) = self.verify_around_lost_ranges(requester, request).await
        {
            return Some(condition);
        }
        let from = corrupt_offset.max(ends.log_start);
        if from >= ends.durable {
            return Some(LogCondition::LacksRange);
        }
        match self.shard.replica_log().read_for_replica(key, from, 0).await {
            Ok(fetched) => {
                let bytes = fetched.slices.iter().flat_map(|slice| slice.iter().copied());
                let header: Vec<u8> = bytes.take(HEADER_BYTES).collect();
                let base = BatchHeader::peek(&header).map_or(fetched.next, BatchHeader::base_offset);
                Some(LogCondition::HasBatch { base, is_beyond_repair: self.is_beyond_repair(key) })
            }
            // The read may succeed later, so uploads and loading coordinators must not give up the range.
            Err(FetchError::Quarantined(range)) if !range.cause.is_lasting() => None,
            Err(FetchError::Quarantined(_)) => Some(LogCondition::LacksRange),
            // A replica that lacks files quarantines nothing.
            Err(error) if error.is_data_lost() && self.shard.replica_log().is_incomplete(key) => {
                Some(LogCondition::LacksRange)
            }
            Err(_) => None,
        }
    }

    /// Handles the result of a peer's log verification. If the peer's log is intact, a corrupt local replica is
    /// rebuilt now, and a stale replica is rebuilt when the leader next tries to replicate to it.
    pub(in crate::node) fn handle_log_verified(
        self: &Rc<Self>,
        source: NodeId,
        response: &VerifyLogResponse,
    ) {
        let VerifyLogRequest { key, epoch, corrupt_offset, .. } = response.request;
        self.record_leader_check(source, response);
        if let LogCondition::IntactOutside(lost) = &response.condition {
            self.context.runtime.spawn(self.clone().prepare_lossy_rebuild(
                source,
                response.request,
                lost.clone(),
            ));
            return;
        }
        let mut repairs = self.repairs.borrow_mut();
        repairs.record_response(source, response);
        // A repair response cannot show this mismatch, because only its first batch identifies the range.
        if let LogCondition::HasBatch { base, .. } = response.condition
            && let Some(range) =
                self.shard.scrubber().corrupt_ranges(key).iter().find(|range| range.first == corrupt_offset)
            && !(range.first..range.end).contains(&base)
        {
            repairs.record_mismatch(key, corrupt_offset, source);
        }
        if response.condition != LogCondition::Intact {
            return;
        }
        if self.context.catalog().image().partition(key).is_some_and(|state| state.leader == Some(source)) {
            repairs.record_leader_intact(key, epoch);
        }
        if repairs.has_stalled(key) {
            drop(repairs);
            let rebuild = ReplicaRebuild { key, epoch, corrupt: self.context.node.id, source };
            if self.allows_handover(&rebuild) {
                self.start_handover(rebuild);
            } else {
                self.start_rebuild(key, rebuild.next_epoch(), RebuildCause::Corrupt(rebuild));
            }
        }
    }

    /// Starts discarding the replica so that it is replicated again from the leader of `epoch` (steps 2 and 3 in the
    /// module documentation). This runs in its own task, so that other partitions keep replicating.
    pub(super) fn start_rebuild(self: &Rc<Self>, key: PartitionKey, epoch: LeaderEpoch, cause: RebuildCause) {
        self.start_rebuild_keeping(key, epoch, cause, None);
    }

    /// Like [`Self::start_rebuild`], but also sets aside the records from `keep_from` on.
    pub(super) fn start_rebuild_keeping(
        self: &Rc<Self>,
        key: PartitionKey,
        epoch: LeaderEpoch,
        cause: RebuildCause,
        keep_from: Option<Offset>,
    ) {
        if !self.repairs.borrow_mut().begin_discard(key, epoch) {
            return;
        }
        let repair = self.clone();
        self.context.runtime.spawn(async move {
            if let Err(error) = repair.discard_replica(key, epoch, cause, keep_from).await {
                tracing::warn!(
                    topic = repair.context.topic_name(key),
                    partition = %key,
                    error,
                    "failed to start rebuilding a replica; retrying"
                );
            }
            repair.repairs.borrow_mut().end_discard(key);
        });
    }

    /// Returns the records of an out-of-sync replica that even an intact leader may lack. They must be set aside
    /// before the replica is discarded.
    fn records_at_risk(&self, key: PartitionKey) -> Option<SetAsideManifest> {
        let catalog = self.context.catalog();
        let state =
            catalog.image().partition(key).filter(|state| !state.isr.contains(&self.context.node.id))?;
        let log = self.shard.set_aside().describe(key, SetAsideReason::Truncated)?;
        // An unclean election resets the high watermark, so the whole log is then at risk.
        // The same holds for a replica with missing files, whose log the leader has never compared with its own.
        let replica = self.shard.replica_log();
        let compared_end = if replica.is_incomplete(key) { log.first } else { replica.committed_end(key) };
        let first = compared_end.max(state.log_start);
        (first < log.end && self.context.node.may_hold_last_copy(catalog.image(), key, log.last_epoch))
            .then_some(SetAsideManifest { first, ..log })
    }

    /// Waits until few other rebuilds use the disk. Returns `None` if the rebuild must be abandoned, because the broker
    /// is stopping or the replica has joined the ISR during the wait.
    async fn acquire_discard_permit(&self, key: PartitionKey) -> Option<Permit> {
        let node = self.context.node.id;
        let is_in_sync =
            || self.context.catalog().image().partition(key).is_some_and(|state| state.isr.contains(&node));

        let was_in_sync = is_in_sync();
        let permit = self.discard_permits.acquire(1).await;
        let has_joined = !was_in_sync && is_in_sync();
        (!has_joined && !self.context.is_stopping()).then_some(permit)
    }

    async fn discard_replica(
        self: &Rc<Self>,
        key: PartitionKey,
        epoch: LeaderEpoch,
        cause: RebuildCause,
        keep_from: Option<Offset>,
    ) -> Result<(), String> {
        let Some(mut permit) = self.acquire_discard_permit(key).await else { return Ok(()) };

        let mut unsaved = match cause {
            // The leader has already compared a stale replica's log with its own.
            RebuildCause::Stale => None,
            RebuildCause::OtherHistory => self.shard.set_aside().describe(key, SetAsideReason::Orphaned),
            _ => self.records_at_risk(key),
        };
        if let Some(first) = keep_from {
            let first = self.records_at_risk(key).map_or(first, |at_risk| at_risk.first.min(first));
            let log = self.shard.set_aside().describe(key, SetAsideReason::Orphaned);
            unsaved = log.map(|log| SetAsideManifest { first, ..log });
        }
        // An interrupted move of orphaned records has left the replica incomplete, and must be finished.
        if matches!(cause, RebuildCause::Incomplete)
            && let Some(log) = self.shard.set_aside().describe(key, SetAsideReason::Orphaned)
            && self.shard.set_aside().is_moving(&log).await.map_err(|error| error.to_string())?
        {
            unsaved = Some(log);
        }

        if let Some(records) = &unsaved {
            match self.shard.set_aside().copy_records(records).await {
                Ok(true) => unsaved = None,
                // A bad block can fail every copy. Moving the segments keeps their records without reading them.
                Ok(false)
                | Err(SetAsideError::Read(FetchError::Disk(DiskError { fault: DiskFault::Io, .. }))) => {}
                Err(error) => return Err(error.to_string()),
            }
        }

        let reason = match cause {
            RebuildCause::Stale => "it may have missed tombstones or transaction markers",
            RebuildCause::OtherHistory => {
                self.comparisons.borrow_mut().remove(&key);
                "it has records of another metadata history"
            }
            RebuildCause::Incomplete => "some of its files are missing",
            RebuildCause::Corrupt(rebuild) => {
                // The metadata quorum may be unavailable, which must not delay other rebuilds.
                drop(permit);
                let has_left = self.metadata.change_metadata_confirmed(
                    ChangeCause::Corrupt(rebuild.corrupt),
                    move |catalog| {
                        let record = rebuild_record(catalog, &rebuild);
                        let leaves = record.is_some();
                        (record.into_iter().collect(), leaves)
                    },
                );
                if !has_left.await.map_err(|error| error.to_string())? {
                    return Ok(());
                }

                let Some(reacquired) = self.acquire_discard_permit(key).await else { return Ok(()) };
                permit = reacquired;
                "it is corrupt and could not be repaired in place"
            }
        };

        // Unlike a copy, this destroys the log, so the replica must no longer be eligible.
        if let Some(records) = &unsaved {
            self.shard.set_aside().move_segments(records, epoch).await.map_err(|error| error.to_string())?;
        }
        // The leader sends its producer state only to a follower whose log does not reach its own.
        self.shard
            .truncator()
            .discard_log(key, Offset::ZERO, epoch, permit)
            .await
            .map_err(|error| error.to_string())?;

        tracing::warn!(
            topic = self.context.topic_name(key),
            partition = %key,
            "rebuilding a replica from the leader: {reason}"
        );
        Ok(())
    }
}

fn rebuild_record(catalog: &Catalog, rebuild: &ReplicaRebuild) -> Option<MetadataRecord> {
    let min_insync_replicas = catalog.topic_by_id(rebuild.key.topic)?.settings.min_insync_replicas;
    rebuild.record(catalog.image(), min_insync_replicas.into())
}
