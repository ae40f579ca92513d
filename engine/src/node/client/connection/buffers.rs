//! Pooled heap buffers for receiving requests and encoding responses.
//!
//! Receive buffers have power-of-two sizes and are charged to a budget while a connection holds them. Free buffers
//! are pooled by size, so a warm broker allocates nothing per request.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use base::{BudgetAccount, SharedBudget, Signal};
use wire::Writer;

use super::backlogged::BackloggedConnections;
use super::forwarded_batches::ForwardedBatches;
use super::memory_share::MemoryGrant;
use super::part::ReplyPart;
use super::receive_budget::ReceiveBudget;

/// The smallest receive buffer, in bytes. Connections with little traffic use this size.
pub const RECEIVE_BYTES_MIN: usize = 16 * 1024;

/// The largest receive buffer that is pooled for reuse, in bytes.
const POOLED_RECEIVE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Once the unsent responses exceed their limit by this multiple of their minimum, the core disconnects slow clients in
/// order to serve the others.
const UNSENT_EXCESS_FACTOR: usize = 3;

const CLASSES: usize = (POOLED_RECEIVE_BYTES_MAX / RECEIVE_BYTES_MIN).ilog2() as usize + 1;

/// The maximum total size of pooled receive buffers, in bytes. They are also limited to half of the budget.
const FREE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The maximum number of pooled response buffers.
const POOLED_WRITERS_MAX: usize = 512;

/// The largest response buffer that is pooled, in bytes.
const POOLED_WRITER_BYTES_MAX: usize = 16 * 1024;

/// The maximum number of pooled `Vec`s for the parts of a response.
const POOLED_PART_LISTS_MAX: usize = 128;

/// The largest capacity at which a `Vec` of response parts is still pooled.
const PARTS_IN_LIST_MAX: usize = 512;

/// One core's buffer pools and memory accounting for requests and responses.
pub struct Buffers<P> {
    budget: usize,
    pub(super) receive: ReceiveBudget,
    free_bytes: Cell<usize>,
    free: RefCell<[Vec<Vec<u8>>; CLASSES]>,
    unsent: BudgetAccount,
    /// The number of limits on unsent responses that were reached at the last check. See `check_unsent`.
    unsent_limits_reached: Cell<u8>,
    /// The hard limit counts from here. Memory that was borrowed within the limit stays below this level, so another use
    /// that lowers the limit disconnects no client.
    unsent_allowed: Cell<usize>,
    unsent_decreased: Signal,
    pub(super) backlogged: BackloggedConnections,
    /// The number of rejected batches that all connections remember.
    pub(super) rejections: Rc<Cell<usize>>,
    pub(super) forwarded: Rc<ForwardedBatches>,
    replies: RefCell<Vec<Writer>>,
    parts: RefCell<Vec<Vec<ReplyPart<P>>>>,
}

fn class_of(bytes: usize) -> Option<usize> {
    let class = (bytes / RECEIVE_BYTES_MIN).ilog2() as usize;
    (class < CLASSES).then_some(class)
}

impl<P> Buffers<P> {
    /// Creates pools that let connections hold `budget` bytes of receive buffers, and about as many bytes of unsent
    /// responses.
    #[must_use]
    pub fn new(budget: usize) -> Buffers<P> {
        Buffers::borrowing(budget, &SharedBudget::default(), BudgetAccount::fixed(0))
    }

    /// Like [`Buffers::new`], but borrows from `shared` beyond the budget. Requests above a quarter of the budget are
    /// charged to `huge`.
    pub(crate) fn borrowing(budget: usize, shared: &SharedBudget, huge: BudgetAccount) -> Buffers<P> {
        Buffers {
            budget,
            receive: ReceiveBudget::new(budget, shared, huge),
            free_bytes: Cell::new(0),
            free: RefCell::new(std::array::from_fn(|_| Vec::new())),
            unsent: shared.account(budget),
            unsent_limits_reached: Cell::new(0),
            unsent_allowed: Cell::new(budget),
            unsent_decreased: Signal::new(),
            backlogged: BackloggedConnections::default(),
            rejections: Rc::default(),
            forwarded: Rc::default(),
            replies: RefCell::new(Vec::with_capacity(POOLED_WRITERS_MAX)),
            parts: RefCell::default(),
        }
    }

