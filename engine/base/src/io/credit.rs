//! Who may hold how much of a core's I/O memory: the same on a real disk and on a simulated one.
//!
//! Nothing is allocated without a credit for its rounded size, so what is out never exceeds the pool. A credit is given
//! back when it is dropped.
//!
//! | who | gets |
//! |---|---|
//! | a writer | what is free, at once or not at all |
//! | a reader | its turn: readers hold half of the pool at most, and never what the writer needs to empty it |
//! | a large read | its turn in a queue of its own, for memory beside the pool |
//! | a large batch | memory beside the pool at once: whoever takes it sees to its bounds |

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use super::{BLOCK, IO_BYTES_MAX, READERS_SHARE, WRITER_SHARE};
use crate::Signal;

/// The I/O memory of one core, as a number of bytes.
#[derive(Debug)]
pub struct Credits {
    size: usize,
    free: Cell<usize>,
    readers: Cell<usize>,
    /// Bytes that large reads hold beside the pool.
    beside: Cell<usize>,
    freed: Signal,
    /// Reads that wait, oldest first: a large one is not overtaken for ever. Those beside the pool have the second.
    queues: [RefCell<VecDeque<u64>>; 2],
    next_ticket: Cell<u64>,
}

/// Whose bytes a credit is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Account {
    Writer,
    Reader,
    /// Beside the pool, and bounded by who takes them.
    Beside,
    /// The same, of a reader.
    ReaderBeside,
}

/// The right to a number of bytes. Whoever holds a buffer holds its credit, dropped after it.
#[derive(Debug)]
pub struct Credit {
    credits: Rc<Credits>,
    bytes: usize,
    account: Account,
}

impl Credits {
    /// A pool of so many bytes.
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

    /// Its size in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.size
    }

    /// Bytes without an owner.
    #[must_use]
    pub fn free(&self) -> usize {
        self.free.get()
    }

    /// Bytes that reads hold.
    #[must_use]
    pub fn readers(&self) -> usize {
        self.readers.get()
    }

    /// What a buffer of `len` bytes costs.
    ///
    /// # Panics
    /// If there are no such buffers.
    #[must_use]
    pub fn cost(len: usize) -> usize {
        assert!(len > 0 && len <= IO_BYTES_MAX, "invalid buffer size of {len} bytes");
        len.next_power_of_two().max(BLOCK)
    }

    /// A writer's credit, if there is one.
    #[must_use]
    pub fn try_take(self: &Rc<Self>, bytes: usize) -> Option<Credit> {
        self.free.set(self.free.get().checked_sub(bytes)?);
        Some(self.credit(bytes, Account::Writer))
    }

    /// Credit beside the pool.
    #[must_use]
    pub fn take_beside(self: &Rc<Self>, bytes: usize) -> Credit {
        self.credit(bytes, Account::Beside)
    }

    /// A reader's credit, as soon as there is one: first come, first served, and never of what the writer needs.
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

    /// Like [`Credits::lease`], but returns `None` instead of waiting.
    #[must_use]
    pub fn try_lease(self: &Rc<Self>, bytes: usize) -> Option<Credit> {
        if self.queues[0].borrow().is_empty() { self.grant_to_reader(bytes) } else { None }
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

    /// Readers' credit beside the pool, one for each of these costs: as soon as all of it and what others hold so stay
    /// within `max` bytes, or nobody holds any.
    pub async fn lease_beside(self: &Rc<Self>, costs: Vec<usize>, max: usize) -> Vec<Credit> {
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

    /// Ends when some credit was given back.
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
    /// How many bytes it is for.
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

/// A waiting reader's place in a queue, given up when its future ends or is dropped.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn try_lease_respects_the_readers_share_and_waiting_reads() {
        let credits = Credits::new(READERS_SHARE * IO_BYTES_MAX);
        let held = credits.try_lease(IO_BYTES_MAX).unwrap();
        assert!(credits.try_lease(BLOCK).is_none());
        let waiting = credits.join(0);
        drop(held);
        assert!(credits.try_lease(BLOCK).is_none());
        drop(waiting);
        assert!(credits.try_lease(BLOCK).is_some());
    }
}
