//! The leader side of replication. There is one stream to each core of another broker, and it serves all partitions
//! that this remote core follows, round-robin.

use std::rc::Rc;
use std::time::Duration;

use base::io::{Disk, Runtime, Slice};
use base::{LeaderEpoch, PartitionKey, Tombstones};
use cluster::peer::{OutboundMessage, PART_BYTES_MAX, PeerSendError, ProtocolVersions};
use cluster::replica::{
    ENTRY_HEADER_BYTES_MAX, LeaderState, ReplicateMode, ReplicatePartition, ReplicatePlan,
    ReplicateRequestBuilder, ReplicateResponse, ReplicateResult,
};
use smallvec::SmallVec;
use storage::shard::FetchError;

use super::state::{IN_FLIGHT_BYTES_MAX, PartitionQueue, ReplicaManager, ReplicationStream};
use crate::node::peers::queues::PeerCore;
use crate::node::peers::rpc_message::RpcMessage;

/// How often a waiting stream checks whether its connection was replaced.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The poll interval while no request is in flight. New work wakes the stream immediately.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The delay before retrying after the connection did not accept a request.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// In-flight requests count as lost when no response has arrived for this long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A buffer of the log's pool.
type Chunk<R> = <<R as Runtime>::Disk as Disk>::Chunk;

/// A partition entry whose batches are still slices of pool buffers.
type PooledEntry<R> = ReplicatePartition<SmallVec<[Slice<Chunk<R>>; 4]>>;

impl<R: Runtime> ReplicaManager<R> {
    /// Returns the stream to a peer core, and starts it on first use.
    pub(super) fn replication_stream(self: &Rc<Self>, peer: PeerCore) -> Rc<ReplicationStream> {
        if let Some(stream) = self.streams.borrow().get(&peer) {
            return stream.clone();
        }
        let stream = Rc::new(ReplicationStream::default());
        // Start at a random request ID, because a follower may still respond to this broker's previous incarnation.
        stream.last_request_id.set(self.context.runtime.random_id().as_u64_pair().1 >> 1);
        self.streams.borrow_mut().insert(peer, stream.clone());
        self.peers.connect_to_peer(peer);
        self.context.runtime.spawn(self.clone().run_replication_stream(peer, stream.clone()));
        stream
    }

    async fn run_replication_stream(self: Rc<Self>, peer: PeerCore, stream: Rc<ReplicationStream>) {
        let mut has_served_in_sync = false;
        while !self.peers.is_shut_down() {
            let changed = stream.changed.wait();
            let (now, connection) = (self.context.monotonic(), self.peers.connection(peer));
            let connections = (connection, self.peers.incoming_connection(peer));
            if stream.in_flight.borrow().is_empty() {
                stream.last_progress.set(now);
            }
            let is_timed_out = now.since(stream.last_progress.get()) > RESPONSE_TIMEOUT;
            if stream.connections.get() != connections || is_timed_out {
                stream.connections.set(connections);
                stream.last_progress.set(now);
                stream.clear_in_flight();
                self.reprobe_followers(peer, &stream);
            }
            if connection == 0 {
                // Request the connection again, because none was opened if the broker was missing from the metadata
                // when the stream started.
                self.peers.connect_to_peer(peer);
            }
            if connection == 0 || stream.in_flight_bytes.get() >= IN_FLIGHT_BYTES_MAX {
                self.context.wait_at_most(POLL_INTERVAL, changed).await;
                continue;
            }
            if stream.in_sync.is_empty() && !stream.may_catch_up() {
                let is_idle = stream.in_flight.borrow().is_empty();
                has_served_in_sync = true;
                self.context
                    .wait_at_most(if is_idle { IDLE_POLL_INTERVAL } else { POLL_INTERVAL }, changed)
                    .await;
                continue;
            }
            let request_id = stream.last_request_id.get() + 1;
            // Drain the in-sync queue before each catch-up request. The queues never share a request: the follower
            // responds to a request as a whole, so catch-up traffic would delay acknowledgements.
            let catches_up = stream.may_catch_up() && (has_served_in_sync || stream.in_sync.is_empty());
            let queue = if catches_up { &stream.catching_up } else { &stream.in_sync };
            let request = self.build_replicate_request(peer, &stream, queue, request_id).await;
            has_served_in_sync = !catches_up && stream.in_sync.is_empty();
            if request.is_empty() {
                continue;
            }
            stream.last_request_id.set(request_id);
            self.add_replicated_bytes(request.batch_bytes());
            let (bytes, message) = (request.bytes(), request.finish());
            if self.send_replicate_request(peer, connection, message).await {
                stream.in_flight.borrow_mut().insert(request_id, bytes);
                stream.in_flight_bytes.set(stream.in_flight_bytes.get() + bytes);
            } else {
                // The request was not sent, but its batches are already recorded as sent. Simulate a reconnect, so
                // that the leader asks those followers for their log end offsets again.
                stream.connections.set((0, 0));
                self.context.runtime.sleep(RETRY_INTERVAL).await;
            }
            // Reads from memory never suspend, so yield to let the connection's task write the request.
            self.context.end_work(self.context.begin_work()).await;
        }
    }

