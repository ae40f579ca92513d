//! The replication state of one core, as a leader and as a follower.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::{FxHashMap, FxHashSet};

use super::counts::PartitionCounts;
use crate::base::{CoreId, Instant, NodeId, Offset, PartitionKey, Signal};
use crate::replica::{
    LeaderState, LentBuffers, RepairTracker, ReplicatePartition, ReplicateRequest, ReplicateResponse,
    ReplicatedBytes,
};
use crate::shard::Ticket;

/// How often quiesced partitions are checked too. Retention may have advanced a log start offset, or a broker's disk
/// may have become slow, and neither event wakes a partition.
const FULL_SCAN_INTERVAL: Duration = Duration::from_secs(2);

/// The limit on unacknowledged request bytes in one stream. Catch-up traffic stops at half of it.
pub(super) const IN_FLIGHT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The number of closed segments that one stream transfers concurrently. The follower keeps files open for each.
/// Partitions that need no closed segment are not limited by this.
const SEGMENT_TRANSFERS_MAX: usize = 8;

/// A partition loses its segment transfer slot after sending nothing for this long.
const TRANSFER_IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// A core of another broker.
pub(crate) type PeerCore = (NodeId, CoreId);

/// The replication state of one core.
#[derive(Default)]
pub struct ReplicationState {
    /// The state of each partition that this core leads and that has followers.
    pub(super) leaders: RefCell<FxHashMap<PartitionKey, LeaderState>>,
    /// The partitions in `leaders` that are not quiesced.
    active: RefCell<Vec<PartitionKey>>,
    /// When the quiesced partitions are next checked.
    next_full_scan: Cell<Instant>,
    pub(super) streams: RefCell<BTreeMap<PeerCore, Rc<ReplicationStream>>>,
    /// The pool buffers held by replication requests to all followers.
    pub(super) lent: LentBuffers,
    replicated_bytes: Cell<ReplicatedBytes>,
    pub(super) inboxes: RefCell<BTreeMap<PeerCore, Rc<FollowerInbox>>>,
    pub(super) repairs: RefCell<RepairTracker>,
    /// Responses that wait for a journal commit, sorted by ticket.
    pub(super) pending_responses: RefCell<VecDeque<(PeerCore, PendingReplicateResponse)>>,
    /// The leader's high watermark for each local follower whose log ends below it.
    lagging: RefCell<FxHashMap<PartitionKey, Offset>>,
    /// Recovery found journal corruption, so any partition on this core may have lost records.
    pub(in crate::node) may_have_lost_records: Cell<bool>,
    /// Brokers that reported a slow disk, each with the time at which the report expires.
    slow_brokers: RefCell<BTreeMap<NodeId, Instant>>,
    /// Cached partition counts, or `None` until they are first requested.
    pub(super) counts: Cell<Option<PartitionCounts>>,
}

impl ReplicationState {
    /// Resumes periodic checks of a partition if it was quiesced. Call this before changing its leader state.
    pub(super) fn wake(&self, key: PartitionKey, leader: &mut LeaderState, now: impl FnOnce() -> Instant) {
        if leader.wake(now) {
            self.active.borrow_mut().push(key);
        }
    }

    /// Like [`ReplicationState::wake`], but looks up the leader state. Does nothing if this core is not the leader.
    pub(super) fn wake_partition(&self, key: PartitionKey, now: Instant) {
        if let Some(leader) = self.leaders.borrow_mut().get_mut(&key) {
            self.wake(key, leader, || now);
        }
    }

    /// Takes the partitions to check in this tick. Quiesced partitions, of which there may be ten thousand, are
    /// included only once per [`FULL_SCAN_INTERVAL`].
    pub(super) fn take_due_partitions(&self, now: Instant) -> Vec<PartitionKey> {
        let active = self.active.take();
        if now < self.next_full_scan.get() {
            return active;
        }
        self.next_full_scan.set(now.after(FULL_SCAN_INTERVAL));
        let wake = |(key, leader): (&PartitionKey, &mut LeaderState)| {
            leader.wake(|| now);
            *key
        };
        self.leaders.borrow_mut().iter_mut().map(wake).collect()
    }

    /// Quiesces a partition after its check, or queues it for the next tick if it still has pending work.
    pub(super) fn quiesce_or_requeue(&self, key: PartitionKey) {
        if self.leaders.borrow_mut().get_mut(&key).is_some_and(|leader| !leader.try_quiesce()) {
            self.active.borrow_mut().push(key);
        }
    }

    /// Whether the whole ISR has deleted the records below `log_start`, or `None` if this core is not the leader.
    pub(super) fn has_deleted(&self, key: PartitionKey, log_start: Offset) -> Option<bool> {
        self.leaders.borrow().get(&key).map(|leader| leader.has_deleted(log_start))
    }

    /// Marks a broker's disk as slow until the given time.
    pub(crate) fn note_slow(&self, node: NodeId, until: Instant) {
        self.slow_brokers.borrow_mut().insert(node, until);
    }

    /// Whether a broker's disk is currently marked as slow.
    pub(crate) fn is_slow(&self, node: NodeId, now: Instant) -> bool {
        self.slow_brokers.borrow().get(&node).is_some_and(|until| now < *until)
    }

    /// Whether this core leads the partition and its ISR is smaller than `min.insync.replicas`.
    pub(crate) fn is_under_min_isr(&self, key: PartitionKey) -> bool {
        self.leaders.borrow().get(&key).is_some_and(LeaderState::is_under_min_isr)
    }

    /// The batch bytes sent to followers since startup.
    #[must_use]
    pub fn replicated_bytes(&self) -> ReplicatedBytes {
        self.replicated_bytes.get()
    }

