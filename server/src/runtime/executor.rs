//! [`Runtime`] on an executor of `store`.

use std::future::Future;
use std::time::Duration;

use engine::base::{Instant, Now};
use engine::io::Runtime;
use store::RingDisk;
use store::lend::Loan;
use store::runtime::Task;
use uuid::Uuid;

use super::{MovingSocket, clock};

/// The executor that it is used on: nothing of its own to hold.
#[derive(Clone, Copy, Debug, Default)]
pub struct CoreRuntime;

impl Runtime for CoreRuntime {
    type Disk = RingDisk;
    type Socket = MovingSocket;
    type Loan = Loan;
    type Job = Task<()>;
    type Work = store::fairness::WorkSlice;

    fn now(&self) -> Now {
        clock::now()
    }

    fn monotonic(&self) -> Instant {
        clock::monotonic()
    }

    fn asleep(&self) -> Duration {
        store::clock::asleep()
    }

    fn is_clock_synchronised(&self) -> bool {
        store::clock::is_synchronised()
    }

    fn spawn(&self, job: impl Future<Output = ()> + 'static) {
        store::runtime::spawn(job).detach();
    }

    fn start(&self, job: impl Future<Output = ()> + 'static) -> Task<()> {
        store::runtime::spawn(job)
    }

    async fn stop(&self, job: Task<()>) {
        job.cancel().await;
    }

    async fn sleep(&self, time: Duration) {
        store::runtime::sleep(time).await;
    }

    fn begin_work(&self) -> Self::Work {
        store::fairness::begin()
    }

    async fn end_work(&self, work: Self::Work) {
        work.end().await;
    }

    async fn aside<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        store::offload::run(work).await
    }

    fn random_id(&self) -> Uuid {
        Uuid::new_v4()
    }
}
