//! Chooses how a large send reaches its socket.
//!
//! | Method | Used for | The memory is reused |
//! |---|---|---|
//! | `SENDMSG_ZC` (`ring::zero_copy`) | any memory, until the kernel reports that it copied, as on loopback | after the kernel's notification |
//! | splice | large parts of the record cache | never: the slab gets new pages (`cache_slab`) |
//! | copy | everything else | at once |
//!
//! | File | Purpose |
//! |---|---|
//! | `held_slabs` | Limits the slabs that one socket keeps allocated |
//! | `pipe` | Splices pieces into a socket |
//! | `plan` | Selects the pieces that are worth splicing |
//! | `socket_state` | Asks the kernel what the peer has received |

mod held_slabs;
mod pipe;
mod plan;
pub(crate) mod socket_state;

use std::cell::RefCell;
use std::io;
use std::os::fd::BorrowedFd;
use std::rc::Rc;

use base::io::{Pieces, SOCKET_BUFFERS_BYTES};

use self::held_slabs::HeldSlabs;
use self::pipe::Pipe;
use self::plan::{SEND_BYTES_MIN, spliceable_prefix};
pub use self::socket_state::{round_trip_time, unacknowledged_bytes};
use crate::cache_slab::map_slabs;
use crate::fairness::SEND_STEP_BYTES;
use crate::huge_pages::HugePageAllowance;
use crate::ring::{IoCounter, ZeroCopySender};

/// The most bytes that one call splices. That takes as long as copying [`SEND_STEP_BYTES`], and covers a Fetch response
/// with the usual 1 MiB of records.
pub const SPLICE_STEP_BYTES: usize = 4 * SEND_STEP_BYTES + plan::COPIED_BYTES_MAX;

thread_local! {
    /// `None` if this thread does not splice.
    static PIPE: RefCell<Option<Pipe>> = const { RefCell::new(None) };
}

/// Why sends from the record cache are not spliced.
#[derive(Debug)]
pub enum SpliceUnavailable {
    /// `vmsplice` or `splice` failed, for example because of a seccomp filter.
    Denied(io::Error),
    /// The kernel's `vmsplice` copies its bytes.
    Copies,
    /// No pipe of the required size could be opened.
    NoPipe(io::Error),
    /// A slab of cache memory got small pages.
    NoHugePages,
}

/// Checks whether a broker that started now could splice.
///
/// # Errors
/// Returns the first obstacle.
pub fn probe_splice() -> Result<(), SpliceUnavailable> {
    Pipe::open()?;

    let slab = map_slabs().pop().map(|slab| slab.populate(&HugePageAllowance::new()));
    match slab.is_some_and(|slab| slab.is_huge_page()) {
        true => Ok(()),
        false => Err(SpliceUnavailable::NoHugePages),
    }
}

/// Lets this thread splice, if the kernel allows it.
pub(crate) fn enable_splicing() {
    let pipe = Pipe::open().inspect_err(|obstacle| tracing::debug!(?obstacle, "sends are not spliced"));
    PIPE.set(pipe.ok());
}

/// The bytes that are ready for a socket.
#[derive(Clone, Copy, Debug)]
pub struct Offer {
    /// An upper bound on their size, so that the buffers of a small send need not be collected.
    pub bytes_max: usize,
    /// Whether the buffers may stay in use until the peer acknowledges them.
    pub may_pin: bool,
}

/// The send state of one non-blocking TCP connection. Every call must pass the same socket.
#[derive(Debug)]
pub struct Sender {
    zero_copy: ZeroCopySender,
    held: RefCell<HeldSlabs>,
}

impl Sender {
    /// Creates the state for a new connection.
    ///
    /// # Panics
    /// On a thread that [`crate::executor`] did not start.
    #[must_use]
    pub fn on_this_core() -> Sender {
        Sender { zero_copy: ZeroCopySender::on_this_core(), held: RefCell::default() }
    }

    /// Sends a prefix of the buffers without copying or waiting, and returns its size. `position` is the number of bytes
    /// that the socket has accepted so far.
    ///
    /// Returns `None` if nothing was sent. The caller must then copy, which also reports a full or failed socket.
    pub fn try_send<P: Pieces + 'static>(
        &self,
        socket: BorrowedFd<'_>,
        position: u64,
        offer: Offer,
        buffers: impl FnOnce() -> P,
    ) -> Option<usize> {
        let may_pin = offer.may_pin && self.zero_copy.accepts(offer.bytes_max);
        let may_splice = offer.bytes_max >= SEND_BYTES_MIN && PIPE.with_borrow(Option::is_some);
        if !may_pin && !may_splice {
            return None;
        }

        let buffers = Rc::new(buffers());
        if may_pin && let Some(bytes) = self.zero_copy.try_send(socket, buffers.clone()) {
            return Some(bytes);
        }
        may_splice.then(|| self.try_splice(socket, position, &*buffers)).flatten()
    }

    fn try_splice(&self, socket: BorrowedFd<'_>, position: u64, buffers: &impl Pieces) -> Option<usize> {
        let pieces = buffers.pieces();
        let mut held = self.held.borrow_mut();
        held.release_read(position);
        let prefix = spliceable_prefix(&pieces, &held, position)?;

        let bytes = PIPE.with_borrow_mut(|slot| {
            let (pipe, bytes) = slot.take()?.send(socket, prefix);
            *slot = pipe;
            (bytes > 0).then_some(bytes)
        })?;

        held.hold(prefix, position, bytes);
        IoCounter::ZeroCopyBytes.add(bytes);
        IoCounter::ZeroCopyBytesSpliced.add(bytes);
        Some(bytes)
    }

    /// Records that the peer has sent something, as it does after reading a response. `position` is as for
    /// [`Sender::try_send`].
    #[inline]
    pub fn note_received(&self, socket: BorrowedFd<'_>, position: u64) {
        let mut held = self.held.borrow_mut();

        // A peer that has taken less may be sending requests without reading any response.
        if held.count() > 0 && position > SOCKET_BUFFERS_BYTES {
            held.release_until(position.saturating_sub(unacknowledged_bytes(socket) as u64));
        }
    }

    /// Resets the connection if its unsent bytes keep buffers or slabs in use, which they would otherwise do long after
    /// the socket was closed.
    pub fn reset_if_holding(&self, socket: BorrowedFd<'_>) {
        if self.zero_copy.is_pinned() || (self.held.borrow().count() > 0 && unacknowledged_bytes(socket) > 0)
        {
            self.zero_copy.reset(socket);
        }
    }

    /// Returns the state of the sends whose buffers the kernel still reads.
    #[must_use]
    pub fn zero_copy(&self) -> &ZeroCopySender {
        &self.zero_copy
    }
}