    /// Lets waiting connections take the memory that other cores and uses have freed.
    pub(crate) fn retry_waiters(&self) {
        self.receive.retry_waiters();
        self.check_unsent();
    }

    /// Returns a receive buffer of at least `bytes`, rounded up to a power of two, and its charge. Returns `None` if
    /// the budget does not allow it.
    pub(super) fn take(&self, bytes: usize) -> Option<(Vec<u8>, MemoryGrant)> {
        let bytes = bytes.max(RECEIVE_BYTES_MIN).next_power_of_two();
        let grant = self.receive.try_grow(bytes)?;
        if let Some(buf) = class_of(bytes).and_then(|class| self.free.borrow_mut()[class].pop()) {
            self.free_bytes.set(self.free_bytes.get() - buf.len());
            return Some((buf, grant));
        }
        Some((vec![0; bytes], grant))
    }

    /// Returns a buffer from [`Buffers::take`] to the pool.
    pub(super) fn recycle(&self, buf: Vec<u8>) {
        let bytes = buf.len();
        if let Some(class) = class_of(bytes)
            && self.free_bytes.get() + bytes <= FREE_BYTES_MAX.min(self.budget / 2)
        {
            self.free_bytes.set(self.free_bytes.get() + bytes);
            self.free.borrow_mut()[class].push(buf);
        }
    }

    /// Returns the bytes of receive memory that connections hold or have reserved.
    #[must_use]
    pub fn held(&self) -> usize {
        self.receive.held()
    }

    /// Returns the encoded bytes of the responses that have not been sent yet.
    #[must_use]
    pub fn unsent(&self) -> usize {
        self.unsent.used()
    }

    /// Returns the memory that unsent responses may use, including what they can borrow.
    pub(crate) fn unsent_limit(&self) -> usize {
        self.unsent.backpressure_limit()
    }

    /// Accounts for newly encoded response bytes. Record bytes that the response references are not counted here.
    pub(crate) fn add_unsent(&self, bytes: usize) {
        self.unsent.add(bytes);
    }

    /// Accounts for response bytes that were sent or dropped.
    pub(crate) fn remove_unsent(&self, bytes: usize) {
        self.unsent.remove(bytes);
        self.check_unsent();
    }

    /// Returns 1 if the unsent responses have reached their limit, and 2 if they have also reached the hard limit. Wakes
    /// the waiting connections if the result has fallen.
    fn check_unsent(&self) -> u8 {
        let unsent = self.unsent();
        let limit = if unsent < self.budget { self.budget } else { self.unsent.backpressure_limit() };
        self.unsent_allowed.update(|allowed| allowed.max(limit).min(unsent));
        let hard_limit = self.unsent_allowed.get() + UNSENT_EXCESS_FACTOR * self.budget;
        let reached = u8::from(unsent >= limit) + u8::from(unsent >= hard_limit);
        if reached < self.unsent_limits_reached.replace(reached) {
            self.unsent_decreased.notify();
        }
        reached
    }

    /// Returns whether the core may process another request of a connection that has `unsent` response bytes. While
    /// the core's unsent total exceeds its limit, it serves only connections with nothing unsent. At the hard limit, it
    /// must first [disconnect slow clients](Self::close_slow_connections).
    pub(crate) fn has_response_capacity(&self, unsent: usize) -> bool {
        self.check_unsent() == 0 || unsent == 0 && !self.must_close_connection()
    }

