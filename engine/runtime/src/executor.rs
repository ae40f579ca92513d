//! Starts executors, and reports why an executor cannot start.
//!
//! With io_uring, unpatched glommio 0.9.0 pins the thread, while the broker's tasks run on
//! the core's own scheduler (`ring`). The epoll backend does not use glommio. This module works around the following
//! glommio behavior:
//!
//! | Workaround | Reason |
//! |---|---|
//! | A preempt timer of one hour | An executor that finds `need_preempt` set when it enters its queues sleeps with runnable tasks |
//! | Blocking calls use the core's own threads | Each call on glommio's threads interrupts all other cores |
//! | [`start`] builds the executor on its thread and reports the result | glommio's `spawn` returns `Ok` and then fails in the thread |
//! | Limits and io_uring support are checked first | glommio panics or exits the process without io_uring |

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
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

use crate::glommio_region::Registration;
pub use crate::locked_memory::RingPlan;
use crate::locked_memory::{ENTRIES_MAX, check_spare_ring, glommio_depth, retry_while_short};
use crate::memory::region_bytes;
use crate::pool::{Pool, rounded_pool_bytes};
use crate::ring::{self, PinnedSends, Ring, Sleep};
pub use crate::ring::{
    IoCounter, IoUringUnavailable, Readiness, RingKind, ZeroCopyMode, ZeroCopySender, probe_io_uring, spawn,
    spawn_with, zero_copy_pinned_bytes,
};
use crate::rlimit::MEMLOCK_MIN;
pub use crate::rlimit::raise_limit;
use crate::watchdog::with_watch;

/// A preempt timer interval that effectively disables glommio's preemption, since no executor runs this long without
/// polling its rings.
const PREEMPT_NEVER: Duration = Duration::from_secs(3600);

/// The size of glommio's I/O memory when the core has its own io_uring. It is small, because glommio then does no
/// reads or writes.
const GUEST_MEMORY: usize = 64 * 1024;

/// How long a stopping executor waits for in-flight disk operations.
const DISK_WAIT: Duration = Duration::from_secs(2);

/// Sleeps for `time`. Works only on an executor created by [`start`].
pub async fn sleep(time: Duration) {
    Sleep::new(time).await;
}

/// Returns this executor's I/O backend.
///
/// # Panics
/// On a thread that [`start`] did not start.
#[must_use]
pub fn ring_kind() -> RingKind {
    Ring::here().kind()
}

/// An executor's CPU affinity.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cpu {
    /// Pinned to the CPU with this number.
    Pinned(usize),
    /// Not pinned, so the kernel chooses the CPU.
    Unbound,
}

/// The configuration of an executor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExecutorSettings {
    /// The thread's name.
    pub name: String,
    /// The CPU that the thread runs on.
    pub cpu: Cpu,
    /// The buffer pool size in bytes, rounded up to whole buffers. The pool stays resident while the executor runs.
    pub pool_bytes: usize,
    /// How long an idle executor busy-polls before it sleeps. The glommio backend ignores this setting, because
    /// glommio can go idle while tasks are runnable, and busy-polling would delay those tasks.
    pub busy_poll: Duration,
    /// When the executor's connections use zero-copy sends.
    pub zero_copy: ZeroCopyMode,
    /// The locked memory that the zero-copy sends of all executors share, if it is limited. See [`RingPlan`].
    pub locked_send_bytes: Option<usize>,
    /// The I/O backend. The default depends on what the kernel supports.
    pub ring: RingKind,
    /// The size of the submission queue. See [`RingPlan`].
    pub ring_entries: u32,
    /// Whether to try to register the buffer pool with io_uring.
    pub registers_pool: bool,
}

impl Default for ExecutorSettings {
    fn default() -> ExecutorSettings {
        ExecutorSettings {
            name: "shard".to_owned(),
            cpu: Cpu::Unbound,
            pool_bytes: 32 * 1024 * 1024,
            busy_poll: Duration::ZERO,
            zero_copy: ZeroCopyMode::Auto,
            locked_send_bytes: None,
            ring: RingKind::of_kernel(),
            ring_entries: ENTRIES_MAX,
            registers_pool: true,
        }
    }
}

/// The reason that an executor failed to start.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StartError {
    /// The memlock limit is below what the runtime needs.
    #[error(
        "the limit on locked memory is {limit} bytes and must be at least {needed}: raise it with `ulimit -l {}` \
         (LimitMEMLOCK in a systemd unit, --ulimit memlock in docker), or set server.ring=epoll", needed / 1024
    )]
    MemlockTooLow {
        /// The current limit in bytes.
        limit: u64,
        /// The required limit in bytes.
        needed: u64,
    },
    /// The requested backend needs io_uring.
    #[error("{0}; to run without io_uring, set server.ring=epoll")]
    IoUring(IoUringUnavailable),
    /// The requested CPU does not exist or is not available to this process.
    #[error(
        "CPU {cpu} does not exist or is not available to this process: choose from the CPUs that `nproc` \
        and `lscpu` show"
    )]
    NoSuchCpu {
        /// The requested CPU number.
        cpu: usize,
    },
    /// Any other failure, with the runtime's error message.
    #[error("failed to start the executor: {0}")]
    Other(String),
}

