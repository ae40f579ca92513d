//! The threads that perform one core's disk I/O on the epoll backend.
//!
//! Writes and reads have separate queues, so that a commit never waits for a thread behind consumers.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::{Arc, Mutex};

use rustix::event::{EventfdFlags, eventfd};

use super::file_op::FileOp;
use super::thread_pool::{Job, ThreadPool, lock};
use super::uring::RingCompletion;

/// The maximum number of write threads. This many can run journal writes concurrently with segment writes and a
/// checkpoint's four concurrent flushes.
const WRITE_THREADS_MAX: usize = 12;

/// The maximum number of read threads. With reads of 256 KiB, this keeps 1 MiB per core in flight.
const READ_THREADS_MAX: usize = 4;

pub(super) struct IoThreads {
    writes: ThreadPool<FileJob>,
    reads: ThreadPool<FileJob>,
    completions: Arc<Completions>,
}

impl IoThreads {
    pub(super) fn start() -> io::Result<IoThreads> {
        let event = eventfd(0, EventfdFlags::CLOEXEC)?;
        Ok(IoThreads {
            writes: ThreadPool::start("io-write", WRITE_THREADS_MAX)?,
            reads: ThreadPool::start("io-read", READ_THREADS_MAX)?,
            completions: Arc::new(Completions { list: Mutex::default(), event }),
        })
    }

    /// An eventfd that is written when completions become available.
    pub(super) fn event(&self) -> BorrowedFd<'_> {
        self.completions.event.as_fd()
    }

    /// Starts an operation. `slot` identifies it in its completion.
    ///
    /// # Safety
    /// The operation must meet the conditions of [`FileOp::execute`] until its completion is collected.
    pub(super) unsafe fn submit(&mut self, slot: usize, file: RawFd, op: FileOp) {
        let pool = if matches!(op, FileOp::Read { .. }) { &mut self.reads } else { &mut self.writes };
        pool.push(FileJob { slot, file, op, completions: self.completions.clone() });
    }

    pub(super) fn collect(&self, done: &mut Vec<RingCompletion>) {
        done.append(&mut lock(&self.completions.list));
    }

    /// Lets the threads exit.
    pub(super) fn stop(&self) {
        self.writes.stop();
        self.reads.stop();
    }
}

struct FileJob {
    slot: usize,
    file: RawFd,
    op: FileOp,
    completions: Arc<Completions>,
}

impl Job for FileJob {
    fn run(self, release: &dyn Fn()) {
        // SAFETY: guaranteed by the caller of `IoThreads::submit`.
        let result = unsafe { self.op.execute(self.file) };
        release();
        self.completions.push(self.slot, result);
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