    fn must_close_connection(&self) -> bool {
        self.check_unsent() > 1 && self.backlogged.can_shrink()
    }

    /// Brings the unsent responses below the hard limit. Waiting for their clients instead would stop the whole core.
    pub(crate) fn close_slow_connections(&self) {
        while self.must_close_connection() {
            self.backlogged.close_oldest();
        }
    }

    /// Waits until the core's unsent response bytes drop below the budget or below the hard limit, or until a
    /// connection closes.
    pub(crate) async fn until_unsent_decreases(&self) {
        self.unsent_decreased.wait().await;
    }

    /// Wakes waiting tasks so that each can check whether its connection has closed.
    pub(crate) fn notify_closed(&self) {
        self.unsent_decreased.notify();
    }

    /// Returns whether unsent responses exceed the budget, so that some connections wait for them.
    pub(super) fn has_response_backlog(&self) -> bool {
        self.check_unsent() > 0
    }

    /// Returns an empty writer for encoding a response.
    #[must_use]
    pub fn writer(&self) -> Writer {
        self.replies.borrow_mut().pop().unwrap_or_else(|| Writer::with_buffer(Vec::with_capacity(256)))
    }

    /// Returns a writer to the pool.
    pub fn recycle_writer(&self, mut writer: Writer) {
        let mut replies = self.replies.borrow_mut();
        if writer.head().len() <= POOLED_WRITER_BYTES_MAX && replies.len() < POOLED_WRITERS_MAX {
            writer.clear();
            replies.push(writer);
        }
    }
}

impl<P> Buffers<P> {
    /// Returns an empty list for the parts of a response.
    pub(crate) fn parts(&self) -> Vec<ReplyPart<P>> {
        self.parts.borrow_mut().pop().unwrap_or_default()
    }

    /// Returns a part list to the pool and releases the record bytes that it references.
    pub(crate) fn recycle_parts(&self, mut list: Vec<ReplyPart<P>>) {
        list.clear();
        let mut parts = self.parts.borrow_mut();
        if (1..=PARTS_IN_LIST_MAX).contains(&list.capacity()) && parts.len() < POOLED_PART_LISTS_MAX {
            parts.push(list);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsent_responses_borrow_and_a_falling_limit_stops_only_their_own_connections() {
        let shared = SharedBudget::new(40_000);
        let buffers = Buffers::<Vec<u8>>::borrowing(1000, &shared, BudgetAccount::fixed(0));
        let serves = || [1, 0].map(|unsent| buffers.has_response_capacity(unsent));
        buffers.add_unsent(20_000);
        assert_eq!(serves(), [true, true]);
        let other = shared.account(0);
        other.set(shared.free());
        assert_eq!(serves(), [false, true]);
        assert_eq!(buffers.check_unsent(), 1);
        buffers.add_unsent(3000);
        assert_eq!((buffers.check_unsent(), serves()), (2, [false, true]));

        let cx = &mut std::task::Context::from_waker(std::task::Waker::noop());
        let mut waiting = std::pin::pin!(buffers.until_unsent_decreases());
        assert!(waiting.as_mut().poll(cx).is_pending());
        drop(other);
        buffers.retry_waiters();
        assert!(waiting.poll(cx).is_ready());
    }

    #[test]
    fn budget_is_enforced_and_buffers_are_reused() {
        let buffers = Buffers::<Vec<u8>>::new(256 * 1024);
        let mut taken = [1, 30 * 1024, 32 * 1024].map(|bytes| buffers.take(bytes));
        assert_eq!(buffers.held(), 80 * 1024);
        assert!(buffers.take(32 * 1024).is_none(), "80 KiB of the common share's 96 KiB are in use");
        let (buf, grant) = taken[1].take().unwrap();
        let at = buf.as_ptr();
        buffers.recycle(buf);
        drop(grant);
        assert_eq!(buffers.take(32 * 1024).unwrap().0.as_ptr(), at);
    }
}
