//! Pooled heap buffers for receiving requests and encoding responses.
//!
//! Receive buffers have power-of-two sizes and are charged to a budget while a connection holds them. Free buffers
//! are pooled by size, so a warm broker allocates nothing per request.

use std::cell::{Cell, RefCell};

use base::Signal;
use wire::Writer;

use super::memory_share::MemoryGrant;
use super::part::ReplyPart;
use super::receive_budget::ReceiveBudget;

/// The smallest receive buffer, in bytes. Connections with little traffic use this size.
pub const RECEIVE_BYTES_MIN: usize = 16 * 1024;

/// The largest receive buffer that is pooled for reuse, in bytes.
const POOLED_RECEIVE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Once the unsent responses reach this multiple of the memory budget, the core processes no requests until slow
/// clients have read their responses or been disconnected.
const UNSENT_HARD_LIMIT_FACTOR: usize = 4;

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
    unsent: Cell<usize>,
    unsent_decreased: Signal,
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
        Buffers {
            budget,
            receive: ReceiveBudget::new(budget, 0),
            free_bytes: Cell::new(0),
            free: RefCell::new(std::array::from_fn(|_| Vec::new())),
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
        Buffers { receive: ReceiveBudget::new(self.budget, bytes), ..self }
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
        self.unsent.get()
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

    /// Returns whether unsent responses exceed the budget, so that some connections wait for them.
    pub(super) fn has_response_backlog(&self) -> bool {
        self.unsent.get() >= self.budget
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
