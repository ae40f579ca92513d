//! The replication state of one core, as a leader and as a follower.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::{FxHashMap, FxHashSet};

use super::counts::PartitionCounts;
use crate::base::{CoreId, Instant, NodeId, Offset, PartitionKey, Signal};
use crate::replica::{Copied, Copies, Copy, Led, Lent, Packed, RepairTracker};
use crate::shard::Ticket;

/// How often quiesced partitions are checked too. Retention may have advanced a log start offset, or a broker's disk
/// may have become slow, and neither event wakes a partition.
const ALL_EVERY: Duration = Duration::from_secs(2);

/// The limit on unacknowledged request bytes in one stream. Catch-up traffic stops at half of it.
pub(super) const UNDER_WAY_MAX: usize = 4 * 1024 * 1024;

/// The number of closed segments that one stream transfers concurrently. The follower keeps files open for each.
/// Partitions that need no closed segment are not limited by this.
const CLOSED_AT_ONCE: usize = 8;

/// A partition loses its segment transfer slot after sending nothing for this long.
const TURN_ENDS_AFTER: Duration = Duration::from_secs(10);

/// A core of another broker.
pub(crate) type Place = (NodeId, CoreId);

/// The replication state of one core.
#[derive(Default)]
pub struct Replicas {
    /// The state of each partition that this core leads and that has followers.
    pub(super) led: RefCell<FxHashMap<PartitionKey, Led>>,
    /// The partitions in `leaders` that are not quiesced.
    restless: RefCell<Vec<PartitionKey>>,
    /// When the quiesced partitions are next checked.
    all_due: Cell<Instant>,
    pub(super) streams: RefCell<BTreeMap<Place, Rc<Stream>>>,
    /// The pool buffers held by replication requests to all followers.
    pub(super) lent: Lent,
    packed: Cell<Packed>,
    pub(super) inboxes: RefCell<BTreeMap<Place, Rc<Inbox>>>,
    pub(super) repairs: RefCell<RepairTracker>,
    /// Responses that wait for a journal commit, sorted by ticket.
    pub(super) answers: RefCell<VecDeque<(Place, Answer)>>,
    /// The leader's high watermark for each local follower whose log ends below it.
    behind: RefCell<FxHashMap<PartitionKey, Offset>>,
    /// Recovery found journal corruption, so any partition on this core may have lost records.
    pub(in crate::node) may_lack: Cell<bool>,
    /// Brokers that reported a slow disk, each with the time at which the report expires.
    slow: RefCell<BTreeMap<NodeId, Instant>>,
    /// Cached partition counts, or `None` until they are first requested.
    pub(super) counts: Cell<Option<PartitionCounts>>,
}

impl Replicas {
    /// Resumes periodic checks of a partition if it was quiesced. Call this before changing its leader state.
    pub(super) fn stir(&self, key: PartitionKey, leader: &mut Led, now: impl FnOnce() -> Instant) {
        if leader.stir(now) {
            self.restless.borrow_mut().push(key);
        }
    }

    /// Like [`ReplicationState::wake`], but looks up the leader state. Does nothing if this core is not the leader.
    pub(super) fn stir_one(&self, key: PartitionKey, now: Instant) {
        if let Some(leader) = self.led.borrow_mut().get_mut(&key) {
            self.stir(key, leader, || now);
        }
    }

    /// Takes the partitions to check in this tick. Quiesced partitions, of which there may be ten thousand, are
    /// included only once per [`FULL_SCAN_INTERVAL`].
    pub(super) fn take_restless(&self, now: Instant) -> Vec<PartitionKey> {
        let active = self.restless.take();
        if now < self.all_due.get() {
            return active;
        }
        self.all_due.set(now.after(ALL_EVERY));
        let wake = |(key, leader): (&PartitionKey, &mut Led)| {
            leader.stir(|| now);
            *key
        };
        self.led.borrow_mut().iter_mut().map(wake).collect()
    }

    /// Quiesces a partition after its check, or queues it for the next tick if it still has pending work.
    pub(super) fn let_rest(&self, key: PartitionKey) {
        if self.led.borrow_mut().get_mut(&key).is_some_and(|leader| !leader.rest()) {
            self.restless.borrow_mut().push(key);
        }
    }

    /// Whether the whole ISR has deleted the records below `log_start`, or `None` if this core is not the leader.
    pub(super) fn has_deleted(&self, key: PartitionKey, log_start: Offset) -> Option<bool> {
        self.led.borrow().get(&key).map(|leader| leader.has_deleted(log_start))
    }

    /// Marks a broker's disk as slow until the given time.
    pub(crate) fn note_slow(&self, node: NodeId, until: Instant) {
        self.slow.borrow_mut().insert(node, until);
    }

    /// Whether a broker's disk is currently marked as slow.
    pub(crate) fn is_slow(&self, node: NodeId, now: Instant) -> bool {
        self.slow.borrow().get(&node).is_some_and(|until| now < *until)
    }

    /// Whether this core leads the partition and its ISR is smaller than `min.insync.replicas`.
    pub(crate) fn has_too_few(&self, key: PartitionKey) -> bool {
        self.led.borrow().get(&key).is_some_and(Led::has_too_few)
    }

    /// The batch bytes sent to followers since startup.
    #[must_use]
    pub fn packed(&self) -> Packed {
        self.packed.get()
    }

