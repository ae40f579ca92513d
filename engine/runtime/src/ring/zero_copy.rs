//! Zero-copy socket sends (`IORING_OP_SENDMSG_ZC`).
//!
//! A send has two completions. The first reports how many bytes the socket accepted. Sends are non-blocking, so this
//! completion arrives with the submission and there is never a send to cancel. The second, the *notification*,
//! arrives when the kernel no longer reads the buffers, usually after the peer has acknowledged the data. Until then
//! the buffers are *pinned*. The ring owns pinned buffers, so they can outlive their connection.
//!
//! Whenever a zero-copy send is not possible, the caller sends the same bytes by copying. A send therefore never
//! waits because a limit on pinned bytes is reached.
//!
//! A stalled peer would pin its unacknowledged bytes indefinitely, and use up the core's limit and the locked memory. Beyond
//! half of either limit, a core therefore pins only bytes that fit into the peer's receive window.
//!
//! Linux charges all offered bytes to the user's locked memory, often 8 MiB for all processes, however few the socket
//! accepts. A connection that finds memory short therefore halves its *step*, until all connections fit.

use std::cell::{Cell, RefCell};
use std::io::IoSlice;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use base::Signal;
use base::io::{Piece, Pieces};
use io_uring::opcode::SendMsgZc;
use io_uring::types::Fd;
use slab::Slab;

use super::counters::IoCounter;
use super::{Ring, RingKind};
use crate::fairness::SEND_STEP_BYTES;
use crate::send::socket_state::window_space;

/// The minimum size of a zero-copy send. Smaller sends are copied, because pinning pages and the kernel's release
/// notification have a fixed cost.
const SEND_BYTES_MIN: usize = 32 * 1024;

/// The minimum average slice size of a zero-copy send in `Auto` mode. Sends with smaller slices are copied, because
/// each slice pins at least one page and takes one of a packet's few fragments.
const SLICE_BYTES_MIN: usize = 4096;

/// A core stops using zero-copy sends while its pinned bytes reach `1 / CORE_SHARE` of its buffer pool, and a
/// connection at half of that.
const CORE_SHARE: usize = 4;

/// Each send increases its connection's step by 1/N, so about one send in N finds memory short.
const STEP_GROWTH_DIVISOR: usize = 64;

/// `IORING_SEND_ZC_REPORT_USAGE` (Linux 6.2), which the `io-uring` crate does not export.
const REPORT_USAGE: u16 = 1 << 3;

/// `IORING_NOTIF_USAGE_ZC_COPIED`, a bit in the result of a notification.
const USAGE_COPIED: i32 = 1 << 31;

/// The pinned bytes of all cores that have a limit on locked memory.
static LOCKED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// When an executor's connections use zero-copy sends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ZeroCopyMode {
    /// Use zero-copy for large sends, until the kernel reports that it copied the connection's data anyway.
    Auto,
    /// Use zero-copy for large sends, even if the kernel copies the data anyway.
    Always,
    /// Always copy.
    Never,
}

/// One core's zero-copy sends whose buffers the kernel has not released yet.
#[derive(Debug)]
pub(crate) struct PinnedSends {
    mode: ZeroCopyMode,
    bytes_max: usize,
    locked_bytes_max: Option<usize>,
    bytes: Cell<usize>,
    sends: RefCell<Slab<PinnedSend>>,
}

struct PinnedSend {
    _buffers: Rc<dyn Pieces>,
    /// The number of bytes that the socket accepted. It is 0 for a failed send, which may still get a release
    /// notification from the kernel.
    bytes: usize,
    connection: Rc<ConnectionState>,
}

#[derive(Debug, Default)]
struct ConnectionState {
    pinned_bytes: Cell<usize>,
    is_disabled: Cell<bool>,
    is_reset: Cell<bool>,
    released: Signal,
}

impl PinnedSends {
    pub(crate) fn new(mode: ZeroCopyMode, pool_bytes: usize, locked_bytes_max: Option<usize>) -> PinnedSends {
        PinnedSends {
            mode,
            bytes_max: pool_bytes / CORE_SHARE,
            locked_bytes_max,
            bytes: Cell::new(0),
            sends: RefCell::default(),
        }
    }

    /// Returns the bytes that may be pinned regardless of the peer's receive window: what is left of half of each limit.
    fn allowance(&self) -> usize {
        let of_core = (self.bytes_max / 2).saturating_sub(self.bytes.get());
        let of_process =
            self.locked_bytes_max.map(|limit| (limit / 2).saturating_sub(LOCKED_BYTES.load(Relaxed)));
        of_core.min(of_process.unwrap_or(usize::MAX))
    }

    fn has_capacity(&self, connection: &ConnectionState) -> bool {
        self.bytes.get() < self.bytes_max && connection.pinned_bytes.get() < self.bytes_max / 2
    }

