//! A waiting fetch that any core can wake. Share fetches wait here, whereas a Fetch request watches its partitions
//! through its session.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, PartitionKey};
use smallvec::SmallVec;

use super::delayed::FetchId;
use super::state::{FetchWaker, Purgatory};
use crate::node::context::mailbox::message::{CoreMessage, core_task};

/// The registration of a waiting fetch. Dropping it unregisters the fetch.
pub(crate) struct DelayedFetch<R: Runtime> {
    purgatory: Rc<Purgatory<R>>,
    sequence: u64,
    waker: Rc<FetchWaker>,
}

impl<R: Runtime> DelayedFetch<R> {
    pub(crate) fn id(&self) -> FetchId {
        (self.purgatory.context.id, self.sequence)
    }

    /// Waits up to `limit` for a watched partition to change or be removed. Returns the cores that have reported a
    /// change since the previous call.
    pub(crate) async fn changed_cores(&self, limit: Duration) -> SmallVec<[CoreId; 4]> {
        if self.waker.changed_cores.borrow().is_empty() {
            self.purgatory.context.wait_at_most(limit, self.waker.signal.wait()).await;
        }
        self.waker.changed_cores.take()
    }

    /// Watches a partition of this core. Call this at most once.
    pub(crate) fn watch(&self, key: PartitionKey) {
        let purgatory = &self.purgatory;
        purgatory
            .watchers
            .borrow_mut()
            .delay_fetch(self.id(), vec![key], |key| purgatory.high_watermark(key));
    }
}

impl<R: Runtime> Drop for DelayedFetch<R> {
    fn drop(&mut self) {
        self.purgatory.fetches.unregister(self.sequence);
        self.purgatory.watchers.borrow_mut().end_fetch(self.id());
    }
}

impl<R: Runtime> Purgatory<R> {
    /// Creates a delayed fetch that watches no partitions yet.
    #[must_use]
    pub(in crate::node) fn delay_fetch(self: &Rc<Self>) -> DelayedFetch<R> {
        let (sequence, waker) = self.fetches.register();
        DelayedFetch { purgatory: self.clone(), sequence, waker }
    }

    /// Runs `work` on core `at`: immediately if that is this core, otherwise by cross-core message. Messages are
    /// delivered in order, so later calls to that core see the effect.
    fn run_at(self: &Rc<Self>, at: CoreId, work: impl FnOnce(&Rc<Self>) + Send + 'static) {
        if at == self.context.id {
            work(self)
        } else {
            self.context.mailbox.send(at, CoreMessage::Run(core_task(work)))
        }
    }

    /// Wakes the fetches, on any core, that watch a changed partition of this core.
    pub(super) fn wake_fetches(self: &Rc<Self>) {
        loop {
            let woken = self.watchers.borrow_mut().next_woken();
            let Some(id) = woken else { return };
            self.wake_fetch(id);
        }
    }

    /// Wakes the fetches, on any core, that watch a partition of this core, because records have arrived from the
    /// bucket.
    pub(in crate::node) fn wake_fetches_of(self: &Rc<Self>, key: PartitionKey) {
        self.watchers.borrow_mut().wake_fetches_of(key);
        self.shard.table().wake_observers(key);
        self.wake_fetches();
    }

    /// Wakes a delayed fetch, which may be on any core, and notifies it that a partition on this core has changed.
    pub(in crate::node) fn wake_fetch(self: &Rc<Self>, (at, sequence): FetchId) {
        let changed = self.context.id;
        self.run_at(at, move |purgatory| purgatory.fetches.wake(sequence, changed));
    }
}
