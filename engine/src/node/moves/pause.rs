//! Pauses a partition's producers for a move, and lets the batches that were already accepted commit.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, Instant, PartitionKey};

use super::state::PartitionMover;
use crate::node::mailbox::message::{CoreMessage, core_task};

/// How long producers may wait for the followers and the disk before a move is postponed. It allows a round trip
/// between continents, or a dozen flushes of a hard disk.
pub(super) const DRAIN_TIME_MAX: Duration = Duration::from_millis(500);

/// How much longer they may wait for the metadata quorum. Giving up at that point costs a second metadata change.
pub(super) const COMMIT_TIME_MAX: Duration = Duration::from_secs(1);

/// If a stalled disk keeps a move from ending, its requests proceed after this time and get a retriable error. Their
/// connections may also carry requests for healthy disks.
const HOLD_TIME_MAX: Duration = Duration::from_secs(2);

impl<R: Runtime> PartitionMover<R> {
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

    /// Holds the Produce requests for a local partition on all cores, until [`Self::resume_producers`]. Returns whether
    /// all earlier batches were committed by `deadline`.
    pub(super) async fn pause_producers(self: &Rc<Self>, key: PartitionKey, deadline: Instant) -> bool {
        if !self.context.catalog().image().partition(key).is_some_and(|state| self.replicas.leads(key, state))
        {
            return true;
        }

        let (id, expiry) = ((key, self.context.id), self.context.monotonic().after(HOLD_TIME_MAX));
        let hold = move |mover: Rc<Self>, ()| async move {
            mover.gate.hold(id, expiry);
            mover.run_until(deadline, mover.gate.until_drained()).await
        };
        let cores = (0..self.context.node.cores).map(|core| (CoreId(core), ()));
        let is_drained = self.context.call_each(self, cores, hold).await.iter().all(Option::is_some);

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
