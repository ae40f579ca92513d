//! The backend for systems without io_uring. It uses epoll and I/O threads to produce the same completions as
//! io_uring.
//!
//! Socket registrations are one-shot, like io_uring's polls. epoll keeps a registration until every duplicate of the
//! descriptor is closed, so a persistent registration would keep firing on this core after its connection had moved
//! to another core.

use std::collections::HashMap;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd, RawFd};
use std::sync::Once;
use std::time::Duration;

use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

use super::counters::IoCounter;
use super::io_threads::IoThreads;
use super::uring::RingCompletion;

/// The maximum number of events per `epoll_wait`. The kernel returns any remaining events first in the next call.
const EVENTS_MAX: usize = 256;

/// The epoll tokens of the two eventfds, for task wake-ups and I/O completions. A socket's token is its file
/// descriptor.
const TASK_WAKES: u64 = u64::MAX;
const IO_COMPLETIONS: u64 = u64::MAX - 1;

/// An operation that waits for a socket.
#[derive(Clone, Copy)]
struct SocketWaiter {
    slot: usize,
    events: EventFlags,
}

pub(super) struct Epoll {
    epoll: OwnedFd,
    /// The operations that wait for each socket: at most one receive and one send, which share one epoll
    /// registration.
    waiters: HashMap<RawFd, [Option<SocketWaiter>; 2]>,
    /// Completions that [`Epoll::enter`] has not returned yet.
    completed: Vec<RingCompletion>,
    pub(super) threads: IoThreads,
}

impl Epoll {
    /// Creates the epoll backend. Other threads write to the eventfd `task_wakes` when they wake a task.
    pub(super) fn open(task_wakes: BorrowedFd<'_>) -> io::Result<Epoll> {
        let (epoll, threads) = (epoll::create(CreateFlags::CLOEXEC)?, IoThreads::start()?);
        // Edge-triggered epoll reports every write to an eventfd, so the eventfd counters never need to be read and
        // reset.
        for (event, token) in [(task_wakes, TASK_WAKES), (threads.event(), IO_COMPLETIONS)] {
            epoll::add(&epoll, event, EventData::new_u64(token), EventFlags::IN | EventFlags::ET)?;
        }
        Ok(Epoll { epoll, waiters: HashMap::new(), completed: Vec::new(), threads })
    }

    /// Completes the operation in `slot` when the socket has one of the poll `events`, fails or is disconnected. The
    /// socket must stay open until then, or until [`Epoll::cancel`].
    pub(super) fn watch(&mut self, socket: RawFd, events: u32, slot: usize) {
        let free = self.waiters.entry(socket).or_default().iter_mut().find(|waiter| waiter.is_none());
        *free.expect("a socket has at most one receiver and one sender") =
            Some(SocketWaiter { slot, events: EventFlags::from_bits_retain(events) });
        self.arm(socket);
    }

    /// Completes the operation in `slot` immediately, without waiting for its socket to become ready.
    pub(super) fn cancel(&mut self, socket: RawFd, slot: usize) {
        self.complete(socket, |waiter| waiter.slot == slot);
        if !self.waiters.contains_key(&socket) {
            // SAFETY: the socket is still open; see `watch`.
            let _ = epoll::delete(&self.epoll, unsafe { BorrowedFd::borrow_raw(socket) });
        }
    }

    /// Enables the socket's registration for one event, if the socket has waiters.
    fn arm(&mut self, socket: RawFd) {
        let Some(waiters) = self.waiters.get(&socket) else { return };
        let flags = waiters.iter().flatten().fold(EventFlags::ONESHOT, |flags, waiter| flags | waiter.events);
        // SAFETY: a socket with waiters is open; see `watch`.
        let (fd, token) = (unsafe { BorrowedFd::borrow_raw(socket) }, EventData::new_u64(socket as u64));
        let armed = match epoll::modify(&self.epoll, fd, token, flags) {
            Err(Errno::NOENT) => epoll::add(&self.epoll, fd, token, flags),
            result => result,
        };
        if let Err(error) = armed {
            static WARNING: Once = Once::new();
            WARNING.call_once(|| {
                tracing::warn!(%error, "failed to add a socket to epoll, so it is busy-polled; check free memory and fs.epoll.max_user_watches");
            });
            self.complete(socket, |_| true);
        }
    }

