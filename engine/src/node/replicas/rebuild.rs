//! Rebuilds a corrupt replica that cannot be repaired in place, for example because its peers have compacted the range.
//!
//! 1. An in-sync peer reads its whole log from disk and reports that it is intact.
//! 2. One metadata change makes that peer the leader and removes the corrupt replica from the ISR.
//! 3. The corrupt replica discards its log and catches up like a new replica.
//!
//! Without step 1, two replicas that are corrupt in different places could destroy the only copy of a record. The whole log is
//! replaced because a mix of two compacted logs can hold a record without the tombstone or abort marker that cancels it. After a
//! crash between the steps, the replica still has its log and starts again at step 1.

use std::rc::Rc;

use super::state::Place;
use crate::base::{NodeId, Offset, PartitionKey};
use crate::controller::ReplicaRebuild;
use crate::io::Runtime;
use crate::metadata::MetadataRecord;
use crate::node::catalog::Catalog;
use crate::node::cluster::changed::Cause;
use crate::node::cluster::word::Word;
use crate::node::core::Core;
use crate::peer::Protocols;
use crate::replica::{LogCondition, VerifyLogRequest, VerifyLogResponse};
use crate::shard::FetchError;

impl<R: Runtime> Core<R> {
    /// Asks the peers that could be the source of a rebuild to check their logs. A leader asks all of them, because it also needs
    /// to know whether any replica has the range.
    pub(super) fn request_verification(&self, key: PartitionKey, corrupt_offset: Offset, peers: &[Place]) {
        let catalog = self.catalog();
        let Some(state) = catalog.image().partition(key) else {
            return;
        };
        let epoch = state.leader_epoch;
        let request =
            VerifyLogRequest { key, epoch, corrupt_offset, high_watermark: self.shard.committed_end(key) };
        for &peer in peers {
            let rebuild = ReplicaRebuild { key, epoch, corrupt: self.node.id, source: peer.0 };
            if self.node.leads(state) || rebuild_record(&catalog, &rebuild).is_some() {
                self.send_verification_message(peer, &Word::VerifyLog(request));
            }
        }
    }

    /// A lost message only delays the rebuild: the request is repeated while the replica is corrupt.
    pub(super) fn send_verification_message(&self, peer: Place, message: &Word) {
        self.connect(peer);
        if self.peers.protocol_to(peer) >= Protocols::REPLICA_RECOVERY {
            let _ = self.peers.send_to(peer, message.encode());
        }
    }

    /// Checks the local replica for a peer whose own is corrupt.
    pub(in crate::node) async fn handle_verify_log(self: Rc<Self>, peer: Place, request: VerifyLogRequest) {
        if !self.replicas.repairs.borrow_mut().begin_verification(request.key, peer.0) {
            return;
        }
        self.connect(peer);
        let condition = self.log_condition(&request).await;
        self.replicas.repairs.borrow_mut().end_verification(request.key, peer.0);
        if let Some(condition) = condition {
            self.send_verification_message(
                peer,
                &Word::LogVerified(VerifyLogResponse { request, condition }),
            );
        }
    }

    /// `None` if the condition cannot be determined now.
    async fn log_condition(&self, request: &VerifyLogRequest) -> Option<LogCondition> {
        let VerifyLogRequest { key, epoch, corrupt_offset, high_watermark } = *request;
        let is_in_sync = self.catalog().image().partition(key)?.isr.contains(&self.node.id);
        let ends = self.shard.replica_ends(key)?;
        if is_in_sync && ends.durable >= high_watermark && self.shard.verify_log(key, epoch).await.ok()? {
            return Some(LogCondition::Intact);
        }
        let from = corrupt_offset.max(ends.log_start);
        if from >= ends.durable {
            return Some(LogCondition::LacksRange);
        }
        match self.shard.read_copy(key, from, 0).await {
            Ok(_) => Some(LogCondition::HasRange),
            Err(FetchError::Fenced(_)) => Some(LogCondition::LacksRange),
            Err(_) => None,
        }
    }

    /// Starts the rebuild if the peer is intact.
    pub(in crate::node) async fn handle_log_verified(
        self: Rc<Self>,
        source: NodeId,
        response: VerifyLogResponse,
    ) {
        let VerifyLogRequest { key, epoch, .. } = response.request;
        if response.condition == LogCondition::Intact {
            self.note_intact(key, epoch, source);
        }
        {
            let mut repairs = self.replicas.repairs.borrow_mut();
            repairs.record_response(source, &response);
            if response.condition != LogCondition::Intact || !repairs.begin_discard(key, epoch) {
                return;
            }
        }
        let rebuilt =
            self.leave_isr_and_discard(ReplicaRebuild { key, epoch, corrupt: self.node.id, source }).await;
        self.replicas.repairs.borrow_mut().end_discard(key);
        if let Err(error) = rebuilt {
            tracing::warn!(partition = %key, error, "failed to start rebuilding a corrupt replica; retrying");
        }
    }

    async fn leave_isr_and_discard(self: &Rc<Self>, rebuild: ReplicaRebuild) -> Result<(), String> {
        let has_left = self.change_surely(Cause::Corrupt(rebuild.corrupt), move |catalog| {
            let record = rebuild_record(catalog, &rebuild);
            let leaves = record.is_some();
            (record.into_iter().collect(), leaves)
        });
        if !has_left.await.map_err(|error| error.to_string())? {
            return Ok(());
        }
        self.shard.discard_log(rebuild.key, rebuild.next_epoch()).await.map_err(|error| error.to_string())?;
        tracing::warn!(
            partition = %rebuild.key,
            leader = rebuild.source.0,
            "discarded a corrupt replica that could not be repaired in place; rebuilding it from the intact leader"
        );
        Ok(())
    }
}

fn rebuild_record(catalog: &Catalog, rebuild: &ReplicaRebuild) -> Option<MetadataRecord> {
    let min_insync_replicas = catalog.topic_by_id(rebuild.key.topic)?.settings.min_insync_replicas;
    rebuild.record(catalog.image(), min_insync_replicas.into())
}