    pub(super) fn add_replicated_bytes(&self, more: ReplicatedBytes) {
        self.replicated_bytes
            .update(|sum| ReplicatedBytes { lent: sum.lent + more.lent, copied: sum.copied + more.copied });
    }

    /// Whether this core leads any partition that has followers.
    #[must_use]
    pub fn has_followers(&self) -> bool {
        !self.leaders.borrow().is_empty()
    }

    /// Records the leader's high watermark for a local follower whose log ends at `end`, for lag reporting.
    pub(super) fn record_lag(&self, key: PartitionKey, high_watermark: Offset, end: Offset) {
        let mut lagging = self.lagging.borrow_mut();
        if high_watermark > end {
            lagging.insert(key, high_watermark);
        } else if !lagging.is_empty() {
            lagging.remove(&key);
        }
    }

    /// How far a local follower whose log ends at `end` lags behind the last high watermark received from its leader.
    pub(crate) fn lag(&self, key: PartitionKey, end: Offset) -> i64 {
        self.lagging.borrow().get(&key).map_or(0, |high_watermark| (high_watermark.0 - end.0).max(0))
    }
}

/// The leader's state for the replication requests to one core of another broker.
#[derive(Default)]
pub(super) struct ReplicationStream {
    /// Partitions with a pending request whose follower is in the ISR or joining it. Producers wait for these.
    pub(super) in_sync: PartitionQueue,
    /// Partitions with a pending request whose follower is catching up outside the ISR.
    pub(super) catching_up: PartitionQueue,
    pub(super) changed: Signal,
    /// The partitions that are transferring closed segments, each with the time of its last request.
    segment_transfers: RefCell<BTreeMap<PartitionKey, Instant>>,
    /// The pool buffers held by this stream's requests.
    pub(super) lent: LentBuffers,
    /// The size in bytes of each unacknowledged request, by request ID.
    pub(super) in_flight: RefCell<BTreeMap<u64, usize>>,
    pub(super) in_flight_bytes: Cell<usize>,
    pub(super) last_request_id: Cell<u64>,
    /// The IDs of the outbound connection that carries the requests and the inbound one that carries the responses.
    pub(super) connections: Cell<(u64, u64)>,
    /// The last time at which a response arrived or no request was in flight.
    pub(super) last_progress: Cell<Instant>,
}

/// A FIFO queue of partitions without duplicates.
#[derive(Default)]
pub(super) struct PartitionQueue {
    order: RefCell<VecDeque<PartitionKey>>,
    members: RefCell<FxHashSet<PartitionKey>>,
}

impl PartitionQueue {
    /// Queues a partition. Returns false if it was already queued.
    fn push(&self, key: PartitionKey) -> bool {
        let is_new = self.members.borrow_mut().insert(key);
        if is_new {
            self.order.borrow_mut().push_back(key);
        }
        is_new
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.borrow().is_empty()
    }

    pub(super) fn pop(&self) -> Option<PartitionKey> {
        let key = self.order.borrow_mut().pop_front()?;
        self.members.borrow_mut().remove(&key);
        Some(key)
    }
}

impl ReplicationStream {
    pub(super) fn enqueue(&self, key: PartitionKey, is_awaited: bool) {
        let queue = if is_awaited { &self.in_sync } else { &self.catching_up };
        if queue.push(key) {
            self.changed.notify();
        }
    }

    /// Whether catch-up traffic is pending and fits within its share of the in-flight limit.
    pub(super) fn may_catch_up(&self) -> bool {
        !self.catching_up.is_empty() && self.in_flight_bytes.get() < IN_FLIGHT_BYTES_MAX / 2
    }

    /// Whether a partition may send now. Sending from a closed segment takes or renews one of the limited transfer
    /// slots; any other request releases the partition's slot.
    pub(super) fn try_admit(&self, key: PartitionKey, is_closed: bool, now: Instant) -> bool {
        let mut transfers = self.segment_transfers.borrow_mut();
        transfers.retain(|other, sent| *other != key && now.since(*sent) < TRANSFER_IDLE_TIMEOUT);
        let has_slot = transfers.len() < SEGMENT_TRANSFERS_MAX;
        if is_closed && has_slot {
            transfers.insert(key, now);
        }
        has_slot || !is_closed
    }

    /// Forgets all in-flight requests. Late responses to them are ignored.
    pub(super) fn clear_in_flight(&self) {
        self.in_flight.borrow_mut().clear();
        self.in_flight_bytes.set(0);
    }
}

/// Replication requests from one core of another broker that wait to be applied. The leader's in-flight
/// limit bounds the queues.
#[derive(Default)]
pub(super) struct FollowerInbox {
    pub(super) waiting: RefCell<VecDeque<ReplicateRequest>>,
    pub(super) changed: Signal,
    /// Request entries that involve closed segments. They wait for disk I/O, so a separate task applies them without
    /// blocking other partitions.
    pub(super) deferred: RefCell<VecDeque<(PendingReplicateResponse, Vec<ReplicatePartition>)>>,
    /// The number of deferred entries of each partition, including one being applied. Later entries of these partitions
    /// are deferred too, which preserves their order.
    pub(super) deferred_counts: RefCell<FxHashMap<PartitionKey, usize>>,
    pub(super) deferred_added: Signal,
}

/// A replication response that is still being assembled or waits for a journal commit.
pub(super) struct PendingReplicateResponse {
    pub(super) response: ReplicateResponse,
    /// The response is sent once this ticket is durable.
    pub(super) ticket: Option<Ticket>,
    pub(super) leader_offsets: Vec<LeaderOffsets>,
}

/// The leader's log start offset and high watermark, which the follower applies after its flush.
pub(super) struct LeaderOffsets {
    pub(super) key: PartitionKey,
    pub(super) log_start: Offset,
    pub(super) high_watermark: Offset,
}
