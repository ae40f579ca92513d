//! The region from which glommio gives buffers for transfers: the pool of a core that has its rings.
//!
//! It allocates the region and registers it in one go, and tells neither where it lies nor whether the kernel took it. Its liburing
//! registers by one function, which the linker replaces with our wrapper, as in `ring::glommio_bridge`. That is also
//! the last moment for large pages.

use std::cell::Cell;
use std::ffi::{c_int, c_uint, c_void};
use std::ptr::NonNull;

use crate::large_pages;

/// `IORING_REGISTER_BUFFERS`: the argument is an array of `iovec`.
const REGISTER_BUFFERS: c_uint = 0;

/// Where it lies.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct GlommioRegion {
    start: usize,
    bytes: usize,
    /// Whether all of glommio's rings know it.
    pub(crate) registered: bool,
}

thread_local! {
    static HERE: Cell<GlommioRegion> = Cell::default();
}

impl GlommioRegion {
    /// That of this thread's executor, once it is made.
    pub(crate) fn here() -> GlommioRegion {
        HERE.get()
    }

    pub(crate) fn holds(self, address: *const u8) -> bool {
        (self.start..self.start + self.bytes).contains(&address.addr())
    }
}

/// The call, as liburing expects it: 0 or more, or -1 and `errno`.
///
/// # Safety
/// As of the system call: `argument` points to `count` of what `what` takes.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap___sys_io_uring_register(
    ring: c_int,
    what: c_uint,
    argument: *const c_void,
    count: c_uint,
) -> c_int {
    // SAFETY: the caller's promise.
    let region = (what == REGISTER_BUFFERS && count == 1).then(|| unsafe { *argument.cast::<libc::iovec>() });
    let region =
        region.and_then(|region| Some((NonNull::new(region.iov_base.cast::<u8>())?, region.iov_len)));
    // Each of its rings is told of the same one.
    if let Some((start, bytes)) = region.filter(|(start, _)| !HERE.get().holds(start.as_ptr())) {
        large_pages::fill(start, bytes);
        HERE.set(GlommioRegion { start: start.addr().get(), bytes, registered: true });
    }
    // SAFETY: the caller's promise.
    let result = unsafe { libc::syscall(libc::SYS_io_uring_register, ring, what, argument, count) };
    if region.is_some() && result < 0 {
        HERE.set(GlommioRegion { registered: false, ..HERE.get() });
    }
    c_int::try_from(result).unwrap_or(-1)
}

/// Only liburing calls it, which the compiler does not see.
#[used]
static CALLED_BY_LIBURING: unsafe extern "C" fn(c_int, c_uint, *const c_void, c_uint) -> c_int =
    __wrap___sys_io_uring_register;
