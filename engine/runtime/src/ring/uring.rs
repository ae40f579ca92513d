//! The io_uring backend. One system call both submits the queued operations and collects completions.

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::time::Duration;

use io_uring::types::{Fd, SubmitArgs, Timespec};
use io_uring::{IoUring, cqueue, opcode, squeue};

use super::counters::IoCounter;
use super::worker_cpus::confine_workers;
use crate::locked_memory::is_shortage;

/// The most kernel workers that run a core's file operations. With the default of four per CPU, flushes could occupy all
/// workers of a small machine, and reads would queue behind them.
const FILE_WORKERS_MAX: u32 = 64;

/// The size of the completion queue, relative to the submission queue. The kernel buffers any overflow.
pub(crate) const COMPLETIONS_PER_ENTRY: u32 = 8;

/// The recipient of a completion, encoded in the entry's `user_data`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CompletionTarget {
    /// The result is ignored.
    Nobody,
    /// glommio's ring has an event.
    Guest,
    /// Another thread has woken a task.
    Tasks,
    /// The operation in this slot.
    Op(usize),
    /// The zero-copy send in this slot.
    Send(usize),
}

const NOBODY: u64 = u64::MAX;
const GUEST: u64 = u64::MAX - 1;
const TASKS: u64 = u64::MAX - 2;
const FIRST_SEND: u64 = 1 << 62;

impl CompletionTarget {
    fn to_bits(self) -> u64 {
        match self {
            CompletionTarget::Nobody => NOBODY,
            CompletionTarget::Guest => GUEST,
            CompletionTarget::Tasks => TASKS,
            CompletionTarget::Op(slot) => slot as u64,
            CompletionTarget::Send(slot) => FIRST_SEND + slot as u64,
        }
    }

    fn from_bits(bits: u64) -> CompletionTarget {
        match bits {
            NOBODY => CompletionTarget::Nobody,
            GUEST => CompletionTarget::Guest,
            TASKS => CompletionTarget::Tasks,
            FIRST_SEND.. => CompletionTarget::Send((bits - FIRST_SEND) as usize),
            slot => CompletionTarget::Op(slot as usize),
        }
    }
}

/// A completed operation.
#[derive(Clone, Copy, Debug)]
pub(super) struct RingCompletion {
    pub(super) who: CompletionTarget,
    /// The operation's result, or a negated errno.
    pub(super) result: i32,
    flags: u32,
}

impl RingCompletion {
    pub(super) const TASKS_WOKEN: RingCompletion =
        RingCompletion { who: CompletionTarget::Tasks, result: 0, flags: 0 };

    pub(super) fn of_op(slot: usize, result: i32) -> RingCompletion {
        RingCompletion { who: CompletionTarget::Op(slot), result, flags: 0 }
    }

    /// Whether the same operation will complete again.
    pub(super) fn is_repeating(self) -> bool {
        cqueue::more(self.flags)
    }
}

pub(super) struct Uring {
    ring: IoUring,
    /// Entries that did not fit in the submission queue.
    queue: VecDeque<squeue::Entry>,
    /// Whether the ring uses no optional io_uring features. On such a ring, `io_uring_enter` cannot take a timeout
    /// argument.
    pub(super) is_plain: bool,
    /// The duration of the timeout operation that limits a wait if `is_plain` is set.
    limit: Box<Timespec>,
    /// The buffer into which the cross-thread wake-up counter is read.
    wakes: Box<u64>,
    watches_guest: bool,
    /// Completions taken from the kernel that [`Uring::enter`] has not returned yet.
    completed: Vec<RingCompletion>,
}

impl Uring {
    /// Creates a ring for use by this thread only.
    ///
    /// From Linux 6.1, the kernel defers completion work until the thread polls (`DEFER_TASKRUN`). From 5.19, the
    /// kernel at least does not interrupt the thread for that work (`COOP_TASKRUN`). Older kernels get a ring without
    /// these optional features.
    pub(super) fn open(entries: u32) -> io::Result<Uring> {
        let mut builder = IoUring::builder();
        builder.setup_cqsize(COMPLETIONS_PER_ENTRY * entries).setup_taskrun_flag();
        for builder in
            [builder.clone().setup_single_issuer().setup_defer_taskrun(), builder.setup_coop_taskrun()]
        {
            match builder.build(entries) {
                // A passing shortage of locked memory must not be mistaken for a missing feature.
                Err(error) if !is_shortage(&error) => {}
                ring => return Ok(Uring::new(ring?, false)),
            }
        }
        Uring::open_plain(entries)
    }

