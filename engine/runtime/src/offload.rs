//! Work that would hold up an executor, on threads beside it.
//!
//! | | thread of an executor | glommio's blocking threads | these |
//! |---|---|---|---|
//! | for | everything that ends at once | what blocks in the kernel: names, flushes | what computes for milliseconds: codecs; on others of their own, what fills the page cache |
//! | priority | usual | usual | [`NICENESS`] lower; the others run only where a CPU is idle |
//!
//! With a priority of their own an executor that wakes has its CPU at once, also where the machine has no core more
//! than it has executors.

use std::future::{Future, poll_fn};
use std::io;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Poll, Waker};

/// How much lower: a busy executor on the same CPU keeps nine tenths of it.
const NICENESS: i32 = 10;

/// Threads for each CPU, so that a large piece of work on each does not stop the small ones.
const THREADS_PER_CPU: usize = 2;

/// Threads for each CPU that read: so many transfers keep a slow disk busy.
const READERS_PER_CPU: usize = 4;

type Job = Box<dyn FnOnce() + Send>;

/// Where the value of a job is left, and who waits for it.
struct Slot<T> {
    value: Option<T>,
    waker: Option<Waker>,
}

/// Does `work` on one of the threads. It is begun at the call, and ends also if nobody waits for it any more.
///
/// An executor must not end while it waits here: its waker would be called after it.
pub fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> impl Future<Output = T> {
    static JOBS: OnceLock<Sender<Job>> = OnceLock::new();
    give(JOBS.get_or_init(|| start_threads("aside", THREADS_PER_CPU, be_nice)), work)
}

/// As [`run`], for work that nobody may wait behind: it gets next to nothing of a busy CPU. It may wait for a disk.
pub(crate) fn when_idle<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    static JOBS: OnceLock<Sender<Job>> = OnceLock::new();
    give(JOBS.get_or_init(|| start_threads("page-cache", READERS_PER_CPU, be_idle)), work)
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
    if let Err(mpsc::SendError(job)) = jobs.send(job) {
        // No thread could be started: it takes this one's time then.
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

fn be_nice() -> io::Result<()> {
    rustix::process::nice(NICENESS)?;
    Ok(())
}

/// A thread that is only nice may end its time slice, a millisecond and more, before a core that has woken runs.
fn be_idle() -> io::Result<()> {
    // SAFETY: plain numbers, of which zero is the one priority that this policy has.
    let priority: libc::sched_param = unsafe { std::mem::zeroed() };
    // SAFETY: it reads the priority, and changes this thread alone.
    match unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &raw const priority) } {
        0 => Ok(()),
        _ => be_nice(),
    }
}

/// Starts so many threads for each CPU, each of which calls `stand_back` first; their queue.
fn start_threads(name: &str, per_cpu: usize, stand_back: fn() -> io::Result<()>) -> Sender<Job> {
    let (sender, receiver) = mpsc::channel();
    let receiver = Arc::new(Mutex::new(receiver));
    // Whoever asks first is an executor's thread, bound to a CPU, and a new thread is where its maker is.
    let cpus = rustix::thread::sched_getaffinity(Some(rustix::process::getpid())).ok();
    let count = cpus.map_or(1, |cpus| cpus.count() as usize);
    for _ in 0..count * per_cpu {
        let receiver = receiver.clone();
        let serve = move || {
            if let Some(cpus) = &cpus {
                let _ = rustix::thread::sched_setaffinity(None, cpus);
            }
            if let Err(error) = stand_back() {
                tracing::debug!(%error, "failed to lower a worker thread's priority; it may delay request processing");
            }
            serve(&receiver);
        };
        let started = std::thread::Builder::new().name(name.to_owned()).spawn(serve);
        if let Err(error) = started {
            tracing::warn!(%error, "failed to start a background worker thread; check the process's thread and memory limits");
            break;
        }
    }
    sender
}

fn serve(jobs: &Mutex<Receiver<Job>>) {
    loop {
        // The lock is held while waiting: the others wait for it instead.
        let job = lock(jobs).recv();
        match job {
            Ok(job) => job(),
            Err(mpsc::RecvError) => return,
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::executor::{ExecutorSettings, start};

    #[test]
    fn values_come_back_to_the_executor_that_asked() {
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