    fn pin(&self, send: PinnedSend) {
        self.bytes.update(|bytes| bytes + send.bytes);
        if self.locked_bytes_max.is_some() {
            LOCKED_BYTES.fetch_add(send.bytes, Relaxed);
        }
        send.connection.pinned_bytes.update(|bytes| bytes + send.bytes);
        self.sends.borrow_mut().insert(send);
    }

    /// Handles the kernel's notification that it has released the buffers of the send in `slot`, and drops those
    /// buffers.
    pub(super) fn release(&self, slot: usize, usage: i32) {
        let send = self.sends.borrow_mut().remove(slot);
        let connection = &send.connection;
        self.bytes.update(|bytes| bytes - send.bytes);
        if self.locked_bytes_max.is_some() {
            LOCKED_BYTES.fetch_sub(send.bytes, Relaxed);
        }
        connection.pinned_bytes.update(|bytes| bytes - send.bytes);
        if send.bytes > 0 && usage & USAGE_COPIED != 0 {
            IoCounter::ZeroCopyBytesCopied.add(send.bytes);
            if self.mode == ZeroCopyMode::Auto {
                connection.is_disabled.set(true);
            }
        }
        connection.released.notify();
    }
}

impl Drop for PinnedSends {
    fn drop(&mut self) {
        // Leak the buffers: no release notification arrives after the ring has closed, but the kernel may still
        // transmit from them.
        self.sends.get_mut().drain().for_each(std::mem::forget);
    }
}

impl std::fmt::Debug for PinnedSend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PinnedSend({} bytes)", self.bytes)
    }
}

/// Returns the bytes of this thread's zero-copy sends that the kernel has not released.
#[must_use]
pub fn zero_copy_pinned_bytes() -> usize {
    Ring::find().map_or(0, |ring| ring.pinned.bytes.get())
}

/// The zero-copy state of one TCP connection. Every call must pass the same socket.
#[derive(Debug)]
pub struct ZeroCopySender {
    ring: Rc<Ring>,
    state: Rc<ConnectionState>,
    /// The bytes that the next send offers.
    step: Cell<usize>,
}

impl ZeroCopySender {
    /// Creates the state for a new connection.
    ///
    /// # Panics
    /// On a thread that [`crate::executor`] did not start.
    pub(crate) fn on_this_core() -> ZeroCopySender {
        let (ring, state) = (Ring::here(), ConnectionState::default());
        state.is_disabled.set(ring.kind() != RingKind::Own || ring.pinned.mode == ZeroCopyMode::Never);
        ZeroCopySender { ring, state: Rc::new(state), step: Cell::new(SEND_STEP_BYTES) }
    }

    /// Returns whether a send of up to `bytes_max` bytes is worth trying.
    pub(crate) fn accepts(&self, bytes_max: usize) -> bool {
        bytes_max >= SEND_BYTES_MIN && !self.state.is_disabled.get()
    }

    /// Sends a prefix of the buffers without copying or waiting. Returns its size, or `None` if nothing was sent.
    pub(crate) fn try_send(&self, socket: BorrowedFd<'_>, buffers: Rc<dyn Pieces>) -> Option<usize> {
        let pinned = &self.ring.pinned;
        if !pinned.has_capacity(&self.state) {
            IoCounter::ZeroCopyLimitHits.add(1);
            self.pin_less(socket);
            return None;
        }

        let mut bytes_max = pinned.allowance();
        if bytes_max < self.step.get() + SEND_BYTES_MIN {
            bytes_max = bytes_max.max(window_space(socket));
        }
        if bytes_max < SEND_BYTES_MIN {
            IoCounter::ZeroCopyLimitHits.add(1);
            return None;
        }

        let result = self.submit(socket, buffers, bytes_max)?;
        if result < 0 {
            self.handle_error(socket, -result);
        } else {
            self.pin_more(socket);
        }
        usize::try_from(result).ok()
    }

    /// Halves the step, and keeps the socket from accepting, and thereby pinning, much more than the bytes in flight.
    /// A long link has more in flight, and needs more unsent bytes to stay full.
    fn pin_less(&self, socket: BorrowedFd<'_>) {
        self.step.update(|step| (step / 2).max(SEND_BYTES_MIN));
        limit_unsent_bytes(socket, Some(self.step.get().max(self.state.pinned_bytes.get()) / 2));
    }

    /// Increases the step. At its full size, the socket gets its whole send buffer back, which frees a response's
    /// memory sooner.
    fn pin_more(&self, socket: BorrowedFd<'_>) {
        let before = self.step.get();
        self.step.set((before + before / STEP_GROWTH_DIVISOR).min(SEND_STEP_BYTES));
        if before < SEND_STEP_BYTES && self.step.get() == SEND_STEP_BYTES {
            limit_unsent_bytes(socket, None);
        }
    }

