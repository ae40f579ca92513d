//! What a core remembers of replicas on other brokers.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::{FxHashMap, FxHashSet};

use super::counts::PartitionCounts;
use crate::base::{CoreId, Instant, NodeId, Offset, PartitionKey, Signal};
use crate::replica::{Copied, Copies, Copy, Led, Lent, Packed, RepairTracker};
use crate::shard::Ticket;

/// How often a leader looks at followers that had all and had heard all: retention has moved a log's start meanwhile, or a
/// broker's disk has become slow.
const ALL_EVERY: Duration = Duration::from_secs(2);

/// Bytes of copies that may be unanswered on one stream; half of them for followers that nobody waits for.
pub(super) const UNDER_WAY_MAX: usize = 4 * 1024 * 1024;

/// Closed segments that one stream carries at a time: the follower has files open for each. Partitions that lack less go on beside them.
const CLOSED_AT_ONCE: usize = 8;

/// One that was sent nothing for so long has lost its turn.
const TURN_ENDS_AFTER: Duration = Duration::from_secs(10);

/// A core of another broker.
pub(crate) type Place = (NodeId, CoreId);

/// Of one core.
#[derive(Default)]
pub struct Replicas {
    /// The partitions that this core leads, of those with followers.
    pub(super) led: RefCell<FxHashMap<PartitionKey, Led>>,
    /// Those of them that are not at rest.
    restless: RefCell<Vec<PartitionKey>>,
    /// When the others are looked at too.
    all_due: Cell<Instant>,
    pub(super) streams: RefCell<BTreeMap<Place, Rc<Stream>>>,
    /// What messages to all followers hold of the log's memory.
    pub(super) lent: Lent,
    packed: Cell<Packed>,
    pub(super) inboxes: RefCell<BTreeMap<Place, Rc<Inbox>>>,
    pub(super) repairs: RefCell<RepairTracker>,
    /// Answers that wait for a commit, by its ticket.
    pub(super) answers: RefCell<VecDeque<(Place, Answer)>>,
    /// Up to where readers see those partitions that lack some of it here.
    behind: RefCell<FxHashMap<PartitionKey, Offset>>,
    /// The start found damage in a journal: any partition here may lack records that it had.
    pub(in crate::node) may_lack: Cell<bool>,
    /// Brokers whose disk is slow, until then if they do not say so again.
    slow: RefCell<BTreeMap<NodeId, Instant>>,
    /// From the first time on that somebody asks.
    pub(super) counts: Cell<Option<PartitionCounts>>,
}

impl Replicas {
    /// Something is about to happen to a partition that this core leads.
    pub(super) fn stir(&self, key: PartitionKey, led: &mut Led, now: impl FnOnce() -> Instant) {
        if led.stir(now) {
            self.restless.borrow_mut().push(key);
        }
    }

    /// As [`Replicas::stir`], where this core leads it.
    pub(super) fn stir_one(&self, key: PartitionKey, now: Instant) {
        if let Some(led) = self.led.borrow_mut().get_mut(&key) {
            self.stir(key, led, || now);
        }
    }

    /// The partitions whose followers are to be looked at now: at rest there may be ten thousand others.
    pub(super) fn take_restless(&self, now: Instant) -> Vec<PartitionKey> {
        let restless = self.restless.take();
        if now < self.all_due.get() {
            return restless;
        }
        self.all_due.set(now.after(ALL_EVERY));
        let stirred = |(key, led): (&PartitionKey, &mut Led)| {
            led.stir(|| now);
            *key
        };
        self.led.borrow_mut().iter_mut().map(stirred).collect()
    }

    /// The followers of a partition were looked at. Unless nothing is left to do, they are again next time.
    pub(super) fn let_rest(&self, key: PartitionKey) {
        if self.led.borrow_mut().get_mut(&key).is_some_and(|led| !led.rest()) {
            self.restless.borrow_mut().push(key);
        }
    }

    /// Whether no in-sync replica has anything below `log_start` of a partition any more; `None` if this core does not lead it.
    pub(super) fn has_deleted(&self, key: PartitionKey, log_start: Offset) -> Option<bool> {
        self.led.borrow().get(&key).map(|led| led.has_deleted(log_start))
    }

    /// The disk of a broker counts as slow until then.
    pub(crate) fn note_slow(&self, node: NodeId, until: Instant) {
        self.slow.borrow_mut().insert(node, until);
    }

    /// Whether it is slow now.
    pub(crate) fn is_slow(&self, node: NodeId, now: Instant) -> bool {
        self.slow.borrow().get(&node).is_some_and(|until| now < *until)
    }