impl StartError {
    /// Returns whether the cause is a lack of locked memory, so that smaller rings or epoll may work.
    #[must_use]
    pub fn is_memory_short(&self) -> bool {
        match self {
            StartError::MemlockTooLow { .. } => true,
            StartError::IoUring(error) => error.is_memory_short(),
            StartError::NoSuchCpu { .. } | StartError::Other(_) => false,
        }
    }
}

/// The effective configuration of a running executor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExecutorInfo {
    /// The buffer pool size in bytes.
    pub pool_bytes: usize,
    /// Whether the pool is registered with io_uring, which needs a memlock limit of the pool's size. Without
    /// registration, the kernel maps the buffer's pages for each operation, and a 4 KiB read takes 116 instead of 82
    /// µs.
    pub registered: bool,
    /// The I/O backend in use: the requested one, or a plain ring if the kernel is older than 5.19.
    pub ring: RingKind,
}

/// A running executor.
#[derive(Debug)]
pub struct Executor<T> {
    /// The thread returns `None` only if the executor never received a main future.
    thread: JoinHandle<Option<T>>,
    started: ExecutorInfo,
}

impl<T> Executor<T> {
    /// Returns the configuration that the executor started with.
    #[must_use]
    pub fn started(&self) -> ExecutorInfo {
        self.started
    }

    /// Waits for the executor to finish, and returns the output of its main future.
    ///
    /// # Errors
    /// The panic payload, if the thread panicked.
    pub fn join(self) -> std::thread::Result<T> {
        self.thread.join().map(|value| value.expect("an executor that started has a value"))
    }
}

/// Creates an executor's main future on its thread. The future is boxed, because each move of a broker's large main
/// future would take stack space.
type MainFactory<T> = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = T>>> + Send>;

/// An executor that has its thread, rings and buffer pool, and waits for its main future.
#[derive(Debug)]
pub struct IdleExecutor<T> {
    executor: Executor<T>,
    main: mpsc::Sender<MainFactory<T>>,
}

impl<T: 'static> IdleExecutor<T> {
    /// Runs `main` on the executor.
    pub fn run<F: Future<Output = T> + 'static>(
        self,
        main: impl FnOnce() -> F + Send + 'static,
    ) -> Executor<T> {
        let main: MainFactory<T> = Box::new(|| Box::pin(async move { with_watch(main()).await }));
        self.main.send(main).expect("the thread waits for its main future");
        self.executor
    }

    /// Ends the thread, and waits until it has closed its rings.
    pub fn discard(self) {
        drop(self.main);
        let _ = self.executor.thread.join();
    }
}

/// Prepares either all executors or none, so that the caller can try other settings before any of them has run.
///
/// # Errors
/// The [`StartError`] of the first executor whose setup fails.
pub fn prepare_all<T: Send + 'static>(
    settings: impl IntoIterator<Item = ExecutorSettings>,
) -> Result<Vec<IdleExecutor<T>>, StartError> {
    let mut executors = Vec::new();
    for settings in settings {
        match prepare(settings) {
            Ok(executor) => executors.push(executor),
            Err(error) => {
                executors.into_iter().for_each(IdleExecutor::discard);
                return Err(error);
            }
        }
    }
    Ok(executors)
}

/// Starts an executor on a new thread, and runs `main` on it once setup has succeeded.
///
/// # Errors
/// [`StartError`] if setup fails. `main` is not called in that case.
pub fn start<G, F, T>(settings: ExecutorSettings, main: G) -> Result<Executor<T>, StartError>
where
    G: FnOnce() -> F + Send + 'static,
    F: Future<Output = T> + 'static,
    T: Send + 'static,
{
    Ok(prepare(settings)?.run(main))
}

fn prepare<T: Send + 'static>(settings: ExecutorSettings) -> Result<IdleExecutor<T>, StartError> {
    if settings.ring != RingKind::Epoll {
        check_glommio_requirements()?;
    }
    // Each attempt gets a new thread, because glommio's helper threads would inherit a failed attempt's pinning.
    retry_while_short(|| spawn_thread(settings.clone()), StartError::is_memory_short)
}

