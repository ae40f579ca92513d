//! Worker threads for work that would stall an executor.
//!
//! | Threads | Used for | Priority |
//! |---|---|---|
//! | Executor | Work that finishes immediately | Normal |
//! | Each core's blocking threads | Calls that block in the kernel, such as renames and flushes | Normal |
//! | Compute workers (this module) | Milliseconds of CPU work, such as compression | Lower by [`NICENESS`] |
//!
//! Because the workers have a lower priority, an executor that wakes up gets its CPU immediately, even if the machine
//! has no spare cores.

use std::future::{Future, poll_fn};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Poll, Waker};

use crossbeam_channel::{SendError, Sender};

/// The nice increment of compute workers. At this level, a busy executor that shares a CPU with a worker still gets
/// nine tenths of the CPU time.
const NICENESS: i32 = 10;

/// The number of compute workers per CPU. With more than one, short jobs can still run while every CPU has a long
/// job.
const THREADS_PER_CPU: usize = 2;

type Job = Box<dyn FnOnce() + Send>;

/// A job's result, and the waker of the task that waits for it.
struct Slot<T> {
    value: Option<T>,
    waker: Option<Waker>,
}

/// Runs `work` on a worker thread. The job is queued immediately, and runs to completion even if the future is
/// dropped.
///
/// An executor must not shut down while it awaits the result, because its waker would be called after the shutdown.
pub fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> impl Future<Output = T> {
    static JOBS: OnceLock<Sender<Job>> = OnceLock::new();
    give(JOBS.get_or_init(start_threads), work)
}

fn give<T: Send + 'static>(
    jobs: &'static Sender<Job>,
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    let slot = Arc::new(Mutex::new(Slot { value: None, waker: None }));
    let there = slot.clone();
    let job = Box::new(move || {
        let value = work();
        let mut slot = lock(&there);
        slot.value = Some(value);
        let waker = slot.waker.take();
        drop(slot);
        if let Some(waker) = waker {
            waker.wake();
        }
    });
    if let Err(SendError(job)) = jobs.send(job) {
        // No worker thread could be started, so run the job on this thread.
        job();
    }
    poll_fn(move |cx| {
        let mut slot = lock(&slot);
        match slot.value.take() {
            Some(value) => Poll::Ready(value),
            None => {
                slot.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    })
}

/// Starts the workers and returns their job queue, from which busy workers take jobs without a lock.
fn start_threads() -> Sender<Job> {
    let (sender, receiver) = crossbeam_channel::unbounded::<Job>();

    // The caller is a pinned executor thread, and new threads inherit its affinity. Use the process's CPU set
    // instead.
    let cpus = rustix::thread::sched_getaffinity(Some(rustix::process::getpid())).ok();
    let count = cpus.map_or(1, |cpus| cpus.count() as usize);
    for _ in 0..count * THREADS_PER_CPU {
        let receiver = receiver.clone();
        let serve = move || {
            if let Some(cpus) = &cpus {
                let _ = rustix::thread::sched_setaffinity(None, cpus);
            }
            if let Err(error) = rustix::process::nice(NICENESS) {
                tracing::debug!(%error, "failed to lower a worker thread's priority; it may delay request processing");
            }
            receiver.iter().for_each(|job| job());
        };
        let started = std::thread::Builder::new().name("aside".to_owned()).spawn(serve);
        if let Err(error) = started {
            tracing::warn!(%error, "failed to start a background worker thread; check the process's thread and memory limits");
            break;
        }
    }
    sender
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::executor::{ExecutorSettings, start};

    #[test]
    fn jobs_run_on_workers_and_return_results_to_the_executor() {
        let executor = start(ExecutorSettings::default(), || async {
            let here = std::thread::current().id();
            let jobs: Vec<_> = (0..100).map(|n| run(move || (n, std::thread::current().id()))).collect();
            let mut values = Vec::new();
            for job in jobs {
                let (value, thread) = job.await;
                assert_ne!(thread, here);
                values.push(value);
            }
            values
        });
        assert_eq!(executor.unwrap().join().unwrap(), (0..100).collect::<Vec<_>>());
    }
}
