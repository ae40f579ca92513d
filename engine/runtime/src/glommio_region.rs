//! Locates glommio's I/O buffer region, which is the buffer pool of a core that uses glommio's rings.
//!
//! glommio allocates and registers the region in one step, and exposes neither the region's address nor whether
//! registration succeeded. glommio's liburing registers buffers through a single function, which the linker replaces
//! with the wrapper below, as in `ring::glommio_bridge`. The registration call is also the last chance to back the
//! region with huge pages, and the only access to one of glommio's rings before it can start a kernel worker.

use std::cell::Cell;
use std::ffi::{c_int, c_uint, c_void};
use std::ptr::NonNull;

use crate::huge_pages;
use crate::ring::confine_workers;

/// `IORING_REGISTER_BUFFERS`: the argument is an array of `iovec`.
const REGISTER_BUFFERS: c_uint = 0;

/// The address range of glommio's buffer region.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct GlommioRegion {
    start: usize,
    bytes: usize,
    /// Whether the region is registered with all of glommio's rings.
    pub(crate) registered: bool,
}

thread_local! {
    static HERE: Cell<GlommioRegion> = Cell::default();
    static REGISTRATION: Cell<Registration> = const { Cell::new(Registration::Allowed) };
}

/// What happens when glommio registers its region, which takes locked memory once for each of its rings.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Registration {
    Allowed,
    /// The call fails, so glommio uses unregistered buffers.
    Refused,
    /// The call succeeds without effect, which avoids glommio's warning. glommio must then not read or write files.
    Skipped,
}

impl Registration {
    /// Applies to the executors that this thread creates from now on.
    pub(crate) fn apply(self) {
        REGISTRATION.set(self);
    }
}

impl GlommioRegion {
    /// Returns the region of this thread's executor. Only meaningful once the executor exists.
    pub(crate) fn here() -> GlommioRegion {
        HERE.get()
    }

    pub(crate) fn holds(self, address: *const u8) -> bool {
        (self.start..self.start + self.bytes).contains(&address.addr())
    }
}

/// Wraps the `io_uring_register` system call. As liburing expects, returns a non-negative value on success, or -1
/// with `errno` set.
///
/// # Safety
/// As for the system call, `argument` must point to `count` elements of the type that the opcode `what` requires.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap___sys_io_uring_register(
    ring: c_int,
    what: c_uint,
    argument: *const c_void,
    count: c_uint,
) -> c_int {
    // SAFETY: for this opcode, the caller guarantees that `argument` points to one `iovec`.
    let region = (what == REGISTER_BUFFERS && count == 1).then(|| unsafe { *argument.cast::<libc::iovec>() });
    let region =
        region.and_then(|region| Some((NonNull::new(region.iov_base.cast::<u8>())?, region.iov_len)));
    // glommio registers the same region with each of its rings, so handle only the first call.
    if let Some((start, bytes)) = region.filter(|(start, _)| !HERE.get().holds(start.as_ptr())) {
        // glommio has pinned this thread by now.
        confine_workers(ring);
        huge_pages::fill(start, bytes);
        HERE.set(GlommioRegion { start: start.addr().get(), bytes, registered: true });
    }
    let result = match region.map(|_| REGISTRATION.get()) {
        Some(Registration::Skipped) => 0,
        Some(Registration::Refused) => {
            // SAFETY: `__errno_location` returns a valid pointer to this thread's `errno`.
            unsafe { *libc::__errno_location() = libc::ENOMEM };
            -1
        }
        // SAFETY: the caller guarantees that the arguments are valid for this system call.
        _ => unsafe { libc::syscall(libc::SYS_io_uring_register, ring, what, argument, count) },
    };
    if region.is_some() && result < 0 {
        HERE.set(GlommioRegion { registered: false, ..HERE.get() });
    }
    c_int::try_from(result).unwrap_or(-1)
}

/// Keeps the wrapper in the binary, because the compiler cannot see that liburing calls it.
#[used]
static CALLED_BY_LIBURING: unsafe extern "C" fn(c_int, c_uint, *const c_void, c_uint) -> c_int =
    __wrap___sys_io_uring_register;
