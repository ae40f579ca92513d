//! The trait for a core's executor and the process services that a core needs.
//!
//! `server` implements it with an io_uring executor, and `sim` with virtual time and a seed. The engine reaches
//! clocks, tasks, threads, randomness and other cores only through this trait.

use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use uuid::Uuid;

use super::run_queue::Priority;
use super::{Disk, Piece, Slice};
use crate::{Instant, Now};

/// Runs the tasks of one core on a single thread.
#[expect(async_fn_in_trait, reason = "every implementation runs on one thread; no future needs Send")]
pub trait Runtime: Clone + 'static {
    /// The core's disk.
    type Disk: Disk;
    /// A client connection's socket, which can be transferred to another core.
    type Socket: fmt::Debug + Send + 'static;
    /// Record bytes borrowed from another core.
    type Loan: Loan<<Self::Disk as Disk>::Chunk>;
    /// A handle to a task that can be cancelled.
    type Job: 'static;
    /// A token for a section of synchronous work in progress.
    type Work;

    /// Returns the current monotonic and wall-clock time.
    fn now(&self) -> Now;

    /// Reads only the monotonic clock.
    fn monotonic(&self) -> Instant;

    /// Returns how long the machine has been suspended since startup.
    fn asleep(&self) -> Duration;

    /// Returns whether the wall clock is synchronized with an external time source.
    fn is_clock_synchronised(&self) -> bool;

    /// Spawns a detached task, which runs until it finishes or the core stops.
    fn spawn(&self, job: impl Future<Output = ()> + 'static);

    /// Spawns a task and returns a handle for cancelling it.
    fn start(&self, job: impl Future<Output = ()> + 'static) -> Self::Job;

    /// Like [`Runtime::spawn`], which uses [`Priority::Normal`]. The tasks that `job` spawns do not inherit `priority`.
    fn spawn_with(&self, priority: Priority, job: impl Future<Output = ()> + 'static);

    /// Like [`Runtime::start`], with a priority.
    fn start_with(&self, priority: Priority, job: impl Future<Output = ()> + 'static) -> Self::Job;

    /// Cancels a task at its current await point.
    async fn stop(&self, job: Self::Job);

    /// Sleeps for the given duration.
    async fn sleep(&self, time: Duration);

    /// Sleeps until the next multiple of `every` on the monotonic clock. This aligns periodic tasks, so that they
    /// wake an idle core only once.
    async fn sleep_until_tick(&self, every: Duration) {
        self.sleep(self.monotonic().until_tick(every)).await;
    }

    /// Runs `job` with a timeout. Cancels it and returns `None` if it takes longer than `limit`.
    async fn run_with_timeout<T>(&self, limit: Duration, job: impl Future<Output = T>) -> Option<T> {
        let (mut job, mut timer) = (pin!(job), pin!(self.sleep(limit)));
        poll_fn(|cx| match job.as_mut().poll(cx) {
            Poll::Ready(value) => Poll::Ready(Some(value)),
            Poll::Pending => timer.as_mut().poll(cx).map(|()| None),
        })
        .await
    }

    /// Starts a section of synchronous work. The caller must not await before calling [`Runtime::end_work`].
    fn begin_work(&self) -> Self::Work;

    /// Ends a section of synchronous work. If the core's time slice is used up, yields so that I/O completions and
    /// timers are handled first.
    async fn end_work(&self, work: Self::Work);

    /// Runs `work` off the core's thread, so that it cannot stall the core. The caller must limit how many such calls
    /// are in flight.
    async fn run_offloaded<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T;

    /// Returns a UUID with 122 unpredictable random bits.
    fn random_id(&self) -> Uuid;
}

/// The immutable buffer type that holds records in runtime `R`.
pub type Chunk<R> = <<R as Runtime>::Disk as Disk>::Chunk;

/// Byte slices that are borrowed from another core without copying. The lending core keeps their memory alive until
/// this value is dropped.
pub trait Loan<C>: Sized + 'static {
    /// The location of one slice's bytes, in a form that can be sent to another core.
    type Lent: Send + 'static;

    /// Returns a handle through which another core can read `slice`. The caller must keep the slice alive until the
    /// loan is released.
    fn lend(slice: &Slice<C>) -> Self::Lent;

    /// Creates a loan of `slices`. `release` runs once, when the loan is dropped.
    fn new(slices: Vec<Self::Lent>, release: impl FnOnce() + 'static) -> Self;

    /// Returns the bytes of slice `index`.
    ///
    /// # Panics
    /// If there is no such slice.
    fn piece(&self, index: usize) -> Piece<'_>;
}
