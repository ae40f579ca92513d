//! Divides a core's memory for incoming requests, so that neither slow senders nor held producers can take all of it.
//!
//! | Share | Size | Holds | Order |
//! |---|---|---|---|
//! | common | 3/8 | buffers that grow as bytes arrive | |
//! | queued | 1/8 | any request | FIFO |
//! | non-produce | 1/8 | requests other than Produce, which flow control never holds back | smallest first |
//! | fast | 1/4 | requests that are complete in the socket, or whose client is known to be fast | fastest first |
//! | trial | 1/8 | requests whose first bytes arrived in a burst | fastest first |
//! | huge | separate | requests above a quarter of the budget | FIFO |
//!
//! Normally all requests use the common share. Partly received requests could deadlock there, so a request that cannot
//! grow reserves its whole size in whichever share admits it first, and then needs no more memory.
//!
//! The sizes are guaranteed. The common share and the huge share also borrow from the broker's shared budget.

use std::cell::Cell;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use base::{BudgetAccount, SharedBudget};

use super::memory_share::{MemoryGrant, MemoryShare, MemoryWaiter, QueueRank};
use super::transfer_rate::TransferRate;

/// A request may use the trial share if this many bytes of it arrive within [`BURST_TIME`]. That is more than TCP's
/// initial congestion window, and less than the initial receive window.
const BURST_BYTES: usize = 32 * 1024;
const BURST_TIME: Duration = Duration::from_millis(50);

/// One core's memory for incoming requests.
#[derive(Debug)]
pub(super) struct ReceiveBudget {
    common: Rc<MemoryShare>,
    queued: Rc<MemoryShare>,
    non_produce: Rc<MemoryShare>,
    fast: Rc<MemoryShare>,
    trial: Rc<MemoryShare>,
    huge: Rc<MemoryShare>,
    last_ticket: Cell<u64>,
}

impl ReceiveBudget {
    pub(super) fn new(bytes: usize, shared: &SharedBudget, huge: BudgetAccount) -> ReceiveBudget {
        let eighths = |count: usize| MemoryShare::new(bytes / 8 * count);
        ReceiveBudget {
            common: MemoryShare::borrowing(shared.account(bytes / 8 * 3)),
            queued: eighths(1),
            non_produce: eighths(1),
            fast: eighths(2),
            trial: eighths(1),
            huge: MemoryShare::borrowing(huge),
            last_ticket: Cell::new(0),
        }
    }

    pub(super) fn retry_waiters(&self) {
        self.common.wake_first();
        self.huge.wake_first();
    }

    pub(super) fn held(&self) -> usize {
        [&self.common, &self.queued, &self.non_produce, &self.fast, &self.trial, &self.huge]
            .map(|share| share.held())
            .iter()
            .sum()
    }

    /// Returns whether connections should release the buffers that they can do without.
    pub(super) fn is_short(&self) -> bool {
        self.common.is_short()
    }

    /// Charges a buffer to the common share. One buffer may take a third of its minimum.
    pub(super) fn try_grow(&self, bytes: usize) -> Option<MemoryGrant> {
        let last = QueueRank::oldest_first(0, u64::MAX);
        (bytes <= self.common.minimum() / 3).then(|| self.common.try_grant(last, bytes..=bytes))?
    }

    /// Queues a request of `bytes` for a reservation of its whole size.
    pub(super) fn enqueue(&self, bytes: usize, is_produce: bool) -> RequestWaiter<'_> {
        let ticket = self.last_ticket.get() + 1;
        self.last_ticket.set(ticket);

        let join =
            |share: &Rc<MemoryShare>| Some(share.enqueue(QueueRank::oldest_first(0, ticket), bytes..=bytes));
        let in_order = match bytes > self.fast.limit() {
            true => [join(&self.huge), None],
            false => [join(&self.common), join(&self.queued)],
        };

        let by_size = QueueRank::oldest_first(bytes as u64, ticket);
        let non_produce = (!is_produce && bytes <= self.non_produce.limit())
            .then(|| self.non_produce.enqueue(by_size, bytes..=bytes));
        RequestWaiter { budget: self, bytes, ticket, in_order, non_produce, fast: None, trial: None }
    }
}

/// A request's places in the queues of the shares that it may use.
pub(super) struct RequestWaiter<'a> {
    budget: &'a ReceiveBudget,
    bytes: usize,
    ticket: u64,
    in_order: [Option<MemoryWaiter>; 2],
    non_produce: Option<MemoryWaiter>,
    fast: Option<MemoryWaiter>,
    trial: Option<MemoryWaiter>,
}

impl RequestWaiter<'_> {
    /// Joins further queues if the request is likely to finish quickly. `arrived` counts the request's bytes in the
    /// broker and in the socket, and `age` is the time that they took.
    pub(super) fn observe(
        &mut self,
        arrived: usize,
        age: Duration,
        rate: &TransferRate,
        round_trip: Option<Duration>,
    ) {
        let (budget, bytes, ticket) = (self.budget, self.bytes, self.ticket);
        if bytes > budget.fast.limit() {
            return;
        }
        let missing = bytes.saturating_sub(arrived);
        if self.fast.is_none()
            && (missing == 0 || missing <= rate.trusted_bytes() && rate.may_be_fast(round_trip))
        {
            let priority = if missing == 0 { 0 } else { rate.nanos_per_mib() };
            self.fast = Some(budget.fast.enqueue(QueueRank::oldest_first(priority, ticket), bytes..=bytes));
        }
        // A slow history only lowers the rank, so that one pause does not bar a client for good.
        let is_burst = arrived >= BURST_BYTES && age + round_trip.unwrap_or_default() / 2 <= BURST_TIME;
        if self.trial.is_none() && is_burst {
            let rank = QueueRank::newest_first(rate.nanos_per_mib(), ticket);
            self.trial = Some(budget.trial.enqueue(rank, bytes..=bytes));
        }
    }

    pub(super) fn poll(&self, cx: &Context<'_>) -> Poll<MemoryGrant> {
        MemoryWaiter::poll_any(
            self.in_order.iter().chain([&self.non_produce, &self.fast, &self.trial]).flatten(),
            cx,
        )
    }
}
