//! The leader side of replication. One stream to each peer core serves all partitions that it follows, round-robin.

use std::rc::Rc;
use std::time::Duration;

use smallvec::SmallVec;

use super::state::{Line, Place, Stream, UNDER_WAY_MAX};
use crate::base::{LeaderEpoch, PartitionKey};
use crate::io::{Disk, Runtime, Slice};
use crate::node::cluster::word::Word;
use crate::node::core::Core;
use crate::peer::{Message, PART_BYTES_MAX, Protocols, Unsent};
use crate::replica::{COPY_BYTES_MAX, Copied, Copy, Led, Manner, Need, Packing, Tombstones, What};
use crate::shard::FetchError;

/// How often a waiting stream checks whether its connection was replaced.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The poll interval while no request is in flight. New work wakes the stream immediately.
const IDLE_LOOK_EVERY: Duration = Duration::from_millis(250);

/// The delay before retrying after the connection did not accept a request.
const AGAIN_AFTER: Duration = Duration::from_millis(5);

/// In-flight requests count as lost when no response has arrived for this long.
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);

/// A buffer of the log's pool.
type Chunk<R> = <<R as Runtime>::Disk as Disk>::Chunk;

/// A partition entry whose batches are still slices of pool buffers.
type Unpacked<R> = Copy<SmallVec<[Slice<Chunk<R>>; 4]>>;

impl<R: Runtime> Core<R> {
    /// Returns the stream to a peer core, and starts it on first use.
    pub(super) fn stream(self: &Rc<Self>, peer: Place) -> Rc<Stream> {
        if let Some(stream) = self.replicas.streams.borrow().get(&peer) {
            return stream.clone();
        }
        let stream = Rc::new(Stream::default());
        // Start at a random request ID, because a follower may still respond to this broker's previous incarnation.
        stream.last.set(self.runtime.random_id().as_u64_pair().1 >> 1);
        self.replicas.streams.borrow_mut().insert(peer, stream.clone());
        self.connect(peer);
        self.runtime.spawn(self.clone().copy_to(peer, stream.clone()));
        stream
    }

    async fn copy_to(self: Rc<Self>, peer: Place, stream: Rc<Stream>) {
        let mut has_served_in_sync = false;
        while !self.peers.has_ended() {
            let changed = stream.changed.wait();
            let (now, connection) = (self.monotonic(), self.peers.connection(peer));
            let connections = (connection, self.peers.guest_connection(peer));
            if stream.under_way.borrow().is_empty() {
                stream.heard.set(now);
            }
            let is_timed_out = now.since(stream.heard.get()) > ANSWERED_WITHIN;
            if stream.connections.get() != connections || is_timed_out {
                stream.connections.set(connections);
                stream.heard.set(now);
                stream.lose();
                self.ask_again(peer, &stream);
            }
            if connection == 0 {
                // No connection was opened if the broker was missing from the metadata when the stream started.
                self.connect(peer);
            }
            if connection == 0 || stream.bytes.get() >= UNDER_WAY_MAX {
                self.within(LOOK_EVERY, changed).await;
                continue;
            }
            if stream.near.is_empty() && !stream.may_catch_up() {
                let is_idle = stream.under_way.borrow().is_empty();
                has_served_in_sync = true;
                self.within(if is_idle { IDLE_LOOK_EVERY } else { LOOK_EVERY }, changed).await;
                continue;
            }
            let request_id = stream.last.get() + 1;
            // Drain the in-sync queue before each catch-up request. The queues never share a request: the follower
            // responds to a request as a whole, so catch-up traffic would delay acknowledgements.
            let catches_up = stream.may_catch_up() && (has_served_in_sync || stream.near.is_empty());
            let queue = if catches_up { &stream.far } else { &stream.near };
            let request = self.next_copies(peer, &stream, queue, request_id).await;
            has_served_in_sync = !catches_up && stream.near.is_empty();
            if request.is_empty() {
                continue;
            }
            stream.last.set(request_id);
            self.replicas.count_packed(request.packed());
            let (bytes, message) = (request.bytes(), request.finish());
            if self.send_copies(peer, connection, message).await {
                stream.under_way.borrow_mut().insert(request_id, bytes);
                stream.bytes.set(stream.bytes.get() + bytes);
            } else {
                // The entries already count as sent. Simulate a reconnect, so that their followers are probed again.
                stream.connections.set((0, 0));
                self.runtime.sleep(AGAIN_AFTER).await;
            }
            // Reads from memory never suspend, so yield to let the connection's task write the request.
            self.fair(self.begin_work()).await;
        }
    }

    /// Sends a request, waiting while the connection's queue is full. Returns false if the connection has closed.
    async fn send_copies(&self, peer: Place, connection: u64, message: Message) -> bool {
        loop {
            match self.peers.send_to(peer, message.clone()) {
                Ok(()) => return true,
                Err(Unsent::Full) if self.peers.connection(peer) == connection => {
                    self.runtime.sleep(AGAIN_AFTER).await;
                }
                Err(_) => return false,
            }
        }
    }

    /// Probes every follower on a peer core again after the in-flight requests were lost.
    fn ask_again(&self, peer: Place, stream: &Stream) {
        let now = self.monotonic();
        for (key, leader) in self.replicas.led.borrow_mut().iter_mut() {
            self.replicas.stir(*key, leader, || now);
            leader.lost(peer);
            if leader.wanting().any(|ready| ready == peer) {
                stream.add(*key, leader.is_near(peer.0));
            }
        }
    }