    pub(super) fn count_packed(&self, more: Packed) {
        self.packed.update(|sum| Packed { lent: sum.lent + more.lent, copied: sum.copied + more.copied });
    }

    /// Whether this core leads any partition that has followers.
    #[must_use]
    pub fn leads(&self) -> bool {
        !self.led.borrow().is_empty()
    }

    /// Records the leader's high watermark for a local follower whose log ends at `end`, for lag reporting.
    pub(super) fn note_behind(&self, key: PartitionKey, high_watermark: Offset, end: Offset) {
        let mut lagging = self.behind.borrow_mut();
        if high_watermark > end {
            lagging.insert(key, high_watermark);
        } else if !lagging.is_empty() {
            lagging.remove(&key);
        }
    }

    /// How far a local follower whose log ends at `end` lags behind the last high watermark received from its leader.
    pub(crate) fn lag(&self, key: PartitionKey, end: Offset) -> i64 {
        self.behind.borrow().get(&key).map_or(0, |high_watermark| (high_watermark.0 - end.0).max(0))
    }
}

/// The leader's state for the replication requests to one core of another broker.
#[derive(Default)]
pub(super) struct Stream {
    /// Partitions with a pending request whose follower is in the ISR or joining it. Producers wait for these.
    pub(super) near: Line,
    /// Partitions with a pending request whose follower is catching up outside the ISR.
    pub(super) far: Line,
    pub(super) changed: Signal,
    /// The partitions that are transferring closed segments, each with the time of its last request.
    closed: RefCell<BTreeMap<PartitionKey, Instant>>,
    /// The pool buffers held by this stream's requests.
    pub(super) lent: Lent,
    /// The size in bytes of each unacknowledged request, by request ID.
    pub(super) under_way: RefCell<BTreeMap<u64, usize>>,
    pub(super) bytes: Cell<usize>,
    pub(super) last: Cell<u64>,
    /// The IDs of the outbound connection that carries the requests and the inbound one that carries the responses.
    pub(super) connections: Cell<(u64, u64)>,
    /// The last time at which a response arrived or no request was in flight.
    pub(super) heard: Cell<Instant>,
}

/// A FIFO queue of partitions without duplicates.
#[derive(Default)]
pub(super) struct Line {
    ready: RefCell<VecDeque<PartitionKey>>,
    is_ready: RefCell<FxHashSet<PartitionKey>>,
}

impl Line {
    /// Queues a partition. Returns false if it was already queued.
    fn add(&self, key: PartitionKey) -> bool {
        let is_new = self.is_ready.borrow_mut().insert(key);
        if is_new {
            self.ready.borrow_mut().push_back(key);
        }
        is_new
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ready.borrow().is_empty()
    }

    pub(super) fn take(&self) -> Option<PartitionKey> {
        let key = self.ready.borrow_mut().pop_front()?;
        self.is_ready.borrow_mut().remove(&key);
        Some(key)
    }
}

impl Stream {
    pub(super) fn add(&self, key: PartitionKey, is_awaited: bool) {
        let queue = if is_awaited { &self.near } else { &self.far };
        if queue.add(key) {
            self.changed.notify();
        }
    }

    /// Whether catch-up traffic is pending and fits within its share of the in-flight limit.
    pub(super) fn may_catch_up(&self) -> bool {
        !self.far.is_empty() && self.bytes.get() < UNDER_WAY_MAX / 2
    }

    /// Whether a partition may send now. Sending from a closed segment takes or renews one of the limited transfer
    /// slots; any other request releases the partition's slot.
    pub(super) fn has_turn(&self, key: PartitionKey, is_closed: bool, now: Instant) -> bool {
        let mut transfers = self.closed.borrow_mut();
        transfers.retain(|other, sent| *other != key && now.since(*sent) < TURN_ENDS_AFTER);
        let has_slot = transfers.len() < CLOSED_AT_ONCE;
        if is_closed && has_slot {
            transfers.insert(key, now);
        }
        has_slot || !is_closed
    }

    /// Forgets all in-flight requests. Late responses to them are ignored.
    pub(super) fn lose(&self) {
        self.under_way.borrow_mut().clear();
        self.bytes.set(0);
    }
}

/// Replication requests from one core of another broker that wait to be applied. The leader's in-flight
/// limit bounds the queues.
#[derive(Default)]
pub(super) struct Inbox {
    pub(super) waiting: RefCell<VecDeque<Copies>>,
    pub(super) changed: Signal,
    /// Request entries that involve closed segments. They wait for disk I/O, so a separate task applies them without
    /// blocking other partitions.
    pub(super) aside: RefCell<VecDeque<(Answer, Vec<Copy>)>>,
    /// The number of deferred entries of each partition, including one being applied. Later entries of these partitions
    /// are deferred too, which preserves their order.
    pub(super) keys_aside: RefCell<FxHashMap<PartitionKey, usize>>,
    pub(super) put_aside: Signal,
}

/// A replication response that is still being assembled or waits for a journal commit.
pub(super) struct Answer {
    pub(super) copied: Copied,
    /// The response is sent once this ticket is durable.
    pub(super) last: Option<Ticket>,
    pub(super) starts: Vec<Start>,
}

/// The leader's log start offset and high watermark, which the follower applies after its flush.
pub(super) struct Start {
    pub(super) key: PartitionKey,
    pub(super) log_start: Offset,
    pub(super) high_watermark: Offset,
}
