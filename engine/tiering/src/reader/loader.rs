//! Downloads and checks indexes and blocks, once for all their readers, and reports failures.

use std::cell::{RefCell, RefMut};
use std::rc::Rc;
use std::time::Duration;

use base::{LogRateLimiter, Offset};
use metadata::RemoteObject;
use tracing::{error, warn};

use super::cache::{Cache, Slot, SlotContent};
use super::hooks::{ReaderHooks, until};
use super::keys::{ConsumerId, LogId, SlotKey};
use super::shares::BlockDemand;
use crate::bucket::Bucket;
use crate::error::RemoteError;
use crate::format::{Block, BlockRef, ObjectIndex};
use crate::names;

/// How long a failure is returned without a new request. Consumers retry an error at once, or after 100 ms.
pub(super) const FAILURE_MEMORY: Duration = Duration::from_secs(1);

/// A block of an object, or its index.
#[derive(Debug)]
pub(super) struct ObjectPart {
    log: LogId,
    object: RemoteObject,
    block: Option<BlockRef>,
}

impl ObjectPart {
    pub(super) fn index(log: LogId, object: RemoteObject) -> ObjectPart {
        ObjectPart { log, object, block: None }
    }

    pub(super) fn block(log: LogId, object: RemoteObject, block: BlockRef) -> ObjectPart {
        ObjectPart { log, object, block: Some(block) }
    }

    pub(super) fn key(&self) -> SlotKey {
        match &self.block {
            Some(block) => SlotKey::Block { log: self.log, end: block.info.end, base: block.info.base },
            None => SlotKey::Index(self.object.id),
        }
    }

    /// The heap memory of this description.
    pub(super) fn heap_bytes(&self) -> usize {
        self.block.as_ref().map_or(0, |block| size_of_val(&*block.aborted))
    }

    fn memory_bytes(&self) -> usize {
        self.block.as_ref().map_or(ObjectIndex::memory_bytes(&self.object), BlockRef::memory_bytes)
    }

    async fn download(self, bucket: &Bucket) -> Result<SlotContent, RemoteError> {
        let ObjectPart { log, object, block } = self;
        let name = names::object(log.store, log.generation, log.key, &object);
        let range = block.as_ref().map_or(ObjectIndex::range(&object), |block| block.info.range());
        if range.is_empty() {
            return Err(RemoteError::corrupt(&name, "it has no index"));
        }
        let bytes = bucket.get(&name, range).await.map_err(|error| RemoteError::from_store(&name, error))?;
        let content = match block {
            Some(block) => block.verify(bytes).map(SlotContent::Block),
            None => ObjectIndex::decode(&object, &bytes).map(SlotContent::Index),
        };
        content.map_err(|reason| RemoteError::corrupt(&name, reason))
    }
}

/// Keeps a slot from being evicted. A task must not wait for another load while it has a pin, because tasks that did
/// could fill the budget and wait for each other.
#[derive(Debug)]
pub(super) struct SlotPin {
    loader: Rc<Loader>,
    pub(super) slot: Rc<Slot>,
}

impl SlotPin {
    /// Waits for the slot's load.
    pub(super) async fn loaded(self) -> Result<SlotPin, RemoteError> {
        until(&self.slot.changed, || self.slot.result().is_some()).await;
        match self.slot.result() {
            Some(Err(error)) => Err(error.clone()),
            _ => Ok(self),
        }
    }

    pub(super) fn block(&self) -> &Block {
        self.slot.block().expect("the slot is a loaded block")
    }
}

impl Drop for SlotPin {
    fn drop(&mut self) {
        self.loader.cache().remove_user(&self.slot);
    }
}

#[derive(Debug)]
pub(super) struct Loader {
    pub(super) hooks: ReaderHooks,
    bucket: Rc<Bucket>,
    cache: RefCell<Cache>,
    log_limiter: LogRateLimiter,
}

impl Loader {
    pub(super) fn new(bucket: Rc<Bucket>, budget: usize, hooks: ReaderHooks) -> Rc<Loader> {
        let cache = RefCell::new(Cache::new(budget));
        Rc::new(Loader { hooks, bucket, cache, log_limiter: LogRateLimiter::default() })
    }

