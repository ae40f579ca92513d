//! Starts executors, and reports why one does not start.
//!
//! glommio 0.9.0 is used unpatched: it starts the thread, pins it, and does what blocks. The broker's tasks are not its own, but
//! run on the core's ring (`ring`), which on old kernels is glommio's ([`RingKind`]). What each guard answers:
//!
//! | guard | finding |
//! |---|---|
//! | preempt timer of an hour | an executor that finds `need_preempt` true as it enters its queues sleeps with runnable tasks |
//! | several blocking threads | glommio's default is one, so a long directory fsync would delay a rename |
//! | [`start`] builds the executor on its thread and reports | glommio's own `spawn` answers Ok and fails in the thread |
//! | limits and the system call are tried first | the crate panics, or ends the process, without io_uring |

use std::future::Future;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

use glommio::{
    BuilderErrorKind, GlommioError, LocalExecutorBuilder, Placement, PoolPlacement, ReactorErrorKind,
};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::memory::region_bytes;
use crate::pool::{POOL_BYTES_MIN, Pool};
use crate::ring::{self, PinnedSends, Ring, Sleep};
use crate::watchdog::with_watch;

pub use crate::ring::{
    IoCounter, Readiness, RingKind, ZeroCopyMode, ZeroCopySender, spawn, zero_copy_pinned_bytes,
};
pub use async_task::Task;

/// "Off": no executor runs that long without a visit to its rings.
const PREEMPT_NEVER: Duration = Duration::from_secs(3600);

/// Threads per executor for what blocks: names, small files, file-system syncs.
const BLOCKING_THREADS: usize = 4;

/// glommio refuses to start below this much lockable memory, in bytes.
const MEMLOCK_MIN: u64 = 512 * 1024;

/// What glommio has of memory for transfers: beside a ring of our own it makes none.
const GUEST_MEMORY: usize = 64 * 1024;

/// Entries of each of its rings where it does. As many completions at once make it leave its tasks.
const GLOMMIO_RING_DEPTH: usize = 1024;

/// How long an executor that ends waits for what the disk still does for it.
const DISK_WAIT: Duration = Duration::from_secs(2);

/// Waits, on an executor that [`start`] has started.
pub async fn sleep(time: Duration) {
    Sleep::new(time).await;
}

/// The ring of this executor.
///
/// # Panics
/// On a thread that [`start`] did not start.
#[must_use]
pub fn ring_kind() -> RingKind {
    Ring::here().kind()
}

/// Where an executor runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cpu {
    /// On one CPU of this number, only there.
    Pinned(usize),
    /// Wherever the kernel puts it.
    Unbound,
}

/// What an executor is started with.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExecutorSettings {
    /// The thread's name.
    pub name: String,
    /// Its CPU.
    pub cpu: Cpu,
    /// I/O memory in bytes, rounded up to whole buffers; resident for as long as it runs.
    pub pool_bytes: usize,
    /// How long an idle executor polls before it sleeps. Ignored on glommio's rings, because glommio can go idle
    /// with runnable tasks, and polling would delay them.
    pub busy_poll: Duration,
    /// When its connections use zero-copy sends.
    pub zero_copy: ZeroCopyMode,
    /// Its ring; by default what this kernel gets.
    pub ring: RingKind,
}

impl Default for ExecutorSettings {
    fn default() -> ExecutorSettings {
        ExecutorSettings {
            name: "shard".to_owned(),
            cpu: Cpu::Unbound,
            pool_bytes: 32 * 1024 * 1024,
            busy_poll: Duration::ZERO,
            zero_copy: ZeroCopyMode::Auto,
            ring: RingKind::of_kernel(),
        }
    }
}

