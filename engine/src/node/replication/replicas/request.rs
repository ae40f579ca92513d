//! Builds a replication request from the partitions that are queued on a stream.

use std::time::Duration;

use base::io::{Disk, Runtime, Slice};
use base::{Instant, LeaderEpoch, Offset, PartitionKey};
use cluster::flow::{QueueCursor, Traffic};
use cluster::peer::PART_BYTES_MAX;
use cluster::replica::{
    ENTRY_HEADER_BYTES_MAX, LeaderProducers, LeaderState, ReplicateMode, ReplicatePartition, ReplicatePlan,
    ReplicateRequestBuilder,
};
use smallvec::SmallVec;
use storage::shard::{BatchPiece, FetchError, ReplicaView};

use super::state::ReplicaManager;
use super::stream_state::ReplicationStream;
use crate::node::context::peers::queues::PeerCore;
use crate::node::context::peers::rpc_message::RpcMessage;

/// A request is sent once building it has taken this long. A lagging topic needs a disk read per partition, and other
/// topics must not wait for hundreds of them.
const BUILD_TIME_MAX: Duration = Duration::from_millis(20);

/// A buffer of the log's pool.
type Chunk<R> = <<R as Runtime>::Disk as Disk>::Chunk;

/// A request that is being built.
struct RequestDraft<'a, R: Runtime> {
    peer: PeerCore,
    stream: &'a ReplicationStream,
    traffic: Traffic,
    now: Instant,
    builder: ReplicateRequestBuilder<Chunk<R>>,
    /// The most batch bytes in one entry so far, which predicts the size of the next.
    largest: usize,
}

/// What an entry carries from the durable log.
struct StoredContents<R: Runtime> {
    mode: ReplicateMode,
    /// The offset after the last batch.
    next: Offset,
    producers: Option<LeaderProducers>,
    records: SmallVec<[Slice<Chunk<R>>; 4]>,
}

impl<R: Runtime> ReplicaManager<R> {
    /// Builds the next request from the queued partitions.
    ///
    /// Stops before the request is likely to exceed [`PART_BYTES_MAX`], so that the receiver need not reassemble it.
    /// All its partitions use the same journal lane. The follower responds to a request as a whole, so relaxed
    /// partitions would otherwise wait for a flush.
    pub(super) async fn build_replicate_request(
        &self,
        peer: PeerCore,
        stream: &ReplicationStream,
        traffic: Traffic,
        request_id: u64,
        now: Instant,
    ) -> ReplicateRequestBuilder<Chunk<R>> {
        let mut encoded = RpcMessage::begin_replicate();
        encoded.reserve(stream.last_encoded_bytes.get().min(PART_BYTES_MAX).next_power_of_two());
        let builder = ReplicateRequestBuilder::new(
            encoded,
            request_id,
            (&self.lent, &stream.lent),
            self.shard.pool_size(),
        );
        let mut draft = RequestDraft { peer, stream, traffic, now, builder, largest: 0 };

        let (mut cursor, mut request_lane) = (QueueCursor::default(), None);
        let mut accepts = |key| {
            let lane = self.shard.table().lane(key);
            (traffic == Traffic::CatchUp || !stream.catching_up.borrow().contains(&key))
                && *request_lane.get_or_insert(lane) == lane
        };
        let mut next_partition = || stream.queue(traffic).borrow_mut().pop(&mut cursor, &mut accepts);

        let bytes_max = stream.window.borrow().request_bytes_max().min(PART_BYTES_MAX);
        while let Some(capacity) = bytes_max.checked_sub(draft.builder.bytes() + ENTRY_HEADER_BYTES_MAX)
            && capacity >= draft.largest
            && let Some(key) = next_partition()
        {
            if traffic == Traffic::CatchUp {
                stream.catching_up.borrow_mut().insert(key);
            }

            let Some((epoch, plan)) = self.push_in_flight_entry(&mut draft, key, capacity) else { continue };
            self.push_stored_entry(&mut draft, (key, epoch), plan, capacity).await;

            // An unsent in-sync request may hold the earlier batches of the next partition.
            let may_overtake = traffic == Traffic::CatchUp && stream.is_building(Traffic::InSync);
            draft.now = self.context.monotonic();
            if may_overtake || draft.now.since(now) >= BUILD_TIME_MAX {
                break;
            }
        }

        stream.queue(traffic).borrow_mut().end_turn(&cursor);
        stream.last_encoded_bytes.set(draft.builder.bytes() - draft.builder.batch_bytes().lent as usize);
        draft.builder
    }

    /// Adds the usual kind of entry, whose batches are not durable yet. Returns the plan if another kind is needed.
    fn push_in_flight_entry(
        &self,
        draft: &mut RequestDraft<'_, R>,
        key: PartitionKey,
        capacity: usize,
    ) -> Option<(LeaderEpoch, ReplicatePlan)> {
        let mut leaders = self.leaders.borrow_mut();
        let leader = leaders.get_mut(&key)?;
        let plan = self.plan_entry(draft, key, leader)?;
        let replica = self.shard.replica_log().view(key)?;
        if !plan.has_batches || plan.from < replica.offsets().durable {
            return Some((leader.epoch(), plan));
        }

        // If there is nothing to send, the partition is queued again when its log grows.
        let (next, bytes) = replica.measure_in_flight(plan.from, capacity);
        if bytes > 0 {
            let entry = Self::entry_header((key, leader.epoch()), &plan, &replica);
            draft.builder.push_header(&entry, bytes);
            replica.read_in_flight(plan.from..next, |piece| match piece {
                BatchPiece::Open(bytes) => draft.builder.push_copy(bytes),
                BatchPiece::Sealed(slice) => draft.builder.push_slice(&slice),
            });

            leader.record_sent(draft.peer.0, &plan, next);
            self.finish_entry(draft, key, leader, bytes);
        }
        None
    }

