//! Implements [`Runtime`] with the executor from the `runtime` crate.

use std::future::Future;
use std::time::Duration;

use base::io::{Priority, Runtime};
use base::{Instant, Now};
use futures_util::future::LocalBoxFuture;
use runtime::RingDisk;
use runtime::executor::Task;
use runtime::lend::Loan;
use uuid::Uuid;

use super::{MovingSocket, clock};

/// The runtime of the current thread's executor. It has no state of its own.
#[derive(Clone, Copy, Debug, Default)]
pub struct CoreRuntime;

impl Runtime for CoreRuntime {
    type Disk = RingDisk;
    type Socket = MovingSocket;
    type Loan = Loan;
    type Job = Task<()>;
    type Work = runtime::fairness::WorkSlice;

    fn now(&self) -> Now {
        clock::now()
    }

    fn monotonic(&self) -> Instant {
        clock::monotonic()
    }

    fn asleep(&self) -> Duration {
        runtime::clock::asleep()
    }

    fn is_clock_synchronised(&self) -> bool {
        runtime::clock::is_synchronised()
    }

    #[inline]
    fn spawn(&self, job: impl Future<Output = ()> + 'static) {
        spawn_boxed(Priority::Normal, Box::pin(job)).detach();
    }

    #[inline]
    fn start(&self, job: impl Future<Output = ()> + 'static) -> Task<()> {
        spawn_boxed(Priority::Normal, Box::pin(job))
    }

    #[inline]
    fn spawn_with(&self, priority: Priority, job: impl Future<Output = ()> + 'static) {
        spawn_boxed(priority, Box::pin(job)).detach();
    }

    #[inline]
    fn start_with(&self, priority: Priority, job: impl Future<Output = ()> + 'static) -> Task<()> {
        spawn_boxed(priority, Box::pin(job))
    }

    async fn stop(&self, job: Task<()>) {
        job.cancel().await;
    }

    async fn sleep(&self, time: Duration) {
        runtime::executor::sleep(time).await;
    }

    fn begin_work(&self) -> Self::Work {
        runtime::fairness::begin()
    }

    async fn end_work(&self, work: Self::Work) {
        work.end().await;
    }

    async fn run_offloaded<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        runtime::offload::run(work).await
    }

    fn random_id(&self) -> Uuid {
        Uuid::new_v4()
    }
}

/// The engine has over a hundred kinds of task. With a boxed future, the code that runs a task is compiled only once.
fn spawn_boxed(priority: Priority, job: LocalBoxFuture<'static, ()>) -> Task<()> {
    runtime::executor::spawn_with(priority, job)
}
