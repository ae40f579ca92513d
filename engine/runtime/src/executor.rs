//! Starts executors, and reports why one does not start.
//!
//! With io_uring, unpatched glommio 0.9.0 pins the thread and runs blocking calls, while the broker's tasks run on the
//! core's own scheduler (`ring`). The epoll backend does not use glommio. These guards work around glommio's behavior:
//!
//! | guard | finding |
//! |---|---|
//! | preempt timer of an hour | an executor that finds `need_preempt` true as it enters its queues sleeps with runnable tasks |
//! | several blocking threads | glommio's default is one, so a long directory fsync would delay a rename |
//! | [`start`] builds the executor on its thread and reports | glommio's own `spawn` answers Ok and fails in the thread |
//! | limits and the system call are tried first | the crate panics, or ends the process, without io_uring |

use std::future::Future;
use std::io;
use std::rc::Rc;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

pub use async_task::Task;
use glommio::{
    BuilderErrorKind, GlommioError, LocalExecutor, LocalExecutorBuilder, Placement, PoolPlacement,
    ReactorErrorKind,
};
use rustix::process::Resource;
use rustix::thread::{CpuSet, sched_setaffinity};

use crate::memory::region_bytes;
use crate::pool::{POOL_BYTES_MIN, Pool};
use crate::ring::{self, BLOCKING_THREADS, PinnedSends, Ring, Sleep};
pub use crate::ring::{
    IoCounter, IoUringUnavailable, Readiness, RingKind, ZeroCopyMode, ZeroCopySender, probe_io_uring, spawn,
    zero_copy_pinned_bytes,
};
use crate::rlimit::MEMLOCK_MIN;
pub use crate::rlimit::raise_limit;
use crate::watchdog::with_watch;

/// "Off": no executor runs that long without a visit to its rings.
const PREEMPT_NEVER: Duration = Duration::from_secs(3600);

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
         (LimitMEMLOCK in a systemd unit, --ulimit memlock in docker), or set server.ring=epoll", needed / 1024
    )]
    MemlockTooLow {
        /// The limit found, bytes.
        limit: u64,
        /// The limit needed, bytes.
        needed: u64,
    },
    /// The requested backend needs io_uring.
    #[error("{0}; to run without io_uring, set server.ring=epoll")]
    IoUring(IoUringUnavailable),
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
    let (report, reported) = mpsc::channel();
    let thread = std::thread::Builder::new()
        .name(settings.name.clone())
        .spawn(move || {
            let prepared = prepare_thread(&settings);
            let _ = report.send(prepared.as_ref().map(|(.., info)| *info).map_err(Clone::clone));
            let (glommio, ring, _) = prepared.ok()?;
            // Boxed, because each move of a broker's large main future would take stack space.
            let main = Box::pin(async move { with_watch(main()).await });
            let value = match &glommio {
                Some(glommio) => glommio.run(ring::host(main)),
                None => ring.block_on(main),
            };
            Pool::abandon();
            ring.end(DISK_WAIT);
            Some(value)
        })
        .map_err(other)?;
    match reported.recv() {
        Ok(Ok(started)) => Ok(Executor { thread, started }),
        Ok(Err(error)) => Err(error),
        Err(mpsc::RecvError) => Err(StartError::Other("its thread panicked".to_owned())),
    }
}

/// Pins this thread and then creates its ring and pool, so that they are on its NUMA node.
fn prepare_thread(
    settings: &ExecutorSettings,
) -> Result<(Option<LocalExecutor>, Rc<Ring>, ExecutorInfo), StartError> {
    let pool_bytes = settings.pool_bytes.max(POOL_BYTES_MIN).next_multiple_of(base::io::IO_BYTES_MAX);
    let open =
        || Ring::open(settings.ring, settings.busy_poll, PinnedSends::new(settings.zero_copy, pool_bytes));
    let (glommio, ring) = if settings.ring == RingKind::Epoll {
        pin_thread(settings.cpu)?;
        (None, open().map_err(other)?)
    } else {
        (Some(start_glommio(settings, pool_bytes)?), open().map_err(io_uring_error)?)
    };
    let registered = Pool::make(pool_bytes, &ring).map_err(other)?;
    let info = ExecutorInfo { pool_bytes, registered, ring: ring.kind() };
    Ok((glommio, ring, info))
}

