//! The threads that perform one core's disk I/O on the epoll backend.
//!
//! Writes, reads and other blocking calls have separate queues, so that a commit never waits for a thread behind
//! consumers or file deletions. Each queue starts with one thread, and adds another when all of its threads are busy.

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use rustix::event::{EventfdFlags, eventfd};
use rustix::process::getpid;
use rustix::thread::{sched_getaffinity, sched_setaffinity};

use super::BLOCKING_THREADS;
use super::file_op::FileOp;
use super::uring::RingCompletion;

/// The maximum number of write threads. This many can run journal writes concurrently with segment writes and a
/// checkpoint's four concurrent flushes.
const WRITE_THREADS_MAX: usize = 12;

/// The maximum number of read threads. With reads of 256 KiB, this keeps 1 MiB per core in flight.
const READ_THREADS_MAX: usize = 4;

/// Work for an I/O thread. `slot` identifies the operation in its completion.
pub(super) enum IoJob {
    File { slot: usize, file: RawFd, op: FileOp },
    Call { slot: usize, call: Box<dyn FnOnce() + Send> },
    Close(OwnedFd),
}

pub(super) struct IoThreads {
    writes: ThreadPool,
    reads: ThreadPool,
    calls: ThreadPool,
    completions: Arc<Completions>,
}

impl IoThreads {
    pub(super) fn start() -> io::Result<IoThreads> {
        let event = eventfd(0, EventfdFlags::CLOEXEC)?;
        let completions = Arc::new(Completions { list: Mutex::default(), event });
        Ok(IoThreads {
            writes: ThreadPool::start("io-write", WRITE_THREADS_MAX, &completions)?,
            reads: ThreadPool::start("io-read", READ_THREADS_MAX, &completions)?,
            calls: ThreadPool::start("io-blocking", BLOCKING_THREADS, &completions)?,
            completions,
        })
    }

    /// An eventfd that is written when completions become available.
    pub(super) fn event(&self) -> BorrowedFd<'_> {
        self.completions.event.as_fd()
    }

    /// # Safety
    /// A file operation must meet the conditions of [`FileOp::execute`] until its completion is collected.
    pub(super) unsafe fn submit(&mut self, job: IoJob) {
        match job {
            IoJob::File { op: FileOp::Read { .. }, .. } => self.reads.push(job),
            IoJob::File { .. } => self.writes.push(job),
            // Closing a file uses the same queue as opening one, so descriptors that wait to be closed cannot
            // accumulate.
            IoJob::Call { .. } | IoJob::Close(_) => self.calls.push(job),
        }
    }

    pub(super) fn collect(&self, done: &mut Vec<RingCompletion>) {
        done.append(&mut lock(&self.completions.list));
    }

    /// Lets the threads exit. They are not joined, because a failed disk can block them forever.
    pub(super) fn stop(&self) {
        [&self.writes, &self.reads, &self.calls].into_iter().for_each(ThreadPool::stop);
    }
}

struct Completions {
    list: Mutex<Vec<RingCompletion>>,
    event: OwnedFd,
}

impl Completions {
    fn push(&self, slot: usize, result: i32) {
        let mut list = lock(&self.list);
        let was_empty = list.is_empty();
        list.push(RingCompletion::of_op(slot, result));
        drop(list);
        if was_empty {
            // The result is ignored, because the write can fail only if the eventfd's 64-bit counter overflows.
            let _ = rustix::io::write(&self.event, &1_u64.to_ne_bytes());
        }
    }
}

struct ThreadPool {
    name: &'static str,
    /// How many more threads may be started.
    unstarted: usize,
    queue: Arc<JobQueue>,
}

impl ThreadPool {
    fn start(
        name: &'static str,
        threads_max: usize,
        completions: &Arc<Completions>,
    ) -> io::Result<ThreadPool> {
        let queue =
            JobQueue { state: Mutex::default(), changed: Condvar::new(), completions: completions.clone() };
        let mut pool = ThreadPool { name, unstarted: threads_max, queue: Arc::new(queue) };
        pool.add_thread()?;
        Ok(pool)
    }