fn spawn_thread<T: Send + 'static>(settings: ExecutorSettings) -> Result<IdleExecutor<T>, StartError> {
    let (report, reported) = mpsc::channel();
    let (main, awaited_main) = mpsc::channel::<MainFactory<T>>();
    let thread = std::thread::Builder::new()
        .name(settings.name.clone())
        .spawn(move || {
            let prepared = prepare_thread(&settings);
            let _ = report.send(prepared.as_ref().map(|(.., info)| *info).map_err(Clone::clone));
            let (glommio, ring, _) = prepared.ok()?;
            let value = awaited_main.recv().ok().map(|main| match &glommio {
                Some(glommio) => glommio.run(ring::host(main())),
                None => ring.block_on(main()),
            });
            Pool::abandon();
            ring.end(DISK_WAIT);
            value
        })
        .map_err(other)?;
    match reported.recv() {
        Ok(Ok(started)) => Ok(IdleExecutor { executor: Executor { thread, started }, main }),
        Ok(Err(error)) => Err(error),
        Err(mpsc::RecvError) => Err(StartError::Other("its thread panicked".to_owned())),
    }
}

/// Pins this thread to its CPU and then creates the ring and the buffer pool, so that both are on that CPU's NUMA
/// node.
fn prepare_thread(
    settings: &ExecutorSettings,
) -> Result<(Option<LocalExecutor>, Rc<Ring>, ExecutorInfo), StartError> {
    let pool_bytes = rounded_pool_bytes(settings.pool_bytes);
    let pinned = PinnedSends::new(settings.zero_copy, pool_bytes, settings.locked_send_bytes);
    let open = || Ring::open(settings.ring, settings.ring_entries, settings.busy_poll, pinned);
    let (glommio, ring) = if settings.ring == RingKind::Epoll {
        pin_thread(settings.cpu)?;
        (None, open().map_err(other)?)
    } else {
        (Some(start_glommio(settings, pool_bytes)?), open().map_err(io_uring_error)?)
    };
    let registered = Pool::make(pool_bytes, &ring, settings.registers_pool).map_err(other)?;

    // Splicing needs non-blocking sockets, which glommio does not promise.
    if settings.zero_copy != ZeroCopyMode::Never && settings.ring != RingKind::Glommio {
        crate::send::enable_splicing();
    }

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
    // glommio's first executor probes the kernel with a ring of its own, and panics if it cannot open that ring.
    static HAS_PROBED: AtomicBool = AtomicBool::new(false);
    if !HAS_PROBED.load(Ordering::Relaxed) {
        check_spare_ring().map_err(io_uring_error)?;
    }
    let placement = match settings.cpu {
        Cpu::Pinned(cpu) => Placement::Fixed(cpu),
        Cpu::Unbound => Placement::Unbound,
    };
    let (io_memory, registration) = match settings.ring {
        RingKind::Glommio if settings.registers_pool => (region_bytes(pool_bytes), Registration::Allowed),
        RingKind::Glommio => (region_bytes(pool_bytes), Registration::Refused),
        _ => (GUEST_MEMORY, Registration::Skipped),
    };
    registration.apply();
    let executor = LocalExecutorBuilder::new(placement)
        .name(&settings.name)
        .io_memory(io_memory)
        .ring_depth(glommio_depth(settings.ring, settings.ring_entries) as usize)
        .preempt_timer(PREEMPT_NEVER)
        .blocking_thread_pool_placement(PoolPlacement::Unbound(1))
        .make()
        .map_err(glommio_error)?;
    HAS_PROBED.store(true, Ordering::Relaxed);
    Ok(executor)
}

/// Checks glommio's requirements in advance, because glommio panics or hangs if one is not met.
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
    fn pinning_to_a_missing_cpu_fails_with_no_such_cpu() {
        for ring in RingKind::available() {
            let settings = ExecutorSettings { cpu: Cpu::Pinned(9999), ring, ..ExecutorSettings::default() };
            let error = start(settings, || async {}).err();
            assert_eq!(error, Some(StartError::NoSuchCpu { cpu: 9999 }));
        }
    }

    #[test]
    fn a_failed_executor_ends_those_prepared_before_it() {
        for ring in RingKind::available() {
            let settings = |cpu| ExecutorSettings { cpu, ring, pool_bytes: 0, ..ExecutorSettings::default() };
            let error = prepare_all::<()>([Cpu::Unbound, Cpu::Pinned(9999)].map(settings)).err();
            assert_eq!(error, Some(StartError::NoSuchCpu { cpu: 9999 }));
        }
    }

    #[test]
    fn no_backend_registers_a_pool_against_the_settings() {
        for ring in RingKind::available() {
            let settings = ExecutorSettings {
                ring,
                pool_bytes: 0,
                registers_pool: false,
                ..ExecutorSettings::default()
            };
            let executor = start(settings, || ring::blocking(|| 7)).unwrap();
            assert!(!executor.started().registered, "{ring:?}");
            assert_eq!(executor.join().unwrap(), 7);
        }
    }

    #[test]
    fn executor_reports_its_pool_size_and_returns_the_main_output() {
        let settings = ExecutorSettings { pool_bytes: 3_000_001, ..ExecutorSettings::default() };
        let executor = start(settings, || async { 7 }).unwrap();
        assert_eq!(executor.started().pool_bytes, 12 * 256 * 1024);
        assert_eq!(executor.join().unwrap(), 7);
    }
}
