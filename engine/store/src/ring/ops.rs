//! Operations under way, and what the kernel uses meanwhile.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::os::fd::{AsRawFd, BorrowedFd, IntoRawFd, OwnedFd};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use io_uring::types::Fd;
use io_uring::{opcode, squeue};
use slab::Slab;

use super::uring::CompletionTarget;
use super::{Ring, TURN, tasks};

/// One operation, until its outcome is taken.
#[derive(Debug, Default)]
pub(super) struct Op {
    result: Option<i32>,
    waker: Option<Waker>,
    /// Nobody waits any more: what the kernel uses goes when it is through.
    left: Option<Box<dyn Any>>,
}

thread_local! {
    static IN_FLIGHT: Cell<usize> = const { Cell::new(0) };
}

/// Operations on files that this executor has begun and the kernel has not ended.
#[must_use]
pub(crate) fn in_flight() -> usize {
    IN_FLIGHT.get()
}

/// Counts one of them for as long as it lives.
#[derive(Debug)]
pub(crate) struct InFlightGuard(());

impl InFlightGuard {
    pub(crate) fn begin() -> InFlightGuard {
        IN_FLIGHT.set(IN_FLIGHT.get() + 1);
        InFlightGuard(())
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        IN_FLIGHT.set(IN_FLIGHT.get() - 1);
    }
}

/// The kernel has ended the operation in this slot.
pub(super) fn complete(ops: &RefCell<Slab<Op>>, slot: usize, result: i32) {
    // What is dropped and who is woken may ask for something: without the borrow.
    let (waker, left) = {
        let mut ops = ops.borrow_mut();
        let op = &mut ops[slot];
        op.result = Some(result);
        let (waker, left) = (op.waker.take(), op.left.take());
        if left.is_some() {
            ops.remove(slot);
        }
        (waker, left)
    };
    drop(left);
    if let Some(waker) = waker {
        waker.wake();
    }
}

impl Ring {
    /// Asks the kernel for an operation, which uses what is `held` and gives it back.
    ///
    /// # Safety
    /// What the entry points to is `held`, and stays where it is when that moves.
    pub(crate) unsafe fn run<H: 'static>(self: &Rc<Self>, entry: squeue::Entry, held: H) -> InFlightOp<H> {
        let slot = self.ops.borrow_mut().insert(Op::default());
        // SAFETY: what is held is kept until the operation has ended, by `Running` or in its slot.
        unsafe { self.uring().ask(entry, CompletionTarget::Op(slot)) };
        // It leaves with the next look.
        tasks::cut_turn(TURN);
        InFlightOp { ring: self.clone(), slot, held: Some(held) }
    }

    /// Closes a file: giving back what it had may take the disk a while.
    pub(crate) fn close(&self, file: OwnedFd) {
        let close = opcode::Close::new(Fd(file.into_raw_fd())).build().flags(squeue::Flags::ASYNC);
        // SAFETY: it points to nothing; the descriptor has no other owner.
        unsafe { self.uring().ask(close, CompletionTarget::Nobody) };
    }

    /// The outcome of an operation; its slot is free then.
    fn poll_op(&self, slot: usize, cx: &mut Context<'_>) -> Poll<i32> {
        let mut ops = self.ops.borrow_mut();
        let op = &mut ops[slot];
        if let Some(result) = op.result {
            ops.remove(slot);
            return Poll::Ready(result);
        }
        match &mut op.waker {
            Some(waker) => waker.clone_from(cx.waker()),
            none => *none = Some(cx.waker().clone()),
        }
        Poll::Pending
    }

    /// Nobody waits for an operation any more. Whether the kernel was through with it.
    fn leave(&self, slot: usize, held: Box<dyn Any>) -> bool {
        let waker = {
            let mut ops = self.ops.borrow_mut();
            if ops[slot].result.is_some() {
                ops.remove(slot);
                return true;
            }
            ops[slot].left = Some(held);
            ops[slot].waker.take()
        };
        drop(waker);
        false
    }
}

/// An operation under way: its value or minus an errno, and what it has used. Given up, it goes on unattended.
#[derive(Debug)]
pub(crate) struct InFlightOp<H: 'static> {
    ring: Rc<Ring>,
    slot: usize,
    /// `None` once it has ended.
    held: Option<H>,
}

impl<H: Unpin + 'static> Future for InFlightOp<H> {
    type Output = (i32, H);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<(i32, H)> {
        self.ring
            .poll_op(self.slot, cx)
            .map(|result| (result, self.held.take().expect("polled after its end")))
    }
}

impl<H: 'static> Drop for InFlightOp<H> {
    fn drop(&mut self) {
        if let Some(held) = self.held.take() {
            self.ring.leave(self.slot, Box::new(held));
        }
    }
}

/// Tells when a socket can go on, in one direction. Only for cores with a ring of their own ([`crate::runtime::ring_kind`]).
#[derive(Debug)]
pub struct Readiness {
    ring: Rc<Ring>,
    events: u32,
    /// The question that the kernel has not answered yet.
    asked: Cell<Option<usize>>,
}

impl Readiness {
    /// When something can be received, or an end seen.
    ///
    /// # Panics
    /// On a thread that [`crate::runtime`] did not start.
    #[must_use]
    pub fn to_receive() -> Readiness {
        Readiness::of(libc::POLLIN | libc::POLLRDHUP)
    }

    /// When something can be sent, or an error seen.
    ///
    /// # Panics
    /// As [`Readiness::to_receive`].
    #[must_use]
    pub fn to_send() -> Readiness {
        Readiness::of(libc::POLLOUT)
    }

    fn of(events: i16) -> Readiness {
        Readiness { ring: Ring::here(), events: events as u32, asked: Cell::new(None) }
    }

    /// Whether somebody has asked, and was not answered yet.
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.asked.get().is_some()
    }

    /// Waits until it is worth trying. Whoever found that there is nothing to do yet asks here, always with the same socket.
    pub fn poll(&self, socket: BorrowedFd<'_>, cx: &mut Context<'_>) -> Poll<()> {
        let slot = self.asked.get().unwrap_or_else(|| {
            let slot = self.ring.ops.borrow_mut().insert(Op::default());
            let poll = opcode::PollAdd::new(Fd(socket.as_raw_fd()), self.events).build();
            // SAFETY: it points to nothing.
            unsafe { self.ring.uring().ask(poll, CompletionTarget::Op(slot)) };
            self.asked.set(Some(slot));
            slot
        });
        self.ring.poll_op(slot, cx).map(|_| self.asked.set(None))
    }
}

impl Drop for Readiness {
    fn drop(&mut self) {
        if let Some(slot) = self.asked.take()
            && !self.ring.leave(slot, Box::new(()))
        {
            // The kernel keeps a socket open for as long as it watches it.
            let cancel = opcode::AsyncCancel::new(slot as u64).build();
            // SAFETY: it points to nothing.
            unsafe { self.ring.uring().ask(cancel, CompletionTarget::Nobody) };
        }
    }
}