    /// Creates a ring that uses only the features of Linux 5.8.
    pub(super) fn open_plain(entries: u32) -> io::Result<Uring> {
        Ok(Uring::new(IoUring::builder().setup_cqsize(COMPLETIONS_PER_ENTRY * entries).build(entries)?, true))
    }

    fn new(ring: IoUring, is_plain: bool) -> Uring {
        // Kernels before 5.15 refuse this, and keep their default.
        let _ = ring.submitter().register_iowq_max_workers(&mut [FILE_WORKERS_MAX, 0]);
        confine_workers(ring.as_raw_fd());

        let (limit, wakes) = (Box::default(), Box::default());
        Uring {
            ring,
            queue: VecDeque::new(),
            is_plain,
            limit,
            wakes,
            watches_guest: false,
            completed: Vec::new(),
        }
    }

    /// Whether polls may stay armed. Only Linux 6.1 and later get a single-issuer ring. Earlier kernels can drop an event
    /// of a multishot poll that arrives while the previous one is pending.
    pub(super) fn has_multishot_polls(&self) -> bool {
        self.ring.params().is_setup_single_issuer()
    }

    pub(super) fn register(&self, regions: &[libc::iovec]) -> bool {
        // SAFETY: the region lives as long as the ring, because the executor owns both and drops the region last.
        unsafe { self.ring.submitter().register_buffers(regions) }.is_ok()
    }

    /// Queues an operation for submission.
    ///
    /// # Safety
    /// All memory that the entry points to must stay valid until the operation completes.
    pub(super) unsafe fn ask(&mut self, entry: squeue::Entry, who: CompletionTarget) {
        self.queue.push_back(entry.user_data(who.to_bits()));
        self.fill();
    }

    /// Arms a one-shot poll that completes when glommio's ring has an event.
    pub(super) fn watch_guest(&mut self, ring: RawFd) {
        if !std::mem::replace(&mut self.watches_guest, true) {
            let poll = opcode::PollAdd::new(Fd(ring), libc::POLLIN as u32).build();
            // SAFETY: the entry has no pointers.
            unsafe { self.ask(poll, CompletionTarget::Guest) };
        }
    }

    /// Arms a one-shot read that completes when another thread wakes a task.
    pub(super) fn arm_wakeup_read(&mut self, event: BorrowedFd<'_>) {
        let count = (&raw mut *self.wakes).cast();
        let read = opcode::Read::new(Fd(event.as_raw_fd()), count, size_of::<u64>() as u32).build();
        // SAFETY: the buffer is boxed and lives as long as the ring.
        unsafe { self.ask(read, CompletionTarget::Tasks) };
    }

    /// Moves queued entries into the submission queue until it is full.
    fn fill(&mut self) {
        let mut ring = self.ring.submission();
        while let Some(entry) = self.queue.front() {
            // SAFETY: the caller of `ask` guaranteed that the entry's pointers stay valid.
            if unsafe { ring.push(entry) }.is_err() {
                return;
            }
            self.queue.pop_front();
        }
    }

    /// Submits a non-blocking zero-copy send. Returns its result, and whether [`Uring::enter`] will later return a
    /// notification for `slot`, which reports that the kernel has released the buffers.
    ///
    /// # Safety
    /// The message header must be valid during the call, and the sent bytes must stay valid until the notification.
    pub(super) unsafe fn send_now(&mut self, entry: squeue::Entry, slot: usize) -> (i32, bool) {
        let target = CompletionTarget::Send(slot);
        // SAFETY: guaranteed by the caller.
        unsafe { self.ask(entry, target) };
        let is_result = |done: &RingCompletion| done.who == target && !cqueue::notif(done.flags);
        let mut wait = None;
        loop {
            self.submit_and_collect(wait);
            if let Some(index) = self.completed.iter().rposition(is_result) {
                let done = self.completed.remove(index);
                return (done.result, cqueue::more(done.flags));
            }
            // Wait for the result. The send never waits for the peer, but its result arrives late if the completion
            // queue has overflowed.
            wait = Some(Duration::MAX);
        }
    }

