//! Carries the changes of logs from the cores that host them to a core that serves their consumers.
//!
//! The hosting core adds an update to a lock-free queue at the moment of the change, and the serving core drains that
//! queue before it evaluates a fetch. The fetch thus sees every acknowledged record without asking. A mailbox message
//! could not guarantee that, because an acknowledgement through a third core could overtake it. The mailbox only wakes
//! the serving core.

use std::rc::{self, Rc};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Weak};

use base::io::Runtime;
use base::{CoreId, Offset, PartitionKey};
use bytes::Bytes;
use storage::shard::{CommittedBatches, LogObserver, LogSummary, Shard};

use crate::node::context::core_context::CoreContext;
use crate::node::context::mailbox::message::{CoreMessage, CoreTask};

/// Newly committed batches up to this size are copied into the update. That is cheaper than the three wake-ups to
/// request, lend and return their buffer.
const PUSHED_BYTES_MAX: usize = 4 * 1024;

/// Updates carry no records while this many are queued for a core.
const PUSHES_QUEUED_MAX: usize = 128;

/// One change of a log.
pub(super) struct LogUpdate {
    pub(super) subscription: Weak<Subscription>,
    /// `None` if the core does not host the partition, which ends the subscription.
    pub(super) summary: Option<LogSummary>,
    /// The previous high watermark, and the size of the batches from there to the new one.
    pub(super) committed: Option<(Offset, usize)>,
    /// A copy of those batches.
    pub(super) records: Option<Bytes>,
}

struct FeedSender {
    core: CoreId,
    updates: Sender<LogUpdate>,
    /// The changes since the queue was last drained. The first of them wakes the core.
    queued: AtomicUsize,
    /// Creates the task that drains the queue.
    drain_task: fn() -> CoreTask,
}

/// The queue of updates for one core.
pub(super) struct UpdateFeed {
    sender: Arc<FeedSender>,
    updates: Receiver<LogUpdate>,
}

impl UpdateFeed {
    pub(super) fn new(core: CoreId, drain_task: fn() -> CoreTask) -> UpdateFeed {
        let (sender, updates) = channel();
        UpdateFeed {
            sender: Arc::new(FeedSender { core, updates: sender, queued: 0.into(), drain_task }),
            updates,
        }
    }

    pub(super) fn subscription(&self, host: CoreId, key: PartitionKey) -> Arc<Subscription> {
        Arc::new(Subscription { host, key, feed: self.sender.clone(), is_started: false.into() })
    }

    pub(super) fn drain(&self) -> impl Iterator<Item = LogUpdate> {
        // Reset the count first, so that an update which this call misses wakes the core again.
        self.sender.queued.swap(0, Ordering::SeqCst);
        self.updates.try_iter()
    }
}

/// A core's interest in a partition of another core. Dropping it ends the updates without a message.
pub(super) struct Subscription {
    pub(super) host: CoreId,
    pub(super) key: PartitionKey,
    feed: Arc<FeedSender>,
    is_started: AtomicBool,
}

impl Subscription {
    /// Starts the updates with the current summary, unless they have started. Call this on the hosting core.
    pub(super) fn start<R: Runtime>(self: &Arc<Self>, context: &Rc<CoreContext<R>>, shard: &Shard<R::Disk>) {
        if self.is_started.swap(true, Ordering::Relaxed) {
            return;
        }
        let subscription = Arc::downgrade(self);
        let publisher =
            UpdatePublisher { subscription: subscription.clone(), context: Rc::downgrade(context) };
        let summary = shard.table().observe(self.key, Box::new(publisher));
        // The subscriber waits for the result of this call, so it needs no other wake-up.
        let _ = self.feed.updates.send(LogUpdate { subscription, summary, committed: None, records: None });
    }
}

struct UpdatePublisher<R: Runtime> {
    subscription: Weak<Subscription>,
    context: rc::Weak<CoreContext<R>>,
}

impl<R: Runtime> LogObserver for UpdatePublisher<R> {
    fn is_cancelled(&self) -> bool {
        self.subscription.strong_count() == 0
    }

    fn on_change(&self, summary: Option<LogSummary>, committed: Option<CommittedBatches<'_>>) {
        let Some((subscription, context)) = self.subscription.upgrade().zip(self.context.upgrade()) else {
            return;
        };

        let feed = &subscription.feed;
        let committed = committed.map(|batches| (batches, (batches.bytes)())).filter(|(_, bytes)| *bytes > 0);
        let pushed = committed.filter(|(_, bytes)| {
            *bytes <= PUSHED_BYTES_MAX && feed.queued.load(Ordering::Relaxed) < PUSHES_QUEUED_MAX
        });
        context.counters.record_bytes_copied.add(pushed.map_or(0, |(_, bytes)| bytes as u64));

        let update = LogUpdate {
            subscription: self.subscription.clone(),
            summary,
            committed: committed.map(|(batches, bytes)| (batches.from, bytes)),
            records: pushed.map(|(batches, _)| (batches.copy)().into()),
        };
        if feed.updates.send(update).is_ok() && feed.queued.fetch_add(1, Ordering::SeqCst) == 0 {
            context.mailbox.send(feed.core, CoreMessage::Run((feed.drain_task)()));
        }
    }
}