    /// Returns `None` if the follower needs nothing, is full or throttled, or cannot start a segment transfer. The next ISR
    /// maintenance tick then queues the partition again.
    fn plan_entry(
        &self,
        draft: &RequestDraft<'_, R>,
        key: PartitionKey,
        leader: &mut LeaderState,
    ) -> Option<ReplicatePlan> {
        let RequestDraft { peer, stream, traffic, now, .. } = *draft;
        let plan = leader.next_request_to(peer)?;
        if plan.has_batches && traffic == Traffic::CatchUp && self.would_refuse_for_space(key, leader, peer.0)
        {
            leader.withhold_batches(peer.0, now);
            return None;
        }
        if plan.has_batches && !leader.is_in_sync(peer.0) && self.is_throttled(peer.0, key) {
            stream.throttled_at.set(Some(now));
            return None;
        }

        let sends_closed = traffic == Traffic::CatchUp && plan.has_batches;
        let closed = sends_closed.then(|| self.shard.copier().copyable_segment_end(key, plan.from)).flatten();
        let mode = closed.map_or(plan.mode, ReplicateMode::ClosedSegment);
        stream.try_admit(key, closed.is_some(), now).then_some(ReplicatePlan { mode, ..plan })
    }

    #[inline]
    fn entry_header(
        (key, epoch): (PartitionKey, LeaderEpoch),
        plan: &ReplicatePlan,
        replica: &ReplicaView<'_, R::Disk>,
    ) -> ReplicatePartition<()> {
        let ends = replica.offsets();

        ReplicatePartition {
            key,
            epoch,
            attempt: plan.attempt,
            mode: plan.mode,
            from: plan.from,
            previous_epoch: replica.epoch_before(plan.from),
            high_watermark: ends.high_watermark,
            log_start: ends.log_start,
            tombstones: replica.tombstones_from(plan.from),
            producers: None,
            records: (),
        }
    }

    /// Accounts for an entry with `bytes` of batches, and queues the partition again if it has more to send.
    fn finish_entry(
        &self,
        draft: &mut RequestDraft<'_, R>,
        key: PartitionKey,
        leader: &LeaderState,
        bytes: usize,
    ) {
        let node = draft.peer.0;
        draft.largest = draft.largest.max(bytes);

        if !leader.is_in_sync(node) {
            self.charge_throttles(node, key, bytes);
        }
        if leader.next_request(node).is_some() {
            draft.stream.enqueue(key, leader.waits_for(node));
        }
    }

    /// Adds a probe, or an entry with batches from the durable log. Returns `None` if nothing can be sent.
    async fn push_stored_entry(
        &self,
        draft: &mut RequestDraft<'_, R>,
        (key, epoch): (PartitionKey, LeaderEpoch),
        plan: ReplicatePlan,
        capacity: usize,
    ) -> Option<()> {
        let peer = draft.peer;
        let (plan, producers) = match self.start_of_follower(key, &plan) {
            Some(start) => (start, Some(Box::pin(self.producers_for_follower(peer, key, start.from)).await?)),
            None => (plan, self.last_batches_for_follower(peer, key, &plan)),
        };
        let StoredContents { mode, next, producers, records } = match plan.has_batches {
            true => self.read_stored(peer, key, &plan, capacity).await?,
            false => StoredContents { mode: plan.mode, next: plan.from, producers, records: SmallVec::new() },
        };

        let (mut leaders, replica) = (self.leaders.borrow_mut(), self.shard.replica_log().view(key)?);
        let leader = leaders.get_mut(&key).filter(|leader| leader.epoch() == epoch)?;
        let entry =
            ReplicatePartition { mode, producers, ..Self::entry_header((key, epoch), &plan, &replica) };
        let bytes = draft.builder.push(&entry, &records);

        leader.record_sent(peer.0, &plan, next);
        self.finish_entry(draft, key, leader, bytes);
        Some(())
    }

    /// Reads up to `capacity` bytes, but at least one batch.
    async fn read_stored(
        &self,
        peer: PeerCore,
        key: PartitionKey,
        plan: &ReplicatePlan,
        capacity: usize,
    ) -> Option<StoredContents<R>> {
        let log = self.shard.replica_log();
        let closed = match plan.mode {
            ReplicateMode::ClosedSegment(end) => {
                Some(Box::pin(log.read_range_for_replica(key, plan.from..end, capacity)).await)
            }
            _ => None,
        };

        // Compaction may have removed all records at the end of a closed segment.
        let (mode, read) = match closed.filter(|read| !read.as_ref().is_ok_and(|fetched| fetched.bytes == 0))
        {
            Some(read) => (plan.mode, read),
            None => (ReplicateMode::Append, log.read_recent_for_replica(key, plan.from, capacity).await),
        };

        match read {
            Ok(fetched) if fetched.bytes == 0 => None,
            Ok(fetched) => {
                Some(StoredContents { mode, next: fetched.next, producers: None, records: fetched.slices })
            }
            // Retention has deleted the follower's next offset. A probe moves it to the new log start offset.
            Err(FetchError::OutOfRange(_)) => {
                self.wake_partition(key, self.context.monotonic());
                self.leaders.borrow_mut().get_mut(&key)?.reprobe(peer);
                None
            }
            Err(error) => {
                let (next, lost) =
                    Box::pin(self.lost_range_for_follower(peer.0, key, plan.from, error)).await?;
                Some(StoredContents {
                    mode: ReplicateMode::Append,
                    next,
                    producers: Some(lost),
                    records: SmallVec::new(),
                })
            }
        }
    }
}
