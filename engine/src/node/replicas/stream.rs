//! The leader side of replication. There is one stream of each kind to each core of another broker, and it serves the
//! partitions that this remote core follows, round-robin.

use std::rc::Rc;
use std::time::Duration;

use base::io::{Disk, Runtime, Slice};
use base::{Instant, LeaderEpoch, PartitionKey, Tombstones};
use cluster::flow::{QueueCursor, Traffic};
use cluster::peer::{OutboundMessage, PART_BYTES_MAX, PeerSendError, ProtocolVersions};
use cluster::replica::{
    ENTRY_HEADER_BYTES_MAX, LeaderState, ReplicateMode, ReplicatePartition, ReplicatePlan,
    ReplicateRequestBuilder, ReplicateResponse, ReplicateResult,
};
use smallvec::SmallVec;
use storage::shard::FetchError;

use super::state::ReplicaManager;
use super::stream_state::{ReplicationStream, StreamKind};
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

/// A request is sent once building it has taken this long. A lagging topic needs a disk read per partition, and other
/// topics must not wait for hundreds of them.
const BUILD_TIME_MAX: Duration = Duration::from_millis(20);

/// A buffer of the log's pool.
type Chunk<R> = <<R as Runtime>::Disk as Disk>::Chunk;

/// A partition entry whose batches are still slices of pool buffers.
type PooledEntry<R> = ReplicatePartition<SmallVec<[Slice<Chunk<R>>; 4]>>;

impl<R: Runtime> ReplicaManager<R> {
    /// Returns a stream to a peer core, and starts it on first use.
    pub(super) fn replication_stream(
        self: &Rc<Self>,
        peer: PeerCore,
        kind: StreamKind,
    ) -> Rc<ReplicationStream> {
        if let Some(stream) = self.streams.borrow().get(&(peer, kind)) {
            return stream.clone();
        }

        let lent_to_peer = |kind| Some(self.streams.borrow().get(&(peer, kind))?.lent.clone());
        let lent = StreamKind::ALL.into_iter().find_map(lent_to_peer).unwrap_or_default();

        // Start at a random request ID, because a follower also responds to the other stream, and may still respond to
        // this broker's previous incarnation.
        let stream =
            ReplicationStream::new(kind, lent, self.context.runtime.random_id().as_u64_pair().1 >> 1);
        self.streams.borrow_mut().insert((peer, kind), stream.clone());
        self.peers.connect_to_peer(peer);
        self.context.runtime.spawn(self.clone().run_replication_stream(peer, stream.clone()));
        stream
    }

    /// The remote cores to which this core runs a replication stream.
    #[must_use]
    pub fn stream_targets(&self) -> Vec<PeerCore> {
        self.streams.borrow().keys().map(|(peer, _)| *peer).collect()
    }

