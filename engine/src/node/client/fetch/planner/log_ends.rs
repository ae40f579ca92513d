//! The ends of the logs that a core's consumers read, on any core. The consumers share one entry per partition.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, Instant, Offset, PartitionKey};
use bytes::Bytes;
use rustc_hash::FxHashMap;
use storage::shard::{CommittedBatches, Isolation, LogBounds, LogObserver, LogSummary, PeekPosition, Shard};

use super::charge::FetchCharge;
use super::feed::{LogUpdate, Subscription, UpdateFeed};
use crate::node::client::fetch::session::Watchers;
use crate::node::context::core_context::CoreContext;
use crate::node::context::mailbox::message::core_task;

/// An entry is dropped after this many updates or sweeps without a watch. It outlives its watches because clients leave
/// a partition out of their fetches while they process its records.
const UNWATCHED_MAX: u8 = 8;

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The estimated memory of an entry, including its observer on the hosting core.
const LOG_END_BYTES: usize = 640;

/// The number of updates whose records a core keeps.
const PUSHES_KEPT_MAX: usize = 128;

/// The latest known end of one log.
#[derive(Default)]
pub(crate) struct LogEnd {
    pub(crate) watchers: Rc<Watchers>,
    /// `None` before the first update, and after the partition has left its core.
    summary: Cell<Option<LogSummary>>,
    /// See [`LogUpdate::committed`].
    committed: Cell<Option<(Offset, usize)>>,
    records: RefCell<Weak<Bytes>>,
    /// `None` for a partition of this core.
    subscription: Option<Arc<Subscription>>,
    unwatched: Cell<u8>,
}

impl LogEnd {
    /// Returns the log's bounds and the bytes available at `position`, or `None` if only the log itself can tell.
    pub(super) fn peek(&self, position: PeekPosition) -> Option<(LogBounds, usize)> {
        let LogSummary { bounds, last_batch_epoch, has_transactions, is_end_lost } = self.summary.get()?;
        if is_end_lost {
            return None;
        }

        let PeekPosition { from, last_epoch, isolation, .. } = position;
        let cannot_diverge = last_epoch.0 < 0
            || last_epoch == bounds.leader_epoch
            || (last_epoch < bounds.leader_epoch && Some(last_epoch) == last_batch_epoch);
        if !cannot_diverge || from < bounds.log_start || from > bounds.high_watermark {
            return None;
        }
        if from >= bounds.end_for(isolation) {
            return Some((bounds, 0));
        }
        let (first, bytes) = self.committed.get()?;
        let needs_aborted = isolation == Isolation::ReadCommitted && has_transactions;
        (first == from && !needs_aborted).then_some((bounds, bytes))
    }

    /// The batches that [`Self::peek`] counts, for as long as this core has a copy.
    pub(super) fn records(&self) -> Weak<Bytes> {
        self.records.borrow().clone()
    }

    /// The subscription, if the hosting core may not have started it.
    pub(super) fn pending_subscription(&self) -> Option<Arc<Subscription>> {
        self.subscription.as_ref().filter(|_| self.summary.get().is_none()).cloned()
    }

    /// Counts an update or a sweep, and returns whether the entry is still needed.
    fn age(&self) -> bool {
        self.unwatched.update(|count| if self.watchers.is_empty() { count + 1 } else { 0 });
        self.unwatched.get() < UNWATCHED_MAX
    }
}

struct LocalObserver(Weak<LogEnd>);

impl LogObserver for LocalObserver {
    fn is_cancelled(&self) -> bool {
        self.0.strong_count() == 0
    }

    fn on_change(&self, summary: Option<LogSummary>, _: Option<CommittedBatches<'_>>) {
        if let Some(end) = self.0.upgrade() {
            end.summary.set(summary);
            end.watchers.fire();
        }
    }
}

