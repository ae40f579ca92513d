//! A fetch that waits for new records in partitions on any core.
//!
//! The fetch registers with each core once and unregisters when it ends, instead of after every wakeup. In between,
//! those cores notify it of every change.

use std::rc::Rc;

use smallvec::SmallVec;

use crate::base::{CoreId, PartitionKey, Signal};
use crate::io::Runtime;
use crate::node::core::Core;
use crate::node::limits::WATCHED_PARTITIONS_MAX;
use crate::node::mailbox::message::CoreMessage;

/// The registration of a waiting fetch. Dropping it unregisters the fetch from all cores.
pub struct DelayedFetch<R: Runtime> {
    core: Rc<Core<R>>,
    sequence: u64,
    signal: Rc<Signal>,
    /// The cores with which the fetch is registered.
    cores: SmallVec<[CoreId; 4]>,
}

impl<R: Runtime> DelayedFetch<R> {
    /// The signal that is notified when a watched partition changes or is removed.
    #[must_use]
    pub fn signal(&self) -> &Signal {
        &self.signal
    }

    /// Watches up to [`WATCHED_PARTITIONS_MAX`] partitions on core `at`. Call this at most once per core, and check the partitions
    /// again afterwards, because earlier changes are not reported.
    pub fn watch(&mut self, at: CoreId, keys: impl Iterator<Item = PartitionKey>) {
        let (id, keys) = ((self.core.id, self.sequence), keys.take(WATCHED_PARTITIONS_MAX).collect());
        self.cores.push(at);
        self.core.run_at(at, move |core| {
            core.purgatory.borrow_mut().delay_fetch(id, keys, |key| core.high_watermark(key));
        });
    }
}

impl<R: Runtime> Drop for DelayedFetch<R> {
    fn drop(&mut self) {
        let id = (self.core.id, self.sequence);
        self.core.fetches.unregister(self.sequence);
        for &at in &self.cores {
            self.core.run_at(at, move |core| core.purgatory.borrow_mut().end_fetch(id));
        }
    }
}

impl<R: Runtime> Core<R> {
    /// Creates a delayed fetch that watches no partitions yet.
    #[must_use]
    pub fn delay_fetch(self: &Rc<Self>) -> DelayedFetch<R> {
        let (sequence, signal) = self.fetches.register();
        DelayedFetch { core: self.clone(), sequence, signal, cores: SmallVec::new() }
    }

    /// Runs `work` on core `at`: immediately if that is this core, otherwise by cross-core message. Messages are
    /// delivered in order, so later calls to that core see the effect.
    fn run_at(self: &Rc<Self>, at: CoreId, work: impl FnOnce(&Rc<Core<R>>) + Send + 'static) {
        if at == self.id { work(self) } else { self.mailbox.send(at, CoreMessage::Run(Box::new(work))) }
    }

    /// Wakes the fetches, on any core, that watch a changed partition of this core.
    pub(super) fn wake_fetches(self: &Rc<Self>) {
        loop {
            let woken = self.purgatory.borrow_mut().next_woken();
            let Some((at, sequence)) = woken else { return };
            self.run_at(at, move |core| core.fetches.wake(sequence));
        }
    }
}
