//! The state of the purgatory.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use rustc_hash::FxHashMap;

use super::delayed::WatchLists;
use super::produce::{AckedFrame, UnackedProduce};
use crate::base::Signal;
use crate::io::Runtime;
use crate::node::connection::outbox::Outbox;
use crate::node::connection::piece::RecordBytes;
use crate::node::context::CoreContext;
use crate::shard::Shard;

/// One core's delayed produce and fetch requests.
pub struct Purgatory<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    /// Operations that wait for the high watermark of a local partition.
    pub(super) watchers: RefCell<WatchLists<UnackedProduce<R>>>,
    /// Fetch requests that wait for data.
    pub(super) fetches: DelayedFetches,
    /// The `acks=1` requests, which wait only for the local journal. Frames become durable in order, so a FIFO queue
    /// suffices and a commit visits only the requests that it completes.
    pub(super) queue: RefCell<VecDeque<UnackedProduce<R>>>,
    pub(super) outboxes_to_flush: RefCell<Vec<Rc<Outbox<RecordBytes<R>>>>>,
    pub(super) frame: Cell<Option<AckedFrame>>,
    /// The ticket of the last frame recorded in the flush metrics.
    pub(super) last_counted_ticket: Cell<u64>,
}

impl<R: Runtime> Purgatory<R> {
    pub(in crate::node) fn new(context: &Rc<CoreContext<R>>, shard: &Shard<R::Disk>) -> Rc<Self> {
        context.register(Purgatory {
            context: context.clone(),
            shard: shard.clone(),
            watchers: RefCell::default(),
            fetches: DelayedFetches::default(),
            queue: RefCell::default(),
            outboxes_to_flush: RefCell::default(),
            frame: Cell::default(),
            last_counted_ticket: Cell::default(),
        })
    }

    /// Asserts the invariants.
    pub(in crate::node) fn check(&self) {
        self.watchers.borrow().check();
    }

    /// Wakes every delayed fetch that this core serves.
    pub(in crate::node) fn wake_all_fetches(&self) {
        self.fetches.wake_all();
    }
}

/// The delayed fetches that one core serves.
#[derive(Default)]
pub(super) struct DelayedFetches {
    /// The wakeup signal of each fetch, by sequence number.
    signals: RefCell<FxHashMap<u64, Rc<Signal>>>,
    /// The most recently assigned sequence number.
    last_sequence: Cell<u64>,
}

impl DelayedFetches {
    /// Wakes every delayed fetch.
    fn wake_all(&self) {
        let all: Vec<Rc<Signal>> = self.signals.borrow().values().cloned().collect();
        all.iter().for_each(|signal| signal.notify());
    }

    /// Registers a fetch and returns its sequence number and wakeup signal.
    pub(super) fn register(&self) -> (u64, Rc<Signal>) {
        let (sequence, signal) = (self.last_sequence.get() + 1, Rc::new(Signal::new()));
        self.last_sequence.set(sequence);
        self.signals.borrow_mut().insert(sequence, signal.clone());
        (sequence, signal)
    }

    pub(super) fn unregister(&self, sequence: u64) {
        self.signals.borrow_mut().remove(&sequence);
    }

    /// Wakes a fetch if it is still registered.
    pub(super) fn wake(&self, sequence: u64) {
        let signal = self.signals.borrow().get(&sequence).cloned();
        signal.iter().for_each(|signal| signal.notify());
    }
}
