//! The loads of fetches, which cannot wait for them.
//!
//! A fetch that misses a block takes up to three steps, and is woken after each:
//!
//! 1. A task locates the block, which gives it a size and a *turn*.
//! 2. The fetch asks again. The blocks that it asks for are reserved in turn, as far as the consumer's share allows.
//! 3. A task downloads the block, and pins it while fetches keep reading it.
//!
//! Only a fetch starts a download, so a consumer that has stopped fetching causes none.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use base::{Instant, Offset, PartitionKey};
use metadata::RemotePartition;

use super::hooks::until;
use super::keys::{ConsumerId, LogId, RemotePosition};
use super::loader::{FAILURE_MEMORY, Loader, ObjectPart, SlotPin};
use super::search::locate_block;
use crate::error::RemoteError;

/// Bounds the tasks that clients can start by fetching at many offsets. Further fetches get no records, and try again.
const TASKS_MAX: usize = 4096;

/// Bounds the memory of the blocks that wait for their turn. It is enough for about 15,000.
const LOCATED_BYTES_MAX: usize = 4 << 20;

/// How long a loaded block stays pinned without a read. The pin matters when consumers outnumber the blocks that fit in
/// memory, because they then take reservations from each other.
const PIN_TIME: Duration = Duration::from_secs(1);

/// How often reads can extend a pin, which other loads may be waiting for.
const PIN_PERIODS_MAX: usize = 10;

/// How often a waiting fetch asks again for space in its share.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

type ReadKey = (LogId, Offset);

/// A block that waits for its download.
#[derive(Debug)]
struct LocatedBlock {
    part: ObjectPart,
    turn: u64,
    asked_at: Instant,
}

impl LocatedBlock {
    fn memory_bytes(&self) -> usize {
        size_of::<(ReadKey, LocatedBlock)>() + self.part.heap_bytes()
    }
}

#[derive(Debug, Default)]
struct LocatedBlocks {
    blocks: BTreeMap<ReadKey, LocatedBlock>,
    bytes: usize,
}

impl LocatedBlocks {
    fn insert(&mut self, key: ReadKey, block: LocatedBlock) {
        self.remove(&key);
        if self.bytes > LOCATED_BYTES_MAX {
            let mut by_age = Vec::from_iter(self.blocks.iter().map(|(key, block)| (block.asked_at, *key)));
            by_age.sort_unstable();
            for (_, key) in &by_age[..by_age.len().div_ceil(4)] {
                self.remove(key);
            }
        }
        self.bytes += block.memory_bytes();
        self.blocks.insert(key, block);
    }

    fn remove(&mut self, key: &ReadKey) -> Option<ObjectPart> {
        let block = self.blocks.remove(key)?;
        self.bytes -= block.memory_bytes();
        Some(block.part)
    }
}

#[derive(Debug)]
pub(super) struct PendingReads {
    loader: Rc<Loader>,
    /// The reads that have a task, with their recent failure.
    tasks: RefCell<BTreeMap<ReadKey, OnceCell<RemoteError>>>,
    located: RefCell<LocatedBlocks>,
    next_turn: Cell<u64>,
    /// The turns that fetches have just asked for. A task grants them, once a fetch has listed all of its partitions.
    asked: RefCell<Vec<(u64, ConsumerId, ReadKey)>>,
    /// The partition whose turn is next, for each consumer that was recently refused.
    refused: RefCell<BTreeMap<ConsumerId, PartitionKey>>,
}

impl PendingReads {
    pub(super) fn new(loader: Rc<Loader>) -> Rc<PendingReads> {
        let (tasks, located, next_turn, asked, refused) = Default::default();
        Rc::new(PendingReads { loader, tasks, located, next_turn, asked, refused })
    }

    /// Takes the next step towards loading the block at `position`, or returns the recent failure of that load.
    pub(super) fn request(
        self: &Rc<Self>,
        partition: &RemotePartition,
        position: RemotePosition,
    ) -> Result<(), RemoteError> {
        let (key, hooks) = ((LogId::of(partition), position.from), &self.loader.hooks);
        if let Some(error) = self.tasks.borrow().get(&key) {
            return error.get().cloned().map_or(Ok(()), Err);
        }
        if self.tasks.borrow().len() >= TASKS_MAX || self.join_load(key) {
            return Ok(());
        }
        if let Some(block) = self.located.borrow_mut().blocks.get_mut(&key) {
            block.asked_at = (hooks.now)();
            let mut asked = self.asked.borrow_mut();
            if asked.is_empty() {
                (hooks.spawn)(Box::pin(self.clone().grant()));
            }
            asked.push((block.turn, position.consumer, key));
            return Ok(());
        }
        self.tasks.borrow_mut().insert(key, OnceCell::new());
        let turn = self.next_turn.replace(self.next_turn.get() + 1);
        (hooks.spawn)(Box::pin(self.clone().locate(*partition, key, turn)));
        Ok(())
    }

