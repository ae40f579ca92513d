//! The second door: what runs the jobs of a core, and what a core needs of its process.
//!
//! `server` opens it onto an executor on io_uring, `sim` onto virtual time from a seed. Whatever the node knows of
//! clocks, tasks, threads, chance and other cores it knows from here.

use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use uuid::Uuid;

use super::{Disk, Slice};
use crate::{Instant, Now};

/// Runs the jobs of one core, all on one thread.
#[expect(async_fn_in_trait, reason = "every implementation runs on one thread; no future needs Send")]
pub trait Runtime: Clone + 'static {
    /// The disk of the core.
    type Disk: Disk;
    /// The socket of a client's connection, which may be given to another core.
    type Socket: fmt::Debug + Send + 'static;
    /// Record bytes of another core.
    type Loan: Loan<<Self::Disk as Disk>::Chunk>;
    /// A job that can be stopped.
    type Job: 'static;
    /// A piece of work that began.
    type Work;

    /// Both clocks.
    fn now(&self) -> Now;

    /// The monotonic clock alone.
    fn monotonic(&self) -> Instant;

    /// How long the machine has slept since the start.
    fn asleep(&self) -> Duration;

    /// Whether something keeps the wall clock right.
    fn is_clock_synchronised(&self) -> bool;

    /// Runs a job beside whoever calls. It ends by itself, or with the core.
    fn spawn(&self, job: impl Future<Output = ()> + 'static);

    /// The same, until it is stopped.
    fn start(&self, job: impl Future<Output = ()> + 'static) -> Self::Job;

    /// Ends a job where it waits.
    async fn stop(&self, job: Self::Job);

    /// Ends after this time.
    async fn sleep(&self, time: Duration);

    /// Waits for the next multiple of `every` on the monotonic clock: jobs that look at something from time to time wake an
    /// idle core together.
    async fn beat(&self, every: Duration) {
        let every = every.as_nanos().max(1) as u64;
        self.sleep(Duration::from_nanos(every - self.monotonic().0 % every)).await;
    }

    /// What comes of a job, unless it takes longer than that: then it is given up.
    async fn limited<T>(&self, limit: Duration, job: impl Future<Output = T>) -> Option<T> {
        let (mut job, mut timer) = (pin!(job), pin!(self.sleep(limit)));
        poll_fn(|cx| match job.as_mut().poll(cx) {
            Poll::Ready(value) => Poll::Ready(Some(value)),
            Poll::Pending => timer.as_mut().poll(cx).map(|()| None),
        })
        .await
    }

    /// Begins a piece of work: synchronous, without an await before [`Runtime::end_work`].
    fn begin_work(&self) -> Self::Work;

    /// Ends it. Where the tasks of the core have worked for long enough, completions and timers have their turn first.
    async fn end_work(&self, work: Self::Work);

    /// Does work that would hold up the core beside it. Whoever calls bounds how much there is at a time.
    async fn aside<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T;

    /// 122 random bits that nobody can guess.
    fn random_id(&self) -> Uuid;
}

/// Memory that holds records, sealed.
pub type Chunk<R> = <<R as Runtime>::Disk as Disk>::Chunk;

/// Slices borrowed from another core, whose owner keeps them until they are released. Dropping it releases them.
pub trait Loan<C>: Sized + 'static {
    /// Where the bytes of one slice lie.
    type Lent: Send + 'static;

    /// Lends the bytes of a slice, which its owner keeps until the loan is released.
    fn lend(slice: &Slice<C>) -> Self::Lent;

    /// A loan of these slices; `release` runs once, when it ends.
    fn new(slices: Vec<Self::Lent>, release: impl FnOnce() + 'static) -> Self;

    /// The bytes of slice `index`.
    ///
    /// # Panics
    /// If there is no such slice.
    fn bytes(&self, index: usize) -> &[u8];
}
