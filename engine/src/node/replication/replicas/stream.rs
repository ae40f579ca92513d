//! The leader side of replication. There is one stream of each kind to each core of another broker, and it serves the
//! partitions that this remote core follows, round-robin.

use std::rc::Rc;
use std::time::Duration;

use base::Instant;
use base::io::Runtime;
use cluster::flow::Traffic;
use cluster::peer::{OutboundMessage, PeerSendError};
use cluster::replica::{HighWatermarkList, ReplicatePartitionResponse, ReplicateResponse, ReplicateResult};
use futures_util::FutureExt;
use storage::shard::PREFETCH_PARTITIONS;

use super::state::ReplicaManager;
use super::stream_state::{ReplicationStream, StreamKind};
use crate::node::context::peers::queues::PeerCore;
use crate::node::context::peers::rpc_message::RpcMessage;

/// The delay before retrying after the connection did not accept a request.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// In-flight requests count as lost when no response has arrived for this long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The most partitions in one list of high watermarks, which keeps the message within one part.
const HIGH_WATERMARKS_MAX: usize = 4096;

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
        stream.sender.run(self.send_requests(peer, stream.clone())).await;
    }

    async fn send_requests(self: Rc<Self>, peer: PeerCore, stream: Rc<ReplicationStream>) {
        let mut preferred = Traffic::InSync;
        while !self.peers.is_shut_down() {
            let now = self.context.monotonic();
            let connection = self.check_connection(peer, &stream, now);
            if connection == 0 && self.peers.is_core_removed(peer) {
                self.streams.borrow_mut().remove(&(peer, stream.kind));
                return;
            }

            if !stream.high_watermarks.borrow().is_empty() {
                self.send_high_watermarks(peer, &stream).await;
                continue;
            }

            self.resize_window(peer, &stream, now);
            let Some(traffic) = stream.next_traffic(preferred).filter(|_| connection != 0) else {
                stream.sender.until_work().await;
                continue;
            };

            let is_empty = match traffic {
                Traffic::InSync => !self.send_request(peer, &stream, traffic, now).await,
                Traffic::CatchUp => {
                    self.start_catch_up_request(peer, &stream, now);
                    false
                }
            };

            // Catch-up may use the rest of the window once the in-sync queue was empty.
            let is_drained = traffic == Traffic::InSync && !stream.has_queued(traffic);
            preferred = if is_drained { Traffic::CatchUp } else { Traffic::InSync };

            if is_empty && stream.is_building(Traffic::CatchUp) {
                // The queued partitions may all be part of that request.
                stream.sender.until_work().await;
            } else if stream.has_work() {
                // Reads from memory never suspend, so a long queue would otherwise hold the core.
                self.context.end_work(self.context.begin_work()).await;
            }
        }
    }

    /// Sends a catch-up request. If it has to wait for the disk, it continues in a task of its own, because producers
    /// wait for the stream's in-sync requests.
    fn start_catch_up_request(self: &Rc<Self>, peer: PeerCore, stream: &Rc<ReplicationStream>, now: Instant) {
        let (manager, stream) = (self.clone(), stream.clone());
        let mut request = Box::pin(async move {
            manager.send_request(peer, &stream, Traffic::CatchUp, now).await;
            stream.sender.wake();
        });

        if request.as_mut().now_or_never().is_none() {
            self.context.runtime.spawn(request);
        }
    }

    /// Builds and sends one request. Returns false if no queued partition had anything to send.
    async fn send_request(
        &self,
        peer: PeerCore,
        stream: &ReplicationStream,
        traffic: Traffic,
        now: Instant,
    ) -> bool {
        let (request_id, connection) = (stream.begin_request(traffic), stream.connections.get().0);
        let request = self.build_replicate_request(peer, stream, traffic, request_id, now).await;

        let (has_entries, bytes) = (request.entries() > 0, request.bytes());
        if has_entries {
            self.count_request(request.entries(), request.batch_bytes());
            stream.await_response(self.context.monotonic());
            if self.send_on_stream((peer, connection), stream, request.finish()).await {
                stream.window.borrow_mut().record_sent(request_id, traffic, bytes, self.context.monotonic());
            }
        }

        stream.end_request(traffic);
        has_entries
    }

    /// Wakes the streams that have high watermarks to send or must check their connections. One periodic call saves
    /// each stream a timer.
    pub(super) fn watch_streams(&self, now: Instant) {
        for (&(peer, _), stream) in self.streams.borrow().iter() {
            let connections = self.connections_with(peer);
            let has_list = !stream.high_watermarks.borrow().is_empty();
            if has_list || connections.0 == 0 || may_have_lost_requests(stream, connections, now) {
                stream.sender.wake();
            }
        }
    }

    fn connections_with(&self, peer: PeerCore) -> (u64, u64) {
        (self.peers.connection(peer), self.peers.incoming_connection(peer))
    }

    /// Returns the ID of the stream's connection, or 0 if there is none. Gives up the requests in flight if they or
    /// their responses may be lost.
    fn check_connection(&self, peer: PeerCore, stream: &ReplicationStream, now: Instant) -> u64 {
        if stream.window.borrow().in_flight() == 0 {
            stream.last_progress.set(now);
        }

        let connections = self.connections_with(peer);
        if may_have_lost_requests(stream, connections, now) {
            stream.high_watermarks.take();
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

    /// A lost list needs no retry, because the probes on the next connection carry the high watermarks too.
    async fn send_high_watermarks(&self, peer: PeerCore, stream: &ReplicationStream) {
        let count = stream.high_watermarks.borrow().len().min(HIGH_WATERMARKS_MAX);
        let mut list: Vec<_> = stream.high_watermarks.borrow_mut().drain(..count).collect();
        list.sort_unstable_by_key(|(key, ..)| key.topic);

        self.context.counters.replication_high_watermark_lists.add(1);
        self.send_on_stream(
            (peer, stream.connections.get().0),
            stream,
            RpcMessage::HighWatermarks(HighWatermarkList(list)).encode().into(),
        )
        .await;
    }

    /// Sends a message, waiting while the connection's queue is full. Returns false if the connection has closed.
    async fn send_on_stream(
        &self,
        (peer, connection): (PeerCore, u64),
        stream: &ReplicationStream,
        message: OutboundMessage,
    ) -> bool {
        while self.peers.connection(peer) == connection {
            match self.peers.send_to(peer, message.clone()) {
                Ok(()) => return true,
                Err(PeerSendError::QueueFull) => self.context.runtime.sleep(RETRY_INTERVAL).await,
                Err(_) => break,
            }
        }

        // The contents are already recorded as sent. Simulate a reconnect, so that the leader asks those followers for
        // their log end offsets again.
        stream.connections.set((u64::MAX, 0));
        self.context.runtime.sleep(RETRY_INTERVAL).await;
        false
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

    /// Applies a follower's response to the leader state of each partition in it.
    pub(in crate::node) fn handle_replicate_response(
        self: &Rc<Self>,
        peer: PeerCore,
        response: ReplicateResponse,
    ) {
        let now = self.context.monotonic();
        // Brokers usually have similar disks and loads, so the own journal stands in for the follower's.
        let own = self.shard.journal().frame_times(self.shard.durable()).unwrap_or_default();
        let commit_time = own.durable.since(own.sealed);
        let acknowledge = |kind| {
            let stream = self.streams.borrow().get(&(peer, kind))?.clone();
            let request = stream.window.borrow_mut().acknowledge(response.request_id, commit_time, now)?;
            Some((stream, request))
        };
        let Some((stream, (traffic, bytes))) = StreamKind::ALL.into_iter().find_map(acknowledge) else {
            return;
        };
        stream.record_response(now);

        let mut results = response.partitions.iter().map(|entry| entry.result);
        let is_accepted = results.any(|result| matches!(result, ReplicateResult::Appended(_)));
        let counter = if is_accepted { &stream.drained } else { &stream.rejected };
        counter.update(|total| total + bytes);
        if is_accepted && traffic == Traffic::CatchUp {
            stream.copied.update(|copied| copied + bytes);
        }

        for entries in response.partitions.chunks(PREFETCH_PARTITIONS) {
            self.prefetch_leaders(entries.iter().map(|entry| entry.key));
            entries.iter().for_each(|entry| self.apply_partition_response(peer, entry, now));
        }

        // The response freed in-flight capacity for queued partitions.
        if stream.has_work() {
            stream.sender.wake();
        }
    }

    fn apply_partition_response(
        self: &Rc<Self>,
        peer: PeerCore,
        entry: &ReplicatePartitionResponse,
        now: Instant,
    ) {
        let (key, log) = (entry.key, self.shard.replica_log());
        self.update_leader(key, |leader, ends| {
            let common = |last, end| log.common_end(key, last, end);
            leader.handle_response(peer.0, (entry.attempt, entry.result), common, ends.log_start, now);

            // After any result other than a successful append, the follower may have fewer records than before, so
            // update the replicated end offset at once. An increase can wait for the periodic check.
            if !matches!(entry.result, ReplicateResult::Appended(_)) {
                log.set_replicated_end(key, leader.epoch(), leader.replicated_end());
            }
        });
    }
}

fn may_have_lost_requests(stream: &ReplicationStream, connections: (u64, u64), now: Instant) -> bool {
    let is_overdue =
        stream.window.borrow().in_flight() > 0 && now.since(stream.last_progress.get()) > RESPONSE_TIMEOUT;
    is_overdue || stream.connections.get() != connections
}
