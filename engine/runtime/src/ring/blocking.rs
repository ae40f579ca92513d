//! Runs a core's blocking calls, such as renames and directory syncs, on its helper threads.
//!
//! glommio's blocking threads are not used for this. Each of their calls ends in `membarrier`, which interrupts every
//! CPU that runs a thread of the broker.

use std::cell::RefCell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_channel::oneshot;

use super::ops::InFlightGuard;
use super::thread_pool::{Job, ThreadPool, lock};

/// The most threads per core. The engine's background work keeps fewer calls in flight, so a call that a client or the
/// quorum waits for finds a free thread.
pub(crate) const BLOCKING_THREADS: usize = 8;

type Call = Box<dyn FnOnce(&dyn Fn()) + Send>;

impl Job for Call {
    fn run(self, release: &dyn Fn()) {
        self(release);
    }
}

/// One core's threads for blocking calls.
#[derive(Debug)]
pub(super) struct BlockingThreads {
    pool: RefCell<ThreadPool<Call>>,
    /// When a thread last took a call from the queue.
    last_start: Arc<Mutex<Instant>>,
}

impl BlockingThreads {
    pub(super) fn start() -> io::Result<BlockingThreads> {
        let pool = ThreadPool::start("io-blocking", BLOCKING_THREADS)?;
        Ok(BlockingThreads { pool: pool.into(), last_start: Arc::new(Mutex::new(Instant::now())) })
    }

    /// Queues `work`. It runs even if the result is dropped.
    pub(super) fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> BlockingCall<T> {
        let (sender, result) = oneshot::channel();
        let progress = Arc::new(CallProgress {
            started: OnceLock::new(),
            is_withdrawn: AtomicBool::new(false),
            last_start: self.last_start.clone(),
        });

        let shared = progress.clone();
        self.pool.borrow_mut().push(Box::new(move |release| {
            let result = shared.begin().then(|| catch_unwind(AssertUnwindSafe(work)));
            release();
            if let Some(result) = result {
                // The caller may have dropped its future.
                let _ = sender.send(result);
            }
        }));
        BlockingCall { result, progress, _in_flight: InFlightGuard::begin() }
    }

    pub(super) fn is_busy(&self) -> bool {
        self.pool.borrow().is_busy()
    }

    pub(super) fn stop(&self) {
        self.pool.borrow().stop();
    }
}

struct CallProgress {
    started: OnceLock<Instant>,
    is_withdrawn: AtomicBool,
    last_start: Arc<Mutex<Instant>>,
}

impl CallProgress {
    /// Records that a thread has taken the call, and returns whether it should run.
    fn begin(&self) -> bool {
        *lock(&self.last_start) = *self.started.get_or_init(Instant::now);
        !self.is_withdrawn.load(Ordering::SeqCst)
    }
}

/// The future of a blocking call.
pub(crate) struct BlockingCall<T> {
    result: oneshot::Receiver<std::thread::Result<T>>,
    progress: Arc<CallProgress>,
    _in_flight: InFlightGuard,
}

impl<T> BlockingCall<T> {
    /// How long the call has been running. While it is queued, how long the queue has not moved.
    pub(crate) fn stalled_for(&self) -> Duration {
        let progress = &self.progress;
        progress.started.get().copied().unwrap_or_else(|| *lock(&progress.last_start)).elapsed()
    }

    /// Keeps the call from running, unless it has already started.
    pub(crate) fn withdraw(self) {
        self.progress.is_withdrawn.store(true, Ordering::SeqCst);
    }
}

impl<T> Future for BlockingCall<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        match Pin::new(&mut self.result).poll(cx) {
            Poll::Ready(Ok(result)) => Poll::Ready(result.unwrap_or_else(|panic| resume_unwind(panic))),
            // The call is dropped only while the executor is being torn down.
            Poll::Ready(Err(oneshot::Canceled)) | Poll::Pending => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{RwLock, mpsc};

    use super::*;

    #[test]
    fn a_queued_call_has_not_started_and_can_be_withdrawn() {
        let (threads, gate) = (BlockingThreads::start().expect("threads"), Arc::new(RwLock::new(())));
        let (closed, (report, reports)) = (gate.write(), mpsc::channel());
        let call = |number: usize| {
            let (gate, report) = (gate.clone(), report.clone());
            threads.call(move || drop((report.send(number), gate.read())))
        };

        let running: Vec<_> = (0..BLOCKING_THREADS).map(call).collect();
        assert_eq!(reports.iter().take(BLOCKING_THREADS).count(), running.len());
        let [withdrawn, kept] = [100, 101].map(call);
        assert!(kept.progress.started.get().is_none());

        withdrawn.withdraw();
        drop((closed, report));
        assert_eq!(reports.iter().collect::<Vec<_>>(), [101]);
        assert!(kept.progress.started.get().is_some());
    }
}
