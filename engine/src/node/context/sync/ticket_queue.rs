//! A queue of items that wait until the journal is durable up to a given position (their ticket).

use std::collections::VecDeque;

use storage::journal::{Lane, PerLane};
use storage::shard::Ticket;

/// Items that wait for journal commits, in one sorted queue per journal lane (durable and relaxed). An item thus
/// never waits for a lane that it did not write to. An item with entries in both lanes passes through both queues.
pub(crate) struct TicketQueue<T>(PerLane<VecDeque<(Ticket, T)>>);

impl<T> Default for TicketQueue<T> {
    fn default() -> Self {
        TicketQueue(PerLane::default())
    }
}

impl<T> TicketQueue<T> {
    pub(crate) fn len(&self) -> usize {
        Lane::ALL.into_iter().map(|lane| self.0[lane].len()).sum()
    }

    pub(crate) fn is_sorted(&self) -> bool {
        Lane::ALL
            .into_iter()
            .all(|lane| self.0[lane].iter().is_sorted_by_key(|(ticket, _)| ticket.sequence(lane)))
    }

    /// Queues `item` until the journal is durable up to `ticket`. Returns the item instead if the journal's `durable`
    /// position has already reached that ticket.
    pub(crate) fn push(&mut self, ticket: Ticket, item: T, durable: Ticket) -> Option<T> {
        let Some(lane) = durable.lane_behind(ticket) else { return Some(item) };
        let queue = &mut self.0[lane];
        // Tickets mostly arrive in order, so search from the back.
        let previous = queue.iter().rposition(|(other, _)| other.sequence(lane) <= ticket.sequence(lane));
        queue.insert(previous.map_or(0, |index| index + 1), (ticket, item));
        None
    }

    /// Removes and returns an item whose ticket the journal's `durable` position has reached.
    pub(crate) fn pop(&mut self, durable: Ticket) -> Option<T> {
        for lane in Lane::ALL {
            while let Some((ticket, item)) =
                self.0[lane].pop_front_if(|(ticket, _)| ticket.sequence(lane) <= durable.sequence(lane))
            {
                if let Some(item) = self.push(ticket, item, durable) {
                    return Some(item);
                }
            }
        }
        None
    }

    /// Removes and returns the items that match, whatever their tickets. The other items keep their order.
    pub(crate) fn remove_matching(&mut self, matches: impl Fn(&T) -> bool) -> Vec<T> {
        let mut removed = Vec::new();
        for lane in Lane::ALL {
            for (ticket, item) in std::mem::take(&mut self.0[lane]) {
                if matches(&item) {
                    removed.push(item);
                } else {
                    self.0[lane].push_back((ticket, item));
                }
            }
        }
        removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket(durable: u64, relaxed: u64) -> Ticket {
        Ticket::new(Lane::Durable, durable).max(Ticket::new(Lane::Relaxed, relaxed))
    }

    #[test]
    fn an_item_waits_only_for_the_journal_lanes_that_it_wrote_to() {
        let mut queue = TicketQueue::default();
        for (durable, relaxed) in [(2, 0), (1, 2), (1, 0), (0, 1)] {
            assert_eq!(queue.push(ticket(durable, relaxed), (durable, relaxed), ticket(0, 0)), None);
        }
        for reached in [((0, 1), (0, 1)), ((1, 1), (1, 0)), ((2, 1), (2, 0)), ((2, 2), (1, 2))] {
            let ((durable, relaxed), item) = reached;
            assert_eq!(queue.pop(ticket(durable, relaxed)), Some(item));
            assert_eq!(queue.pop(ticket(durable, relaxed)), None);
        }
    }
}