    pub(super) fn cache(&self) -> RefMut<'_, Cache> {
        self.cache.borrow_mut()
    }

    /// Loads an object's index, and returns what `extract` takes from it.
    pub(super) async fn with_index<T>(
        self: &Rc<Self>,
        log: LogId,
        object: RemoteObject,
        extract: impl FnOnce(&ObjectIndex) -> T,
    ) -> Result<T, RemoteError> {
        let pin = self.pin(ObjectPart::index(log, object)).loaded().await?;
        match pin.slot.result() {
            Some(Ok(SlotContent::Index(index))) => Ok(extract(index)),
            _ => unreachable!("the slot is a loaded index"),
        }
    }

    /// Pins a part, and queues its load unless it is cached or loading.
    pub(super) fn pin(self: &Rc<Self>, part: ObjectPart) -> SlotPin {
        let known = self.cache().get(&part.key());
        if let Some(slot) = known {
            return self.pin_slot(slot);
        }
        let slot = self.cache().enqueue(part.key(), part.memory_bytes());
        self.spawn_load(slot.clone(), part);
        SlotPin { loader: self.clone(), slot }
    }

    /// Pins the block that covers `offset`, if it is cached or loading. That needs no index.
    pub(super) fn pin_known_block(self: &Rc<Self>, log: LogId, offset: Offset) -> Option<SlotPin> {
        let slot = self.cache().block_at(log, offset)?;
        Some(self.pin_slot(slot))
    }

    fn pin_slot(self: &Rc<Self>, slot: Rc<Slot>) -> SlotPin {
        self.cache().add_user(&slot);
        SlotPin { loader: self.clone(), slot }
    }

    /// Reserves a block that a fetch has missed, and that the caller pins at once. Returns false if the share is full.
    pub(super) fn reserve(&self, consumer: ConsumerId, turn: u64, part: &ObjectPart) -> bool {
        let (mut cache, demand) = (self.cache(), (consumer, BlockDemand::Fetch { turn }));
        // Any blocks that the consumer has in this log are from before a seek.
        cache.release_below(consumer, part.log, Offset(i64::MAX));
        cache.reserve(demand, part.key(), part.memory_bytes(), (self.hooks.now)())
    }

    /// Loads an index ahead of its use. Returns false if there is no memory to spare.
    pub(super) fn prefetch_index(self: &Rc<Self>, part: ObjectPart) -> bool {
        self.cache().set_ahead(&part.key(), true);
        self.prefetch(part)
    }

    /// Loads a block ahead of its use. Returns false if the consumer has no memory to spare.
    pub(super) fn prefetch_block(self: &Rc<Self>, consumer: ConsumerId, part: ObjectPart) -> bool {
        let demand = (consumer, BlockDemand::ReadAhead);
        let is_reserved = self.cache().reserve(demand, part.key(), part.memory_bytes(), (self.hooks.now)());
        is_reserved && self.prefetch(part)
    }

    fn prefetch(self: &Rc<Self>, part: ObjectPart) -> bool {
        if self.cache().get(&part.key()).is_some() {
            return true;
        }
        let Some(slot) = self.cache().admit_ahead(part.key(), part.memory_bytes()) else { return false };
        self.spawn_load(slot, part);
        true
    }

    fn spawn_load(self: &Rc<Self>, slot: Rc<Slot>, part: ObjectPart) {
        (self.hooks.spawn)(Box::pin(self.clone().load(slot, part)));
    }

    async fn load(self: Rc<Self>, slot: Rc<Slot>, part: ObjectPart) {
        until(&slot.changed, || !slot.is_queued()).await;
        if !slot.is_held() {
            return;
        }
        let result = part.download(&self.bucket).await;
        let failure = result.as_ref().err().cloned();
        self.cache().complete(&slot, result);
        let Some(error) = failure else { return };
        self.report(&error);
        // A consumer that reaches a block after its read-ahead timed out deserves an attempt of its own.
        if slot.has_users() || !error.is_transient() {
            (self.hooks.sleep)(FAILURE_MEMORY).await;
        }
        self.cache().forget(&slot);
    }

    /// Logs and counts a failed read.
    pub(super) fn report(&self, error: &RemoteError) {
        let now = (self.hooks.now)();
        if error.is_transient() {
            if let Some(suppressed) = self.log_limiter.admit(now) {
                warn!(%error, suppressed, "cannot read from the bucket; remote reads wait until it responds");
            }
            return;
        }
        self.bucket.count_unreadable();
        if let Some(suppressed) = self.log_limiter.admit(now) {
            error!(
                %error,
                suppressed,
                "tiered records are unreadable; if this persists and no intact copy of the object can be restored, move \
                 consumers past them"
            );
        }
    }
}