fn pin_thread(cpu: Cpu) -> Result<(), StartError> {
    let Cpu::Pinned(cpu) = cpu else { return Ok(()) };
    let mut cpus = CpuSet::new();
    if cpu < CpuSet::MAX_CPU {
        cpus.set(cpu);
    }
    sched_setaffinity(None, &cpus).map_err(|_| StartError::NoSuchCpu { cpu })
}

/// Creates glommio's executor, which pins this thread.
fn start_glommio(settings: &ExecutorSettings, pool_bytes: usize) -> Result<LocalExecutor, StartError> {
    check_glommio_requirements()?;
    let placement = match settings.cpu {
        Cpu::Pinned(cpu) => Placement::Fixed(cpu),
        Cpu::Unbound => Placement::Unbound,
    };
    let mut builder = LocalExecutorBuilder::new(placement)
        .name(&settings.name)
        .io_memory(GUEST_MEMORY)
        .preempt_timer(PREEMPT_NEVER)
        .blocking_thread_pool_placement(PoolPlacement::Unbound(BLOCKING_THREADS));
    if settings.ring == RingKind::Glommio {
        builder = builder.io_memory(region_bytes(pool_bytes)).ring_depth(GLOMMIO_RING_DEPTH);
    }
    builder.make().map_err(glommio_error)
}

/// glommio panics or hangs if one of these is not met.
fn check_glommio_requirements() -> Result<(), StartError> {
    if !ring::is_linked() {
        return Err(other("this program was linked without --wrap (`crate::ring`)"));
    }
    match raise_limit(Resource::Memlock) {
        Some(limit) if limit < MEMLOCK_MIN => Err(StartError::MemlockTooLow { limit, needed: MEMLOCK_MIN }),
        _ => probe_io_uring().map(drop).map_err(StartError::IoUring),
    }
}

fn glommio_error(error: GlommioError<()>) -> StartError {
    match error {
        GlommioError::ReactorError(ReactorErrorKind::MemLockLimit(limit, needed)) => {
            StartError::MemlockTooLow { limit, needed }
        }
        GlommioError::BuilderError(BuilderErrorKind::NonExistentCpus { cpu }) => {
            StartError::NoSuchCpu { cpu }
        }
        GlommioError::IoError(error) => io_uring_error(error),
        error => other(error),
    }
}

fn io_uring_error(error: io::Error) -> StartError {
    match error.raw_os_error() {
        Some(errno @ (libc::EPERM | libc::EACCES | libc::ENOMEM)) => {
            StartError::IoUring(IoUringUnavailable { errno })
        }
        _ => other(error),
    }
}

fn other(error: impl ToString) -> StartError {
    StartError::Other(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cpu_that_does_not_exist_is_a_typed_error() {
        for ring in RingKind::available() {
            let settings = ExecutorSettings { cpu: Cpu::Pinned(9999), ring, ..ExecutorSettings::default() };
            let error = start(settings, || async {}).err();
            assert_eq!(error, Some(StartError::NoSuchCpu { cpu: 9999 }));
        }
    }

    #[test]
    fn an_executor_reports_its_pool_and_its_value() {
        let settings = ExecutorSettings { pool_bytes: 3_000_001, ..ExecutorSettings::default() };
        let executor = start(settings, || async { 7 }).unwrap();
        assert_eq!(executor.started().pool_bytes, 12 * 256 * 1024);
        assert_eq!(executor.join().unwrap(), 7);
    }
}
