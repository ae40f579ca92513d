//! Accounting for a core's I/O memory, shared by the real disk and the simulated disk.
//!
//! Every buffer needs a credit for its rounded size, so the buffers taken from the pool never exceed the pool's size.
//! A credit is released when it is dropped.
//!
//! | Use | Policy |
//! |---|---|
//! | Write | Takes free memory immediately, or fails |
//! | Read | Waits in FIFO order. Reads hold at most half of the pool, and never the segment writer's reserve. |
//! | Large read | Waits in a separate queue for memory outside the pool |
//! | Large batch | Takes memory outside the pool immediately. The caller must limit the amount. |

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use super::{BLOCK, IO_BYTES_MAX, LARGE_READ_BYTES_MAX, READERS_SHARE, WRITER_SHARE};
use crate::Signal;

/// Tracks how many bytes of one core's I/O memory are in use.
#[derive(Debug)]
pub struct Credits {
    size: usize,
    free: Cell<usize>,
    readers: Cell<usize>,
    /// The bytes that reads too large for the buffer pool have allocated outside it.
    beside: Cell<usize>,
    freed: Signal,
    /// Waiting reads, in FIFO order so that a large read cannot starve. Queue 0 is for pool memory, and queue 1 for
    /// memory outside the pool.
    queues: [RefCell<VecDeque<u64>>; 2],
    next_ticket: Cell<u64>,
}

/// The budget that a credit is charged to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Account {
    Writer,
    Reader,
    /// Memory outside the pool, limited by the caller.
    Beside,
    /// Memory outside the pool, held by a large read.
    ReaderBeside,
}

/// A reservation of I/O memory for one buffer. The credit is stored with the buffer, and must be dropped after it.
#[derive(Debug)]
pub struct Credit {
    credits: Rc<Credits>,
    bytes: usize,
    account: Account,
}

impl Credits {
    /// Creates the accounting for a pool of `size` bytes.
    #[must_use]
    pub fn new(size: usize) -> Rc<Credits> {
        Rc::new(Credits {
            size,
            free: Cell::new(size),
            readers: Cell::new(0),
            beside: Cell::new(0),
            freed: Signal::new(),
            queues: Default::default(),
            next_ticket: Cell::new(0),
        })
    }

    /// Returns the pool's size in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.size
    }

    /// Returns the number of unreserved bytes.
    #[must_use]
    pub fn free(&self) -> usize {
        self.free.get()
    }

    /// Returns the number of pool bytes held by reads.
    #[must_use]
    pub fn readers(&self) -> usize {
        self.readers.get()
    }

    /// Returns the credit that a buffer of `len` bytes needs.
    ///
    /// # Panics
    /// If `len` is 0 or above `IO_BYTES_MAX`.
    #[must_use]
    pub fn cost(len: usize) -> usize {
        assert!(len > 0 && len <= IO_BYTES_MAX, "invalid buffer size of {len} bytes");
        len.next_power_of_two().max(BLOCK)
    }

    /// Reserves `bytes` for a write. Returns `None` if the pool has too little free memory.
    #[must_use]
    pub fn try_take(self: &Rc<Self>, bytes: usize) -> Option<Credit> {
        self.free.set(self.free.get().checked_sub(bytes)?);
        Some(self.credit(bytes, Account::Writer))
    }

    /// Returns a credit for memory outside the pool. The caller must limit the total.
    #[must_use]
    pub fn take_outside_pool(self: &Rc<Self>, bytes: usize) -> Credit {
        self.credit(bytes, Account::Beside)
    }

    /// Returns the credit for a [`Disk::read_large`](super::Disk::read_large) of `len` bytes at position `at`.
    ///
    /// # Panics
    /// If the read is empty, unaligned or above `LARGE_READ_BYTES_MAX`.
    #[must_use]
    pub fn take_for_large_read(self: &Rc<Self>, at: u64, len: usize) -> Credit {
        let is_aligned = at.is_multiple_of(BLOCK as u64) && len.is_multiple_of(BLOCK);
        assert!(is_aligned && len > 0 && len <= LARGE_READ_BYTES_MAX, "read of {len} bytes at {at}");
        self.take_outside_pool(len)
    }

    /// Waits until `bytes` can be reserved for a read. Reads are served in FIFO order, and never use the part of the
    /// pool that is reserved for writing segments.
    pub async fn lease(self: &Rc<Self>, bytes: usize) -> Credit {
        let place = self.join(0);
        loop {
            let freed = self.freed.wait();
            if place.is_first()
                && let Some(credit) = self.grant_to_reader(bytes)
            {
                return credit;
            }
            freed.await;
        }
    }

    fn grant_to_reader(self: &Rc<Self>, bytes: usize) -> Option<Credit> {
        let fits = self.readers.get() + bytes <= self.size / READERS_SHARE
            && bytes + self.size / WRITER_SHARE <= self.free.get();
        fits.then(|| {
            self.free.set(self.free.get() - bytes);
            self.readers.set(self.readers.get() + bytes);
            self.credit(bytes, Account::Reader)
        })
    }

    /// Reserves memory outside the pool for a large read, and returns one credit per entry of `costs`. Waits until
    /// all large reads together fit in `max` bytes, or until no other large read holds memory.
    pub async fn lease_outside_pool(self: &Rc<Self>, costs: Vec<usize>, max: usize) -> Vec<Credit> {
        let (bytes, place) = (costs.iter().sum::<usize>(), self.join(1));
        loop {
            let freed = self.freed.wait();
            let held = self.beside.get();
            if place.is_first() && (held == 0 || held + bytes <= max) {
                self.beside.set(held + bytes);
                return costs.into_iter().map(|bytes| self.credit(bytes, Account::ReaderBeside)).collect();
            }
            freed.await;
        }
    }

    /// Waits until a credit is released.
    pub async fn until_freed(&self) {
        self.freed.wait().await;
    }

    fn credit(self: &Rc<Self>, bytes: usize, account: Account) -> Credit {
        Credit { credits: self.clone(), bytes, account }
    }

    fn join(&self, queue: usize) -> WaiterSlot<'_> {
        let ticket = self.next_ticket.replace(self.next_ticket.get() + 1);
        let queue = &self.queues[queue];
        queue.borrow_mut().push_back(ticket);
        WaiterSlot { credits: self, queue, ticket }
    }
}

impl Credit {
    /// Returns the number of reserved bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Credit {
    fn drop(&mut self) {
        let credits = &self.credits;
        let less = |held: &Cell<usize>| held.set(held.get() - self.bytes);
        match self.account {
            Account::Writer => {}
            Account::Reader => less(&credits.readers),
            Account::Beside => return,
            Account::ReaderBeside => {
                less(&credits.beside);
                return credits.freed.notify();
            }
        }
        let free = credits.free.get() + self.bytes;
        assert!(free <= credits.size, "{free} bytes free in a pool of {}", credits.size);
        credits.free.set(free);
        credits.freed.notify();
    }
}

/// A waiting read's position in a queue. Dropping the slot removes the read from the queue.
struct WaiterSlot<'a> {
    credits: &'a Credits,
    queue: &'a RefCell<VecDeque<u64>>,
    ticket: u64,
}

impl WaiterSlot<'_> {
    fn is_first(&self) -> bool {
        self.queue.borrow().front() == Some(&self.ticket)
    }
}

impl Drop for WaiterSlot<'_> {
    fn drop(&mut self) {
        self.queue.borrow_mut().retain(|ticket| *ticket != self.ticket);
        self.credits.freed.notify();
    }
}