    async fn run_replication_stream(self: Rc<Self>, peer: PeerCore, stream: Rc<ReplicationStream>) {
        let mut preferred = Traffic::InSync;
        while !self.peers.is_shut_down() {
            let changed = stream.changed.wait();
            let now = self.context.monotonic();
            let connection = self.check_connection(peer, &stream, now);
            if connection == 0 && self.peers.is_core_removed(peer) {
                self.streams.borrow_mut().remove(&(peer, stream.kind));
                return;
            }
            self.resize_window(peer, &stream, now);

            let Some(traffic) = stream.next_traffic(preferred).filter(|_| connection != 0) else {
                let is_idle = connection != 0 && stream.window.borrow().in_flight() == 0;
                self.context
                    .wait_at_most(if is_idle { IDLE_POLL_INTERVAL } else { POLL_INTERVAL }, changed)
                    .await;
                continue;
            };

            let request_id = stream.last_request_id.get() + 1;
            stream.building.set(Some(traffic));
            let request = self.build_replicate_request(peer, &stream, traffic, request_id).await;
            stream.building.set(None);

            // A catch-up request may wait for the disk, so it follows only once the in-sync queue was empty.
            let is_drained = traffic == Traffic::InSync && !stream.has_queued(traffic);
            preferred = if is_drained { Traffic::CatchUp } else { Traffic::InSync };
            if request.is_empty() {
                continue;
            }

            stream.last_request_id.set(request_id);
            self.add_replicated_bytes(request.batch_bytes());
            let (bytes, message) = (request.bytes(), request.finish());
            if self.send_replicate_request(peer, connection, message).await {
                stream.window.borrow_mut().record_sent(request_id, traffic, bytes, self.context.monotonic());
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

    /// Returns the ID of the stream's connection, or 0 if there is none. Gives up the requests in flight if they or
    /// their responses may be lost.
    fn check_connection(&self, peer: PeerCore, stream: &ReplicationStream, now: Instant) -> u64 {
        if stream.window.borrow().in_flight() == 0 {
            stream.last_progress.set(now);
        }

        let connections = (self.peers.connection(peer), self.peers.incoming_connection(peer));
        if stream.connections.get() != connections || now.since(stream.last_progress.get()) > RESPONSE_TIMEOUT
        {
            stream.connections.set(connections);
            stream.last_progress.set(now);
            stream.window.take();
            self.reprobe_followers(peer, stream);
        }

        if connections.0 == 0 {
            // Request the connection again, because none was opened if the broker was missing from the metadata when
            // the stream started.
            self.peers.connect_to_peer(peer);
        }
        connections.0
    }

    /// On long links, a core's streams together may have as many bytes in flight as its buffer pool holds.
    fn resize_window(&self, peer: PeerCore, stream: &ReplicationStream, now: Instant) {
        if !stream.has_work() {
            return;
        }

        let budget = || {
            let streams = self.streams.borrow();
            let others = streams.iter().filter(|(other, _)| **other != (peer, stream.kind));
            self.shard
                .pool_size()
                .saturating_sub(others.map(|(_, other)| other.window.borrow().in_flight()).sum())
        };
        stream.window.borrow_mut().resize(self.peers.round_trip(peer.0).unwrap_or_default(), now, budget);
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
            if StreamKind::of(leader) != stream.kind {
                continue;
            }

            self.wake(*key, leader, || now);
            leader.reprobe(peer);
            if leader.ready_followers().any(|ready| ready == peer) {
                stream.enqueue(*key, leader.waits_for(peer.0));
            }
        }
    }

    /// Builds the next request from the queued partitions.
    ///
    /// Stops before the request is likely to exceed [`PART_BYTES_MAX`], so that the receiver need not reassemble it.
    /// All its partitions use the same journal lane. The follower responds to a request as a whole, so relaxed
    /// partitions would otherwise wait for a flush.
    async fn build_replicate_request(
        &self,
        peer: PeerCore,
        stream: &ReplicationStream,
        traffic: Traffic,
        request_id: u64,
    ) -> ReplicateRequestBuilder<Chunk<R>> {
        let lent = (&self.lent, &stream.lent);
        let mut request = ReplicateRequestBuilder::new(
            RpcMessage::begin_replicate(),
            request_id,
            lent,
            self.shard.pool_size(),
        );
        let sends_closed =
            traffic == Traffic::CatchUp && self.peers.protocol_to(peer) >= ProtocolVersions::CLOSED_SEGMENTS;

        let (mut largest, mut cursor, mut request_lane) = (0, QueueCursor::default(), None);
        let mut shares_lane = |key| {
            let lane = self.shard.table().lane(key);
            *request_lane.get_or_insert(lane) == lane
        };
        let mut next_partition = || stream.queue(traffic).borrow_mut().pop(&mut cursor, &mut shares_lane);

        let deadline = self.context.monotonic().after(BUILD_TIME_MAX);
        let bytes_max = stream.window.borrow().request_bytes_max().min(PART_BYTES_MAX);
        while let Some(capacity) = bytes_max.checked_sub(request.bytes() + ENTRY_HEADER_BYTES_MAX)
            && capacity >= largest
            && let Some(key) = next_partition()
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
            if plan.has_batches && !is_in_sync && self.is_throttled(peer.0, key) {
                stream.throttled_at.set(Some(self.context.monotonic()));
                continue;
            }
            if !stream.try_admit(key, closed.is_some(), self.context.monotonic()) {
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

            // Each further entry may wait for the disk.
            let delays_isr = traffic == Traffic::CatchUp && stream.has_queued(Traffic::InSync);
            if delays_isr || self.context.monotonic() >= deadline {
                break;
            }
        }

        stream.queue(traffic).borrow_mut().end_turn(&cursor);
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
        let (now, commit_time) = (self.context.monotonic(), self.commit_time(peer.0));
        let acknowledge = |kind| {
            let stream = self.streams.borrow().get(&(peer, kind))?.clone();
            let request = stream.window.borrow_mut().acknowledge(response.request_id, commit_time, now)?;
            Some((stream, request))
        };
        let Some((stream, (traffic, bytes))) = StreamKind::ALL.into_iter().find_map(acknowledge) else {
            return;
        };
        stream.last_progress.set(now);
        stream.drained.update(|drained| drained + bytes);

        let mut results = response.partitions.iter().map(|entry| entry.result);
        if traffic == Traffic::CatchUp && results.any(|result| matches!(result, ReplicateResult::Appended(_)))
        {
            stream.copied.update(|copied| copied + bytes);
        }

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
        if stream.has_work() {
            stream.changed.notify();
        }
    }
}
