//! The memory budget of the reader: which indexes and blocks are loaded, kept and evicted.
//!
//! A slot is charged from the start of its load. While it is loading or has users, it is *held* and cannot be evicted.
//! Loads that a reader waits for are admitted in arrival order. They evict a reserved block only if no held slot is
//! left to wait for. Read-ahead never queues, and never evicts other read-ahead.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::rc::Rc;

use base::{Instant, Offset, Signal};

use super::keys::{ConsumerId, LogId, RemotePosition, SlotKey};
use super::shares::{BlockDemand, Shares};
use crate::error::RemoteError;
use crate::format::{Block, ObjectIndex};

/// The charge for a slot's bookkeeping, which bounds the number of tiny slots.
const SLOT_BYTES: usize = 512;

/// One part in this many of the budget is kept from block read-ahead, and indexes up to that size outlive idle
/// blocks. A sequential reader would otherwise flush the indexes that lead to its next object.
const INDEX_SHARE: usize = 8;

/// The sixteenths of the budget that consumers may reserve. The rest is for indexes and lookups.
const RESERVABLE_SIXTEENTHS: usize = 13;

#[derive(Debug)]
pub(super) enum SlotContent {
    Index(ObjectIndex),
    Block(Block),
}

/// The kinds of evictable slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum IdleKind {
    Index,
    Block,
    IndexAhead,
    Reserved,
}

/// A slot's place in the budget. The numbers are keys of the lists.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Residence {
    Queued(u64),
    Held,
    Idle(IdleKind, u64),
    /// The slot has failed, or was cancelled or evicted.
    Uncharged,
}

/// An index or a block, from the request for it until its eviction.
#[derive(Debug)]
pub(super) struct Slot {
    key: SlotKey,
    bytes: usize,
    residence: Cell<Residence>,
    users: Cell<usize>,
    /// Whether a stream has loaded the index, and has yet to use it.
    is_ahead: Cell<bool>,
    /// Whether a consumer has read the block to its end.
    is_finished: Cell<bool>,
    /// The highest offset that a read of the block has reached.
    read_to: Cell<Offset>,
    result: OnceCell<Result<SlotContent, RemoteError>>,
    /// Notified when the slot leaves the queue, gets its result or is finished.
    pub(super) changed: Signal,
}

impl Slot {
    pub(super) fn result(&self) -> Option<&Result<SlotContent, RemoteError>> {
        self.result.get()
    }

    pub(super) fn block(&self) -> Option<&Block> {
        match self.result() {
            Some(Ok(SlotContent::Block(block))) => Some(block),
            _ => None,
        }
    }

    pub(super) fn is_queued(&self) -> bool {
        matches!(self.residence.get(), Residence::Queued(_))
    }

    pub(super) fn is_held(&self) -> bool {
        self.residence.get() == Residence::Held
    }

    pub(super) fn has_users(&self) -> bool {
        self.users.get() > 0
    }

    pub(super) fn read_to(&self) -> Offset {
        self.read_to.get()
    }

    pub(super) fn is_finished(&self) -> bool {
        self.is_finished.get()
    }
}

/// Evictable slots, least recently used first.
#[derive(Debug, Default)]
struct IdleList {
    slots: BTreeMap<u64, Rc<Slot>>,
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct Cache {
    budget: usize,
    slots: BTreeMap<SlotKey, Rc<Slot>>,
    queue: BTreeMap<u64, Rc<Slot>>,
    idle: [IdleList; 4],
    shares: Shares,
    held_bytes: usize,
    sequence: u64,
}

impl Cache {
    pub(super) fn new(budget: usize) -> Cache {
        let (slots, queue) = (BTreeMap::new(), BTreeMap::new());
        let shares = Shares::new(budget / 16 * RESERVABLE_SIXTEENTHS);
        Cache { budget, slots, queue, shares, idle: Default::default(), held_bytes: 0, sequence: 0 }
    }

    pub(super) fn bytes(&self) -> usize {
        self.held_bytes + self.idle.iter().map(|list| list.bytes).sum::<usize>()
    }

    pub(super) fn get(&self, key: &SlotKey) -> Option<Rc<Slot>> {
        self.slots.get(key).cloned()
    }

    /// Returns the slot of the block that covers `offset`, in any state.
    pub(super) fn block_at(&self, log: LogId, offset: Offset) -> Option<Rc<Slot>> {
        let after = SlotKey::Block { log, end: offset, base: Offset(i64::MAX) };
        let (key, slot) = self.slots.range((Bound::Excluded(after), Bound::Unbounded)).next()?;
        matches!(*key, SlotKey::Block { log: other, base, .. } if other == log && base <= offset)
            .then(|| slot.clone())
    }

    /// Creates a slot with one user. Its load may start once it has left the queue.
    pub(super) fn enqueue(&mut self, key: SlotKey, bytes: usize) -> Rc<Slot> {
        let turn = self.next_sequence();
        let slot = self.insert(key, bytes, Residence::Queued(turn));
        slot.users.set(1);
        self.queue.insert(turn, slot.clone());
        self.admit();
        slot
    }

