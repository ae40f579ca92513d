//! In-flight operations, and the resources that must stay alive until the kernel completes them.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::os::fd::{IntoRawFd, OwnedFd, RawFd};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use io_uring::types::Fd;
use io_uring::{opcode, squeue};
use slab::Slab;

use super::file_op::FileOp;
use super::uring::CompletionTarget;
use super::{Ring, TURN, tasks};

/// The state of one operation, from submission until its result is taken.
#[derive(Debug, Default)]
pub(super) struct Op {
    result: Option<i32>,
    waker: Option<Waker>,
    /// The operation is a multishot poll that has reported events and will complete again.
    is_repeating: bool,
    /// The resources of an operation whose future was dropped. They are freed when the operation completes.
    left: Option<Box<dyn Any>>,
}

thread_local! {
    static IN_FLIGHT: Cell<usize> = const { Cell::new(0) };
}

/// Returns the number of file operations in flight on this executor.
#[must_use]
pub(crate) fn in_flight() -> usize {
    IN_FLIGHT.get()
}

/// Counts one operation as in flight until the guard is dropped.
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

/// Records the completion of the operation in `slot`, and wakes its task.
pub(super) fn complete(ops: &RefCell<Slab<Op>>, slot: usize, result: i32, is_repeating: bool) {
    // Release the borrow first, because destructors and wakers may submit new operations.
    let (waker, left) = {
        let mut ops = ops.borrow_mut();
        let op = &mut ops[slot];
        // A poll's result is a mask of events, which accumulate until they are taken.
        op.result = Some(op.result.unwrap_or(0) | result);
        op.is_repeating = is_repeating;

        let (waker, left) = (op.waker.take(), op.left.take_if(|_| !is_repeating));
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
    /// Starts a file operation. The operation owns `held` until it completes, and then returns `held` with the
    /// result.
    ///
    /// # Safety
    /// `held` must keep the file open and the buffer at its address. `held` must have exclusive access to the buffer
    /// of a read, and must prevent changes to the buffer of a write.
    pub(crate) unsafe fn run<H: 'static>(self: &Rc<Self>, file: RawFd, op: FileOp, held: H) -> InFlightOp<H> {
        let slot = self.ops.borrow_mut().insert(Op::default());
        // SAFETY: `held` lives until the operation completes, in the `InFlightOp` or in its slot.
        unsafe {
            match self.epoll() {
                Some(mut epoll) => epoll.threads.submit(slot, file, op),
                None => self.uring().ask(op.entry(file), CompletionTarget::Op(slot)),
            }
        }
        // Shorten the current time slice, because the operation makes progress only when the ring is polled.
        tasks::cut_turn(TURN);
        InFlightOp { ring: self.clone(), slot, held: Some(held) }
    }

    /// Closes a file in the background, because freeing the blocks of a deleted file can be slow.
    pub(crate) fn close(&self, file: OwnedFd) {
        // Closing a file uses the same queue as opening one, so descriptors that wait to be closed cannot accumulate.
        if !self.has_uring() {
            return drop(self.blocking.call(move || drop(file)));
        }

        let close = opcode::Close::new(Fd(file.into_raw_fd())).build().flags(squeue::Flags::ASYNC);
        // SAFETY: the entry has no pointers, and the descriptor has no other owner.
        unsafe { self.uring().ask(close, CompletionTarget::Nobody) };
    }

    /// Polls for an operation's result, and whether another one will follow. The last result frees the slot.
    pub(super) fn poll_op(&self, slot: usize, cx: &mut Context<'_>) -> Poll<(i32, bool)> {
        let mut ops = self.ops.borrow_mut();
        let op = &mut ops[slot];
        if let Some(result) = op.result.take() {
            let is_repeating = op.is_repeating;
            if !is_repeating {
                ops.remove(slot);
            }
            return Poll::Ready((result, is_repeating));
        }

        match &mut op.waker {
            Some(waker) => waker.clone_from(cx.waker()),
            none => *none = Some(cx.waker().clone()),
        }
        Poll::Pending
    }

    /// Detaches an operation whose future was dropped, and keeps `held` alive until the operation completes. Returns
    /// whether the operation had already completed.
    pub(super) fn leave(&self, slot: usize, held: Box<dyn Any>) -> bool {
        let waker = {
            let mut ops = self.ops.borrow_mut();
            if ops[slot].result.is_some() && !ops[slot].is_repeating {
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

/// The future of an in-flight operation. It yields the result, or a negated errno, and the resources that the
/// operation held. If the future is dropped, the operation continues in the background.
#[derive(Debug)]
pub(crate) struct InFlightOp<H: 'static> {
    ring: Rc<Ring>,
    slot: usize,
    /// `None` once the result has been returned.
    held: Option<H>,
}

impl<H: Unpin + 'static> Future for InFlightOp<H> {
    type Output = (i32, H);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<(i32, H)> {
        self.ring
            .poll_op(self.slot, cx)
            .map(|(result, _)| (result, self.held.take().expect("polled after completion")))
    }
}

impl<H: 'static> Drop for InFlightOp<H> {
    fn drop(&mut self) {
        if let Some(held) = self.held.take() {
            self.ring.leave(self.slot, Box::new(held));
        }
    }
}
