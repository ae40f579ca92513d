//! Waits until a socket can be read or written.
//!
//! A connection waits for input after every message, so that poll stays armed where the kernel supports it. It then
//! reports only new events, which is enough for a caller that drains the socket before it waits.

use std::cell::Cell;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use io_uring::opcode;
use io_uring::types::Fd;

use super::Ring;
use super::counters::IoCounter;
use super::ops::Op;
use super::uring::CompletionTarget;

const RECEIVE_EVENTS: i16 = libc::POLLIN | libc::POLLRDHUP;

/// The events that a socket reports only once, although a read may return the data before them first.
const FINAL_EVENTS: i16 = libc::POLLRDHUP | libc::POLLHUP | libc::POLLERR;

/// A waiter for a socket to become readable or writable. Drop the waiter before closing the socket. It does not work
/// on [`RingKind::Glommio`](super::RingKind::Glommio).
#[derive(Debug)]
pub struct Readiness {
    ring: Rc<Ring>,
    events: i16,
    /// The socket and slot of the poll in flight.
    armed: Cell<Option<(RawFd, usize)>>,
    is_awaited: Cell<bool>,
}

impl Readiness {
    /// Creates a waiter for the socket to become readable or be closed by the peer.
    ///
    /// # Panics
    /// On a thread that [`crate::executor`] did not start.
    #[must_use]
    pub fn to_receive() -> Readiness {
        Readiness::of(RECEIVE_EVENTS)
    }

    /// Creates a waiter for the socket to become writable or report an error.
    ///
    /// # Panics
    /// On a thread that [`crate::executor`] did not start.
    #[must_use]
    pub fn to_send() -> Readiness {
        Readiness::of(libc::POLLOUT)
    }

    fn of(events: i16) -> Readiness {
        Readiness { ring: Ring::here(), events, armed: Cell::new(None), is_awaited: Cell::new(false) }
    }

    /// Returns whether the last call of [`Self::poll`] was pending.
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.is_awaited.get()
    }

    /// Polls until the socket may be ready. Call this only after an operation would have blocked or has drained the
    /// socket, and always with the same socket.
    pub fn poll(&self, socket: BorrowedFd<'_>, cx: &mut Context<'_>) -> Poll<()> {
        let slot = self.armed.get().map_or_else(|| self.arm(socket.as_raw_fd()), |(_, slot)| slot);
        self.is_awaited.set(true);
        let (events, is_repeating) = ready!(self.ring.poll_op(slot, cx));
        self.is_awaited.set(false);

        if !is_repeating {
            self.armed.set(None);
        } else if events & i32::from(FINAL_EVENTS) != 0 {
            // A new poll reports the socket's state again.
            self.disarm();
        }
        Poll::Ready(())
    }

    fn arm(&self, socket: RawFd) -> usize {
        let slot = self.ring.ops.borrow_mut().insert(Op::default());
        self.armed.set(Some((socket, slot)));
        IoCounter::SocketPolls.add(1);

        if let Some(mut epoll) = self.ring.epoll() {
            epoll.watch(socket, self.events as u32, slot);
            return slot;
        }

        let mut uring = self.ring.uring();
        let stays_armed = self.events == RECEIVE_EVENTS && uring.has_multishot_polls();
        let poll = opcode::PollAdd::new(Fd(socket), self.events as u32).multi(stays_armed).build();
        // SAFETY: the entry has no pointers.
        unsafe { uring.ask(poll, CompletionTarget::Op(slot)) };
        slot
    }

    /// Cancels the poll, because io_uring keeps a socket open for as long as a poll on it is pending.
    fn disarm(&self) {
        let Some((socket, slot)) = self.armed.take() else { return };
        if self.ring.leave(slot, Box::new(())) {
            return;
        }

        if let Some(mut epoll) = self.ring.epoll() {
            return epoll.cancel(socket, slot);
        }
        let cancel = opcode::AsyncCancel::new(slot as u64).build();
        // SAFETY: the entry has no pointers.
        unsafe { self.ring.uring().ask(cancel, CompletionTarget::Nobody) };
    }
}

impl Drop for Readiness {
    fn drop(&mut self) {
        self.disarm();
    }
}
