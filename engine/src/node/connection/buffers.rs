//! Pooled heap buffers for receiving requests and encoding responses.
//!
//! Receive buffers have power-of-two sizes and are charged to a budget while a connection holds them. Free buffers
//! are pooled by size, so a warm broker allocates nothing per request.
//!
//! Requests fall into three classes: *small* (up to [`RECEIVE_BYTES_SMALL`]), *large* (up to a quarter of the budget)
//! and *huge* (anything larger).

use std::cell::{Cell, RefCell};

use base::Signal;
use wire::Writer;

use super::part::ReplyPart;
use crate::node::sync::queue::{QueuePosition, WaitQueue};

/// The smallest receive buffer, in bytes. Connections with little traffic use this size.
pub const RECEIVE_BYTES_MIN: usize = 16 * 1024;

/// The largest receive buffer that is pooled for reuse, in bytes.
const POOLED_RECEIVE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Once the unsent responses reach this multiple of the memory budget, the core processes no requests until slow
/// clients have read their responses or been disconnected.
const UNSENT_HARD_LIMIT_FACTOR: usize = 4;

/// The largest receive buffer that counts as small, in bytes. Part of the budget is set aside for small buffers, so
/// small requests never wait for large ones.
pub const RECEIVE_BYTES_SMALL: usize = 256 * 1024;

const CLASSES: usize = (POOLED_RECEIVE_BYTES_MAX / RECEIVE_BYTES_MIN).ilog2() as usize + 1;

/// The maximum total size of pooled receive buffers, in bytes.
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
    /// Bytes held in buffers of up to [`RECEIVE_BYTES_SMALL`].
    small: Cell<usize>,
    /// Reservations for large requests. Each one covers the whole request.
    large: Reservations,
    /// Reservations for requests above a quarter of the budget. They do not count against the budget, so a huge
    /// request on a slow link cannot delay smaller requests.
    huge: Reservations,
    /// The limit on bytes reserved for huge requests. A single request may exceed it.
    huge_bytes_max: usize,
    free_bytes: Cell<usize>,
    free: RefCell<[Vec<Vec<u8>>; CLASSES]>,
    released: Signal,
    unsent: Cell<usize>,
    unsent_decreased: Signal,
    replies: RefCell<Vec<Writer>>,
    parts: RefCell<Vec<Vec<ReplyPart<P>>>>,
}

/// The bytes reserved for one size class of requests, and the connections waiting for a reservation.
#[derive(Default)]
struct Reservations {
    held: Cell<usize>,
    waiters: WaitQueue,
}

/// A connection's position in the queue for a large or huge receive reservation.
#[derive(Debug)]
#[must_use]
pub struct ReceiveWaiter {
    position: QueuePosition,
    huge: bool,
}

fn class_of(bytes: usize) -> Option<usize> {
    let class = (bytes / RECEIVE_BYTES_MIN).ilog2() as usize;
    (class < CLASSES).then_some(class)
}

fn is_large(bytes: usize) -> bool {
    bytes > RECEIVE_BYTES_SMALL
}

impl<P> Buffers<P> {
    /// Creates pools that let connections hold `budget` bytes of receive buffers, and about as many bytes of unsent
    /// responses.
    #[must_use]
    pub fn new(budget: usize) -> Buffers<P> {
        Buffers {
            budget,
            small: Cell::new(0),
            large: Reservations::default(),
            huge: Reservations::default(),
            huge_bytes_max: 0,
            free_bytes: Cell::new(0),
            free: RefCell::new(std::array::from_fn(|_| Vec::new())),
            released: Signal::new(),
            unsent: Cell::new(0),
            unsent_decreased: Signal::new(),
            replies: RefCell::new(Vec::with_capacity(POOLED_WRITERS_MAX)),
            parts: RefCell::default(),
        }
    }

    /// Sets the total size in bytes of the huge requests (above a quarter of the budget) that may be received at the
    /// same time.
    #[must_use]
    pub fn with_huge_limit(self, bytes: usize) -> Buffers<P> {
        Buffers { huge_bytes_max: bytes, ..self }
    }

    /// Returns a receive buffer of at least `bytes`, rounded up to a power of two.
    ///
    /// A buffer of up to [`RECEIVE_BYTES_SMALL`] is granted if total use stays within the budget, or small buffers
    /// stay within a quarter of it. Otherwise the result is `None`. For a larger buffer, the caller must already hold
    /// a reservation from [`Buffers::reserve`].
    pub fn take(&self, bytes: usize) -> Option<Vec<u8>> {
        let bytes = bytes.max(RECEIVE_BYTES_MIN).next_power_of_two();
        if !is_large(bytes) {
            let small = self.small.get();
            let fits =
                small + self.large.held.get() + bytes <= self.budget || small + bytes <= self.budget / 4;
            if small > 0 && !fits {
                return None;
            }
            self.small.set(small + bytes);
        }
        if let Some(buf) = class_of(bytes).and_then(|class| self.free.borrow_mut()[class].pop()) {
            self.free_bytes.set(self.free_bytes.get() - buf.len());
            return Some(buf);
        }
        Some(vec![0; bytes])
    }