    /// Sends a request, waiting while the connection's queue is full. Returns false if the connection has closed.
    async fn send_replicate_request(
        &self,
        peer: PeerCore,
        connection: u64,
        message: OutboundMessage,
    ) -> bool {
        loop {
            match self.peers.send_to(peer, message.clone()) {
                Ok(()) => return true,
                Err(PeerSendError::QueueFull) if self.peers.connection(peer) == connection => {
                    self.context.runtime.sleep(RETRY_INTERVAL).await;
                }
                Err(_) => return false,
            }
        }
    }

    /// Asks every follower on a remote core for its log end offset again, after the in-flight requests were lost.
    fn reprobe_followers(&self, peer: PeerCore, stream: &ReplicationStream) {
        let now = self.context.monotonic();
        for (key, leader) in self.leaders.borrow_mut().iter_mut() {
            self.wake(*key, leader, || now);
            leader.reprobe(peer);
            if leader.ready_followers().any(|ready| ready == peer) {
                stream.enqueue(*key, leader.waits_for(peer.0));
            }
        }
    }

    /// Builds the next request from the partitions in `queue`.
    ///
    /// Stops before the request is likely to exceed [`PART_BYTES_MAX`], so that the receiver need not reassemble it.
    /// All its partitions use the same journal lane. The follower responds to a request as a whole, so relaxed
    /// partitions would otherwise wait for a flush.
    async fn build_replicate_request(
        &self,
        peer: PeerCore,
        stream: &ReplicationStream,
        queue: &PartitionQueue,
        request_id: u64,
    ) -> ReplicateRequestBuilder<Chunk<R>> {
        let lent = (&self.lent, &stream.lent);
        let mut request = ReplicateRequestBuilder::new(
            RpcMessage::begin_replicate(),
            request_id,
            lent,
            self.shard.pool_size(),
        );
        let sends_closed = std::ptr::eq(queue, &stream.catching_up)
            && self.peers.protocol_to(peer) >= ProtocolVersions::CLOSED_SEGMENTS;
        let (mut largest, mut skipped, mut request_lane) = (0, 0, None);
        let mut shares_lane = |key| {
            let lane = self.shard.table().lane(key);
            *request_lane.get_or_insert(lane) == lane
        };
        while let Some(capacity) = PART_BYTES_MAX.checked_sub(request.bytes() + ENTRY_HEADER_BYTES_MAX)
            && capacity >= largest
            && let Some(key) = queue.pop(&mut skipped, &mut shares_lane)
        {
            let planned = |leader: &LeaderState| {
                Some((leader.epoch(), leader.next_request_to(peer)?, leader.is_in_sync(peer.0)))
            };
            let planned = self.leaders.borrow().get(&key).and_then(planned);
            let Some((epoch, plan, is_in_sync)) = planned else { continue };
            let closed = (sends_closed && plan.has_batches)
                .then(|| self.shard.copier().copyable_segment_end(key, plan.from))
                .flatten();
            // Skip the partition if it is throttled or cannot start a segment transfer. The next ISR maintenance tick
            // queues it again.
            if plan.has_batches && !is_in_sync && self.is_throttled(peer.0, key)
                || !stream.try_admit(key, closed.is_some(), self.context.monotonic())
            {
                continue;
            }
            let plan = ReplicatePlan { mode: closed.map_or(plan.mode, ReplicateMode::ClosedSegment), ..plan };
            let Some(entry) = self.build_replicate_entry(peer, (key, epoch), plan, capacity).await else {
                continue;
            };
            let bytes = request.push(&entry);
            largest = largest.max(bytes);
            if !is_in_sync {
                self.charge_throttles(peer.0, key, bytes);
            }
            if let Some(leader) =
                self.leaders.borrow().get(&key).filter(|leader| leader.next_request(peer.0).is_some())
            {
                stream.enqueue(key, leader.waits_for(peer.0));
            }
        }
        request
    }