    fn add_thread(&mut self) -> io::Result<()> {
        let queue = self.queue.clone();
        std::thread::Builder::new().name(self.name.to_owned()).spawn(move || {
            // Reset the CPU affinity. The thread inherits the core's pinning, and would wait for that CPU while
            // others are idle.
            let _ = sched_getaffinity(Some(getpid())).and_then(|cpus| sched_setaffinity(None, &cpus));
            queue.run_jobs();
        })?;
        self.unstarted -= 1;
        lock(&self.queue.state).free_threads += 1;
        Ok(())
    }

    fn push(&mut self, job: IoJob) {
        let mut state = lock(&self.queue.state);
        if state.is_stopped {
            // After the queue has stopped, the only jobs are closes of files that outlived their executor. Dropping
            // the job closes the file.
            return;
        }
        state.jobs.push_back(job);
        state.free_threads -= 1;
        let needs_thread = state.free_threads < 0 && self.unstarted > 0;
        drop(state);
        self.queue.changed.notify_one();
        if needs_thread && let Err(error) = self.add_thread() {
            self.unstarted = 0;
            tracing::warn!(%error, "failed to add an I/O thread, so disk I/O may be slower; check the process's thread and memory limits");
        }
    }

    fn stop(&self) {
        lock(&self.queue.state).is_stopped = true;
        self.queue.changed.notify_all();
    }
}

impl Drop for ThreadPool {
    fn drop(&mut self) {
        self.stop();
    }
}

struct JobQueue {
    state: Mutex<QueueState>,
    changed: Condvar,
    completions: Arc<Completions>,
}

#[derive(Default)]
struct QueueState {
    jobs: VecDeque<IoJob>,
    /// The number of threads minus the number of queued and running jobs. Negative if jobs are waiting for a thread.
    free_threads: isize,
    is_stopped: bool,
}

impl JobQueue {
    fn run_jobs(&self) {
        while let Some(job) = self.next_job() {
            let completion = match job {
                // SAFETY: guaranteed by the caller of `IoThreads::submit`.
                IoJob::File { slot, file, op } => Some((slot, unsafe { op.execute(file) })),
                IoJob::Call { slot, call } => {
                    call();
                    Some((slot, 0))
                }
                IoJob::Close(file) => {
                    drop(file);
                    None
                }
            };
            // Count this thread as free before waking the core, so that sequential operations do not add threads.
            lock(&self.state).free_threads += 1;
            if let Some((slot, result)) = completion {
                self.completions.push(slot, result);
            }
        }
    }

    /// Waits for a job. Returns `None` once the queue is stopped and empty.
    fn next_job(&self) -> Option<IoJob> {
        let state =
            self.changed.wait_while(lock(&self.state), |state| state.jobs.is_empty() && !state.is_stopped);
        state.unwrap_or_else(PoisonError::into_inner).jobs.pop_front()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd;
    use std::time::{Duration, Instant};

    use super::*;
    use crate::ring::uring::CompletionTarget;

    fn wait_for(threads: &IoThreads, count: usize) -> Vec<(CompletionTarget, i32)> {
        let (mut done, started) = (Vec::new(), Instant::now());
        while done.len() < count {
            assert!(started.elapsed() < Duration::from_secs(60), "only {done:?} completed");
            std::thread::sleep(Duration::from_millis(1));
            threads.collect(&mut done);
        }
        done.iter().map(|done| (done.who, done.result)).collect()
    }

    #[test]
    fn a_flush_reports_its_error_while_all_blocking_threads_are_stuck() {
        const CALLS: usize = 3 * BLOCKING_THREADS;
        static GATE: Mutex<()> = Mutex::new(());
        let (mut threads, gate) = (IoThreads::start().unwrap(), lock(&GATE));
        let (pipe, _writer) = io::pipe().unwrap();
        let calls = (0..CALLS).map(|slot| IoJob::Call { slot, call: Box::new(|| drop(lock(&GATE))) });
        for job in calls.chain([IoJob::File { slot: CALLS, file: pipe.as_raw_fd(), op: FileOp::Flush }]) {
            // SAFETY: the pipe stays open, and a flush has no buffer.
            unsafe { threads.submit(job) };
        }
        assert_eq!(wait_for(&threads, 1), [(CompletionTarget::Op(CALLS), -libc::EINVAL)]);
        assert_eq!((threads.calls.unstarted, threads.writes.unstarted), (0, WRITE_THREADS_MAX - 1));
        drop(gate);
        assert_eq!(wait_for(&threads, CALLS).len(), CALLS);
    }
}
