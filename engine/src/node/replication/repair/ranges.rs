//! Repairs corrupt ranges in place, by fetching the same batches from another replica. If that makes no progress, the
//! `rebuild` module replaces the whole replica.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::record::BatchHeader;
use base::{NodeId, Offset, PartitionKey};
use bytes::Bytes;
use cluster::replica::{RepairRequest, RepairResponse};
use futures_util::FutureExt;
use storage::log::CorruptRange;
use storage::shard::{FetchError, RepairError};

use super::state::ReplicaRepair;
use crate::node::context::peers::queues::PeerCore;
use crate::node::context::peers::rpc_message::RpcMessage;

/// How often a core asks other replicas for intact copies of its corrupt ranges.
const REPAIR_INTERVAL: Duration = Duration::from_secs(2);

/// The maximum number of ranges requested in one round.
const RANGES_PER_ROUND: usize = 16;

/// The size limit of a repair response. A single larger batch is still sent.
const RESPONSE_BYTES_MAX: usize = 256 * 1024;

impl<R: Runtime> ReplicaRepair<R> {
    /// Repairs this core's corrupt replicas from their peers. Runs until its task is cancelled.
    pub(in crate::node) async fn run_replica_repair(self: Rc<Self>) {
        for round in 0_usize.. {
            self.context.runtime.sleep(REPAIR_INTERVAL).await;
            let mut corrupt = self.shard.scrubber().ranges_to_repair();
            self.blocked_truncations
                .borrow_mut()
                .retain(|key, epoch| self.shard.table().leader_epoch(*key) == Some(*epoch));
            self.seen_lost_ranges
                .borrow_mut()
                .retain(|(key, epoch, _)| self.shard.table().leader_epoch(*key) == Some(*epoch));
            self.expire_leader_checks();
            for key in self.blocked_truncations.borrow().keys() {
                corrupt.entry(*key).or_default();
            }
            self.repairs.borrow_mut().retain(|key| corrupt.contains_key(key));
            self.repairs.borrow_mut().expire_rebuilds(|key| self.shard.table().leader_epoch(key));
            // Rotate, so that partitions that cannot be repaired do not starve the others.
            let rotated = corrupt.iter().cycle().skip(round * RANGES_PER_ROUND % corrupt.len().max(1));
            for (key, ranges) in rotated.take(RANGES_PER_ROUND.min(corrupt.len())) {
                self.attempt_repair(*key, ranges);
            }
        }
    }

    /// Asks one other replica for an intact copy of one corrupt range. Successive attempts go through every
    /// combination of replica and range. Without a range, the attempt only counts towards a rebuild.
    fn attempt_repair(&self, key: PartitionKey, ranges: &[CorruptRange]) {
        let catalog = self.context.catalog();
        let image = catalog.image();
        let Some(state) = image.partition(key) else { return };
        let live = state.replicas.iter().filter(|&&node| node != self.context.node.id && image.is_live(node));
        let mut peers: Vec<PeerCore> = live.map(|&node| (node, image.core_on(node, state))).collect();
        peers.iter().for_each(|&peer| self.peers.connect_to_peer(peer));
        // Skip disconnected peers. A request that cannot be sent must not count as a failed repair attempt, because
        // failed attempts lead to a full rebuild.
        peers.retain(|&peer| self.peers.connection(peer) != 0);
        if peers.is_empty() {
            return;
        }
        let attempt = self.repairs.borrow_mut().count_attempt(key);
        let range = ranges.get(attempt / peers.len() % ranges.len().max(1));
        if let Some(range) = range {
            self.request_range(peers[attempt % peers.len()], key, range);
        }
        if self.repairs.borrow().has_stalled(key) {
            self.find_rebuild_source(
                key,
                range.map_or(Offset::ZERO, |range| self.offset_to_check(key, range)),
                &peers,
            );
        }
    }

    /// Returns the offset of a corrupt range that the peers are asked about. See [`Self::is_lost_on_peers`].
    fn offset_to_check(&self, key: PartitionKey, range: &CorruptRange) -> Offset {
        let checks_end = self.is_tiered(key)
            && !self.peer_may_have(key, range.first)
            && !self.is_lost_on_peers(key, range);
        if checks_end { range.end.plus(-1) } else { range.first }
    }

    fn request_range(&self, peer: PeerCore, key: PartitionKey, range: &CorruptRange) {
        let _ = self.peers.send_to(
            peer,
            RpcMessage::Repair(RepairRequest { key, first: range.first, end: range.end }).encode(),
        );
    }

    /// Returns whether another replica may still repair a corrupt range, in which case readers should wait for the
    /// repair. A replica that is down is assumed to have a copy.
    pub(in crate::node) fn expects_repair(&self, key: PartitionKey, range: &CorruptRange) -> bool {
        let catalog = self.context.catalog();
        if catalog.image().partition(key).is_some_and(|state| self.context.node.leads(state)) {
            return self.any_peer(key, |peer| self.repairs.borrow().may_repair(key, range.first, peer));
        }
        // After a retriable error, a follower's consumers turn to the leader, whose copy need not fit here.
        self.peer_may_have(key, range.first)
    }