    /// Submits queued operations and appends all completions to `done`. If there are none, waits up to `wait` for one.
    pub(super) fn enter(&mut self, wait: Option<Duration>, done: &mut Vec<RingCompletion>) {
        self.submit_and_collect(wait.filter(|_| self.completed.is_empty()));
        done.append(&mut self.completed);
    }

    fn submit_and_collect(&mut self, mut wait: Option<Duration>) {
        loop {
            self.fill();
            if self.ring.submission().is_full() {
                // A plain ring has no entry left for its timeout, and a later round must not sleep on the completions
                // that this one collects.
                wait = None;
            }
            let result = match wait {
                None if self.can_skip_enter() => Ok(0),
                None => self.ring.submit(),
                Some(limit) => self.wait(limit),
            };
            if let Err(error) = result {
                match error.raw_os_error() {
                    // The wait timed out, a signal arrived, or completions must be reaped before the kernel accepts
                    // more entries.
                    Some(libc::ETIME | libc::EINTR | libc::EBUSY | libc::EAGAIN) => {}
                    _ => panic!("io_uring_enter failed: {error}"),
                }
            }
            for entry in self.ring.completion() {
                let who = CompletionTarget::from_bits(entry.user_data());
                self.watches_guest &= who != CompletionTarget::Guest;
                self.completed.push(RingCompletion { who, result: entry.result(), flags: entry.flags() });
            }
            if self.queue.is_empty() {
                return;
            }
        }
    }

    /// Returns whether the system call can be skipped, because there is nothing to submit or collect.
    fn can_skip_enter(&mut self) -> bool {
        let asked = self.ring.submission();
        asked.is_empty() && !asked.taskrun() && !asked.cq_overflow()
    }

    fn wait(&mut self, limit: Duration) -> io::Result<usize> {
        IoCounter::Wakeups.add(1);
        if limit == Duration::MAX {
            return self.ring.submit_and_wait(1);
        }
        if !self.is_plain {
            let limit = Timespec::from(limit);
            return self.ring.submitter().submit_with_args(1, &SubmitArgs::new().timespec(&limit));
        }
        *self.limit = Timespec::from(limit);
        // The timeout operation ends at the first completion, or when the limit expires.
        let timeout = opcode::Timeout::new(&raw const *self.limit).count(1).build();
        // SAFETY: the kernel reads the timespec during the submission on the next line.
        unsafe { self.ask(timeout, CompletionTarget::Nobody) };
        self.ring.submit_and_wait(1)
    }
}

impl std::fmt::Debug for Uring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Uring").field("queue", &self.queue.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use rustix::event::{EventfdFlags, eventfd};

    use super::*;
    use crate::locked_memory::ENTRIES_MIN;

    /// Queues `ready` operations that complete at once and then `pending` ones that never do. Fails unless the ring
    /// returns all of the former.
    fn assert_returns(ready: u32, pending: u32, wait: Duration) {
        if IoUring::new(1).is_err() {
            assert!(std::env::var_os("TEST_REQUIRE_IO_URING").is_none(), "io_uring is unavailable");
            return;
        }
        for open in [Uring::open, Uring::open_plain] {
            let (sender, returned) = mpsc::channel();
            std::thread::spawn(move || {
                let (mut ring, mut done) = (open(ENTRIES_MIN).unwrap(), Vec::new());
                let silent = eventfd(0, EventfdFlags::CLOEXEC).unwrap();
                let poll = opcode::PollAdd::new(Fd(silent.as_raw_fd()), libc::POLLIN as u32).build();
                for index in 0..ready + pending {
                    let entry = if index < ready { opcode::Nop::new().build() } else { poll.clone() };
                    // SAFETY: the entries have no pointers.
                    unsafe { ring.ask(entry, CompletionTarget::Op(0)) };
                }
                ring.enter(Some(wait), &mut done);
                sender.send(done.iter().filter(|done| done.who == CompletionTarget::Op(0)).count())
            });
            assert_eq!(returned.recv_timeout(Duration::from_secs(30)), Ok(ready as usize));
        }
    }

    #[test]
    fn a_full_submission_queue_does_not_lose_the_timeout() {
        assert_returns(0, ENTRIES_MIN, Duration::from_millis(1));
    }

    #[test]
    fn a_submission_in_several_rounds_does_not_sleep_on_its_completions() {
        assert_returns(20 * ENTRIES_MIN, 1, Duration::MAX);
    }
}
