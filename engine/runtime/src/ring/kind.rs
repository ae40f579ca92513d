//! Probes the kernel for io_uring and selects the I/O backend.

use std::io;
use std::sync::OnceLock;

use io_uring::{IoUring, Probe, opcode};
use rustix::process::Resource;

use crate::locked_memory::{is_shortage, retry_while_short};
use crate::rlimit::{MEMLOCK_MIN, raise_limit};

/// The I/O backend of a core. It performs disk I/O, and waits for sockets and timers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RingKind {
    /// Ringlog's own io_uring, with the kernel's single-thread optimizations. Before Linux 5.19 it becomes `Plain`.
    Own,
    /// Ringlog's own io_uring, with only the features of Linux 5.8.
    Plain,
    /// glommio's rings and scheduler, which need more system calls per request.
    Glommio,
    /// epoll for sockets and threads for disk I/O. It uses neither io_uring nor glommio.
    Epoll,
}

impl RingKind {
    /// The fastest backend that this process can use.
    #[must_use]
    pub fn of_kernel() -> RingKind {
        probe_io_uring().unwrap_or(RingKind::Epoll)
    }

    /// All backends that this process can use.
    #[must_use]
    pub fn available() -> Vec<RingKind> {
        match probe_io_uring() {
            Ok(_) => vec![RingKind::Own, RingKind::Plain, RingKind::Glommio, RingKind::Epoll],
            Err(_) => vec![RingKind::Epoll],
        }
    }

    /// The backend's name in metrics and reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            RingKind::Own => "io_uring",
            RingKind::Plain => "io_uring_plain",
            RingKind::Glommio => "io_uring_glommio",
            RingKind::Epoll => "epoll",
        }
    }
}

/// The kernel denies or lacks io_uring.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("io_uring is unavailable (errno {errno}): {}", self.fix())]
pub struct IoUringUnavailable {
    /// The error of the system call that failed.
    pub errno: i32,
}

impl IoUringUnavailable {
    /// Returns whether the cause is a lack of locked memory.
    #[must_use]
    pub fn is_memory_short(self) -> bool {
        self.errno == libc::ENOMEM
    }

    /// How to enable io_uring.
    #[must_use]
    pub fn fix(self) -> &'static str {
        match self.errno {
            libc::EPERM | libc::EACCES => {
                "set the sysctl kernel.io_uring_disabled=0, or run the container with a seccomp profile that \
                 allows io_uring_setup, io_uring_enter and io_uring_register"
            }
            // Some kernels charge the rings to the locked memory of the user.
            libc::ENOMEM => {
                "raise the limit on locked memory with `ulimit -l` (systemd: LimitMEMLOCK, Docker: --ulimit \
                 memlock); io_uring needs at least 512 KiB, and more on many cores"
            }
            libc::EMFILE | libc::ENFILE => "raise the open file limit with `ulimit -n`",
            // Podman's default profile returns ENOSYS, like a kernel without io_uring.
            _ => {
                "use Linux 5.8 or later, and in a container a seccomp profile that allows io_uring_setup, \
                 io_uring_enter and io_uring_register"
            }
        }
    }
}

/// Returns the best io_uring backend for this kernel. Only the first call in a process probes it.
///
/// # Errors
/// If io_uring is missing or too old, any of its system calls is denied, or the limit on locked memory is too low.
pub fn probe_io_uring() -> Result<RingKind, IoUringUnavailable> {
    static RESULT: OnceLock<Result<RingKind, IoUringUnavailable>> = OnceLock::new();
    let unavailable =
        |error: io::Error| IoUringUnavailable { errno: error.raw_os_error().unwrap_or(libc::ENOSYS) };
    *RESULT.get_or_init(|| probe().map_err(unavailable))
}

/// Selects the best io_uring backend. Checks features instead of the kernel version, because distributions backport
/// io_uring.
fn probe() -> io::Result<RingKind> {
    // Raise the soft limit on locked memory first, so that a low soft limit does not cause a fallback to epoll.
    let memlock = raise_limit(Resource::Memlock);
    let ring = retry_while_short(|| IoUring::new(1), is_shortage)?;
    ring.submit()?;
    let mut opcodes = Probe::new();
    ring.submitter().register_probe(&mut opcodes)?;
    // Support for the `Tee` opcode shows that io_uring has the features of Linux 5.8, which glommio requires.
    if !opcodes.is_supported(opcode::Tee::CODE) {
        return Err(io::Error::from_raw_os_error(libc::EOPNOTSUPP));
    }
    if memlock.is_some_and(|limit| limit < MEMLOCK_MIN) {
        return Err(io::Error::from_raw_os_error(libc::ENOMEM));
    }
    // Linux 5.12 replaced io_uring's worker threads with native workers. On older kernels use glommio, which was
    // designed for the old worker threads.
    Ok(if ring.params().is_feature_native_workers() { RingKind::Own } else { RingKind::Glommio })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If the io_uring probe always failed, the tests that run on every available backend would silently skip
    /// io_uring.
    #[test]
    fn io_uring_is_used_wherever_a_ring_can_be_created() {
        let has_io_uring = IoUring::new(1).is_ok();
        assert_eq!(RingKind::of_kernel() != RingKind::Epoll, has_io_uring);
        assert_eq!(RingKind::available().contains(&RingKind::Own), has_io_uring);
    }
}
