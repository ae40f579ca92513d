//! Keeps the kernel's io_uring workers on the CPUs of the core that they work for.
//!
//! Before Linux 6.2, a worker does not inherit its creator's affinity, so disk work would escape a `taskset`. The
//! workers belong to a thread, and serve all of its rings.

use std::ffi::c_uint;
use std::io;
use std::os::fd::RawFd;
use std::sync::Once;

/// `IORING_REGISTER_IOWQ_AFF`: the argument is a CPU mask, and the count is its size in bytes.
const REGISTER_WORKER_AFFINITY: c_uint = 17;

/// Confines the calling thread's future workers to the CPUs that this thread may use now.
///
/// Call this on the thread that created `ring`, after pinning it and before its first submission.
pub(crate) fn confine_workers(ring: RawFd) {
    static LOGGED: Once = Once::new();

    if let Err(error) = register_thread_affinity(ring) {
        LOGGED.call_once(|| {
            tracing::info!(
                %error,
                "failed to set the CPUs of io_uring's workers, so disk work may run on any CPU; to confine it, use \
                 Linux 5.14 or later, or set server.ring=epoll"
            );
        });
    }
}

fn register_thread_affinity(ring: RawFd) -> io::Result<()> {
    const MASK_BYTES: usize = size_of::<libc::cpu_set_t>();

    // SAFETY: a `cpu_set_t` is an array of integers, for which zero is valid.
    let mut cpus: libc::cpu_set_t = unsafe { std::mem::zeroed() };
    // SAFETY: `cpus` is valid for writes of `MASK_BYTES`.
    if unsafe { libc::sched_getaffinity(0, MASK_BYTES, &raw mut cpus) } < 0 {
        return Err(io::Error::last_os_error());
    }

    // The `io_uring` crate cannot make this call for one of glommio's rings.
    // SAFETY: `cpus` is valid for reads of `MASK_BYTES`, and the kernel copies it during the call.
    let result = unsafe {
        libc::syscall(
            libc::SYS_io_uring_register,
            ring,
            REGISTER_WORKER_AFFINITY,
            &raw const cpus,
            MASK_BYTES,
        )
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::os::fd::FromRawFd;

    use io_uring::types::Fd;
    use io_uring::{IoUring, opcode, squeue};
    use rustix::process::getpid;
    use rustix::thread::{sched_getaffinity, sched_getcpu};

    use super::*;
    use crate::executor::{Cpu, ExecutorSettings, start};
    use crate::locked_memory::{is_shortage, retry_while_short};
    use crate::ring::{RingKind, blocking};

    fn pinned_to(cpu: usize, ring: RingKind) -> ExecutorSettings {
        ExecutorSettings { cpu: Cpu::Pinned(cpu), ring, pool_bytes: 0, ..ExecutorSettings::default() }
    }

    /// Makes one of this thread's workers open its own status file, and returns the CPU list in that file.
    fn cpus_of_a_worker() -> String {
        let mut ring = retry_while_short(|| IoUring::new(1), is_shortage).unwrap();
        let open = opcode::OpenAt::new(Fd(libc::AT_FDCWD), c"/proc/thread-self/status".as_ptr())
            .flags(libc::O_CLOEXEC)
            .build();
        // SAFETY: the path is static.
        unsafe { ring.submission().push(&open.flags(squeue::Flags::ASYNC)) }.unwrap();
        while ring.completion().is_empty() {
            if let Err(error) = ring.submit_and_wait(1) {
                assert_eq!(error.kind(), io::ErrorKind::Interrupted);
            }
        }

        let descriptor = ring.completion().next().unwrap().result();
        assert!(descriptor >= 0, "the worker failed to open its status: {descriptor}");
        // SAFETY: the descriptor is open, and has no other owner.
        let status = io::read_to_string(unsafe { File::from_raw_fd(descriptor) }).unwrap();

        let cpus = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        cpus.unwrap().trim().to_owned()
    }

    /// Linux 6.2 and later pass this even if nothing is registered.
    #[test]
    fn kernel_workers_run_on_the_cpu_of_their_core() {
        let has_worker_affinity =
            IoUring::new(1).is_ok_and(|ring| ring.submitter().unregister_iowq_aff().is_ok());
        if !has_worker_affinity {
            return;
        }

        let cpu = sched_getcpu();
        for ring in RingKind::available().into_iter().filter(|ring| *ring != RingKind::Epoll) {
            let executor = start(pinned_to(cpu, ring), || async { cpus_of_a_worker() }).unwrap();
            assert_eq!(executor.join().unwrap(), cpu.to_string(), "{ring:?}");
        }
    }

    /// The I/O threads of the epoll backend come from the same kind of pool.
    #[test]
    fn helper_threads_run_on_the_cpus_of_the_process() {
        let of_process = sched_getaffinity(Some(getpid())).unwrap();

        for ring in RingKind::available() {
            let main = || blocking(|| sched_getaffinity(None).unwrap());
            let executor = start(pinned_to(sched_getcpu(), ring), main).unwrap();
            assert!(executor.join().unwrap() == of_process, "{ring:?}");
        }
    }
}