    /// Returns whether a range that a timestamp lookup has skipped may become readable. Lookups never retry an
    /// unreadable range, so this reads it, which lifts its quarantine once the disk has recovered.
    pub(in crate::node) async fn may_become_readable(&self, key: PartitionKey, range: &CorruptRange) -> bool {
        if range.cause.is_lasting() {
            return self.peer_may_have(key, range.first);
        }
        let first = self.shard.bounds(key).map_or(range.first, |bounds| bounds.log_start.max(range.first));
        let _ = Box::pin(self.shard.replica_log().read_for_replica(key, first, 0)).await;
        true
    }

    /// Returns whether all other replicas of a tiered partition lack both ends of a corrupt range. A replica that lacks
    /// only the first batch cannot repair the range, but has the only copy of the others.
    pub(in crate::node) fn is_lost_on_peers(&self, key: PartitionKey, range: &CorruptRange) -> bool {
        !self.peer_may_have(key, range.first) && !self.peer_may_have(key, range.end.plus(-1))
    }

    fn peer_may_have(&self, key: PartitionKey, offset: Offset) -> bool {
        self.any_peer(key, |node| !self.repairs.borrow().is_missing_on(key, offset, node))
    }

    /// Whether another replica satisfies `test`. A read-only broker has no peers.
    pub(super) fn any_peer(&self, key: PartitionKey, test: impl Fn(NodeId) -> bool) -> bool {
        let catalog = self.context.catalog();
        let is_match = |&node: &NodeId| node != self.context.node.id && test(node);
        !self.context.node.read_only
            && catalog.image().partition(key).is_some_and(|state| state.replicas.iter().any(is_match))
    }

    /// Responds to a peer's repair request with the first batches of the requested range. The response is empty if
    /// this replica lacks them too.
    pub(in crate::node) async fn handle_repair_request(
        self: Rc<Self>,
        peer: PeerCore,
        request: RepairRequest,
    ) {
        // Serve one large request at a time to limit memory use. Batches may be large, and many repair requests may
        // arrive at once.
        let _permit = self.large_requests.lock().await;
        let mut records = Vec::new();
        match self.shard.replica_log().read_for_replica(request.key, request.first, RESPONSE_BYTES_MAX).await
        {
            Ok(fetched) => {
                records.reserve_exact(fetched.bytes);
                fetched.slices.iter().for_each(|slice| records.extend_from_slice(slice));
            }
            Err(FetchError::Quarantined(_)) => {}
            Err(_) => return,
        }
        let mut length = 0;
        while let Some(header) = BatchHeader::peek(&records[length..])
            && header.base_offset() < request.end
            && let Some(bytes) = header.total_bytes()
        {
            length = records.len().min(length + bytes);
        }
        records.truncate(length);

        self.peers.connect_to_peer(peer);
        let response = RepairResponse { key: request.key, records: Bytes::from(records) };
        let _ = self.peers.send_to(peer, RpcMessage::RepairResponse(response).encode());
    }

    /// Overwrites a corrupt range with the batches that a peer sent, and requests the next range.
    pub(in crate::node) async fn handle_repair_response(
        self: Rc<Self>,
        peer: PeerCore,
        response: RepairResponse,
    ) {
        let key = response.key;
        if response.records.is_empty() {
            return self.record_missing_sample(peer.0, key);
        }
        self.record_sample(peer, &response);
        if !self.shard.scrubber().ranges_to_repair().contains_key(&key) {
            return;
        }
        let repaired = self.shard.scrubber().repair(key, &response.records).await;
        match repaired {
            // Batches that are only held in memory must not postpone a rebuild.
            Ok(Some(rest))
                if self
                    .shard
                    .scrubber()
                    .ranges_to_repair()
                    .get(&key)
                    .is_some_and(|all| !all.contains(&rest)) => {}
            Ok(_) => self.repairs.borrow_mut().record_progress(key),
            Err(RepairError::Busy) => self.repairs.borrow_mut().record_postponed(key),
            Err(RepairError::Mismatch(_) | RepairError::Partial) => {
                let first = BatchHeader::peek(&response.records).map(|header| header.base_offset());
                let ranges = self.shard.scrubber().ranges_to_repair().remove(&key).unwrap_or_default();
                if let Some(range) = ranges
                    .iter()
                    .find(|range| first.is_some_and(|first| (range.first..range.end).contains(&first)))
                {
                    self.repairs.borrow_mut().record_mismatch(key, range.first, peer.0);
                }
            }
            Err(_) => {}
        }
        match repaired {
            Ok(None) => {
                tracing::info!(
                    topic = self.context.topic_name(key),
                    partition = %key,
                    broker = peer.0.0,
                    "repaired corrupt records from another replica"
                );
                if let Some(next) = self.shard.scrubber().corrupt_ranges(key).first() {
                    self.request_range(peer, key, next);
                }
            }
            Ok(Some(rest)) => self.request_range(peer, key, &rest),
            // Blocks that have not been flushed cannot be repaired. Flush them now, because an idle core may not take
            // a checkpoint for hours.
            Err(RepairError::Busy) => {
                if let Err(error) = self.shard.files().flush_written().boxed_local().await {
                    tracing::warn!(
                        topic = self.context.topic_name(key),
                        partition = %key,
                        %error,
                        "failed to flush segments before a repair"
                    );
                }
            }
            Err(error) => {
                if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
                    tracing::warn!(
                        suppressed,
                        topic = self.context.topic_name(key),
                        partition = %key,
                        broker = peer.0.0,
                        "failed to repair corrupt records from another replica: {error}"
                    );
                }
            }
        }
    }
}