    /// Records that the block at `from` is in memory.
    pub(super) fn forget(&self, log: LogId, from: Offset) {
        self.located.borrow_mut().remove(&(log, from));
    }

    async fn locate(self: Rc<Self>, partition: RemotePartition, key: ReadKey, turn: u64) {
        let hooks = &self.loader.hooks;
        match locate_block(&self.loader, &partition, key.1).await {
            Ok(part) => {
                self.located.borrow_mut().insert(key, LocatedBlock { part, turn, asked_at: (hooks.now)() });
                self.tasks.borrow_mut().remove(&key);
                (hooks.on_loaded)(partition.key);
            }
            Err(error) => self.fail(key, error).await,
        }
    }

    async fn grant(self: Rc<Self>) {
        let (mut asked, mut full) = (self.asked.take(), BTreeSet::new());
        let has_timer = !self.refused.borrow().is_empty();
        asked.sort_unstable_by_key(|&(turn, consumer, _)| (turn, consumer));
        for (turn, consumer, key) in asked {
            // A later, smaller block must not overtake a refused one.
            if !full.contains(&consumer) && !self.try_load(turn, consumer, key) {
                full.insert(consumer);
                self.refused.borrow_mut().insert(consumer, key.0.key);
            }
        }
        if !has_timer && !full.is_empty() {
            (self.loader.hooks.sleep)(RETRY_INTERVAL).await;
            self.refused.take().into_values().for_each(&self.loader.hooks.on_loaded);
        }
    }

    /// Starts the download of a located block. Returns false if the consumer's share is full.
    fn try_load(self: &Rc<Self>, turn: u64, consumer: ConsumerId, key: ReadKey) -> bool {
        if self.tasks.borrow().contains_key(&key) || self.join_load(key) {
            return true;
        }
        let mut located = self.located.borrow_mut();
        if !located.blocks.get(&key).is_some_and(|block| self.loader.reserve(consumer, turn, &block.part)) {
            return false;
        }
        let part = located.remove(&key).expect("the block is located");
        self.spawn_hold(key, self.loader.pin(part));
        true
    }

    /// Waits for a load that read-ahead or another read has started. Returns false if there is none.
    fn join_load(self: &Rc<Self>, key: ReadKey) -> bool {
        let Some(pin) = self.loader.pin_known_block(key.0, key.1) else { return false };
        self.spawn_hold(key, pin);
        true
    }

    fn spawn_hold(self: &Rc<Self>, key: ReadKey, pin: SlotPin) {
        self.tasks.borrow_mut().insert(key, OnceCell::new());
        (self.loader.hooks.spawn)(Box::pin(self.clone().hold(key, pin)));
    }

    async fn hold(self: Rc<Self>, key: ReadKey, pin: SlotPin) {
        let pin = match pin.loaded().await {
            Ok(pin) => pin,
            Err(error) => return self.fail(key, error).await,
        };
        let (hooks, slot) = (&self.loader.hooks, &pin.slot);
        (hooks.on_loaded)(key.0.key);
        for _ in 0..PIN_PERIODS_MAX {
            let read_to = slot.read_to();
            hooks.wait_at_most(PIN_TIME, until(&slot.changed, || slot.is_finished())).await;
            if slot.read_to() == read_to {
                break;
            }
        }
        self.tasks.borrow_mut().remove(&key);
    }

    async fn fail(&self, key: ReadKey, error: RemoteError) {
        let hooks = &self.loader.hooks;
        let is_transient = self.tasks.borrow()[&key].get_or_init(|| error).is_transient();
        (hooks.on_loaded)(key.0.key);
        (hooks.sleep)(FAILURE_MEMORY).await;
        self.tasks.borrow_mut().remove(&key);
        // A fetch keeps waiting while the bucket is unavailable, and nothing else would wake it.
        if is_transient {
            (hooks.on_loaded)(key.0.key);
        }
    }
}
