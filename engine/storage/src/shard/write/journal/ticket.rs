//! Tickets, which let callers wait until an append is durable.

use crate::journal::{Lane, PerLane};

/// Identifies the journal frames that hold a set of entries. For each lane, it stores the sequence number of the last
/// such frame, or 0 if there is none. The entries may be acknowledged once `Journal::durable` covers their ticket.
///
/// Tickets have no order, because the lanes advance independently.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Ticket(PerLane<u64>);

impl Ticket {
    /// A ticket that is at or beyond every other ticket in both journal lanes.
    pub const MAX: Ticket = Ticket(PerLane([u64::MAX; 2]));

    /// The ticket of one frame.
    #[must_use]
    #[inline]
    pub fn new(lane: Lane, sequence: u64) -> Ticket {
        let mut ticket = Ticket::default();
        ticket.0[lane] = sequence;
        ticket
    }

    /// The ticket with the given sequence number in each lane.
    pub(super) fn from_fn(sequence: impl FnMut(Lane) -> u64) -> Ticket {
        Ticket(PerLane::from_fn(sequence))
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

    /// Returns the ticket that has, in each lane, the higher sequence number of `self` and `other`.
    #[must_use]
    #[inline]
    pub fn max(self, other: Ticket) -> Ticket {
        Ticket(PerLane::from_fn(|lane| self.0[lane].max(other.0[lane])))
    }
}

/// The core's journal has failed. Nothing is acknowledged until the shard finds a writable journal file, and it tries
/// every second. Pending appends may still become durable once it succeeds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the journal of this core cannot be written")]
pub struct Offline;
