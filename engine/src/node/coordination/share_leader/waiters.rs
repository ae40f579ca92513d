//! The fetches that wait for records of one share partition.
//!
//! Only one member can acquire a record, so fetches are woken one at a time, in arrival order. The next fetch gets its
//! turn when the woken one ends or waits again, and only if records remain.

use std::collections::VecDeque;

use crate::node::client::purgatory::delayed::FetchId;

/// A fetch in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiter {
    pub(super) fetch: FetchId,
    pub(super) session: u64,
    /// The fetch is woken once at least this many bytes are available.
    pub(super) bytes_min: u64,
}

#[derive(Debug, Default)]
pub(super) struct Waiters {
    queue: VecDeque<Waiter>,
    /// The fetch that is expected to acquire the available records. No other fetch is woken while this is set.
    turn: Option<FetchId>,
}

impl Waiters {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Returns whether a fetch could be woken now: one is waiting, and no other fetch is about to acquire the
    /// records.
    pub(super) fn can_wake(&self) -> bool {
        self.turn.is_none() && !self.queue.is_empty()
    }

    /// Queues a fetch that has found `available` bytes in this partition. The fetch keeps its position if it is
    /// already queued.
    pub(super) fn register(&mut self, waiter: Waiter, available: u64) {
        // Wake the fetch as soon as any more bytes are available here, because several partitions together may reach
        // its `min_bytes`.
        let entry = Waiter { bytes_min: waiter.bytes_min.min(available + 1), ..waiter };
        match self.queue.iter_mut().find(|queued| queued.fetch == waiter.fetch) {
            Some(queued) => *queued = entry,
            None => self.queue.push_back(entry),
        }
        if available >= waiter.bytes_min {
            self.turn.get_or_insert(waiter.fetch);
        } else {
            self.turn.take_if(|turn| *turn == waiter.fetch);
        }
    }

    pub(super) fn remove(&mut self, fetch: FetchId) {
        self.queue.retain(|waiter| waiter.fetch != fetch);
        self.turn.take_if(|turn| *turn == fetch);
    }

    /// Returns the next fetch to wake, if any. No other fetch is woken until that fetch ends or waits again.
    pub(super) fn next(&mut self, available: u64) -> Option<FetchId> {
        if self.turn.is_some() {
            return None;
        }
        self.turn = self.queue.iter().find(|waiter| waiter.bytes_min <= available).map(|waiter| waiter.fetch);
        self.turn
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Waiter> {
        self.queue.iter()
    }
}

#[cfg(test)]
mod tests {
    use base::CoreId;

    use super::*;

    fn waiter(number: u64, bytes_min: u64) -> Waiter {
        Waiter { fetch: (CoreId(0), number), session: number, bytes_min }
    }

    #[test]
    fn fetches_are_woken_one_at_a_time_in_arrival_order() {
        let (mut waiters, [first, second]) = (Waiters::default(), [waiter(1, 1), waiter(2, 1)]);
        waiters.register(first, 0);
        waiters.register(second, 0);
        assert_eq!([0, 100, 200].map(|bytes| waiters.next(bytes)), [None, Some(first.fetch), None]);
        waiters.register(first, 0);
        assert_eq!(waiters.next(100), Some(first.fetch), "a fetch that got nothing keeps its position");
        waiters.remove(first.fetch);
        assert_eq!(waiters.next(100), Some(second.fetch));
    }

    #[test]
    fn a_fetch_below_its_min_bytes_does_not_block_the_next_waiting_fetch() {
        let (mut waiters, [large, small]) = (Waiters::default(), [waiter(1, 1000), waiter(2, 1)]);
        waiters.register(large, 0);
        waiters.register(small, 0);
        assert_eq!(waiters.next(100), Some(large.fetch));
        waiters.register(large, 100);
        assert_eq!(waiters.next(100), Some(small.fetch));
    }
}
