//! Tickets, which let callers wait until an append is durable.

use base::Signal;
use base::io::Disk;

use super::frame_times::FrameTimes;
use super::state::Journal;
use crate::journal::{Lane, PerLane};

/// The journal frames that hold a set of entries: the sequence number of the last one in each lane, or 0 if there is
/// none. The entries may be acknowledged once [`Journal::durable`] covers their ticket.
///
/// Tickets have no order, because the lanes advance independently.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Ticket(PerLane<u64>);

impl Ticket {
    /// Covers every ticket.
    pub const MAX: Ticket = Ticket(PerLane([u64::MAX; 2]));

    /// The ticket of one frame.
    #[must_use]
    pub fn new(lane: Lane, sequence: u64) -> Ticket {
        let mut ticket = Ticket::default();
        ticket.0[lane] = sequence;
        ticket
    }

    /// The sequence number of the last frame in `lane`.
    #[must_use]
    pub fn sequence(self, lane: Lane) -> u64 {
        self.0[lane]
    }

    /// Whether this ticket has reached `other` in both lanes.
    #[must_use]
    pub fn covers(self, other: Ticket) -> bool {
        self.lane_behind(other).is_none()
    }

    /// The first lane in which this ticket has not reached `other`.
    #[must_use]
    pub fn lane_behind(self, other: Ticket) -> Option<Lane> {
        Lane::ALL.into_iter().find(|&lane| self.0[lane] < other.0[lane])
    }

    /// The lowest ticket that covers both.
    #[must_use]
    pub fn max(self, other: Ticket) -> Ticket {
        Ticket(PerLane::from_fn(|lane| self.0[lane].max(other.0[lane])))
    }
}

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
            if self.durable().covers(self.last_ticket()) || self.health.is_offline() {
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
        Ticket(PerLane::from_fn(|lane| self.state(lane).last_sequence()))
    }

    /// The ticket that covers everything appended to one lane so far.
    #[must_use]
    pub fn last_ticket_in(&self, lane: Lane) -> Ticket {
        Ticket::new(lane, self.state(lane).last_sequence())
    }

    /// The ticket that covers all entries that may be acknowledged.
    #[must_use]
    pub fn durable(&self) -> Ticket {
        Ticket(PerLane::from_fn(|lane| self.acknowledged(lane)))
    }

    /// Notified after every group commit, and when the shard goes offline.
    #[must_use]
    pub fn durable_signal(&self) -> &Signal {
        &self.env.signals.committed
    }

    /// Waits until `ticket` may be acknowledged.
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

    /// Waits until `ticket` may be acknowledged, even while the shard is offline. An accepted append is retried until
    /// it is durable or the process exits.
    pub async fn until_eventually_durable(&self, ticket: Ticket) {
        loop {
            let wait = self.env.signals.committed.wait();
            if self.durable().covers(ticket) {
                return;
            }
            wait.await;
        }
    }

    /// The commit timestamps of a ticket's frame, preferring the durable lane. `None` if the frame is not acknowledged
    /// yet or is too old to be tracked.
    #[must_use]
    pub fn frame_times(&self, ticket: Ticket) -> Option<FrameTimes> {
        let lane = Ticket::default().lane_behind(ticket)?;
        self.state(lane).recent.get(ticket.sequence(lane))
    }
}