    fn complete(&mut self, socket: RawFd, is_done: impl Fn(&SocketWaiter) -> bool) {
        let Some(waiters) = self.waiters.get_mut(&socket) else { return };
        let done = waiters.iter_mut().filter_map(|waiter| waiter.take_if(|waiter| is_done(waiter)));
        self.completed.extend(done.map(|waiter| RingCompletion::of_op(waiter.slot, 0)));
        if waiters.iter().all(Option::is_none) {
            self.waiters.remove(&socket);
        }
    }

    /// Appends all completions to `done`. If there are none, waits up to `wait` for one.
    pub(super) fn enter(&mut self, wait: Option<Duration>, done: &mut Vec<RingCompletion>) {
        if let Some(limit) = wait.filter(|_| self.completed.is_empty()) {
            self.sleep(limit);
        }
        let mut events = [MaybeUninit::<Event>::uninit(); EVENTS_MAX];
        match epoll::wait(&self.epoll, &mut events[..], Some(&Timespec::default())) {
            Ok((events, _)) => events.iter().for_each(|event| self.handle(*event)),
            Err(Errno::INTR) => {}
            Err(error) => panic!("epoll_wait failed: {error}"),
        }
        done.append(&mut self.completed);
    }

    /// Sleeps for at most `limit`. It uses `ppoll`, because `epoll_wait` rounds up to milliseconds, and old kernels
    /// and seccomp profiles lack `epoll_pwait2`.
    fn sleep(&self, limit: Duration) {
        IoCounter::Wakeups.add(1);
        let limit = Timespec::try_from(limit).ok();
        match poll(&mut [PollFd::new(&self.epoll, PollFlags::IN)], limit.as_ref()) {
            Ok(_) | Err(Errno::INTR | Errno::NOMEM) => {}
            Err(error) => panic!("ppoll failed: {error}"),
        }
    }

    fn handle(&mut self, Event { flags, data, .. }: Event) {
        match data.u64() {
            TASK_WAKES => self.completed.push(RingCompletion::TASKS_WOKEN),
            IO_COMPLETIONS => self.threads.collect(&mut self.completed),
            token => {
                let (socket, failed) = (token as RawFd, EventFlags::ERR | EventFlags::HUP);
                self.complete(socket, |waiter| flags.intersects(waiter.events | failed));
                self.arm(socket);
            }
        }
    }
}

impl std::fmt::Debug for Epoll {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Epoll").field("sockets", &self.waiters.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::fd::{AsFd, AsRawFd};
    use std::os::unix::net::UnixStream;

    use rustix::event::{EventfdFlags, eventfd};

    use super::*;
    use crate::ring::uring::CompletionTarget::{self, Op};

    fn open() -> Epoll {
        Epoll::open(eventfd(0, EventfdFlags::CLOEXEC).unwrap().as_fd()).unwrap()
    }

    fn completed(epoll: &mut Epoll) -> Vec<CompletionTarget> {
        let mut done = Vec::new();
        epoll.enter(None, &mut done);
        done.iter().map(|done| done.who).collect()
    }

    #[test]
    fn receive_keeps_waiting_after_a_send_on_the_same_socket_completes() {
        let (mut epoll, (socket, mut peer)) = (open(), UnixStream::pair().unwrap());
        epoll.watch(socket.as_raw_fd(), EventFlags::IN.bits(), 1);
        epoll.watch(socket.as_raw_fd(), EventFlags::OUT.bits(), 2);
        assert_eq!(completed(&mut epoll), [Op(2)]);
        peer.write_all(b"x").unwrap();
        assert_eq!(completed(&mut epoll), [Op(1)]);
        assert_eq!(completed(&mut epoll), []);
    }

    #[test]
    fn a_migrated_socket_does_not_wake_the_next_user_of_its_descriptor() {
        let (mut epoll, (migrated, mut peer)) = (open(), UnixStream::pair().unwrap());
        let mut descriptor = OwnedFd::from(migrated.try_clone().unwrap());
        epoll.watch(descriptor.as_raw_fd(), EventFlags::IN.bits(), 1);
        epoll.cancel(descriptor.as_raw_fd(), 1);
        let (idle, _idle_peer) = UnixStream::pair().unwrap();
        rustix::io::dup2(&idle, &mut descriptor).unwrap();
        epoll.watch(descriptor.as_raw_fd(), EventFlags::IN.bits(), 2);
        peer.write_all(b"x").unwrap();
        assert_eq!(completed(&mut epoll), [Op(1)]);
    }
}
