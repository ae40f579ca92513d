//! The memory budget of the reader: which indexes and blocks are loaded, kept and evicted.
//!
//! A slot is charged from the start of its load. While it is loading or has users, it is *held* and cannot be evicted.
//! Loads that a reader waits for are admitted in arrival order, and may evict everything that is not held. Read-ahead
//! never queues, and never evicts other read-ahead.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::rc::Rc;

use base::{Offset, PartitionKey, Signal};
use metadata::RemotePartition;
use uuid::Uuid;

use crate::error::RemoteError;
use crate::format::{Block, ObjectIndex};

/// The charge for a slot's bookkeeping, which bounds the number of tiny slots.
const SLOT_BYTES: usize = 512;

/// One part in this many of the budget is kept from block read-ahead, and indexes up to that size outlive idle
/// blocks. A sequential reader would otherwise flush the indexes that lead to its next object.
const INDEX_SHARE: usize = 8;

/// Identifies a remote log. Within it, an offset always belongs to the same block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct LogId {
    pub(super) key: PartitionKey,
    pub(super) generation: u64,
    pub(super) store: Uuid,
}

impl LogId {
    pub(super) fn of(partition: &RemotePartition) -> LogId {
        LogId { key: partition.key, generation: partition.generation, store: partition.store }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum SlotKey {
    /// The index of the object with this ID.
    Index(Uuid),
    Block {
        log: LogId,
        end: Offset,
        base: Offset,
    },
}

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
    ReadAhead,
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
    /// Whether a stream has loaded the slot, and has yet to use it.
    is_ahead: Cell<bool>,
    /// Whether a consumer has read the block to its end.
    is_finished: Cell<bool>,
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
    idle: [IdleList; 3],
    held_bytes: usize,
    sequence: u64,
}

impl Cache {
    pub(super) fn new(budget: usize) -> Cache {
        let (slots, queue) = (BTreeMap::new(), BTreeMap::new());
        Cache { budget, slots, queue, idle: Default::default(), held_bytes: 0, sequence: 0 }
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

    /// Creates a slot for read-ahead, if there is memory to spare. Its load may start at once.
    pub(super) fn reserve_ahead(&mut self, key: SlotKey, bytes: usize) -> Option<Rc<Slot>> {
        let needed = self.held_bytes + self.idle_bytes(IdleKind::ReadAhead) + SLOT_BYTES + bytes;
        // Indexes may use more, because a stream whose blocks had taken all memory would load its indexes one by one.
        let reserved = self.budget / INDEX_SHARE / if matches!(key, SlotKey::Index(_)) { 2 } else { 1 };
        if !self.queue.is_empty() || needed > self.budget - reserved {
            return None;
        }
        let slot = self.insert(key, bytes, Residence::Uncharged);
        slot.is_ahead.set(true);
        self.charge(&slot);
        Some(slot)
    }

    pub(super) fn add_user(&mut self, slot: &Rc<Slot>) {
        slot.users.set(slot.users.get() + 1);
        self.settle(slot);
    }

    /// Removes a user. A load that is still queued is cancelled with its last user.
    pub(super) fn remove_user(&mut self, slot: &Rc<Slot>) {
        slot.users.set(slot.users.get() - 1);
        self.settle(slot);
    }

    /// Stores the result of a load. A failed slot costs no memory, and stays until [`Cache::forget`].
    pub(super) fn complete(&mut self, slot: &Rc<Slot>, result: Result<SlotContent, RemoteError>) {
        slot.result.get_or_init(|| result);
        self.settle(slot);
        slot.changed.notify();
    }

    /// Protects a slot from eviction by read-ahead, or ends that protection. Returns whether the slot exists.
    pub(super) fn set_ahead(&mut self, key: &SlotKey, is_ahead: bool) -> bool {
        let Some(slot) = self.get(key) else { return false };
        if slot.is_ahead.replace(is_ahead) != is_ahead {
            self.settle(&slot);
        }
        true
    }

    /// Records that a consumer has read from a block.
    pub(super) fn touch(&mut self, slot: &Rc<Slot>, reached_end: bool) {
        if reached_end {
            slot.is_ahead.set(false);
            slot.is_finished.set(true);
            slot.changed.notify();
        }
        if !slot.is_ahead.get() {
            self.settle(slot);
        }
    }

    /// Removes a slot, so that the next request for its key starts a new load.
    pub(super) fn forget(&mut self, slot: &Slot) {
        self.detach(slot);
        self.slots.remove(&slot.key);
    }

    fn insert(&mut self, key: SlotKey, bytes: usize, residence: Residence) -> Rc<Slot> {
        let slot = Rc::new(Slot {
            key,
            bytes: bytes + SLOT_BYTES,
            residence: Cell::new(residence),
            users: Cell::new(0),
            is_ahead: Cell::new(false),
            is_finished: Cell::new(false),
            result: OnceCell::new(),
            changed: Signal::new(),
        });
        self.slots.insert(key, slot.clone());
        slot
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
                    _ if slot.is_ahead.get() => IdleKind::ReadAhead,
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
                list.slots.remove(&rank);
                list.bytes -= slot.bytes;
            }
            Residence::Uncharged => {}
        }
    }

    fn hold(&mut self, slot: &Slot) {
        self.held_bytes += slot.bytes;
        slot.residence.set(Residence::Held);
    }

    /// Admits queued loads in order. A load that exceeds the whole budget runs alone.
    fn admit(&mut self) {
        while let Some(slot) = self.queue.values().next().cloned() {
            if self.held_bytes > 0 && self.held_bytes + slot.bytes > self.budget {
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
    }

    fn victim(&self) -> Option<Rc<Slot>> {
        let slots = |kind: IdleKind| self.idle[kind as usize].slots.values();
        let has_surplus_indexes = self.idle_bytes(IdleKind::Index) > self.budget / INDEX_SHARE;
        let block = slots(IdleKind::Block).next().filter(|_| !has_surplus_indexes);
        // The newest read-ahead is the furthest from being read.
        block.or(slots(IdleKind::Index).next()).or(slots(IdleKind::ReadAhead).next_back()).cloned()
    }

    fn idle_bytes(&self, kind: IdleKind) -> usize {
        self.idle[kind as usize].bytes
    }

    fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }
}