/// Why an executor did not start, and what to do about it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StartError {
    /// The memlock limit is below what the runtime needs.
    #[error(
        "the limit on locked memory is {limit} bytes and must be at least {needed}: raise it with `ulimit -l {}` \
         (LimitMEMLOCK in a systemd unit, --ulimit memlock in docker)", needed / 1024
    )]
    MemlockTooLow {
        /// The limit found, bytes.
        limit: u64,
        /// The limit needed, bytes.
        needed: u64,
    },
    /// The kernel knows io_uring but does not let us use it.
    #[error(
        "io_uring is not permitted (errno {errno}): set /proc/sys/kernel/io_uring_disabled to 0, or run \
         the container with a seccomp profile that allows io_uring_setup, io_uring_enter and \
         io_uring_register"
    )]
    IoUringForbidden {
        /// EPERM or EACCES.
        errno: i32,
    },
    /// The kernel has no io_uring.
    #[error("this kernel has no io_uring (errno {errno}): Linux 5.8 or later is needed")]
    IoUringMissing {
        /// ENOSYS or what else it said.
        errno: i32,
    },
    /// There is no such CPU.
    #[error(
        "CPU {cpu} does not exist or is not available to this process: choose from the CPUs that `nproc` \
        and `lscpu` show"
    )]
    NoSuchCpu {
        /// The number asked for.
        cpu: usize,
    },
    /// Anything else, in the runtime's words.
    #[error("failed to start the executor: {0}")]
    Other(String),
}

/// What is known of an executor once it runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExecutorInfo {
    /// Its pool in bytes.
    pub pool_bytes: usize,
    /// Whether the pool is registered with the ring. It needs its size of lockable memory; without it transfers map their pages each time (a 4 KiB read 116 instead of 82 us).
    pub registered: bool,
    /// Its ring: as it was asked for, or a plain one because the kernel is older than 5.19.
    pub ring: RingKind,
}

/// A running executor.
#[derive(Debug)]
pub struct Executor<T> {
    /// `None` only when the executor did not start, and then nobody has this handle.
    thread: JoinHandle<Option<T>>,
    started: ExecutorInfo,
}

impl<T> Executor<T> {
    /// What was found at its start.
    #[must_use]
    pub fn started(&self) -> ExecutorInfo {
        self.started
    }

    /// Waits for its main future's value.
    ///
    /// # Errors
    /// The panic that ended the thread.
    pub fn join(self) -> std::thread::Result<T> {
        self.thread.join().map(|value| value.expect("an executor that started has a value"))
    }
}

/// Starts an executor on a thread of its own and runs `main` there, once it is really up.
///
/// # Errors
/// [`StartError`], each with its fix; then `main` was not called.
pub fn start<G, F, T>(settings: ExecutorSettings, main: G) -> Result<Executor<T>, StartError>
where
    G: FnOnce() -> F + Send + 'static,
    F: Future<Output = T> + 'static,
    T: Send + 'static,
{
    if !ring::is_linked() {
        return Err(StartError::Other("this program was linked without --wrap (`store::ring`)".to_owned()));
    }
    check_limits()?;
    let pool_bytes = settings.pool_bytes.max(POOL_BYTES_MIN).next_multiple_of(engine::io::IO_BYTES_MAX);
    let placement = match settings.cpu {
        Cpu::Pinned(cpu) => Placement::Fixed(cpu),
        Cpu::Unbound => Placement::Unbound,
    };
    let builder = LocalExecutorBuilder::new(placement)
        .name(&settings.name)
        .io_memory(GUEST_MEMORY)
        .preempt_timer(PREEMPT_NEVER)
        .blocking_thread_pool_placement(PoolPlacement::Unbound(BLOCKING_THREADS));
    let builder = match settings.ring {
        RingKind::Glommio => builder.io_memory(region_bytes(pool_bytes)).ring_depth(GLOMMIO_RING_DEPTH),
        RingKind::Own | RingKind::Plain => builder,
    };
    let (report, reported) = mpsc::channel();
    let thread = std::thread::Builder::new()
        .name(settings.name)
        .spawn(move || {
            let executor = match builder.make() {
                Ok(executor) => executor,
                Err(error) => {
                    let _ = report.send(Err(typed(&error)));
                    return None;
                }
            };
            // `make` has pinned this thread. Allocate only now, so that the ring and the pool are on its NUMA node.
            let pinned = PinnedSends::new(settings.zero_copy, pool_bytes);
            let opened = Ring::open(settings.ring, settings.busy_poll, pinned)
                .and_then(|ring| Pool::make(pool_bytes, &ring).map(|registered| (ring, registered)));
            let (ring, registered) = match opened {
                Ok(opened) => opened,
                Err(error) => {
                    let _ = report.send(Err(StartError::Other(error.to_string())));
                    return None;
                }
            };
            let _ = report.send(Ok(ExecutorInfo { pool_bytes, registered, ring: ring.kind() }));
            let value = executor.run(ring::host(async move { with_watch(main()).await }));
            Pool::abandon();
            ring.end(DISK_WAIT);
            Some(value)
        })
        .map_err(|e| StartError::Other(e.to_string()))?;
    match reported.recv() {
        Ok(Ok(started)) => Ok(Executor { thread, started }),
        Ok(Err(error)) => Err(error),
        Err(mpsc::RecvError) => Err(StartError::Other("its thread panicked".to_owned())),
    }
}

