//! Tickets, which let callers wait until an append is durable.

use std::time::Duration;

use super::frame_times::FrameTimes;
use super::state::Journal;
use crate::base::Signal;
use crate::io::Disk;

/// The sequence number of the journal frame that holds an entry. The entry may be acknowledged once
/// [`Journal::durable`] has reached its ticket.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Ticket(pub u64);

/// The core's journal failed. Nothing is acknowledged until the shard finds a writable journal file, which it attempts
/// every second. Pending appends may still become durable then.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the journal of this core cannot be written")]
pub struct Offline;

impl<D: Disk> Journal<D> {
    /// Waits until the last frame is durable.
    pub(in crate::shard) async fn drain(&self) {
        loop {
            let wait = self.env.signals.committed.wait();
            let drained = {
                let state = self.state.borrow();
                state.frame.is_empty() && self.durable.get() + 1 == state.sequence
            };
            if drained || self.health.is_offline() {
                return;
            }
            self.env.signals.commit_wakeup.notify();
            wait.await;
        }
    }

    /// Waits until a state entry is durable, even while the shard is offline. Returns false if the shard closes first.
    pub(in crate::shard) async fn until_state_durable(&self, ticket: Ticket) -> bool {
        while self.until_durable(ticket).await.is_err() {
            let ticked = self.env.signals.ticked.wait();
            if self.health.is_closing() {
                return false;
            }
            ticked.await;
        }
        true
    }

    /// The ticket that covers everything appended so far.
    #[must_use]
    pub fn last_ticket(&self) -> Ticket {
        let state = self.state.borrow();
        Ticket(if state.frame.is_empty() { state.sequence - 1 } else { state.sequence })
    }

    /// The highest ticket that may be acknowledged. All lower tickets may be acknowledged too.
    #[must_use]
    pub fn durable(&self) -> Ticket {
        Ticket(self.durable.get())
    }

    /// Notified after every group commit, and when the shard goes offline.
    #[must_use]
    pub fn durable_signal(&self) -> &Signal {
        &self.env.signals.committed
    }

    /// How long the oldest unacknowledged frame has been waiting for the disk, or zero if there is none.
    #[must_use]
    pub fn oldest_frame_age(&self) -> Duration {
        let oldest = self.oldest_in_flight();
        oldest.map_or(Duration::ZERO, |oldest| self.env.disk.now().since(oldest))
    }

    /// Waits until `ticket` may be acknowledged.
    ///
    /// # Errors
    /// Returns [`Offline`] if the journal cannot be written. The frame may still become durable later.
    pub async fn until_durable(&self, ticket: Ticket) -> Result<(), Offline> {
        loop {
            let wait = self.env.signals.committed.wait();
            if self.durable() >= ticket {
                return Ok(());
            }
            if self.health.is_offline() {
                return Err(Offline);
            }
            wait.await;
        }
    }

    /// Waits until `ticket` may be acknowledged, even while the shard is offline. An accepted append is retried until
    /// it is durable or the process exits.
    pub async fn until_eventually_durable(&self, ticket: Ticket) {
        loop {
            let wait = self.env.signals.committed.wait();
            if self.durable() >= ticket {
                return;
            }
            wait.await;
        }
    }

    /// The commit timestamps of a ticket's frame. `None` if the frame is not durable yet or is too old to be tracked.
    #[must_use]
    pub fn frame_times(&self, ticket: Ticket) -> Option<FrameTimes> {
        let times = self.times_of(ticket.0);
        (times.ticket == ticket.0 && ticket.0 > 0).then_some(times)
    }
}