    /// Creates a slot for read-ahead, whose load may start at once. Without memory to spare, it ends the reservation.
    pub(super) fn admit_ahead(&mut self, key: SlotKey, bytes: usize) -> Option<Rc<Slot>> {
        let is_index = matches!(key, SlotKey::Index(_));
        let needed = self.committed_bytes() + self.idle_bytes(IdleKind::IndexAhead) + SLOT_BYTES + bytes;
        // Indexes may use more, because a stream whose blocks had taken all memory would load its indexes one by one.
        let spare = self.budget / INDEX_SHARE / if is_index { 2 } else { 1 };
        if !self.queue.is_empty() || needed > self.budget - spare {
            self.shares.release(&key);
            return None;
        }
        let slot = self.insert(key, bytes, Residence::Uncharged);
        slot.is_ahead.set(is_index);
        self.charge(&slot);
        Some(slot)
    }

    pub(super) fn add_user(&mut self, slot: &Rc<Slot>) {
        slot.users.set(slot.users.get() + 1);
        self.settle(slot);
    }

    /// Removes a user. A load that is still queued is cancelled with its last user.
    pub(super) fn remove_user(&mut self, slot: &Rc<Slot>) {
        slot.users.set(slot.users.get().checked_sub(1).expect("the slot has a user"));
        self.settle(slot);
    }

    /// Stores the result of a load. A failed slot costs no memory, and stays until [`Cache::forget`].
    pub(super) fn complete(&mut self, slot: &Rc<Slot>, result: Result<SlotContent, RemoteError>) {
        assert!(slot.is_held(), "{:?} was loaded without memory", slot.key);
        if result.is_err() {
            self.shares.release(&slot.key);
        }
        assert!(slot.result.set(result).is_ok(), "{:?} was loaded twice", slot.key);
        self.settle(slot);
        slot.changed.notify();
    }

    /// Protects an index from eviction by read-ahead, or ends that protection.
    pub(super) fn set_ahead(&mut self, key: &SlotKey, is_ahead: bool) {
        if let Some(slot) = self.get(key)
            && slot.is_ahead.replace(is_ahead) != is_ahead
        {
            self.settle(&slot);
        }
    }

    /// Reserves a block for a download that the caller starts at once, unless the block has a slot. Returns false if the
    /// consumer's share is full.
    pub(super) fn reserve(
        &mut self,
        demand: (ConsumerId, BlockDemand),
        key: SlotKey,
        bytes: usize,
        now: Instant,
    ) -> bool {
        let expired = self.shares.expire(now);
        self.settle_all(expired);
        self.renew_or_reserve(demand, key, bytes + SLOT_BYTES, now)
    }

    /// Records that a fetch has asked for a block, so that the block stays until it has been read.
    pub(super) fn keep(&mut self, consumer: ConsumerId, slot: &Slot, now: Instant) {
        self.renew_or_reserve((consumer, BlockDemand::Cached), slot.key, slot.bytes, now);
    }

    fn renew_or_reserve(
        &mut self,
        demand: (ConsumerId, BlockDemand),
        key: SlotKey,
        bytes: usize,
        now: Instant,
    ) -> bool {
        let has_failed = |slot: &Rc<Slot>| matches!(slot.result(), Some(Err(_)));
        if self.shares.renew(demand.0, &key, now) || self.slots.get(&key).is_some_and(has_failed) {
            return true;
        }
        let Some(ended) = self.shares.reserve(demand, key, bytes, now) else { return false };
        self.settle_all([key].into_iter().chain(ended));
        true
    }

    /// Returns whether a fetch of the consumer waits for space in its share.
    pub(super) fn is_waiting(&self, consumer: ConsumerId) -> bool {
        self.shares.is_waiting(consumer)
    }

    /// Ends a consumer's reservations of the blocks of `log` that end at or below `end`.
    pub(super) fn release_below(&mut self, consumer: ConsumerId, log: LogId, end: Offset) {
        let ended = self.shares.release_below(consumer, log, end);
        self.settle_all(ended);
    }

    /// Records that a consumer has read a block up to `next`. Returns whether it has finished with the block.
    pub(super) fn record_read(&mut self, slot: &Rc<Slot>, position: RemotePosition, next: Offset) -> bool {
        let SlotKey::Block { log, end, .. } = slot.key else { unreachable!("consumers read only blocks") };
        slot.read_to.set(slot.read_to().max(next));
        let is_finished = next >= end.min(position.end);
        if is_finished {
            slot.is_finished.set(true);
            slot.changed.notify();
            self.shares.release(&slot.key);
            self.release_below(position.consumer, log, end);
        }
        if next >= position.end {
            self.shares.leave(position.consumer);
        }
        self.settle(slot);
        is_finished
    }

