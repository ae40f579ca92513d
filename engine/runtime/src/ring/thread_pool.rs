//! A queue of jobs for helper threads. It starts with one thread, and adds another when all of them are busy.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use rustix::process::getpid;
use rustix::thread::{sched_getaffinity, sched_setaffinity};

/// Work for a helper thread.
pub(super) trait Job: Send + 'static {
    /// Does the work. It must call `release` once, before it wakes the core, so that sequential jobs add no threads.
    fn run(self, release: &dyn Fn());
}

/// The helper threads of one core for one kind of job.
pub(super) struct ThreadPool<J> {
    name: &'static str,
    started: usize,
    threads_max: usize,
    queue: Arc<JobQueue<J>>,
}

impl<J: Job> ThreadPool<J> {
    pub(super) fn start(name: &'static str, threads_max: usize) -> io::Result<Self> {
        let state = QueueState { jobs: VecDeque::new(), free_threads: 0, is_stopped: false };
        let queue = Arc::new(JobQueue { state: Mutex::new(state), changed: Condvar::new() });

        let mut pool = ThreadPool { name, started: 0, threads_max, queue };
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

        self.started += 1;
        lock(&self.queue.state).free_threads += 1;
        Ok(())
    }

    pub(super) fn push(&mut self, job: J) {
        let mut state = lock(&self.queue.state);
        if state.is_stopped {
            // After the queue has stopped, the only jobs are closes of files that outlived their executor. Dropping
            // the job closes the file.
            return;
        }

        state.jobs.push_back(job);
        state.free_threads -= 1;
        let needs_thread = state.free_threads < 0 && self.started < self.threads_max;
        drop(state);
        self.queue.changed.notify_one();

        if needs_thread && let Err(error) = self.add_thread() {
            self.threads_max = self.started;
            tracing::warn!(%error, "failed to add an I/O thread, so disk I/O may be slower; check the process's thread and memory limits");
        }
    }
}

impl<J> ThreadPool<J> {
    /// Whether a job is queued or running.
    pub(super) fn is_busy(&self) -> bool {
        lock(&self.queue.state).free_threads < self.started as isize
    }

    /// Lets the threads exit. They are not joined, because a failed disk can block them forever.
    pub(super) fn stop(&self) {
        lock(&self.queue.state).is_stopped = true;
        self.queue.changed.notify_all();
    }
}

impl<J> Drop for ThreadPool<J> {
    fn drop(&mut self) {
        self.stop();
    }
}

impl<J> std::fmt::Debug for ThreadPool<J> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ThreadPool").field("name", &self.name).finish_non_exhaustive()
    }
}

struct JobQueue<J> {
    state: Mutex<QueueState<J>>,
    changed: Condvar,
}

struct QueueState<J> {
    jobs: VecDeque<J>,
    /// The number of threads minus the number of queued and running jobs. Negative if jobs are waiting for a thread.
    free_threads: isize,
    is_stopped: bool,
}

impl<J: Job> JobQueue<J> {
    fn run_jobs(&self) {
        while let Some(job) = self.next_job() {
            job.run(&|| lock(&self.state).free_threads += 1);
        }
    }

    /// Waits for a job. Returns `None` once the queue is stopped and empty.
    fn next_job(&self) -> Option<J> {
        let state =
            self.changed.wait_while(lock(&self.state), |state| state.jobs.is_empty() && !state.is_stopped);
        state.unwrap_or_else(PoisonError::into_inner).jobs.pop_front()
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
