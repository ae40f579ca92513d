//! A fetch that waits for new records in partitions on any core.
//!
//! The fetch registers with each core once and unregisters when it ends, instead of after every wakeup. In between,
//! those cores notify it of every change.

use std::rc::Rc;

use smallvec::SmallVec;

use super::state::Purgatory;
use crate::base::{CoreId, PartitionKey, Signal};
use crate::io::Runtime;
use crate::node::limits::WATCHED_PARTITIONS_MAX;
use crate::node::mailbox::message::{CoreMessage, core_task};

/// The registration of a waiting fetch. Dropping it unregisters the fetch from all cores.
pub(crate) struct DelayedFetch<R: Runtime> {
    purgatory: Rc<Purgatory<R>>,
    sequence: u64,
    signal: Rc<Signal>,
    /// The cores with which the fetch is registered.
    cores: SmallVec<[CoreId; 4]>,
}

impl<R: Runtime> DelayedFetch<R> {
    /// The signal that is notified when a watched partition changes or is removed.
    #[must_use]
    pub(crate) fn signal(&self) -> &Signal {
        &self.signal
    }

    /// Watches up to [`WATCHED_PARTITIONS_MAX`] partitions on core `at`. Call this at most once per core, and check the partitions
    /// again afterwards, because earlier changes are not reported.
    pub(crate) fn watch(&mut self, at: CoreId, keys: impl Iterator<Item = PartitionKey>) {
        let (id, keys) =
            ((self.purgatory.context.id, self.sequence), keys.take(WATCHED_PARTITIONS_MAX).collect());
        self.cores.push(at);
        self.purgatory.run_at(at, move |purgatory| {
            purgatory.watchers.borrow_mut().delay_fetch(id, keys, |key| purgatory.high_watermark(key));
        });
    }
}

impl<R: Runtime> Drop for DelayedFetch<R> {
    fn drop(&mut self) {
        let id = (self.purgatory.context.id, self.sequence);
        self.purgatory.fetches.unregister(self.sequence);
        for &at in &self.cores {
            self.purgatory.run_at(at, move |purgatory| purgatory.watchers.borrow_mut().end_fetch(id));
        }
    }
}

impl<R: Runtime> Purgatory<R> {
    /// Creates a delayed fetch that watches no partitions yet.
    #[must_use]
    pub(in crate::node) fn delay_fetch(self: &Rc<Self>) -> DelayedFetch<R> {
        let (sequence, signal) = self.fetches.register();
        DelayedFetch { purgatory: self.clone(), sequence, signal, cores: SmallVec::new() }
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
            let Some((at, sequence)) = woken else { return };
            self.run_at(at, move |purgatory| purgatory.fetches.wake(sequence));
        }
    }
}