    /// Returns a receive buffer to the pool.
    pub fn recycle(&self, buf: Vec<u8>) {
        let bytes = buf.len();
        if !is_large(bytes) {
            self.small.set(self.small.get() - bytes);
        }
        if let Some(class) = class_of(bytes)
            && self.free_bytes.get() + bytes <= FREE_BYTES_MAX
        {
            self.free_bytes.set(self.free_bytes.get() + bytes);
            self.free.borrow_mut()[class].push(buf);
        }
        self.released.notify();
    }

    fn is_huge(&self, bytes: usize) -> bool {
        bytes > self.budget / 4
    }

    fn reservations(&self, huge: bool) -> &Reservations {
        if huge { &self.huge } else { &self.large }
    }

    /// Reserves memory for a request of `need` bytes, replacing the caller's existing reservation of `reserved`
    /// bytes. The whole request is reserved at once, so two partly received requests cannot deadlock.
    ///
    /// A request that is the only one in its size class is always admitted. Otherwise huge requests must stay within
    /// their limit, and small and large ones within three quarters of the budget. Admission is FIFO, except that a
    /// caller with a reservation in the same class skips the queue, because the queue is waiting for that memory.
    ///
    /// Returns the size of the new reservation. On `None` the existing reservation remains and `waiter` holds a queue
    /// position, which a caller that stops waiting must release with [`Buffers::leave_queue`].
    pub fn reserve(&self, waiter: &mut Option<ReceiveWaiter>, reserved: usize, need: usize) -> Option<usize> {
        let bytes = need.max(reserved).next_power_of_two();
        let huge = self.is_huge(bytes);
        let class = self.reservations(huge);
        let reserved_in_class = if self.is_huge(reserved) == huge { reserved } else { 0 };
        let others = class.held.get() - reserved_in_class;
        let fits = match huge {
            true => others + bytes <= self.huge_bytes_max,
            false => self.small.get() + others + bytes <= self.budget / 4 * 3,
        };
        let fits = fits || others == 0;
        if !fits
            || (reserved_in_class == 0
                && !class.waiters.is_next(waiter.as_ref().map(|waiter| &waiter.position)))
        {
            waiter.get_or_insert_with(|| ReceiveWaiter { position: class.waiters.join(), huge });
            return None;
        }
        self.leave_queue(waiter);
        self.release(reserved);
        class.held.set(others + bytes);
        Some(bytes)
    }

    /// Releases a queue position obtained from [`Buffers::reserve`].
    pub fn leave_queue(&self, waiter: &mut Option<ReceiveWaiter>) {
        if let Some(ReceiveWaiter { position, huge }) = waiter.take() {
            self.reservations(huge).waiters.leave(position);
            self.released.notify();
        }
    }

    /// Releases a reservation after its request was fully received or abandoned.
    pub fn release(&self, reserved: usize) {
        if reserved > 0 {
            let held = &self.reservations(self.is_huge(reserved)).held;
            held.set(held.get() - reserved);
            self.released.notify();
        }
    }

    /// Waits until a buffer or a reservation is released.
    pub async fn until_released(&self) {
        self.released.wait().await;
    }

    /// Returns the bytes of receive memory that connections hold or have reserved.
    #[must_use]
    pub fn held(&self) -> usize {
        self.small.get() + self.large.held.get() + self.huge.held.get()
    }

    /// Returns whether slow senders should be disconnected because small buffers use more than three quarters of the
    /// memory available to them. A large request alone does not cause pressure, since it blocks no small request.
    #[must_use]
    pub fn is_under_pressure(&self) -> bool {
        let available = self.budget.saturating_sub(self.large.held.get()).max(self.budget / 4);
        self.small.get() > available / 4 * 3
    }

    /// Returns whether any connection is waiting for a reservation in the size class of `bytes`.
    #[must_use]
    pub fn has_waiters(&self, bytes: usize) -> bool {
        !self.reservations(self.is_huge(bytes.next_power_of_two())).waiters.is_empty()
    }

    /// Returns whether the caller's reservation of `bytes` is the only one in its size class.
    #[must_use]
    pub fn is_only_reservation(&self, bytes: usize) -> bool {
        let bytes = bytes.next_power_of_two();
        self.reservations(self.is_huge(bytes)).held.get() <= bytes
    }

    /// Accounts for newly encoded response bytes. Record bytes that the response references are not counted here.
    pub(crate) fn add_unsent(&self, bytes: usize) {
        self.unsent.set(self.unsent.get() + bytes);
    }

    /// Accounts for response bytes that were sent or dropped.
    pub(crate) fn remove_unsent(&self, bytes: usize) {
        let before = self.unsent.get();
        let now = before.checked_sub(bytes).expect("sent bytes exceed the bytes counted as unsent");
        self.unsent.set(now);
        let fell_below = |limit: usize| before >= limit && now < limit;
        if fell_below(self.budget) || fell_below(UNSENT_HARD_LIMIT_FACTOR * self.budget) {
            self.unsent_decreased.notify();
        }
    }