/// What must hold before glommio may be touched, because it panics where these do not.
fn check_limits() -> Result<(), StartError> {
    let limit = raise_limit(Resource::Memlock).unwrap_or(u64::MAX);
    if limit < MEMLOCK_MIN {
        return Err(StartError::MemlockTooLow { limit, needed: MEMLOCK_MIN });
    }
    match try_io_uring() {
        0 => Ok(()),
        errno @ (libc::EPERM | libc::EACCES) => Err(StartError::IoUringForbidden { errno }),
        errno => Err(StartError::IoUringMissing { errno }),
    }
}

/// Raises a limit of this process as far as it may go by itself. What it is then; `None` is no limit.
pub fn raise_limit(resource: Resource) -> Option<u64> {
    let limit = getrlimit(resource);
    if limit.current.is_some() && limit.current != limit.maximum {
        // Best effort: what is there counts.
        let _ = setrlimit(resource, Rlimit { current: limit.maximum, maximum: limit.maximum });
    }
    getrlimit(resource).current
}

/// Sets up the smallest ring and closes it; 0 or the errno.
#[must_use]
pub fn try_io_uring() -> i32 {
    // `struct io_uring_params`: 30 words, all zero for a plain ring.
    let mut params = [0_u32; 30];
    // SAFETY: the kernel reads and writes one `io_uring_params` (120 bytes), which `params` is.
    let ring = unsafe { libc::syscall(libc::SYS_io_uring_setup, 1_u32, params.as_mut_ptr()) };
    if ring < 0 {
        return std::io::Error::last_os_error().raw_os_error().unwrap_or(libc::ENOSYS);
    }
    // SAFETY: the descriptor was just returned to us and has no other owner.
    drop(unsafe { <std::os::fd::OwnedFd as std::os::fd::FromRawFd>::from_raw_fd(ring as i32) });
    0
}

fn typed(error: &GlommioError<()>) -> StartError {
    match error {
        GlommioError::ReactorError(ReactorErrorKind::MemLockLimit(limit, needed)) => {
            StartError::MemlockTooLow { limit: *limit, needed: *needed }
        }
        GlommioError::BuilderError(BuilderErrorKind::NonExistentCpus { cpu }) => {
            StartError::NoSuchCpu { cpu: *cpu }
        }
        GlommioError::IoError(e) if matches!(e.raw_os_error(), Some(libc::EPERM | libc::EACCES)) => {
            StartError::IoUringForbidden { errno: e.raw_os_error().unwrap_or(libc::EPERM) }
        }
        other => StartError::Other(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cpu_that_does_not_exist_is_a_typed_error() {
        let settings = ExecutorSettings { cpu: Cpu::Pinned(9999), ..ExecutorSettings::default() };
        let error = start(settings, || async {}).err();
        assert_eq!(error, Some(StartError::NoSuchCpu { cpu: 9999 }));
    }

    #[test]
    fn an_executor_reports_its_pool_and_its_value() {
        let settings = ExecutorSettings { pool_bytes: 3_000_001, ..ExecutorSettings::default() };
        let executor = start(settings, || async { 7 }).unwrap();
        assert_eq!(executor.started().pool_bytes, 12 * 256 * 1024);
        assert_eq!(executor.join().unwrap(), 7);
    }
}
