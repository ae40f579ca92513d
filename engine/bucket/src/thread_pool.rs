//! The threads of one kind of request, with its concurrency limit and deadline.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::io::{StoreError, StoreFuture};
use rustix::process::{getpriority_process, setpriority_process};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;

/// The deadline of a request without data, including its retries and its wait for a free slot.
const DEADLINE_MIN: Duration = Duration::from_secs(60);

/// The slowest transfer that meets its deadline. It gives an object of 16 MiB nearly ten minutes. A transfer that
/// makes no progress at all fails much sooner.
const BYTES_PER_SECOND_MIN: u64 = 32 << 10;

/// The blocking threads for name lookups and credential files, in addition to one for each request.
const SPARE_BLOCKING_THREADS: usize = 2;

/// Threads that run a limited number of requests at once, in arrival order.
#[derive(Debug)]
pub(crate) struct ThreadPool {
    /// `None` only while the pool is dropped.
    runtime: Option<Runtime>,
    handle: Handle,
    slots: RequestSlots,
}

impl ThreadPool {
    /// Starts the threads, with a nice value that is `niceness` above the caller's. They inherit the caller's CPU
    /// affinity, so the caller must not be a pinned core.
    pub(crate) fn start(
        name: &str,
        threads: usize,
        requests: usize,
        niceness: i32,
    ) -> io::Result<ThreadPool> {
        let nice = getpriority_process(None).unwrap_or(0) + niceness;
        let runtime = Builder::new_multi_thread()
            .thread_name(name)
            .worker_threads(threads)
            .max_blocking_threads(requests + SPARE_BLOCKING_THREADS)
            // On Linux, this affects only the calling thread. If it is denied, requests work all the same.
            .on_thread_start(move || _ = setpriority_process(None, nice))
            .enable_all()
            .build()?;
        let slots = RequestSlots::new(requests);
        Ok(ThreadPool { handle: runtime.handle().clone(), runtime: Some(runtime), slots })
    }

    pub(crate) fn slots(&self) -> RequestSlots {
        self.slots.clone()
    }

    /// Starts `job` on the pool. Any thread can await the result, and dropping it cancels the job.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        job: impl Future<Output = Result<T, StoreError>> + Send + 'static,
    ) -> StoreFuture<T> {
        let task = AbortOnDrop(self.handle.spawn(job));
        Box::pin(task.join())
    }

    /// Blocks the calling thread until `future` completes.
    pub(crate) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.handle.block_on(future)
    }
}

impl Drop for ThreadPool {
    fn drop(&mut self) {
        // A plain drop would wait for threads that are stuck in a name lookup or on a hung mount.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

struct AbortOnDrop<T>(JoinHandle<Result<T, StoreError>>);

impl<T> AbortOnDrop<T> {
    async fn join(mut self) -> Result<T, StoreError> {
        (&mut self.0)
            .await
            .unwrap_or_else(|_| Err(StoreError::Unavailable("the request was aborted".to_owned())))
    }
}

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A limit on requests in flight.
#[derive(Clone, Debug)]
pub(crate) struct RequestSlots(Arc<Semaphore>);

impl RequestSlots {
    pub(crate) fn new(requests: usize) -> RequestSlots {
        RequestSlots(Arc::new(Semaphore::new(requests)))
    }

    /// Runs a request that transfers `bytes` once a slot is free.
    pub(crate) async fn run<T>(
        &self,
        bytes: u64,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        with_deadline(bytes, async {
            let _slot = self.acquire().await;
            request.await
        })
        .await
    }

    /// Like [`Self::run`], for a request that blocks. It cannot be interrupted, so it keeps its slot until it returns.
    /// A hung mount therefore holds a bounded number of threads and buffers.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        bytes: u64,
        request: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        with_deadline(bytes, async {
            let slot = self.acquire().await;
            let task = tokio::task::spawn_blocking(move || {
                let _slot = slot;
                request()
            });
            AbortOnDrop(task).join().await
        })
        .await
    }

    async fn acquire(&self) -> OwnedSemaphorePermit {
        self.0.clone().acquire_owned().await.expect("the semaphore is never closed")
    }
}

async fn with_deadline<T>(
    bytes: u64,
    request: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    let limit = DEADLINE_MIN + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
    tokio::time::timeout(limit, request).await.unwrap_or_else(|_| {
        Err(StoreError::Unavailable(format!("the request did not complete within {} s", limit.as_secs())))
    })
}