    /// Removes a slot, so that the next request for its key starts a new load.
    pub(super) fn forget(&mut self, slot: &Slot) {
        assert!(!slot.is_held(), "{:?} was evicted while in use", slot.key);
        self.detach(slot);
        self.shares.release(&slot.key);
        let removed = self.slots.remove(&slot.key);
        assert!(removed.is_some_and(|removed| std::ptr::eq(&*removed, slot)), "{:?} is stale", slot.key);
    }

    fn insert(&mut self, key: SlotKey, bytes: usize, residence: Residence) -> Rc<Slot> {
        let slot = Rc::new(Slot {
            key,
            bytes: bytes + SLOT_BYTES,
            residence: Cell::new(residence),
            users: Cell::new(0),
            is_ahead: Cell::new(false),
            is_finished: Cell::new(false),
            read_to: Cell::new(Offset::ZERO),
            result: OnceCell::new(),
            changed: Signal::new(),
        });
        assert!(self.slots.insert(key, slot.clone()).is_none(), "{key:?} has two slots");
        slot
    }

    fn settle_all(&mut self, keys: impl IntoIterator<Item = SlotKey>) {
        for key in keys {
            if let Some(slot) = self.get(&key) {
                self.settle(&slot);
            }
        }
    }

    /// Moves a slot to the place that its state calls for, as the most recently used there.
    fn settle(&mut self, slot: &Rc<Slot>) {
        match (slot.residence.get(), slot.result()) {
            (Residence::Uncharged, _) => {}
            (Residence::Queued(_), _) if !slot.has_users() => {
                self.forget(slot);
                slot.changed.notify();
            }
            (_, None) => {}
            (_, Some(Err(_))) => self.detach(slot),
            (_, Some(Ok(_))) if slot.has_users() => {
                self.detach(slot);
                self.hold(slot);
            }
            (_, Some(Ok(content))) => {
                let kind = match content {
                    _ if self.shares.is_reserved(&slot.key) => IdleKind::Reserved,
                    _ if slot.is_ahead.get() => IdleKind::IndexAhead,
                    SlotContent::Index(_) => IdleKind::Index,
                    SlotContent::Block(_) => IdleKind::Block,
                };
                self.detach(slot);
                let rank = self.next_sequence();
                let list = &mut self.idle[kind as usize];
                list.slots.insert(rank, slot.clone());
                list.bytes += slot.bytes;
                slot.residence.set(Residence::Idle(kind, rank));
            }
        }
        self.admit();
    }

    fn detach(&mut self, slot: &Slot) {
        match slot.residence.replace(Residence::Uncharged) {
            Residence::Queued(turn) => drop(self.queue.remove(&turn)),
            Residence::Held => self.held_bytes -= slot.bytes,
            Residence::Idle(kind, rank) => {
                let list = &mut self.idle[kind as usize];
                assert!(list.slots.remove(&rank).is_some(), "{:?} is missing from its list", slot.key);
                list.bytes -= slot.bytes;
                assert_eq!(list.bytes == 0, list.slots.is_empty(), "a list's size disagrees with its slots");
            }
            Residence::Uncharged => {}
        }
    }

    fn hold(&mut self, slot: &Slot) {
        self.held_bytes += slot.bytes;
        assert_eq!(slot.residence.replace(Residence::Held), Residence::Uncharged, "a slot is charged once");
    }

    /// Admits queued loads in order. A load that exceeds the whole budget runs alone.
    fn admit(&mut self) {
        while let Some(slot) = self.queue.values().next().cloned() {
            if self.held_bytes > 0 && self.committed_bytes() + slot.bytes > self.budget {
                break;
            }
            self.detach(&slot);
            self.charge(&slot);
            slot.changed.notify();
        }
    }

    fn charge(&mut self, slot: &Slot) {
        self.hold(slot);
        while self.bytes() > self.budget
            && let Some(victim) = self.victim()
        {
            self.forget(&victim);
        }
        assert!(self.bytes() <= self.budget.max(slot.bytes), "the cache exceeds its budget");
    }

    fn victim(&self) -> Option<Rc<Slot>> {
        let slots = |kind: IdleKind| self.idle[kind as usize].slots.values();
        let has_surplus_indexes = self.idle_bytes(IdleKind::Index) > self.budget / INDEX_SHARE;
        let block = slots(IdleKind::Block).next().filter(|_| !has_surplus_indexes);
        // The newest read-ahead is the furthest from being read.
        let index = slots(IdleKind::Index).next().or(slots(IdleKind::IndexAhead).next_back());
        block.or(index).or(slots(IdleKind::Reserved).next()).cloned()
    }

    /// The memory that a load must not take.
    fn committed_bytes(&self) -> usize {
        self.held_bytes + self.idle_bytes(IdleKind::Reserved)
    }

    fn idle_bytes(&self, kind: IdleKind) -> usize {
        self.idle[kind as usize].bytes
    }

    fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }
}
