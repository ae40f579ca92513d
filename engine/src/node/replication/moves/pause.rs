//! Pauses a partition's producers for a move, and lets the batches that were already accepted commit.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, Instant, PartitionKey};

use super::state::PartitionMover;
use crate::node::context::mailbox::message::{CoreMessage, core_task};

/// How long producers may wait for the followers, and then for the disk, before a move is postponed. It allows a round
/// trip between continents, or a dozen flushes of a hard disk.
pub(super) const STEP_TIME_MAX: Duration = Duration::from_millis(500);

/// The limit on the whole pause, which also includes a commit of the metadata quorum.
pub(super) const PAUSE_TIME_MAX: Duration = Duration::from_millis(1500);

/// If a stalled disk keeps a move from ending, its requests proceed after this time and get a retriable error. Their
/// connections may also carry requests for healthy disks.
const HOLD_TIME_MAX: Duration = Duration::from_secs(2);

impl<R: Runtime> PartitionMover<R> {
    /// Whether a move holds one of the partitions that a Produce request writes to.
    #[inline]
    pub(in crate::node) fn holds(&self, writes_to: impl Fn(PartitionKey) -> bool) -> bool {
        self.gate.has_holds()
            && self.gate.held_until(writes_to).is_some_and(|expiry| self.context.monotonic() < expiry)
    }

    /// Waits while a move holds one of the partitions that a Produce request writes to.
    pub(in crate::node) async fn until_released(&self, writes_to: impl Fn(PartitionKey) -> bool) {
        // Overlapping moves of different partitions must not starve a request.
        let limit = self.context.monotonic().after(HOLD_TIME_MAX);
        while let Some(expiry) = self.gate.held_until(&writes_to)
            && self.context.monotonic() < expiry.min(limit)
        {
            self.run_until(expiry.min(limit), self.gate.changed.wait()).await;
        }
    }

    /// Performs the waits of a move without holding any request, and returns whether they were short enough. This keeps
    /// an overloaded broker from pausing producers in vain.
    pub(super) async fn expects_brief_pause(self: &Rc<Self>, key: PartitionKey, to: CoreId) -> bool {
        let commit = |mover: Rc<Self>| async move {
            let durable = mover.shard.until_durable(mover.shard.journal().last_ticket());
            mover.context.runtime.run_with_timeout(STEP_TIME_MAX, durable).await.is_some()
        };
        self.context.call(self, to, commit).await && self.drain(key, None).await
    }

    /// Holds the Produce requests for a local partition on all cores, until [`Self::resume_producers`]. Returns whether
    /// all earlier batches were committed in time.
    pub(super) async fn pause_producers(self: &Rc<Self>, key: PartitionKey) -> bool {
        self.drain(key, Some(self.context.monotonic().after(HOLD_TIME_MAX))).await
    }

    async fn drain(self: &Rc<Self>, key: PartitionKey, hold_until: Option<Instant>) -> bool {
        let catalog = self.context.catalog();
        if !catalog.image().partition(key).is_some_and(|state| self.replicas.leads(key, state)) {
            return true;
        }

        let (id, deadline) = ((key, self.context.id), self.context.monotonic().after(STEP_TIME_MAX));
        let drain = move |mover: Rc<Self>, ()| async move {
            if let Some(expiry) = hold_until {
                mover.gate.hold(id, expiry);
            }
            mover.run_until(deadline, mover.gate.drain()).await
        };
        let cores = (0..self.context.node.cores).map(|core| (CoreId(core), ()));
        let is_drained = self.context.call_each(self, cores, drain).await.iter().all(Option::is_some);

        // Each core's batches have arrived before its response.
        is_drained && self.run_until(deadline, self.replicas.until_appends_replicated(key)).await.is_some()
    }

    /// Releases the requests that [`Self::pause_producers`] on this core has held, if any.
    pub(super) fn resume_producers(&self, key: PartitionKey) {
        let id = (key, self.context.id);
        self.gate.release(id);

        for core in (0..self.context.node.cores).map(CoreId).filter(|core| *core != self.context.id) {
            let release = move |mover: &Rc<Self>| mover.gate.release(id);
            self.context.mailbox.send(core, CoreMessage::Run(core_task(release)));
        }
    }

    pub(super) async fn run_until<T>(&self, deadline: Instant, job: impl Future<Output = T>) -> Option<T> {
        self.context.runtime.run_with_timeout(deadline.since(self.context.monotonic()), job).await
    }
}