    /// Returns the first step of the buffers, or all of them if the rest would be too small for a zero-copy send.
    /// The result has at most `bytes_max` bytes.
    fn first_step<'a>(&self, buffers: &'a dyn Pieces, bytes_max: usize) -> Vec<IoSlice<'a>> {
        let pieces = buffers.pieces();
        let bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
        let step = if bytes < self.step.get() + SEND_BYTES_MIN { bytes } else { self.step.get() };
        let mut left = step.min(bytes_max);

        let take = |piece: &'a [u8]| {
            let taken = (left > 0).then(|| &piece[..piece.len().min(left)])?;
            left -= taken.len();
            Some(IoSlice::new(taken))
        };
        let mut slices = Vec::with_capacity(pieces.len());
        slices.extend(pieces.into_iter().take(libc::UIO_MAXIOV as usize).map(Piece::bytes).map_while(take));
        slices
    }

    fn is_worthwhile(&self, slices: &[IoSlice<'_>]) -> bool {
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        bytes >= SEND_BYTES_MIN
            && (self.ring.pinned.mode == ZeroCopyMode::Always || bytes >= slices.len() * SLICE_BYTES_MIN)
    }

    /// Submits a zero-copy send. Returns the number of bytes sent or a negated errno, or `None` if the buffers are
    /// cheaper to copy.
    fn submit(&self, socket: BorrowedFd<'_>, buffers: Rc<dyn Pieces>, bytes_max: usize) -> Option<i32> {
        let mut slices = self.first_step(&*buffers, bytes_max);
        if !self.is_worthwhile(&slices) {
            return None;
        }
        // SAFETY: a `msghdr` consists of integers and nullable pointers.
        let mut header: libc::msghdr = unsafe { std::mem::zeroed() };
        header.msg_iov = slices.as_mut_ptr().cast();
        header.msg_iovlen = slices.len() as _;
        let entry = SendMsgZc::new(Fd(socket.as_raw_fd()), &raw const header)
            .ioprio(REPORT_USAGE)
            .flags((libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL) as u32)
            .build();
        let slot = self.ring.pinned.sends.borrow().vacant_key();
        // SAFETY: the header and the slice list outlive the call, and `IoSlice` has the layout of `iovec`. The bytes
        // are borrowed from `buffers`, which is neither moved, mutated nor dropped before the notification.
        let (result, is_pinned) = unsafe { self.ring.uring().send_now(entry, slot) };
        let bytes = usize::try_from(result).unwrap_or(0);
        IoCounter::ZeroCopyBytes.add(bytes);
        if is_pinned {
            self.ring.pinned.pin(PinnedSend { _buffers: buffers, bytes, connection: self.state.clone() });
        }
        Some(result)
    }

    fn handle_error(&self, socket: BorrowedFd<'_>, errno: i32) {
        match errno {
            libc::ENOMEM | libc::ENOBUFS => {
                IoCounter::ZeroCopyMemoryErrors.add(1);
                self.pin_less(socket);
            }
            // Old kernels reject the zero-copy opcode or the `REPORT_USAGE` flag with EINVAL.
            libc::EINVAL | libc::EOPNOTSUPP | libc::EACCES => {
                IoCounter::ZeroCopyUnsupported.add(1);
                self.state.is_disabled.set(true);
            }
            _ => {}
        }
    }

    /// Whether the kernel still holds zero-copy buffers of this connection that it releases only when the peer
    /// acknowledges the data.
    #[must_use]
    pub fn is_pinned(&self) -> bool {
        self.state.pinned_bytes.get() > 0 && !self.state.is_reset.get()
    }

    /// Waits until [`ZeroCopySender::is_pinned`] is false.
    pub async fn until_released(&self) {
        while self.is_pinned() {
            self.state.released.wait().await;
        }
    }

    /// Resets the connection, which makes the kernel discard the unacknowledged data. After an ordinary close, a peer that
    /// does not read could keep the buffers pinned.
    pub fn reset(&self, socket: BorrowedFd<'_>) {
        // Prefer disconnecting, which takes effect at once. A zero linger time resets the connection only when the
        // descriptor is closed.
        if rustix::net::connect_unspec(socket).is_err() {
            let _ = rustix::net::sockopt::set_socket_linger(socket, Some(Duration::ZERO));
        }
        self.state.is_reset.set(true);
        self.state.is_disabled.set(true);
        self.state.released.notify();
    }
}

/// Sets `TCP_NOTSENT_LOWAT`, or restores the system's default.
fn limit_unsent_bytes(socket: BorrowedFd<'_>, bytes: Option<usize>) {
    let bytes = libc::c_int::try_from(bytes.unwrap_or(0)).unwrap_or(0);
    let (value, len) = ((&raw const bytes).cast(), size_of_val(&bytes) as libc::socklen_t);
    // SAFETY: the kernel reads one `c_int`. If it refuses the option, more sends are copied.
    unsafe { libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, value, len) };
}