    /// Builds one partition entry. If the plan calls for batches, reads up to `capacity` bytes but at least one batch.
    async fn build_replicate_entry(
        &self,
        peer: PeerCore,
        (key, epoch): (PartitionKey, LeaderEpoch),
        plan: ReplicatePlan,
        capacity: usize,
    ) -> Option<PooledEntry<R>> {
        let (plan, mut producers) = match self.start_of_follower(key, &plan) {
            Some(start) => (start, Some(Box::pin(self.producers_for_follower(peer, key, start.from)).await?)),
            None => (plan, self.last_batches_for_follower(peer, key, &plan)),
        };
        let (mut next, mut records) = (plan.from, SmallVec::new());
        let mut mode = plan.mode;
        if plan.has_batches {
            let closed = match mode {
                ReplicateMode::ClosedSegment(end) => Some(
                    Box::pin(self.shard.replica_log().read_range_for_replica(key, plan.from..end, capacity))
                        .await,
                ),
                _ => None,
            };
            // If the rest of a closed segment is empty, fall back to a normal read. Compaction may have removed all
            // records at the end of the segment.
            let read = match closed.filter(|read| !read.as_ref().is_ok_and(|fetched| fetched.bytes == 0)) {
                Some(read) => read,
                None => {
                    mode = ReplicateMode::Append;
                    self.shard.replica_log().read_including_in_flight(key, plan.from, capacity).await
                }
            };
            match read {
                // There is nothing to send. The partition is queued again when its log grows.
                Ok(fetched) if fetched.bytes == 0 => return None,
                Ok(fetched) => (next, records) = (fetched.next, fetched.slices),
                // Retention has deleted the follower's next offset. Probe the follower again, which moves it to the
                // new log start offset.
                Err(FetchError::OutOfRange(_)) => {
                    if let Some(leader) = self.leaders.borrow_mut().get_mut(&key) {
                        self.wake(key, leader, || self.context.monotonic());
                        leader.reprobe(peer);
                    }
                    return None;
                }
                Err(error) => {
                    let (end, lost) =
                        Box::pin(self.lost_range_for_follower(peer.0, key, plan.from, error)).await?;
                    (next, mode, producers) = (end, ReplicateMode::Append, Some(lost));
                }
            }
        }
        let ends = self.shard.replica_log().replica_offsets(key)?;
        let mut leaders = self.leaders.borrow_mut();
        let leader = leaders.get_mut(&key).filter(|leader| leader.epoch() == epoch)?;
        leader.record_sent(peer.0, &plan, next);
        let mut tombstones = self.shard.replica_log().tombstones_from(key, plan.from);
        if tombstones != Tombstones::Complete
            && self.peers.protocol_to(peer) < ProtocolVersions::REPLICA_RECOVERY
        {
            tombstones = Tombstones::Complete;
        }
        Some(ReplicatePartition {
            key,
            epoch,
            attempt: plan.attempt,
            mode,
            from: plan.from,
            previous_epoch: self.shard.replica_log().epoch_before(key, plan.from),
            high_watermark: ends.high_watermark,
            log_start: ends.log_start,
            tombstones,
            producers,
            records,
        })
    }

    /// Applies a follower's response to the leader state of each partition in it.
    pub(in crate::node) fn handle_replicate_response(
        self: &Rc<Self>,
        peer: PeerCore,
        response: ReplicateResponse,
    ) {
        let stream = self.streams.borrow().get(&peer).cloned();
        let Some(stream) = stream else { return };
        let Some(bytes) = stream.in_flight.borrow_mut().remove(&response.request_id) else { return };
        stream.in_flight_bytes.set(stream.in_flight_bytes.get() - bytes);
        let now = self.context.monotonic();
        stream.last_progress.set(now);
        for entry in response.partitions {
            let Some(ends) = self.shard.replica_log().replica_offsets(entry.key) else { continue };
            if let Some(leader) = self.leaders.borrow_mut().get_mut(&entry.key) {
                self.wake(entry.key, leader, || now);
                let common = |last, end| self.shard.replica_log().common_end(entry.key, last, end);
                leader.handle_response(peer.0, (entry.attempt, entry.result), common, ends.log_start, now);
                // After any result other than a successful append, the follower may have fewer records than before,
                // so update the replicated end offset at once. An increase can wait for the periodic check.
                if !matches!(entry.result, ReplicateResult::Appended(_)) {
                    self.shard.replica_log().set_replicated_end(
                        entry.key,
                        leader.epoch(),
                        leader.replicated_end(),
                    );
                }
            }
            self.drive_replication(entry.key);
        }
        // The response freed in-flight capacity for queued partitions.
        if !stream.in_sync.is_empty() || stream.may_catch_up() {
            stream.changed.notify();
        }
    }
}