    /// Returns whether the core may process another request of a connection that has `unsent` response bytes. While
    /// the core's unsent total exceeds the budget, it serves only connections with nothing unsent. Once the total
    /// reaches [`UNSENT_HARD_LIMIT_FACTOR`] times the budget, it serves no connection.
    pub(crate) fn has_response_capacity(&self, unsent: usize) -> bool {
        let limit = if unsent == 0 { UNSENT_HARD_LIMIT_FACTOR * self.budget } else { self.budget };
        self.unsent.get() < limit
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

    /// Returns whether unsent responses use more than three quarters of the budget, in which case slow clients should
    /// be disconnected.
    #[must_use]
    pub fn has_response_backlog(&self) -> bool {
        self.unsent.get() > self.budget / 4 * 3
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
    fn budget_is_enforced_and_buffers_are_reused() {
        let buffers = Buffers::<Vec<u8>>::new(64 * 1024);
        let a = buffers.take(1).unwrap();
        let b = buffers.take(30 * 1024).unwrap();
        assert_eq!((a.len(), b.len()), (16 * 1024, 32 * 1024));
        assert!(buffers.take(32 * 1024).is_none(), "48 of 64 KiB are in use");
        let at = b.as_ptr();
        buffers.recycle(b);
        let again = buffers.take(32 * 1024).unwrap();
        assert_eq!(again.as_ptr(), at);
        buffers.recycle(a);
    }

    #[test]
    fn huge_requests_block_only_other_huge_requests() {
        let buffers = Buffers::<Vec<u8>>::new(4 << 20).with_huge_limit(6 << 20);
        let (mut first, mut second, mut third, mut other) = (None, None, None, None);
        let grown = buffers.reserve(&mut first, 0, 1 << 20).expect("the budget is unused");
        let first = buffers.reserve(&mut first, grown, 3 << 20).expect("the only huge request is admitted");
        assert!(first == 4 << 20 && buffers.is_only_reservation(first));
        let second = buffers.reserve(&mut second, 0, 2 << 20).expect("huge requests may total 6 MiB");
        assert_eq!(buffers.reserve(&mut third, 0, 2 << 20), None);
        assert!(
            buffers.has_waiters(second)
                && !buffers.has_waiters(1 << 20)
                && !buffers.is_only_reservation(second)
        );
        let large = buffers.reserve(&mut other, 0, 1 << 20).expect("huge requests do not block large ones");
        let small = buffers.take(256 * 1024).expect("huge requests do not block small ones");
        assert!(!buffers.is_under_pressure());
        buffers.release(first);
        let third = buffers.reserve(&mut third, 0, 2 << 20).expect("a huge reservation was released");
        assert!(!buffers.has_waiters(third));
        [second, third, large].into_iter().for_each(|bytes| buffers.release(bytes));
        buffers.recycle(small);
        assert_eq!(buffers.held(), 0);
    }

    #[test]
    fn large_requests_leave_a_quarter_of_the_budget_for_small_ones() {
        let buffers = Buffers::<Vec<u8>>::new(4 << 20);
        let mut waiters = [None, None, None, None];
        let large = waiters.each_mut().map(|waiter| buffers.reserve(waiter, 0, 1 << 20));
        assert_eq!(large, [Some(1 << 20), Some(1 << 20), Some(1 << 20), None]);
        let small: Vec<Vec<u8>> = std::iter::from_fn(|| buffers.take(256 * 1024)).collect();
        assert_eq!((small.len(), buffers.held()), (4, 4 << 20));
        assert!(buffers.is_under_pressure());
        small.into_iter().for_each(|buf| buffers.recycle(buf));
        buffers.leave_queue(&mut waiters[3]);
        large.into_iter().flatten().for_each(|bytes| buffers.release(bytes));
    }

    #[test]
    fn reservations_are_granted_in_fifo_order() {
        let buffers = Buffers::<Vec<u8>>::new(1 << 20).with_huge_limit(3 << 20);
        let (mut first, mut waiting, mut late) = (None, None, None);
        let held = buffers.reserve(&mut first, 0, 2 << 20).expect("the budget is unused");
        assert_eq!(buffers.reserve(&mut waiting, 0, 2 << 20), None);
        assert_eq!(buffers.reserve(&mut late, 0, 512 * 1024), None, "fits, but is not first in the queue");
        buffers.release(held);
        assert_eq!(buffers.reserve(&mut late, 0, 512 * 1024), None);
        let held = buffers.reserve(&mut waiting, 0, 2 << 20).expect("first in the queue");
        let small = buffers.reserve(&mut late, 0, 512 * 1024).expect("first in the queue");
        assert_eq!(buffers.reserve(&mut waiting, 0, 1 << 20), None);
        buffers.leave_queue(&mut waiting);
        assert!(!buffers.has_waiters(1 << 20), "the last waiter left the queue");
        buffers.release(held + small);
    }
}
