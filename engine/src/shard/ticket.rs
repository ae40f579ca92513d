//! Tickets, which let callers wait until an append is durable.

use std::time::Duration;

use super::state::Shard;
use crate::base::Signal;
use crate::io::Disk;
use crate::shard::journal::frame_times::FrameTimes;

/// The sequence number of the journal frame that holds an entry. The entry may be acknowledged once [`Shard::durable`]
/// has reached its ticket.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Ticket(pub u64);

/// The core's journal failed. Nothing is acknowledged until the shard finds a writable journal file, which it attempts
/// every second. Pending appends may still become durable then.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the journal of this core cannot be written")]
pub struct Offline;

impl<D: Disk> Shard<D> {
    /// The highest ticket that may be acknowledged. All lower tickets may be acknowledged too.
    #[must_use]
    pub fn durable(&self) -> Ticket {
        Ticket(self.inner.durable.get())
    }

    /// Notified after every group commit, and when the shard goes offline.
    #[must_use]
    pub fn durable_signal(&self) -> &Signal {
        &self.inner.committed
    }

    /// Whether the core's journal cannot be written now.
    #[must_use]
    pub fn is_offline(&self) -> bool {
        self.inner.is_offline()
    }

    /// How long the oldest unacknowledged frame has been waiting for the disk, or zero if there is none.
    #[must_use]
    pub fn oldest_frame_age(&self) -> Duration {
        let oldest = self.inner.state.borrow().journal.oldest_in_flight();
        oldest.map_or(Duration::ZERO, |oldest| self.inner.disk.now().since(oldest))
    }

    /// Waits until `ticket` may be acknowledged.
    ///
    /// # Errors
    /// Returns [`Offline`] if the journal cannot be written. The frame may still become durable later.
    pub async fn until_durable(&self, ticket: Ticket) -> Result<(), Offline> {
        loop {
            let wait = self.inner.committed.wait();
            if self.durable() >= ticket {
                return Ok(());
            }
            if self.inner.is_offline() {
                return Err(Offline);
            }
            wait.await;
        }
    }

    /// Waits until `ticket` may be acknowledged, even while the shard is offline. An accepted append is retried until
    /// it is durable or the process exits.
    pub async fn until_eventually_durable(&self, ticket: Ticket) {
        loop {
            let wait = self.inner.committed.wait();
            if self.durable() >= ticket {
                return;
            }
            wait.await;
        }
    }

    /// The commit timestamps of a ticket's frame. `None` if the frame is not durable yet or is too old to be tracked.
    #[must_use]
    pub fn frame_times(&self, ticket: Ticket) -> Option<FrameTimes> {
        let times = self.inner.state.borrow().journal.times_of(ticket.0);
        (times.ticket == ticket.0 && ticket.0 > 0).then_some(times)
    }
}