    /// Whether this core leads a partition of which too few replicas are in sync.
    pub(crate) fn has_too_few(&self, key: PartitionKey) -> bool {
        self.led.borrow().get(&key).is_some_and(Led::has_too_few)
    }

    /// Bytes of batches that followers were sent since the start.
    #[must_use]
    pub fn packed(&self) -> Packed {
        self.packed.get()
    }

    pub(super) fn count_packed(&self, more: Packed) {
        self.packed.update(|sum| Packed { lent: sum.lent + more.lent, copied: sum.copied + more.copied });
    }

    /// Whether this core leads anything that has followers.
    #[must_use]
    pub fn leads(&self) -> bool {
        !self.led.borrow().is_empty()
    }

    /// A leader tells up to where readers see a partition, of which this broker has what is below `end`.
    pub(super) fn note_behind(&self, key: PartitionKey, shown: Offset, end: Offset) {
        let mut behind = self.behind.borrow_mut();
        if shown > end {
            behind.insert(key, shown);
        } else if !behind.is_empty() {
            behind.remove(&key);
        }
    }

    /// How many offsets a replica lacks that ends at `end`, as its leader last told.
    pub(crate) fn lag(&self, key: PartitionKey, end: Offset) -> i64 {
        self.behind.borrow().get(&key).map_or(0, |shown| (shown.0 - end.0).max(0))
    }
}

/// What leaves for one core of another broker.
#[derive(Default)]
pub(super) struct Stream {
    /// Partitions of which it may lack something, and that somebody waits for: it is in sync, or about to be.
    pub(super) near: Line,
    /// Those that it has to catch up with.
    pub(super) far: Line,
    pub(super) changed: Signal,
    /// Those of them that are being sent closed segments, and when they were last.
    closed: RefCell<BTreeMap<PartitionKey, Instant>>,
    /// What its messages hold of the log's memory.
    pub(super) lent: Lent,
    /// Copies that were not answered yet, by number, with their bytes.
    pub(super) under_way: RefCell<BTreeMap<u64, usize>>,
    pub(super) bytes: Cell<usize>,
    pub(super) last: Cell<u64>,
    /// The connections over which they left, and their answers come.
    pub(super) connections: Cell<(u64, u64)>,
    /// When something was last heard of them, or nothing was under way.
    pub(super) heard: Cell<Instant>,
}

/// Partitions in turns, each once.
#[derive(Default)]
pub(super) struct Line {
    ready: RefCell<VecDeque<PartitionKey>>,
    is_ready: RefCell<FxHashSet<PartitionKey>>,
}

impl Line {
    /// Whether it was not there yet.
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
    pub(super) fn add(&self, key: PartitionKey, is_near: bool) {
        let line = if is_near { &self.near } else { &self.far };
        if line.add(key) {
            self.changed.notify();
        }
    }

    /// Whether a follower that nobody waits for lacks something, and may be sent more.
    pub(super) fn may_catch_up(&self) -> bool {
        !self.far.is_empty() && self.bytes.get() < UNDER_WAY_MAX / 2
    }

    /// Whether a partition may be sent something now, of a closed segment or not.
    pub(super) fn has_turn(&self, key: PartitionKey, is_closed: bool, now: Instant) -> bool {
        let mut turns = self.closed.borrow_mut();
        turns.retain(|other, sent| *other != key && now.since(*sent) < TURN_ENDS_AFTER);
        let may = turns.len() < CLOSED_AT_ONCE;
        if is_closed && may {
            turns.insert(key, now);
        }
        may || !is_closed
    }

    /// Nothing that is under way will be answered.
    pub(super) fn lose(&self) {
        self.under_way.borrow_mut().clear();
        self.bytes.set(0);
    }
}

/// What came from one core of another broker and waits to be taken. What there is of it the other side bounds.
#[derive(Default)]
pub(super) struct Inbox {
    pub(super) waiting: RefCell<VecDeque<Copies>>,
    pub(super) changed: Signal,
    /// What is left of messages that have to do with closed segments. That waits for the disk, and holds up no other partition.
    pub(super) aside: RefCell<VecDeque<(Answer, Vec<Copy>)>>,
    /// How many copies of each partition are there, or being taken from there: its next ones stand behind them.
    pub(super) keys_aside: RefCell<FxHashMap<PartitionKey, usize>>,
    pub(super) put_aside: Signal,
}

/// What is known so far of the answer to a message.
pub(super) struct Answer {
    pub(super) copied: Copied,
    /// It leaves once this is durable.
    pub(super) last: Option<Ticket>,
    pub(super) starts: Vec<Start>,
}

/// Where the leader's log begins, and what of it is shown.
pub(super) struct Start {
    pub(super) key: PartitionKey,
    pub(super) log_start: Offset,
    pub(super) high_watermark: Offset,
}
