//! In-flight operations, and the resources that must stay alive until the kernel completes them.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::os::fd::{AsRawFd, BorrowedFd, IntoRawFd, OwnedFd, RawFd};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use futures_channel::oneshot;
use io_uring::types::Fd;
use io_uring::{opcode, squeue};
use slab::Slab;

use super::file_op::FileOp;
use super::io_threads::IoJob;
use super::uring::CompletionTarget;
use super::{Ring, RingKind, TURN, glommio_bridge, tasks};

/// The state of one operation, from submission until its result is taken.
#[derive(Debug, Default)]
pub(super) struct Op {
    result: Option<i32>,
    waker: Option<Waker>,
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
pub(super) fn complete(ops: &RefCell<Slab<Op>>, slot: usize, result: i32) {
    // Release the borrow first, because destructors and wakers may submit new operations.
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

/// Runs a blocking call on another thread. The call continues if the future is dropped.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    if Ring::here().kind() != RingKind::Epoll {
        return glommio_bridge::blocking(work).await;
    }
    let (sender, receiver) = oneshot::channel();
    let call = move || drop(sender.send(catch_unwind(AssertUnwindSafe(work))));
    Ring::here().call_on_io_thread(Box::new(call)).await;
    receiver.await.expect("the call has completed").unwrap_or_else(|panic| resume_unwind(panic))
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
                Some(mut epoll) => epoll.threads.submit(IoJob::File { slot, file, op }),
                None => self.uring().ask(op.entry(file), CompletionTarget::Op(slot)),
            }
        }
        // Shorten the current time slice, because the operation makes progress only when the ring is polled.
        tasks::cut_turn(TURN);
        InFlightOp { ring: self.clone(), slot, held: Some(held) }
    }

    fn call_on_io_thread(self: Rc<Self>, call: Box<dyn FnOnce() + Send>) -> InFlightOp<InFlightGuard> {
        let slot = self.ops.borrow_mut().insert(Op::default());
        // SAFETY: the job owns everything that it uses.
        unsafe { self.epoll().expect("the core uses epoll").threads.submit(IoJob::Call { slot, call }) };
        InFlightOp { ring: self, slot, held: Some(InFlightGuard::begin()) }
    }

    /// Closes a file in the background, because freeing the blocks of a deleted file can be slow.
    pub(crate) fn close(&self, file: OwnedFd) {
        if let Some(mut epoll) = self.epoll() {
            // SAFETY: the job owns the descriptor.
            return unsafe { epoll.threads.submit(IoJob::Close(file)) };
        }
        let close = opcode::Close::new(Fd(file.into_raw_fd())).build().flags(squeue::Flags::ASYNC);
        // SAFETY: the entry has no pointers, and the descriptor has no other owner.
        unsafe { self.uring().ask(close, CompletionTarget::Nobody) };
    }

    fn watch_socket(&self, socket: RawFd, events: u32, slot: usize) {
        if let Some(mut epoll) = self.epoll() {
            return epoll.watch(socket, events, slot);
        }
        let poll = opcode::PollAdd::new(Fd(socket), events).build();
        // SAFETY: the entry has no pointers.
        unsafe { self.uring().ask(poll, CompletionTarget::Op(slot)) };
    }

    fn cancel_watch(&self, socket: RawFd, slot: usize) {
        if let Some(mut epoll) = self.epoll() {
            return epoll.cancel(socket, slot);
        }
        // Cancel the poll, because io_uring keeps a socket open for as long as a poll on it is pending.
        let cancel = opcode::AsyncCancel::new(slot as u64).build();
        // SAFETY: the entry has no pointers.
        unsafe { self.uring().ask(cancel, CompletionTarget::Nobody) };
    }

    /// Polls for an operation's result, and frees its slot once it is ready.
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

    /// Detaches an operation whose future was dropped, and keeps `held` alive until the operation completes. Returns
    /// whether the operation had already completed.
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
            .map(|result| (result, self.held.take().expect("polled after completion")))
    }
}

impl<H: 'static> Drop for InFlightOp<H> {
    fn drop(&mut self) {
        if let Some(held) = self.held.take() {
            self.ring.leave(self.slot, Box::new(held));
        }
    }
}

/// A waiter for a socket to become readable or writable. Drop the waiter before closing the socket. It does not work
/// on [`RingKind::Glommio`].
#[derive(Debug)]
pub struct Readiness {
    ring: Rc<Ring>,
    events: u32,
    /// The socket and slot of the poll in flight.
    asked: Cell<Option<(RawFd, usize)>>,
}

impl Readiness {
    /// Creates a waiter for the socket to become readable or be closed by the peer.
    ///
    /// # Panics
    /// On a thread that [`crate::executor`] did not start.
    #[must_use]
    pub fn to_receive() -> Readiness {
        Readiness::of(libc::POLLIN | libc::POLLRDHUP)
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
        Readiness { ring: Ring::here(), events: events as u32, asked: Cell::new(None) }
    }

    /// Returns whether a readiness poll is pending.
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.asked.get().is_some()
    }

    /// Polls until the socket may be ready. Call this after an operation would have blocked, and always with the same
    /// socket.
    pub fn poll(&self, socket: BorrowedFd<'_>, cx: &mut Context<'_>) -> Poll<()> {
        let (_, slot) = self.asked.get().unwrap_or_else(|| {
            let slot = self.ring.ops.borrow_mut().insert(Op::default());
            let socket = socket.as_raw_fd();
            self.ring.watch_socket(socket, self.events, slot);
            self.asked.set(Some((socket, slot)));
            (socket, slot)
        });
        self.ring.poll_op(slot, cx).map(|_| self.asked.set(None))
    }
}

impl Drop for Readiness {
    fn drop(&mut self) {
        if let Some((socket, slot)) = self.asked.take()
            && !self.ring.leave(slot, Box::new(()))
        {
            self.ring.cancel_watch(socket, slot);
        }
    }
}