/// One core's log ends, by hosting core and partition.
pub(crate) struct LogEnds<R: Runtime> {
    core: CoreId,
    shard: Shard<R::Disk>,
    ends: RefCell<FxHashMap<(CoreId, PartitionKey), Rc<LogEnd>>>,
    feed: UpdateFeed,
    /// The records of the latest updates, oldest first.
    pushed: RefCell<VecDeque<Rc<Bytes>>>,
    swept_at: Cell<Instant>,
    charge: FetchCharge,
}

impl<R: Runtime> LogEnds<R> {
    pub(super) fn new(context: &CoreContext<R>, shard: &Shard<R::Disk>, charge: FetchCharge) -> Rc<Self> {
        context.register(LogEnds {
            core: context.id,
            shard: shard.clone(),
            ends: RefCell::default(),
            feed: UpdateFeed::new(context.id, || core_task(|ends: &Rc<Self>| ends.apply_updates())),
            pushed: RefCell::default(),
            swept_at: Cell::default(),
            charge,
        })
    }

    /// Returns the entry of a partition on core `host`. If that is another core, a new entry stays empty until a peek
    /// there starts its subscription.
    pub(crate) fn get(&self, host: CoreId, key: PartitionKey) -> Rc<LogEnd> {
        let mut ends = self.ends.borrow_mut();
        let count = ends.len();
        let end = ends.entry((host, key)).or_insert_with(|| {
            self.charge.set((count + 1) * LOG_END_BYTES);
            let subscription = (host != self.core).then(|| self.feed.subscription(host, key));
            Rc::new(LogEnd { subscription, ..LogEnd::default() })
        });
        end.unwatched.set(0);
        if host == self.core && end.summary.get().is_none() {
            end.summary.set(self.shard.table().observe(key, Box::new(LocalObserver(Rc::downgrade(end)))));
        }
        end.clone()
    }

    /// Applies every change that other cores have made so far, and fires the watches on those partitions.
    pub(crate) fn apply_updates(&self) {
        self.feed.drain().for_each(|update| self.apply(update));
    }

    fn apply(&self, update: LogUpdate) {
        let Some(subscription) = update.subscription.upgrade() else { return };
        let (mut ends, id) = (self.ends.borrow_mut(), (subscription.host, subscription.key));
        let is_current = |own: &Arc<Subscription>| Arc::ptr_eq(own, &subscription);
        let Some(end) = ends.get(&id).filter(|end| end.subscription.as_ref().is_some_and(is_current)) else {
            return;
        };
        let is_needed = end.age() && update.summary.is_some();
        let is_first = end.summary.replace(update.summary).is_none();
        end.committed.set(update.committed);
        end.records.replace(update.records.map_or_else(Weak::new, |records| self.keep(records)));
        // Every fetch that found the entry empty peeks at the log itself, no earlier than the first update.
        if !is_first || !is_needed {
            end.watchers.fire();
        }
        if !is_needed {
            ends.remove(&id);
        }
    }

    fn keep(&self, records: Bytes) -> Weak<Bytes> {
        let (mut pushed, records) = (self.pushed.borrow_mut(), Rc::new(records));
        if pushed.len() == PUSHES_KEPT_MAX {
            pushed.pop_front();
        }
        let weak = Rc::downgrade(&records);
        pushed.push_back(records);
        weak
    }

    /// Drops the entries that no consumer has watched for several seconds, and the copied records.
    pub(crate) fn tick(&self, now: Instant) {
        if now.since(self.swept_at.get()) < SWEEP_INTERVAL {
            return;
        }
        self.swept_at.set(now);
        self.pushed.borrow_mut().clear();
        let mut ends = self.ends.borrow_mut();
        ends.retain(|_, end| end.age());
        self.charge.set(ends.len() * LOG_END_BYTES);
    }

    /// Wakes every waiting fetch.
    pub(crate) fn fire_all(&self) {
        self.ends.borrow().values().for_each(|end| end.watchers.fire());
    }
}
