//! The state of the purgatory.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use base::io::Runtime;
use base::{CoreId, Signal};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use storage::shard::{Shard, Ticket};

use super::delayed::WatchLists;
use super::produce::{AckedFrame, UnackedProduce};
use crate::node::client::connection::outbox::Outbox;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::context::core_context::CoreContext;
use crate::node::context::sync::ticket_queue::TicketQueue;

/// One core's delayed produce and fetch requests.
pub struct Purgatory<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    /// Operations that wait for the high watermark of a local partition.
    pub(super) watchers: RefCell<WatchLists<UnackedProduce<R>>>,
    /// Fetch requests that wait for data.
    pub(super) fetches: DelayedFetches,
    /// The `acks=1` requests, which wait only for the local journal.
    pub(super) queue: RefCell<TicketQueue<UnackedProduce<R>>>,
    pub(super) outboxes_to_flush: RefCell<Vec<Rc<Outbox<RecordBytes<R>>>>>,
    pub(super) frame: Cell<Option<AckedFrame>>,
    /// The journal position of the last frame that was recorded in the flush metrics.
    pub(super) last_counted_ticket: Cell<Ticket>,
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

/// Wakes one delayed fetch, and records which cores reported a change.
#[derive(Default)]
pub(super) struct FetchWaker {
    pub(super) signal: Signal,
    pub(super) changed_cores: RefCell<SmallVec<[CoreId; 4]>>,
}

/// The delayed fetches that one core serves.
#[derive(Default)]
pub(super) struct DelayedFetches {
    /// The waker of each fetch, by sequence number.
    wakers: RefCell<FxHashMap<u64, Rc<FetchWaker>>>,
    /// The most recently assigned sequence number.
    last_sequence: Cell<u64>,
}

impl DelayedFetches {
    /// Wakes every delayed fetch.
    fn wake_all(&self) {
        let all: Vec<Rc<FetchWaker>> = self.wakers.borrow().values().cloned().collect();
        all.iter().for_each(|waker| waker.signal.notify());
    }

    /// Registers a fetch and returns its sequence number and waker.
    pub(super) fn register(&self) -> (u64, Rc<FetchWaker>) {
        let (sequence, waker) = (self.last_sequence.get() + 1, Rc::<FetchWaker>::default());
        self.last_sequence.set(sequence);
        self.wakers.borrow_mut().insert(sequence, waker.clone());
        (sequence, waker)
    }

    pub(super) fn unregister(&self, sequence: u64) {
        self.wakers.borrow_mut().remove(&sequence);
    }

    /// Wakes a fetch, if it is still registered, because a partition on `core` has changed.
    pub(super) fn wake(&self, sequence: u64, core: CoreId) {
        let Some(waker) = self.wakers.borrow().get(&sequence).cloned() else { return };
        if !waker.changed_cores.borrow().contains(&core) {
            waker.changed_cores.borrow_mut().push(core);
        }
        waker.signal.notify();
    }
}