    /// Builds the next request from the partitions in `queue`.
    ///
    /// Stops before the request is likely to exceed [`PART_BYTES_MAX`], so that the receiver need not reassemble it.
    async fn next_copies(
        &self,
        peer: Place,
        stream: &Stream,
        queue: &Line,
        request_id: u64,
    ) -> Packing<Chunk<R>> {
        let lent = (&self.replicas.lent, &stream.lent);
        let mut request = Packing::new(Word::begin_copies(), request_id, lent, self.shard.pool_size());
        let sends_closed =
            std::ptr::eq(queue, &stream.far) && self.peers.protocol_to(peer) >= Protocols::CLOSED_SEGMENTS;
        let mut largest = 0;
        while let Some(capacity) = PART_BYTES_MAX.checked_sub(request.bytes() + COPY_BYTES_MAX)
            && capacity >= largest
            && let Some(key) = queue.take()
        {
            let planned =
                |leader: &Led| Some((leader.epoch(), leader.next(peer.0)?, leader.is_in_sync(peer.0)));
            let planned = self.replicas.led.borrow().get(&key).and_then(planned);
            let Some((epoch, plan, is_in_sync)) = planned else { continue };
            let closed =
                (sends_closed && plan.batches).then(|| self.shard.closed_end(key, plan.from)).flatten();
            // The next ISR maintenance tick queues a skipped partition again.
            if plan.batches && !is_in_sync && self.is_throttled(peer.0, key)
                || !stream.has_turn(key, closed.is_some(), self.monotonic())
            {
                continue;
            }
            let plan = Need { manner: closed.map_or(plan.manner, Manner::Closed), ..plan };
            let Some(entry) = self.copy(peer, (key, epoch), plan, capacity).await else { continue };
            let bytes = request.push(&entry);
            largest = largest.max(bytes);
            if !is_in_sync {
                self.note_given(peer.0, key, bytes);
            }
            if let Some(leader) =
                self.replicas.led.borrow().get(&key).filter(|leader| leader.next(peer.0).is_some())
            {
                stream.add(key, leader.is_near(peer.0));
            }
        }
        request
    }

    /// Builds one partition entry. If the plan calls for batches, reads up to `capacity` bytes but at least one batch.
    async fn copy(
        &self,
        peer: Place,
        (key, epoch): (PartitionKey, LeaderEpoch),
        plan: Need,
        capacity: usize,
    ) -> Option<Unpacked<R>> {
        let (mut next, mut records) = (plan.from, SmallVec::new());
        let mut mode = plan.manner;
        if plan.batches {
            let closed = match mode {
                Manner::Closed(end) => {
                    Some(Box::pin(self.shard.read_copy_of(key, plan.from..end, capacity)).await)
                }
                _ => None,
            };
            // Compaction may have left nothing at the end of a segment.
            let read = match closed.filter(|read| !read.as_ref().is_ok_and(|fetched| fetched.bytes == 0)) {
                Some(read) => read,
                None => {
                    mode = Manner::Follow;
                    self.shard.read_early(key, plan.from, capacity).await
                }
            };
            match read {
                // The partition is queued again when its log grows.
                Ok(fetched) if fetched.bytes == 0 => return None,
                Ok(fetched) => (next, records) = (fetched.next, fetched.slices),
                // Retention has deleted the follower's next offset. A probe moves it to the new log start offset.
                Err(FetchError::OutOfRange(_)) => {
                    if let Some(leader) = self.replicas.led.borrow_mut().get_mut(&key) {
                        self.replicas.stir(key, leader, || self.monotonic());
                        leader.lost(peer);
                    }
                    return None;
                }
                Err(error) => {
                    if let Some(suppressed) = self.log_limiter.admit(self.monotonic()) {
                        tracing::error!(suppressed, partition = %key, %error, "failed to read batches for a follower; it cannot catch up until the leader's log is readable");
                    }
                    return None;
                }
            }
        }
        let ends = self.shard.replica_ends(key)?;
        let mut leaders = self.replicas.led.borrow_mut();
        let leader = leaders.get_mut(&key).filter(|leader| leader.epoch() == epoch)?;
        leader.sent(peer.0, &plan, next);
        let mut tombstones = self.shard.tombstones_from(key, plan.from);
        if tombstones != Tombstones::Complete && self.peers.protocol_to(peer) < Protocols::REPLICA_RECOVERY {
            tombstones = Tombstones::Complete;
        }
        Some(Copy {
            key,
            epoch,
            turn: plan.turn,
            manner: mode,
            from: plan.from,
            before: self.shard.epoch_before(key, plan.from),
            high_watermark: ends.high_watermark,
            log_start: ends.log_start,
            tombstones,
            records,
        })
    }

    /// Applies a follower's response to the leader state of each partition in it.
    pub(in crate::node) fn take_answers(self: &Rc<Self>, peer: Place, response: Copied) {
        let stream = self.replicas.streams.borrow().get(&peer).cloned();
        let Some(stream) = stream else { return };
        let Some(bytes) = stream.under_way.borrow_mut().remove(&response.number) else { return };
        stream.bytes.set(stream.bytes.get() - bytes);
        let now = self.monotonic();
        stream.heard.set(now);
        for entry in response.told {
            let Some(ends) = self.shard.replica_ends(entry.key) else { continue };
            if let Some(leader) = self.replicas.led.borrow_mut().get_mut(&entry.key) {
                self.replicas.stir(entry.key, leader, || now);
                let common = |last, end| self.shard.common_end(entry.key, last, end);
                leader.told(peer.0, (entry.turn, entry.what), common, ends.log_start, now);
                // A follower that fell back counts at once; progress can wait for the periodic check.
                if !matches!(entry.what, What::Taken(_)) {
                    self.shard.set_replicated_end(entry.key, leader.epoch(), leader.replicated_end());
                }
            }
            self.spread(entry.key);
        }
        // The response freed in-flight capacity for queued partitions.
        if !stream.near.is_empty() || stream.may_catch_up() {
            stream.changed.notify();
        }
    }
}
