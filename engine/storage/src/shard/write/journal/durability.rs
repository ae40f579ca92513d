//! Issues tickets, which identify journal frames, and lets callers wait until those frames are durable.

use base::Signal;
use base::io::Disk;

use super::frame_times::FrameTimes;
use super::state::Journal;
use super::ticket::{Offline, Ticket};
use crate::journal::Lane;

impl<D: Disk> Journal<D> {
    /// Waits until the last frame is durable and no lane is switching files.
    pub(in crate::shard) async fn drain(&self) {
        let is_settled =
            |lane: Lane| self.placing_since[lane].get().is_none() && !self.progress[lane].has_failed();
        loop {
            let wait = self.env.signals.committed.wait();
            let is_drained =
                self.durable().covers(self.last_ticket()) && Lane::ALL.into_iter().all(is_settled);
            if is_drained || self.health.is_offline() {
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
        Ticket::from_fn(|lane| self.last_sequence(lane))
    }

    /// The ticket that covers everything appended to one lane so far.
    #[must_use]
    pub fn last_ticket_in(&self, lane: Lane) -> Ticket {
        Ticket::new(lane, self.last_sequence(lane))
    }

    /// The sequence number of the lane's last frame with an entry.
    fn last_sequence(&self, lane: Lane) -> u64 {
        self.progress[lane].sequence() - u64::from(self.frame(lane).is_empty())
    }

    /// Returns the ticket up to which all journal entries are committed and may be acknowledged.
    #[must_use]
    pub fn durable(&self) -> Ticket {
        Ticket::from_fn(|lane| self.progress[lane].acknowledged())
    }

    /// Notified after every group commit, and when the shard goes offline.
    #[must_use]
    pub fn durable_signal(&self) -> &Signal {
        &self.env.signals.committed
    }

    /// Waits until the journal entries that `ticket` identifies are committed and may be acknowledged.
    ///
    /// # Errors
    /// Returns [`Offline`] if the journal cannot be written. The frame may still become durable later.
    pub async fn until_durable(&self, ticket: Ticket) -> Result<(), Offline> {
        loop {
            let wait = self.env.signals.committed.wait();
            if self.durable().covers(ticket) {
                return Ok(());
            }
            if self.health.is_offline() {
                return Err(Offline);
            }
            wait.await;
        }
    }

    /// Waits until the journal entries that `ticket` identifies are committed, and keeps waiting while the shard is
    /// offline. An accepted append is retried until it is durable or the process exits.
    pub async fn until_eventually_durable(&self, ticket: Ticket) {
        loop {
            let wait = self.env.signals.committed.wait();
            if self.durable().covers(ticket) {
                return;
            }
            wait.await;
        }
    }

    /// Returns the commit timestamps of the frame that `ticket` refers to. If the ticket refers to a frame in each
    /// lane, the durable lane's frame is used. Returns `None` if the frame is not acknowledged yet or is too old to
    /// be tracked.
    #[must_use]
    pub fn frame_times(&self, ticket: Ticket) -> Option<FrameTimes> {
        let lane = Ticket::default().lane_behind(ticket)?;
        self.progress[lane].times(ticket.sequence(lane))
    }
}
